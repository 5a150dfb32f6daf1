//! A worker allocates per batch, commit and new aggregate, never per record. Keys and values are
//! numbers here, which need no memory of their own.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../../protocol/tests/counting_allocator/mod.rs"]
#[expect(dead_code, reason = "no closure can enclose a worker's thread")]
mod counting_allocator;
#[path = "running/harness.rs"]
#[expect(dead_code, reason = "the other tests use all of it")]
mod harness;

use std::time::Duration;

use corelog_client::{Producer, ProducerRecord, Timestamp};
use corelog_streams::{JoinWindows, KStream, Number, StreamsBuilder, TimeWindows};
use harness::{Cluster, TIMEOUT};
use tokio::sync::mpsc;

const KEYS: u64 = 10;
/// Records that fill the stores and buffers before the count begins.
const WARM_UP: u64 = 2000;
const RECORDS: u64 = 20_000;
/// The budget for all records, including the clients on the worker's thread.
const CALLS: usize = RECORDS as usize / 10;

/// Counts the worker's allocations between two records. Each record's value and time is its index.
async fn assert_allocations(operators: fn(KStream<u64, u64>) -> KStream<u64, u64>) {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let producer = Producer::new(&cluster.connection.clone().set("linger.ms", 1000))
        .await
        .unwrap();
    for index in 0..=WARM_UP + RECORDS {
        let (key, value) = ((index % KEYS).to_be_bytes(), index.to_be_bytes());
        let record = ProducerRecord::to("in").timestamp(Timestamp::new(index.cast_signed()));
        drop(producer.send(record.key(&key).value(&value)).await.unwrap());
    }
    producer.flush().await.unwrap();

    let (sender, mut counts) = mpsc::channel(2);
    let builder = StreamsBuilder::new();
    let input = builder
        .stream::<u64, u64>("in", Number)
        .peek(move |_, index| {
            if [WARM_UP, WARM_UP + RECORDS].contains(index) {
                sender.try_send(counting_allocator::calls()).unwrap();
            }
        });
    operators(input).to("out", Number);
    // Otherwise a slow machine would make more batches and commits.
    let config = cluster
        .config("a")
        .set("commit.interval.ms", 4000)
        .set("linger.ms", 1000);
    let streams = harness::start(&builder.build().unwrap(), &config).await;
    let mut next = async || {
        tokio::time::timeout(TIMEOUT, counts.recv())
            .await
            .unwrap()
            .unwrap()
    };
    let before = next().await;
    let calls = next().await - before;
    streams.close(TIMEOUT).await.unwrap();
    assert!(calls < CALLS, "{calls} allocations for {RECORDS} records");
}

#[tokio::test]
async fn stateless_operators_and_sinks_allocate_nothing() {
    assert_allocations(|input| {
        let (even, odd) = input
            .filter(|key, _| *key > 0)
            .branch(|key, _| key % 2 == 0);
        even.map(|key, value| (value, key))
            .merge(odd.flat_map_values(|value| [value; 2]))
    })
    .await;
}

#[tokio::test]
async fn aggregates_and_lookups_allocate_nothing() {
    assert_allocations(|input| {
        let counts = input.clone().group_by_key().count("counts");
        let windows = TimeWindows::hopping(Duration::from_secs(20), Duration::from_secs(10));
        let grouped = input
            .join_table(&counts, |_, _, count| *count)
            .group_by_key();
        let sums = grouped
            .windowed_by(windows)
            .reduce("sums", |sum, count| *sum += count);
        sums.emit_every_update()
            .updates()
            .map_values(|sum| sum.value)
    })
    .await;
}

#[tokio::test]
async fn a_join_of_streams_allocates_nothing() {
    assert_allocations(|input| {
        let (left, right) = input.branch(|_, index| (index / KEYS).is_multiple_of(2));
        let windows = JoinWindows::within(Duration::from_millis(KEYS));
        left.join(right, windows, "pairs", |_, left, right| left + right)
    })
    .await;
}
