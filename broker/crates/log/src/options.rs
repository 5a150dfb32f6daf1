//! Settings of a shard's logs. All sizes are in bytes.

use std::sync::Arc;
use std::time::Duration;

use corelog_config::{BrokerConfig, TopicConfig};
use corelog_log_scheduler::DiskScheduler;
use corelog_protocol::Durability;

use super::LogError;
use super::with_released::with_released;

/// The smallest journal file: four groups, each with space for the largest append that does not
/// bypass the journal.
const SMALLEST_JOURNAL_FILE: u64 = 1 << 20;

/// A group is full at this many inline bytes, or at a quarter of a journal file.
const GROUP_INLINE_BYTES: usize = 768 << 10;
/// The page cache ring starts with at most this size, and may grow to this many times its first.
pub(crate) const MAX_RING_BYTES: usize = 64 << 20;
pub(crate) const RING_GROWTH: usize = 3;

/// Up to `open_files` divided by this many unlinked files may be held open for gradual truncation.
pub(crate) const EMPTIED_SHARE: usize = 4;
/// Segment files opened at a time: with glommio, each takes a second descriptor for a moment.
pub(crate) const OPENED_AT_ONCE: usize = 8;
/// Descriptors held briefly: small files, directories being fsynced, and compaction output.
const TRANSIENT_FILES: usize = 8;
const CACHE_RING: usize = 1;
const PROGRESS_FILE: usize = 1;

/// The commit journal of one shard.
#[derive(Debug, Clone)]
pub struct JournalOptions {
    /// Size of one journal file; a multiple of 4,096, at least 1 MiB. Default 32 MiB; the broker
    /// sets 64 MiB.
    pub file_bytes: u64,
    /// Number of journal files, at least 2. Default 4. A checkpoint starts when half of them are
    /// full. Appends are slowed to its progress, and wait when all files are full.
    pub files: usize,
    /// Bytes that may bypass the journal before a checkpoint starts. Default 4 GiB.
    pub checkpoint_bytes: u64,
    /// Written data is fsynced after this long, regardless of topic durability. Default 30 s.
    pub flush_age: Duration,
}

impl Default for JournalOptions {
    fn default() -> Self {
        JournalOptions {
            file_bytes: 32 << 20,
            files: 4,
            checkpoint_bytes: 4 << 30,
            flush_age: Duration::from_secs(30),
        }
    }
}

impl JournalOptions {
    /// A group's inline bytes never have a higher limit than this.
    #[inline]
    pub(crate) fn quarter_file(&self) -> usize {
        usize::try_from(self.file_bytes / 4).unwrap_or(usize::MAX)
    }

    /// A group is full at this many inline bytes.
    #[inline]
    pub(crate) fn group_inline_bytes(&self) -> usize {
        GROUP_INLINE_BYTES.min(self.quarter_file())
    }

    /// The most bytes of a log that are in the page cache ring and in no group. One group must take
    /// them all.
    #[inline]
    pub(crate) fn max_copied_bytes(&self) -> usize {
        (2 * GROUP_INLINE_BYTES).min(self.quarter_file())
    }

    /// The size of the page cache ring before it has grown.
    #[inline]
    pub(crate) fn ring_bytes(&self) -> usize {
        MAX_RING_BYTES.min(self.quarter_file().saturating_mul(4))
    }
}

/// Per-shard resource limits of compaction.
#[derive(Debug, Clone, PartialEq)]
pub struct CompactionOptions {
    /// Size of the offset map, capped at a quarter of the shard's memory. Default 64 MiB.
    pub map_bytes: usize,
    /// How full the map may become, from 0 to 1. Default 0.9.
    pub map_load_factor: f64,
    /// Bytes of one read or write, whole blocks; less while records are appended. Default 512 KiB.
    pub io_bytes: usize,
    /// Bytes read and written in a second. `None`, the default: no bound.
    pub bytes_per_second: Option<u64>,
}

impl Default for CompactionOptions {
    fn default() -> Self {
        CompactionOptions {
            map_bytes: 64 << 20,
            map_load_factor: 0.9,
            io_bytes: 512 << 10,
            bytes_per_second: None,
        }
    }
}

impl CompactionOptions {
    /// The shards divide the memory evenly. They share the I/O limit, which is set separately.
    #[doc(hidden)]
    pub fn of_shard(config: &BrokerConfig, shards: u16) -> Self {
        let maps_bytes = config.log_cleaner_dedupe_buffer_size.as_usize();
        CompactionOptions {
            map_bytes: maps_bytes / usize::from(shards.max(1)),
            map_load_factor: config.log_cleaner_io_buffer_load_factor,
            io_bytes: config.log_cleaner_io_buffer_size.as_usize(),
            bytes_per_second: None,
        }
    }
}

