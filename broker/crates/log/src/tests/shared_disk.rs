//! Several shards on a disk with limited bandwidth and IOPS, and producers for them.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::{Durability, ShardId};
use corelog_runtime::{BufferPool, OpenMode, Semaphore, Storage, now, sleep, sleep_until, spawn};
use futures_util::future::join_all;

use crate::testing::rig::{EPOCH, batch, known, partition};
use crate::{
    DiskOptions, DiskScheduler, LogConfig, LogOptions, PartitionLog, ShardFile, ShardLog, recover,
};

/// Bytes and operations per second.
pub(super) type Limits = (u64, u32);
pub(super) const CLOUD_VOLUME: Limits = (125_000_000, 3_000);
pub(super) const NVME_DRIVE: Limits = (2_000_000_000, 200_000);
pub(super) const SPINNING_DISK: Limits = (150_000_000, 150);

pub(super) struct Broker {
    pub(super) shards: Vec<ShardLog>,
    /// Spread over the shards in turn.
    pub(super) logs: Vec<Rc<PartitionLog>>,
}

pub(super) fn options(disk: DiskOptions, journal_file_bytes: u64) -> LogOptions {
    let mut options = LogOptions {
        pace: Arc::new(DiskScheduler::new(disk)),
        cache_bytes_per_partition: 64 << 10,
        ..LogOptions::default()
    };
    options.journal.file_bytes = journal_file_bytes;
    options
}

pub(super) fn configs(durability: Durability, partitions: usize) -> Vec<LogConfig> {
    let config = LogConfig {
        durability,
        ..LogConfig::default()
    };
    vec![config; partitions]
}

pub(super) async fn append(log: &PartitionLog, batch: &[u8]) {
    let appended = log.append(batch, log.log_end_offset(), EPOCH, None);
    appended.await.unwrap();
}

/// Resolves when what the log has now is acknowledged. Polls, because several producers wait for one
/// log.
fn acknowledged(log: &Rc<PartitionLog>) -> impl Future<Output = ()> + use<> {
    let (end, log) = (log.log_end_offset(), Rc::clone(log));
    async move {
        while log.end_offset_at(log.state().config().durability) < end {
            sleep(Duration::from_micros(250)).await;
        }
    }
}

/// The files with records, whose writes a test may discard if it does not read them.
pub(super) fn holds_records(path: &Path) -> bool {
    path.extension()
        .is_some_and(|it| it == "log" || it == "journal")
}

/// Writes the journal files that a broker has after its first load.
async fn fill_journals(storage: &Storage, options: &LogOptions, shards: u16) {
    let mut zeros = BufferPool::new(1 << 20).aligned_wait(1 << 20).await;
    zeros.fill(0);
    for shard in (0..shards).map(ShardId::new) {
        for index in 0..options.journal.files {
            let path = ShardFile::Journal(index).path(shard);
            let file = storage.open(&path, OpenMode::CreateOrOpen).await.unwrap();
            let unwritten = file.len().await.unwrap()..options.journal.file_bytes;
            for position in unwritten.step_by(zeros.len()) {
                file.write_buffer_at(&zeros, position).await.unwrap();
            }
            file.sync_data().await.unwrap();
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Journals {
    New,
    /// As after a broker's first load.
    Filled,
}

impl Broker {
    /// Starts with filled journals.
    pub(super) async fn start(
        storage: Storage,
        options: &LogOptions,
        shards: u16,
        configs: &[LogConfig],
    ) -> Broker {
        Self::start_with(
            storage,
            options,
            shards,
            configs,
            256 << 20,
            Journals::Filled,
        )
        .await
    }

    /// Like [`Broker::start`], with the bytes of each shard's pool.
    pub(super) async fn start_with(
        storage: Storage,
        options: &LogOptions,
        shards: u16,
        configs: &[LogConfig],
        memory: usize,
        journals: Journals,
    ) -> Broker {
        let topics = known(i32::try_from(configs.len()).unwrap());
        let generation = recover(&storage, &topics).await.unwrap().generation;
        if journals == Journals::Filled {
            fill_journals(&storage, options, shards).await;
        }
        let (mut started, mut logs) = (Vec::new(), Vec::new());
        for id in (0..shards).map(ShardId::new) {
            let pool = BufferPool::new(memory);
            let shard =
                ShardLog::start_alone(storage.clone(), pool, options.clone(), id, generation);
            let shard = shard.await.unwrap();
            shard.use_cache_ring();
            shard.let_cache_ring_grow();
            started.push(shard);
        }
        for ((index, config), shard) in (0..).zip(configs).zip(started.iter().cycle()) {
            let id = partition(index);
            let log = shard.load_log(id, &topics.partitions[&id], config.clone(), None);
            logs.push(log.await.unwrap());
        }
        sleep(Duration::from_secs(1)).await;
        Broker {
            shards: started,
            logs,
        }
    }

    /// Produces like Java's client at full speed: five requests in flight, with a batch of 16 KB for
    /// two thirds of the partitions. Returns the bytes produced.
    pub(super) async fn produce_at_full_speed(&self, requests: usize) -> u64 {
        let batch = batch(&[vec![7; 16_000]], 1);
        let per_request = (self.logs.len() * 2).div_ceil(3);
        let (sent, connection) = (Cell::new(0), Semaphore::new(1));
        join_all((0..5).map(async |_| {
            while sent.get() < requests {
                let first = sent.replace(sent.get() + 1) * per_request;
                let logs = (first..first + per_request).map(|at| &self.logs[at % self.logs.len()]);
                let in_order = connection.acquire(1).await;
                join_all(logs.clone().map(|log| append(log, &batch))).await;
                let acknowledgements: Vec<_> = logs.map(acknowledged).collect();
                drop(in_order);
                for acknowledgement in acknowledgements {
                    acknowledgement.await;
                }
            }
        }))
        .await;
        (requests * per_request * batch.len()) as u64
    }

    /// Appends `count` batches of `bytes` to the first `partitions` in turn, one in each `interval`.
    /// Returns the times until their acknowledgements, sorted.
    pub(super) async fn produce_steadily(
        &self,
        partitions: usize,
        bytes: usize,
        interval: Duration,
        count: u32,
    ) -> Vec<Duration> {
        let (batch, began) = (batch(&[vec![7; bytes]], 1), now());
        let mut waits = Vec::new();
        for (index, log) in (0..count).zip(self.logs[..partitions].iter().cycle()) {
            let due = began + interval * index;
            sleep_until(due).await;
            append(log, &batch).await;
            let acknowledgement = acknowledged(log);
            waits.push(spawn(async move {
                acknowledgement.await;
                due.elapsed()
            }));
        }
        let mut latencies = Vec::new();
        for wait in waits {
            latencies.push(wait.await);
        }
        latencies.sort();
        latencies
    }
}
