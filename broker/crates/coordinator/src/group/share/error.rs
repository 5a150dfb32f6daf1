use corelog_protocol::{ErrorCode, LeaderEpoch};
use corelog_types::{GroupId, MemberId};

use crate::share::UnreadableState;

/// Why a command for a share group was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ShareError {
    #[error("{0}: correct the request")]
    InvalidRequest(&'static str),
    #[error("group `{0}` is not a share group: use another group id, or delete that group")]
    NotShareGroup(GroupId),
    #[error(
        "group `{group_id}` is a share group: use a share consumer or a tool for share groups, or \
         another group id"
    )]
    IsShareGroup { group_id: GroupId, code: ErrorCode },
    #[error("member {0} is not in the share group: join with epoch 0")]
    UnknownMember(MemberId),
    #[error("the member sent epoch {received}, but its epoch is {expected}: join with epoch 0")]
    FencedMember { received: i32, expected: i32 },
    #[error(
        "the share group has reached its limit of {0} members: raise `group.share.max.size` or \
         stop one"
    )]
    Full(usize),
    #[error("a member's metadata may take at most {0} bytes: subscribe to fewer topics")]
    MemberTooLarge(usize),
    #[error(
        "the coordinator's memory for members of share groups is used up: stop some, or raise \
         `shard.memory.bytes`"
    )]
    MemberMemoryFull,
    #[error(
        "the coordinator's memory for the state of share groups is used up: delete unused share \
         groups, which never expire, or raise `shard.memory.bytes`"
    )]
    StateMemoryFull { code: ErrorCode },
    #[error("the share group still has members ({0}): stop them first")]
    NotEmpty(usize),
    #[error(
        "the share group's coordinator has just started, and waits two heartbeat intervals for \
         members to join again: try again"
    )]
    AwaitsMembers,
    #[error("the share group has no offsets of topic `{0}`")]
    NoOffsets(String),
    #[error("the partition has just been deleted or created: try again")]
    PartitionChanged,
    #[error(
        "the share group is looking up where the partition ended when it subscribed: try again"
    )]
    AwaitsStart,
    #[error("the leader of epoch {0} has loaded the share-partition: send requests to that leader")]
    FencedLeader(LeaderEpoch),
    #[error("the share-partition has been loaded, written, reset or deleted since: load it again")]
    FencedWrite,
    #[error(transparent)]
    Unreadable(#[from] UnreadableState),
}

impl ShareError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) | Self::MemberTooLarge(_) => ErrorCode::InvalidRequest,
            Self::NotShareGroup(_) => ErrorCode::GroupIdNotFound,
            Self::IsShareGroup { code, .. } | Self::StateMemoryFull { code } => *code,
            Self::UnknownMember(_) => ErrorCode::UnknownMemberId,
            Self::FencedMember { .. } => ErrorCode::FencedMemberEpoch,
            Self::Full(_) | Self::MemberMemoryFull => ErrorCode::GroupMaxSizeReached,
            Self::NotEmpty(_) => ErrorCode::NonEmptyGroup,
            Self::AwaitsMembers | Self::AwaitsStart | Self::PartitionChanged => {
                ErrorCode::CoordinatorLoadInProgress
            }
            Self::NoOffsets(_) => ErrorCode::UnknownTopicOrPartition,
            Self::FencedLeader(_) => ErrorCode::FencedLeaderEpoch,
            Self::FencedWrite => ErrorCode::FencedStateEpoch,
            Self::Unreadable(_) => ErrorCode::UnknownServerError,
        }
    }
}
