//! Stream time behind a repartition topic.

use std::time::Duration;

use corelog_client::{PartitionIndex, ProducerRecord};
use corelog_streams::{StreamsBuilder, Text, TimeWindows, Timestamp};

use super::harness::{Cluster, TIMEOUT, start, until};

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
