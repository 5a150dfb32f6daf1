//! Retries of idempotent producers. A duplicate is never appended again, and is acknowledged with
//! its original offsets once the original is durable.

use std::time::Duration;

use bytes::Bytes;
use corelog_config::{ByteSize, TopicConfig};
use corelog_protocol::record::{BatchBuilder, ProducerStamp, split_batches};
use corelog_protocol::{
    Acks, Compression, Durability, ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, Sequence,
    Timestamp,
};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{now, sleep};

use super::{Rig, config, fetch, produce_bytes, simulate};
use crate::partition::{
    Batches, Origin, ProduceCommand, ProduceOutcome, ProduceProtocol, SubmittedProduce,
};

/// A batch of producer 5 at this epoch and sequence.
fn stamped(epoch: i16, sequence: i32, records: i32, value_bytes: usize) -> Bytes {
    let stamp = ProducerStamp {
        id: ProducerId::new(5),
        epoch: ProducerEpoch::new(epoch),
        base_sequence: Sequence::new(sequence),
        transactional: false,
    };
    batch_of(Some(stamp), records, value_bytes)
}

fn batch_of(stamp: Option<ProducerStamp>, records: i32, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    let value = vec![b'x'; value_bytes];
    for _ in 0..records {
        let timestamp = Timestamp::new(corelog_runtime::unix_millis());
        builder.append(timestamp, None, Some(&value), &[]).unwrap();
    }
    builder.finish(stamp)
}

fn retriable(sequence: i32, records: i32) -> ProduceCommand {
    produce_bytes(stamped(0, sequence, records, 10))
}

/// First and last offset of what was produced.
fn offsets(outcome: &ProduceOutcome) -> (i64, i64) {
    let produced = outcome.result.as_ref().unwrap();
    (produced.base_offset.get(), produced.last_offset.get())
}

fn log_end(rig: &Rig) -> i64 {
    rig.partition.inner.log.log_end_offset().get()
}

fn produce_through_kafka(rig: &Rig, command: ProduceCommand) -> SubmittedProduce {
    let protocol = ProduceProtocol::Kafka {
        validates_compressed: true,
    };
    rig.partition
        .produce_batches(command.map(Batches::Received), Origin::Client, protocol)
}

#[test]
fn a_batch_behind_one_that_found_the_disk_full_gets_the_same_error() {
    simulate("sync", |rig| async move {
        let send =
            |sequence| produce_through_kafka(&rig, produce_bytes(stamped(0, sequence, 1, 100_000)));
        send(0).await.result.unwrap();
        rig.disk.leave_room(Some(0));
        let mut refused = 1;
        while send(refused).await.result.is_ok() {
            refused += 1;
        }
        for pipelined in [send(refused), send(refused + 1)] {
            assert_eq!(pipelined.await.error_code(), ErrorCode::KafkaStorageError);
        }
        assert_eq!(log_end(&rig), i64::from(refused));
    });
}

#[test]
fn a_batch_behind_one_that_timed_out_times_out_too_but_not_for_ever() {
    simulate("sync", |rig| async move {
        let send = |command| produce_through_kafka(&rig, command);
        send(retriable(0, 1)).await.result.unwrap();
        let late = ProduceCommand {
            deadline: now(),
            ..retriable(1, 1)
        };
        sleep(Duration::from_millis(1)).await;
        assert_eq!(send(late).await.error_code(), ErrorCode::RequestTimedOut);
        let mut errors = Vec::new();
        for _ in 0..3 {
            errors.push(send(retriable(2, 1)).await.error_code());
            sleep(Duration::from_secs(3)).await;
        }
        let (retry, gap) = (
            ErrorCode::RequestTimedOut,
            ErrorCode::OutOfOrderSequenceNumber,
        );
        assert_eq!(errors, [retry, retry, gap]);
        assert_eq!(log_end(&rig), 1);
    });
}

#[test]
fn a_batch_behind_one_that_timed_out_times_out_too_after_a_long_stall() {
    simulate("memory", |rig| async move {
        let send = |sequence, seconds| {
            let command = ProduceCommand {
                deadline: now() + Duration::from_secs(seconds),
                ..produce_bytes(stamped(0, sequence, 1, 100_000))
            };
            produce_through_kafka(&rig, command)
        };
        send(0, 1).await.result.unwrap();
        rig.disk.stall();
        let mut refused = 1;
        while send(refused, 1).await.result.is_ok() {
            refused += 1;
        }
        let pipelined = send(refused + 1, 60);
        sleep(Duration::from_secs(20)).await;
        rig.disk.resume();
        assert_eq!(pipelined.await.error_code(), ErrorCode::RequestTimedOut);
        assert_eq!(log_end(&rig), i64::from(refused));
    });
}

