//! What a coordinator is asked about one transactional id, and what it answers.

use corelog_protocol::{TransactionOutcome, TransactionState};
use corelog_runtime::Instant;
use corelog_types::{Identity, Protocol, TopicPartition, TransactionalId};
use serde::{Deserialize, Serialize};

/// `connected` is when the connection that brought a command was accepted. It tells late requests
/// of [`Protocol::V1`]; those of the other protocol are told by their epoch.
#[derive(Clone, Debug)]
pub enum Command {
    /// A producer takes the id over, or wants a new epoch (KIP-360). Answer: [`Answer::Producer`].
    Init {
        current: Option<Identity>,
        /// As the client sent it.
        timeout_ms: i32,
        connected: Instant,
    },
    /// The partitions become a part of the producer's transaction. Answer: [`Answer::Done`].
    Enlist {
        producer: Identity,
        partitions: Vec<TopicPartition>,
        protocol: Protocol,
        connected: Instant,
    },
    /// Whether the partition is a part of the producer's open transaction. Answer: [`Answer::Done`].
    Verify {
        producer: Identity,
        partition: TopicPartition,
    },
    /// Answer: [`Answer::Producer`], who the producer is from now on.
    End {
        producer: Identity,
        outcome: TransactionOutcome,
        protocol: Protocol,
        connected: Instant,
    },
    /// An operator ends the open transaction of exactly this producer, as its time-out would.
    /// Answer: [`Answer::Done`], once the markers are written.
    Abort { producer: Identity },
    /// Answer: [`Answer::Described`].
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
    /// Those whose transaction is not decided, or lacks a marker.
    Open,
}

/// Where a transactional id stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub transactional_id: TransactionalId,
    /// While a transaction is being ended: the producer as its markers leave it.
    pub producer: Identity,
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// When its latest transaction began, in ms since the epoch.
    pub started_ms: Option<i64>,
    /// Those of the transaction that is open; of one that is being ended, those that lack their marker.
    pub partitions: Vec<TopicPartition>,
}
