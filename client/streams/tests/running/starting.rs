//! Topics, offsets and directories that do not fit the topology.

use std::time::Duration;

use corelog_streams::{Json, StreamsBuilder, Text, TimeWindows};

use super::harness::{
    CHANGELOG, Cluster, RESET, TIMEOUT, assert_mentions, counting, error_of, failure, start,
    until_running,
};
use super::warnings::Warnings;

#[tokio::test]
async fn missing_topics_and_unequal_partitions_are_named() {
    let cluster = Cluster::with_topics(&[("left", 2), ("right", 3)]).await;
    let config = cluster.config("a");
    assert_mentions(
        &failure(&counting("counts"), &config).await,
        &["do not exist: in, out"],
    );

    let merging = |repartitions| {
        let builder = StreamsBuilder::new();
        let mut right = builder.stream::<String, String>("right", Text);
        if repartitions {
            right = right.repartition("like-left");
        }
        builder
            .stream("left", Text)
            .merge(right)
            .group_by_key()
            .count("counts")
            .updates()
            .for_each(|_, _| {});
        builder.build().unwrap()
    };
    assert_mentions(
        &failure(&merging(false), &config).await,
        &["left has 2, right has 3"],
    );
    assert_mentions(
        &failure(&merging(true), &config.clone().set("linger.ms", "soon")).await,
        &["linger.ms"],
    );
    let streams = start(&merging(true), &config).await;
    until_running(&streams, 3 + 2).await;
    assert_mentions(
        &failure(&merging(true), &config).await,
        &["in use", "state.dir"],
    );
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn state_that_no_longer_fits_is_refused_until_a_reset() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let (topology, config, admin) = (counting("counts"), cluster.config("a"), &cluster.admin);
    let run = async |count| {
        let streams = start(&topology, &config).await;
        assert_eq!(cluster.read("out", count).await, vec!["k=1"; count]);
        streams.close_and_leave(TIMEOUT).await.unwrap();
    };
    cluster.write("in", ["k="]).await;
    run(1).await;
    assert_mentions(
        &failure(&counting("renamed"), &config).await,
        &["in-0", "offset 1", "store renamed", RESET],
    );

    admin.delete_topics(&[CHANGELOG]).await.unwrap();
    assert_mentions(
        &failure(&topology, &config).await,
        &[CHANGELOG, "was deleted", RESET],
    );

    // That completes a reset. The file with the old count is still there.
    admin.delete_groups(&["app"]).await.remove(0).unwrap();
    run(2).await;

    admin.delete_groups(&["app"]).await.remove(0).unwrap();
    assert_mentions(
        &failure(&topology, &config).await,
        &["in-0 has no committed offset", RESET],
    );

    cluster.grow("in", 2).await;
    assert_mentions(
        &failure(&topology, &config).await,
        &[CHANGELOG, "now need 2", RESET],
    );
}

#[tokio::test]
async fn auto_offset_reset_applies_only_to_the_first_start() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let topology = counting("counts");
    let config = |reset| cluster.config("a").set("auto.offset.reset", reset);
    cluster.write("in", ["before="]).await;
    assert_mentions(
        &failure(&topology, &config("none")).await,
        &["in-0", "auto.offset.reset"],
    );
    let streams = start(&topology, &config("latest")).await;
    until_running(&streams, 1).await;
    streams.close(TIMEOUT).await.unwrap();

    cluster.write("in", ["between="]).await;
    let streams = start(&topology, &config("latest")).await;
    assert_eq!(cluster.read("out", 1).await, ["between=1"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_source_that_grows_ends_the_instance() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let streams = start(&counting("counts"), &cluster.config("a")).await;
    until_running(&streams, 1).await;
    cluster.grow("in", 2).await;
    let message = error_of(streams.ended()).await;
    assert_mentions(&message, &["in was recreated or got more partitions"]);
}

#[tokio::test]
async fn topics_that_would_loop_dead_letters_or_compact_windows_are_named() {
    let cluster = Cluster::with_topics(&[("in", 1), ("per-second", 1)]).await;
    cluster
        .configure("per-second", "cleanup.policy", "compact")
        .await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(Duration::from_secs(1)))
        .count("counts")
        .on_window_close()
        .to("per-second", Json);
    let (topology, config) = (builder.build().unwrap(), cluster.config("a"));
    let looping = config
        .clone()
        .set("errors.dead.letter.queue.topic.name", "in");
    assert_mentions(&failure(&topology, &looping).await, &["does not read"]);

    let warnings = Warnings::record();
    let streams = start(&topology, &config).await;
    warnings
        .until_one_mentions(&["per-second", "WindowedKey"])
        .await;
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn topics_that_are_deleted_under_an_instance_end_it_and_are_named() {
    for topic in ["out", CHANGELOG] {
        let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
        let config = cluster.config("a").set("metadata.max.age.ms", 100);
        let streams = start(&counting("counts"), &config).await;
        until_running(&streams, 1).await;
        cluster.admin.delete_topics(&[topic]).await.unwrap();
        let message = error_of(streams.ended()).await;
        assert_mentions(&message, &["were deleted", topic]);
    }
}
