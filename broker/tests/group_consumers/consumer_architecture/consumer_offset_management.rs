//! Committed offsets and commit strategies.

use corelog_client::{CommittedOffset, Offset};

use crate::group_consumers::fixture::{Fixture, Reader, committed, partition};

const GROUP: &str = "order-processors";

/// A consumer with manual commits, on a single-partition topic.
async fn by_hand(fixture: &Fixture) -> Reader {
    let config = fixture.config(GROUP).set("enable.auto.commit", false);
    Reader::subscribed(&config, "orders").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_read_is_at_the_offset_committed_last() {
    let fixture = Fixture::start_where_members_die();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 6);
    let mut reader = by_hand(&fixture).await;
    reader.until(|it| it.read.len() == 6).await;
    // Offsets 0, 1 and 2 are consumed.
    let offsets = [(
        partition("orders", 0),
        CommittedOffset::from(Offset::new(3)),
    )];
    reader.consumer.commit_offsets(&offsets).await.unwrap();
    drop(reader);
    let mut successor = by_hand(&fixture).await;
    successor.until(|it| it.read.len() == 3).await;
    assert_eq!(successor.offsets("orders-0"), [3, 4, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn strategy_1_auto_commit_commits_what_was_polled() {
    let fixture = Fixture::start_where_members_die();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 10);
    let mut reader = fixture.member(GROUP, "orders").await;
    reader.until(|it| it.read.len() == 10).await;
    while committed(&reader, 0).await != Some(10) {
        reader.poll_once().await;
    }
    // A consumer that dies now loses nothing, and its successor repeats nothing.
    drop(reader);
    fixture.fill(topic, 0..1, 1);
    let mut successor = fixture.member(GROUP, "orders").await;
    successor.until(|it| !it.read.is_empty()).await;
    assert_eq!(successor.offsets("orders-0"), [10]);
}

#[tokio::test(flavor = "multi_thread")]
async fn strategy_1_auto_commit_may_cause_duplicates() {
    let fixture = Fixture::start_where_members_die();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 10);
    // An auto-commit interval longer than the test.
    let config = fixture
        .config(GROUP)
        .set("auto.commit.interval.ms", 600_000);
    let mut reader = Reader::subscribed(&config, "orders").await;
    reader.until(|it| it.read.len() == 10).await;
    assert_eq!(committed(&reader, 0).await, None);
    drop(reader);
    let mut successor = fixture.member(GROUP, "orders").await;
    successor.until(|it| it.read.len() == 10).await;
    assert_eq!(successor.offsets("orders-0"), (0..10).collect::<Vec<i64>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn strategy_2_manual_commit_sync_waits_until_it_is_done() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 2);
    fixture.fill(topic, 0..2, 5);
    let mut reader = by_hand(&fixture).await;
    reader.until(|it| it.read.len() == 10).await;
    assert_eq!(committed(&reader, 0).await, None);
    reader.consumer.commit().await.unwrap();
    assert_eq!(committed(&reader, 0).await, Some(5));
    assert_eq!(committed(&reader, 1).await, Some(5));
    // One partition, with a note.
    let noted = CommittedOffset {
        metadata: "half of them".to_owned(),
        ..CommittedOffset::from(Offset::new(2))
    };
    let name = partition("orders", 1);
    let offsets = [(name.clone(), noted.clone())];
    reader.consumer.commit_offsets(&offsets).await.unwrap();
    let found = reader.consumer.committed(std::slice::from_ref(&name)).await;
    assert_eq!(found.unwrap()[&name], Some(noted));
    assert_eq!(committed(&reader, 0).await, Some(5));
    // Closing commits nothing more.
    fixture.fill(topic, 0..2, 1);
    reader.until(|it| it.read.len() == 12).await;
    reader.consumer.close().await.unwrap();
    let mut successor = by_hand(&fixture).await;
    successor.until(|it| it.read.len() == 5).await;
    assert_eq!(successor.offsets("orders-0"), [5]);
    assert_eq!(successor.offsets("orders-1"), [2, 3, 4, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn strategy_2_manual_commit_async_goes_on_reading() {
    let fixture = Fixture::start();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 3);
    let mut reader = by_hand(&fixture).await;
    reader.until(|it| it.read.len() == 3).await;
    let pending = reader.consumer.commit_async().unwrap();
    // The consumer is not held up meanwhile.
    fixture.fill(topic, 0..1, 1);
    reader.until(|it| it.read.len() == 4).await;
    pending.await.unwrap();
    assert_eq!(committed(&reader, 0).await, Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn strategy_3_commit_on_processing_loses_no_message() {
    let fixture = Fixture::start_where_members_die();
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 4);
    let mut reader = by_hand(&fixture).await;
    let mut processed = Vec::new();
    reader.until(|it| it.read.len() == 4).await;
    // Each is processed, then committed; the third was not committed yet when the consumer dies.
    for (_, offset) in &reader.read[..3] {
        processed.push(*offset);
        if *offset < 2 {
            let done = CommittedOffset::from(Offset::new(offset + 1));
            let offsets = [(partition("orders", 0), done)];
            reader.consumer.commit_offsets(&offsets).await.unwrap();
        }
    }
    drop(reader);
    let mut successor = by_hand(&fixture).await;
    successor.until(|it| it.read.len() == 2).await;
    processed.extend(successor.offsets("orders-0"));
    assert_eq!(processed, [0, 1, 2, 2, 3]);
}
