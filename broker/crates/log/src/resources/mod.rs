//! Resources shared by a shard's logs: disk, memory, stats, and the queues of the background tasks.
//!
//! This is the lowest layer and knows neither segments nor logs. Logs submit work and observe its
//! progress through `CommitQueue`, `CopyQueue`, `WriteOutQueue` and `CheckpointRequests`.

mod batch_scanner;
mod cache;
mod cache_extension;
mod cached_ranges;
mod checkpoints;
mod commit_queue;
mod copy_queue;
mod deferred_logs;
mod disk_space;
pub mod failure_marker;
mod fetch_memory;
mod in_flight;
mod lifecycle;
mod lru;
mod memory;
mod producer_count;
mod progress;
mod read_ahead_budget;
pub(crate) mod stats;
mod write_out_queue;
mod write_pace;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use corelog_log_scheduler::{IoClass, ShardDisk};
use corelog_protocol::ShardId;
use corelog_runtime::{BufferPool, Semaphore, Storage};
use corelog_telemetry::metrics::Histogram;

use super::{Generation, LogFailure, LogOptions};

use batch_scanner::BatchScanner;
pub(crate) use cache::{CacheEntry, CacheSize, CachedLog, Need, Needs};
pub(crate) use cache_extension::RANGE_EXPIRY_INTERVAL;
pub use cached_ranges::RangeEntry;
pub(crate) use cached_ranges::{Evict, IsAwaited};
pub(crate) use checkpoints::CheckpointRequests;
pub(crate) use commit_queue::{CommitQueue, ControlEntry, HOT_LOG_BYTES};
pub(crate) use copy_queue::{CopyQueue, RingPin};
pub(crate) use deferred_logs::{DeferralLimits, Ticket};
pub(crate) use disk_space::DiskSpace;
pub(crate) use fetch_memory::ReadSize;
pub(crate) use fetch_memory::wait_for_memory;
pub use fetch_memory::{FetchMemory, FetchPermit};
pub(crate) use in_flight::TaskTracker;
pub(crate) use lifecycle::Lifecycle;
pub(crate) use lru::{Lru, LruEntry};
pub(crate) use memory::{JOURNAL_BYTES, Memory};
pub(crate) use producer_count::ProducerCount;
use progress::AppendProgress;
pub(crate) use read_ahead_budget::{ReadAheadBudget, ReadAheadShare};
pub use stats::LogStats;
pub(crate) use write_out_queue::WriteOutQueue;
pub(crate) use write_pace::MAX_WRITE_BYTES;
use write_pace::WritePace;

/// Resources shared by a shard's logs.
pub(crate) struct Resources {
    pub(crate) shard: ShardId,
    pub(crate) generation: Generation,
    pub(crate) options: LogOptions,
    pub(crate) storage: Storage,
    pub(crate) disk_space: Rc<DiskSpace>,
    pub(crate) memory: Memory,
    pub(crate) fetch_memory: FetchMemory,
    pub(crate) read_ahead_budget: Rc<ReadAheadBudget>,
    pub(crate) lifecycle: Rc<Lifecycle>,
    pub(crate) commit_queue: Rc<CommitQueue>,
    pub(crate) write_outs: Rc<WriteOutQueue>,
    write_pace: WritePace,
    pub(crate) copies: CopyQueue,
    pub(crate) disk: Rc<ShardDisk>,
    pub(crate) checkpoints: Rc<CheckpointRequests>,
    /// Tasks that use the logs or their files.
    pub(crate) tasks: TaskTracker,
    pub(crate) flush_times: Histogram,
    pub(crate) producers: ProducerCount,
    pub(crate) progress: AppendProgress,
    /// Bytes appended to logs that are compacted.
    pub(crate) compactable_bytes: Cell<u64>,
    stats: Cell<LogStats>,
    /// Serializes adoptions that run outside the memory budget.
    pub(crate) adopting: Semaphore,
    /// Serializes recompression of produced batches.
    pub(crate) rewriting: Semaphore,
    /// Serializes timestamp lookups, which copy what they read.
    pub(crate) searching: Semaphore,
    pub(crate) scanner: BatchScanner,
}

impl Resources {
    pub(crate) fn new(
        storage: Storage,
        pool: &BufferPool,
        options: LogOptions,
        shard: ShardId,
        generation: Generation,
    ) -> Rc<Resources> {
        let lifecycle = Rc::new(Lifecycle::new(shard));
        let tasks = TaskTracker::default();
        let write_outs = Rc::new(WriteOutQueue::default());
        let memory = Memory::new(pool, &lifecycle, &write_outs);
        Rc::new(Resources {
            disk_space: Rc::new(DiskSpace::new(&storage, shard, &lifecycle, &tasks)),
            read_ahead_budget: ReadAheadBudget::new(memory.reads.budget()),
            memory,
            fetch_memory: FetchMemory::new(options.lent_bytes),
            commit_queue: Rc::new(CommitQueue::new(
                &lifecycle,
                DeferralLimits::new(&options, pool.budget(), shard.get()),
            )),
            checkpoints: Rc::new(CheckpointRequests::new(&lifecycle)),
            write_outs,
            write_pace: WritePace::default(),
            copies: CopyQueue::default(),
            disk: Rc::new(shard_disk(&options)),
            lifecycle,
            tasks,
            shard,
            generation,
            producers: ProducerCount::new(options.producers),
            options,
            storage,
            flush_times: Histogram::default(),
            progress: AppendProgress::default(),
            compactable_bytes: Cell::new(0),
            stats: Cell::default(),
            adopting: Semaphore::new(1),
            rewriting: Semaphore::new(1),
            searching: Semaphore::new(1),
            scanner: BatchScanner::new(pool.budget()),
        })
    }

    /// # Errors
    /// The logs have failed or were closed.
    #[inline]
    pub(crate) fn check_running(&self) -> Result<(), LogFailure> {
        self.lifecycle.check_running()
    }

    /// Fails the log directory permanently.
    pub(crate) fn fail(&self, failure: LogFailure) {
        self.lifecycle.fail(failure);
    }

    #[inline]
    pub(crate) fn stats(&self) -> LogStats {
        self.stats.get()
    }

    #[inline]
    pub(crate) fn count(&self, change: impl FnOnce(&mut LogStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }

    /// Wakes all waiters after the logs have stopped.
    pub(crate) fn wake_all(&self) {
        self.commit_queue.wake_all();
        self.write_outs.wake_all();
        self.checkpoints.wake_all();
    }
}

/// The shard's side of the disk scheduler, with the rate limits of `options`.
fn shard_disk(options: &LogOptions) -> ShardDisk {
    let disk = ShardDisk::new(Arc::clone(&options.pace));
    let read_ahead = options.read_ahead_bytes_per_second.filter(|it| *it > 0);
    for (class, limit) in [
        (IoClass::ReadAhead, read_ahead),
        (IoClass::Compaction, options.compaction.bytes_per_second),
    ] {
        if let Some(limit) = limit {
            disk.set_limit(class, limit, Arc::default());
        }
    }
    disk
}
