//! The public methods of [`ShardLog`] whose types can gain no field. Each converts them, and calls
//! the method that the broker uses.

use std::rc::Rc;

pub use corelog_log_core::released::{LogConfig, LogOptions, LogStats};
use corelog_protocol::ShardId;
use corelog_runtime::{BufferPool, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use crate::{
    CreatedLogs, DirSnapshot, Generation, LogError, PartitionLog, PartitionStart, ShardLog,
};

/// A partition that has no recovered state.
pub struct NewPartition {
    pub id: TopicPartition,
    /// The name of its directory below `data/`.
    pub folder: String,
    pub config: LogConfig,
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
