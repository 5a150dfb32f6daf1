//! Groups under faults: broker crashes, recreated topics and rejected members.

use corelog_client::GroupError;

use super::fixture::{Fixture, Reader, partition, shares, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_group_goes_on_after_its_broker_was_killed() {
    let mut fixture = Fixture::start();
    let topic = fixture.create("orders", 2);
    fixture.fill(topic, 0..2, 5);
    let mut readers = vec![
        fixture.member("billing", "orders").await,
        fixture.member("billing", "orders").await,
    ];
    until(&mut readers, |it| {
        shares(it, 2) == Some(vec![1, 1]) && it.iter().map(|it| it.read.len()).sum::<usize>() >= 10
    })
    .await;
    for reader in &readers {
        reader.consumer.commit().await.unwrap();
    }
    fixture.broker.kill();
    for _ in 0..3 {
        for reader in &mut readers {
            reader.poll_once().await;
        }
    }
    fixture.broker.start_again();
    for reader in &mut readers {
        reader.read.clear();
    }
    fixture.fill(topic, 0..2, 5);
    until(&mut readers, |it| {
        shares(it, 2) == Some(vec![1, 1]) && it.iter().map(|it| it.read.len()).sum::<usize>() >= 10
    })
    .await;
    for reader in &readers {
        assert!(reader.errors.is_empty(), "{:?}", reader.errors);
        let name = reader.assigned()[0].clone();
        assert_eq!(reader.offsets(&name), [5, 6, 7, 8, 9]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_waits_for_the_broker_to_come_back() {
    let mut fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 5);
    let config = fixture.config("billing").set("enable.auto.commit", false);
    let mut reader = Reader::subscribed(&config, "orders").await;
    reader.until(|it| it.read.len() == 5).await;
    fixture.broker.kill();
    let commit = reader.consumer.commit_async().unwrap();
    fixture.broker.start_again();
    commit.await.unwrap();
    let name = partition("orders", 0);
    let found = reader.consumer.committed(std::slice::from_ref(&name)).await;
    assert_eq!(
        found.unwrap()[&name].as_ref().map(|it| it.offset.get()),
        Some(5)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_without_a_broker_ends_with_the_time_allowed() {
    let mut fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 1);
    let config = fixture.config("billing").set("default.api.timeout.ms", 300);
    let mut reader = Reader::subscribed(&config, "orders").await;
    reader.until(|it| it.read.len() == 1).await;
    fixture.broker.kill();
    let error = reader.consumer.commit().await.unwrap_err();
    assert!(
        matches!(&error, GroupError::Timeout { action, .. } if *action == "committing offsets"),
        "{error}"
    );
    assert!(error.is_retriable());
    let error = reader.consumer.close().await.unwrap_err();
    assert!(matches!(&error, GroupError::Timeout { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_deleted_and_created_again_is_read_from_its_start() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 5);
    let mut reader = fixture.member("billing", "orders").await;
    reader.until(|it| it.read.len() == 5).await;
    reader.consumer.commit().await.unwrap();
    reader.read.clear();
    fixture.connect().delete_topic("orders");
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 8);
    reader.until(|it| it.read.len() == 8).await;
    assert_eq!(reader.offsets("orders-0"), (0..8).collect::<Vec<i64>>());
    assert!(reader.errors.is_empty(), "{:?}", reader.errors);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_static_member_of_one_name_waits_and_says_so() {
    let fixture = Fixture::start();
    fixture.create("orders", 1);
    let config = fixture.config("billing").set("group.instance.id", "one");
    let mut first = Reader::subscribed(&config, "orders").await;
    first.until(|it| it.assigned().len() == 1).await;
    let impatient = config.set("default.api.timeout.ms", 200);
    let mut both = vec![first, Reader::subscribed(&impatient, "orders").await];
    // Earlier errors may only say that a busy coordinator did not answer within these 200 ms.
    let is_told = |error: &GroupError| {
        matches!(error, GroupError::Timeout { action, reason, .. }
            if *action == "joining" && reason.contains("UNRELEASED_INSTANCE_ID"))
    };
    until(&mut both, |it| it[1].errors.iter().any(is_told)).await;
    both.remove(0).consumer.close().await.unwrap();
    until(&mut both, |it| it[0].assigned().len() == 1).await;
}
