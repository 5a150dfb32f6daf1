//! Producers with disjoint key sets. Each key maps to one partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{Acks, Delivery, PartitionIndex, Producer, ProducerRecord};
use corelog_testbed::payload::{Payloads, Stamp};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::task::JoinSet;

use super::Run;
use crate::faults::FaultKind;
use crate::history::{Outcome, RecordId};
use crate::load::{key_name, record_delivery};

/// Records of one producer that wait to be acknowledged, at most.
const IN_FLIGHT: usize = 20_000;
/// Interval between checks for due records.
const TICK: Duration = Duration::from_millis(2);
/// Well below a segment.
const BATCH_BYTES: usize = 64 << 10;

pub(super) async fn start(run: &Arc<Run>) -> Result<JoinSet<Result<()>>> {
    let config = run
        .config()
        .set("acks", run.plan.acks)
        .set("batch.size", BATCH_BYTES);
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
    let mut payloads = Payloads::new(plan.record_size);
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
                record_delivery(&mut run.history(), record, response, run.now());
                continue;
            }
            _ = ticks.tick() => {}
        }
        is_last = run.over.load(Ordering::Relaxed);
        due = (began.elapsed().as_secs_f64() * rate) as u64;
        while sent < due && in_flight.len() < IN_FLIGHT {
            let key = keys.next().context("a producer has keys")?;
            let (record, delivery) = send(&run, &producer, &mut payloads, number, key).await?;
            in_flight.extend(delivery.map(|it| async move { (record, it.await) }));
            sent += 1;
        }
    }
    if sent < due / 2 {
        let what = format!(
            "producer {number} could send {sent} of {due} records: lower --rate, or disturb less"
        );
        run.fault(FaultKind::NotTested, what);
    }
    while let Some((record, response)) = in_flight.next().await {
        record_delivery(&mut run.history(), record, response, run.now());
    }
    run.retries
        .fetch_add(producer.metrics().retries, Ordering::Relaxed);
    Ok(())
}

async fn send(
    run: &Run,
    producer: &Producer,
    payloads: &mut Payloads,
    number: u16,
    key: usize,
) -> Result<(RecordId, Option<Delivery>)> {
    // So that every producer has keys in every partition.
    let partition = key / run.plan.producers % usize::try_from(run.plan.partitions)?;
    let record = run.history().send(number.into(), partition, run.now());
    let value = payloads.stamped(Stamp {
        producer: number.into(),
        sequence: record.number.into(),
        due: Duration::ZERO,
    });
    let key = key_name(u32::try_from(key)?);
    let partition = PartitionIndex::new(i32::try_from(partition)?);
    let to_send = ProducerRecord::to(&run.topic).partition(partition);
    let sent = producer.send(to_send.key(&key).value(value)).await;
    if let Err(error) = &sent {
        run.history().settle(record, Outcome::Rejected);
        run.fault(FaultKind::NotAcknowledged, format!("{record}: {error}"));
    }
    Ok((record, sent.ok()))
}
