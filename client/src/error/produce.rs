//! Producer errors.

use std::time::Duration;

use corelog_protocol::{ErrorCode, PartitionIndex};
use thiserror::Error;

use super::TransactionError;
use crate::record::TopicPartition;

/// A record that was not accepted, or not acknowledged.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum ProduceError {
    /// No metadata of the topic came within `max.block.ms`.
    #[error("{topic}: no metadata within {} ms: {reason}", .waited.as_millis())]
    NoMetadata {
        /// The topic.
        topic: String,
        /// The elapsed time.
        waited: Duration,
        /// The last attempt's error.
        reason: String,
    },
    /// InitProducerId did not succeed within `max.block.ms`. A producer with
    /// `enable.idempotence=false` needs no id.
    #[error("no producer id within {} ms: {reason}", .waited.as_millis())]
    NoProducerId {
        /// The elapsed time.
        waited: Duration,
        /// The last attempt's error.
        reason: String,
    },
    /// The topic has no such partition.
    #[error("{topic} has no partition {partition}; it has {partitions}")]
    NoSuchPartition {
        /// The topic.
        topic: String,
        /// The partition asked for.
        partition: PartitionIndex,
        /// How many there are.
        partitions: usize,
    },
    /// The record alone is larger than a setting allows.
    #[error("the record takes {size} bytes, more than {setting} = {limit}")]
    RecordTooLarge {
        /// Bytes of a batch that holds only this record, uncompressed.
        size: usize,
        /// The setting's value in bytes.
        limit: usize,
        /// The setting that forbids it.
        setting: &'static str,
    },
    /// The record cannot be written in Kafka's record format.
    #[error("the record cannot be encoded: {reason}")]
    Unencodable {
        /// The encoder's error message.
        reason: String,
    },
    /// `buffer.memory` stayed full for `max.block.ms`: records are sent faster than they are
    /// acknowledged.
    #[error(
        "no room in buffer.memory ({limit} bytes) within {} ms, so the record was not sent",
        .waited.as_millis()
    )]
    BufferFull {
        /// `buffer.memory`.
        limit: usize,
        /// The elapsed time.
        waited: Duration,
    },
    /// No acknowledgement within `delivery.timeout.ms` or within `retries`. The record may have
    /// been written.
    #[error(
        "{partition}: not acknowledged after {attempts} attempts in {} ms: {reason}; the record \
         may have been written",
        .waited.as_millis()
    )]
    DeliveryTimeout {
        /// Where the record was going.
        partition: TopicPartition,
        /// How often its batch was sent.
        attempts: u32,
        /// How long ago its batch was opened.
        waited: Duration,
        /// The last attempt's error.
        reason: String,
    },
    /// The broker rejected the batch, and it will not be retried.
    #[error("{partition}: {code}: {message}")]
    Broker {
        /// Where the record was going.
        partition: TopicPartition,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: String,
    },
    /// A single-record batch exceeds the broker's request size limit.
    #[error("{partition}: the batch cannot be sent: {reason}")]
    Unsendable {
        /// Where the record was going.
        partition: TopicPartition,
        /// The limit that it exceeds.
        reason: String,
    },
    /// The producer is transactional, but has no open transaction that accepts records.
    #[error(transparent)]
    Transaction(Box<TransactionError>),
    /// The record's transaction failed or was aborted before the record was acknowledged.
    #[error("the record's transaction is aborted")]
    Aborted,
    /// The producer was closed before the record was acknowledged. It may have been written.
    #[error("the producer is closed; a record that was already sent may have been written")]
    Closed,
    /// `close` or `flush` timed out with records still unacknowledged.
    #[error(
        "{batches} batches were not acknowledged within {} ms; they may have been written",
        .waited.as_millis()
    )]
    FlushTimeout {
        /// The number of incomplete batches.
        batches: usize,
        /// The elapsed time.
        waited: Duration,
    },
    /// The producer cannot log in, or may not describe the topic or get a producer id. A record
    /// that was being retried may have been written. A write that an ACL forbids is
    /// [`Broker`](Self::Broker).
    #[error("{reason}")]
    AccessDenied {
        /// The error of the connection or the request.
        reason: String,
    },
    /// The tokio runtime that ran the producer's tasks has ended. The record was not sent.
    #[error(
        "the tokio runtime that created the producer has ended: create the producer on a runtime \
         that outlives it"
    )]
    RuntimeEnded,
}

impl ProduceError {
    pub(crate) fn access_denied(cause: &impl ToString) -> Self {
        Self::AccessDenied {
            reason: cause.to_string(),
        }
    }

    /// Whether the same record may be accepted later. The failed record may still have been
    /// written, so resending it can create a duplicate.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NoMetadata { .. }
            | Self::NoProducerId { .. }
            | Self::BufferFull { .. }
            | Self::DeliveryTimeout { .. }
            | Self::FlushTimeout { .. } => true,
            Self::Broker { code, .. } => code.is_retriable(),
            Self::NoSuchPartition { .. }
            | Self::RecordTooLarge { .. }
            | Self::Unencodable { .. }
            | Self::Unsendable { .. }
            | Self::Transaction(_)
            | Self::AccessDenied { .. }
            | Self::Aborted
            | Self::RuntimeEnded
            | Self::Closed => false,
        }
    }

    pub(super) fn is_access_denied(&self) -> bool {
        match self {
            Self::AccessDenied { .. } => true,
            Self::Broker { code, .. } => super::is_authorization_failure(*code),
            _ => false,
        }
    }

    /// Whether the record itself is at fault, and would fail in any transaction.
    pub(crate) fn is_caused_by_record(&self) -> bool {
        match self {
            Self::NoSuchPartition { .. }
            | Self::RecordTooLarge { .. }
            | Self::Unencodable { .. }
            | Self::Unsendable { .. } => true,
            Self::Broker { code, .. } => matches!(
                code,
                ErrorCode::MessageTooLarge
                    | ErrorCode::RecordListTooLarge
                    | ErrorCode::InvalidRecord
                    | ErrorCode::InvalidTimestamp
                    | ErrorCode::InvalidTopicException
            ),
            _ => false,
        }
    }
}
