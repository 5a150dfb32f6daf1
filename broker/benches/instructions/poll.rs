//! The client's side of reading: a consumer, against a broker in a process of its own, which is not
//! counted.

use std::time::Duration;

use corelog_client::{
    Admin, ClientConfig, Consumer, NewTopic, PartitionIndex, Producer, ProducerRecord, SeekTo,
    TopicPartition,
};

use crate::counting::Load;

/// How long records may take that are there already.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn run(servers: &str, load: Load) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    // The process's own number keeps the topics of runs apart.
    let topic = format!("polled-{}", std::process::id());
    let config = ClientConfig::new().set("bootstrap.servers", servers);
    runtime.block_on(fill(&config, &topic, load))?;
    measured(&runtime, &config, &topic, load)
}

/// Writes as many batches of as many records.
async fn fill(config: &ClientConfig, topic: &str, load: Load) -> anyhow::Result<()> {
    let admin = Admin::new(config).await?;
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: Some(1),
        replication_factor: None,
        configs: Vec::new(),
    };
    for created in admin.create_topics(&[new]).await? {
        created?;
    }
    let config = config
        .clone()
        // A batch leaves when it is flushed.
        .set("linger.ms", 60_000)
        .set("delivery.timeout.ms", 120_000)
        .set("batch.size", load.batch_bytes().max(128 << 10));
    let producer = Producer::new(&config).await?;
    let value = load.value();
    let mut deliveries = Vec::new();
    for _ in 0..load.batches {
        for _ in 0..load.records {
            let record = ProducerRecord::to(topic).partition(PartitionIndex::ZERO);
            deliveries.push(producer.send(record.value(&value)).await?);
        }
        producer.flush().await?;
        for delivery in deliveries.drain(..) {
            delivery.await?;
        }
    }
    let batches = producer.metrics().batches;
    anyhow::ensure!(
        batches == u64::from(load.batches),
        "{batches} batches were sent and not {}",
        load.batches
    );
    Ok(())
}

/// Reads every record's value.
#[inline(never)]
fn measured(
    runtime: &tokio::runtime::Runtime,
    config: &ClientConfig,
    topic: &str,
    load: Load,
) -> anyhow::Result<()> {
    runtime.block_on(async {
        let mut consumer = Consumer::new(config).await?;
        let partition = TopicPartition::new(topic, PartitionIndex::ZERO);
        consumer.assign(std::slice::from_ref(&partition)).await?;
        consumer.seek(&partition, SeekTo::Beginning).await?;
        let (mut records, mut bytes) = (0, 0);
        while records < load.batches * load.records {
            let polled = consumer.poll(TIMEOUT).await?;
            anyhow::ensure!(!polled.is_empty(), "no record came after {records}");
            for record in polled {
                records += 1;
                bytes += record.value.map_or(0, |value| value.len());
            }
        }
        anyhow::ensure!(bytes == records as usize * load.value_bytes as usize);
        Ok(())
    })
}
