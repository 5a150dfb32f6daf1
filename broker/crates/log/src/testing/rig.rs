//! The logs of one shard, or of several, on the disk of a simulator.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{
    Compression, Durability, LeaderEpoch, PartitionIndex, ShardId, Timestamp, TopicId,
};
use corelog_runtime::{BufferPool, Permit, Simulator, Storage, spawn};
use corelog_types::TopicPartition;

use crate::{
    JournalOptions, KnownTopics, LogConfig, LogError, LogOptions, PartitionLog, Recovered,
    RecoveryError, RecoveryRules, Replayers, ShardLog, recover_with_rules, sync_data_directory,
};

pub const EPOCH: LeaderEpoch = LeaderEpoch::new(1);

/// The default memory for tails, caches and reads.
pub(crate) const MEMORY: usize = 32 << 20;

pub(crate) fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: TopicId::from_bytes([7; 16]),
        partition: PartitionIndex::new(index),
    }
}

/// Options small enough that a few hundred appends roll segments and recycle the journal.
pub fn small_options() -> LogOptions {
    LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 4 << 20,
            ..JournalOptions::default()
        },
        write_out_bytes: 64 << 10,
        cache_bytes_per_partition: 64 << 10,
        bypass_bytes: 64 << 10,
        read_bytes: 64 << 10,
        lent_bytes: 8 << 20,
        index_bytes: 64,
        open_files: 8,
        removal_step_bytes: 4 << 10,
        compaction: crate::CompactionOptions::default(),
        ..LogOptions::default()
    }
}

/// Waits until everything appended is synced.
pub async fn synced(log: &PartitionLog) {
    while log.end_offset_at(Durability::Sync) < log.log_end_offset() {
        log.changed().await;
    }
}

/// Started shards, which have the partitions in turn.
pub struct Rig {
    /// The first.
    pub shard: ShardLog,
    other_shards: Vec<ShardLog>,
    /// The open logs, by partition index.
    pub logs: BTreeMap<usize, Rc<PartitionLog>>,
    /// The suspect partitions, with the reason.
    pub(crate) suspects: BTreeMap<usize, String>,
    pub recovered: Recovered,
}

impl Rig {
    pub fn shards(&self) -> impl Iterator<Item = &ShardLog> {
        [&self.shard].into_iter().chain(&self.other_shards)
    }

    /// Shuts all shards down cleanly.
    pub async fn close(&self) {
        for shard in self.shards() {
            shard.close().await.unwrap();
        }
    }
}

/// Like [`crate::recover`], with a task for each further shard.
pub(crate) async fn recover_on(
    shards: u16,
    storage: &Storage,
    topics: &KnownTopics,
) -> Result<Recovered, RecoveryError> {
    let synced = sync_data_directory(storage).await;
    synced.map_err(RecoveryError::io("sync", Path::new(".")))?;
    let (replayers, others) = Replayers::new(shards, MEMORY);
    let _serving = Vec::from_iter(
        others
            .into_iter()
            .map(|it| spawn(it.serve(storage.clone()))),
    );
    let (replicated, progress) = Default::default();
    let rules = RecoveryRules::ALONE;
    recover_with_rules(
        storage,
        replayers,
        topics,
        &replicated,
        &|_| None,
        &progress,
        rules,
    )
    .await
}

pub(crate) fn known(partitions: i32) -> KnownTopics {
    KnownTopics {
        partitions: (0..partitions)
            .map(|n| (partition(n), format!("topic-{n}")))
            .collect(),
        ..KnownTopics::default()
    }
}

/// Runs recovery and opens `configs.len()` partitions. Panics if one is suspect.
pub async fn start(simulated: Storage, options: LogOptions, configs: &[LogConfig]) -> Rig {
    start_with_pool(simulated, options, configs, BufferPool::new(MEMORY)).await
}

/// Like [`start`], with the memory for tails, caches and reads.
pub(crate) async fn start_with_pool(
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
    pool: BufferPool,
) -> Rig {
    let rig = start_any_with_pool(simulated, options, configs, pool).await;
    assert_eq!(rig.suspects, BTreeMap::new(), "nothing is suspect");
    rig
}

/// Like [`start`], but skips suspect partitions.
pub async fn start_any(simulated: Storage, options: LogOptions, configs: &[LogConfig]) -> Rig {
    start_any_with_pool(simulated, options, configs, BufferPool::new(MEMORY)).await
}

/// Like [`start_any`], with this many shards.
pub async fn start_shards(
    shards: u16,
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
) -> Rig {
    let started = start_if_recovered(simulated, options, configs, pools(shards)).await;
    started.unwrap()
}

/// The default memory of each shard.
pub(crate) fn pools(shards: u16) -> Vec<BufferPool> {
    (0..shards).map(|_| BufferPool::new(MEMORY)).collect()
}

