//! Controller commands and their outcomes. Both are sent between brokers, so a new field needs a
//! serde default.

mod remote;
mod replicas;

use std::collections::BTreeMap;

use corelog_config::ConfigDescription;
use corelog_protocol::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId,
};
use corelog_security::{Acl, Credentials, SecurityChange};
use serde::{Deserialize, Serialize};

pub use self::remote::{RangeChange, RemoteLogStep, RemoteProposal, RestoredTopic};
pub use self::replicas::{
    Drain, Drained, Elected, Election, IsrProposal, NamedPartition, PartitionEpochs, PinChange,
    Reassigned, Reassignment, ReplicaLogInfo, ShardMove,
};
use crate::{Incarnation, MirrorSource, RemoteRange, SettingsOwner, is_internal};

/// A request to change the metadata. Both client protocols translate into this.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Command {
    CreateTopics {
        topics: Vec<NewTopic>,
        /// Validate and report what would be created, but change nothing.
        validate_only: bool,
    },
    DeleteTopics {
        topics: Vec<TopicSelector>,
    },
    AlterTopicConfigs {
        topics: Vec<AlterTopic>,
        validate_only: bool,
    },
    CreatePartitions {
        topics: Vec<MorePartitions>,
        validate_only: bool,
    },
    /// Drops the tombstones of topics deleted at or below this offset, which no journal references
    /// any more.
    ForgetDeletedTopics {
        through_offset: i64,
    },
    /// Allocates an exclusive block of producer ids.
    AllocateProducerIds,
    /// Raises the leader epochs of partitions whose imported records have higher ones.
    RaiseLeaderEpochs {
        topics: BTreeMap<TopicId, Vec<(PartitionIndex, LeaderEpoch)>>,
    },
    /// Settings of brokers, groups and client metrics.
    AlterSettings {
        owners: Vec<AlterSettings>,
        validate_only: bool,
    },
    /// Permanently removes a stopped broker.
    UnregisterBroker {
        id: BrokerId,
        /// Accept data loss and fewer replicas instead of rejecting the command. A partition with
        /// no other complete replica continues from an incomplete one, or else empty. A partition
        /// whose replica no other broker can take continues without it.
        abandon_partitions: bool,
    },
    /// ISR changes proposed by the leaders on one shard, like Kafka's AlterPartition. If the epochs
    /// match, the partition epoch is bumped even when nothing else changes, so a new image resolves
    /// every proposal.
    ChangeInSync {
        proposals: Vec<IsrProposal>,
    },
    /// Completes leader transfers: each leader has paused produces, and its `successor` has caught
    /// up.
    HandedOver {
        partitions: Vec<PartitionEpochs>,
    },
    /// Reports corrupt replicas. Each loses leadership and leaves the ISR and ELR, unless no other
    /// replica has all committed records. The leader epoch is bumped to invalidate the progress
    /// that it had reported to its leader.
    ReplicaDamaged {
        broker: BrokerId,
        /// The reporting incarnation. A later one may have different files.
        incarnation: Incarnation,
        partitions: Vec<(TopicId, PartitionIndex)>,
    },
    /// Reports the logs of replicas for an election by log comparison. Needs feature level 3.
    ReportLogs {
        broker: BrokerId,
        /// The reporting incarnation. A later one may have different files.
        incarnation: Incarnation,
        logs: Vec<ReplicaLogInfo>,
    },
    ElectLeaders {
        /// `None`: every partition that needs an election.
        elections: Option<Vec<Election>>,
        /// True: an unclean election, for leaderless partitions. False: a preferred leader
        /// election.
        unclean: bool,
        validate_only: bool,
    },
    Reassign {
        partitions: Vec<Reassignment>,
        /// If false, a change of the replication factor is rejected.
        may_change_factor: bool,
        #[serde(default, skip_serializing_if = "PinChange::is_default")]
        pins: PinChange,
        validate_only: bool,
    },
    Drain {
        broker: BrokerId,
        drain: Drain,
        validate_only: bool,
    },
    /// Raises the feature level. Afterwards no node can be downgraded to a build that lacks it.
    Finalize {
        /// `None`: the highest that the controller knows.
        level: Option<u16>,
        validate_only: bool,
    },
    /// Needs feature level 5.
    Security(SecurityCommand),
    /// Changes of remote ranges, proposed by the leaders on one shard of `broker`. Each sees the
    /// effects of earlier ones.
    ChangeRemoteRanges {
        broker: BrokerId,
        proposals: Vec<RemoteProposal>,
    },
    /// Records the controller's own work in the object store.
    RecordRemoteLogs {
        steps: Vec<RemoteLogStep>,
    },
    /// Needs feature level 6.
    RestoreTopic {
        topic: RestoredTopic,
        validate_only: bool,
    },
    /// Needs feature level 7, and the revision after the recorded one. The active controller
    /// submits it to itself. Its outcome is [`Outcome::RemoteLogsRecorded`].
    RecordStoreLease(crate::StoreLease),
    /// Needs feature level 7.
    CreateMirrors {
        mirrors: Vec<NewMirror>,
        validate_only: bool,
    },
    PromoteMirrors {
        topics: Vec<TopicSelector>,
        validate_only: bool,
    },
    /// Needs feature level 8.
    ReverseMirrors {
        topics: Vec<MirrorReversal>,
        validate_only: bool,
    },
    /// Changes slots. Each broker then moves its replicas by itself. Needs feature level 8.
    MoveToShards {
        partitions: Vec<ShardMove>,
        validate_only: bool,
    },
}

