//! The client's side of reading: a consumer, against a broker in a process of its own, which is not
//! counted.

use std::time::Duration;

use corelog_client::{ClientConfig, Consumer, PartitionIndex, SeekTo, Timestamp, TopicPartition};

use crate::counting::Load;
use crate::send::{create_topic, produce, runtime};

/// How long records may take that are there already.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn run(servers: &str, load: Load) -> anyhow::Result<()> {
    let runtime = runtime()?;
    // The process's own number keeps the topics of runs apart.
    let topic = format!("polled-{}", std::process::id());
    let config = ClientConfig::new().set("bootstrap.servers", servers);
    runtime.block_on(create_topic(servers, &topic))?;
    runtime.block_on(produce(servers, &topic, load, Timestamp::now()))?;
    measured(&runtime, &config, &topic, load)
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
