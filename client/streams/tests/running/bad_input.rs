//! A record that fails ends the instance before its offset, or becomes a dead letter.

use corelog_streams::{StreamsBuilder, Text, Topology};

use super::harness::{Cluster, TIMEOUT, assert_mentions, failure, start};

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
