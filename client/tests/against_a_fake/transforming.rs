//! `Transform` under failures of its function, its output and the group coordinator.

use std::future::pending;
use std::time::Duration;

use corelog_client::{ErrorCode, ProduceError, ProducerRecord, Remedy, Transform, TransformError};
use corelog_protocol::TransactionOutcome::{Abort, Commit};

use crate::fake::FakeBroker;
use crate::offsets_in_transactions::{broker, offset};
use crate::transactions::{committed, config, ended};

async fn transform(broker: &FakeBroker, interval_ms: u32) -> Transform {
    let config = (config(broker).set("group.id", "billing"))
        .set("transaction.timeout.ms", 900_000)
        .set("commit.interval.ms", interval_ms);
    Transform::new(&config, ["orders"]).await.unwrap()
}

/// Copies orders to bills, and reports how many it has seen.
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
    // Data fetched before the corruption was repaired may fail one more run.
    if bill_all(&broker, &mut transform).await.is_err() {
        bill_all(&broker, &mut transform).await.unwrap();
    }
}

#[tokio::test]
async fn a_transform_whose_output_is_always_rejected_stops() {
    let broker = broker().await;
    let mut transform = transform(&broker, 0).await;
    broker.change(|state| state.script.max_batch_bytes = Some(1));
    let error = bill_all(&broker, &mut transform).await.unwrap_err();
    assert!(
        matches!(&error, TransformError::Transaction(it) if it.remedy() == Remedy::Discard),
        "{error}"
    );
    assert!(error.to_string().contains("MESSAGE_TOO_LARGE"), "{error}");
    assert_eq!(offset(&broker), None);
}

#[tokio::test]
async fn a_transaction_ends_in_the_middle_of_a_poll_when_it_is_due_or_the_run_stops() {
    for (interval_ms, commits) in [(0, 2), (800_000, 1)] {
        let broker = broker().await;
        let mut transform = transform(&broker, interval_ms).await;
        let seen = tokio::sync::watch::Sender::new(0);
        let after = async |records| drop(seen.subscribe().wait_for(|it| *it >= records).await);
        bill(&mut transform, &seen, after(2)).await.unwrap();
        assert_eq!(ended(&broker), vec![Commit; commits]);
        assert_eq!(offset(&broker), Some(2));
        bill(&mut transform, &seen, after(5)).await.unwrap();
        assert_eq!(committed(&broker, "bills", 0), ["0", "1", "2", "3", "4"]);
    }
}

