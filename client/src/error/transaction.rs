//! Transactions.

use std::error::Error as StdError;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset};
use thiserror::Error;

use super::{GroupError, ProduceError, RequestError};
use crate::record::TopicPartition;

/// A transaction that could not begin, go on or end. [`remedy`](Self::remedy) says what the program does next.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// A record of the transaction was not written, so none of it can be committed.
    #[error("the transaction must be aborted, since a record of it was not written: {0}")]
    NotWritten(Box<ProduceError>),
    /// The group did not take the transaction's offsets: mostly, their partitions are another member's by now.
    #[error("the transaction must be aborted, since its offsets were not taken: {0}")]
    OffsetsRefused(Box<GroupError>),
    /// The coordinator has aborted the transaction: it was open for longer than `transaction.timeout.ms`, or an operator
    /// wanted that.
    #[error(
        "{transactional_id}: the coordinator has ended the transaction; abort it, and raise transaction.timeout.ms if it \
         needs longer: {code}: {message}"
    )]
    Aborted {
        /// `transactional.id`.
        transactional_id: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's words.
        message: String,
    },
    /// The coordinator has not answered in time. A commit may have happened: calling `commit` again tells.
    #[error("{transactional_id}: {action} took longer than {} ms; try it again: {reason}", .waited.as_millis())]
    Timeout {
        /// `transactional.id`.
        transactional_id: String,
        /// What was being done.
        action: &'static str,
        /// How long it was waited for.
        waited: Duration,
        /// What the last attempt met.
        reason: String,
    },
    /// Another producer has taken the transactional id over, or the id has expired. This producer writes nothing any more.
    #[error(
        "{transactional_id}: this producer no longer has its transactional.id; unless another one runs with it, build a \
         new one: {code}: {message}"
    )]
    Fenced {
        /// `transactional.id`.
        transactional_id: String,
        /// An earlier attempt to commit got no answer. The transaction is whole either way.
        may_be_committed: bool,
        /// Kafka's error code.
        code: ErrorCode,
        /// The coordinator's words.
        message: String,
    },
    /// The coordinator refused for good, or cannot be talked to. After `commit`, nobody knows the outcome.
    #[error("{transactional_id}: {action}: {source}")]
    Refused {
        /// `transactional.id`.
        transactional_id: String,
        /// What was being done.
        action: &'static str,
        /// What the request met.
        source: Box<RequestError>,
    },
    /// The producer has no `transactional.id`.
    #[error("this producer has no transactions: set transactional.id")]
    NotTransactional,
    /// The offsets are of a consumer whose settings would let records be processed twice.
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
    /// A call of `commit` or `abort` is under way, was dropped, or has timed out.
    #[error("the transaction is ending: wait for {call}, or call it again")]
    Ending {
        /// `commit` or `abort`.
        call: &'static str,
    },
    /// `abort` came after a `commit` that was dropped or had timed out, and that one has succeeded.
    #[error("the transaction cannot be aborted: an earlier call of commit has committed it")]
    AlreadyCommitted,
    /// The producer was closed.
    #[error("the producer is closed")]
    Closed,
}

// Nothing changes an error once it is made. Only the `io::Error` deep within does not say so, and would take these traits
// from `ProduceError` and `Delivery`.
impl UnwindSafe for TransactionError {}
impl RefUnwindSafe for TransactionError {}

/// What a program does after a [`TransactionError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// Nothing is decided yet: make the same call again.
    Retry,
    /// Nothing of the transaction counts: call [`Producer::abort`](crate::Producer::abort), and do its work again in the next
    /// one.
    Abort,
    /// A record can never be written as it is: call [`Producer::abort`](crate::Producer::abort), and do not send that record
    /// again. The producer can go on with other work.
    Discard,
    /// A commit has begun and not ended: call [`Producer::commit`](crate::Producer::commit), which tells its outcome.
    Commit,
    /// The transaction is committed: do not do its work again, and begin the next one.
    GoOn,
    /// The producer cannot go on, or the program has used it wrongly.
    GiveUp,
}

impl TransactionError {
    /// What the program does next.
    #[must_use]
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Timeout { .. } => Remedy::Retry,
            Self::NotWritten(cause) if cause.lies_with_the_record() => Remedy::Discard,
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

    /// Whether the transaction failed for a reason that passes by itself.
    fn has_passing_cause(&self) -> bool {
        match self {
            Self::NotWritten(cause) => cause.is_retriable(),
            Self::OffsetsRefused(cause) => cause.is_retriable(),
            _ => false,
        }
    }
}

/// So that `?` takes the errors of `send` within a transaction.
impl From<ProduceError> for TransactionError {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Transaction(error) => *error,
            ProduceError::Closed => Self::Closed,
            error => Self::NotWritten(Box::new(error)),
        }
    }
}

/// Why a [`Transform`](crate::Transform) has stopped. What it has committed is whole, and it can be run again unless its
/// producer has to [give up](Remedy::GiveUp).
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TransformError {
    /// The program's function failed, or made a record that can never be sent. The transaction was aborted: the next run
    /// comes to the same record.
    #[error("{partition}: the record at offset {offset} was not processed: {source}")]
    Function {
        /// Where the record is.
        partition: TopicPartition,
        /// Its offset.
        offset: Offset,
        /// What the function returned, or else why its record was refused.
        source: Box<dyn StdError + Send + Sync>,
    },
    /// One transaction after the other had to be aborted.
    #[error("{aborts} transactions in a row failed; the last one: {last}")]
    NoProgress {
        /// How many.
        aborts: u32,
        /// Why the last one failed.
        last: TransactionError,
    },
    /// The producer has to give up, its coordinator does not answer, or a broker refuses a record for good.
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
            Self::NoProgress { last, .. } => last.has_passing_cause(),
            Self::Transaction(error) => error.is_retriable(),
            Self::Group(error) => error.is_retriable(),
        }
    }
}
