//! The broker's process and its topics.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{
    Admin, ClientConfig, Consumer, NewTopic, PartitionIndex, Record, TopicPartition,
};
use corelog_harness::BrokerProcess;
use tempfile::TempDir;

use crate::Args;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a wait may last without progress.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct Broker {
    pub(crate) process: BrokerProcess,
    pub(crate) folder: TempDir,
    admin: Admin,
}

pub(crate) fn on_core(core: usize, program: impl AsRef<Path>) -> Command {
    let mut command = Command::new("taskset");
    command
        .args(["--cpu-list", &core.to_string()])
        .arg(program.as_ref());
    command
}

impl Broker {
    pub(crate) async fn start(args: &Args) -> Result<Self> {
        let folder = tempfile::tempdir_in(&args.data_dir).context("cannot write to --data-dir")?;
        let process = BrokerProcess::spawn_for_bench(
            on_core(args.broker_core, &args.broker),
            &folder.path().join("broker"),
            &["--set", "group.initial.rebalance.delay.ms=0"],
        );
        let process = process.serving().context("--broker does not start")?;
        let config = ClientConfig::new().set("bootstrap.servers", process.native());
        Ok(Self {
            admin: Admin::new(&config).await?,
            process,
            folder,
        })
    }

    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", self.process.native())
    }

    pub(crate) async fn create_topic(&self, name: &str) -> Result<()> {
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(1),
            replication_factor: None,
            configs: Vec::new(),
        };
        self.admin.create_topics(&[topic]).await?.remove(0)?;
        Ok(())
    }

    pub(crate) async fn delete_topics(&self, prefix: &str) -> Result<()> {
        let topics = self.admin.list_topics().await?;
        let names = topics
            .iter()
            .map(|it| it.name.as_str())
            .filter(|it| it.starts_with(prefix));
        for deleted in self.admin.delete_topics(&Vec::from_iter(names)).await? {
            deleted?;
        }
        Ok(())
    }

    /// The input records that a group has committed.
    pub(crate) async fn committed(&self, group: &str) -> Result<u64> {
        let offsets = self.admin.group_offsets(group).await?;
        Ok(offsets
            .values()
            .map(|it| it.offset.get().unsigned_abs())
            .sum())
    }
}

pub(crate) async fn read_all(
    config: ClientConfig,
    topic: &str,
    mut look: impl FnMut(&Record<'_>),
) -> Result<()> {
    let partitions = [TopicPartition::new(topic, PartitionIndex::ZERO)];
    // Not the last stable offset: the last transaction's marker may be on its way.
    let end = Consumer::new(&config)
        .await?
        .end_offsets(&partitions)
        .await?[&partitions[0]];
    let config = config
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest");
    let mut consumer = Consumer::new(&config).await?;
    consumer.assign(&partitions).await?;
    while consumer.position(&partitions[0])? < Some(end) {
        for batch in consumer.poll_batches(POLL_INTERVAL, 16).await? {
            batch.for_each_record(&mut look)?;
        }
    }
    Ok(())
}
