//! A partition with its task and a real log, on a simulated machine.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_config::TopicConfig;
use corelog_log::{
    JournalOptions, KnownTopics, LogConfig, LogOptions, MemoryWait, ShardLog, recover,
};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{
    Acks, Compression, Durability, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex,
    ShardId, Timestamp, TopicId,
};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{
    BufferPool, SimulatedDisk, Simulator, Storage, now, sleep, spawn, timeout, yield_now,
};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::TopicPartition;

use super::mailbox::MAILBOX_BYTES;
use super::{Assignment, FetchCommand, FetchOutcome, Partition, ProduceCommand};

mod compacted;
mod fetch_handles;
mod replicated;
mod retries;
mod roles;
mod transactions;

const ID: TopicPartition = TopicPartition {
    topic_id: TopicId::from_bytes([7; 16]),
    partition: PartitionIndex::new(0),
};
const MAILBOX: usize = 4;

/// One partition, led at epoch 3.
struct Rig {
    partition: Rc<Partition>,
    log: ShardLog,
    disk: SimulatedDisk,
    metrics: Rc<ShardMetrics>,
}

impl Rig {
    async fn new(disk: SimulatedDisk, durability: &str) -> Self {
        let storage = Storage::simulated(disk.clone());
        let recovered = recover(&storage, &KnownTopics::default()).await.unwrap();
        let options = LogOptions {
            journal: JournalOptions {
                file_bytes: 4 << 20,
                files: 2,
                ..JournalOptions::default()
            },
            ..LogOptions::default()
        };
        let pool = BufferPool::new(64 << 20);
        let shard = ShardId::new(0);
        let log = ShardLog::start_alone(storage, pool, options, shard, recovered.generation)
            .await
            .unwrap();
        let config = config(durability);
        let partition_log = log
            .load_log(ID, "topic-0", LogConfig::from(&config), None)
            .await
            .unwrap();
        let metrics = Rc::new(ShardMetrics::default());
        let partition = Partition::open(
            &Assignment::alone(LeaderEpoch::new(3)),
            &config,
            partition_log,
            log.clone(),
            Rc::clone(&metrics),
            MAILBOX,
        );
        Self {
            partition: Rc::new(partition),
            log,
            disk,
            metrics,
        }
    }

    fn high_watermark(&self) -> i64 {
        self.partition.offsets().high_watermark.get()
    }

    /// Spawns a fetch for at least one byte, and runs it until it is waiting.
    async fn delayed_fetch(
        &self,
        offset: i64,
        wait: Duration,
    ) -> corelog_runtime::Task<FetchOutcome> {
        let partition = Rc::clone(&self.partition);
        let task = spawn(async move { partition.fetch(fetch(offset, wait)).await });
        yield_now().await;
        task
    }
}

impl Partition {
    /// Changes the epoch or configuration of a single-replica partition.
    fn update(&self, leader_epoch: LeaderEpoch, config: &TopicConfig) {
        self.assign(&Assignment::alone(leader_epoch), config);
    }
}

fn config(durability: &str) -> TopicConfig {
    let explicit = BTreeMap::from([("durability".to_owned(), durability.to_owned())]);
    TopicConfig::default().with_explicit(&explicit).unwrap()
}

fn batch(records: usize, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    let value = vec![b'x'; value_bytes];
    let timestamp = Timestamp::new(corelog_runtime::unix_millis());
    for _ in 0..records {
        builder.append(timestamp, None, Some(&value), &[]).unwrap();
    }
    builder.finish(None)
}

fn produce(records: usize) -> ProduceCommand {
    produce_bytes(batch(records, 10))
}

fn produce_bytes(batches: Bytes) -> ProduceCommand {
    ProduceCommand {
        topic_partition: ID,
        leader_epoch: None,
        acks: Acks::All,
        batches,
        deadline: now() + Duration::from_secs(30),
    }
}

