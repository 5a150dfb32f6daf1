//! What the controller is asked, and what it answers. Both travel between brokers: a new field needs a default.

mod replicas;

use std::collections::BTreeMap;

use corelog_config::ConfigDescription;
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, ProducerId, TopicId};
use serde::{Deserialize, Serialize};

pub use self::replicas::{
    Drain, Drained, Elected, Election, InSyncProposal, LogOfReplica, NamedPartition, Reassigned,
    Reassignment, SeenPartition,
};
use crate::{Incarnation, SettingsOwner, is_internal};

/// What the controller can be asked to change. Both dialects translate into this.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Command {
    CreateTopics {
        topics: Vec<NewTopic>,
        /// Only check, and say what would be created.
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
    /// No journal names the topics deleted at or below this metadata offset any more.
    ForgetDeletedTopics {
        through_offset: i64,
    },
    /// A block of producer ids that nobody else is given.
    AllocateProducerIds,
    /// Partitions hold records of higher leader epochs than they have: theirs go on from there.
    RaiseLeaderEpochs {
        topics: BTreeMap<TopicId, Vec<(PartitionIndex, LeaderEpoch)>>,
    },
    /// Settings of brokers, groups and client metrics.
    AlterSettings {
        owners: Vec<AlterSettings>,
        validate_only: bool,
    },
    /// A broker that does not run is gone for good.
    UnregisterBroker {
        id: BrokerId,
        /// Partitions of which no other broker holds all go on with what another replica has, or else begin anew,
        /// empty; those for whose replica no other broker is left go on with fewer. Otherwise both are a reason to
        /// refuse.
        abandon_partitions: bool,
    },
    /// What the leaders of one shard propose. Where the epochs are right the partition epoch rises, even if nothing
    /// else changes: so an image ends every proposal.
    ChangeInSync {
        proposals: Vec<InSyncProposal>,
    },
    /// The leaders of these partitions hold produces back, and the `successor` of each has all that they have.
    HandedOver {
        partitions: Vec<SeenPartition>,
    },
    /// These replicas are not what they must be. Each leaves the lead and all sets, unless no other replica holds
    /// all that is committed. The leader epoch rises, so that nothing counts that it had told its leader.
    ReplicaDamaged {
        broker: BrokerId,
        /// The start that says so. A later one may have other files.
        incarnation: Incarnation,
        partitions: Vec<(TopicId, PartitionIndex)>,
    },
    /// The logs of these replicas, for the election of their partitions' leaders. From feature level 3 on.
    ReportLogs {
        broker: BrokerId,
        /// The start that says so. A later one may have other files.
        incarnation: Incarnation,
        logs: Vec<LogOfReplica>,
    },
    ElectLeaders {
        /// `None`: all that need it.
        elections: Option<Vec<Election>>,
        /// For partitions without a leader, whatever is lost. Otherwise the preferred leaders.
        unclean: bool,
        validate_only: bool,
    },
    Reassign {
        partitions: Vec<Reassignment>,
        /// Otherwise another number of replicas is refused.
        may_change_factor: bool,
        validate_only: bool,
    },
    Drain {
        broker: BrokerId,
        drain: Drain,
        validate_only: bool,
    },
    /// Raises the feature level. No node can go back to a build without it afterwards.
    Finalize {
        /// `None`: the highest that the controller knows.
        level: Option<u16>,
        validate_only: bool,
    },
}

impl Command {
    /// A consumer ends if a broker denies that these partitions exist. For a coordinator it asks again.
    pub fn creates_user_partitions(&self) -> bool {
        match self {
            Self::CreateTopics { topics, .. } => topics.iter().any(|it| !is_internal(&it.name)),
            Self::CreatePartitions { .. } => true,
            _ => false,
        }
    }

    /// Whoever has sent it may go to any broker next, and expects to find its effect there.
    pub fn concerns_other_brokers(&self) -> bool {
        !matches!(
            self,
            Self::AllocateProducerIds
                | Self::ChangeInSync { .. }
                | Self::HandedOver { .. }
                | Self::ReplicaDamaged { .. }
                | Self::ReportLogs { .. }
                | Self::Drain {
                    drain: Drain::ForStop(_),
                    ..
                }
        )
    }
}

