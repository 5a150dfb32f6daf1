//! What a worker does at the bounds of its memory and of its retries.

use corelog_client::{ProducerRecord, TransactionFilter};
use corelog_streams::{StreamsBuilder, Text};

use super::harness::{
    Cluster, TIMEOUT, assert_mentions, counting, eventually, failure, start, until,
};

const TOPICS: &[(&str, i32)] = &[("in", 1), ("out", 1)];

#[tokio::test]
async fn a_partition_is_paused_while_its_queue_is_full() {
    let cluster = Cluster::with_topics(&[("in", 1), ("quiet", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let [input, quiet] = ["in", "quiet"].map(|it| builder.stream::<(), String>(it, Text));
    input.merge(quiet).to("out", Text);
    for _ in 0..20 {
        cluster
            .send(ProducerRecord::to("in").value(&"x".repeat(900)))
            .await;
    }
    let config = (cluster.config("a"))
        .set("max.task.idle.ms", 600_000)
        .set("buffered.bytes.per.partition", 3_000);
    let streams = start(&builder.build().unwrap(), &config).await;
    let buffered = || Some(streams.metrics().tasks.first()?.buffered_bytes);
    let buffered = eventually(async || buffered().filter(|it| *it >= 3_000)).await;
    assert!(buffered < 4_000, "{buffered}");
    cluster.send(ProducerRecord::to("quiet").value("")).await;
    cluster.read("out", 20).await;
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn output_beyond_the_producers_memory_leaves_in_order() {
    let cluster = Cluster::with_topics(TOPICS).await;
    let padded = |number| format!("{number:1000}");
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, u32>("in", Text)
        .flat_map_values(move |first| (first..first + 100).map(padded))
        .to("out", Text);
    cluster.write("in", ["=0", "=100", "=200"]).await;
    let config = (cluster.config("a"))
        .set("buffer.memory", 32 << 10)
        .set("batch.size", 4 << 10);
    let streams = start(&builder.build().unwrap(), &config).await;
    let output = cluster.read("out", 300).await;
    assert!(output.iter().map(|it| &it[1..]).eq((0..300).map(padded)));
    streams.close(TIMEOUT).await.unwrap();
}

/// All the keys together would take longer than a transaction may, however often it is tried.
#[tokio::test]
async fn a_slow_operator_behind_a_table_gets_its_updates_in_several_commits() {
    const KEYS: usize = 5_000;
    let cluster = Cluster::with_topics(TOPICS).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by_key()
        .count("counts")
        .updates()
        .peek(|_, _| std::thread::sleep(std::time::Duration::from_millis(10)))
        .to("out", Text);
    cluster
        .write("in", (0..KEYS).map(|it| format!("{it}=")))
        .await;
    let config = cluster.config("a").set("commit.interval.ms", 5_000);
    let streams = start(&builder.build().unwrap(), &config).await;
    // More than the first commit has.
    let output = cluster.read("out", 40).await;
    assert!(output.len() < KEYS);
    assert_eq!(
        output,
        Vec::from_iter((0..output.len()).map(|it| format!("{it}=1")))
    );
    drop(streams);
}

/// Each commit waits 600 ms for its calls. With a few updates in each, the results would take minutes.
#[tokio::test]
async fn the_wait_for_an_asynchronous_call_does_not_make_commits_smaller() {
    let cluster = Cluster::with_topics(TOPICS).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by_key()
        .count("counts")
        .updates()
        .map_async(1_000, |_, count| async move {
            tokio::time::sleep(std::time::Duration::from_millis(600)).await;
            count
        })
        .to("out", Text);
    cluster
        .write("in", (0..200).map(|it| format!("{it}=")))
        .await;
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    assert_eq!(cluster.read("out", 200).await.len(), 200);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn the_cache_is_evicted_to_its_limit() {
    let cluster = Cluster::with_topics(TOPICS).await;
    let config = cluster.config("a").set("statestore.cache.max.bytes", 5_000);
    let streams = start(&counting("counts"), &config).await;
    for count in 1..=2 {
        cluster
            .write("in", (0..500).map(|it| format!("{it}=")))
            .await;
        let output = cluster.read("out", 500 * count).await;
        let expected = Vec::from_iter((0..500).map(|it| format!("{it}={count}")));
        assert!(output.ends_with(&expected));
        until(async || (1..=5_000).contains(&streams.metrics().tasks[0].cached_bytes)).await;
    }
    until(async || {
        streams.metrics().tasks[0]
            .stores
            .iter()
            .any(|it| it.cache_misses > 400)
    })
    .await;
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn committed_changes_beyond_their_limit_are_checkpointed_early() {
    let cluster = Cluster::with_topics(TOPICS).await;
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, usize>("in", Text);
    drop(input.map_values(|it| "x".repeat(it)).to_table("texts"));
    let config = (cluster.config("a"))
        .set("transaction.timeout.ms", 600_000)
        .set("statestore.checkpoint.interval.ms", 600_000);
    cluster
        .write("in", (0..68).map(|it| format!("{it}=1000000")))
        .await;
    let streams = start(&builder.build().unwrap(), &config).await;
    let file = cluster.file("a", "texts-0.redb");
    until(async || file.metadata().is_ok_and(|it| it.len() > 16 << 20)).await;
    drop(streams);
}

#[tokio::test]
async fn an_instance_whose_transactions_all_fail_ends_with_the_reason() {
    let options = ["--set", "offset.metadata.max.bytes=1"];
    let cluster = Cluster::with_broker_options(TOPICS, &options).await;
    let config = cluster.config("a").set("retry.backoff.ms", 1);
    assert_mentions(
        &failure(&counting("counts"), &config).await,
        &["20 transactions", "metadata"],
    );
}

#[tokio::test]
async fn a_worker_outlasts_its_transactional_id() {
    let options = ["--set", "transactional.id.expiration.ms=1000"];
    let cluster = Cluster::with_broker_options(TOPICS, &options).await;
    cluster.write("in", ["k="]).await;
    let streams = start(&counting("counts"), &cluster.config("a")).await;
    cluster.read("out", 1).await;
    let all = TransactionFilter::default();
    until(async || {
        cluster
            .admin
            .list_transactions(&all)
            .await
            .unwrap()
            .is_empty()
    })
    .await;
    cluster.write("in", ["k="]).await;
    assert_eq!(cluster.read("out", 2).await, ["k=1", "k=2"]);
    streams.close(TIMEOUT).await.unwrap();
}
