//! Consumers in ordinary async code, which computes, cancels, drops and pauses, and goes on after
//! errors.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use corelog_client::{
    CommittedOffset, ConsumeError, Consumer, ErrorCode, GroupError, Listening, Offset, Rebalance,
    RebalanceListener, SeekTo, TopicPartition,
};
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

use crate::consuming::{LONG, MODES, broker_with, config, fill, partition, poll, reading, values};
use crate::fake::FakeBroker;
use crate::group_members::{
    self, auto_committing, broker_assigning, caught_up, committed, member, read,
};
use crate::log::Topic;

pub(crate) fn single_threaded() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn heartbeats_and_commits_go_on_while_the_runtime_is_blocked() {
    let (elsewhere, own) = (Runtime::new().unwrap(), single_threaded());
    let broker = elsewhere.block_on(broker_assigning(&[0]));
    let mut consumer = own.block_on(member(&group_members::config(&broker)));
    own.block_on(read(&mut consumer, 10));
    // Nothing runs on the consumer's runtime from here on, not even after a lost connection.
    broker.drop_connections();
    let heard = broker.state().group.heartbeats;
    elsewhere
        .block_on(consumer.commit_async().unwrap())
        .unwrap();
    elsewhere.block_on(broker.until(|state| state.group.heartbeats > heard + 3));
    assert_eq!(committed(&broker, 0), Some(10));
}

#[test]
fn a_member_whose_poll_is_blocked_for_good_leaves() {
    let (elsewhere, own) = (Runtime::new().unwrap(), single_threaded());
    let broker = elsewhere.block_on(broker_assigning(&[]));
    let config = group_members::config(&broker).set("max.poll.interval.ms", 100);
    let mut consumer = own.block_on(member(&config));
    let mut polling = pin!(consumer.poll(Duration::MAX));
    own.block_on(async {
        broker.change(|state| state.group.events.clear());
        let heard = broker.state().group.heartbeats;
        tokio::select! {
            biased;
            polled = &mut polling => panic!("{polled:?}"),
            () = broker.until(|state| state.group.heartbeats > heard + 2) => {}
        }
    });
    let left = "leaves with -1".to_owned();
    elsewhere.block_on(broker.until(|state| state.group.events.contains(&left)));
}

#[tokio::test]
async fn polls_of_a_backlog_let_other_tasks_run() {
    let broker = broker_with(1, 0..10).await;
    let config = config(&broker, "subscribe").set("max.poll.records", 1);
    let mut consumer = reading(&config, &[0]).await;
    poll(&mut consumer, 2).await;
    let other = tokio::spawn(async {});
    // As after a handler that has computed for a second.
    tokio::time::pause();
    assert!(
        tokio::time::advance(Duration::from_secs(1))
            .now_or_never()
            .is_none()
    );
    tokio::time::resume();
    assert!(!other.is_finished());
    assert_eq!(values(&poll(&mut consumer, 1).await), [2]);
    assert!(other.is_finished());
}

#[test]
fn a_consumer_goes_on_in_another_runtime() {
    let (lasting, short_lived) = (Runtime::new().unwrap(), single_threaded());
    let broker = lasting.block_on(FakeBroker::start(&[("orders", 1)]));
    let mut consumer = short_lived.block_on(async {
        fill(&broker, 0, 0..5).await;
        let mut consumer = reading(&config(&broker, "subscribe"), &[0]).await;
        poll(&mut consumer, 5).await;
        consumer
    });
    drop(short_lived);
    lasting.block_on(fill(&broker, 0, 5..8));
    assert_eq!(values(&lasting.block_on(poll(&mut consumer, 3))), [5, 6, 7]);
}

#[tokio::test]
async fn a_partition_is_read_on_after_each_error_is_reported() {
    let codes = [
        ErrorCode::TopicAuthorizationFailed,
        ErrorCode::UnknownServerError,
    ];
    for mode in MODES {
        let broker = broker_with(1, 0..5).await;
        let mut consumer = reading(&config(&broker, mode), &[0]).await;
        poll(&mut consumer, 5).await;
        broker.change(|state| state.script.fetch_errors = codes.into());
        fill(&broker, 0, 5..10).await;
        for expected in codes {
            let error = consumer.poll(LONG).await.unwrap_err();
            assert!(
                matches!(error, ConsumeError::Broker { code, .. } if code == expected),
                "{error}"
            );
        }
        assert_eq!(
            values(&poll(&mut consumer, 5).await),
            [5, 6, 7, 8, 9],
            "{mode}"
        );
    }
}

#[tokio::test]
async fn a_member_joins_again_after_a_denial() {
    let (broker, mut consumer) = caught_up(&[0]).await;
    let denied = ErrorCode::GroupAuthorizationFailed;
    broker.change(|state| state.group.heartbeat_errors = [denied; 2].into());
    let items: Vec<_> = consumer.stream().take(3).collect().await;
    for error in &items[..2] {
        assert!(
            matches!(error, Err(GroupError::Refused { code, .. }) if *code == denied),
            "{error:?}"
        );
    }
    assert_eq!(items[2].as_ref().unwrap().offset, Offset::ZERO);
}

/// Its `assigned` ends when it is told to, and then seeks.
#[derive(Clone, Default)]
struct SlowListener {
    begun: Arc<AtomicUsize>,
    has_begun: Arc<Notify>,
    may_end: Arc<Notify>,
    has_ended: Arc<Notify>,
}

