//! Injectable bugs that the idempotence, transaction and replication tests must detect.

use corelog_runtime::canaries;

canaries! {
    /// A gap in a producer's sequence numbers is accepted.
    SequenceGapAccepted,
    /// A batch with a fenced producer epoch is accepted.
    FenceForgotten,
    /// A duplicate batch is appended again.
    DuplicateAppended,
    /// A transactional batch is appended without verification by its coordinator.
    VerificationSkipped,
    /// The high watermark counts records that a follower has only in memory.
    CountBeforeDurable,
    /// The high watermark ignores a follower as soon as the ISR shrink is proposed.
    ShrinkNotAwaited,
    /// A follower is proposed for the ISR regardless of its log end offset.
    JoinBelowHighWatermark,
    /// The high watermark advances while the ISR is below `min.insync.replicas`.
    MinimumIgnored,
    /// The high watermark counts the offsets of a follower whose log has diverged.
    DivergedFollowerCounts,
    /// acks=all is treated as acks=1.
    AcknowledgedAtOnce,
    /// A new leader exposes its high watermark before it reaches the epoch's start offset.
    EndListedEarly,
    /// A new follower truncates to its high watermark.
    TruncationByHighWatermark,
    /// The divergence check compares only offsets, not leader epochs.
    EpochsNotCompared,
    /// Pending produces survive a role change.
    WaitersNotRejected,
    /// A duplicate is acknowledged before the original is durable.
    RetryNotAwaited,
    /// The leader lease never expires.
    LeaseNeverExpires,
    /// A newly elected leader serves ListOffsets and coordinator requests without the lease wait.
    LeaseWaitSkipped,
    /// Leadership is offered to a successor that has not caught up.
    SuccessorNotAwaited,
    /// ListOffsets returns the latest offset on the lease alone, without a fresh confirmation.
    EndNotConfirmed,
    /// A request's outcomes are reused although a partition still holds a ticket.
    StaleTicketKept,
    /// Local retention deletes segments that are not uploaded.
    LocalStartPassesRemoteEnd,
    /// A filling disk deletes segments that are not uploaded.
    FullDiskPassesRemoteEnd,
    /// A new replica of a tiered partition knows no producer from below its local start.
    NewReplicaWithoutProducers,
    /// A fetch waits for a download.
    RemoteReadAwaited,
    /// A response sends the records that it has read again without comparing their checksums.
    RereadNotVerified,
    /// A mirror appends without comparing its log end offset with the expected one.
    MirrorEndUnchecked,
    /// The leader epochs of a mirror's source end where the mirror begins.
    SourceEpochsEndAtStart,
    /// A transaction that is open in a mirror is aborted as hanging.
    MirrorTransactionAborted,
    /// A reversal leaves the logs as they are.
    ReversalKeepsRecords,
}
