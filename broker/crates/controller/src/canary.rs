//! Bugs that the simulations of a cluster must catch.

use corelog_runtime::canaries;

canaries! {
    /// An image is shown before its entries, and that they are committed, are flushed on this node.
    ImageBeforeFlush,
    /// A vote is answered before it is flushed.
    VoteNotFlushed,
    /// An entry is acknowledged before it is flushed.
    EntryNotFlushed,
    /// A replica stays in sync or eligible although its last run ended in a way that the durability does not outlive.
    LostTailStaysInSets,
    /// A replica stays in sync or eligible although its broker has another data folder.
    EmptyDiskStaysInSets,
    /// A replica whose broker has crashed or gone back to an older folder leads without a comparison of logs.
    LogsNotCompared,
    /// Heartbeats say that all is well, whatever the shards do.
    ShardsNotVouchedFor,
    /// A broker that gets no metadata says nothing of it, and so is not fenced.
    StalledMetadataIgnored,
    /// A broker that does not append keeps its leaderships.
    DegradedBrokerLeads,
    /// Leaderships go to brokers that do not append either.
    DegradedSuccessor,
    /// A controller that no heartbeat reaches stays, and fences all other brokers.
    UnreachableControllerStays,
    /// The word of one voter tells a leader that nobody has replaced it.
    OneVoterVouches,
    /// Every member counts as caught up, and so may get a vote.
    VoterBeforeCatchUp,
    /// A node with an empty folder gets the number that its broker had.
    NumberUsedAgain,
    /// A start recovers its partitions by the metadata on its own disk, before it has caught up.
    OldMetadataTrusted,
    /// A voter that starts takes part at once, as if its disk could not have gone back.
    RestartedVoterTrusted,
}