impl RebalanceListener for SlowListener {
    fn assigned<'a>(
        &'a mut self,
        mut rebalance: Rebalance<'a>,
        all: &'a [TopicPartition],
    ) -> Listening<'a> {
        Box::pin(async move {
            self.begun.fetch_add(1, Ordering::Relaxed);
            self.has_begun.notify_one();
            self.may_end.notified().await;
            rebalance
                .seek(&all[0], SeekTo::Offset(Offset::new(7)))
                .await
                .unwrap();
            self.has_ended.notify_one();
        })
    }
}

#[tokio::test]
async fn the_callback_of_a_cancelled_poll_runs_to_its_end_once() {
    let broker = broker_assigning(&[0]).await;
    let mut consumer = member(&group_members::config(&broker)).await;
    let listener = SlowListener::default();
    consumer.set_rebalance_listener(listener.clone());
    tokio::select! {
        polled = consumer.poll(LONG) => panic!("{polled:?}"),
        () = listener.has_begun.notified() => {}
    }
    for _ in 0..3 {
        assert!(consumer.poll(LONG).now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    // It needs no poll to end, so it releases what the application may be waiting for.
    listener.may_end.notify_one();
    listener.has_ended.notified().await;
    assert_eq!(read(&mut consumer, 3).await, [(0, 7), (0, 8), (0, 9)]);
    assert_eq!(listener.begun.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn any_number_of_commits_can_wait() {
    let (broker, consumer) = caught_up(&[0]).await;
    broker.change(|state| state.group.hold_commits = true);
    let commit = |offset| {
        let offset = CommittedOffset::from(Offset::new(offset));
        consumer
            .commit_offsets_async(&[(partition(0), offset)])
            .unwrap()
    };
    let first = commit(0);
    (1..5_000).map(commit).for_each(drop);
    broker.change(|state| state.group.hold_commits = false);
    commit(5_000).await.unwrap();
    first.await.unwrap();
    assert_eq!(committed(&broker, 0), Some(5_000));
}

#[tokio::test]
async fn a_dropped_member_completes_its_commits_and_leaves() {
    let broker = broker_assigning(&[0]).await;
    let mut consumer = member(&auto_committing(&broker)).await;
    read(&mut consumer, 10).await;
    let three = [(partition(0), CommittedOffset::from(Offset::new(3)))];
    drop(consumer.commit_offsets_async(&three).unwrap());
    drop(consumer);
    let left = "leaves with -1".to_owned();
    broker
        .until(|state| state.group.events.contains(&left))
        .await;
    assert_eq!(committed(&broker, 0), Some(3));
}

#[tokio::test]
async fn pausing_makes_the_broker_send_nothing_twice() {
    let broker = FakeBroker::start(&[("orders", 4)]).await;
    let all: Vec<TopicPartition> = (0..4).map(partition).collect();
    for index in 0..4 {
        fill(&broker, index, 0..1000).await;
    }
    let config = config(&broker, "subscribe").set("fetch.max.bytes", 8192);
    let config = config
        .set("max.partition.fetch.bytes", 1024)
        .set("max.poll.records", 50);
    let mut consumer = Consumer::new(&config).await.unwrap();
    consumer.assign(&all).await.unwrap();
    let mut polled = 0;
    while polled < 4000 {
        polled += poll(&mut consumer, 1).await.len();
        all.iter().for_each(|it| consumer.pause(it).unwrap());
        assert_eq!(consumer.poll(Duration::ZERO).await.unwrap(), []);
        all.iter().for_each(|it| consumer.resume(it).unwrap());
        tokio::task::yield_now().await;
    }
    let state = broker.state();
    let batches = state.topics["orders"]
        .partitions
        .iter()
        .flat_map(|it| &it.batches);
    let (stored, sent) = (batches.map(|it| it.len()).sum::<usize>(), state.seen.read);
    drop(state);
    assert_eq!((polled, sent), (4000, stored));
}

#[tokio::test]
async fn the_shards_share_one_budget() {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    for index in 0..2 {
        fill(&broker, index, 0..2000).await;
    }
    let config = config(&broker, "subscribe").set("fetch.max.bytes", 8192);
    let mut consumer = reading(&config, &[0, 1]).await;
    broker.until(|state| state.seen.subscribes == 2).await;
    assert_eq!(broker.state().seen.credit_granted, 8192);
    assert_eq!(poll(&mut consumer, 4000).await.len(), 4000);
}

#[tokio::test]
async fn a_recreated_topic_is_read_from_its_start_or_reported() {
    for (mode, reset) in MODES
        .into_iter()
        .flat_map(|it| [(it, "latest"), (it, "none")])
    {
        let broker = broker_with(1, 100..130).await;
        let mut successor = None;
        broker.change(|state| successor = state.topics.insert("orders".to_owned(), Topic::new(1)));
        fill(&broker, 0, 0..10).await;
        let config = config(&broker, mode).set("auto.offset.reset", reset);
        let mut consumer = reading(&config, &[0]).await;
        consumer
            .seek(&partition(0), SeekTo::Beginning)
            .await
            .unwrap();
        poll(&mut consumer, 10).await;
        broker.change(|state| {
            state
                .topics
                .extend(successor.map(|it| ("orders".to_owned(), it)))
        });
        if reset == "none" {
            let error = consumer.poll(LONG).await.unwrap_err();
            assert!(
                matches!(
                    error,
                    ConsumeError::LogTruncated {
                        end_offset: Offset::ZERO,
                        ..
                    }
                ),
                "{error}"
            );
        } else {
            let expected: Vec<i64> = (100..130).collect();
            assert_eq!(values(&poll(&mut consumer, 30).await), expected, "{mode}");
        }
    }
}