fn fetch(offset: i64, wait: Duration) -> FetchCommand {
    FetchCommand {
        topic_partition: ID,
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: Offset::new(offset),
        max_bytes: 1 << 20,
        may_exceed: true,
        min_bytes: 1,
        deadline: now() + wait,
        isolation: IsolationLevel::ReadUncommitted,
        room: MemoryWait::Awaited,
    }
}

/// Runs a test on several schedules of tasks and I/O.
fn simulate<Fut: Future<Output = ()>>(durability: &'static str, test: impl Fn(Rig) -> Fut) {
    for seed in 0..20 {
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        simulator.run(async { test(Rig::new(disk, durability).await).await });
    }
}

#[test]
fn produces_get_their_offsets_in_the_order_of_the_calls() {
    simulate("sync", |rig| async move {
        let produces: Vec<_> = (1..=10)
            .map(|n| rig.partition.produce(produce(n)))
            .collect();
        let mut expected = 0;
        for (n, pending) in (1..=10).zip(produces) {
            let outcome = pending.await;
            let produced = outcome.result.unwrap();
            assert_eq!(produced.base_offset.get(), expected);
            expected += n;
            assert_eq!(produced.last_offset.get(), expected - 1);
            let offsets = outcome.marks.unwrap();
            assert!(offsets.high_watermark > produced.last_offset);
            assert_eq!(offsets.leader_epoch, LeaderEpoch::new(3));
        }
        assert_eq!(rig.metrics.produce_requests.get(), 10);
        assert_eq!(rig.metrics.produce_records.get(), 55);
    });
}

#[test]
fn a_waiting_fetch_gets_what_is_produced_and_not_before_it_is_durable() {
    simulate("sync", |rig| async move {
        let reader = rig.delayed_fetch(0, Duration::from_secs(60)).await;
        let syncs = rig.disk.counters().syncs;
        let pending = rig.partition.produce(produce(3));
        let outcome = reader.await;
        assert!(rig.disk.counters().syncs > syncs, "read before the sync");
        let fetched = outcome.result.unwrap();
        assert_eq!(fetched.data.len(), batch(3, 10).len());
        assert_eq!(outcome.marks.unwrap().high_watermark.get(), 3);
        assert!(pending.await.result.is_ok());
    });
}

#[test]
fn a_fetch_without_new_records_ends_at_its_deadline() {
    simulate("sync", |rig| async move {
        let before = now();
        let outcome = rig
            .partition
            .fetch(fetch(0, Duration::from_millis(500)))
            .await;
        assert!(outcome.result.unwrap().data.is_empty());
        let waited = now() - before;
        assert!(
            (Duration::from_millis(500)..Duration::from_millis(510)).contains(&waited),
            "{waited:?}"
        );
    });
}

#[test]
fn an_earlier_deadline_is_kept_beside_a_later_one() {
    simulate("sync", |rig| async move {
        let late = rig.delayed_fetch(0, Duration::from_secs(60)).await;
        let before = now();
        let early = rig.partition.fetch(fetch(0, Duration::from_millis(100)));
        assert!(early.await.result.unwrap().data.is_empty());
        assert!(now() - before < Duration::from_millis(110));
        drop(late);
    });
}

#[test]
fn min_bytes_counts_what_was_readable_before_the_wait() {
    simulate("sync", |rig| async move {
        let one = batch(1, 10).len();
        rig.partition.produce(produce(1)).await.result.unwrap();
        let partition = Rc::clone(&rig.partition);
        let reader = spawn(async move {
            let command = FetchCommand {
                min_bytes: 2 * one,
                ..fetch(0, Duration::from_secs(60))
            };
            partition.fetch(command).await
        });
        yield_now().await;
        let before = now();
        rig.partition.produce(produce(1)).await.result.unwrap();
        let fetched = reader.await.result.unwrap();
        assert_eq!(fetched.data.len(), 2 * one);
        assert!(
            now() - before < Duration::from_secs(1),
            "it did not wait on"
        );
    });
}

