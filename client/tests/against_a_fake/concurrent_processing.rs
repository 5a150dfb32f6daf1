//! Records that are processed out of order: `Progress` and `run_until`.

use std::cell::RefCell;
use std::future::pending;
use std::time::Duration;

use corelog_client::{
    Concurrency, ConsumerRecord, ErrorCode, GroupConsumer, Offset, Producer, ProducerRecord,
    RunError, SeekTo,
};
use tokio::sync::watch;

use crate::consuming::{LONG, partition};
use crate::fake::FakeBroker;
use crate::group_members::{broker_assigning, committed, config, member};

/// A member that owns one partition with these keys.
async fn member_with(keys: impl IntoIterator<Item = u8>) -> (FakeBroker, GroupConsumer) {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    let producer = Producer::new(&broker.config()).await.unwrap();
    for key in keys {
        drop(
            producer
                .send(ProducerRecord::to("orders").key(&[key]))
                .await
                .unwrap(),
        );
    }
    producer.close(LONG).await.unwrap();
    broker.change(|state| state.group.assigned = vec![0]);
    let consumer = member(&config(&broker)).await;
    (broker, consumer)
}

/// Handlers that end when the test lets them.
#[derive(Default)]
struct Handlers {
    started: watch::Sender<Vec<i64>>,
    may_end: watch::Sender<Vec<i64>>,
    ended: RefCell<Vec<i64>>,
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Handlers {
    async fn handle(&self, record: ConsumerRecord) -> Result<(), Failure> {
        let offset = record.offset.get();
        self.started.send_modify(|it| it.push(offset));
        self.may_end
            .subscribe()
            .wait_for(|it| it.contains(&offset))
            .await?;
        self.ended.borrow_mut().push(offset);
        Ok(())
    }

    async fn until_started(&self, offsets: &[i64]) {
        let mut started = self.started.subscribe();
        let started = started
            .wait_for(|it| it.len() >= offsets.len())
            .await
            .unwrap()
            .clone();
        assert_eq!(started, offsets);
    }

    fn end(&self, offsets: &[i64]) {
        self.may_end.send_modify(|it| it.extend(offsets));
    }
}

#[tokio::test]
async fn only_the_records_before_the_first_unmarked_one_are_committed() {
    let broker = broker_assigning(&[0]).await;
    let mut consumer = member(&config(&broker).set("enable.auto.commit", true)).await;
    let progress = consumer.progress();
    let mut records = Vec::new();
    while records.len() < 5 {
        let batches = consumer.poll_batches(LONG, 1).await.unwrap();
        records.extend(batches[0].records().unwrap());
    }
    while records.len() < 10 {
        records.extend(consumer.poll(LONG).await.unwrap());
    }
    for (marked, expected) in [(&[1, 2, 9][..], 0), (&[0, 0], 3), (&[4, 3, 6], 5)] {
        marked
            .iter()
            .for_each(|it| progress.mark_done(&records[*it]));
        tokio::spawn(progress.commit()).await.unwrap().unwrap();
        assert_eq!(committed(&broker, 0), Some(expected));
        let position = consumer.metrics().partitions()[0].position;
        assert_eq!(position, Some(Offset::new(expected)));
    }
    progress.mark_done(&records[5]);
    consumer.close().await.unwrap();
    assert_eq!(committed(&broker, 0), Some(7));
}

#[tokio::test]
async fn a_run_begins_at_a_seek_that_lies_before_the_unmarked_records() {
    let (_broker, mut consumer) = member_with(*b"abc").await;
    let progress = consumer.progress();
    let records = consumer.poll(LONG).await.unwrap();
    progress.mark_done(&records[0]);
    consumer
        .seek(&partition(0), SeekTo::Offset(Offset::ZERO))
        .await
        .unwrap();
    let handlers = Handlers::default();
    handlers.end(&[0, 1, 2]);
    let stop = async {
        drop(
            handlers
                .started
                .subscribe()
                .wait_for(|it| it.contains(&2))
                .await,
        )
    };
    let run = consumer.run_until(stop, Concurrency::in_partition_order(1), |it| {
        handlers.handle(it)
    });
    run.await.unwrap();
    assert_eq!(*handlers.ended.borrow(), [0, 1, 2]);
}

#[tokio::test]
async fn a_stop_handles_the_overtaken_records_and_no_later_ones() {
    let (broker, mut consumer) = member_with(*b"aabcde").await;
    let handlers = Handlers::default();
    let stop = async {
        handlers.until_started(&[0, 2]).await;
        handlers.end(&[2]);
        handlers.until_started(&[0, 2, 3]).await;
        handlers.end(&[0, 1, 3, 4, 5]);
    };
    let run = consumer.run_until(stop, Concurrency::in_key_order(2), |it| handlers.handle(it));
    run.await.unwrap();
    handlers.until_started(&[0, 2, 3, 1]).await;
    assert_eq!(committed(&broker, 0), Some(4));
    assert_eq!(consumer.poll(LONG).await.unwrap()[0].offset, Offset::new(4));
}

#[tokio::test]
async fn a_revocation_waits_for_the_handlers() {
    let (broker, mut consumer) = member_with(*b"abc").await;
    let handlers = Handlers::default();
    let stop = async {
        handlers.until_started(&[0]).await;
        broker.change(|state| state.group.assigned.clear());
        let heard = broker.state().group.heartbeats;
        broker
            .until(|state| state.group.heartbeats >= heard + 3)
            .await;
        broker.change(|state| state.group.events.clear());
        handlers.end(&[0]);
        broker.until(|state| state.group.events.len() >= 2).await;
    };
    let run = consumer.run_until(stop, Concurrency::in_partition_order(8), |it| {
        handlers.handle(it)
    });
    run.await.unwrap();
    let events = broker.state().group.events.clone();
    assert_eq!(events[..2], ["epoch 1 commits [0@1]", "epoch 1 owns []"]);
    assert_eq!(*handlers.started.borrow(), [0]);
}

#[tokio::test]
async fn the_handlers_of_lost_partitions_are_cancelled() {
    let (broker, mut consumer) = member_with(*b"a").await;
    let handlers = Handlers::default();
    let stop = async {
        handlers.until_started(&[0]).await;
        broker.change(|state| state.group.heartbeat_errors = [ErrorCode::FencedMemberEpoch].into());
        handlers.until_started(&[0, 0]).await;
        handlers.end(&[0]);
    };
    let run = consumer.run_until(stop, Concurrency::in_key_order(8), |it| handlers.handle(it));
    run.await.unwrap();
    assert_eq!(*handlers.ended.borrow(), [0]);
}

#[tokio::test]
async fn a_failed_record_is_reported_and_not_committed() {
    let (broker, mut consumer) = member_with(*b"abcbd").await;
    let handled = RefCell::new(Vec::new());
    let handler = async |record: ConsumerRecord| {
        handled.borrow_mut().push(record.offset.get());
        match record.offset.get() {
            1 => Err("no stock".into()),
            _ => Ok(()),
        }
    };
    let error = consumer
        .run_until(pending(), Concurrency::in_key_order(8), handler)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, RunError::Handler { offset, .. } if offset.get() == 1),
        "{error}"
    );
    assert!(error.to_string().ends_with("no stock"), "{error}");
    assert_eq!(*handled.borrow(), [0, 1, 2, 4], "3 has the key of 1");
    assert_eq!(committed(&broker, 0), Some(1));
    assert_eq!(
        consumer.position(&partition(0)).unwrap(),
        Some(Offset::new(1))
    );
}