#[tokio::test]
async fn records_that_wait_go_with_their_partition() {
    let broker = broker().await;
    let mut transform = transform(&broker, 800_000).await;
    let seen = tokio::sync::watch::Sender::new(0);
    let after = async |records| drop(seen.subscribe().wait_for(|it| *it >= records).await);
    bill(&mut transform, &seen, after(2)).await.unwrap();
    broker.change(|state| state.group.assigned.clear());
    let heard = broker.state().group.heartbeats + 2;
    broker.until(|state| state.group.heartbeats >= heard).await;
    let given_up = broker.until(|state| state.group.events.last().unwrap() == "epoch 1 owns []");
    bill(&mut transform, &seen, given_up).await.unwrap();
    assert_eq!(*seen.borrow(), 2);
    broker.change(|state| state.group.assigned = vec![0]);
    bill(&mut transform, &seen, after(5)).await.unwrap();
    assert_eq!(ended(&broker), [Commit; 2]);
    assert_eq!(committed(&broker, "bills", 0), ["0", "1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_transform_gives_up_a_topic_that_is_deleted_under_its_transaction() {
    let broker = broker().await;
    let mut transform = transform(&broker, 800_000).await;
    let seen = tokio::sync::watch::Sender::new(0);
    let given_up = async {
        seen.subscribe().wait_for(|seen| *seen == 5).await.unwrap();
        broker.change(|state| {
            state.group.knows_no_topic = true;
            state.group.partition_errors = vec![ErrorCode::UnknownTopicId; 100_000].into();
            state.group.assigned.clear();
        });
        broker
            .until(|state| state.group.events.last().unwrap() == "epoch 1 owns []")
            .await;
    };
    bill(&mut transform, &seen, given_up).await.unwrap();
    assert_eq!(ended(&broker), [Abort]);
}

#[tokio::test]
async fn output_that_cannot_be_sent_for_now_fails_the_transaction_though_the_function_ignores_it() {
    let broker = broker().await;
    let config = (config(&broker).set("group.id", "billing"))
        .set("commit.interval.ms", 0)
        .set("max.block.ms", 2_000)
        // A pause would outlast `max.block.ms`, so `send` gives up at once.
        .set("retry.backoff.ms", 10_000)
        .set("retry.backoff.max.ms", 10_000);
    let mut transform = Transform::new(&config, ["orders"]).await.unwrap();
    let mut topics = ["missing"].into_iter();
    let done = broker.until(|state| state.group.committed.get(&0) == Some(&5));
    let run = transform.run_until(done, async |order, output| {
        let bill = ProducerRecord::to(topics.next().unwrap_or("bills"));
        drop(output.send(bill.value(order.value.unwrap())).await);
        Ok(())
    });
    run.await.unwrap();
    assert_eq!(committed(&broker, "bills", 0), ["0", "1", "2", "3", "4"]);
}

#[tokio::test]
async fn output_that_can_never_be_sent_stops_the_run_though_the_function_ignores_it() {
    let broker = broker().await;
    let mut transform = transform(&broker, 0).await;
    let run = transform.run_until(pending(), async |_, output| {
        drop(
            output
                .send(ProducerRecord::to("bills").value(vec![0; 2 << 20]))
                .await,
        );
        Ok(())
    });
    let error = run.await.unwrap_err();
    assert!(matches!(error, TransformError::Function { .. }), "{error}");
    assert!(error.to_string().contains("max.request.size"), "{error}");
    assert_eq!(offset(&broker), None);
    bill_all(&broker, &mut transform).await.unwrap();
}

#[tokio::test]
async fn only_aborts_after_a_call_of_the_function_count_as_no_progress() {
    let broker = broker().await;
    broker.change(|state| state.group.assigned = vec![1]);
    let mut transform = transform(&broker, 0).await;
    let seen = tokio::sync::watch::Sender::new(0);
    // Partition 1 is empty: the first transaction has only its position to commit.
    broker.change(|state| {
        state.group.commit_errors = [ErrorCode::InvalidCommitOffsetSize; 11].into()
    });
    let records_come = async {
        broker
            .until(|state| state.group.commit_errors.len() <= 10)
            .await;
        broker.change(|state| {
            state.group.assigned = vec![0, 1];
            state
                .group
                .commit_errors
                .extend([ErrorCode::InvalidCommitOffsetSize; 1_000]);
        });
        pending().await
    };
    let error = bill(&mut transform, &seen, records_come).await.unwrap_err();
    assert!(
        matches!(error, TransformError::NoProgress { aborts: 10, .. }),
        "{error}"
    );
    assert_eq!(*seen.borrow(), 10);
}

#[test]
fn no_progress_is_retriable_where_its_cause_is() {
    let full = ProduceError::BufferFull {
        limit: 1,
        waited: Duration::ZERO,
    };
    for (cause, is_retriable) in [(full, true), (ProduceError::Aborted, false)] {
        let last = cause.into();
        let error = TransformError::NoProgress { aborts: 10, last };
        assert_eq!(error.is_retriable(), is_retriable);
    }
}

#[tokio::test]
async fn a_transform_runs_in_a_task_of_its_own() {
    let broker = broker().await;
    let mut transform = transform(&broker, 0).await;
    let task = tokio::spawn(async move {
        let run = transform.run_until(pending(), async move |order, output| {
            let number = order.value.unwrap();
            Ok(output
                .send(ProducerRecord::to("bills").value(&number))
                .await?)
        });
        run.await
    });
    broker
        .until(|state| state.group.committed.get(&0) == Some(&5))
        .await;
    task.abort();
    assert_eq!(committed(&broker, "bills", 0), ["0", "1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_transform_can_be_spawned() {
    let broker = broker().await;
    let mut transform = transform(&broker, 0).await;
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(async move {
        let (stop, topic, mut seen) = (async { drop(stopped.await) }, "bills".to_owned(), 0);
        let run = transform.run_until(stop, async move |_, output| {
            seen += 1;
            let bill = ProducerRecord::to(&topic).value(seen.to_string());
            Ok(output.send(bill).await?)
        });
        run.await?;
        transform.close().await
    });
    broker
        .until(|it| it.group.committed.get(&0) == Some(&5))
        .await;
    drop(stop);
    running.await.unwrap().unwrap();
    assert_eq!(committed(&broker, "bills", 0), ["1", "2", "3", "4", "5"]);
}
