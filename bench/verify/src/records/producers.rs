//! Producers with disjoint key sets. Each key maps to one partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{
    Acks, Delivery, PartitionIndex, ProduceError, Producer, ProducerRecord, RecordMetadata,
};
use corelog_protocol::partition_for_key;
use corelog_testbed::payload::{Payloads, Stamp};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::task::JoinSet;

use super::{Run, key_name};
use crate::faults::FaultKind;
use crate::history::{Outcome, RecordId};
use crate::index;

/// Records of one producer that wait to be acknowledged, at most.
const IN_FLIGHT: usize = 20_000;
/// Interval between checks for due records.
const TICK: Duration = Duration::from_millis(2);
/// Well below a segment of a cluster's topic.
const BATCH_BYTES: usize = 64 << 10;
/// How long a producer may take to end: records wait for two minutes at most.
const CLOSING: Duration = Duration::from_secs(130);

pub(super) async fn start(run: &Arc<Run>) -> Result<JoinSet<Result<()>>> {
    let mut config = run.config().set("acks", run.plan.acks);
    if !run.is_keyed() {
        config = config.set("batch.size", BATCH_BYTES);
    }
    let config = match run.plan.acks {
        Acks::All => config.set("enable.idempotence", true),
        // Without idempotence, only this keeps retries in order.
        _ => config.set("max.in.flight.requests.per.connection", 1),
    };
    let mut producers = JoinSet::new();
    for number in (0..).take(run.plan.producers) {
        let producer = Producer::new(&config).await;
        let producer = producer.context("cannot start a producer")?;
        producers.spawn(produce(Arc::clone(run), producer, number));
    }
    Ok(producers)
}

/// Sends at the run's pace until it ends, and waits for every response.
async fn produce(run: Arc<Run>, producer: Producer, number: u16) -> Result<()> {
    let plan = &run.plan;
    let mut payloads = run.payloads.clone();
    let mut keys = (usize::from(number)..plan.keys)
        .step_by(plan.producers)
        .cycle();
    let rate = plan.rate as f64 / plan.producers as f64;
    let (began, mut sent) = (Instant::now(), 0);
    let mut in_flight = FuturesUnordered::new();
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let (mut due, mut is_last) = (0, false);
    while !is_last {
        tokio::select! {
            Some((record, response)) = in_flight.next() => {
                settle(&run, record, response);
                continue;
            }
            _ = ticks.tick() => {}
        }
        is_last = run.is_over();
        due = (began.elapsed().as_secs_f64() * rate) as u64;
        while sent < due && in_flight.len() < IN_FLIGHT {
            let key = keys.next().context("a producer has keys")?;
            let (record, delivery) = send(&run, &producer, &mut payloads, number, key).await?;
            in_flight.extend(delivery.map(|it| async move { (record, it.await) }));
            sent += 1;
        }
    }
    if sent < due / 2 && !run.is_keyed() {
        let what = format!(
            "producer {number} could send {sent} of {due} records: lower --rate, or disturb less"
        );
        run.fault_now(FaultKind::NotTested, what);
    }
    while let Some((record, response)) = in_flight.next().await {
        settle(&run, record, response);
    }
    let closed = producer.close(CLOSING).await;
    closed.context("cannot end a producer")?;
    run.counts().retries += producer.metrics().retries;
    Ok(())
}

async fn send(
    run: &Run,
    producer: &Producer,
    payloads: &mut Payloads,
    number: u16,
    key: usize,
) -> Result<(RecordId, Option<Delivery>)> {
    let (plan, name) = (&run.plan, key_name(key.try_into()?));
    let mut to_send = ProducerRecord::to(&plan.topic).key(&name);
    let (stream, partition) = if run.is_keyed() {
        // The producer chooses the partition itself; the history checks that it chooses this one.
        let partition = partition_for_key(name.as_bytes(), plan.partitions);
        (key.try_into()?, partition)
    } else {
        // So that every producer has keys in every partition.
        let partition = PartitionIndex::new(i32::try_from(key / plan.producers)? % plan.partitions);
        to_send = to_send.partition(partition);
        (number.into(), partition)
    };
    let record = run.history().send(stream, index(partition), run.now());
    let value = payloads.stamped(Stamp {
        producer: stream,
        sequence: record.number.into(),
        due: Duration::ZERO,
    });
    let sent = producer.send(to_send.value(value)).await;
    if let Err(error) = &sent {
        run.history().settle(record, Outcome::Rejected);
        run.fault_now(FaultKind::NotAcknowledged, format!("{record}: {error}"));
    }
    Ok((record, sent.ok()))
}

/// Any failure is a fault: the client retries for two minutes, longer than any injected outage.
fn settle(run: &Run, record: RecordId, response: Result<RecordMetadata, ProduceError>) {
    match response.map(|it| it.offset.and_then(|it| u32::try_from(it.get()).ok())) {
        Ok(Some(offset)) => {
            let (mut history, at) = (run.history(), run.now());
            history.settle(record, Outcome::Acknowledged { offset, at });
            run.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        Ok(None) => {
            let what = format!("{record} was acknowledged without its offset");
            run.fault_now(FaultKind::InconsistentOffsets, what);
        }
        Err(error) => run.fault_now(FaultKind::NotAcknowledged, format!("{record}: {error}")),
    }
}