/// A group catches up with `fetch.min.bytes` just below the fetch size limit, and the next batch
/// does not fit. The fetch must not wait, since the records are already there.
#[test]
fn a_fetch_does_not_wait_for_what_would_not_fit() {
    simulate("sync", |rig| async move {
        let one = batch(1, 10).len();
        for _ in 0..3 {
            rig.partition.produce(produce(1)).await.result.unwrap();
        }
        let before = now();
        let command = |may_exceed, max_bytes, min_bytes| FetchCommand {
            may_exceed,
            max_bytes,
            min_bytes,
            ..fetch(0, Duration::from_secs(60))
        };
        let fetched = rig
            .partition
            .fetch(command(true, 2 * one - 1, one + 1))
            .await;
        assert_eq!(fetched.result.unwrap().data.len(), one);
        let fetched = rig.partition.fetch(command(true, 1, 1)).await;
        assert_eq!(
            fetched.result.unwrap().data.len(),
            one,
            "nobody would get past it"
        );
        let fetched = rig.partition.fetch(command(false, one - 1, 0)).await;
        assert!(fetched.result.unwrap().data.is_empty());
        assert!(now() - before < Duration::from_secs(1), "it did not wait");
    });
}

#[test]
fn a_full_mailbox_applies_backpressure_until_it_drains() {
    simulate("sync", |rig| async move {
        // The first waits for disk space, outside the mailbox.
        for _ in 0..=MAILBOX {
            assert!(rig.partition.backpressure().is_none());
            drop(rig.partition.produce(produce(1)));
        }
        assert!(rig.partition.backpressure().is_some(), "at its bound");
        let one_more = rig.partition.produce(produce(1));
        rig.partition
            .backpressure()
            .unwrap()
            .wait_for_capacity()
            .await;
        assert!(rig.partition.backpressure().is_none());
        assert_eq!(one_more.await.result.unwrap().base_offset.get(), 5);
    });
}

#[test]
fn a_produce_is_appended_at_once_unless_an_earlier_one_waits() {
    simulate("written", |rig| async move {
        let log_end = || rig.partition.inner.log.log_end_offset().get();
        rig.partition.produce(produce(1)).await.result.unwrap();
        let at_once = rig.partition.produce(produce(1));
        assert_eq!(log_end(), 2);

        // More than the segment has allocated.
        let waiting = rig.partition.produce(produce_bytes(batch(1, 200_000)));
        let behind = rig.partition.produce(produce(1));
        assert_eq!(log_end(), 2);
        for (offset, submitted) in (1..).zip([at_once, waiting, behind]) {
            assert_eq!(submitted.await.result.unwrap().base_offset.get(), offset);
        }
    });
}

#[test]
fn few_large_requests_fill_a_mailbox_too() {
    simulate("written", |rig| async move {
        let large = batch(1, 1 << 20);
        let mut config = config("written");
        config.max_message_bytes = corelog_config::ByteSize::mib(16);
        rig.partition.update(LeaderEpoch::new(3), &config);
        let first = rig.partition.produce(produce_bytes(large.clone()));
        assert!(rig.partition.backpressure().is_none());
        let huge = rig
            .partition
            .produce(produce_bytes(batch(1, MAILBOX_BYTES)));
        rig.partition
            .backpressure()
            .unwrap()
            .wait_for_capacity()
            .await;
        assert!(first.await.result.is_ok());
        assert!(huge.await.result.is_ok());
    });
}

#[test]
fn deletion_completes_all_waiters() {
    simulate("sync", |rig| async move {
        let reader = rig.delayed_fetch(0, Duration::from_secs(60)).await;
        let produces = [
            rig.partition.produce(produce(1)),
            rig.partition.produce(produce(1)),
        ];
        rig.partition.forget_deleted();
        rig.log.delete_partition(ID).await.unwrap();
        assert_eq!(
            reader.await.error_code(),
            ErrorCode::UnknownTopicOrPartition
        );
        for pending in produces {
            assert_eq!(
                pending.await.error_code(),
                ErrorCode::UnknownTopicOrPartition
            );
        }
        let late = rig.partition.produce(produce(1)).await;
        assert_eq!(late.error_code(), ErrorCode::UnknownTopicOrPartition);
        let read = rig.partition.fetch(fetch(0, Duration::ZERO)).await;
        assert_eq!(read.error_code(), ErrorCode::UnknownTopicOrPartition);
    });
}