#[test]
fn a_new_producers_second_batch_does_not_overtake_its_refused_first() {
    simulate("sync", |rig| async move {
        let send = |command| produce_through_kafka(&rig, command);
        for _ in 0..2 {
            let late = ProduceCommand {
                deadline: now(),
                ..retriable(0, 1)
            };
            sleep(Duration::from_millis(1)).await;
            assert_eq!(send(late).await.error_code(), ErrorCode::RequestTimedOut);
            assert!(send(retriable(1, 1)).await.error_code().is_retriable());
        }
        assert_eq!(offsets(&send(retriable(0, 1)).await), (0, 0));
        assert_eq!(offsets(&send(retriable(1, 1)).await), (1, 1));
    });
}

/// The first batch was refused before the only replica became leader.
#[test]
fn an_unknown_producer_starts_above_zero_only_on_a_retry() {
    simulate("sync", |rig| async move {
        let send = |sequence| produce_through_kafka(&rig, retriable(sequence, 1));
        assert_eq!(send(7).await.error_code(), ErrorCode::NotEnoughReplicas);
        assert_eq!(offsets(&send(7).await), (0, 0));
    });
}

/// On `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka would bump its epoch and might duplicate records.
#[test]
fn the_pipelined_batches_of_an_unknown_producer_get_a_retriable_error() {
    simulate("sync", |rig| async move {
        let send = |sequence| produce_through_kafka(&rig, retriable(sequence, 1));
        for sequence in [7, 8, 9, 8] {
            let code = send(sequence).await.error_code();
            assert_eq!(code, ErrorCode::NotEnoughReplicas);
        }
        for (offset, sequence) in (0..).zip(7..10) {
            assert_eq!(offsets(&send(sequence).await), (offset, offset));
        }
    });
}

