//! Transactional offset commits during rebalances.

use std::time::Duration;

use corelog_client::{
    ClientConfig, Consumer, ErrorCode, GroupConsumer, GroupError, GroupOffsets, Offset,
    PartitionIndex, Producer, Remedy, TopicPartition, TransactionError,
};
use corelog_protocol::TransactionOutcome::Commit;

use crate::consuming::partition;
use crate::fake::FakeBroker;
use crate::group_members::{self, POLL_INTERVAL, member};
use crate::producing::{producer_with, write_all};
use crate::transactions::{config, ended};

/// Partition 0 of `orders` holds 0 to 4, and is the member's.
pub(crate) async fn broker() -> FakeBroker {
    let broker = FakeBroker::start(&[("orders", 2), ("bills", 1)]).await;
    fill(&broker, 0..5).await;
    broker.change(|state| state.group.assigned = vec![0]);
    broker
}

async fn fill(broker: &FakeBroker, numbers: std::ops::Range<i32>) {
    let producer = producer_with(broker, &[("linger.ms", "0")]).await;
    for number in numbers {
        write_all(&producer, &[number.to_string()]).await.unwrap();
    }
}

fn reading(broker: &FakeBroker) -> ClientConfig {
    group_members::config(broker).set("isolation.level", "read_committed")
}

async fn read(consumer: &mut GroupConsumer, records: usize) -> Vec<i64> {
    let mut read = Vec::new();
    while read.len() < records {
        let records = consumer.poll(POLL_INTERVAL).await.unwrap();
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

pub(crate) fn offset(broker: &FakeBroker) -> Option<i64> {
    broker.state().group.committed.get(&0).copied()
}

/// Ends the transaction that holds offsets, once a client has asked for them twice in vain.
pub(crate) async fn commit_pending_offsets(broker: &FakeBroker) {
    broker
        .until(|state| state.group.unstable_responses >= 2)
        .await;
    broker.change(|state| {
        state
            .group
            .committed
            .extend(state.transactions.pending.drain(..))
    });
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
async fn tied_offsets_are_sent_even_if_unchanged_until_the_partition_is_released() {
    let broker = broker().await;
    let (mut consumer, producer) = processed(&broker).await;
    producer.commit().await.unwrap();
    let owned = partition(0);
    let other = partition(1);
    let commit = async |consumer: &GroupConsumer, partition: &TopicPartition| {
        let offsets = [(partition.clone(), Offset::new(5).into())];
        producer.begin()?;
        producer.commit_offsets(consumer.offsets_tied_to(&owned, &offsets))?;
        producer.commit().await
    };
    commit(&consumer, &owned).await.unwrap();
    assert_eq!(ended(&broker), [Commit, Commit]);

    broker.change(|state| state.group.assigned.clear());
    while !consumer.must_rebalance().await.unwrap() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    commit(&consumer, &other).await.unwrap();
    assert_eq!(broker.state().group.committed.get(&1), Some(&5));

    consumer.rebalance().await;
    let error = commit(&consumer, &other).await.unwrap_err();
    assert_eq!(error.remedy(), Remedy::Abort, "{error}");
}

#[tokio::test]
async fn a_standalone_consumer_resumes_at_a_committed_offset_and_knows_the_end_while_connected() {
    let mut broker = broker().await;
    let mut consumer = Consumer::new(&broker.config()).await.unwrap();
    let partitions = [partition(0)];
    let (partition, committed) = (&partitions[0], Offset::new(3).into());
    consumer.assign(&partitions).await.unwrap();
    consumer
        .seek_committed(partition, &committed)
        .await
        .unwrap();
    assert_eq!(consumer.known_end_offset(partition), None);
    let records = consumer.poll(Duration::from_secs(30)).await.unwrap();
    assert_eq!(records[0].offset, Offset::new(3));
    assert_eq!(consumer.known_end_offset(partition), Some(Offset::new(5)));

    broker.stop().await;
    let forgotten = async {
        while consumer.known_end_offset(partition).is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), forgotten)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_partition_that_went_and_came_back_fails_the_transaction_that_had_read_it() {
    let broker = broker().await;
    let (mut consumer, producer) = processed(&broker).await;
    give_up_all(&broker, &mut consumer, false).await;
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
    // A non-transactional commit is rejected until the member learns that it has lost its
    // partitions.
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
    let partition = partition(0);
    while !matches!(consumer.position(&partition), Ok(Some(_))) {
        consumer.poll(POLL_INTERVAL).await.unwrap();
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
    commit_pending_offsets(&broker).await;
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
async fn offsets_of_a_consumer_that_would_repeat_records_are_rejected_with_the_remedy() {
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

async fn give_up_all(broker: &FakeBroker, consumer: &mut GroupConsumer, is_put_out: bool) {
    broker.change(|state| {
        state.group.assigned.clear();
        state
            .group
            .heartbeat_errors
            .extend(is_put_out.then_some(ErrorCode::FencedMemberEpoch));
    });
    while !consumer.assignment().is_empty() {
        consumer.poll(POLL_INTERVAL).await.unwrap();
    }
}

async fn commit(producer: &Producer, offsets: GroupOffsets) -> Result<(), Remedy> {
    producer.begin().unwrap();
    producer.commit_offsets(offsets).unwrap();
    let committed = producer.commit().await.map_err(|it| it.remedy());
    producer.abort().await.unwrap();
    committed
}

#[tokio::test]
async fn a_partition_given_up_with_uncommitted_records_fails_transactions_until_a_rewind() {
    for is_put_out in [false, true] {
        let broker = broker().await;
        let producer = Producer::new(&config(&broker)).await.unwrap();
        let mut consumer = member(&reading(&broker)).await;
        read(&mut consumer, 5).await;
        give_up_all(&broker, &mut consumer, is_put_out).await;
        assert_eq!(
            commit(&producer, consumer.offsets()).await,
            Err(Remedy::Abort)
        );
        broker.change(|state| state.group.assigned = vec![0]);
        read(&mut consumer, 5).await;
        let end = [(partition(0), Offset::new(5).into())];
        assert_eq!(
            commit(&producer, consumer.offsets_at(&end)).await,
            Err(Remedy::Abort)
        );
        consumer.rewind().await.unwrap();
        read(&mut consumer, 5).await;
        assert_eq!(commit(&producer, consumer.offsets()).await, Ok(()));
        assert_eq!(offset(&broker), Some(5));
        // Once the offsets are committed, the partitions may be revoked.
        give_up_all(&broker, &mut consumer, is_put_out).await;
        assert_eq!(commit(&producer, consumer.offsets()).await, Ok(()));
    }
}

#[tokio::test]
async fn rewind_does_not_wait_for_a_topic_that_is_gone_nor_go_before_what_was_committed() {
    let broker = broker().await;
    let (mut consumer, producer) = processed(&broker).await;
    producer.commit().await.unwrap();
    fill(&broker, 5..7).await;
    read(&mut consumer, 2).await;
    broker.change(|state| state.group.knows_no_topic = true);
    consumer.rewind().await.unwrap();
    assert_eq!(read(&mut consumer, 2).await, [5, 6]);
}
