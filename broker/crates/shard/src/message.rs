//! What crosses the mesh between the shards, the metadata thread and the control thread.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use corelog_coordinator::{group, transaction};
use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::command;
use corelog_protocol::TopicId;
use corelog_replica::partition::{
    DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome, DescribeProducersOutcome,
    FetchCommand, Fetched, ListOffsetsCommand, ListOffsetsOutcome, Outcome, ProduceCommand,
    ProduceOutcome, Source,
};
use corelog_runtime::{AcceptedSocket, Instant, remote};
use corelog_telemetry::metrics::{ClusterSnapshot, Lags, ShardFigures, ShardSnapshot};
use corelog_types::{GroupId, Marker, Refusal, Sender, TopicPartition, TransactionalId};

use super::connection_limit::ConnectionPermit;
use super::replica_logs::ReplicaLogs;
use super::transactions::{Listing, Round};

/// A fetch's answer on the mesh: a copy, because the log's buffers never leave their core.
pub(crate) type CopiedFetchOutcome = Outcome<Fetched<Bytes>>;

#[derive(Debug)]
pub enum ShardMessage {
    Produce {
        command: ProduceCommand,
        sender: Option<Sender>,
        reply: remote::ReplySender<ProduceOutcome>,
    },
    Fetch {
        source: Source,
        command: FetchCommand,
        reply: remote::ReplySender<CopiedFetchOutcome>,
    },
    ListOffsets {
        command: ListOffsetsCommand,
        /// When the client's request came.
        asked: Instant,
        reply: remote::ReplySender<ListOffsetsOutcome>,
    },
    DeleteRecords {
        command: DeleteRecordsCommand,
        reply: remote::ReplySender<DeleteRecordsOutcome>,
    },
    /// A command for a group that the receiver coordinates.
    Group {
        partition: TopicPartition,
        group_id: GroupId,
        /// Apart, because queues have room for the largest message at each of their places.
        command: Box<group::coordinator::Command>,
        reply: remote::ReplySender<Result<group::coordinator::Answer, Refusal>>,
    },
    /// Markers for partitions of the receiver; the answers come in their order.
    EndTransactions {
        /// Their coordinator's ledger and round, if it can move.
        round: Option<(TopicPartition, Round)>,
        markers: Vec<(TopicPartition, Marker)>,
        reply: remote::ReplySender<Vec<Result<(), Refusal>>>,
    },
    ListGroups {
        reply: remote::ReplySender<Result<Vec<group::coordinator::ListedGroup>, Refusal>>,
    },
    /// A command about a transactional id that the receiver coordinates.
    Transaction {
        ledger: TopicPartition,
        id: TransactionalId,
        command: Box<transaction::Command>,
        reply: remote::ReplySender<Result<transaction::Answer, Refusal>>,
    },
    ListTransactions {
        scope: transaction::Scope,
        reply: remote::ReplySender<Listing>,
    },
    Describe {
        topic_partition: TopicPartition,
        reply: remote::ReplySender<DescribeOutcome>,
    },
    ReplicaLogs {
        topics: Arc<BTreeSet<TopicId>>,
        reply: remote::ReplySender<ReplicaLogs>,
    },
    DescribeProducers {
        source: Source,
        topic_partition: TopicPartition,
        reply: remote::ReplySender<DescribeProducersOutcome>,
    },
    /// To the metadata thread.
    Controller {
        command: command::Command,
        reply: remote::ReplySender<Result<command::Outcome, ControllerError>>,
    },
    /// To the metadata thread.
    ViewCluster {
        reply: remote::ReplySender<Result<ClusterView, ControllerError>>,
    },
    /// To the metadata thread.
    HighestMetadataOffset {
        reply: remote::ReplySender<Result<i64, ControllerError>>,
    },
    /// To the metadata thread.
    ChangeVoters {
        change: VoterChange,
        reply: remote::ReplySender<Result<(), ControllerError>>,
    },
    /// To the metadata thread: the sender has done all that the metadata image at `offset` asks of it.
    Applied {
        offset: i64,
    },
    /// From the metadata thread, for its heartbeats: what is wrong here? A disk may take `patience`.
    Pulse {
        patience: Duration,
        reply: remote::ReplySender<super::ShardCondition>,
    },
    /// From the metadata thread: at that time no image beyond `offset` was committed.
    Vouched {
        at: Instant,
        offset: i64,
    },
    /// From the metadata thread: until then others may lead in this broker's place without its knowing.
    Troubled {
        until: Instant,
        asks_to_be_fenced: bool,
    },
    HandOff(HandedOff),
    /// From the control thread to the metadata thread, for `/metrics` and `/health`.
    ClusterSnapshot {
        reply: remote::ReplySender<ClusterSnapshot>,
    },
    /// From the control thread, for `/metrics` and `/health`.
    Snapshot {
        reply: remote::ReplySender<ShardSnapshot>,
    },
    /// From the control thread, for `/metrics`. Of more than so many committed offsets it asks for no more.
    Figures {
        offsets_max: usize,
        reply: remote::ReplySender<ShardFigures>,
    },
    /// From the control thread, for `/metrics`.
    Lags {
        reply: remote::ReplySender<Lags>,
    },
    Stop {
        phase: StopPhase,
        done: StopReply,
    },
}

/// What a connection speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listening {
    Native,
    Kafka,
}

/// A connection on its way to the shard that is to serve it.
#[derive(Debug)]
pub struct HandedOff {
    pub listening: Listening,
    pub socket: AcceptedSocket,
    /// What the accepting shard read from the socket, a Hello included.
    pub bytes_read: BytesMut,
    /// Its place among the broker's connections.
    pub permit: ConnectionPermit,
}

/// The steps of a clean stop. Every shard finishes a step before any shard begins the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopPhase {
    /// The metadata thread has other brokers take over what this one leads.
    Leaders,
    /// Accept nothing more, tell the connections, answer what they asked, close them.
    Connections,
    /// Close the partitions, write the logs out and checkpoint them. The metadata thread has the broker fenced.
    Logs,
    /// End the thread. The metadata thread closes its log before.
    Exit,
}

/// A thread has finished a step of the stop: what went wrong on the way.
pub type StopReply = remote::ReplySender<Result<(), String>>;
