//! The stats of a shard's logs.

use crate::with_released::with_released;

with_released! {
    /// Counters of one shard's logs, since startup.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct LogStats {
        /// Groups written to the journal.
        pub journal_groups: u64,
        /// Bytes written to the journal, padding included.
        pub journal_bytes: u64,
        /// Flushes of the journal.
        pub journal_flushes: u64,
        /// Time those flushes took, in microseconds.
        pub journal_flush_micros: u64,
        /// The longest of them, in microseconds.
        pub journal_flush_max_micros: u64,
        /// Bytes written to segments from memory after they were journaled.
        pub segment_bytes: u64,
        /// Bytes that bypassed the journal.
        pub bypass_bytes: u64,
        /// Append reservations (receive buffers for large batches) that joined the tail without a
        /// copy.
        pub berths_adopted: u64,
        /// Append reservations that had to be copied into the tail.
        pub berths_copied: u64,
        /// Checkpoints written.
        pub checkpoints: u64,
        /// Deleted segments, and their total size.
        pub segments_removed: u64,
        pub segment_bytes_removed: u64,
        /// Completed compactions.
        pub compactions: u64,
        /// Compactions that failed, for example on an unreadable batch or a full disk.
        pub compaction_failures: u64,
        /// Bytes that compactions read, and wrote.
        pub compaction_read_bytes: u64,
        pub compaction_written_bytes: u64,
        /// Time that compactions took, in microseconds.
        pub compaction_micros: u64,
        /// How full the last offset map became, in percent.
        pub compaction_map_fill_percent: u64,
        /// The highest dirty ratio at the last scan, in percent.
        pub compaction_dirtiest_percent: u64,
        /// Partitions that are not compacted any more because a batch could not be read.
        pub uncleanable_partitions: u64,
        /// Bytes of direct reads.
        pub read_bytes: u64,
        /// Bytes served from memory.
        pub cached_read_bytes: u64,
        /// Journal files that hold groups no checkpoint covers.
        pub journal_files_in_use: u64,
        /// Bytes of tails, including their cached data.
        pub tail_memory_bytes: u64,
        /// Tail bytes not yet written to a segment.
        pub dirty_tail_bytes: u64,
        /// Bytes that reads hold, and what was decompressed or copied for them.
        pub read_memory_bytes: u64,
        /// Bytes that compaction holds: its offset map, what it reads and what it writes.
        pub compaction_memory_bytes: u64,
        /// Bytes of closed segments' indexes.
        pub index_bytes: u64,
        /// Segment files that are open.
        pub open_files: u64,
        /// Producer state entries, one per producer and partition.
        pub producers: u64,
        /// Producers evicted at the limit.
        pub producers_forgotten: u64,
    }
    added {}
    released in released;
}