impl Command {
    /// A consumer fails if a broker does not yet know a user partition, whereas it retries a
    /// coordinator lookup.
    pub fn creates_user_partitions(&self) -> bool {
        match self {
            Self::CreateTopics { topics, .. } => topics.iter().any(|it| !is_internal(&it.name)),
            Self::CreatePartitions { .. }
            | Self::RestoreTopic { .. }
            | Self::CreateMirrors { .. } => true,
            _ => false,
        }
    }

    /// Whether the sender may contact any broker next and expects to see the effect there.
    pub fn concerns_other_brokers(&self) -> bool {
        !matches!(
            self,
            Self::AllocateProducerIds
                | Self::ChangeInSync { .. }
                | Self::HandedOver { .. }
                | Self::ReplicaDamaged { .. }
                | Self::ReportLogs { .. }
                | Self::ChangeRemoteRanges { .. }
                | Self::RecordRemoteLogs { .. }
                | Self::RecordStoreLease(_)
                | Self::Drain {
                    drain: Drain::ForStop(_),
                    ..
                }
        )
    }
}

/// Changes users, ACLs or quotas.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SecurityCommand {
    /// Each change sees the effects of earlier ones, and has its own result.
    Alter {
        changes: Vec<SecurityChange>,
        /// If one change fails, all fail with its error.
        atomic: bool,
        validate_only: bool,
    },
    /// Atomic, with one result. DUPLICATE_RESOURCE if the cluster has a user.
    CreateInitialUsers {
        users: Vec<(String, Credentials)>,
        acls: Vec<Acl>,
    },
}

/// A topic to be created.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: String,
    /// `None`: the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None`: `default.replication.factor`.
    pub replication_factor: Option<i16>,
    pub configs: Vec<(String, String)>,
    /// The topic's id in another cluster, which imported records may reference. A new id is
    /// generated if this is `None`, or if a topic here has or had it.
    pub id: Option<TopicId>,
    /// The replicas of each partition; overrides `partitions` and `replication_factor`. `None`: the
    /// controller places them.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NewMirror {
    pub topic: NewTopic,
    pub source: MirrorSource,
    pub first_epoch: LeaderEpoch,
}

/// One step of a reversal. In the first, the source is the topic itself, and nothing else counts.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MirrorReversal {
    pub id: TopicId,
    pub source: MirrorSource,
    pub first_epoch: LeaderEpoch,
    pub end_offsets: Vec<Offset>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum TopicSelector {
    Name(String),
    Id(TopicId),
}

/// Changes to a topic's config overrides.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AlterTopic {
    pub name: String,
    pub changes: Vec<ConfigChange>,
}

/// Changes to the dynamic configs of a broker, a group or a client metrics subscription.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AlterSettings {
    pub owner: SettingsOwner,
    pub changes: Vec<ConfigChange>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ConfigChange {
    pub name: String,
    /// `None` removes the override.
    pub value: Option<String>,
}

/// More partitions for a topic.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MorePartitions {
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition. `None`: the controller places them.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