/// Raising the durability also applies to a produce that is already pending.
#[test]
fn a_produce_that_waits_gets_a_response_at_the_new_durability() {
    simulate("memory", |rig| async move {
        rig.partition.produce(produce(5)).await.result.unwrap();
        let pending = rig.partition.produce(produce(1));
        rig.partition.update(LeaderEpoch::new(3), &config("sync"));
        let outcome = pending.await;
        assert!(outcome.result.is_ok());
        assert_eq!(outcome.marks.unwrap().durability, Durability::Sync);
        assert_eq!(rig.high_watermark(), 6);
        let synced = rig.partition.inner.log.end_offset_at(Durability::Sync);
        assert_eq!(synced.get(), 6, "and so is everything before it");
    });
}

/// After a failed fsync, produces get the error instead of an acknowledgement, and committed
/// records stay readable.
#[test]
fn after_a_failed_flush_produces_are_rejected_and_reads_go_on() {
    simulate("sync", |rig| async move {
        rig.partition.produce(produce(2)).await.result.unwrap();
        rig.disk.set_fault_hook(|operation, _| {
            (operation == Operation::SyncData).then_some(Fault::Device)
        });
        let rejected = rig.partition.produce(produce(1)).await.result.unwrap_err();
        assert_eq!(rejected.code, ErrorCode::KafkaStorageError);
        assert!(rejected.message.contains("sync"), "{}", rejected.message);
        let later = rig.partition.produce(produce(1)).await;
        assert_eq!(later.error_code(), ErrorCode::KafkaStorageError);
        assert_eq!(rig.high_watermark(), 2);
        let read = rig.partition.fetch(fetch(0, Duration::ZERO)).await;
        assert_eq!(read.result.unwrap().data.len(), batch(2, 10).len());
        let waiting = rig.partition.fetch(fetch(2, Duration::from_millis(50)));
        assert!(waiting.await.result.unwrap().data.is_empty());
    });
}

#[test]
fn closing_completes_what_was_taken_and_rejects_what_comes() {
    simulate("sync", |rig| async move {
        let reader = rig.delayed_fetch(0, Duration::from_secs(60)).await;
        let produces: Vec<_> = (0..3).map(|_| rig.partition.produce(produce(1))).collect();
        rig.partition.close().await;
        for pending in produces {
            assert!(pending.await.result.is_ok());
        }
        drop(reader.await);
        let late = rig.partition.produce(produce(1)).await;
        assert_eq!(late.error_code(), ErrorCode::NotLeaderOrFollower);
        rig.log.close().await.unwrap();
    });
}

#[test]
fn a_produce_past_its_deadline_is_not_appended() {
    simulate("sync", |rig| async move {
        let command = ProduceCommand {
            deadline: now(),
            ..produce(1)
        };
        let outcome = rig.partition.produce(command).await;
        assert_eq!(outcome.error_code(), ErrorCode::RequestTimedOut);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(rig.high_watermark(), 0);
    });
}

#[test]
fn a_produce_that_waits_to_be_recompressed_until_its_deadline_is_not_appended() {
    simulate("sync", |rig| async move {
        let explicit = BTreeMap::from([("compression.type".to_owned(), "zstd".to_owned())]);
        let config = TopicConfig::default().with_explicit(&explicit).unwrap();
        rig.partition.update(LeaderEpoch::new(3), &config);
        let others = rig.log.acquire_rewrite_permit().await;
        let outcome = rig.partition.produce(produce(1)).await;
        assert_eq!(outcome.error_code(), ErrorCode::RequestTimedOut);
        drop(others);
        let next = rig.partition.produce(produce(1)).await;
        assert_eq!(next.result.unwrap().base_offset, Offset::ZERO);
    });
}
