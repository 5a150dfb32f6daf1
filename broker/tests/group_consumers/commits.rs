//! Commit strategies, and where a partition's next owner resumes.

use std::time::Duration;

use corelog_client::{
    CommittedOffset, GroupConsumer, GroupError, Listening, Offset, Rebalance, RebalanceListener,
    TopicPartition,
};
use futures_util::{StreamExt, pin_mut};

use super::fixture::{Fixture, Reader, committed, partition, until};

#[tokio::test(flavor = "multi_thread")]
async fn what_is_handed_out_is_not_committed_before_the_next_poll() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 3);
    let config = fixture.config("billing").set("auto.commit.interval.ms", 1);
    let mut consumer = GroupConsumer::new(&config).await.unwrap();
    consumer.subscribe(["orders"]).unwrap();
    let name = partition("orders", 0);
    for expected in 0..3 {
        let record = {
            let stream = consumer.stream();
            pin_mut!(stream);
            stream.next().await.unwrap().unwrap()
        };
        assert_eq!(record.offset.get(), expected);
        // An empty commit waits for earlier auto-commits.
        consumer.commit_offsets(&[]).await.unwrap();
        let found = consumer.committed(std::slice::from_ref(&name)).await;
        let committed = found.unwrap()[&name].as_ref().map(|it| it.offset.get());
        assert!(
            committed <= Some(expected),
            "{committed:?} is committed while {expected} is processed"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_nobody_waits_for_come_in_their_order() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 1);
    let config = fixture.config("billing").set("enable.auto.commit", false);
    let mut reader = Reader::subscribed(&config, "orders").await;
    reader.until(|it| !it.read.is_empty()).await;
    let name = partition("orders", 0);
    let commit = |offset: i64| {
        let offsets = [(name.clone(), CommittedOffset::from(Offset::new(offset)))];
        reader.consumer.commit_offsets_async(&offsets).unwrap()
    };
    for offset in 0..500 {
        drop(commit(offset));
    }
    let last = commit(1);
    last.await.unwrap();
    assert_eq!(committed(&reader, 0).await, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_another_members_cannot_be_committed() {
    let fixture = Fixture::start();
    fixture.create("orders", 1);
    let mut reader = fixture.member("billing", "orders").await;
    reader.until(|it| !it.assigned().is_empty()).await;
    let offsets = [(
        partition("orders", 7),
        CommittedOffset::from(Offset::new(1)),
    )];
    let rejected = reader.consumer.commit_offsets(&offsets).await.unwrap_err();
    assert!(
        matches!(&rejected, GroupError::NotOwned { partition, .. } if partition.to_string() == "orders-7"),
        "{rejected}"
    );
}

/// Commits processed offsets on revocation, like an application with manual commits.
struct CommitsWhenRevoked;

impl RebalanceListener for CommitsWhenRevoked {
    fn revoked<'a>(
        &'a mut self,
        mut rebalance: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        Box::pin(async move {
            let mut offsets = Vec::new();
            for name in partitions {
                let position = rebalance.position(name).unwrap().unwrap();
                offsets.push((name.clone(), CommittedOffset::from(position)));
            }
            rebalance.commit_offsets(&offsets).await.unwrap();
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listener_commits_before_the_partitions_go() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 2);
    fixture.fill(topic, 0..2, 5);
    let config = fixture.config("billing").set("enable.auto.commit", false);
    let mut first = Reader::subscribed(&config, "orders").await;
    first.consumer.set_rebalance_listener(CommitsWhenRevoked);
    first.until(|it| it.read.len() == 10).await;
    let mut readers = vec![first, Reader::subscribed(&config, "orders").await];
    until(&mut readers, |it| it[1].assigned().len() == 1).await;
    let name = readers[1].assigned()[0].clone();
    fixture.fill(topic, 0..2, 1);
    until(&mut readers, |it| !it[1].read.is_empty()).await;
    assert_eq!(readers[1].offsets(&name), [5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_without_a_committed_offset_begin_where_the_reset_says() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 5);
    let reading_with = |reset: &'static str| {
        let config = fixture.config(reset).set("auto.offset.reset", reset);
        async move { Reader::subscribed(&config, "orders").await }
    };
    let mut earliest = reading_with("earliest").await;
    earliest.until(|it| it.read.len() == 5).await;
    let mut by_duration = reading_with("by_duration:PT1H").await;
    by_duration.until(|it| it.read.len() == 5).await;
    let mut latest = reading_with("latest").await;
    let name = partition("orders", 0);
    latest
        .until(|it| matches!(it.consumer.position(&name), Ok(Some(_))))
        .await;
    fixture.fill(topic, 0..1, 1);
    latest.until(|it| !it.read.is_empty()).await;
    assert_eq!(latest.offsets("orders-0"), [5]);
    let mut none = reading_with("none").await;
    none.until(|it| !it.errors.is_empty()).await;
    let error = none.errors[0].to_string();
    assert!(error.contains("orders-0 has no position"), "{error}");
    // Nothing was read, and so nothing is committed.
    tokio::time::timeout(Duration::from_secs(20), none.consumer.close())
        .await
        .unwrap()
        .unwrap();
    let outside = Reader::new(&fixture.config("none")).await;
    assert_eq!(committed(&outside, 0).await, None);
}
