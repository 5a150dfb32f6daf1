//! Mesh messages between the shards, the metadata thread and the HTTP thread.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_coordinator::{group, transaction};
use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::node_report::NodeReport;
use corelog_metadata::{AutomationQuery, AutomationView, LoadReport, command};
use corelog_protocol::{BrokerId, Offset, TopicId};
use corelog_replica::partition::{
    DeleteRecordsCommand, ListedOffset, MirrorCommand, PartitionSize, ProduceCommand,
    ProduceProtocol, Produced, ProducerDescription,
};
use corelog_runtime::{AcceptedSocket, Instant, remote};
use corelog_telemetry::metrics::{
    ClusterSnapshot, FollowerLags, GroupLags, ShardSnapshot, ShardStats,
};
use corelog_types::{
    ApiError, GroupId, Marker, ProduceHold, TopicPartition, TransactionalId, TransactionalProducer,
};

use crate::connection_limit::ConnectionPermit;
use crate::coordination::transactions::{MarkerFencingToken, TransactionListing};
use crate::fetch::{ForwardedRead, ForwardedReread};
use crate::reports::replica_logs::ReplicaLogs;
use crate::routing::partition_requests::{
    DeleteRecords, Describe, DescribeProducers, ListOffsets, MirrorAppend, OffsetLookup,
};
use crate::routing::split_request::ForwardedPart;
use crate::shard_moves::MoveMessage;
use crate::share::ShareMessage;

#[derive(Debug)]
pub enum ShardMessage {
    Produce {
        part: ForwardedPart<ProduceCommand, Produced>,
        protocol: ProduceProtocol,
        txn_producer: Option<TransactionalProducer>,
    },
    Fetch(Box<ForwardedRead>),
    Reread(Box<ForwardedReread>),
    Share(ShareMessage),
    Move(Box<MoveMessage>),
    ListOffsets(ListOffsets, ForwardedPart<OffsetLookup, ListedOffset>),
    DeleteRecords(DeleteRecords, ForwardedPart<DeleteRecordsCommand, ()>),
    MirrorAppend(MirrorAppend, ForwardedPart<MirrorCommand, Offset>),
    Describe(Describe, ForwardedPart<TopicPartition, PartitionSize>),
    DescribeProducers(
        DescribeProducers,
        ForwardedPart<TopicPartition, Vec<ProducerDescription>>,
    ),
    /// Another broker's call about one of the receiver's replicas.
    ReplicaCall(
        corelog_peer::Request,
        remote::ReplySender<corelog_peer::Reply>,
    ),
    /// A command for a group that the receiver coordinates.
    Group {
        partition: TopicPartition,
        group_id: GroupId,
        /// Boxed, because every queue slot is as large as the largest message.
        command: Box<group::coordinator::Command>,
        reply: remote::ReplySender<Result<group::coordinator::Response, ApiError>>,
    },
    /// Transaction markers for the receiver's partitions. The results are in the same order.
    WriteTxnMarkers {
        /// The coordinator's partition and fencing token, if that partition is replicated.
        fencing_token: Option<(TopicPartition, MarkerFencingToken)>,
        markers: Vec<(TopicPartition, Marker)>,
        reply: remote::ReplySender<Vec<Result<(), ApiError>>>,
    },
    ListGroups {
        reply: remote::ReplySender<Result<Vec<group::coordinator::ListedGroup>, ApiError>>,
    },
    /// Independent commands about a transactional id that the receiver coordinates. The results
    /// are in the same order.
    Transaction {
        coordinator_log: TopicPartition,
        id: TransactionalId,
        commands: Vec<transaction::Command>,
        reply: remote::ReplySender<Vec<Result<transaction::Response, ApiError>>>,
    },
    ListTransactions {
        scope: transaction::ListFilter,
        reply: remote::ReplySender<TransactionListing>,
    },
    ReplicaLogs {
        topics: Arc<BTreeSet<TopicId>>,
        reply: remote::ReplySender<ReplicaLogs>,
    },
    /// From the metadata thread.
    ReportLoad {
        reply: remote::ReplySender<LoadReport>,
    },
    /// To the metadata thread.
    Controller {
        command: command::Command,
        reply: remote::ReplySender<Result<command::Outcome, ControllerError>>,
    },
    /// To the metadata thread.
    ReportNode {
        node: BrokerId,
        with_details: bool,
        reply: remote::ReplySender<Result<NodeReport, ControllerError>>,
    },
    /// To the metadata thread.
    ViewAutomation {
        query: AutomationQuery,
        reply: remote::ReplySender<Result<AutomationView, ControllerError>>,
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
    /// To the metadata thread: the sender has fully applied the image at `offset`.
    Applied {
        offset: i64,
    },
    /// From the metadata thread: a health probe for its heartbeats. Disk I/O may take up to
    /// `max_wait`.
    HealthProbe {
        /// The part of `max_wait` that is due to the other brokers' slow disks.
        disk_allowance: Duration,
        max_wait: Duration,
        hold: ProduceHold,
        reply: remote::ReplySender<crate::ShardHealth>,
    },
    /// From the metadata thread: no metadata beyond `offset` was committed at time `at`.
    QuorumConfirmed {
        at: Instant,
        offset: i64,
    },
    /// From the metadata thread: up to `until`, this broker may lose its leaderships without
    /// learning of it.
    FaultReported {
        until: Instant,
        asks_to_be_fenced: bool,
    },
    MigrateConnection(MigratedConnection),
    /// From the HTTP thread to the metadata thread, for `/metrics` and `/health`.
    ClusterSnapshot {
        reply: remote::ReplySender<ClusterSnapshot>,
    },
    /// From the HTTP thread, for `/metrics` and `/health`.
    Snapshot {
        reply: remote::ReplySender<ShardSnapshot>,
    },
    /// From the HTTP thread, for `/metrics`.
    Stats {
        reply: remote::ReplySender<ShardStats>,
    },
    /// From the HTTP thread, for `/metrics`.
    FollowerLags {
        reply: remote::ReplySender<FollowerLags>,
    },
    /// From the HTTP thread, for `/metrics`. Returns at most `max` partitions of each kind of group.
    GroupLags {
        max: usize,
        reply: remote::ReplySender<GroupLags>,
    },
    Stop {
        phase: StopPhase,
        done: StopReply,
    },
}

/// The wire protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    Native,
    Kafka,
}

/// A connection that is migrating to the shard that will serve it.
#[derive(Debug)]
pub struct MigratedConnection {
    pub listener_kind: ListenerKind,
    pub socket: AcceptedSocket,
    /// What the accepting shard read from the socket, a Hello included.
    pub bytes_read: BytesMut,
    /// Counts it against the broker's connection limit.
    pub permit: ConnectionPermit,
    /// `None` until it has logged in.
    pub state: Option<ConnectionState>,
}

/// What a listener needs to resume an established connection.
pub type ConnectionState = Box<dyn Any + Send>;

/// The phases of a controlled shutdown. Every shard finishes a phase before any starts the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopPhase {
    /// The metadata thread transfers this broker's leaderships. Then the shards redirect their acks=0
    /// producers.
    Leaders,
    /// Stop accepting, notify the connections, complete their requests and close them.
    Connections,
    /// Close the partitions, write the logs out and checkpoint them. The metadata thread has the broker fenced.
    Logs,
    /// Exit the thread. The metadata thread closes its log first.
    Exit,
}

/// Reports that a thread has finished a shutdown phase, with any error.
pub type StopReply = remote::ReplySender<Result<(), String>>;
