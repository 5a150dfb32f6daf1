//! Corelog's client: write records to topics, read them in groups, and administer brokers, over the native protocol.
//!
//! # A whole program
//!
//! It makes a topic, sends a thousand orders of ten customers, and bills them as a member of a group. Start a broker
//! (`corelog-broker --data-dir /tmp/corelog`), and run it with
//! `cargo run -p corelog-client --example guide -- 127.0.0.1:9190`.
//!
//! ```no_run
#![doc = include_str!("../examples/guide.rs")]
//! ```
//!
//! Everything runs on the caller's tokio runtime, and every type is built from a [`ClientConfig`] of Kafka's setting names. A
//! setting that is unknown, out of range, or contradicts another one is an error of the constructor that names it.
//!
//! # Writing
//!
//! [`Producer::send`] copies a record into the batch of its partition and returns a [`Delivery`], the acknowledgement to come.
//! It waits only while `buffer.memory` is full or the topic is unknown, for up to `max.block.ms`.
//!
//! - **Where a record goes.** To the partition it names; else to that of its key, the same that Kafka's Java clients choose;
//!   else where a batch is being filled (`partitioner`). Clients on librdkafka choose others unless they are told: see
//!   [`Producer`].
//! - **Order.** Records of one partition are written in the order of the calls of `send`, also when connections break, brokers
//!   restart and batches are sent again. That holds with `enable.idempotence` (the default), and without it with
//!   `max.in.flight.requests.per.connection=1`.
//! - **Once.** With `enable.idempotence` a batch that is sent again is written once: the broker knows what the last five requests
//!   of each producer brought for a partition. A program that calls `send` twice writes twice.
//! - **Durable.** With `acks=all` (the default) an acknowledged record survives what the topic's `durability` says: at
//!   `sync` a power cut, at `written` the end of the broker's process.
//! - **Failure.** A delivery fails when no acknowledgement came within `delivery.timeout.ms`, or the broker refused for good.
//!   After a time-out nobody knows whether the record was written.
//!
//! # Reading
//!
//! A [`GroupConsumer`] shares the partitions of its topics with the other members of its `group.id`. The coordinator, a core of
//! a broker, decides who reads what (KIP-848); members that keep a partition read on during a rebalance. What was processed is
//! committed, by itself or by hand, and another member goes on from there: see [`GroupConsumer`] for what is lost, what is
//! repeated, and how a program that stores its offsets with its results counts each record exactly once.
//!
//! A [`Consumer`] reads partitions that the program names, without a group.
//!
//! A record borrows from the batch it came in; [`GroupConsumer::poll_batches`] hands out whole batches undecoded.
//!
//! # Transactions
//!
//! What a producer with a `transactional.id` sends between [`Producer::begin`] and [`Producer::commit`], to any partitions, is
//! seen whole or not at all by readers with `isolation.level=read_committed`. Other readers see every record at once, aborted
//! ones too. A committed transaction survives a power cut, whatever `durability` its topics have.
//!
//! | to have | use | example |
//! |---|---|---|
//! | no record lost or doubled by the producer's retries | a plain [`Producer`]: no transaction is needed | `produce` |
//! | several records that count together | [`Producer::begin`], [`commit`](Producer::commit), [`abort`](Producer::abort) | `transfers` |
//! | records made of other records, each exactly once | [`Transform`] | `transform` |
//! | the same where one output stands for many records, or the program decides when to commit | a loop with [`Producer::commit_offsets`] and [`GroupConsumer::rewind`] | `exactly_once_by_hand` |
//! | results in a database, each exactly once | no transaction: keep the offsets in that database, see [`GroupConsumer`] | |
//!
//! - **Cost.** A transaction waits for three flushes of the broker's disk in a row, however large it is. For throughput, commit
//!   about every 100 ms and not after each record. A producer has one transaction at a time.
//! - **Open transactions hold readers back.** A reader of committed records stops at the first record of one, also where others
//!   have written behind it. That lasts for at most `transaction.timeout.ms`.
//! - **One producer for each id.** A new producer fences the one that had its `transactional.id`, and aborts what that has open.
//!
//! [`TransactionError::remedy`] says what to do after an error:
//!
//! | remedy | when | the program |
//! |---|---|---|
//! | [`Abort`](Remedy::Abort) | a record was not written, the transaction timed out, its partitions went to another member | aborts, rewinds its consumer, and does the work again |
//! | [`Discard`](Remedy::Discard) | a record can never be written: it is too large, or invalid | aborts, and does not send that record again |
//! | [`Commit`](Remedy::Commit) | an earlier call of `commit` has not ended | calls `commit` |
//! | [`GoOn`](Remedy::GoOn) | `abort` found the transaction committed | begins the next one |
//! | [`Retry`](Remedy::Retry) | no answer within `delivery.timeout.ms`; a commit may have happened | makes the same call again |
//! | [`GiveUp`](Remedy::GiveUp) | the producer is fenced, or a call was out of turn | ends |
//!
//! # Errors
//!
//! Each operation has its own error type. `is_retriable()` tells whether the same call may succeed later without a change by
//! the program: a broker restarts, a partition changes its leader, a group rebalances. Until then the client itself tries
//! again, with pauses from `retry.backoff.ms` to `retry.backoff.max.ms`, for a bounded time:
//!
//! | what | tries for |
//! |---|---|
//! | sending a record, from `send` to the acknowledgement | `delivery.timeout.ms` |
//! | room in the buffer, a topic's metadata, a producer's id | `max.block.ms` |
//! | each step of committing or aborting a transaction | `delivery.timeout.ms` |
//! | everything else: a group's commits, offsets, administration | `default.api.timeout.ms` |
//! | one request on one connection | `request.timeout.ms` |
//!
//! # Standing still
//!
//! What a client waits for it tells as `tracing` events of the target `corelog_client::trouble`, in whole sentences: a
//! warning when no broker can be connected to, or when one has refused a partition, a group or a producer for two seconds,
//! and an info when it goes on. Each is told once, however often it is tried again. `corelog produce` and
//! `corelog consume` print them.
//!
//! # Throughput and latency
//!
//! | to have | set |
//! |---|---|
//! | more records a second | `batch.size` to 1 MiB, `linger.ms` to 5 or more, several records in flight: await deliveries later, and many of them by [`Deliveries`] |
//! | less waiting for a record | `linger.ms=0`; the topic's `durability=written`, if a power cut may take the last moment |
//! | fewer bytes | `compression.type=lz4` or `zstd` |
//! | larger reads | `max.partition.fetch.bytes`, `max.poll.records`, [`GroupConsumer::poll_batches`] |
//!
//! The client knows which core of which broker owns a partition and keeps one connection to each core that it needs, so that a
//! record reaches its owner without a hop.
//!
//! # Several brokers
//!
//! One address in `bootstrap.servers` that answers is enough; name several, so that there is one while a broker is away. A broker
//! that is dead or silent holds up its own partitions, and the groups and transactional ids that it coordinates. Readers go on with
//! the other partitions, and records without a key go to those. Records that must go to it wait for `delivery.timeout.ms`, and take
//! their part of `buffer.memory` meanwhile.
//!
//! # Where to look
//!
//! | for | see |
//! |---|---|
//! | settings of connections, producers, readers, members, transforms | [`ClientConfig`], [`Producer`], [`Consumer`], [`GroupConsumer`], [`Transform`] |
//! | sending, and what became of it | the example `produce` |
//! | hearing which partitions come and go | [`RebalanceListener`], the example `consume_in_a_group` |
//! | state per key, committed by hand | the example `keyed_processing` |
//! | topics, partitions, settings, groups, offsets, brokers, voters | [`Admin`] |
//!
//! # Inside
//!
//! The layers, top down: `transform`; `producer` and `admin`; `group`; `consumer`; `leaders` and `coordinator` (who answers for
//! a partition, and for a group or a transactional id); `cluster` (metadata, a connection per broker and shard); `connection`
//! (one socket: frames, pipelining, subscriptions). Nothing below knows anything above.
#![warn(missing_docs)]