async fn start_any_with_pool(
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
    pool: BufferPool,
) -> Rig {
    let started = start_if_recovered(simulated, options, configs, vec![pool]).await;
    started.unwrap()
}

/// Like [`start_any`], with a shard for each of `pools`. Recovery may fail.
pub(crate) async fn start_if_recovered(
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
    pools: Vec<BufferPool>,
) -> Result<Rig, RecoveryError> {
    let topics = known(i32::try_from(configs.len()).unwrap());
    let recovered = recover_on(u16::try_from(pools.len()).unwrap(), &simulated, &topics).await?;
    open_recovered(simulated, options, configs, pools, recovered).await
}

/// Like [`start`], for partitions that have replicas on other brokers.
#[cfg(test)]
pub(crate) async fn start_replicated(
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
) -> Rig {
    let topics = known(i32::try_from(configs.len()).unwrap());
    let replicated = topics.partitions.keys().copied().collect();
    let (progress, rules) = (Default::default(), RecoveryRules::ALONE);
    let recovered = recover_with_rules(
        &simulated,
        Replayers::default(),
        &topics,
        &replicated,
        &|_| None,
        &progress,
        rules,
    );
    let recovered = recovered.await.unwrap();
    let rig = open_recovered(simulated, options, configs, pools(1), recovered);
    let rig = rig.await.unwrap();
    assert_eq!(rig.suspects, BTreeMap::new(), "nothing is suspect");
    rig
}

async fn open_recovered(
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
    pools: Vec<BufferPool>,
    recovered: Recovered,
) -> Result<Rig, RecoveryError> {
    let opened = try_open_recovered(simulated, options, configs, pools, recovered);
    let (rig, errors) = opened.await.unwrap();
    assert!(errors.is_empty(), "partitions cannot be opened: {errors:?}");
    Ok(rig)
}

/// Starts the shards and opens what it can, as a broker does. Also returns the errors of the
/// partitions that are neither open nor suspect.
pub(crate) async fn try_open_recovered(
    simulated: Storage,
    options: LogOptions,
    configs: &[LogConfig],
    pools: Vec<BufferPool>,
    recovered: Recovered,
) -> Result<(Rig, BTreeMap<usize, LogError>), LogError> {
    let topics = known(i32::try_from(configs.len()).unwrap());
    let (mut shards, directories) = (Vec::new(), Arc::default());
    for (pool, id) in pools.into_iter().zip(0..) {
        let shard = ShardLog::start_sharing(
            simulated.clone(),
            pool,
            options.clone(),
            ShardId::new(id),
            recovered.generation,
            Arc::clone(&directories),
        )
        .await?;
        shard.keep_manifests();
        shard.use_cache_ring();
        shard.let_cache_ring_grow();
        shards.push(shard);
    }
    let mut logs = BTreeMap::new();
    let mut suspects = BTreeMap::new();
    let mut errors = BTreeMap::new();
    for (index, config) in configs.iter().enumerate() {
        let id = partition(i32::try_from(index).unwrap());
        let mut found = recovered.suspects.iter();
        if let Some(suspect) = found.find(|suspect| suspect.topic_partition == id) {
            suspects.insert(index, suspect.reason.clone());
            continue;
        }
        let start = recovered.partitions.get(&id).cloned();
        let dir = &topics.partitions[&id];
        let shard = &shards[index % shards.len()];
        match shard.load_log(id, dir, config.clone(), start).await {
            Ok(log) => {
                logs.insert(index, log);
            }
            Err(LogError::Suspect { reason, .. }) => {
                suspects.insert(index, reason);
            }
            Err(error) => {
                errors.insert(index, error);
            }
        }
    }
    let rig = Rig {
        shard: shards.remove(0),
        other_shards: shards,
        logs,
        suspects,
        recovered,
    };
    Ok((rig, errors))
}

pub fn storage(simulator: &Simulator) -> Storage {
    Storage::simulated(simulator.disk())
}

/// A batch with these record values, stamped with the given time.
pub fn batch(values: &[Vec<u8>], timestamp: i64) -> Bytes {
    keyed_batch(values, None, timestamp)
}

/// Like [`batch`], with a key of one byte for each record.
pub(crate) fn keyed_batch(values: &[Vec<u8>], keys: Option<&[u8]>, timestamp: i64) -> Bytes {
    let bytes: usize = values.iter().map(Vec::len).sum();
    let mut builder = BatchBuilder::new(Compression::None, bytes + 1024);
    for (index, value) in values.iter().enumerate() {
        let key = keys.map(|keys| &keys[index..=index]);
        builder
            .append(Timestamp::new(timestamp), key, Some(value), &[])
            .unwrap();
    }
    builder.finish(None)
}

/// Waits until no batch is recompressed on the shard of `log`. None is while the permit lasts.
pub fn recompression_slot(log: &PartitionLog) -> impl Future<Output = Permit> + use<> {
    let resources = Rc::clone(&log.resources);
    async move { resources.rewriting.acquire(1).await }
}
