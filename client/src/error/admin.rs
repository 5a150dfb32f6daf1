//! Admin client errors.

use std::time::Duration;

use corelog_protocol::ErrorCode;
use thiserror::Error;

use super::RequestError;
use crate::record::TopicPartition;

/// The failure of an admin call, or of one resource in it.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The request failed for one topic.
    #[error("{topic}: {code}: {message}")]
    Topic {
        /// The topic's name, or its id where it was named by id.
        topic: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: String,
    },
    /// The request failed for one broker.
    #[error("broker {broker}: {code}: {message}")]
    Broker {
        /// The broker's id, as it was asked for.
        broker: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: String,
    },
    /// The request failed for one group.
    #[error("group {group}: {code}: {message}")]
    Group {
        /// The group's name.
        group: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// The request failed for one partition's offset of a group.
    #[error("group {group}: {partition}: {code}: {message}")]
    GroupOffset {
        /// The group's name.
        group: String,
        /// The partition.
        partition: TopicPartition,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// The request failed for one partition.
    #[error("{partition}: {code}: {message}")]
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: String,
    },
    /// The request failed for one transactional id.
    #[error("transactional id {transactional_id}: {code}: {message}")]
    Transaction {
        /// The id.
        transactional_id: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// No response within `default.api.timeout.ms`.
    #[error("{action} took longer than {} ms: {reason}", .waited.as_millis())]
    Timeout {
        /// The operation.
        action: &'static str,
        /// The elapsed time.
        waited: Duration,
        /// The last attempt's error.
        reason: String,
    },
    /// The request was sent but no response arrived, so it may have been executed fully, partly or
    /// not at all. It is not retried automatically: a retry could fail because the first attempt
    /// succeeded, or undo a concurrent change.
    #[error("{action}: the response was lost; check the outcome before trying again: {reason}")]
    OutcomeUnknown {
        /// The operation.
        action: &'static str,
        /// Why no response arrived.
        reason: String,
    },
    /// The request as a whole failed.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The response omits part of what was requested.
    #[error("the broker's response to {action} omits {what}")]
    IncompleteAnswer {
        /// The operation.
        action: &'static str,
        /// What should have been there.
        what: String,
    },
}

impl AdminError {
    /// Whether the same call may succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Topic { code, .. }
            | Self::Broker { code, .. }
            | Self::Group { code, .. }
            | Self::Partition { code, .. }
            | Self::Transaction { code, .. }
            | Self::GroupOffset { code, .. } => code.is_retriable(),
            Self::Timeout { .. } => true,
            Self::Request(error) => error.is_retriable(),
            Self::IncompleteAnswer { .. } | Self::OutcomeUnknown { .. } => false,
        }
    }
}
