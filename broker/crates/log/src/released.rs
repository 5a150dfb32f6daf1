//! The public forms of the log's settings and stats, which can gain no field.
//!
//! The broker works with their namesakes, which can. Only the public methods here convert between
//! them.

use std::rc::Rc;

use corelog_config::released::TopicConfig;
use corelog_protocol::ShardId;
use corelog_runtime::{BufferPool, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

pub use crate::options::released_config::LogConfig;
pub use crate::options::released_options::LogOptions;
pub use crate::resources::stats::released::LogStats;
use crate::{
    CreatedLogs, DirSnapshot, Generation, LogError, PartitionLog, PartitionStart, RetentionRules,
    ShardLog,
};

/// A partition that has no recovered state.
pub struct NewPartition {
    pub id: TopicPartition,
    /// The name of its directory below `data/`.
    pub folder: String,
    pub config: LogConfig,
}

impl LogOptions {
    /// The most file descriptors that a shard's logs use with these limits.
    pub fn descriptors(open_files: usize, journal_files: usize) -> usize {
        crate::LogOptions::descriptors(open_files, journal_files)
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        crate::LogOptions::default().into_released()
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        crate::LogConfig::default().into_released()
    }
}

impl From<&TopicConfig> for LogConfig {
    fn from(topic: &TopicConfig) -> Self {
        crate::LogConfig::from(&topic.to_working()).into_released()
    }
}

impl From<&TopicConfig> for RetentionRules {
    fn from(topic: &TopicConfig) -> Self {
        Self::from(&topic.to_working())
    }
}

impl PartitionLog {
    /// Takes new settings. A higher durability or a lower `flush.messages` also applies to what was
    /// appended before.
    pub fn set_config(&self, config: LogConfig) {
        self.reconfigure(crate::LogConfig::from_released(config));
    }
}

impl ShardLog {
    /// Opens this shard's journal and starts its tasks. `pool` holds the tails and the cache;
    /// `generation` is what [`crate::recover`] returned for this start.
    pub fn start(
        storage: Storage,
        pool: BufferPool,
        options: LogOptions,
        shard: ShardId,
        generation: Generation,
    ) -> LocalBoxFuture<'static, Result<ShardLog, LogError>> {
        let options = crate::LogOptions::from_released(options);
        Self::start_alone(storage, pool, options, shard, generation)
    }

    /// Opens the log of a partition whose directory is `data/<dir>`. `start` is what recovery
    /// found; without it the directory is new, or holds segments that another broker wrote.
    pub fn open_partition<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        config: LogConfig,
        start: Option<PartitionStart>,
    ) -> LocalBoxFuture<'a, Result<Rc<PartitionLog>, LogError>> {
        self.load_log(id, dir, crate::LogConfig::from_released(config), start)
    }

    /// Like [`ShardLog::open_partition`], with a snapshot from [`ShardLog::look_into`].
    pub fn open_viewed<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        config: LogConfig,
        start: Option<PartitionStart>,
        view: DirSnapshot,
    ) -> LocalBoxFuture<'a, Result<Rc<PartitionLog>, LogError>> {
        let config = crate::LogConfig::from_released(config);
        self.open_prefetched(id, dir, config, start, view)
    }

    /// Creates the logs and directories of new partitions. A partition whose directory already
    /// exists, or was once repaired, is omitted from the result; use [`ShardLog::open_partition`] for it.
    pub fn create_partitions(&self, new: Vec<NewPartition>) -> LocalBoxFuture<'_, CreatedLogs> {
        let working = new.into_iter().map(|it| crate::NewPartition {
            id: it.id,
            folder: it.folder,
            config: crate::LogConfig::from_released(it.config),
        });
        self.create_logs(working.collect())
    }

    /// Counters since startup.
    pub fn stats(&self) -> LogStats {
        self.all_stats().into_released()
    }
}
