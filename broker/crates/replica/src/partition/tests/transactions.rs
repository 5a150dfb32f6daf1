//! Transactions in one partition. The tests act as the shard and the coordinator.

use corelog_metadata::MirrorEpochs;
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::{ProducerStamp, coordinator_batch};
use corelog_protocol::{ProducerEpoch, ProducerId, Sequence, TransactionOutcome};
use corelog_types::{
    ApiError, Marker, ProducerIdAndEpoch, TransactionVersion, TransactionalId,
    TransactionalProducer,
};

use super::*;
use crate::partition::{
    Batches, MirrorCommand, Origin, ProduceProtocol, SubmittedProduce, TransactionContext,
    Verification, VerificationQueue, next_offset,
};

const LONG: Duration = Duration::from_secs(10);

fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(epoch),
    }
}

fn one_record(producer: ProducerIdAndEpoch, sequence: i32, transactional: bool) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 128);
    let timestamp = Timestamp::new(corelog_runtime::unix_millis());
    builder.append(timestamp, None, Some(b"x"), &[]).unwrap();
    builder.finish(Some(ProducerStamp {
        id: producer.id,
        epoch: producer.epoch,
        base_sequence: Sequence::new(sequence),
        transactional,
    }))
}

/// A partition and its verification queue.
struct TransactionFixture {
    rig: Rig,
    verification_queue: Rc<VerificationQueue>,
}

impl TransactionFixture {
    fn submit(&self, command: ProduceCommand) -> SubmittedProduce {
        self.submit_by(TransactionVersion::V2, command)
    }

    fn submit_by(
        &self,
        transaction_version: TransactionVersion,
        command: ProduceCommand,
    ) -> SubmittedProduce {
        let context = TransactionContext {
            txn_producer: TransactionalProducer {
                transactional_id: TransactionalId::try_from("id").unwrap(),
                transaction_version,
                accepted_at: now(),
            },
            verification_queue: Rc::clone(&self.verification_queue),
        };
        let origin = Origin::Transaction(Box::new(context));
        (self.rig.partition).produce_batches(
            command.map(Batches::from),
            origin,
            ProduceProtocol::Native,
        )
    }

    fn send(&self, producer: ProducerIdAndEpoch, sequence: i32) -> SubmittedProduce {
        self.submit(produce_bytes(one_record(producer, sequence, true)))
    }

    async fn request(&self) -> Verification {
        let mut asked = self.verification_queue.take().await;
        assert_eq!(asked.len(), 1);
        asked.remove(0)
    }

    /// Opens a transaction with one record, and returns its offset.
    async fn open(&self, producer: ProducerIdAndEpoch) -> i64 {
        let sent = self.send(producer, 0);
        self.request().await.respond(&Ok(()));
        offset(sent).await
    }

    fn end(&self, producer: ProducerIdAndEpoch, outcome: TransactionOutcome) -> SubmittedProduce {
        self.rig.partition.end_transaction(Marker {
            producer,
            epoch_after: ProducerEpoch::new(producer.epoch.get() + 1),
            outcome,
            coordinator_epoch: Some(LeaderEpoch::ZERO),
            leader_epoch: None,
        })
    }

    fn last_stable_offset(&self) -> i64 {
        self.rig.partition.offsets().last_stable_offset.get()
    }

    fn read_committed(&self, from: i64, wait: Duration) -> corelog_runtime::Task<FetchOutcome> {
        let partition = Rc::clone(&self.rig.partition);
        let command = FetchCommand {
            isolation: IsolationLevel::ReadCommitted,
            ..fetch(from, wait)
        };
        spawn(async move { partition.fetch(command).await })
    }
}

async fn offset(sent: SubmittedProduce) -> i64 {
    sent.await.result.unwrap().base_offset.get()
}

/// Runs a test at every durability.
fn simulate_asking<Fut: Future<Output = ()>>(test: impl Fn(TransactionFixture) -> Fut) {
    for durability in ["memory", "written", "sync"] {
        simulate(durability, |rig| {
            let verification_queue = Rc::default();
            test(TransactionFixture {
                rig,
                verification_queue,
            })
        });
    }
}

#[test]
fn batches_wait_for_their_verification_in_order_and_others_pass() {
    simulate_asking(|it| async move {
        let waiting = [0, 1].map(|sequence| it.send(producer(1, 0), sequence));
        let request = it.request().await;
        assert_eq!(offset(it.rig.partition.produce(produce(1))).await, 0);
        request.respond(&Ok(()));
        let later = it.send(producer(1, 0), 2);
        for (sent, expected) in waiting.into_iter().chain([later]).zip(1..) {
            assert_eq!(offset(sent).await, expected);
        }
        assert!(
            timeout(LONG, it.verification_queue.take()).await.is_err(),
            "one question is enough"
        );
    });
}

