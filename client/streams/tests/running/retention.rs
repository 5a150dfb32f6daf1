//! Which records are deleted, and what a task does if it still needed them.

use std::time::Duration;

use corelog_client::{Offset, OffsetQuery};
use corelog_streams::{JoinWindows, StreamsBuilder, Text, TimeWindows};

use super::harness::{
    CHANGELOG, Cluster, TIMEOUT, assert_mentions, counting, failure, start, until,
};

const MINUTE: Duration = Duration::from_secs(60);

async fn send(cluster: &Cluster, topic: &str, minute: i64) {
    let record = format!("k={minute}");
    cluster.write_at(topic, &record, minute * 60_000).await;
}

/// An application is stopped over a weekend, and returns without its files. If the changelogs had
/// expired by the clock, it would count its open windows from zero, and miss partners in its joins.
#[tokio::test]
async fn changelogs_lose_their_expired_windows_and_nothing_else() {
    let cluster = Cluster::with_topics(&[("in", 1), ("other", 1), ("out", 1), ("pairs", 1)]).await;
    let builder = StreamsBuilder::new();
    let [input, other] = ["in", "other"].map(|it| builder.stream::<String, u64>(it, Text));
    input
        .clone()
        .join(other, JoinWindows::within(MINUTE), "join", |_, a, b| a + b)
        .to("pairs", Text);
    input
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(MINUTE))
        .count("counts")
        .updates()
        .map_values(|it| it.value)
        .to("out", Text);
    let topology = builder.build().unwrap();
    let config = |instance| {
        cluster
            .config(instance)
            .set("repartition.purge.interval.ms", 20)
    };

    // The second run knows from its files where the first one's windows are.
    for (count, minute) in [(1, 0), (2, 60)] {
        let streams = start(&topology, &config("a")).await;
        send(&cluster, "in", minute).await;
        cluster.read("out", count).await;
        for changelog in [CHANGELOG, "app-join-left-changelog"] {
            let described = cluster
                .admin
                .describe_topics(&[changelog])
                .await
                .unwrap()
                .remove(0);
            let mut configs = described.unwrap().configs.into_iter();
            assert!(configs.any(|it| it.name == "retention.ms" && it.value == "-1"));
            let log_start = || cluster.offset(changelog, OffsetQuery::Earliest);
            until(async || (log_start().await > Offset::ZERO) == (minute > 0)).await;
        }
        streams.close_and_leave(TIMEOUT).await.unwrap();
    }

    let streams = start(&topology, &config("b")).await;
    send(&cluster, "other", 61).await;
    assert_eq!(cluster.read("pairs", 1).await, ["k=121"]);
    send(&cluster, "in", 60).await;
    assert_eq!(cluster.read("out", 3).await, ["k=1", "k=1", "k=2"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn only_what_was_deleted_from_an_external_source_is_skipped() {
    const REPARTITION: &str = "app-again-repartition";
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .repartition("again")
        .to("out", Text);
    let topology = builder.build().unwrap();
    let config = |reset| cluster.config("a").set("auto.offset.reset", reset);
    let run = async |reset, expected: &[&str]| {
        let streams = start(&topology, &config(reset)).await;
        assert_eq!(cluster.read("out", expected.len()).await, expected);
        streams.close_and_leave(TIMEOUT).await.unwrap();
    };
    cluster.write("in", ["a="]).await;
    run("earliest", &["a="]).await;

    cluster.write("in", ["b=", "c="]).await;
    cluster.delete_before("in", Offset::new(2)).await;
    let message = failure(&topology, &config("none")).await;
    assert_mentions(&message, &["in-0 starts at offset 2", "only up to 1"]);
    run("latest", &["a=", "c="]).await;

    cluster.write(REPARTITION, ["d="]).await;
    let end = cluster.offset(REPARTITION, OffsetQuery::Latest).await;
    cluster.delete_before(REPARTITION, end).await;
    let message = failure(&topology, &config("earliest")).await;
    assert_mentions(&message, &[REPARTITION, "skip the deleted records"]);
}

#[tokio::test]
async fn a_position_beyond_the_end_of_a_source_is_not_reset() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    cluster.write("in", ["k="]).await;
    cluster.set_offset("in", Offset::new(5)).await;
    let message = failure(&counting("counts"), &cluster.config("a")).await;
    assert_mentions(&message, &["in-0 was read up to offset 5", "only up to 1"]);
}

/// The tool that the error recommends commits offsets without metadata.
#[tokio::test]
async fn final_results_stand_after_offsets_are_reset() {
    let topics = ["in", "other", "out", "unmatched", "latest"].map(|it| (it, 1));
    let cluster = Cluster::with_topics(&topics).await;
    let builder = StreamsBuilder::new();
    let [input, other] = ["in", "other"].map(|it| builder.stream::<String, u64>(it, Text));
    input
        .clone()
        .left_join(other, JoinWindows::within(MINUTE), "join", |_, a, _| *a)
        .to("unmatched", Text);
    input
        .clone()
        .filter(|_, minute| *minute > 0)
        .map(|_, minute| (minute.to_string(), minute))
        .mark_as_partitioned()
        .group_by_key()
        .count("rows")
        .at_most_every(MINUTE, "held")
        .to("latest", Text);
    input
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(MINUTE))
        .count("counts")
        .on_window_close()
        .map_values(|it| it.window.start.get() / 60_000)
        .to("out", Text);
    let topology = builder.build().unwrap();
    send(&cluster, "in", 2).await;

    // The second run has its files, and the third only the changelogs.
    for (count, instance) in [(1, "a"), (2, "a"), (3, "b")] {
        let config = cluster.config(instance);
        let streams = start(&topology, &config).await;
        send(&cluster, "in", 2 * count + 2).await;
        let minutes = || (1..=count).map(|it| 2 * it);
        let expected = Vec::from_iter(minutes().map(|it| format!("k={it}")));
        assert_eq!(cluster.read("out", expected.len()).await, expected);
        assert_eq!(cluster.read("unmatched", expected.len()).await, expected);
        let expected = Vec::from_iter(minutes().map(|it| format!("{it}=1")));
        assert_eq!(cluster.read("latest", expected.len()).await, expected);
        streams.close_and_leave(TIMEOUT).await.unwrap();

        send(&cluster, "in", 0).await;
        let end = cluster.offset("in", OffsetQuery::Latest).await;
        cluster.delete_before("in", end).await;
        let config = config.set("auto.offset.reset", "none");
        let streams = start(&topology, &config).await;
        assert_mentions(
            &streams.ended().await.unwrap_err().to_string(),
            &["group reset-offsets"],
        );
        streams.close(TIMEOUT).await.unwrap_err();
        cluster.remove_members().await;
        cluster.set_offset("in", end).await;
        cluster.set_offset("other", Offset::ZERO).await;
        send(&cluster, "in", 0).await;
    }
}
