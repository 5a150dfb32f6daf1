//! Deliberate bugs that the crash tests must detect.

use corelog_runtime::canaries;

canaries! {
    /// An idle log keeps its last chunk in the shard's pool.
    IdleChunkKept,
    /// An append keeps a part of its memory while it waits for the rest.
    MemoryTakenInParts,
    /// Groups are acknowledged as durable without an fsync.
    FlushRemoved,
    /// The journal is recycled although the segments were not synced.
    RecycleBeforeSegmentSync,
    /// The journal relies on a segment's fsync although that fsync was skipped.
    JournalFsyncSkipped,
    /// The segment fsync that the journal relies on starts before the journal write completes.
    FlushedTooEarly,
    /// An append reservation joins the tail without the existing bytes of its first block.
    PartialBlockNotCopied,
    /// An append reservation joins the tail without a check of its alignment.
    AlignmentNotChecked,
    /// Startup assumes that an existing `partition.metadata` of a new partition is durable.
    ClaimNotSynced,
    /// Data older than `flush_age` is not fsynced.
    AgeForgotten,
    /// Recovery ignores the page cache ring.
    RingNotRead,
    /// Recovery replays a copy from before a truncation.
    StaleCopyReplayed,
    /// The ring reuses the space of copies whose group is not written yet.
    RingFreedEarly,
    /// A copy is acknowledged although earlier bytes are only in a group in flight.
    CopyAcknowledgedEarly,
    /// Recovery skips the journal of any shard that has a checkpoint.
    CleanShutdownAssumed,
    /// Recovery trusts unsynced writes even after a power loss.
    RebootIgnored,
    /// Recovery trusts unsynced writes even in a copy of the journal.
    CopyIgnored,
    /// Startup assumes that the files that it finds are durable.
    StartNotSynced,
    /// Recovery does not verify the extents of unsynced groups.
    ExtentsNotRead,
    /// Recovery ignores fsynced groups that are corrupt.
    DamagedGroupsIgnored,
    /// Recovery ignores fsynced groups that are missing.
    MissingGroupsIgnored,
    /// Recovery ignores the partitions that an unreadable group may have contained.
    UnverifiedIgnored,
    /// Recovery does not persist the suspect partitions.
    SuspectsForgotten,
    /// A shard opens a moved log before its checkpoint lists it.
    MovedLogNotListed,
    /// One failed read during the replay makes a partition suspect for good.
    UnreadableTakenForCorrupt,
    /// A new log start offset is acknowledged before it is fsynced.
    LogStartNotAwaited,
    /// Compaction removes segments although what replaces them was not synced.
    SourcesRemovedBeforeSwap,
    /// Compaction persists the first dirty offset before it swaps the segments.
    FirstDirtyBeforeSwap,
    /// Compaction removes a marker while a batch of its transaction remains.
    MarkerCompactedBeforeItsRecords,
    /// A checkpoint's producer state includes batches that are only in memory.
    ProducersAheadOfCheckpoint,
    /// Recovery does not update the producer state from replayed batches.
    ProducersNotReplayed,
    /// No disk space is reserved for a full disk.
    NoDiskReserve,
    /// A queued checkpoint is written after the final one, when the logs are closed.
    CheckpointAfterFinal,
    /// Recovery ignores partitions that the checkpoints omit.
    OmittedIgnored,
    /// The last stable offset advances past a marker that is not fsynced.
    StablePastUnflushedMarker,
    /// A checkpoint recycles the journal without persisting the transaction indexes.
    TxnIndexLostAtCheckpoint,
    /// Recovery ignores transactions that replayed batches open.
    OpenTransactionLostAtReplay,
    /// A cleaned segment keeps the transaction indexes of its sources.
    StaleTxnIndexKept,
    /// A new leader does not record its epoch.
    EpochNotNoted,
    /// Journal entries do not flag offset gaps.
    GapsNotFlagged,
    /// A truncation leaves the high watermark where it was.
    HighWatermarkNotTruncated,
    /// Compaction drops a tombstone before a checkpoint records that.
    TombstoneDroppedUnannounced,
    /// A truncation leaves the producer state unchanged.
    ProducersNotTruncated,
    /// Follower appends do not update the producer state.
    CopiedProducersNotNoted,
    /// Follower appends do not verify CRCs.
    ChecksumNotChecked,
    /// Disk reads verify neither the CRC nor the leader epoch.
    ReadsNotChecked,
    /// Startup and reads ignore closed segments that are missing or too short.
    ManifestNotChecked,
    /// A segment is served although its first batch is not the one that was written.
    FirstCrcNotChecked,
    /// A read that fails with EIO does not count as corruption.
    MediaErrorIgnored,
    /// A follower that catches up is paced even if it gains nothing on its leader.
    NoCatchUpFloor,
    /// A repair takes another replica's batches without checking that they fit.
    PatchNotChecked,
    /// An append may create a segment while its log's files are removed, and a later replica of
    /// that name adopts the directory.
    DeletedLogLeavesSegment,
}
