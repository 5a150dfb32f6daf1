//! A join with a global table reports the rows that it meets out of the order of time.

use corelog_streams::{Streams, StreamsBuilder, Text};

use super::harness::{Cluster, TIMEOUT, start, until};

async fn until_reported(streams: &Streams, newer_rows: u64, late_rows: u64) {
    until(async || {
        let tasks = streams.metrics().tasks;
        let mut operators = tasks.iter().flat_map(|it| &it.operators);
        operators.any(|it| (it.newer_rows, it.late_rows) == (newer_rows, late_rows))
    })
    .await;
}

#[tokio::test]
async fn deleted_and_late_rows_are_reported_also_across_a_restart() {
    let cluster = Cluster::with_topics(&[("in", 1), ("rows", 1), ("out", 1)]).await;
    let builder = StreamsBuilder::new();
    let rows = builder.global_table::<String, String>("rows", Text, "rows");
    builder
        .stream::<String, String>("in", Text)
        .left_join_global(&rows, |key, _| key.clone(), |_, _, row| row.is_some())
        .to("out", Text);
    let (topology, config) = (builder.build().unwrap(), cluster.config("a"));
    cluster.write_at("rows", "gone=", 1).await;
    cluster.write_at("rows", "gone", 9).await;
    let streams = start(&topology, &config).await;
    cluster.write_at("in", "gone=", 5).await;
    cluster.write_at("in", "late=", 5).await;
    assert_eq!(cluster.read("out", 2).await, ["gone=false", "late=false"]);
    cluster.write_at("rows", "late=", 3).await;
    until_reported(&streams, 1, 1).await;
    streams.close_and_leave(TIMEOUT).await.unwrap();

    cluster.write_at("rows", "late=", 4).await;
    cluster.write_at("in", "gone=", 6).await;
    let streams = start(&topology, &config).await;
    until_reported(&streams, 1, 1).await;
    streams.close(TIMEOUT).await.unwrap();
}
