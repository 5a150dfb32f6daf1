//! Every record counts once, through crashes, rebalances and aborted transactions.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, mpsc};

use corelog_client::{Offset, OffsetQuery, ProducerRecord};
use corelog_streams::{
    Encode, IsolationLevel, MessagePack, Streams, StreamsBuilder, StreamsError, Text,
};

use super::harness::{Cluster, TIMEOUT, counting, start, until, until_running};
use super::warnings::Warnings;

/// While words arrive, an instance crashes and returns with fewer workers, the broker is killed,
/// and a second instance comes and goes. A word that is lost or repeated would skip or repeat a count.
#[tokio::test]
async fn each_count_leaves_once_through_crashes_and_rebalances() {
    let cluster = Cluster::with_topics(&[("in", 3), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by("words", |_, word| word.clone())
        .count("counts")
        .emit_every_update()
        .to("out", Text);
    let topology = builder.build().unwrap();
    let config = (cluster.config("a"))
        .set("statestore.cache.max.bytes", 1_000)
        .set("statestore.checkpoint.interval.ms", 100)
        .set("repartition.purge.interval.ms", 200)
        .set("transaction.timeout.ms", 3_000)
        .set("batch.size", 200);
    let words = || (0..500).map(|it| format!("{it}=w{}", it % 50));

    let first = start(&topology, &config.clone().set("num.stream.threads", 2)).await;
    cluster.write("in", words()).await;
    cluster.read("out", 1).await;
    cluster.write("in", words()).await;
    drop(first);
    let first = start(&topology, &config).await;
    until_running(&first, 6).await;
    cluster.write("in", words()).await;
    let cluster = cluster.with_broker_killed_and_restarted();
    let second = start(&topology, &cluster.config("b")).await;
    until_running(&second, 3).await;
    cluster.write("in", words()).await;
    second.close_and_leave(TIMEOUT).await.unwrap();
    cluster.write("in", words()).await;

    let counts = BTreeSet::from_iter(cluster.read("out", 2_500).await);
    let expected = (0..2_500).map(|it| format!("w{}={}", it % 50, it / 50 + 1));
    assert_eq!(counts, expected.collect());
    let log_start = || cluster.offset("app-words-repartition", OffsetQuery::Earliest);
    until(async || log_start().await > Offset::ZERO).await;
    first.close(TIMEOUT).await.unwrap();
}

/// Counts `k` once, then blocks on its second record until the sender is dropped.
async fn blocked(cluster: &Cluster) -> (Streams, mpsc::Sender<()>) {
    let (release, released) = mpsc::channel();
    let (released, blocks) = (Mutex::new(released), Arc::new(OnceLock::new()));
    let has_blocked = Arc::clone(&blocks);
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .peek(move |_, value| {
            if value == "block" && blocks.set(()).is_ok() {
                released.lock().unwrap().recv().ok();
            }
        })
        .named("wait")
        .group_by_key()
        .count("counts")
        .emit_every_update()
        .to("out", Text);
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    cluster.write("in", ["k="]).await;
    cluster.read("out", 1).await;
    cluster.write("in", ["k=block"]).await;
    until(async || has_blocked.get().is_some()).await;
    (streams, release)
}

/// A worker stalls and is put out of the group. Another one processes its record. When the first
/// wakes up, it must neither commit that record too, nor keep the count that it made of it.
#[tokio::test]
async fn a_worker_that_was_put_out_commits_nothing_and_catches_up_later() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let (stalled, release) = blocked(&cluster).await;
    cluster.remove_members().await;
    let other = start(&counting("counts"), &cluster.config("b")).await;
    cluster.write("in", ["k="]).await;
    cluster.read("out", 3).await;

    drop(release);
    until(async || stalled.metrics().workers[0].aborts > 0).await;
    other.close_and_leave(TIMEOUT).await.unwrap();
    cluster.write("in", ["k="]).await;
    assert_eq!(cluster.read("out", 4).await, ["k=1", "k=2", "k=3", "k=4"]);
    stalled.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_blocking_operator_is_named_and_closing_gives_up_on_it() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let warnings = Warnings::record();
    let (streams, _release) = blocked(&cluster).await;
    warnings
        .until_one_mentions(&["blocks its worker", "operator=\"wait\""])
        .await;
    let closed = streams.close(TIMEOUT / 1_000).await;
    assert!(matches!(closed, Err(StreamsError::CloseTimeout { .. })));
}

#[tokio::test]
async fn changes_beyond_their_limit_are_committed_early() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let config = (cluster.config("a"))
        .set("transaction.timeout.ms", 600_000)
        .set("commit.interval.ms", 300_000)
        .set("statestore.uncommitted.max.bytes", 5_000);
    let streams = start(&counting("counts"), &config).await;
    let (counts, key) = (
        streams.store::<String, u64>("counts").unwrap(),
        "k".to_owned(),
    );
    cluster.write("in", ["k="]).await;
    let latest = counts
        .clone()
        .with_isolation(IsolationLevel::ReadUncommitted);
    until(async || matches!(latest.get(&key).await, Ok(Some(1)))).await;
    assert_eq!(counts.get(&key).await.unwrap(), None);

    cluster
        .write("in", (0..1_000).map(|it| format!("{it}=")))
        .await;
    cluster.read("out", 1).await;
    assert_eq!(counts.get(&key).await.unwrap(), Some(1));
    streams.close(TIMEOUT).await.unwrap();
}

/// The records at its position are gone, but only because its successor has processed them.
#[tokio::test]
async fn a_worker_that_was_put_out_survives_the_purge_of_its_input() {
    const REPARTITION: &str = "app-again-repartition";
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let (release, released) = mpsc::channel::<()>();
    let (released, blocks) = (Mutex::new(released), Arc::new(OnceLock::new()));
    let (has_blocked, (seen, sees)) = (Arc::clone(&blocks), mpsc::channel());
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .repartition("again")
        .peek(move |key, _| {
            if blocks.set(()).is_ok() {
                released.lock().unwrap().recv().ok();
            }
            seen.send(key.clone()).ok();
        })
        .filter(|_, value| value.is_empty())
        .to("out", Text);
    let topology = builder.build().unwrap();
    // It fetches little ahead, and commits nothing meanwhile.
    let config = cluster
        .config("a")
        .set("max.partition.fetch.bytes", 1024)
        .set("fetch.max.bytes", 1024)
        .set("transaction.timeout.ms", 600_000)
        .set("commit.interval.ms", 300_000);
    let stalled = start(&topology, &config).await;
    let write = async |key: &str, length: usize| {
        let mut value = Vec::new();
        MessagePack.encode(&"x".repeat(length), &mut value).unwrap();
        cluster
            .send(ProducerRecord::to(REPARTITION).key(key).value(&value))
            .await;
    };
    write("block", 1).await;
    until(async || has_blocked.get().is_some()).await;
    cluster.remove_members().await;
    let other = start(
        &topology,
        &cluster.config("b").set("repartition.purge.interval.ms", 20),
    )
    .await;
    for _ in 0..20 {
        write("large", 500_000).await;
    }
    write("first", 0).await;
    until(async || cluster.offset(REPARTITION, OffsetQuery::Earliest).await == Offset::new(22))
        .await;
    other.close_and_leave(TIMEOUT).await.unwrap();

    drop(release);
    write("second", 0).await;
    until(async || sees.try_iter().any(|it| it == "second")).await;
    stalled.close(TIMEOUT).await.unwrap();
    assert_eq!(cluster.read("out", 2).await, ["first=", "second="]);
}
