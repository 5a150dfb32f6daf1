//! A record that fails ends the instance before its offset, or becomes a dead letter.

use std::time::Duration;

use corelog_client::{Offset, ProducerRecord};
use corelog_streams::{Codec, StreamsBuilder, Text, TimeWindows, Timestamp, Topology};

use super::harness::{Cluster, TIMEOUT, assert_mentions, failure, start, until_running};
use super::warnings::Warnings;

fn mapping(function: fn(usize) -> String) -> Topology {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, usize>("in", Text)
        .map_values(function)
        .named("spell")
        .to("out", Text);
    builder.build().unwrap()
}

#[tokio::test]
async fn a_failed_record_is_named_and_reached_again() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1), ("dead", 1)]).await;
    let (topology, config) = (mapping(|it| it.to_string()), cluster.config("a"));
    cluster.write("in", ["a=1", "b=two", "c=0"]).await;
    let inflating = mapping(|_| "x".repeat(2 << 20));
    assert_mentions(
        &failure(&inflating, &config).await,
        &["offset 0", "max.request.size"],
    );
    assert_mentions(
        &failure(&topology, &config).await,
        &["topic in, partition 0", "offset 1"],
    );

    let config = config.set("errors.dead.letter.queue.topic.name", "dead");
    let dividing = mapping(|it| (1 / it).to_string());
    assert_mentions(
        &failure(&dividing, &config).await,
        &[
            "topic in, partition 0",
            "offset 2",
            "spell",
            "divide by zero",
        ],
    );

    let streams = start(&topology, &config).await;
    assert_eq!(cluster.read("out", 2).await, ["a=1", "c=0"]);
    assert_eq!(cluster.read("dead", 1).await, ["b=two"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn an_oversized_aggregate_is_named_and_fits_once_the_setting_is_raised() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, usize>("in", Text)
        .group_by_key()
        .aggregate("texts", |_, length, text: &mut String| {
            *text += &"x".repeat(*length)
        })
        .map_values(|text| text.len())
        .to("out", Text);
    let (topology, config) = (builder.build().unwrap(), cluster.config("a"));
    cluster.write("in", ["hot=2000000"]).await;
    assert_mentions(
        &failure(&topology, &config).await,
        &[
            "operator",
            "store texts",
            "key \"hot\" in partition 0",
            "max.request.size",
        ],
    );
    let config = config.set("max.request.size", 3 << 20);
    assert_mentions(
        &failure(&topology, &config.clone().set("buffer.memory", 1_500_000)).await,
        &["app-texts-changelog", "buffer.memory"],
    );
    let streams = start(&topology, &config).await;
    assert_eq!(cluster.read("out", 1).await, ["hot=2000000"]);
    streams.close(TIMEOUT).await.unwrap();
}

/// A table is loaded from its source, up to an offset that a tool has set. It must not leave out a
/// row unasked.
#[tokio::test]
async fn a_row_that_cannot_be_loaded_goes_to_the_handler_and_is_counted() {
    fn tables<V: 'static>() -> Topology
    where
        Text: Codec<V>,
    {
        let builder = StreamsBuilder::new();
        drop(builder.global_table::<String, V>("global", Text, "global"));
        builder
            .table::<Option<String>, V>("in", Text, "local")
            .to("out", Text);
        builder.build().unwrap()
    }
    let cluster = Cluster::with_topics(&[("in", 1), ("global", 1), ("out", 1), ("dead", 1)]).await;
    cluster.send(ProducerRecord::to("in").value("0")).await;
    cluster.write("in", ["a=1", "b=1000"]).await;
    cluster.set_offset("in", Offset::new(3)).await;

    let (topology, config) = (tables::<u8>(), cluster.config("b"));
    assert_mentions(
        &failure(&topology, &config).await,
        &["source-in", "topic in, partition 0, offset 2"],
    );
    let warnings = Warnings::record();
    cluster.write("global", ["c=1000"]).await;
    let config = config.set("errors.dead.letter.queue.topic.name", "dead");
    let streams = start(&topology, &config).await;
    until_running(&streams, 1).await;
    warnings
        .until_one_mentions(&["skips", "topic global, partition 0, offset 0"])
        .await;
    let metrics = streams.metrics();
    assert_eq!(metrics.skipped_rows["local"], 2);
    assert_mentions(
        &metrics.to_prometheus(),
        &["store_skipped_rows_total{store=\"global\"} 1"],
    );
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn late_records_and_times_in_the_far_future_are_named() {
    let cluster = Cluster::with_topics(&[("timed", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream_with_time::<String, i64>("timed", Text, |_, time| Timestamp::new(*time))
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(Duration::from_millis(10)))
        .count("per-window")
        .on_window_close()
        .for_each(|_, _| {});
    let warnings = Warnings::record();
    cluster
        .write("timed", ["k=10", "k=9", "k=99999999999999"])
        .await;
    assert_mentions(
        &failure(&builder.build().unwrap(), &cluster.config("a")).await,
        &[
            "operator source-timed",
            "topic timed, partition 0, offset 2",
            "max.timestamp.ahead.ms",
        ],
    );
    warnings
        .until_one_mentions(&[
            "operator",
            "per-window",
            "topic timed, partition 0, offset 1",
            "grace",
        ])
        .await;
}

#[tokio::test]
async fn a_sink_that_refuses_a_result_is_named() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    cluster.configure("out", "max.message.bytes", "1000").await;
    cluster.write("in", ["k=2000"]).await;
    let message = failure(&mapping(|it| "x".repeat(it)), &cluster.config("a")).await;
    assert_mentions(&message, &["out-0", "max.message.bytes"]);
}
