//! The transaction coordinator's commands and responses.

use corelog_protocol::{TransactionOutcome, TransactionState};
use corelog_runtime::Instant;
use corelog_types::{Identity, Protocol, TopicPartition, TransactionalId};
use serde::{Deserialize, Serialize};

/// A command for one transactional id.
///
/// `connected` is when the request's connection was accepted. It is used to detect stale
/// [`Protocol::V1`] requests; stale V2 requests are fenced by their epoch.
#[derive(Clone, Debug)]
pub enum Command {
    /// InitProducerId: takes over the id, or bumps its epoch (KIP-360). Returns
    /// [`Answer::Producer`].
    Init {
        current: Option<Identity>,
        /// Not validated yet.
        timeout_ms: i32,
        connected: Instant,
    },
    /// Adds partitions to the producer's transaction. Returns [`Answer::Done`].
    Enlist {
        producer: Identity,
        partitions: Vec<TopicPartition>,
        protocol: Protocol,
        connected: Instant,
    },
    /// Checks that the partition is in the producer's open transaction. Returns [`Answer::Done`].
    Verify {
        producer: Identity,
        partition: TopicPartition,
    },
    /// EndTxn. Returns [`Answer::Producer`] with the id and epoch for the next transaction.
    End {
        producer: Identity,
        outcome: TransactionOutcome,
        protocol: Protocol,
        connected: Instant,
    },
    /// An operator aborts the open transaction of exactly this producer id and epoch, as a timeout
    /// would. Returns [`Answer::Done`] once the markers are written.
    Abort { producer: Identity },
    /// Returns [`Answer::Described`].
    Describe,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Producer(Identity),
    Done,
    Described(Description),
}

/// Which transactional ids a coordinator lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    /// Ids in Ongoing, PrepareCommit or PrepareAbort.
    Open,
}

/// The state of a transactional id, for DescribeTransactions and ListTransactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub transactional_id: TransactionalId,
    /// In Prepare, the producer id and epoch that the markers carry.
    pub producer: Identity,
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// When its latest transaction began, in ms since the epoch.
    pub started_ms: Option<i64>,
    /// The partitions of the open transaction; in Prepare, those still waiting for a marker.
    pub partitions: Vec<TopicPartition>,
}
