//! Consumer errors.

use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset};
use thiserror::Error;

use super::RequestError;
use crate::record::TopicPartition;

/// A position that cannot be found or a batch that cannot be read.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum ConsumeError {
    /// The partition is not assigned to this consumer.
    #[error("{partition} is not assigned to this consumer")]
    NotAssigned {
        /// The partition asked for.
        partition: TopicPartition,
    },
    /// The cluster has no such topic or partition.
    #[error("{partition} does not exist; `corelog topic list` shows what there is")]
    NoSuchPartition {
        /// The partition asked for.
        partition: TopicPartition,
    },
    /// The position is not in the log and `auto.offset.reset` is `none`.
    #[error("{partition}: offset {offset} is not in the log and auto.offset.reset is none")]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The position that the log does not hold.
        offset: Offset,
    },
    /// The partition has no position and `auto.offset.reset` is `none`.
    #[error("{partition} has no position: seek first, or set auto.offset.reset")]
    NoPosition {
        /// The partition.
        partition: TopicPartition,
    },
    /// Records that this consumer had read were truncated after a leader change.
    #[error(
        "{partition}: the log was truncated to {end_offset} while this consumer was at {position}"
    )]
    LogTruncated {
        /// The partition.
        partition: TopicPartition,
        /// The consumer's position.
        position: Offset,
        /// The offset at which the logs diverge.
        end_offset: Offset,
    },
    /// A batch failed validation. The position stays before it; seek past it to continue.
    #[error("{partition}: the batch at offset {offset} is damaged: {reason}")]
    Corrupt {
        /// The partition.
        partition: TopicPartition,
        /// The batch's offset.
        offset: Offset,
        /// The check that failed.
        reason: String,
    },
    /// The broker returned a fatal error for the partition.
    #[error("{partition}: {code}: {message}")]
    Broker {
        /// The partition.
        partition: TopicPartition,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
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
    /// A request failed permanently.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The consumer was closed.
    #[error("the consumer is closed")]
    Closed,
}

impl ConsumeError {
    /// Whether the same call may succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Timeout { .. } => true,
            Self::Broker { code, .. } => code.is_retriable(),
            Self::Request(error) => error.is_retriable(),
            _ => false,
        }
    }
}
