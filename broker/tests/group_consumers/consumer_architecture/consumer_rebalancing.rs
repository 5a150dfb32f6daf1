//! Rebalances of six partitions among three consumers.

use corelog_client::MorePartitions;
use corelog_protocol::native::GroupState;

use crate::group_consumers::fixture::{Fixture, Reader, shares, until};

const GROUP: &str = "order-processors";

async fn consumers(fixture: &Fixture, count: usize) -> Vec<Reader> {
    let mut readers = Vec::new();
    for _ in 0..count {
        readers.push(fixture.member(GROUP, "orders").await);
    }
    let share = 6 / count;
    until(&mut readers, |it| shares(it, 6) == Some(vec![share; count])).await;
    readers
}

#[tokio::test(flavor = "multi_thread")]
async fn the_steps_when_consumer_4_joins() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 6);
    let mut readers = consumers(&fixture, 3).await;
    let before: Vec<_> = readers.iter().map(Reader::assigned).collect();
    let epoch = fixture.describe(GROUP).epoch;
    for reader in &readers {
        reader.heard.clear();
    }
    // 1. It joins, and 3. the coordinator starts a rebalance: the group's epoch rises.
    readers.push(fixture.member(GROUP, "orders").await);
    let mut fourth = readers.pop().unwrap();
    fourth.poll_once().await;
    while fixture.describe(GROUP).epoch == epoch {
        fourth.poll_once().await;
    }
    // 2. Consumers keep reading the partitions they retain, even before the others learn of the
    //    rebalance.
    fixture.fill(topic, 0..6, 1);
    for reader in &mut readers {
        reader.until(|it| !it.read.is_empty()).await;
    }
    readers.push(fourth);
    // 4. The new assignment.
    until(&mut readers, |it| shares(it, 6) == Some(vec![1, 1, 2, 2])).await;
    let taken = readers[3].assigned();
    for (reader, before) in readers.iter().zip(&before) {
        let kept = reader.assigned();
        assert!(kept.iter().all(|name| before.contains(name)));
        // Listeners are called only for the partitions that are revoked.
        let given: Vec<&String> = before.iter().filter(|name| !kept.contains(name)).collect();
        let heard = reader.heard.all();
        assert!(given.iter().all(|name| taken.contains(name)));
        match given[..] {
            [] => assert!(heard.is_empty(), "{heard:?}"),
            _ => assert!(heard[0].starts_with("revoked orders-"), "{heard:?}"),
        }
    }
    // 5. Everybody consumes what is its own, and each record was read once.
    fixture.fill(topic, 0..6, 1);
    until(&mut readers, |it| {
        it.iter().map(|reader| reader.read.len()).sum::<usize>() >= 12
    })
    .await;
    for index in 0..6 {
        let name = format!("orders-{index}");
        let all: Vec<i64> = readers.iter().flat_map(|it| it.offsets(&name)).collect();
        assert_eq!(all.len(), 2, "{name}: {all:?}");
    }
    let group = fixture.describe(GROUP);
    assert_eq!(group.state, GroupState::Stable);
    assert!(group.epoch > epoch);
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_consumer_joins_group() {
    let fixture = Fixture::start();
    fixture.create("orders", 6);
    let mut readers = consumers(&fixture, 1).await;
    readers[0].heard.clear();
    readers.push(fixture.member(GROUP, "orders").await);
    until(&mut readers, |it| shares(it, 6) == Some(vec![3, 3])).await;
    let given = readers[1].assigned().join(" ");
    // Its retained partitions were never revoked.
    assert_eq!(readers[0].heard.all(), [format!("revoked {given}")]);
    assert_eq!(readers[1].heard.all(), [format!("assigned {given}")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_consumer_leaves_group() {
    let fixture = Fixture::start();
    fixture.create("orders", 6);
    let mut readers = consumers(&fixture, 2).await;
    readers.remove(0).consumer.close().await.unwrap();
    until(&mut readers, |it| shares(it, 6) == Some(vec![6])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_new_partition_added_to_topic() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 6);
    let mut readers = consumers(&fixture, 2).await;
    let admin = fixture.admin().await;
    let more = MorePartitions {
        name: "orders".to_owned(),
        count: 8,
    };
    for added in admin.create_partitions(&[more]).await.unwrap() {
        added.unwrap();
    }
    until(&mut readers, |it| shares(it, 8) == Some(vec![4, 4])).await;
    fixture.fill(topic, 6..8, 1);
    until(&mut readers, |it| {
        it.iter().map(|reader| reader.read.len()).sum::<usize>() == 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_consumer_session_timeout() {
    let fixture = Fixture::start_where_members_die();
    let topic = fixture.create("orders", 6);
    // With an id of its own, a dropped member does not leave the group, as after a crash.
    let crashing = fixture.config(GROUP).set("group.member.id", "crashing");
    let mut readers = vec![
        Reader::subscribed(&crashing, "orders").await,
        fixture.member(GROUP, "orders").await,
    ];
    until(&mut readers, |it| shares(it, 6) == Some(vec![3, 3])).await;
    drop(readers.remove(0));
    until(&mut readers, |it| shares(it, 6) == Some(vec![6])).await;
    fixture.fill(topic, 0..6, 1);
    until(&mut readers, |it| it[0].read.len() == 6).await;
    let metrics = fixture.metrics();
    assert_eq!(metrics.sum("corelog_group_members_fenced_total", ""), 1.0);
    assert_eq!(metrics.sum("corelog_groups", ""), 1.0);
}
