//! The group coordinator's commands and responses, shared by the Kafka and native protocols.

use std::collections::BTreeSet;
use std::fmt;

use corelog_protocol::{LeaderEpoch, PartitionIndex, TopicId};
use corelog_runtime::Instant;
use corelog_types::{GroupId, MemberId, ProducerIdAndEpoch, TransactionalProducer};
use uuid::Uuid;

use super::CoordinatorError;
use super::offsets::OffsetAndMetadata;
use crate::group::consumer::{Heartbeat, HeartbeatReply, Topics};
use crate::group::share::{ShareCommand, ShareGroupState, ShareHeartbeat, ShareResponse};
use crate::group::{classic, consumer};

/// The time and metadata against which a command is handled.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    pub now: Instant,
    /// For records: milliseconds since 1970.
    pub unix_millis: i64,
    /// The time by which stored times expire. Earlier than `unix_millis` if clocks disagree.
    pub expiry_millis: i64,
    pub topics: &'a Topics,
}

/// A command for one group. The topics and partitions in it exist, or once did.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// ConsumerGroupHeartbeat (KIP-848).
    Heartbeat(Heartbeat),
    /// JoinGroup. The UUID is the suffix for a new member id.
    Join(classic::JoinRequest, Uuid),
    Sync(classic::SyncRequest),
    ClassicHeartbeat(classic::HeartbeatRequest),
    Leave(classic::LeaveRequest),
    CommitOffsets {
        by: MemberIdentity,
        commits: Vec<Commit>,
    },
    /// TxnOffsetCommit (KIP-447). Has the same response as `CommitOffsets`.
    CommitInTransaction {
        by: MemberIdentity,
        commits: Vec<Commit>,
        producer: ProducerIdAndEpoch,
        /// Used by the shard to ensure that the transaction is open.
        txn_producer: TransactionalProducer,
    },
    FetchOffsets {
        by: MemberIdentity,
        /// Withholds offsets that an open transaction may still replace.
        require_stable: bool,
        /// `None`: every offset of the group.
        topics: Option<Vec<(String, Vec<PartitionIndex>)>>,
    },
    /// OffsetDelete.
    DeleteOffsets {
        topics: Vec<(String, Vec<PartitionIndex>)>,
    },
    Describe,
    /// Deletes an empty group and its offsets. Must be repeated if the tombstones exceed one batch.
    Delete,
    Share(ShareCommand),
}

/// The member that an offset request claims to come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberIdentity {
    /// `None` for an admin client or a consumer with manually assigned partitions.
    pub member_id: Option<MemberId>,
    pub instance_id: Option<String>,
    /// A member's epoch, or the generation of a classic group.
    pub epoch: Option<i32>,
}

impl MemberIdentity {
    pub(super) fn is_anonymous(&self) -> bool {
        self.member_id.is_none() && self.instance_id.is_none() && self.epoch.is_none()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    pub topic: String,
    /// Detects a commit for a topic that has since been deleted and recreated.
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    /// Normally the next offset to consume. Stored without validation.
    pub offset: i64,
    /// The leader epoch of the last consumed record.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Opaque client metadata.
    pub metadata: String,
    /// Replaces `offsets.retention.minutes`. Only versions 2 to 4 of Kafka's OffsetCommit have it.
    pub retention_ms: Option<i64>,
    /// Set if the offset comes from a mirror's source.
    pub copy: Option<OffsetCopy>,
}

/// A copied offset replaces only an earlier copy, so a group that has moved here is never set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetCopy {
    /// Copies, and only copies, have a leader epoch up to this one.
    pub last_epoch: LeaderEpoch,
    pub may_lower: bool,
}

/// The response to a [`Command`].
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Heartbeat(HeartbeatReply),
    /// The request is parked. `take_released` returns its response later, under this token.
    Deferred(classic::Token),
    Joined(classic::Joined),
    /// The member must rejoin with this id.
    MemberIdRequired(MemberId),
    Synced(classic::Synced),
    ClassicHeartbeatAccepted,
    Left(Vec<classic::Left>),
    OffsetsCommitted,
    Offsets(Vec<CommittedTopic>),
    /// By topic, in the command's order.
    OffsetsDeleted(Vec<Result<(), CoordinatorError>>),
    Described(Description),
    Deleted {
        /// False if offsets remain and the command must be repeated.
        is_complete: bool,
    },
    Share(ShareResponse),
}

/// One topic's committed offsets; `None` for partitions without a commit.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedTopic {
    pub topic: String,
    pub partitions: Vec<(PartitionIndex, Option<OffsetAndMetadata>)>,
    /// Partitions that get UNSTABLE_OFFSET_COMMIT: `require_stable` is set and a transactional
    /// commit is pending.
    pub unstable: BTreeSet<PartitionIndex>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Description {
    Consumer(consumer::GroupDescription),
    Classic(classic::GroupDescription),
    /// The group has offsets but never had members.
    OffsetsOnly,
}

/// Which protocol the members of a group speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Consumer,
    /// Also the kind of groups that only have offsets, as in Kafka.
    Classic,
    Share,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ListedGroup {
    pub group_id: GroupId,
    pub kind: GroupKind,
    pub state: GroupState,
    /// `consumer` for consumers; empty if no member ever joined.
    pub protocol_type: String,
}

/// The states of groups of all kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    Consumer(consumer::GroupState),
    Classic(classic::GroupState),
    Share(ShareGroupState),
}

impl Command {
    /// Whether the response may wait for other members or for the transaction coordinator.
    pub fn waits_for_others(&self) -> bool {
        matches!(
            self,
            Self::Join(..) | Self::Sync(_) | Self::CommitInTransaction { .. }
        )
    }

    /// The producer of a transactional commit.
    pub fn producer(&self) -> Option<ProducerIdAndEpoch> {
        match self {
            Self::CommitInTransaction { producer, .. } => Some(*producer),
            _ => None,
        }
    }

    /// Whether the command may change other members' heartbeat responses.
    pub fn changes_membership(&self) -> bool {
        matches!(self, Self::Heartbeat(_) | Self::Join(..) | Self::Leave(_))
    }

    /// Whether the command creates the group if it does not exist.
    pub(super) fn creates_group(&self) -> bool {
        match self {
            Self::Heartbeat(heartbeat) => heartbeat.epoch == consumer::HeartbeatEpoch::Join,
            Self::Join(request, _) => request.member_id.is_none(),
            Self::CommitOffsets { by, .. } | Self::CommitInTransaction { by, .. } => {
                by.epoch.is_none()
            }
            Self::Share(ShareCommand::Heartbeat(it)) => it.member_epoch == ShareHeartbeat::JOIN,
            Self::Share(ShareCommand::AlterOffsets(starts)) => !starts.is_empty(),
            _ => false,
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Consumer(state) => state.fmt(f),
            Self::Classic(state) => state.fmt(f),
            Self::Share(state) => state.fmt(f),
        }
    }
}
