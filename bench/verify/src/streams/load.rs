//! Creates the topics and produces the input.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{
    Admin, ClientConfig, Deliveries, NewTopic, PartitionIndex, Producer, ProducerRecord, Timestamp,
};

use super::application::{IDLE, INPUTS, ORDERS, OUTPUTS, PAYMENTS, STRAGGLERS, VIEWS, VISITS};
use super::input::{Event, Input, ROUND_MS};

pub(super) const RECORDS_PER_EVENT: u64 = 5;
const PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn create_topics(config: &ClientConfig, partitions: i32) -> Result<()> {
    let admin = Admin::new(config)
        .await
        .context("cannot reach the brokers")?;
    for name in INPUTS.into_iter().chain(OUTPUTS) {
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(partitions),
            replication_factor: None,
            configs: Vec::new(),
        };
        let created = corelog_testbed::topics::create(&admin, &topic).await;
        created.with_context(|| format!("cannot create the topic {name}"))?;
    }
    Ok(())
}

/// Returns the number of events before the closing ones. Each round waits for its
/// acknowledgements, so that no outage takes the disorder beyond the grace period.
pub(super) async fn produce(
    config: &ClientConfig,
    input: &Input,
    paused: &Cell<bool>,
    is_over: impl Fn() -> bool,
) -> Result<u64> {
    let producer = Producer::new(config)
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
    while !is_over() {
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