#[tokio::test]
async fn a_handler_that_hangs_fails_the_run() {
    let broker = broker_assigning(&[0]).await;
    let mut consumer = member(&config(&broker).set("max.poll.interval.ms", 300)).await;
    let run = consumer.run_until(pending(), Concurrency::in_key_order(1), |_| pending());
    let error = run.await.unwrap_err().to_string();
    assert!(error.ends_with("max.poll.interval.ms = 300"), "{error}");
}

#[tokio::test]
async fn closing_after_a_cancelled_run_commits_only_what_was_handled() {
    let (broker, _) = member_with(*b"abcd").await;
    let mut consumer = member(&config(&broker).set("enable.auto.commit", true)).await;
    let handlers = Handlers::default();
    handlers.end(&[0, 2]);
    tokio::select! {
        ended = consumer.run_until(pending(), Concurrency::in_key_order(2), |it| handlers.handle(it)) => panic!("{ended:?}"),
        () = handlers.until_started(&[0, 1, 2, 3]) => {}
    }
    consumer.close().await.unwrap();
    assert_eq!(committed(&broker, 0), Some(1));
}

#[tokio::test]
async fn records_run_ahead_of_a_slow_one_only_so_far() {
    const RECORDS: usize = 12_000;
    let (broker, mut consumer) = member_with((0..RECORDS).map(|it| u8::from(it > 0))).await;
    let (handled, may_end) = (watch::Sender::new(0), watch::Sender::new(false));
    let handler = async |record: ConsumerRecord| {
        if record.offset == Offset::ZERO {
            may_end.subscribe().wait_for(|it| *it).await?;
        }
        handled.send_modify(|it| *it += 1);
        Ok(())
    };
    let stop = async {
        handled
            .subscribe()
            .wait_for(|it| *it >= 10_000)
            .await
            .unwrap();
        // The limit, and the poll that exceeded it.
        let mut handled_more = handled.subscribe();
        let too_many = handled_more.wait_for(|it| *it >= 10_500);
        assert!(
            tokio::time::timeout(Duration::from_millis(100), too_many)
                .await
                .is_err()
        );
        may_end.send_replace(true);
        handled
            .subscribe()
            .wait_for(|it| *it == RECORDS)
            .await
            .unwrap();
    };
    consumer
        .run_until(stop, Concurrency::in_key_order(2), handler)
        .await
        .unwrap();
    assert_eq!(committed(&broker, 0), Some(12_000));
}

#[tokio::test]
async fn a_run_can_be_spawned() {
    let (broker, mut consumer) = member_with(*b"ab").await;
    let handled = watch::Sender::new(0);
    let run = tokio::spawn(async move {
        let stop = async { drop(handled.subscribe().wait_for(|it| *it == 2).await) };
        let handler = async |_| {
            handled.send_modify(|it| *it += 1);
            Ok(())
        };
        consumer
            .run_until(stop, Concurrency::in_key_order(2), handler)
            .await
    });
    run.await.unwrap().unwrap();
    assert_eq!(committed(&broker, 0), Some(2));
}
