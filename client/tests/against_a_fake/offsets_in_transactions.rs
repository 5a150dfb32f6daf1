//! A group's offsets in a transaction, by hand and under `Transform`, while its coordinator moves partitions about.

use std::future::pending;
use std::time::Duration;

use corelog_client::{
    ClientConfig, ErrorCode, GroupConsumer, GroupError, GroupOffsets, Offset, PartitionIndex,
    Producer, ProducerRecord, Remedy, TopicPartition, TransactionError, Transform, TransformError,
};
use corelog_protocol::TransactionOutcome::{Abort, Commit};

use crate::fake::FakeBroker;
use crate::transactions::{committed, config, ended};

const TURN: Duration = Duration::from_millis(5);

/// Partition 0 of `orders` holds 0 to 4, and is the member's.
async fn broker() -> FakeBroker {
    let broker = FakeBroker::start(&[("orders", 2), ("bills", 1)]).await;
    fill(&broker, 0..5).await;
    broker.change(|state| state.group.assigned = vec![0]);
    broker
}

async fn fill(broker: &FakeBroker, numbers: std::ops::Range<i32>) {
    let producer = Producer::new(&broker.config().set("linger.ms", 0))
        .await
        .unwrap();
    for number in numbers {
        let record = ProducerRecord::to("orders").partition(PartitionIndex::ZERO);
        producer
            .send(record.value(number.to_string()))
            .await
            .unwrap()
            .await
            .unwrap();
    }
}

fn reading(broker: &FakeBroker) -> ClientConfig {
    (broker.config().set("group.id", "billing"))
        .set("auto.offset.reset", "earliest")
        .set("isolation.level", "read_committed")
        .set("enable.auto.commit", false)
}

async fn member(config: &ClientConfig) -> GroupConsumer {
    let mut consumer = GroupConsumer::new(config).await.unwrap();
    consumer.subscribe(["orders"]).unwrap();
    consumer
}

async fn read(consumer: &mut GroupConsumer, records: usize) -> Vec<i64> {
    let mut read = Vec::new();
    while read.len() < records {
        let records = consumer.poll(TURN).await.unwrap();
        read.extend(records.iter().map(|it| it.offset.get()));
    }
    read
}

/// A member that has read all five, and a transaction with its offsets.
async fn processed(broker: &FakeBroker) -> (GroupConsumer, Producer) {
    let producer = Producer::new(&config(broker)).await.unwrap();
    let mut consumer = member(&reading(broker)).await;
    read(&mut consumer, 5).await;
    producer.begin().unwrap();
    producer.commit_offsets(consumer.offsets()).unwrap();
    (consumer, producer)
}

fn offset(broker: &FakeBroker) -> Option<i64> {
    broker.state().group.committed.get(&0).copied()
}

#[tokio::test]
async fn offsets_are_sent_under_the_epoch_that_the_member_has_by_then_and_only_once() {
    let broker = broker().await;
    let (consumer, producer) = processed(&broker).await;
    broker.change(|state| {
        state.group.epoch += 1;
        state.group.commit_errors = [
            ErrorCode::IllegalGeneration,
            ErrorCode::ConcurrentTransactions,
        ]
        .into();
    });
    producer.commit().await.unwrap();
    assert_eq!(offset(&broker), Some(5));
    producer.begin().unwrap();
    producer.commit_offsets(consumer.offsets()).unwrap();
    producer.commit().await.unwrap();
    assert_eq!(ended(&broker), [Commit]);
}

#[tokio::test]
async fn a_partition_that_went_and_came_back_fails_the_transaction_that_had_read_it() {
    let broker = broker().await;
    let (mut consumer, producer) = processed(&broker).await;
    broker.change(|state| state.group.assigned.clear());
    while !consumer.assignment().is_empty() {
        consumer.poll(TURN).await.unwrap();
    }
    broker.change(|state| state.group.assigned = vec![0]);
    assert_eq!(read(&mut consumer, 5).await, [0, 1, 2, 3, 4]);
    producer.commit_offsets(consumer.offsets()).unwrap();
    let error = producer.commit().await.unwrap_err();
    assert!(
        matches!(&error, TransactionError::OffsetsRefused(why) if matches!(**why, GroupError::NotOwned { .. })),
        "{error}"
    );
    assert_eq!(offset(&broker), None);
}

