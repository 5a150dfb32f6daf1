//! The transaction coordinator's commands and responses.

use corelog_protocol::{TransactionOutcome, TransactionState};
use corelog_runtime::Instant;
use corelog_types::{ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId};
use serde::{Deserialize, Serialize};

/// A command for one transactional id.
///
/// `accepted_at` is when the request's connection was accepted. It is used to detect stale
/// [`TransactionVersion::V1`] requests; stale V2 requests are fenced by their epoch.
#[derive(Clone, Debug)]
pub enum Command {
    /// InitProducerId: takes over the id, or bumps its epoch (KIP-360). Returns
    /// [`Response::Producer`].
    Init {
        current: Option<ProducerIdAndEpoch>,
        /// Not validated yet.
        timeout_ms: i32,
        accepted_at: Instant,
    },
    /// Adds partitions to the producer's transaction. Returns [`Response::Done`].
    AddPartitions {
        producer: ProducerIdAndEpoch,
        partitions: Vec<TopicPartition>,
        transaction_version: TransactionVersion,
        accepted_at: Instant,
    },
    /// Checks that the partition is in the producer's open transaction. Returns [`Response::Done`].
    Verify {
        producer: ProducerIdAndEpoch,
        partition: TopicPartition,
    },
    /// EndTxn. Returns [`Response::Producer`] with the id and epoch for the next transaction.
    End {
        producer: ProducerIdAndEpoch,
        outcome: TransactionOutcome,
        transaction_version: TransactionVersion,
        accepted_at: Instant,
    },
    /// An operator aborts the open transaction of exactly this producer id and epoch, as a timeout
    /// would. Returns [`Response::Done`] once the markers are written.
    ForceAbort { producer: ProducerIdAndEpoch },
    /// Returns [`Response::Described`].
    Describe,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Producer(ProducerIdAndEpoch),
    Done,
    Described(TransactionSummary),
}

/// Which transactional ids a coordinator lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListFilter {
    All,
    /// Ids in Ongoing, PrepareCommit or PrepareAbort.
    Open,
}

/// The state of a transactional id, for DescribeTransactions and ListTransactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionSummary {
    pub transactional_id: TransactionalId,
    /// In Prepare, the producer id and epoch that the markers carry.
    pub producer: ProducerIdAndEpoch,
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// When its latest transaction began, in ms since the epoch.
    pub started_ms: Option<i64>,
    /// The partitions of the open transaction; in Prepare, those still waiting for a marker.
    pub partitions: Vec<TopicPartition>,
}
