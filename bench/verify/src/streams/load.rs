//! Produces the input.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{Deliveries, PartitionIndex, Producer, ProducerRecord, Timestamp};

use super::Run;
use super::application::{IDLE, ORDERS, PAYMENTS, STRAGGLERS, VIEWS, VISITS};
use super::input::{Event, Input, ROUND_MS};

pub(super) const RECORDS_PER_EVENT: u64 = 5;
const PAUSE: Duration = Duration::from_millis(50);

/// Returns the number of events before the closing ones. Each round waits for its
/// acknowledgements, so that no outage takes the disorder beyond the grace period.
pub(super) async fn produce(run: &Run, input: &Input, paused: &Cell<bool>) -> Result<u64> {
    let producer = Producer::new(&run.config())
        .await
        .context("cannot start the producer")?;
    for partition in 0..input.partitions {
        let record = ProducerRecord::to(IDLE).partition(PartitionIndex::new(partition.try_into()?));
        producer
            .send(record.key(&[0; 8]).value(&[0; 8]))
            .await?
            .await?;
    }
    let (began, mut sent) = (Instant::now(), 0);
    while !run.is_over() {
        tokio::time::sleep(PAUSE).await;
        if paused.get() {
            continue;
        }
        let until = u64::try_from(began.elapsed().as_millis())?.min(input.due(sent) + ROUND_MS);
        let round = (sent..).take_while(|id| input.due(*id) < until);
        sent += send(&producer, round.map(|id| input.event(id))).await?;
    }
    send(&producer, input.closing(sent)).await?;
    Ok(sent)
}

async fn send(producer: &Producer, events: impl Iterator<Item = Event>) -> Result<u64> {
    let (mut deliveries, mut sent) = (Deliveries::new(), 0);
    for event in events {
        let records: [_; RECORDS_PER_EVENT as usize] = [
            (VIEWS, event.page, event.time),
            (STRAGGLERS, event.page, event.straggler_time),
            (ORDERS, event.page, event.time),
            (PAYMENTS, event.amount, event.payment_time),
            (VISITS, event.visitor, event.time),
        ];
        for (topic, value, time) in records {
            let (key, value) = (event.id.to_be_bytes(), value.to_be_bytes());
            let record = ProducerRecord::to(topic)
                .partition(PartitionIndex::new(event.partition.try_into()?))
                .timestamp(Timestamp::new(time.try_into()?));
            deliveries.push(producer.send(record.key(&key).value(&value)).await?);
        }
        sent += 1;
    }
    while let Some(settled) = deliveries.next().await {
        settled
            .result
            .context("an input record was not acknowledged")?;
    }
    Ok(sent)
}
