//! The commands for a share group, and their responses.

use std::fmt;
use std::time::Duration;

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::{GroupId, MemberId, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::group::consumer::Partitions;
use crate::share::{EpochHistory, StoredState};

#[derive(Clone, Debug, PartialEq)]
pub enum ShareCommand {
    Heartbeat(ShareHeartbeat),
    Describe,
    Load(LoadState),
    Write(WriteState),
    DescribeOffsets,
    /// Sets the start offsets of existing partitions, and forgets their other state. Creates the
    /// group if it does not exist. The caller ensures that the records fit in a batch.
    AlterOffsets(Vec<NewStartOffset>),
    DeleteOffsets {
        topic: String,
    },
    /// Follows a heartbeat that has returned anything [`Unstarted`], with what is now known of that.
    /// Changes no partition that has a start offset.
    Start(MemberId, Unstarted),
}

/// The responses, in the order of the commands.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareResponse {
    Heartbeat(ShareHeartbeatReply),
    Described(ShareGroupDescription),
    Loaded(LoadedState),
    /// The load has found no state, and has no initial offset.
    NeedsInitialOffset,
    Written {
        /// As in [`LoadedState`].
        is_memory_low: bool,
    },
    /// Sorted by topic name and partition.
    Offsets(Vec<ShareOffset>),
    OffsetsAltered,
    OffsetsDeleted {
        /// False if offsets remain and the command must be repeated.
        is_complete: bool,
    },
    Started {
        /// False if the member's subscription still lacks a start, and must not be confirmed.
        is_complete: bool,
    },
}

/// ShareGroupHeartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeat {
    pub member_id: MemberId,
    /// The member's epoch, [`Self::JOIN`] or [`Self::LEAVE`].
    pub member_epoch: i32,
    /// `None`: unchanged.
    pub rack_id: Option<String>,
    /// `None`: unchanged.
    pub subscribed_topic_names: Option<Vec<String>>,
    pub client_id: String,
    pub client_host: String,
}

impl ShareHeartbeat {
    pub const JOIN: i32 = 0;
    pub const LEAVE: i32 = -1;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeatReply {
    pub member_epoch: i32,
    pub heartbeat_interval: Duration,
    /// `None`: unchanged.
    pub assignment: Option<Partitions>,
    /// For [`ShareCommand::Start`], before the member gets its response.
    pub unstarted: Unstarted,
}

/// The parts of a subscription that have no start offset, with `share.auto.offset.reset=latest`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unstarted {
    /// The names of missing topics that the group has not stored, or only with an expiration time.
    pub missing_topics: Vec<String>,
    pub partitions: Vec<UnstartedPartition>,
}

impl Unstarted {
    pub fn is_empty(&self) -> bool {
        self.missing_topics.is_empty() && self.partitions.is_empty()
    }

    /// Of the coordinator's response: whether its log lacks what a later look-up needs.
    pub fn has_unstored(&self) -> bool {
        !self.missing_topics.is_empty() || self.partitions.iter().any(|it| it.offline_in.is_none())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnstartedPartition {
    pub partition: TopicPartition,
    /// The partition was not served in this epoch when the group subscribed. The group starts where
    /// the epoch begins, because its leader may still take records.
    pub offline_in: Option<LeaderEpoch>,
    /// With the partition's epoch, as in [`NewStartOffset`]. `None` until a leader has told it.
    pub start: Option<(Offset, Option<LeaderEpoch>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub state: ShareGroupState,
    /// Also the assignment's epoch. It begins anew when the coordinator moves.
    pub epoch: i32,
    pub members: Vec<ShareMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMember {
    pub member_id: MemberId,
    pub member_epoch: i32,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Sorted, without duplicates.
    pub subscribed_topic_names: Vec<String>,
    pub assignment: Partitions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareGroupState {
    Empty,
    Stable,
}

impl fmt::Display for ShareGroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Empty => "Empty",
            Self::Stable => "Stable",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewStartOffset {
    pub partition: TopicPartition,
    pub offset: Offset,
    /// The partition's epoch at the reset. Records of later epochs are delivered even if an unclean
    /// election gives them lower offsets. Offset 0 needs no epoch.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Reads a share-partition's state for its leader, and fences the writes of all earlier loads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadState {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// Random, and new for each attempt. Otherwise a late attempt could make late writes valid.
    pub token: u64,
    /// The start offset if the group has none, by `share.auto.offset.reset`.
    /// A leader first tries without it, because finding it may need the object store.
    pub initial_offset: Option<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedState {
    pub state: StoredState,
    /// The epoch of the leader whose log the state refers to; `None` after a reset to 0.
    pub written_in: Option<LeaderEpoch>,
    pub epochs: EpochHistory,
    /// The coordinator may soon refuse a state that grows.
    pub is_memory_low: bool,
}

/// Replaces a share-partition's state. The last write may be repeated unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteState {
    pub partition: TopicPartition,
    pub token: u64,
    /// Above 0, and above that of every earlier write with this token.
    pub sequence: u64,
    pub state: StoredState,
    pub epochs: EpochHistory,
}

/// A share-partition, as of its last write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    pub topic: String,
    pub partition: TopicPartition,
    pub start_offset: Offset,
    pub leader_epoch: Option<LeaderEpoch>,
    /// The offsets above the start offset that are done; `None` if the state cannot be read, or the
    /// start offset is not known yet.
    pub done: Option<i64>,
}

impl ShareOffset {
    /// The number of offsets below `log_end_offset` that are not done (KIP-1226).
    pub fn lag(&self, log_end_offset: Offset) -> Option<i64> {
        Some((log_end_offset.distance_from(self.start_offset) - self.done?).max(0))
    }
}

/// The offsets of share groups, sorted by group id. A group is included in full or not at all.
#[derive(Debug, Default)]
pub struct AllShareOffsets {
    pub groups: Vec<(GroupId, Vec<ShareOffset>)>,
    /// The number of offsets omitted because of the limit.
    pub left_out: usize,
}
