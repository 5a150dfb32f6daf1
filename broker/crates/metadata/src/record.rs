use std::collections::BTreeMap;

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, TopicId};

use super::{BrokerRegistration, PartitionChange, PartitionImage, SettingsOwner};

/// One step from a metadata image to the next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetadataRecord {
    /// The first record of all.
    ClusterFormed { cluster_id: String },
    /// A controller took over: its epoch is above that of every controller before it.
    ControllerStarted { epoch: i32 },
    /// A broker started. Raises the leader epoch of every partition that it leads, in this one
    /// record: nothing is appended under an epoch that an earlier start used.
    BrokerRegistered(BrokerRegistration),
    TopicCreated {
        id: TopicId,
        name: String,
        internal: bool,
        /// Only what the topic sets itself.
        configs: BTreeMap<String, String>,
        partitions: Vec<PartitionImage>,
    },
    /// The topic's id stays behind as a tombstone, so that journal entries of its partitions are
    /// known as deleted and not taken for suspects.
    TopicDeleted { id: TopicId },
    /// Replaces everything the topic sets itself.
    TopicConfigChanged {
        id: TopicId,
        configs: BTreeMap<String, String>,
    },
    /// No journal holds entries of the topics deleted at or below this offset any more.
    DeletedTopicsForgotten { through_offset: i64 },
    /// A tombstone as a snapshot carries it; it stands in no log.
    TopicTombstone { id: TopicId, deleted_at: i64 },
    /// Groups lie in the partitions of `__consumer_offsets` where Kafka puts them. Where the topic was made without this
    /// record, some lie elsewhere, and stay there.
    GroupsLieAsInKafka,
    /// A block of producer ids was handed out: those below this one are never handed out again.
    ProducerIdsAllocated { next: ProducerId },
    /// The topic has more partitions, behind those it had.
    PartitionsAdded {
        id: TopicId,
        /// The index of the first new one.
        first: PartitionIndex,
        partitions: Vec<PartitionImage>,
    },
    /// Partitions that hold records of another cluster, whose leaders had higher epochs: theirs go on from
    /// there.
    LeaderEpochsRaised {
        id: TopicId,
        epochs: Vec<(PartitionIndex, LeaderEpoch)>,
    },
    /// Replaces everything that a broker, all of them, a group or a subscription to metrics sets itself.
    SettingsChanged {
        owner: SettingsOwner,
        settings: BTreeMap<String, String>,
    },
    /// A broker stops or begins to serve. What that means for partitions stands in records of their own.
    BrokerChanged { id: BrokerId, fenced: bool },
    /// A broker is gone for good, and what was set for it. No partition names it any more.
    BrokerRemoved { id: BrokerId },
    /// Leaders, replicas or in-sync sets of some partitions of one topic.
    PartitionsChanged {
        id: TopicId,
        changes: Vec<PartitionChange>,
    },
    /// What all brokers give their topics, in place of what each was started with: where it is not the built-in
    /// default, under the names of a broker's settings.
    ClusterDefaultsChanged { settings: BTreeMap<String, String> },
    /// From here on the records and messages of this level may be written.
    FeatureLevelRaised { level: u16 },
    /// As in [`BrokerRegistration`]. What that means for partitions stands in records of their own.
    BrokerDrained {
        id: BrokerId,
        draining: bool,
        stopping: bool,
    },
}