/// A topic to be created.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: String,
    /// `None`: the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None`: by `default.replication.factor`.
    pub replication_factor: Option<i16>,
    pub configs: Vec<(String, String)>,
    /// The id that it had in another cluster, which records may name. It gets a new one if there is none, or if
    /// a topic has or had it here.
    pub id: Option<TopicId>,
    /// The replicas of each partition, in place of both numbers. `None`: the controller places them.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum TopicSelector {
    Name(String),
    Id(TopicId),
}

/// Changes to what a topic sets itself.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AlterTopic {
    pub name: String,
    pub changes: Vec<ConfigChange>,
}

/// Changes to what a broker, a group or a subscription to client metrics sets itself.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AlterSettings {
    pub owner: SettingsOwner,
    pub changes: Vec<ConfigChange>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ConfigChange {
    pub name: String,
    /// `None`: it is no longer set.
    pub value: Option<String>,
}

/// More partitions for a topic.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MorePartitions {
    pub name: String,
    /// How many partitions the topic shall have in all.
    pub count: i32,
    /// The replicas of each new partition. `None`: the controller places them.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

/// What became of a command: one result per topic, in the order of the command.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    CreateTopics(Vec<Result<CreatedTopic, TopicError>>),
    DeleteTopics(Vec<Result<DeletedTopic, TopicError>>),
    /// The name of each topic altered.
    AlterTopicConfigs(Vec<Result<String, TopicError>>),
    /// The name of each topic that has the partitions asked for.
    CreatePartitions(Vec<Result<String, TopicError>>),
    DeletedTopicsForgotten,
    /// `None`: there are no further ids.
    AllocateProducerIds(Option<ProducerIdBlock>),
    LeaderEpochsRaised,
    /// In the order of the command.
    AlterSettings(Vec<Result<(), TopicError>>),
    /// How many partitions were abandoned.
    UnregisterBroker(Result<usize, TopicError>),
    /// FENCED_LEADER_EPOCH and INVALID_UPDATE_VERSION: the partition had changed, perhaps by an earlier copy of the
    /// proposal. INELIGIBLE_REPLICA: all was done but that a follower did not join.
    ChangeInSync(Vec<Result<(), ErrorCode>>),
    /// After an error this hand-over is void for good, unless an earlier copy has made it: the image tells.
    HandedOver(Vec<Result<(), ErrorCode>>),
    /// ELIGIBLE_LEADERS_NOT_AVAILABLE: no other replica holds all, so this one stays where it is and keeps its files.
    ReplicaDamaged(Vec<Result<(), ErrorCode>>),
    /// The image tells which reports were taken.
    LogsReported,
    /// Without a list in the command, only partitions that need an election.
    ElectLeaders(Vec<(NamedPartition, Result<Elected, TopicError>)>),
    Reassign(Vec<Result<Reassigned, TopicError>>),
    Drain(Result<Drained, TopicError>),
    /// The feature level from now on.
    Finalize(Result<u16, TopicError>),
}

/// Producer ids to be given out one by one.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    /// The first that is left.
    pub first: ProducerId,
    /// How many are left.
    pub left: u16,
}

impl ProducerIdBlock {
    /// The ids of one block, as in Kafka.
    pub const IDS: u16 = 1000;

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
    /// Every setting in force.
    #[serde(with = "described")]
    pub configs: Vec<ConfigDescription>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: String,
    pub id: TopicId,
}

/// Why nothing was changed for one topic, or whatever else has settings.
#[derive(Clone, PartialEq, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct TopicError {
    /// As the command named it, if it did.
    pub name: Option<String>,
    pub id: Option<TopicId>,
    pub code: ErrorCode,
    /// What is wrong, in words for the one who sent the command.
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

/// A topic's settings travel as names and values. What they mean is known at both ends.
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