mod admin;
pub mod assignors;
mod backoff;
mod cluster;
mod config;
mod connection;
mod consumer;
mod coordinator;
mod delete_records;
mod error;
mod group;
mod leaders;
mod metadata;
mod offsets;
mod owning;
mod producer;
mod record;
mod requests;
mod transform;
mod troubles;

pub use admin::{
    Admin, BrokerInfo, BrokerStanding, ClusterDescription, ClusterStatus, ConfigChange,
    ConfigDescription, ConfigEntry, ConfigResource, ConfigResourceKind, ConfigSource, ConfigType,
    CreatedTopic, DeleteUntil, Disk, Drain, Election, ElectionKind, GroupDescription, GroupKind,
    GroupMember, GroupState, ListedGroup, ListedTransaction, MorePartitions, MoveResult, NewTopic,
    OffsetQuery, PartitionDamage, PartitionDescription, PartitionReplicas, ProducerDescription,
    Quarantine, QuorumMember, Reassignment, RegisteredBroker, ReplicaLog, Replicas,
    TopicDescription, TopicListing, TopicReplicas, TopicSelector, TransactionDescription,
    TransactionFilter,
};
pub use config::{AutoOffsetReset, ClientConfig, FetchMode, Partitioner, parse_iso_duration};
pub use consumer::{Consumer, ConsumerBatch, ConsumerRecords, SeekTo};
pub use error::{
    AdminError, ConfigError, ConnectError, ConnectionError, ConsumeError, GroupError, ProduceError,
    Remedy, RequestError, TransactionError, TransformError,
};
pub use group::{
    CommittedOffset, GroupConsumer, GroupOffsets, Listening, PendingCommit, Rebalance,
    RebalanceListener,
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
pub use transform::{Output, Transform};

pub use corelog_protocol::{
    Acks, BrokerId, Compression, Durability, ErrorCode, IsolationLevel, LeaderEpoch, Offset,
    PartitionIndex, ProducerEpoch, ProducerId, Sequence, ShardId, Timestamp, TopicId,
    TransactionState, nearest_name,
    record::{Headers, Record},
};
