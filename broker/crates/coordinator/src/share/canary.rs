//! Planted bugs that the share group tests must catch.

use corelog_runtime::canaries;

canaries! {
    /// The shard answers an acknowledgement before its write is durable.
    AnsweredBeforeWrite,
    /// The coordinator takes a write with the token of an earlier load.
    TokenNotChecked,
    /// The coordinator takes a write that a later one has overtaken.
    SequenceNotChecked,
    /// A load sets the delivery counts of available records to 0.
    CountLostAtLoad,
    /// The start offset moves over a locked record if the next one is done.
    StartPassesLockedRecord,
}