#[tokio::test]
async fn a_partition_that_was_lost_since_the_poll_is_not_left_out() {
    let broker = broker().await;
    let producer = Producer::new(&config(&broker)).await.unwrap();
    let mut consumer = member(&reading(&broker)).await;
    read(&mut consumer, 5).await;
    broker.change(|state| state.group.heartbeat_errors = [ErrorCode::UnknownMemberId].into());
    // A plain commit of what is owned is refused until the member knows that it owns nothing.
    broker
        .until(|state| state.group.heartbeat_errors.is_empty())
        .await;
    while consumer.commit().await.is_err() {}
    producer.begin().unwrap();
    producer.commit_offsets(consumer.offsets()).unwrap();
    assert_eq!(producer.commit().await.unwrap_err().remedy(), Remedy::Abort);
}

#[tokio::test]
async fn rewind_goes_to_the_committed_offset_or_to_where_the_member_began() {
    let broker = broker().await;
    let producer = Producer::new(&config(&broker)).await.unwrap();
    let mut consumer = member(&reading(&broker).set("auto.offset.reset", "latest")).await;
    let partition = TopicPartition::new("orders", PartitionIndex::ZERO);
    while !matches!(consumer.position(&partition), Ok(Some(_))) {
        consumer.poll(TURN).await.unwrap();
    }
    fill(&broker, 5..8).await;
    assert_eq!(read(&mut consumer, 3).await, [5, 6, 7]);
    consumer.rewind().await.unwrap();
    assert_eq!(read(&mut consumer, 3).await, [5, 6, 7]);
    producer.begin().unwrap();
    let offsets = consumer.offsets_at(&[(partition, Offset::new(7).into())]);
    producer.commit_offsets(offsets).unwrap();
    producer.commit().await.unwrap();
    consumer.rewind().await.unwrap();
    assert_eq!(read(&mut consumer, 1).await, [7]);
}

#[tokio::test]
async fn a_member_that_reads_committed_waits_for_offsets_that_a_transaction_holds() {
    let broker = broker().await;
    broker.change(|state| state.transactions.pending = vec![(0, 3)]);
    let mut consumer = member(&reading(&broker)).await;
    broker
        .until(|state| state.group.unstable_answers >= 2)
        .await;
    broker.change(|state| {
        state
            .group
            .committed
            .extend(state.transactions.pending.drain(..))
    });
    assert_eq!(read(&mut consumer, 2).await, [3, 4]);
}

#[tokio::test]
async fn a_member_reads_committed_from_a_broker_without_transactions() {
    let broker = broker().await;
    broker.change(|state| state.group.has_no_stable_offsets = true);
    assert_eq!(
        read(&mut member(&reading(&broker)).await, 5).await,
        [0, 1, 2, 3, 4]
    );
}

#[tokio::test]
async fn offsets_of_a_consumer_that_would_repeat_records_are_refused_with_the_remedy() {
    let broker = broker().await;
    let producer = Producer::new(&config(&broker)).await.unwrap();
    producer.begin().unwrap();
    for (name, value, remedy) in [
        ("enable.auto.commit", "true", "enable.auto.commit=false"),
        (
            "isolation.level",
            "read_uncommitted",
            "isolation.level=read_committed",
        ),
    ] {
        let consumer = GroupConsumer::new(&reading(&broker).set(name, value))
            .await
            .unwrap();
        let error = producer.commit_offsets(consumer.offsets()).unwrap_err();
        assert!(error.to_string().ends_with(remedy), "{error}");
    }
}

#[tokio::test]
async fn offsets_without_a_member_are_committed_if_their_topic_exists() {
    let broker = broker().await;
    let producer = Producer::new(&config(&broker)).await.unwrap();
    for (topic, expected) in [("ordres", Err(Remedy::Abort)), ("orders", Ok(()))] {
        let at = (
            TopicPartition::new(topic, PartitionIndex::ZERO),
            Offset::new(4).into(),
        );
        producer.begin().unwrap();
        producer
            .commit_offsets(GroupOffsets::without_member("billing", [at]))
            .unwrap();
        assert_eq!(producer.commit().await.map_err(|it| it.remedy()), expected);
        producer.abort().await.unwrap();
    }
    assert_eq!(offset(&broker), Some(4));
}

async fn transform(broker: &FakeBroker, interval_ms: u32) -> Transform {
    let config = (config(broker).set("group.id", "billing"))
        .set("transaction.timeout.ms", 900_000)
        .set("commit.interval.ms", interval_ms);
    Transform::new(&config, ["orders"]).await.unwrap()
}

/// Copies orders to bills, and tells how many it has seen.
async fn bill(
    transform: &mut Transform,
    seen: &tokio::sync::watch::Sender<usize>,
    stop: impl Future<Output = ()>,
) -> Result<(), TransformError> {
    let run = transform.run_until(stop, async |order, output| {
        output
            .send(ProducerRecord::to("bills").value(order.value.unwrap()))
            .await?;
        seen.send_modify(|seen| *seen += 1);
        Ok(())
    });
    run.await
}