#[test]
fn an_unknown_producer_that_never_retries_a_refused_batch_goes_on_without_it() {
    simulate("sync", |rig| async move {
        let send = |sequence| produce_through_kafka(&rig, retriable(sequence, 1));
        assert_eq!(send(7).await.error_code(), ErrorCode::NotEnoughReplicas);
        let began = now();
        while let Err(refusal) = send(8).await.result {
            assert_eq!(refusal.code, ErrorCode::NotEnoughReplicas);
            assert!(began.elapsed() < Duration::from_secs(60));
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(log_end(&rig), 1);
    });
}

/// As after their topic was recreated. They are more than a partition remembers.
#[test]
fn a_thousand_unknown_producers_get_through_with_one_retry() {
    simulate("sync", |rig| async move {
        let mut waiting: Vec<i64> = (0..1000).collect();
        for _ in 0..2 {
            for id in std::mem::take(&mut waiting) {
                let stamp = ProducerStamp {
                    id: ProducerId::new(id),
                    epoch: ProducerEpoch::ZERO,
                    base_sequence: Sequence::new(7),
                    transactional: false,
                };
                let command = produce_bytes(batch_of(Some(stamp), 1, 10));
                if produce_through_kafka(&rig, command).await.result.is_err() {
                    waiting.push(id);
                }
            }
        }
        assert_eq!(log_end(&rig), 1000);
    });
}

/// The first batch is refused in the log, or in the mailbox behind another producer's.
#[test]
fn a_new_producers_second_batch_does_not_overtake_however_late_it_comes() {
    for is_queued in [false, true] {
        simulate("memory", |rig| async move {
            let send = |batch| {
                let command = ProduceCommand {
                    deadline: now() + Duration::from_secs(1),
                    ..produce_bytes(batch)
                };
                produce_through_kafka(&rig, command)
            };
            let other = || send(batch_of(None, 1, 100_000));
            match is_queued {
                true => rig.disk.stall(),
                false => rig.disk.leave_room(Some(0)),
            }
            while other().await.result.is_ok() {}
            let ahead = is_queued.then(other);
            let first = send(stamped(0, 0, 1, 100_000)).await;
            assert!(first.error_code().is_retriable());
            drop(ahead);
            rig.disk.resume();
            rig.disk.leave_room(None);
            sleep(Duration::from_secs(60)).await;

            let end = log_end(&rig);
            let second = send(stamped(0, 1, 1, 10)).await;
            assert_eq!(second.error_code(), ErrorCode::NotEnoughReplicas);
            for sequence in [0, 1] {
                let outcome = send(stamped(0, sequence, 1, 10)).await;
                assert_eq!(offsets(&outcome).0, end + i64::from(sequence));
            }
        });
    }
}

#[test]
fn a_retry_of_a_batch_that_is_not_durable_yet_waits_for_it() {
    simulate("sync", |rig| async move {
        rig.partition.produce(retriable(0, 2)).await.result.unwrap();
        let syncs = rig.disk.counters().syncs;
        let command = retriable(2, 3);
        let first = rig.partition.produce(command.clone());
        let retry = rig.partition.produce(command.clone());
        // The first request may be abandoned: the retry gets its own response.
        drop(first);
        let outcome = retry.await;
        assert_eq!(offsets(&outcome), (2, 4));
        assert!(
            rig.disk.counters().syncs > syncs,
            "answered before the sync"
        );
        let synced = rig.partition.inner.log.end_offset_at(Durability::Sync);
        assert_eq!(synced.get(), 5);
        assert_eq!(log_end(&rig), 5, "one copy");
        assert_eq!(rig.metrics.produce_retries.get(), 1);
        assert_eq!(rig.metrics.produce_records.get(), 5);
    });
}

/// Deduplication must work although the stored bytes differ from those sent.
#[test]
fn a_retry_of_batches_that_were_recompressed_gets_a_response_and_not_appended() {
    simulate("sync", |rig| async move {
        let explicit = [("compression.type", "zstd"), ("durability", "sync")];
        let explicit = explicit.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = TopicConfig::default().with_explicit(&explicit.into());
        rig.partition.update(LeaderEpoch::new(3), &config.unwrap());
        let first = stamped(0, 0, 2, 500);
        let both = [&first[..], &stamped(0, 2, 3, 500)].concat();
        let outcome = rig.partition.produce(produce_bytes(first.clone())).await;
        assert_eq!(offsets(&outcome), (0, 1));
        // First a partial duplicate, then a complete one.
        for _ in 0..2 {
            let outcome = rig
                .partition
                .produce(produce_bytes(both.clone().into()))
                .await;
            assert_eq!(offsets(&outcome), (0, 4));
            assert_eq!(log_end(&rig), 5);
        }
        let read = rig.partition.fetch(fetch(0, Duration::ZERO)).await;
        let fetched = read.result.unwrap().data;
        let data: Vec<&[u8]> = fetched.slices().collect();
        let data = data.concat();
        let batches = split_batches(&data).map(|batch| batch.unwrap().compression());
        assert!(batches.eq([Some(Compression::Zstd); 2]));
    });
}

#[test]
fn a_retry_of_a_durable_batch_gets_a_response_at_once() {
    simulate("sync", |rig| async move {
        let command = retriable(0, 2);
        rig.partition.produce(command.clone()).await.result.unwrap();
        rig.partition.produce(retriable(2, 1)).await.result.unwrap();
        let before = rig.disk.counters();
        let outcome = rig.partition.produce(command).await;
        assert_eq!(offsets(&outcome), (0, 1));
        assert_eq!(rig.disk.counters(), before, "nothing was written");
        assert_eq!(log_end(&rig), 3);
    });
}

#[test]
fn when_the_log_fails_a_waiting_retry_is_rejected_as_the_first_attempt_is() {
    simulate("sync", |rig| async move {
        // From here on every fsync fails.
        rig.disk.set_fault_hook(|operation, _| {
            (operation == Operation::SyncData).then_some(Fault::Device)
        });
        let command = retriable(0, 2);
        let first = rig.partition.produce(command.clone());
        let retry = rig.partition.produce(command.clone());
        for outcome in [first.await, retry.await] {
            assert_eq!(outcome.error_code(), ErrorCode::KafkaStorageError);
        }
        let late = rig.partition.produce(command).await;
        assert_eq!(late.error_code(), ErrorCode::KafkaStorageError);
    });
}

#[test]
fn a_retry_waits_for_the_durability_of_the_topic_as_it_is_then() {
    simulate("memory", |rig| async move {
        let command = retriable(0, 2);
        rig.partition.produce(command.clone()).await.result.unwrap();
        let synced = || {
            rig.partition
                .inner
                .log
                .end_offset_at(Durability::Sync)
                .get()
        };
        rig.partition.update(LeaderEpoch::new(3), &config("sync"));
        let outcome = rig.partition.produce(command).await;
        assert_eq!(offsets(&outcome), (0, 1));
        assert_eq!(synced(), 2);
    });
}

#[test]
fn without_acks_a_retry_gets_a_response_before_it_is_durable() {
    simulate("sync", |rig| async move {
        let command = ProduceCommand {
            acks: Acks::None,
            ..retriable(0, 2)
        };
        rig.partition.produce(command.clone()).await.result.unwrap();
        let outcome = rig.partition.produce(command).await;
        assert_eq!(offsets(&outcome), (0, 1));
        assert_eq!(log_end(&rig), 2);
    });
}

#[test]
fn gaps_and_epochs_that_are_over_are_rejected_and_the_next_batch_is_taken() {
    simulate("sync", |rig| async move {
        rig.partition.produce(retriable(0, 2)).await.result.unwrap();
        let gap = rig.partition.produce(retriable(3, 1)).await;
        assert_eq!(gap.error_code(), ErrorCode::OutOfOrderSequenceNumber);
        let raised = produce_bytes(stamped(1, 0, 1, 10));
        rig.partition.produce(raised).await.result.unwrap();
        let over = rig.partition.produce(retriable(2, 1)).await;
        assert_eq!(over.error_code(), ErrorCode::InvalidProducerEpoch);
        let next = rig.partition.produce(produce_bytes(stamped(1, 1, 1, 10)));
        assert_eq!(offsets(&next.await), (3, 3));
    });
}

/// The response to a retry carries the original log append time.
#[test]
fn a_retry_gets_a_response_with_the_time_of_the_first_append() {
    simulate("sync", |rig| async move {
        let config = TopicConfig {
            message_timestamp_type: corelog_protocol::TimestampType::LogAppendTime,
            ..config("sync")
        };
        rig.partition.update(LeaderEpoch::new(3), &config);
        let command = retriable(0, 1);
        let first = rig.partition.produce(command.clone()).await.result.unwrap();
        assert!(first.log_append_time.is_some());
        sleep(Duration::from_millis(50)).await;
        assert_eq!(rig.partition.produce(command).await.result, Ok(first));
    });
}

/// The disk fills up after the first of three batches. Once there is space, the retry appends the
/// other two, and its response covers all three.
#[test]
fn what_a_full_disk_cut_short_is_completed_by_its_retry() {
    simulate("sync", |rig| async move {
        let config = TopicConfig {
            segment_bytes: ByteSize::mib(1),
            max_message_bytes: ByteSize::kib(800),
            ..config("sync")
        };
        rig.partition.update(LeaderEpoch::new(3), &config);
        let batches = [(0, 2), (2, 1), (3, 1)]
            .map(|(sequence, records)| stamped(0, sequence, records, 700_000 / records as usize));
        let command = produce_bytes(Bytes::from(batches.concat()));
        let mut segments = 0;
        rig.disk.set_fault_hook(move |operation, path| {
            let is_segment = path.extension().is_some_and(|it| it == "log");
            segments += usize::from(operation == Operation::Allocate && is_segment);
            (operation == Operation::Allocate && is_segment && segments > 1)
                .then_some(Fault::NoSpace)
        });
        let rejected = rig.partition.produce(command.clone()).await;
        assert_eq!(rejected.error_code(), ErrorCode::KafkaStorageError);
        assert_eq!(log_end(&rig), 2, "the first batch is there");
        rig.disk.clear_faults();
        let outcome = rig.partition.produce(command.clone()).await;
        assert_eq!(offsets(&outcome), (0, 3));
        assert_eq!(log_end(&rig), 4);
        let again = rig.partition.produce(command).await;
        assert_eq!(offsets(&again), (0, 3));
        assert_eq!(log_end(&rig), 4);
        let read = rig.partition.fetch(fetch(0, Duration::ZERO)).await;
        assert!(!read.result.unwrap().data.is_empty());
    });
}
