//! Group consumer errors.

use std::error::Error as StdError;
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset};
use thiserror::Error;

use super::{ConsumeError, RequestError};
use crate::record::TopicPartition;

/// An error of a group consumer.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The subscription is empty.
    #[error("a subscription must name at least one topic, or a pattern that is not empty")]
    EmptySubscription,
    /// Polled without a subscription.
    #[error("group {group}: subscribe to topics before polling")]
    NotSubscribed {
        /// The group.
        group: String,
    },
    /// A commit included a partition that this member does not own, or no longer owns.
    #[error("group {group}: {partition} is not assigned to this member: {reason}")]
    NotOwned {
        /// The group.
        group: String,
        /// The partition.
        partition: TopicPartition,
        /// Why the member does not own it.
        reason: String,
    },
    /// The coordinator fenced this member. `poll` rejoins the group.
    #[error("group {group}: this member was fenced: {code}: {message}")]
    Fenced {
        /// The group.
        group: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// The coordinator returned a fatal error.
    #[error("group {group}: {action}: {code}: {message}")]
    Refused {
        /// The group.
        group: String,
        /// The operation.
        action: &'static str,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// The coordinator returned a fatal error for one partition.
    #[error("group {group}: {action} of {partition}: {code}: {message}")]
    Partition {
        /// The group.
        group: String,
        /// The operation.
        action: &'static str,
        /// The partition.
        partition: TopicPartition,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// Not done within `default.api.timeout.ms`.
    #[error("group {group}: {action} took longer than {} ms: {reason}", .waited.as_millis())]
    Timeout {
        /// The group.
        group: String,
        /// The operation.
        action: &'static str,
        /// The elapsed time.
        waited: Duration,
        /// The last attempt's error.
        reason: String,
    },
    /// Never returned: waiting commits are merged, so there is no limit on them.
    #[error(
        "group {group}: {waiting} commits are waiting already, so this one was not sent: wait for \
         them to complete"
    )]
    TooManyCommits {
        /// The group.
        group: String,
        /// How many wait.
        waiting: usize,
    },
    /// A request failed permanently.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A partition cannot be read.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
    /// The consumer was closed.
    #[error("the consumer is closed")]
    Closed,
}

impl GroupError {
    pub(super) fn is_access_denied(&self) -> bool {
        match self {
            Self::Refused { code, .. } | Self::Partition { code, .. } => {
                super::is_authorization_failure(*code)
            }
            Self::Request(error) => error.is_access_denied(),
            _ => false,
        }
    }

    /// Whether the same call may succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Timeout { .. } | Self::TooManyCommits { .. } => true,
            Self::Refused { code, .. } | Self::Partition { code, .. } => code.is_retriable(),
            Self::Request(error) => error.is_retriable(),
            Self::Consume(error) => error.is_retriable(),
            Self::EmptySubscription
            | Self::NotSubscribed { .. }
            | Self::NotOwned { .. }
            | Self::Fenced { .. }
            | Self::Closed => false,
        }
    }
}

/// Why [`GroupConsumer::run_until`](crate::GroupConsumer::run_until) or
/// [`ShareConsumer::run_until`](crate::ShareConsumer::run_until) ended early. The consumer can be
/// run again.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RunError {
    /// A handler failed or took too long. Its record is neither committed nor accepted, so a later
    /// run gets it again.
    #[error("{partition}: the record at offset {offset} was not processed: {source}")]
    #[non_exhaustive]
    Handler {
        /// Where the record is.
        partition: TopicPartition,
        /// Its offset.
        offset: Offset,
        /// What the handler returned.
        source: Box<dyn StdError + Send + Sync>,
    },
    /// The records cannot be read, or the last commit or acknowledgement failed.
    #[error(transparent)]
    Group(#[from] GroupError),
}
