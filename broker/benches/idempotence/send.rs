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
        runtime()?.block_on(create_topic(&servers))?;
        Ok(Self {
            servers,
            _process: process,
            _folder: folder,
        })
    }
}

async fn create_topic(servers: &str) -> anyhow::Result<()> {
    let admin = Admin::new(&ClientConfig::new().set("bootstrap.servers", servers)).await?;
    let topic = NewTopic {
        name: TOPIC.to_owned(),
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

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// One batch after the other: how many leave in one request would depend on how fast the broker
/// answers.
#[inline(never)]
fn measured(runtime: &tokio::runtime::Runtime, servers: &str, load: Load) -> anyhow::Result<()> {
    let config = ClientConfig::new()
        .set("bootstrap.servers", servers)
        .set("enable.idempotence", load.idempotent)
        // A batch leaves when it is flushed.
        .set("linger.ms", 60_000)
        .set("batch.size", load.batch_bytes().max(128 << 10))
        .set("delivery.timeout.ms", 120_000);
    runtime.block_on(async {
        let producer = Producer::new(&config).await?;
        let value = load.value();
        let mut deliveries = Vec::new();
        for _ in 0..load.batches {
            for _ in 0..load.records {
                let record = ProducerRecord::to(TOPIC)
                    .partition(PartitionIndex::ZERO)
                    .timestamp(Timestamp::new(1))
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
    })
}