async fn bill_all(broker: &FakeBroker, transform: &mut Transform) -> Result<(), TransformError> {
    let done = broker.until(|state| state.group.committed.get(&0) == Some(&5));
    bill(transform, &Default::default(), done).await?;
    assert_eq!(committed(broker, "bills", 0), ["0", "1", "2", "3", "4"]);
    Ok(())
}

#[tokio::test]
async fn a_transform_does_the_work_of_an_aborted_transaction_again() {
    let broker = broker().await;
    let mut transform = transform(&broker, 0).await;
    broker.change(|state| state.transactions.end_errors = [ErrorCode::TransactionAbortable].into());
    bill_all(&broker, &mut transform).await.unwrap();
    assert_eq!(ended(&broker)[0], Abort);
}

#[tokio::test]
async fn a_transform_commits_before_it_gives_a_partition_up() {
    let broker = broker().await;
    let mut transform = transform(&broker, 800_000).await;
    let seen = tokio::sync::watch::Sender::new(0);
    let given_up = async {
        seen.subscribe().wait_for(|seen| *seen == 5).await.unwrap();
        broker.change(|state| state.group.assigned.clear());
        broker
            .until(|state| state.group.events.last().unwrap() == "epoch 1 owns []")
            .await;
        assert_eq!(offset(&broker), Some(5));
    };
    bill(&mut transform, &seen, given_up).await.unwrap();
    assert_eq!(ended(&broker), [Commit]);
}

#[tokio::test]
async fn a_transform_that_is_put_out_of_its_group_aborts_and_joins_again() {
    let broker = broker().await;
    let mut transform = transform(&broker, 800_000).await;
    let seen = tokio::sync::watch::Sender::new(0);
    let seen_twice = async {
        seen.subscribe().wait_for(|seen| *seen == 5).await.unwrap();
        broker.change(|state| state.group.heartbeat_errors = [ErrorCode::FencedMemberEpoch].into());
        seen.subscribe().wait_for(|seen| *seen == 10).await.unwrap();
    };
    bill(&mut transform, &seen, seen_twice).await.unwrap();
    assert_eq!(ended(&broker), [Abort, Commit]);
    assert_eq!(committed(&broker, "bills", 0), ["0", "1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_run_that_fails_or_is_dropped_halfway_leaves_its_records_to_the_next() {
    let broker = broker().await;
    let mut transform = transform(&broker, 100).await;
    for is_dropped in [false, true] {
        let halfway = tokio::sync::Notify::new();
        let run = transform.run_until(pending(), async |order, output| {
            if order.offset.get() == 3 && is_dropped {
                halfway.notify_one();
                pending::<()>().await;
            } else if order.offset.get() == 3 {
                return Err("no such customer".into());
            }
            Ok(output
                .send(ProducerRecord::to("bills").value(order.value.unwrap()))
                .await?)
        });
        tokio::select! {
            ended = run => assert_eq!(
                ended.unwrap_err().to_string(),
                "orders-0: the record at offset 3 was not processed: no such customer"
            ),
            () = halfway.notified() => {}
        }
    }
    bill_all(&broker, &mut transform).await.unwrap();
}

#[tokio::test]
async fn a_partition_that_could_not_be_read_is_tried_again_by_the_next_run() {
    let broker = broker().await;
    broker.change(|state| state.script.damage_reads = true);
    let mut transform = transform(&broker, 0).await;
    let error = bill_all(&broker, &mut transform).await.unwrap_err();
    assert!(error.to_string().contains("is damaged"), "{error}");
    broker.change(|state| state.script.damage_reads = false);
    // What was fetched before the damage was mended may stop one more run.
    if bill_all(&broker, &mut transform).await.is_err() {
        bill_all(&broker, &mut transform).await.unwrap();
    }
}

#[tokio::test]
async fn a_transform_whose_output_is_always_refused_stops() {
    let broker = broker().await;
    let mut transform = transform(&broker, 0).await;
    broker.change(|state| state.script.max_batch_bytes = Some(1));
    let error = bill_all(&broker, &mut transform).await.unwrap_err();
    assert!(
        matches!(error, TransformError::NoProgress { aborts: 10, .. }),
        "{error}"
    );
    assert!(error.to_string().contains("MESSAGE_TOO_LARGE"), "{error}");
    assert_eq!(offset(&broker), None);
}
