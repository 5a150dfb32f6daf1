//! The broker's process and its topics.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{
    Admin, ClientConfig, Consumer, NewTopic, PartitionIndex, Record, TopicPartition,
};
use tempfile::TempDir;

use crate::Args;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a wait may last without progress.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct Broker {
    _process: Process,
    pub(crate) folder: TempDir,
    pub(crate) native: String,
    pub(crate) kafka: String,
    admin: Admin,
}

/// A child that is killed when dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        // No-ops if the child was already reaped.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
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
        let log = folder.path().join("broker.log");
        let (native, kafka) = free_addresses()?;
        let file = File::create(&log)?;
        let child = on_core(args.broker_core, &args.broker)
            .args([
                "--listen",
                &native,
                "--kafka-listen",
                &kafka,
                "--http-listen",
                "127.0.0.1:0",
            ])
            .args(["--set", "group.initial.rebalance.delay.ms=0", "--data-dir"])
            .arg(folder.path().join("broker"))
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn();
        let mut process = Process(child.context("cannot run taskset")?);
        let began = Instant::now();
        while !fs::read_to_string(&log)?.contains("http 127.0.0.1") {
            let is_starting = process.0.try_wait()?.is_none() && began.elapsed() < TIMEOUT;
            ensure!(
                is_starting,
                "--broker does not start: {}",
                fs::read_to_string(&log)?
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let admin = Admin::new(&ClientConfig::new().set("bootstrap.servers", &native)).await?;
        Ok(Self {
            _process: process,
            folder,
            native,
            kafka,
            admin,
        })
    }

    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", &self.native)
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

fn free_addresses() -> Result<(String, String)> {
    let (one, other) = (
        TcpListener::bind("127.0.0.1:0")?,
        TcpListener::bind("127.0.0.1:0")?,
    );
    Ok((
        one.local_addr()?.to_string(),
        other.local_addr()?.to_string(),
    ))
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
