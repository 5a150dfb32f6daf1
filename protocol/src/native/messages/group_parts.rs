//! Parts that the messages of groups share.

use flatbuffers::{FlatBufferBuilder, WIPOffset};

use crate::native::DecodeError;
use crate::native::table::{FieldPath, choices, fields};
use crate::{ErrorCode, PartitionIndex, TopicId};

fields! {
    /// Partitions of one topic.
    #[derive(Hash)]
    pub struct TopicPartitions: TopicPartitionsArgs {
        /// The topic.
        pub topic_id: TopicId,
        /// The partitions.
        pub partitions: Vec<PartitionIndex>,
    }

    /// The result for one partition's offset.
    pub struct OffsetPartitionError: OffsetPartitionErrorArgs {
        /// The partition.
        pub partition: PartitionIndex,
        /// Why nothing changed.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }
}

choices! {
    /// Which protocol a group's members speak.
    #[derive(Default)]
    pub enum GroupKind {
        /// The consumer protocol (KIP-848): the coordinator assigns.
        #[default]
        Consumer = consumer,
        /// The classic protocol: a member assigns.
        Classic = classic,
    }

    /// The state of a group.
    #[derive(Default)]
    pub enum GroupState {
        /// It has no members; committed offsets may be left.
        #[default]
        Empty = empty,
        /// A new assignment is to be computed.
        Assigning = assigning,
        /// Members move to the new assignment.
        Reconciling = reconciling,
        /// Every member has its target assignment.
        Stable = stable,
        /// A classic group that waits for its members to join again.
        PreparingRebalance = preparing_rebalance,
        /// A classic group that waits for its leader's assignment.
        CompletingRebalance = completing_rebalance,
        /// The group is being deleted.
        Dead = dead,
    }
}

/// A member id and epoch, used to fence stale members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberEpoch {
    /// The member.
    pub member_id: String,
    /// The epoch; a classic group's generation.
    pub epoch: i32,
}

/// Two fields of a table, which are present or absent together.
impl MemberEpoch {
    pub(super) fn write<'a>(
        member: &Option<Self>,
        builder: &mut FlatBufferBuilder<'a>,
    ) -> (Option<WIPOffset<&'a str>>, Option<i32>) {
        match member {
            Some(member) => (
                Some(builder.create_string(&member.member_id)),
                Some(member.epoch),
            ),
            None => (None, None),
        }
    }

    pub(super) fn read(
        found: (Option<&str>, Option<i32>),
        place: &'static FieldPath,
    ) -> Result<Option<Self>, DecodeError> {
        match found {
            (None, None) => Ok(None),
            (Some(member_id), Some(epoch)) => Ok(Some(Self {
                member_id: member_id.to_owned(),
                epoch,
            })),
            (Some(_), None) | (None, Some(_)) => Err(place
                .inconsistent("member_id and member_epoch must both be present or both be absent")),
        }
    }
}
