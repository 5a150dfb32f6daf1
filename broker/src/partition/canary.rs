//! Bugs that the tests of retries, gaps and transactions must catch.

use crate::canary::canaries;

canaries! {
    /// Records that are missing before a batch are not missed.
    SequenceGapAccepted,
    /// A batch of an epoch that is over is taken for one of the current epoch.
    FenceForgotten,
    /// A batch that the log holds is appended once more.
    DuplicateAppended,
    /// A transaction's batch is appended without a question to its coordinator.
    EnlistingSkipped,
}
