//! Bugs that the tests of retries, gaps, transactions and following must catch.

use corelog_runtime::canaries;

canaries! {
    /// Records that are missing before a batch are not missed.
    SequenceGapAccepted,
    /// A batch of an epoch that is over is taken for one of the current epoch.
    FenceForgotten,
    /// A batch that the log holds is appended once more.
    DuplicateAppended,
    /// A transaction's batch is appended without a question to its coordinator.
    EnlistingSkipped,
    /// What a follower has in its memory counts for the high watermark.
    CountBeforeDurable,
    /// A follower counts no more as soon as its removal is proposed.
    ShrinkNotAwaited,
    /// A follower is proposed for the in-sync set wherever its log ends.
    JoinBelowHighWatermark,
    /// The high watermark goes on below `min.insync.replicas`.
    MinimumIgnored,
    /// How far a follower's log reaches counts although it has other records than the leader's.
    DivergedFollowerCounts,
    /// acks=all is answered as acks=1 is.
    AcknowledgedAtOnce,
    /// A new leader tells its high watermark before that has reached the start of its epoch.
    EndListedEarly,
    /// A new follower cuts its log back to its high watermark.
    TruncationByHighWatermark,
    /// A follower whose log is short enough agrees, whoever wrote its last record.
    EpochsNotCompared,
    /// Produces go on waiting through a change of role.
    WaitersNotRefused,
    /// A retry is acknowledged because the log holds it.
    RetryNotAwaited,
    /// A leader takes itself for one until it is told otherwise.
    LeaderNeverDoubts,
    /// An elected leader tells offsets and coordinates at once.
    NewLeaderNotQuiet,
    /// The lead is offered to a successor wherever its log ends.
    SuccessorNotAwaited,
    /// A leader tells where the log ends on its lease alone.
    EndNotConfirmed,
}
