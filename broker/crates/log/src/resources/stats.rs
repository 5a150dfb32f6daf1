//! What a shard's logs count.

/// Counters of one shard's logs, since the start.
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
    /// Appends that were received in the memory that is written, and those that were copied after all.
    pub berths_adopted: u64,
    pub berths_copied: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Segments that left their log, and the bytes they held.
    pub segments_removed: u64,
    pub segment_bytes_removed: u64,
    /// Compactions that ended.
    pub compactions: u64,
    /// Compactions that met a batch they could not read, or no room.
    pub compaction_failures: u64,
    /// Bytes that compactions read, and wrote.
    pub compaction_read_bytes: u64,
    pub compaction_written_bytes: u64,
    /// Time that compactions took, in microseconds.
    pub compaction_micros: u64,
    /// How full the last key map became, in percent.
    pub compaction_map_fill_percent: u64,
    /// The share of the dirtiest log that was not compacted, when last looked, in percent.
    pub compaction_dirtiest_percent: u64,
    /// Partitions that are not compacted any more because a batch could not be read.
    pub uncleanable_partitions: u64,
    /// Bytes of direct reads.
    pub read_bytes: u64,
    /// Bytes served from memory.
    pub cached_read_bytes: u64,
    /// Journal files that hold groups no checkpoint covers.
    pub journal_files_in_use: u64,
    /// Bytes of tails and of the cache behind them.
    pub tail_memory_bytes: u64,
    /// Those of them that wait for their segment.
    pub dirty_tail_bytes: u64,
    /// Bytes that reads hold, and what was decompressed or copied for them.
    pub read_memory_bytes: u64,
    /// Bytes that compaction holds: its key map, what it reads and what it writes.
    pub compaction_memory_bytes: u64,
    /// Bytes of closed segments' indexes.
    pub index_bytes: u64,
    /// Segment files that are open.
    pub open_files: u64,
    /// Idempotent producers that logs remember, each once for every partition it writes to.
    pub producers: u64,
    /// Producers forgotten because there were too many.
    pub producers_forgotten: u64,
}