/// A command's result. Lists have one item per topic or partition, in request order.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    CreateTopics(Vec<Result<CreatedTopic, TopicError>>),
    DeleteTopics(Vec<Result<DeletedTopic, TopicError>>),
    /// The name of each topic altered.
    AlterTopicConfigs(Vec<Result<String, TopicError>>),
    /// The name of each topic that was expanded.
    CreatePartitions(Vec<Result<String, TopicError>>),
    DeletedTopicsForgotten,
    /// `None` if producer ids are exhausted.
    AllocateProducerIds(Option<ProducerIdBlock>),
    LeaderEpochsRaised,
    /// In request order.
    AlterSettings(Vec<Result<(), TopicError>>),
    /// How many partitions were abandoned.
    UnregisterBroker(Result<usize, TopicError>),
    /// FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION: the partition has changed, possibly through an
    /// earlier attempt of the same proposal. INELIGIBLE_REPLICA: the proposal was applied, except
    /// that a follower did not join the ISR.
    ChangeInSync(Vec<Result<(), ErrorCode>>),
    /// After an error the transfer can no longer happen, but an earlier attempt may have completed
    /// it: check the image.
    HandedOver(Vec<Result<(), ErrorCode>>),
    /// ELIGIBLE_LEADERS_NOT_AVAILABLE: no other replica is complete, so this one keeps its role and
    /// its files.
    ReplicaDamaged(Vec<Result<(), ErrorCode>>),
    /// The image shows which reports were accepted.
    LogsReported,
    /// If the command listed no partitions, covers only those that needed an election.
    ElectLeaders(Vec<(NamedPartition, Result<Elected, TopicError>)>),
    Reassign(Vec<Result<Reassigned, TopicError>>),
    Drain(Result<Drained, TopicError>),
    /// The resulting feature level.
    Finalize(Result<u16, TopicError>),
    /// The ACLs that each change deleted.
    Security(Vec<Result<Vec<Acl>, TopicError>>),
    /// The range after each proposal. FENCED_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER: the sender is
    /// deposed. INCONSISTENT_TOPIC_ID: the topic has no log of this id. INVALID_UPDATE_VERSION: the
    /// recorded range is not the one that the proposal assumes. INVALID_REQUEST: it is malformed.
    ChangeRemoteRanges(Vec<Result<RemoteRange, ErrorCode>>),
    /// The image shows which log ids were accepted.
    RemoteLogsRecorded,
    /// The topic's id; zero when the command only validated.
    RestoreTopic(Result<TopicId, TopicError>),
    /// The id of each mirror that was created, promoted or reversed, by this command or an earlier one.
    Mirrors(Vec<Result<TopicId, TopicError>>),
    MoveToShards(Vec<Result<(), TopicError>>),
}

/// A range of producer ids that a broker assigns one by one.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    /// The next unused id.
    pub first: ProducerId,
    /// How many are left.
    pub left: u16,
}

impl ProducerIdBlock {
    /// The block size, as in Kafka.
    pub const IDS: u16 = 1000;

    /// A cluster with an object store or a mirror continues its ids at a random one of these. Both
    /// can bring another cluster's producers, and a shared id would make new records seem to be
    /// duplicates. They end well below 2^53, up to which all readers of JSON are exact.
    pub const RANDOM_STARTS: std::ops::Range<i64> = 1 << 40..1 << 52;

    /// Takes the next id; `None` when none is left.
    pub fn take(&mut self) -> Option<ProducerId> {
        self.left = self.left.checked_sub(1)?;
        let id = self.first;
        self.first = ProducerId::new(id.get() + 1);
        Some(id)
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CreatedTopic {
    pub name: String,
    /// Zero when the command only validated.
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The effective configs.
    #[serde(with = "described")]
    pub configs: Vec<ConfigDescription>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: String,
    pub id: TopicId,
}

/// The error for one topic or other resource of a command. That resource is unchanged.
#[derive(Clone, PartialEq, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct TopicError {
    /// The name in the request, if any.
    pub name: Option<String>,
    pub id: Option<TopicId>,
    pub code: ErrorCode,
    /// The error message for the client.
    pub message: String,
}

impl TopicError {
    pub fn named(name: &str, code: ErrorCode, message: String) -> Self {
        Self {
            name: Some(name.to_owned()),
            id: None,
            code,
            message,
        }
    }
}

/// Serializes only the names, values and override flags of topic configs. The receiver fills in the
/// rest.
mod described {
    use std::collections::BTreeMap;

    use corelog_config::{ConfigDescription, TopicConfig, ValueSource};
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        settings: &[ConfigDescription],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let settings = settings.iter();
        serializer
            .collect_map(settings.map(|it| (it.name, (&it.value, it.source == ValueSource::Topic))))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<ConfigDescription>, D::Error> {
        let mut sent = BTreeMap::<String, (String, bool)>::deserialize(deserializer)?;
        let known = TopicConfig::default().describe(&BTreeMap::new());
        let settings = known.into_iter().filter_map(|mut setting| {
            let (value, is_own) = sent.remove(setting.name)?;
            setting.source = match is_own {
                true => ValueSource::Topic,
                false if value == setting.default_value => ValueSource::Default,
                false => ValueSource::Broker,
            };
            setting.value = value;
            Some(setting)
        });
        Ok(settings.collect())
    }
}
