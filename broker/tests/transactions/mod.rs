//! The native client's transactions against a real broker.

mod producing;
mod transforming;

use std::time::Duration;

use corelog_client::{ClientConfig, Consumer, PartitionIndex, Producer, ProducerRecord};

use crate::group_consumers::fixture::{Fixture, partition};

/// The timeout for a hung test.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

fn fixture() -> Fixture {
    Fixture::start_with("transaction.state.log.num.partitions = 2")
}

fn connecting(fixture: &Fixture) -> ClientConfig {
    fixture.config("").of_connections()
}

async fn with_timeout<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.unwrap()
}

/// Returns when the record is in the log.
async fn write(producer: &Producer, topic: &str, index: i32, value: &str) {
    let record = ProducerRecord::to(topic).partition(PartitionIndex::new(index));
    let delivery = producer.send(record.value(value)).await.unwrap();
    delivery.await.unwrap();
}

/// What a `read_committed` consumer finds in the first partitions of a topic, one partition after
/// the other. It waits until every transaction that is in them now has ended.
async fn committed(config: &ClientConfig, topic: &str, partitions: i32) -> Vec<String> {
    let mut values = Vec::new();
    let all: Vec<_> = (0..partitions).map(|it| partition(topic, it)).collect();
    let ends = Consumer::new(config).await.unwrap().end_offsets(&all).await;
    let ends = ends.unwrap();
    let config = (config.clone().set("isolation.level", "read_committed"))
        .set("auto.offset.reset", "earliest");
    let mut consumer = Consumer::new(&config).await.unwrap();
    for partition in all {
        consumer
            .assign(std::slice::from_ref(&partition))
            .await
            .unwrap();
        while consumer.position(&partition).unwrap() < Some(ends[&partition]) {
            let records = consumer.poll(POLL_INTERVAL).await.unwrap().into_iter();
            values.extend(records.map(|it| String::from_utf8(it.value.unwrap().into()).unwrap()));
        }
    }
    values
}
