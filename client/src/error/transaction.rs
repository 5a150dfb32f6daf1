//! Transaction and transform errors.

use std::error::Error as StdError;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset};
use thiserror::Error;

use super::{GroupError, ProduceError, RequestError};
use crate::record::TopicPartition;

/// A failed transactional operation. [`remedy`](Self::remedy) tells the caller how to recover.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// A record of the transaction was not written, so none of it can be committed.
    #[error("the transaction must be aborted, since a record of it was not written: {0}")]
    NotWritten(Box<ProduceError>),
    /// The group coordinator rejected the transaction's offsets, usually because the partitions
    /// were reassigned.
    #[error("the transaction must be aborted, since its offsets were rejected: {0}")]
    OffsetsRefused(Box<GroupError>),
    /// The coordinator aborted the transaction, after `transaction.timeout.ms` or at an operator's
    /// request.
    #[error(
        "{transactional_id}: the coordinator has ended the transaction; abort it, and raise transaction.timeout.ms if it \
         needs longer: {code}: {message}"
    )]
    Aborted {
        /// `transactional.id`.
        transactional_id: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// The coordinator did not respond in time. A commit may have succeeded; call `commit` again to
    /// find out.
    #[error("{transactional_id}: {action} took longer than {} ms; try it again: {reason}", .waited.as_millis())]
    Timeout {
        /// `transactional.id`.
        transactional_id: String,
        /// The operation.
        action: &'static str,
        /// The elapsed time.
        waited: Duration,
        /// The last attempt's error.
        reason: String,
    },
    /// Another producer has taken over the transactional id, or the id has expired. This producer
    /// can no longer write.
    #[error(
        "{transactional_id}: this producer no longer has its transactional.id; unless another \
         producer runs with that id, build a new producer: {code}: {message}"
    )]
    Fenced {
        /// `transactional.id`.
        transactional_id: String,
        /// An earlier commit attempt got no response. The transaction is atomic either way.
        may_be_committed: bool,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's error message.
        message: String,
    },
    /// The request to the coordinator failed with a fatal error. After `commit`, the outcome is
    /// unknown.
    #[error("{transactional_id}: {action}: {source}")]
    Refused {
        /// `transactional.id`.
        transactional_id: String,
        /// The operation.
        action: &'static str,
        /// The request's error.
        source: Box<RequestError>,
    },
    /// The producer has no `transactional.id`.
    #[error("this producer cannot use transactions: set transactional.id")]
    NotTransactional,
    /// The offsets come from a consumer whose config would allow duplicate processing.
    #[error("offsets in a transaction need a consumer with {wanted}")]
    UnfitConsumer {
        /// The setting and the value that it must have.
        wanted: &'static str,
    },
    /// No transaction is open.
    #[error("no transaction is open: call begin first")]
    NotBegun,
    /// `begin` was called within a transaction.
    #[error("a transaction is open already: commit or abort it first")]
    AlreadyBegun,
    /// A `commit` or `abort` is in progress, was cancelled, or timed out.
    #[error("the transaction is ending: wait for {call}, or call it again")]
    Ending {
        /// `commit` or `abort`.
        call: &'static str,
    },
    /// `abort` followed a cancelled or timed-out `commit`, which turned out to have succeeded.
    #[error("the transaction cannot be aborted: an earlier call of commit has committed it")]
    AlreadyCommitted,
    /// The producer was closed.
    #[error("the producer is closed")]
    Closed,
}

// The error is immutable. Without these impls, the nested `io::Error` would make `ProduceError` and
// `Delivery` lose the auto traits.
impl UnwindSafe for TransactionError {}
impl RefUnwindSafe for TransactionError {}

/// How to recover from a [`TransactionError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// Nothing is decided yet: make the same call again.
    Retry,
    /// Call [`Producer::abort`](crate::Producer::abort), and redo the work in a new transaction.
    Abort,
    /// A record can never be written as it is, or the producer lacks the right to a record or an
    /// offset: call [`Producer::abort`](crate::Producer::abort), and do not send it again. The
    /// producer can go on with other work.
    Discard,
    /// A commit has begun and not ended: call [`Producer::commit`](crate::Producer::commit), which
    /// tells its outcome.
    Commit,
    /// The transaction is committed: do not do its work again, and begin the next one.
    GoOn,
    /// The producer has failed permanently, or the API was misused.
    GiveUp,
}

