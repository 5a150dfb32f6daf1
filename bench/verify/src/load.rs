//! Producers with disjoint key sets.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{
    Delivery, ProduceError, Producer, ProducerMetrics, ProducerRecord, RecordMetadata,
};
use corelog_protocol::partition_for_key;
use corelog_testbed::payload::{Payloads, Stamp};
use futures_util::FutureExt;

use super::faults::FaultKind;
use super::history::{History, Moment, Outcome, RecordId};
use super::{Run, index};

/// Records of one producer that wait to be acknowledged, at most.
const IN_FLIGHT: usize = 20_000;
/// Interval between checks for due records.
const TICK: Duration = Duration::from_millis(2);
/// How long a producer may take to end: records wait for two minutes at most.
const CLOSING: Duration = Duration::from_secs(130);

struct Load<'a> {
    run: &'a Run,
    /// Unacknowledged records, in send order.
    in_flight: VecDeque<(RecordId, Delivery)>,
}

/// Sends at the run's pace until it ends, and waits for every acknowledgement.
pub(super) async fn produce(run: &Run, number: usize) -> Result<ProducerMetrics> {
    let config = run.config().set("enable.idempotence", true);
    let producer = Producer::new(&config)
        .await
        .context("cannot start a producer")?;
    let mut load = Load {
        run,
        in_flight: VecDeque::new(),
    };
    let mut payloads = Payloads::new(run.plan.record_size);
    let mut keys = (number..run.plan.keys).step_by(run.plan.producers).cycle();
    let rate = run.plan.rate as f64 / run.plan.producers as f64;
    let mut sent = 0_u64;
    while !run.is_over() {
        let due = (run.epoch.elapsed().as_secs_f64() * rate) as u64;
        while sent < due && !run.is_over() {
            let key = keys.next().context("a producer has keys")?;
            load.send(&producer, &mut payloads, key).await?;
            sent += 1;
        }
        load.settle_ready().await;
        tokio::time::sleep(TICK).await;
    }
    while let Some(oldest) = load.in_flight.pop_front() {
        load.settle(oldest).await;
    }
    producer
        .close(CLOSING)
        .await
        .context("cannot end a producer")?;
    Ok(producer.metrics())
}

pub(super) fn key_name(key: u32) -> String {
    format!("key-{key}")
}

/// Records a send's result. Any failure is a fault: the client retries for two minutes, longer than
/// any injected outage.
pub(super) fn record_delivery(
    history: &mut History,
    record: RecordId,
    result: Result<RecordMetadata, ProduceError>,
    at: Moment,
) {
    match result.map(|it| it.offset.and_then(|it| u32::try_from(it.get()).ok())) {
        Ok(Some(offset)) => history.settle(record, Outcome::Acknowledged { offset, at }),
        Ok(None) => {
            let what = || format!("at {at}: {record} was acknowledged without its offset");
            history.faults().note(FaultKind::InconsistentOffsets, what);
        }
        Err(error) => {
            let what = || format!("at {at}: {record}: {error}");
            history.faults().note(FaultKind::NotAcknowledged, what);
        }
    }
}

impl Load<'_> {
    async fn send(
        &mut self,
        producer: &Producer,
        payloads: &mut Payloads,
        key: usize,
    ) -> Result<()> {
        let number = u32::try_from(key).context("too many keys")?;
        let name = key_name(number);
        // The producer chooses the partition itself; the history checks that it chooses this one.
        let partition = index(partition_for_key(name.as_bytes(), self.run.plan.partitions));
        let now = self.run.epoch.elapsed();
        let id = self.run.history().send(number, partition, now.into());
        let value = payloads.stamped(Stamp {
            producer: number,
            sequence: id.number.into(),
            due: now,
        });
        let record = ProducerRecord::to(&self.run.topic).key(&name).value(value);
        let delivery = producer
            .send(record)
            .await
            .context("cannot send a record")?;
        self.in_flight.push_back((id, delivery));
        if self.in_flight.len() > IN_FLIGHT
            && let Some(oldest) = self.in_flight.pop_front()
        {
            self.settle(oldest).await;
        }
        Ok(())
    }

    /// Settles those at the front that are acknowledged.
    async fn settle_ready(&mut self) {
        while let Some((_, delivery)) = self.in_flight.front_mut() {
            let Some(outcome) = delivery.now_or_never() else {
                return;
            };
            if let Some((record, _)) = self.in_flight.pop_front() {
                self.note(record, outcome);
            }
        }
    }

    async fn settle(&mut self, (record, delivery): (RecordId, Delivery)) {
        let outcome = delivery.await;
        self.note(record, outcome);
    }

    fn note(&self, record: RecordId, outcome: Result<RecordMetadata, ProduceError>) {
        if outcome.is_ok() {
            self.run.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        let now = self.run.epoch.elapsed();
        record_delivery(&mut self.run.history(), record, outcome, now.into());
    }
}
