//! Deliberate bugs that the cluster simulations must catch.

use corelog_runtime::canaries;

canaries! {
    /// An image is published before its entries and their commit are fsynced on this node.
    ImageBeforeFlush,
    /// A vote is granted before it is fsynced.
    VoteNotFlushed,
    /// An entry is acknowledged before it is fsynced.
    EntryNotFlushed,
    /// A replica stays in the ISR or ELR after a shutdown that the topic's durability does not
    /// survive.
    LostTailStaysElectable,
    /// A replica stays in the ISR or ELR although its broker has a new data directory.
    EmptyDiskStaysElectable,
    /// A replica leads without a log comparison after its broker crashed or was restored from an
    /// older data directory.
    LogsNotCompared,
    /// Heartbeats never report the faults of shards.
    ShardHealthIgnored,
    /// A broker that receives no metadata does not report it, and so is not fenced.
    StalledMetadataIgnored,
    /// A broker that cannot append keeps its leaderships.
    DegradedBrokerLeads,
    /// Leadership moves to brokers that cannot append either.
    DegradedSuccessor,
    /// Brokers are not compared with their peers.
    OutliersIgnored,
    /// A broker is blamed for a link that its load has filled, and a demoted leader is replaced
    /// whatever its successor lacks.
    BusyLeaderDeposed,
    /// A controller that receives no heartbeats does not resign, and fences all other brokers.
    UnreachableControllerStays,
    /// One voter's confirmation, instead of a majority's, renews a leader lease.
    OneVoterConfirms,
    /// Every member counts as caught up, and so may become a voter.
    VoterBeforeCatchUp,
    /// The lowest ids become the first voters, and only a dead broker's vote moves.
    VotersIgnoreRacks,
    /// A node with an empty data directory gets its broker's previous node number.
    NodeNumberReused,
    /// Startup recovers partitions using the local metadata, before catching up with the
    /// controller.
    OldMetadataTrusted,
    /// A restarted voter participates at once, as if its disk could not have been rolled back.
    RestartedVoterTrusted,
    /// A node never compares its system clock with others.
    SystemClockTrusted,
    /// A deposed leader may change its partition's remote range.
    RemoteEpochUnchecked,
    /// A cluster with a mirror counts its producer ids from 0, as the source does.
    MirrorKeepsProducerIds,
}