with_released! {
    /// Resource limits of one shard's logs.
    #[derive(Debug, Clone)]
    pub struct LogOptions {
        /// The commit journal.
        pub journal: JournalOptions,
        /// A partition's tail is written out to its segment at this many dirty bytes. Default 1
        /// MiB.
        pub write_out_bytes: u64,
        /// Bytes of one partition that stay in memory for readers after they were written out. More
        /// stay while a consumer or the ISR has yet to read them. Default 4 MiB.
        pub cache_bytes_per_partition: u64,
        /// A partition's whole blocks bypass the journal if it has this many in one group. The
        /// threshold rises when other partitions are queued. Default 48 KiB, so that the whole
        /// blocks of a 64 KiB batch qualify.
        pub bypass_bytes: u64,
        /// Size of one direct read. Default 512 KiB.
        pub read_bytes: usize,
        /// The limit on read-ahead while the shard appends. `None`, the default, or 0: no limit.
        pub read_ahead_bytes_per_second: Option<u64>,
        /// Total memory that fetch responses may pin until they are sent: tail chunks and read
        /// buffers. Reads wait at the limit. Default 64 MiB; the broker sets a quarter of
        /// `shard.memory.bytes`.
        pub lent_bytes: usize,
        /// Size of the LRU cache of closed segments' indexes. Checkpoints shrink the active
        /// segments' indexes beyond the same size. Default 16 MiB.
        pub index_bytes: usize,
        /// The most segment files open at a time, at least 4. At the limit, opening another waits
        /// until one is unused. Default 512; the broker sets a share of its descriptor limit.
        pub open_files: usize,
        /// Deleted files are truncated in steps of this size. Default 1 MiB.
        pub removal_step_bytes: u64,
        /// Resource limits of compaction.
        pub compaction: CompactionOptions,
        /// The disk scheduler, shared by all shards on the disk.
        pub pace: Arc<DiskScheduler>,
        /// The most producer state entries on the shard, one per producer and partition. At the
        /// limit, the longest idle are evicted. Default 100,000, about 15 MB.
        pub producers: usize,
        /// A producer's state expires after this idle time. Default 24 hours.
        pub producer_expiration: Duration,
    }
    added {}
    released in released_options;
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            journal: JournalOptions::default(),
            write_out_bytes: 1 << 20,
            cache_bytes_per_partition: 4 << 20,
            bypass_bytes: 48 << 10,
            read_bytes: 512 << 10,
            read_ahead_bytes_per_second: None,
            lent_bytes: 64 << 20,
            index_bytes: 16 << 20,
            open_files: 512,
            removal_step_bytes: 1 << 20,
            compaction: CompactionOptions::default(),
            pace: Arc::default(),
            producers: 100_000,
            producer_expiration: Duration::from_secs(24 * 3600),
        }
    }
}

impl LogOptions {
    /// The most file descriptors that a shard's logs use with these limits.
    pub fn descriptors(open_files: usize, journal_files: usize) -> usize {
        let segments = open_files + open_files / EMPTIED_SHARE + OPENED_AT_ONCE;
        segments + journal_files + CACHE_RING + PROGRESS_FILE + TRANSIENT_FILES
    }

    #[doc(hidden)]
    pub fn check(&self) -> Result<(), LogError> {
        let journal = &self.journal;
        if journal.file_bytes < SMALLEST_JOURNAL_FILE || !journal.file_bytes.is_multiple_of(4096) {
            return Err(LogError::Options(format!(
                "journal.file.bytes={} must be a multiple of 4096 and at least {SMALLEST_JOURNAL_FILE}",
                journal.file_bytes
            )));
        }
        if journal.files < 2 {
            return Err(LogError::Options(format!(
                "journal.files={} must be at least 2: one is recycled while another is written",
                journal.files
            )));
        }
        if self.removal_step_bytes == 0 {
            return Err(LogError::Options(
                "removal_step_bytes=0 must be at least 1: deleted files would never be freed"
                    .to_owned(),
            ));
        }
        if self.bypass_bytes > journal.file_bytes / 4 {
            return Err(LogError::Options(format!(
                "journal.bypass.bytes={} must be at most a quarter of journal.file.bytes={}: \
                 smaller writes go through the journal, and must fit in one of its files",
                self.bypass_bytes, journal.file_bytes
            )));
        }
        Ok(())
    }

