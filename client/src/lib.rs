//! Corelog's native protocol client: producer, consumers and admin client.
//!
//! # Example
//!
//! This program creates a topic, produces a thousand orders for ten customers, and bills them in a
//! consumer group. Start a broker (`corelog-broker --data-dir /tmp/corelog`), then run
//! `cargo run -p corelog-client --example guide -- 127.0.0.1:9190`.
//!
//! ```no_run
#![doc = include_str!("../examples/guide.rs")]
//! ```
//!
//! Records are sent and fetched on the caller's tokio runtime. Only the heartbeats and commits of
//! group members, and a share consumer's requests, have a thread of their own. Each client is built from a [`ClientConfig`] with
//! Kafka's key names. The constructor rejects unknown, out-of-range and conflicting settings by
//! name.
//!
//! # Producing
//!
//! [`Producer::send`] copies a record into its partition's batch and returns a [`Delivery`], a
//! future for the acknowledgement. It waits only for `buffer.memory` or topic metadata, for up to
//! `max.block.ms`.
//!
//! - **Partitioning.** An explicit partition wins. Otherwise the key is hashed as in Kafka's Java
//!   client, and records without a key follow `partitioner`. librdkafka hashes differently by
//!   default: see [`Producer`].
//! - **Ordering.** A partition's records are written in `send` order, across reconnects, broker
//!   restarts and retries. This requires `enable.idempotence` (the default) or
//!   `max.in.flight.requests.per.connection=1`.
//! - **Idempotence.** With `enable.idempotence`, a retried batch is written once: the broker tracks
//!   each producer's last five requests per partition. Calling `send` twice writes twice.
//! - **Durability.** With `acks=all` (the default), the topic's `durability` applies: an
//!   acknowledged record survives a power loss with `sync`, and a process crash with `written`.
//! - **Failure.** A delivery fails after `delivery.timeout.ms`, or on a fatal broker error. After a
//!   timeout, the record may or may not have been written.
//!
//! # Consuming
//!
//! A [`GroupConsumer`] shares its topics' partitions with the other members of its `group.id`. The
//! group coordinator assigns them (KIP-848), and members keep consuming their retained partitions
//! during a rebalance. A partition's next owner resumes from the committed offset.
//!
//! [`GroupConsumer::run_until`] calls an async handler for many records at a time, in order for
//! each key or partition, and commits only what has been handled. With workers of your own, mark
//! records through a [`Progress`]. See [`GroupConsumer`] for plain polling and for exactly-once
//! processing.
//!
//! A [`ShareConsumer`] runs the same kind of handler for the jobs of a queue, which need no order.
//! A [`Consumer`] reads manually assigned partitions, without a group.
//!
//! Records share the memory of their batch. [`GroupConsumer::poll_batches`] returns whole batches
//! undecoded.
//!
//! # Transactions
//!
//! Records that a producer with a `transactional.id` sends between [`Producer::begin`] and
//! [`Producer::commit`], to any partitions, are atomic for consumers with
//! `isolation.level=read_committed`. Other consumers see every record immediately, including
//! aborted ones. A committed transaction survives a power loss, regardless of its topics'
//! `durability`.
//!
//! | goal | use | example |
//! |---|---|---|
//! | no loss or duplicates from producer retries | a plain [`Producer`]; no transaction is needed | `produce` |
//! | write several records atomically | [`Producer::begin`], [`commit`](Producer::commit), [`abort`](Producer::abort) | `transfers` |
//! | consume, transform and produce exactly once | [`Transform`] | `transform` |
//! | the same with aggregation, or custom commit points | a loop with [`Producer::commit_offsets`] and [`GroupConsumer::rewind`] | `exactly_once_by_hand` |
//! | exactly-once results in a database | no transaction: store the offsets in that database, see [`GroupConsumer`] | |
//!
//! - **Cost.** A transaction of any size waits for three sequential fsyncs on the broker. For
//!   throughput, commit about every 100 ms, not after each record. A producer has one transaction
//!   at a time.
//! - **Open transactions block consumers.** A `read_committed` consumer stops at the first record
//!   of an open transaction, even if other producers have written after it, for up to
//!   `transaction.timeout.ms`.
//! - **One producer per id.** A new producer fences the previous owner of its `transactional.id`,
//!   and aborts that producer's open transaction.
//!
//! [`TransactionError::remedy`] tells how to recover from an error:
//!
//! | remedy | when | action |
//! |---|---|---|
//! | [`Abort`](Remedy::Abort) | a record was not written, the transaction timed out, or input partitions were reassigned | abort, rewind the consumer, and redo the work |
//! | [`Discard`](Remedy::Discard) | a record is too large or invalid, or access is denied | abort, and do not resend that record |
//! | [`Commit`](Remedy::Commit) | an earlier `commit` has not completed | call `commit` |
//! | [`GoOn`](Remedy::GoOn) | `abort` found the transaction committed | begin the next one |
//! | [`Retry`](Remedy::Retry) | no response within `delivery.timeout.ms`; a commit may have succeeded | repeat the call |
//! | [`GiveUp`](Remedy::GiveUp) | the producer is fenced, or a call was invalid in its state | stop |
//!
//! # Errors
//!
//! Each operation has its own error type. `is_retriable()` tells whether the same call may succeed
//! later, as after a broker restart, leader change or rebalance. The client first retries
//! internally, backing off from `retry.backoff.ms` to `retry.backoff.max.ms`, until a timeout:
//!
//! | operation | timeout |
//! |---|---|
//! | delivering a record, from `send` to the acknowledgement | `delivery.timeout.ms` |
//! | waiting for buffer memory, topic metadata or a producer id | `max.block.ms` |
//! | each step of committing or aborting a transaction | `delivery.timeout.ms` |
//! | everything else: offset commits, offset lookups, admin calls | `default.api.timeout.ms` |
//! | a single request | `request.timeout.ms`, plus up to five minutes while a quota delays it |
//!
//! # Monitoring
//!
//! [`Producer::metrics`] and [`GroupConsumer::metrics`] send no request. The latter has the lag.
//!
//! A handler or a transform's function runs in the `tracing` span `process`, which has its record's
//! `topic`, `partition` and `offset`. At the debug level, each client's background tasks have a span
//! too: `producer`, `consumer`, `group_member` or `share_consumer`.
//!
//! The client reports stalls as `tracing` events with the target `corelog_client::trouble`. It logs
//! a warning when it cannot connect to a broker, or when a partition, group or producer has had
//! retriable errors for two seconds, and an info event on recovery. Each stall is logged once,
//! regardless of retries. `corelog produce` and `corelog consume` print these events.
//!
//! # Throughput and latency
//!
//! | goal | tuning |
//! |---|---|
//! | higher throughput | `batch.size` of 1 MiB, `linger.ms` of 5 or more; await deliveries later, in bulk with [`Deliveries`] |
//! | lower latency | `linger.ms=0`; the topic's `durability=written`, if a power loss may drop the latest records |
//! | fewer bytes | `compression.type=lz4` or `zstd` |
//! | larger reads | `max.partition.fetch.bytes`, `max.poll.records`, [`GroupConsumer::poll_batches`] |
//!
//! The client connects directly to the broker shard that owns each partition, so records need no
//! cross-core hop.
//!
//! # Clusters
//!
//! One reachable address in `bootstrap.servers` is enough; list several to tolerate an outage. A
//! dead or unresponsive broker stalls its own partitions, and the groups and transactional ids that
//! it coordinates. Consumers continue with the other partitions, and records without a key are sent
//! to those. Records bound to that broker wait for up to `delivery.timeout.ms`, and occupy
//! `buffer.memory` meanwhile.
//!
//! # Security
//!
//! [`ClientConfig`] lists the settings of TLS and SASL; TLS needs the cargo feature `tls`.
//! Connections re-authenticate before their session ends (KIP-368). After a rejected certificate, a
//! failed log-in or a missing ACL, the call, delivery or poll fails with the cause. A consumer that
//! is polled on tries again after a backoff.
//!
//! # Where to look
//!
//! | for | see |
//! |---|---|
//! | settings | [`ClientConfig`], [`Producer`], [`Consumer`], [`GroupConsumer`], [`ShareConsumer`], [`Transform`] |
//! | producing and checking deliveries | the example `produce` |
//! | rebalance callbacks | [`RebalanceListener`], the example `consume_in_a_group` |
//! | a queue | [`ShareConsumer`], the example `share_worker` |
//! | per-key state with manual commits | the example `keyed_processing` |
//! | topics, partitions, configs, groups, offsets, brokers, voters | [`Admin`] |
//!
//! # Internals
//!
//! The layers, top down: `transform`; `producer` and `admin`; `group` and `share`; `consumer`; `leaders` and
//! `coordinator` (request routing); `cluster` (metadata and the connection pool); `connection` (one
//! socket: framing, pipelining, subscriptions). No layer depends on one above it.
#![warn(missing_docs)]

