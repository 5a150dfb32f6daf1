use corelog_protocol::ErrorCode;
use corelog_types::GroupId;

use crate::group::classic::ClassicError;
use crate::group::consumer::GroupError;
use crate::group::share::ShareError;

/// Why the group coordinator rejected a command.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum CoordinatorError {
    #[error(transparent)]
    Consumer(#[from] GroupError),
    #[error(transparent)]
    Classic(#[from] ClassicError),
    #[error(transparent)]
    Share(#[from] ShareError),
    #[error("there is no group `{0}`")]
    NotFound(GroupId),
    #[error(
        "group `{0}` has members of the classic protocol that cannot share it with a member of \
         the consumer protocol: stop them first, or join with group.protocol=classic"
    )]
    IsClassic(GroupId),
    #[error(
        "group `{0}` has members, and only they commit its offsets: stop them before you commit \
         offsets from outside the group"
    )]
    HasMembers(GroupId),
    #[error(
        "members of the group read topic `{topic}`: stop them, or have them unsubscribe from it, \
         before its offsets are deleted"
    )]
    Subscribed { topic: String },
    #[error("topic `{topic}` has just been deleted or created: try again")]
    TopicChanged { topic: String },
    #[error(
        "this coordinator has reached its limit of {max} groups: delete some, or raise \
         group.coordinator.groups.max"
    )]
    TooManyGroups { max: usize },
    #[error(
        "open transactions may have at most {max} pending offsets with this coordinator: abort \
         the transaction and try again, or raise group.coordinator.pending.offsets.max"
    )]
    TooManyPending { max: usize },
    #[error(
        "the members of the largest groups on this shard (core) would together exceed \
         {max} bytes of memory: subscribe to fewer topics, or raise shard.memory.bytes and \
         offsets.topic.segment.bytes"
    )]
    GroupsTooLarge { max: usize },
}

impl CoordinatorError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Consumer(error) => error.code(),
            Self::Classic(error) => error.code(),
            Self::Share(error) => error.code(),
            Self::NotFound(_) | Self::IsClassic(_) => ErrorCode::GroupIdNotFound,
            Self::HasMembers(_) => ErrorCode::UnknownMemberId,
            Self::Subscribed { .. } => ErrorCode::GroupSubscribedToTopic,
            // Retriable: the retry will see consistent metadata.
            Self::TopicChanged { .. } => ErrorCode::CoordinatorLoadInProgress,
            Self::GroupsTooLarge { .. } => ErrorCode::GroupMaxSizeReached,
            Self::TooManyGroups { .. } => ErrorCode::PolicyViolation,
            Self::TooManyPending { .. } => ErrorCode::TransactionAbortable,
        }
    }
}
