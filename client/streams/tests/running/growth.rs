//! Sources that get more partitions while tasks without state read them.

use std::time::Duration;

use corelog_client::{PartitionIndex, ProducerRecord};
use corelog_streams::{StreamsBuilder, Text, TimeWindows, Timestamp};

use super::harness::{Cluster, TIMEOUT, assert_mentions, error_of, start, until_running};

async fn cluster(topics: &[(&str, i32)]) -> Cluster {
    let options = [
        "--set=group.consumer.min.heartbeat.interval.ms=100",
        "--set=group.consumer.heartbeat.interval.ms=100",
    ];
    Cluster::with_broker_options(topics, &options).await
}

#[tokio::test]
async fn a_new_partition_before_a_repartition_is_read_from_its_beginning() {
    let cluster = cluster(&[("in", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<(), String>("in", Text)
        .group_by("by-value", |(), value| value.clone())
        .count("counts")
        .emit_every_update()
        .to("out", Text);
    let config = cluster.config("a").set("auto.offset.reset", "latest");
    let streams = start(&builder.build().unwrap(), &config).await;
    until_running(&streams, 2).await;
    cluster.grow("in", 2).await;
    for partition in [1, 0].map(PartitionIndex::new) {
        let record = ProducerRecord::to("in").partition(partition);
        cluster.send(record.value("k")).await;
    }
    assert_eq!(cluster.read("out", 2).await, ["k=1", "k=2"]);
    assert_eq!(streams.metrics().total_tasks, 3);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn latest_skips_the_records_before_the_first_start_but_none_of_an_added_partition() {
    let cluster = cluster(&[("in", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder.stream::<(), String>("in", Text).to("out", Text);
    let topology = builder.build().unwrap();
    let config = cluster.config("a").set("auto.offset.reset", "latest");
    cluster.write("in", ["k=skipped"]).await;
    let streams = start(&topology, &config).await;
    until_running(&streams, 1).await;
    streams.close_and_leave(TIMEOUT).await.unwrap();

    cluster.grow("in", 2).await;
    let record = ProducerRecord::to("in").partition(PartitionIndex::new(1));
    cluster.send(record.value("added")).await;
    let streams = start(&topology, &config).await;
    assert_eq!(cluster.read("out", 1).await, ["=added"]);
    streams.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn merged_topics_must_both_grow() {
    let cluster = cluster(&[("left", 1), ("right", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let [left, right] = ["left", "right"].map(|it| builder.stream::<(), String>(it, Text));
    left.merge(right).to("out", Text);
    let topology = builder.build().unwrap();
    let streams = start(&topology, &cluster.config("a")).await;
    until_running(&streams, 1).await;
    cluster.grow("left", 2).await;
    cluster.grow("right", 2).await;
    until_running(&streams, 2).await;
    streams.close(TIMEOUT).await.unwrap();

    let config = cluster.config("a").set("metadata.max.age.ms", 100);
    let streams = start(&topology, &config).await;
    cluster.grow("right", 3).await;
    let message = error_of(streams.ended()).await;
    assert_mentions(&message, &["left has 2, right has 3"]);
}

/// The old partition's time passes the window before the group has told anyone of the new partition.
#[tokio::test]
async fn windows_wait_for_a_new_partition_that_has_no_task_yet() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<(), String>("in", Text)
        .group_by("by-value", |(), value| value.clone())
        .windowed_by(TimeWindows::tumbling(Duration::from_secs(1)))
        .count("counts")
        .on_window_close()
        .map_values(|it| it.value)
        .to("out", Text);
    let streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    until_running(&streams, 2).await;
    cluster.grow("in", 2).await;
    for (partition, time) in [(1, 100), (1, 9_000), (0, 100), (0, 9_000)] {
        let record = ProducerRecord::to("in").partition(PartitionIndex::new(partition));
        cluster
            .send(record.value("k").timestamp(Timestamp::new(time)))
            .await;
    }
    assert_eq!(cluster.read("out", 1).await, ["k=2"]);
    streams.close(TIMEOUT).await.unwrap();
}
