//! Stream time behind a repartition topic, on idle input, and through restarts.

use std::time::Duration;

use corelog_client::{PartitionIndex, ProducerRecord};
use corelog_streams::{KStream, Streams, StreamsBuilder, Text, TimeWindows, Timestamp};

use super::harness::{Cluster, TIMEOUT, start, until};
use super::warnings::Warnings;

#[tokio::test]
async fn a_window_stays_open_until_the_slowest_task_upstream_has_passed_it_or_is_idle() {
    let cluster = Cluster::with_topics(&[("in", 2), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<(), String>("in", Text)
        .group_by("words", |(), word| word.clone())
        .windowed_by(TimeWindows::tumbling(Duration::from_secs(60)))
        .count("counts")
        .on_window_close()
        .map_values(|it| format!("{} in minute {}", it.value, it.window.start.get() / 60_000))
        .to("out", Text);
    let topology = builder.build().unwrap();
    let send = async |partition, minute: i64| {
        let record = ProducerRecord::to("in")
            .value("k")
            .partition(PartitionIndex::new(partition));
        cluster
            .send(record.timestamp(Timestamp::new(minute * 60_000)))
            .await;
    };

    let streams = start(
        &topology,
        &cluster.config("a").set("source.idle.ms", 600_000),
    )
    .await;
    let (counts, key) = (
        streams.window_store::<String, u64>("counts").unwrap(),
        "k".to_owned(),
    );
    send(0, 0).await;
    send(0, 9).await;
    until(async || counts.fetch(&key, ..).await.is_ok_and(|it| it.len() == 2)).await;
    send(1, 0).await;
    send(1, 5).await;
    assert_eq!(cluster.read("out", 1).await, ["k=2 in minute 0"]);
    streams.close_and_leave(TIMEOUT).await.unwrap();

    let streams = start(&topology, &cluster.config("b").set("source.idle.ms", 0)).await;
    assert_eq!(cluster.read("out", 2).await[1..], ["k=1 in minute 5"]);
    streams.close(TIMEOUT).await.unwrap();
}

const MINUTE: Duration = Duration::from_secs(60);

async fn send(cluster: &Cluster, partition: i32, key: &str, value: &str, minute: i64) {
    let record = ProducerRecord::to("in")
        .key(key)
        .value(value)
        .partition(PartitionIndex::new(partition));
    cluster
        .send(record.timestamp(Timestamp::new(minute * 60_000)))
        .await;
}

fn counts_by_minute(input: KStream<String, u64>, store: &str) -> KStream<String, u64> {
    let windowed = input
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(MINUTE));
    windowed
        .count(store)
        .on_window_close()
        .map_values(|it| it.value)
}

#[tokio::test]
async fn the_open_window_of_an_idle_task_counts_downstream() {
    let cluster = Cluster::with_topics(&[("in", 3), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let users = counts_by_minute(builder.stream("in", Text), "by-user");
    let all = users
        .select_key(|_, _| "users".to_owned())
        .repartition("all");
    counts_by_minute(all, "total").to("out", Text);
    send(&cluster, 1, "idle", "1", 0).await;
    for minute in [0, 5, 9] {
        send(&cluster, 0, "busy", "1", minute).await;
    }
    let streams = start(
        &builder.build().unwrap(),
        &cluster.config("a").set("source.idle.ms", 0),
    )
    .await;
    assert_eq!(cluster.read("out", 1).await, ["users=2"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_partition_with_only_rejected_records_holds_nobody() {
    let cluster = Cluster::with_topics(&[("in", 2), ("out", 1), ("dead", 1)]).await;
    let builder = StreamsBuilder::new();
    counts_by_minute(builder.stream("in", Text).repartition("all"), "counts").to("out", Text);
    for minute in [0, 5] {
        send(&cluster, 0, "k", "1", minute).await;
    }
    let config = cluster
        .config("a")
        .set("source.idle.ms", 500)
        .set("errors.dead.letter.queue.topic.name", "dead");
    let streams = start(&builder.build().unwrap(), &config).await;
    let rejected = until(async || {
        send(&cluster, 1, "k", "no number", 0).await;
        false
    });
    tokio::select! {
        out = cluster.read("out", 1) => assert_eq!(out, ["k=1"]),
        () = rejected => unreachable!(),
    }
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_window_closes_in_several_transactions_and_continues_after_a_failure() {
    const KEYS: usize = 1000;
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let topology = |fails_at: &'static str| {
        let builder = StreamsBuilder::new();
        let input = builder.stream::<String, u64>("in", Text);
        let keys =
            input.flat_map(|_, value| (0..KEYS).map(move |key| (format!("{key:03}"), value)));
        let slow = counts_by_minute(keys.mark_as_partitioned(), "counts").peek(move |key, _| {
            assert_ne!(key, fails_at);
            std::thread::sleep(Duration::from_millis(1));
        });
        slow.to("out", Text);
        builder.build().unwrap()
    };
    let config = cluster.config("a").set("stream.time.idle.ms", 0);
    send(&cluster, 0, "k", "1", 0).await;
    let streams = Streams::start(topology("700"), &config).await.unwrap();
    streams.ended().await.unwrap_err();
    streams.close(TIMEOUT).await.unwrap_err();
    assert_eq!(cluster.read("out", 1).await[0], "000=1");

    let streams = start(&topology("none"), &config).await;
    let expected = Vec::from_iter((0..KEYS).map(|key| format!("{key:03}=1")));
    assert_eq!(cluster.read("out", KEYS).await, expected);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn an_added_store_starts_empty_and_the_others_keep_their_times() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    for (stores, minutes, expected) in [
        (&["old"][..], [0, 1], &["k=old 1"][..]),
        (
            &["old", "added"],
            [1, 2],
            &["k=old 1", "k=old 2", "k=added 1"],
        ),
    ] {
        let builder = StreamsBuilder::new();
        let input = builder.stream("in", Text);
        for &store in stores {
            counts_by_minute(input.clone(), store)
                .map_values(move |count| format!("{store} {count}"))
                .to("out", Text);
        }
        for minute in minutes {
            send(&cluster, 0, "k", "1", minute).await;
        }
        let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
        assert_eq!(cluster.read("out", expected.len()).await, expected);
        streams.close(TIMEOUT).await.unwrap();
    }
}

#[tokio::test]
async fn a_task_whose_only_records_come_through_a_cycle_is_idle() {
    let cluster = Cluster::with_topics(&[("in", 2), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, u64>("in", Text);
    let spread = input
        .clone()
        .flat_map(|_, value| (0..8).map(move |key| (key.to_string(), value)));
    let counts = counts_by_minute(spread.repartition("spread"), "counts");
    counts.merge(input.filter(|_, _| false)).to("out", Text);
    let config = cluster.config("a").set("source.idle.ms", 500);
    let streams = start(&builder.build().unwrap(), &config).await;
    let mut minutes = 0..;
    let flowing = until(async || {
        send(&cluster, 0, "k", "1", minutes.next().unwrap()).await;
        false
    });
    tokio::select! {
        out = cluster.read("out", 8) => assert!(out.iter().all(|it| it.ends_with("=1")), "{out:?}"),
        () = flowing => unreachable!(),
    }
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_record_and_a_row_that_meet_out_of_order_are_reported() {
    let (cluster, warnings) = (
        Cluster::with_topics(&[("in", 1), ("rows", 1), ("out", 1)]).await,
        Warnings::record(),
    );
    let builder = StreamsBuilder::new();
    let table = builder.table::<String, String>("rows", Text, "raced");
    let input = builder.stream::<String, String>("in", Text);
    let joined = input.join_table(&table, |_, _, row| row.clone());
    joined.named("racing").to("out", Text);
    cluster.write_at("rows", "k=row", 120_000).await;
    send(&cluster, 0, "k", "record", 3).await;
    send(&cluster, 0, "k", "record", 1).await;
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    warnings
        .until_one_mentions(&["racing", "time 60000", "as of 120000", "Store::retention"])
        .await;
    cluster.write_at("rows", "k=row", 150_000).await;
    warnings
        .until_one_mentions(&["raced", "time 150000", "up to 180000", "max.task.idle.ms"])
        .await;
    for sample in [
        r#"newer_rows_total{task="0_0",operator="racing"} 1"#,
        r#"late_rows_total{task="0_0",operator="table-raced"} 1"#,
    ] {
        until(async || streams.metrics().to_prometheus().contains(sample)).await;
    }
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_join_that_cannot_wait_for_its_table_warns_at_the_start() {
    let (cluster, warnings) = (
        Cluster::with_topics(&[("in", 1), ("out", 1)]).await,
        Warnings::record(),
    );
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, String>("in", Text);
    let counts = input
        .clone()
        .group_by("back", |_, it| it.clone())
        .count("counts");
    let joined = input.join_table(&counts, |_, _, count| *count);
    joined.named("impatient").to("out", Text);
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    warnings
        .until_one_mentions(&["impatient", "cannot wait", "an application of its own"])
        .await;
    streams.close(TIMEOUT).await.unwrap();
}
