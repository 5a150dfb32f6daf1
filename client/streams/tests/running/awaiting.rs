//! Closures that wait for futures on a worker's thread.

use std::time::Duration;

use corelog_streams::{StreamsBuilder, Text, block_on};
use tokio::runtime::Handle;

use super::harness::{Cluster, start};

async fn with(mark: char, text: String) -> String {
    tokio::time::sleep(Duration::from_millis(1)).await;
    format!("{text}{mark}")
}

#[tokio::test]
async fn closures_can_block_on_any_runtime_and_map_async_keeps_the_order() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    cluster
        .write("in", (0..20).map(|it| format!("k={it}")))
        .await;
    let (builder, of_program) = (StreamsBuilder::new(), Handle::current());
    builder
        .stream::<String, String>("in", Text)
        .map_values(move |it| of_program.block_on(with('a', it)))
        .map_values(|it| Handle::current().block_on(with('b', it)))
        .map_values(|it| block_on(with('c', it)))
        .map_async(8, |_, it| with('d', it))
        .to("out", Text);
    let _streams = start(&builder.build().unwrap(), &cluster.config("a")).await;
    let expected = Vec::from_iter((0..20).map(|it| format!("k={it}abcd")));
    assert_eq!(cluster.read("out", 20).await, expected);
}