// An `async fn` is compiled in every crate that awaits it, with all that it awaits or spawns. So
// whatever connects, looks up metadata or starts a task returns a `BoxFuture`, and is compiled once,
// here. The usual paths of `send` and `poll` are not boxed.

mod admin;
pub mod assignors;
mod background;
mod backoff;
mod cluster;
mod config;
mod connection;
mod consumer;
mod coordinator;
mod delete_records;
mod error;
mod group;
mod handler;
mod leaders;
mod metadata;
mod offsets;
mod owning;
mod producer;
mod record;
mod requests;
pub mod security;
mod share;
mod stalls;
mod transform;

pub use admin::{
    Admin, AutomationPlan, AutomationStatus, BalanceMove, BalanceStatus, BrokerInfo,
    BrokerStanding, ClientTraffic, ClusterDescription, ClusterSpace, ClusterStatus, ConfigChange,
    ConfigDescription, ConfigEntry, ConfigResource, ConfigResourceKind, ConfigSource, ConfigType,
    ControllerAction, CreatedTopic, DeleteUntil, Disk, DiskForecast, Drain, DroppedRemoteLog,
    Election, ElectionKind, FetchedBatches, GroupDescription, GroupKind, GroupMember,
    GroupStandbys, GroupState, GrowingPartition, GrowingTopic, HistogramBucket, ListedGroup,
    ListedShareGroup, ListedTransaction, Metric, MetricHistogram, Mirror, MirrorAppend,
    MirrorAppended, MirrorReversal, MorePartitions, MoveResult, NewMirror, NewTopic,
    NodeDescription, NodeSetting, NodeTrouble, OffsetQuery, PartitionDamage, PartitionDescription,
    PartitionReplicas, PinChange, PinnedPartitions, ProduceWait, ProducerDescription, Quarantine,
    QuorumMember, Reassignment, RegisteredBroker, RemoteLogs, RemotePartition, ReplicaLog,
    ReplicaShard, Replicas, RestoreTopic, ShardDescription, ShardMove, ShardTraffic,
    ShareGroupDescription, SharePartitionOffset, TieredTopic, TopicDescription, TopicListing,
    TopicOnDisk, TopicReplicas, TopicSelector, TopicTraffic, TransactionDescription,
    TransactionFilter, UnmetRule,
};
// For corelog-streams.
#[doc(hidden)]
pub use config::ConfigReader;
pub use config::{AutoOffsetReset, ClientConfig, FetchMode, Partitioner, parse_iso_duration};
// For the `corelog` command.
#[doc(hidden)]
pub use connection::{KafkaConnection, KafkaConnector, KafkaResponse};
pub use consumer::{
    Consumer, ConsumerBatch, ConsumerMetrics, ConsumerRecords, PartitionMetrics, SeekTo,
};
pub use error::{
    AdminError, ConfigError, ConnectError, ConnectionError, ConsumeError, GroupError, ProduceError,
    Remedy, RequestError, RunError, TransactionError, TransformError,
};
pub use group::{
    CommittedOffset, Concurrency, GroupConsumer, GroupOffsets, Listening, PendingCommit, Progress,
    Rebalance, RebalanceListener,
};
pub use metadata::PartitionInfo;
pub use offsets::ListedOffset;
pub use owning::{Content, OwningRecord, RecordToSend};
pub use producer::{
    Deliveries, Delivery, DeliveryLatency, Producer, ProducerMetrics, SettledRecords,
};
pub use record::{
    ConsumerRecord, Header, ProducerRecord, RecordHeader, RecordMetadata, TopicPartition,
};
pub use share::{NotAccepted, ShareConsumer};
pub use transform::{Output, Transform};

pub use corelog_protocol::{
    Acks, BrokerId, Compression, Durability, ErrorCode, IsolationLevel, LeaderEpoch, Offset,
    PartitionIndex, ProducerEpoch, ProducerId, Sequence, ShardId, Timestamp, TopicId,
    TransactionState, nearest_name,
    record::{Headers, Record},
};

/// Caps a caller's timeout, because adding `Duration::MAX` to an `Instant` panics.
const TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(30 * 365 * 86_400);
