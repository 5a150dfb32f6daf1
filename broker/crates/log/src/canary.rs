//! Bugs that the crash tests must catch.

use corelog_runtime::canaries;

canaries! {
    /// An idle log keeps its last chunk in the shard's pool.
    IdleChunkKept,
    /// An append keeps a part of its memory while it waits for the rest.
    MemoryTakenInParts,
    /// Groups are acknowledged as flushed without a flush.
    FlushRemoved,
    /// The journal is recycled although the segments were not synced.
    RecycleBeforeSegmentSync,
    /// The journal is left to a segment's flush although the segment had nothing to flush.
    JournalRidesAlong,
    /// The segment's flush, to which the journal is left, begins before the journal's write has ended.
    FlushedTooEarly,
    /// A berth joins the tail without the old bytes of the block that it begins in.
    BegunBlockLeftBehind,
    /// A berth joins the tail wherever the log ends.
    GuessNotChecked,
    /// A start takes the claim of a new partition's folder for durable because it is there.
    ClaimNotSynced,
    /// What was written for long is not flushed.
    AgeForgotten,
    /// A start does not look at the copy of the newest group in the page cache.
    EarlyCopyNotRead,
    /// A start takes what was written for what is there, although the power was cut.
    AnyBootIsThisOne,
    /// A start takes extents of groups that were not flushed for written.
    ExtentsNotRead,
    /// A start does not mind flushed groups that are damaged.
    DamagedGroupsIgnored,
    /// A start does not mind flushed groups that are missing.
    MissingGroupsIgnored,
    /// A start does not mind whom a group it cannot read may have named.
    DoubtsForgotten,
    /// A start finds suspects and does not tell the next one.
    SuspectsForgotten,
    /// A log start is acknowledged before it is flushed.
    LogStartNotAwaited,
    /// Compaction removes segments although what replaces them was not synced.
    SourcesRemovedBeforeSwap,
    /// Compaction remembers how far it came before it has come there.
    FirstDirtyBeforeSwap,
    /// Compaction lets a marker go although a batch of its transaction is left.
    MarkerCompactedBeforeItsRecords,
    /// A checkpoint remembers batches of producers that are in memory only.
    ProducersAheadOfCheckpoint,
    /// A start does not mind the producers of batches that no checkpoint covers.
    ProducersNotReplayed,
    /// Nothing of the disk is held back for when it is full.
    NothingHeldBack,
    /// A checkpoint that waited for its turn is written although the last one was, and the logs are closed.
    CheckpointBehindTheLast,
    /// A start does not mind whom the checkpoints leave out.
    LeftOutForgotten,
    /// A transaction counts as ended although its marker is not flushed.
    StablePastUnflushedMarker,
    /// A checkpoint lets the journal forget markers, and keeps no list of what they aborted.
    AbortedListLostAtCheckpoint,
    /// A start does not mind the transactions that batches open which no checkpoint covers.
    OpenTransactionLostAtReplay,
    /// A segment that compaction wrote has the lists of aborted transactions of those it replaces.
    OldListWithNewSegment,
    /// A leader that takes over does not note its epoch.
    EpochNotNoted,
    /// The journal does not say that offsets are left out.
    GapsNotFlagged,
    /// A truncation leaves the high watermark where it was.
    HighWatermarkNotCut,
    /// Compaction drops a tombstone before a checkpoint says so.
    TombstoneDroppedUnannounced,
    /// A truncation leaves the producers as they were.
    ProducersNotCut,
    /// The producers of batches that are copied from a leader are not noted.
    CopiedProducersNotNoted,
    /// Batches are copied from a leader whatever their checksums say.
    ChecksumNotChecked,
    /// Batches from the disk leave the broker whatever their CRC and their epoch say.
    ReadsNotChecked,
    /// Neither a start nor a read minds closed segments that are missing or too short.
    ManifestNotChecked,
    /// A segment is served although its first batch is not the one that was written.
    FirstCrcNotChecked,
    /// A read that fails with EIO does not count as damage.
    MediaErrorIgnored,
}
