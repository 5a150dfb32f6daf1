//! The client's side: a producer, against a broker in a process of its own, which is not counted.

use std::process::Command;

use corelog_client::{
    Admin, ClientConfig, NewTopic, PartitionIndex, Producer, ProducerRecord, Timestamp,
};
use corelog_harness::{BrokerProcess, broker_binary};

use crate::counting::Load;

const TOPIC: &str = "orders";

/// A broker with the topic. Dropping it ends it.
pub(crate) struct Broker {
    pub(crate) servers: String,
    _process: BrokerProcess,
    _folder: tempfile::TempDir,
}

impl Broker {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let command = Command::new(broker_binary());
        let process = BrokerProcess::spawn_for_bench(command, folder.path(), &[]).serving()?;
        let servers = process.native().to_string();
        runtime()?.block_on(create_topic(&servers, TOPIC))?;
        Ok(Self {
            servers,
            _process: process,
            _folder: folder,
        })
    }
}

pub(crate) async fn create_topic(servers: &str, name: &str) -> anyhow::Result<()> {
    let admin = Admin::new(&ClientConfig::new().set("bootstrap.servers", servers)).await?;
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(1),
        replication_factor: None,
        configs: Vec::new(),
    };
    admin.create_topics(&[topic]).await?.remove(0)?;
    Ok(())
}

pub(crate) fn run(servers: &str, load: Load) -> anyhow::Result<()> {
    let runtime = runtime()?;
    measured(&runtime, servers, load)
}

pub(crate) fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

#[inline(never)]
fn measured(runtime: &tokio::runtime::Runtime, servers: &str, load: Load) -> anyhow::Result<()> {
    runtime.block_on(produce(servers, TOPIC, load, Timestamp::new(1)))
}

/// One batch after the other: how many leave in one request would depend on how fast the broker
/// answers.
pub(crate) async fn produce(
    servers: &str,
    topic: &str,
    load: Load,
    time: Timestamp,
) -> anyhow::Result<()> {
    let config = ClientConfig::new()
        .set("bootstrap.servers", servers)
        .set("enable.idempotence", load.idempotent)
        // A batch leaves when it is flushed.
        .set("linger.ms", 60_000)
        .set("batch.size", load.batch_bytes().max(128 << 10))
        .set("delivery.timeout.ms", 120_000);
    let producer = Producer::new(&config).await?;
    let value = load.value();
    let mut deliveries = Vec::new();
    for _ in 0..load.batches {
        for _ in 0..load.records {
            let record = ProducerRecord::to(topic)
                .partition(PartitionIndex::ZERO)
                .timestamp(time)
                .value(&value);
            deliveries.push(producer.send(record).await?);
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