#[test]
fn batches_that_wait_count_for_the_mailbox_and_keep_their_deadlines() {
    simulate_asking(|it| async move {
        let waiting: Vec<_> = (0..MAILBOX as i32)
            .map(|n| it.send(producer(1, 0), n))
            .collect();
        let _pending = it.request().await;
        sleep(LONG).await;
        let backpressure = it.rig.partition.backpressure().unwrap();
        for sent in waiting {
            assert_eq!(sent.await.error_code(), ErrorCode::RequestTimedOut);
        }
        backpressure.wait_for_capacity().await;
        assert_eq!(it.rig.high_watermark(), 0);
    });
}

#[test]
fn a_coordinator_s_rejection_reaches_all_that_waited_as_clients_expect_it() {
    simulate_asking(|it| async move {
        for (coordinator_error, expected) in [
            (ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
            (
                ErrorCode::CoordinatorNotAvailable,
                ErrorCode::NotEnoughReplicas,
            ),
            (ErrorCode::InvalidTxnState, ErrorCode::InvalidTxnState),
        ] {
            let waiting = [0, 1].map(|sequence| it.send(producer(1, 0), sequence));
            it.request()
                .await
                .respond(&Err(ApiError::new(coordinator_error, "no")));
            for sent in waiting {
                assert_eq!(sent.await.error_code(), expected);
            }
        }
        assert_eq!(it.rig.high_watermark(), 0);
    });
}

#[test]
fn a_second_batch_does_not_take_the_place_of_a_first_that_was_sent_away() {
    simulate_asking(|it| async move {
        for (id, transaction_version) in [(1, TransactionVersion::V1), (2, TransactionVersion::V2)]
        {
            let send = |sequence| {
                it.submit_by(
                    transaction_version,
                    produce_bytes(one_record(producer(id, 0), sequence, true)),
                )
            };
            let first = send(0);
            let loading = ApiError::new(ErrorCode::CoordinatorNotAvailable, "loading");
            it.request().await.respond(&Err(loading));
            assert_eq!(first.await.error_code(), ErrorCode::NotEnoughReplicas);
            let second = send(1);
            it.request().await.respond(&Ok(()));
            assert_eq!(
                second.await.error_code(),
                ErrorCode::OutOfOrderSequenceNumber
            );
            assert_eq!(offset(send(0)).await + 1, offset(send(1)).await);
        }
    });
}

/// The coordinator verifies the transaction and then aborts it, and the marker overtakes the
/// response. The batch would open a hanging transaction.
#[test]
fn a_response_from_before_the_marker_admits_no_batch() {
    simulate_asking(|it| async move {
        let sent = it.send(producer(1, 0), 0);
        let before = it.request().await;
        it.end(producer(1, 0), TransactionOutcome::Abort)
            .await
            .result
            .unwrap();
        before.respond(&Ok(()));
        let fenced = ApiError::new(ErrorCode::ProducerFenced, "over");
        it.request().await.respond(&Err(fenced));
        assert_eq!(sent.await.error_code(), ErrorCode::InvalidProducerEpoch);
        assert_eq!(it.rig.high_watermark(), 0);
    });
}

#[test]
fn a_marker_sent_twice_ends_only_its_own_transaction() {
    simulate_asking(|it| async move {
        let (first, second) = (producer(1, 0), producer(1, 1));
        it.open(first).await;
        let written = it.end(first, TransactionOutcome::Commit);
        // The duplicate appends nothing, but still waits for the original's fsync.
        it.end(first, TransactionOutcome::Commit)
            .await
            .result
            .unwrap();
        assert_eq!(it.last_stable_offset(), 2);
        assert_eq!(offset(written).await, 1);
        assert_eq!(it.open(second).await, 2);
        it.end(first, TransactionOutcome::Commit)
            .await
            .result
            .unwrap();
        assert_eq!((it.last_stable_offset(), it.rig.high_watermark()), (2, 3));
        assert_eq!(
            it.send(first, 1).await.error_code(),
            ErrorCode::InvalidProducerEpoch
        );
    });
}

#[test]
fn what_belongs_to_a_transaction_is_acknowledged_when_it_is_flushed() {
    simulate_asking(|it| async move {
        let flushed = || {
            it.rig
                .partition
                .inner
                .log
                .end_offset_at(Durability::Sync)
                .get()
        };
        let sent = it.send(producer(1, 0), 0);
        let retry = it.send(producer(1, 0), 0);
        it.request().await.respond(&Ok(()));
        assert_eq!((offset(retry).await, flushed()), (0, 1));
        assert_eq!(offset(sent).await, 0);
        let marker = it.end(producer(1, 0), TransactionOutcome::Commit);
        assert_eq!((offset(marker).await, flushed()), (1, 2));
    });
}

#[test]
fn committed_readers_wait_for_the_end_and_learn_what_was_aborted() {
    simulate_asking(|it| async move {
        let (aborted, committed) = (producer(1, 0), producer(2, 0));
        it.open(aborted).await;
        it.open(committed).await;
        let began = now();
        let (reader, early) = (it.read_committed(0, LONG), it.read_committed(1, LONG));
        it.end(committed, TransactionOutcome::Commit)
            .await
            .result
            .unwrap();
        let nothing = it.read_committed(2, Duration::ZERO).await;
        assert!(nothing.result.unwrap().data.is_empty());
        assert_eq!(it.last_stable_offset(), 0);
        it.end(aborted, TransactionOutcome::Abort)
            .await
            .result
            .unwrap();
        let expected = [AbortedTransaction {
            producer_id: aborted.id,
            first_offset: Offset::ZERO,
        }];
        for reader in [reader, early] {
            let fetched = reader.await.result.unwrap();
            assert_eq!(next_offset(&fetched.data), Some(Offset::new(4)));
            assert_eq!(fetched.aborted, expected);
        }
        assert!(now() - began < LONG, "they were woken");
        let uncommitted = it.rig.partition.fetch(fetch(0, Duration::ZERO)).await;
        assert_eq!(uncommitted.result.unwrap().aborted, []);
    });
}

#[test]
fn batches_that_cannot_be_a_part_of_a_transaction_are_rejected() {
    simulate_asking(|it| async move {
        let (one, partition) = (producer(1, 0), &it.rig.partition);
        let unnamed = partition.produce(produce_bytes(one_record(one, 0, true)));
        assert_eq!(unnamed.await.error_code(), ErrorCode::InvalidTxnState);
        let unacknowledged = it.submit(ProduceCommand {
            acks: Acks::None,
            ..produce_bytes(one_record(one, 0, true))
        });
        assert_eq!(
            unacknowledged.await.error_code(),
            ErrorCode::InvalidRequiredAcks
        );
        let mixed = [one_record(one, 0, true), batch(1, 1)].concat();
        let mixed = it.submit(produce_bytes(mixed.into()));
        assert_eq!(mixed.await.error_code(), ErrorCode::InvalidRecord);

        it.open(one).await;
        let outside = partition.produce(produce_bytes(one_record(one, 1, false)));
        assert_eq!(outside.await.error_code(), ErrorCode::InvalidTxnState);
        // The previous epoch's transaction never got a marker.
        let behind_a_hanging_one = it.send(producer(1, 1), 0);
        it.request().await.respond(&Ok(()));
        assert_eq!(
            behind_a_hanging_one.await.error_code(),
            ErrorCode::InvalidTxnState
        );
        assert_eq!(it.rig.high_watermark(), 1);
    });
}

#[test]
fn only_a_coordinator_writes_without_sequences_and_only_for_verified_producers() {
    simulate_asking(|it| async move {
        let (one, partition) = (producer(1, 0), &it.rig.partition);
        let offsets = || produce_bytes(coordinator_batch(&batch(1, 1), one.id, one.epoch));
        let early = partition.produce_as_coordinator(offsets());
        assert_eq!(early.await.error_code(), ErrorCode::InvalidTxnState);
        it.open(one).await;
        assert_eq!(
            it.submit(offsets()).await.error_code(),
            ErrorCode::InvalidRecord
        );
        assert_eq!(offset(partition.produce_as_coordinator(offsets())).await, 1);
    });
}

#[test]
fn retention_passes_an_open_transaction_only_while_the_disk_is_full() {
    simulate("sync", |rig| async move {
        let verification_queue = Rc::default();
        let it = TransactionFixture {
            rig,
            verification_queue,
        };
        let partition = &it.rig.partition;
        let config = TopicConfig {
            retention_ms: Some(Duration::from_secs(1)),
            ..config("sync")
        };
        partition.update(LeaderEpoch::new(3), &config);
        it.open(producer(1, 0)).await;
        assert_eq!(offset(partition.produce(produce(1))).await, 1);
        sleep(LONG).await;
        let log_start = async || {
            partition.enforce_retention().await.unwrap();
            partition.inner.log.log_start_offset().get()
        };
        assert_eq!(log_start().await, 0);
        it.rig.disk.leave_room(Some(0));
        assert_eq!(log_start().await, 2);
        assert_eq!(it.last_stable_offset(), 2);
    });
}

#[test]
fn a_mirrors_transaction_is_neither_hanging_nor_ended_until_the_promotion() {
    simulate_asking(|it| async move {
        let (partition, source) = (&it.rig.partition, producer(1, 0));
        let assign = |promoted| {
            let epochs = MirrorEpochs {
                first: LeaderEpoch::new(100),
                promoted,
            };
            let assignment = Assignment {
                mirror: Some(epochs),
                ..Assignment::alone(epochs.lowest_current())
            };
            partition.assign(
                &assignment,
                &config(&partition.offsets().durability.to_string()),
            );
        };
        assign(None);
        let copied = partition.append_to_mirror(MirrorCommand {
            topic_partition: ID,
            expected_end: Offset::ZERO,
            source_start: Offset::ZERO,
            source_end: Offset::new(1),
            batches: one_record(source, 0, true),
            deadline: now() + LONG,
        });
        copied.await.result.unwrap();
        for (promoted, idle, stable) in [(None, 0, 0), (Some(LeaderEpoch::new(101)), 1, 2)] {
            assign(promoted);
            assert_eq!(partition.transactions_idle_since(i64::MAX).len(), idle);
            it.end(source, TransactionOutcome::Abort)
                .await
                .result
                .unwrap();
            assert_eq!(it.last_stable_offset(), stable);
        }
    });
}
