//! The records of the metadata log.

use std::collections::BTreeMap;

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, TopicId};
use corelog_security::SecurityRecord;

use super::{
    BrokerDemotion, BrokerRegistration, Mirror, PartitionChange, PartitionImage, RemoteRecord,
    SettingsOwner,
};

/// A change to the metadata image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetadataRecord {
    /// The first record of all.
    ClusterFormed { cluster_id: String },
    /// A controller took over: its epoch is above that of every controller before it.
    ControllerStarted { epoch: i32 },
    /// A broker started. Also bumps the leader epoch of every partition that it leads, so that it
    /// never appends under an earlier incarnation's epoch.
    BrokerRegistered(BrokerRegistration),
    TopicCreated {
        id: TopicId,
        name: String,
        internal: bool,
        /// The topic's config overrides.
        configs: BTreeMap<String, String>,
        partitions: Vec<PartitionImage>,
    },
    /// Leaves a tombstone for the topic id, so that recovery recognizes its journal entries as
    /// deleted rather than unknown.
    TopicDeleted { id: TopicId },
    /// Replaces all of the topic's config overrides.
    TopicConfigChanged {
        id: TopicId,
        configs: BTreeMap<String, String>,
    },
    /// Drops the tombstones of topics deleted at or below this offset, which no journal references
    /// any more.
    DeletedTopicsForgotten { through_offset: i64 },
    /// A topic tombstone. Appears only in snapshots.
    TopicTombstone { id: TopicId, deleted_at: i64 },
    /// Groups map to `__consumer_offsets` partitions as in Kafka. If the topic was created without
    /// this record, some groups map differently, and keep doing so.
    KafkaGroupPartitioning,
    /// A block of producer ids was allocated. Ids below `next` are never allocated again.
    ProducerIdsAllocated { next: ProducerId },
    /// Appends partitions to a topic.
    PartitionsAdded {
        id: TopicId,
        /// The index of the first new one.
        first: PartitionIndex,
        partitions: Vec<PartitionImage>,
    },
    /// Raises the leader epochs of partitions whose records, imported from another cluster, have
    /// higher ones.
    LeaderEpochsRaised {
        id: TopicId,
        epochs: Vec<(PartitionIndex, LeaderEpoch)>,
    },
    /// Replaces all dynamic configs of `owner`.
    SettingsChanged {
        owner: SettingsOwner,
        settings: BTreeMap<String, String>,
    },
    /// Fences or unfences a broker. The resulting partition changes are separate records.
    BrokerChanged { id: BrokerId, fenced: bool },
    /// Unregisters a broker and drops its dynamic configs. No partition references it any more.
    BrokerRemoved { id: BrokerId },
    /// Changes the leaders, replicas or ISRs of some partitions of one topic.
    PartitionsChanged {
        id: TopicId,
        changes: Vec<PartitionChange>,
    },
    /// The cluster-wide topic defaults, which override the brokers' static configs. Lists those
    /// that differ from the built-in defaults, by broker config name.
    ClusterDefaultsChanged { settings: BTreeMap<String, String> },
    /// From here on the records and messages of this level may be written.
    FeatureLevelRaised { level: u16 },
    /// Sets the drain flags of a [`BrokerRegistration`]. The resulting partition changes are
    /// separate records.
    BrokerDrained {
        id: BrokerId,
        draining: bool,
        stopping: bool,
    },
    /// Demotes an outlier, or ends its demotion. The resulting partition changes are separate
    /// records.
    BrokerDemoted {
        id: BrokerId,
        demotion: Option<BrokerDemotion>,
    },
    /// The cluster was formed at a feature level with pins, so `auto.balance.enable` is on unless
    /// it is turned off.
    BalancedByDefault,
    /// Changes users, ACLs or quotas.
    Security(SecurityRecord),
    /// Changes what is recorded of the object store.
    Remote(RemoteRecord),
    /// Makes a topic a mirror, or promotes one. Raises each partition's leader epoch to
    /// [`lowest_current`](crate::MirrorEpochs::lowest_current).
    MirrorChanged { id: TopicId, mirror: Mirror },
}

impl From<SecurityRecord> for MetadataRecord {
    fn from(record: SecurityRecord) -> Self {
        Self::Security(record)
    }
}