    /// A tail of this size is written out even if little of it is dirty, because a few dirty bytes
    /// pin all later chunks.
    #[doc(hidden)]
    pub fn held_bytes(&self) -> u64 {
        self.cache_bytes_per_partition + self.write_out_bytes
    }
}

with_released! {
    /// The topic settings that apply to its logs.
    #[derive(Debug, Clone, PartialEq)]
    pub struct LogConfig {
        /// The level that an append must reach before it is acknowledged.
        pub durability: Durability,
        /// A segment is closed before it grows beyond this.
        pub segment_bytes: u64,
        /// A segment is closed when its first record is this old.
        pub segment_age: Duration,
        /// Maximum random reduction of `segment_age`, drawn per segment.
        pub segment_jitter: Duration,
        /// The delay before a deleted segment's files are removed.
        pub file_delete_delay: Duration,
        /// One index entry for about this many bytes of log.
        pub index_interval_bytes: u64,
        /// A segment is closed before its index grows beyond this.
        pub segment_index_bytes: u64,
        /// At `memory` and `written`: the maximum delay between an append and its fsync. With
        /// `None`, only shard-wide fsyncs apply.
        pub flush_interval: Option<Duration>,
        /// At `memory` and `written`: fsync at this many unsynced bytes.
        pub flush_bytes: Option<u64>,
        /// At `memory` and `written`: fsync at this many unsynced records, before the last of them
        /// is acknowledged.
        pub flush_records: Option<u64>,
        /// Set if `cleanup.policy` includes `compact`.
        pub compaction: Option<CompactionConfig>,
    }
    added {}
    released in released_config;
}

/// A topic's settings for compaction.
#[derive(Debug, Clone, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`: a log is compacted when the dirty fraction of its cleanable
    /// bytes exceeds this.
    pub min_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: the minimum age of a record before it is compacted.
    pub min_lag: Duration,
    /// `max.compaction.lag.ms`: a dirty record of this age triggers compaction regardless of the
    /// ratio.
    pub max_lag: Option<Duration>,
    /// `delete.retention.ms`: how long a tombstone stays after it was compacted.
    pub delete_retention: Duration,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        CompactionConfig {
            min_dirty_ratio: 0.5,
            min_lag: Duration::ZERO,
            max_lag: None,
            delete_retention: Duration::from_secs(24 * 3600),
        }
    }
}

/// A smaller index would be full after a few batches, and close the segment.
const MIN_INDEX_BYTES: u64 = 4096;

impl From<&TopicConfig> for LogConfig {
    fn from(topic: &TopicConfig) -> LogConfig {
        LogConfig {
            durability: topic.durability,
            segment_bytes: topic.segment_bytes.get(),
            segment_age: segment_age_of(topic),
            segment_jitter: topic.segment_jitter_ms,
            file_delete_delay: topic.file_delete_delay_ms,
            index_interval_bytes: topic.index_interval_bytes.get(),
            segment_index_bytes: topic.segment_index_bytes.get().max(MIN_INDEX_BYTES),
            flush_interval: topic.flush_ms,
            flush_bytes: topic.flush_bytes.map(|bytes| bytes.get()),
            flush_records: topic.flush_messages,
            compaction: compaction_of(topic),
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            durability: Durability::Sync,
            segment_bytes: 1 << 30,
            segment_age: Duration::from_secs(7 * 24 * 3600),
            segment_jitter: Duration::ZERO,
            file_delete_delay: Duration::from_secs(60),
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            flush_interval: None,
            flush_bytes: None,
            flush_records: None,
            compaction: None,
        }
    }
}

fn compaction_of(topic: &TopicConfig) -> Option<CompactionConfig> {
    topic.cleanup_policy.compact.then_some(CompactionConfig {
        min_dirty_ratio: topic.min_cleanable_dirty_ratio,
        min_lag: topic.min_compaction_lag_ms,
        max_lag: topic.max_compaction_lag_ms,
        delete_retention: topic.delete_retention_ms,
    })
}

/// Caps `segment.ms` at `max.compaction.lag.ms`, because only closed segments are compacted.
fn segment_age_of(topic: &TopicConfig) -> Duration {
    let lag = topic.max_compaction_lag_ms;
    let lag = lag.filter(|_| topic.cleanup_policy.compact);
    lag.map_or(topic.segment_ms, |lag| lag.min(topic.segment_ms))
}