impl TransactionError {
    /// How to recover from this error.
    #[must_use]
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Timeout { .. } => Remedy::Retry,
            Self::NotWritten(cause) if cause.is_caused_by_record() || cause.is_access_denied() => {
                Remedy::Discard
            }
            Self::OffsetsRefused(cause) if cause.is_access_denied() => Remedy::Discard,
            Self::NotWritten(_)
            | Self::OffsetsRefused(_)
            | Self::Aborted { .. }
            | Self::Ending { call: "abort" } => Remedy::Abort,
            Self::Ending { .. } => Remedy::Commit,
            Self::AlreadyCommitted => Remedy::GoOn,
            Self::Fenced { .. }
            | Self::Refused { .. }
            | Self::NotTransactional
            | Self::UnfitConsumer { .. }
            | Self::NotBegun
            | Self::AlreadyBegun
            | Self::Closed => Remedy::GiveUp,
        }
    }

    /// Whether the same call may succeed later: [`Remedy::Retry`].
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        self.remedy() == Remedy::Retry
    }

    fn has_transient_cause(&self) -> bool {
        match self {
            Self::NotWritten(cause) => cause.is_retriable(),
            Self::OffsetsRefused(cause) => cause.is_retriable(),
            _ => false,
        }
    }
}

/// Lets `?` convert `send` errors inside a transaction.
impl From<ProduceError> for TransactionError {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Transaction(error) => *error,
            ProduceError::Closed | ProduceError::RuntimeEnded => Self::Closed,
            error => Self::NotWritten(Box::new(error)),
        }
    }
}

/// Why a [`Transform`](crate::Transform) stopped. Its committed transactions are intact, and it can
/// be run again unless the remedy is [`GiveUp`](Remedy::GiveUp).
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TransformError {
    /// The user function failed, or produced a record that can never be sent. The transaction was
    /// aborted, so the next run reaches the same record again.
    #[error("{partition}: the record at offset {offset} was not processed: {source}")]
    Function {
        /// Where the record is.
        partition: TopicPartition,
        /// Its offset.
        offset: Offset,
        /// What the function returned, or else why its record was rejected.
        source: Box<dyn StdError + Send + Sync>,
    },
    /// Too many consecutive transactions were aborted.
    #[error("{aborts} transactions in a row failed; the last one: {last}")]
    NoProgress {
        /// How many.
        aborts: u32,
        /// Why the last one failed.
        last: TransactionError,
    },
    /// The producer failed permanently, its coordinator timed out, or a broker rejected a record
    /// with a fatal error.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The input cannot be read.
    #[error(transparent)]
    Group(#[from] GroupError),
}

impl TransformError {
    /// Whether another run may succeed without a change by the program.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Function { .. } => false,
            Self::NoProgress { last, .. } => last.has_transient_cause(),
            Self::Transaction(error) => error.is_retriable(),
            Self::Group(error) => error.is_retriable(),
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::PartitionIndex;

    use super::*;

    #[test]
    fn work_that_an_acl_denies_is_not_redone() {
        for (code, remedy) in [
            (ErrorCode::TopicAuthorizationFailed, Remedy::Discard),
            (ErrorCode::GroupAuthorizationFailed, Remedy::Discard),
            (ErrorCode::RequestTimedOut, Remedy::Abort),
        ] {
            let write = ProduceError::Broker {
                partition: TopicPartition::new("orders", PartitionIndex::new(0)),
                code,
                message: String::new(),
            };
            assert_eq!(TransactionError::from(write).remedy(), remedy);
            let commit = Box::new(GroupError::Refused {
                group: "billing".to_owned(),
                action: "commit",
                code,
                message: String::new(),
            });
            assert_eq!(TransactionError::OffsetsRefused(commit).remedy(), remedy);
        }
    }
}
