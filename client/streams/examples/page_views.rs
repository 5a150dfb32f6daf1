//! Counts page views by region and minute: `page_views BROKERS STATE_DIR`. Create its topics first:
//!
//! | topic | key | value |
//! |---|---|---|
//! | `page-views` | user | the page, as text |
//! | `user-regions`, compacted, with as many partitions | user | the region, as text |
//! | `views-by-region` | region | the window and its count so far, as JSON |

use std::time::Duration;

use corelog_streams::{
    ClientConfig, Json, Streams, StreamsBuilder, Text, TimeWindows, Topology, TopologyError,
};

const MINUTE: Duration = Duration::from_secs(60);

fn topology() -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    let regions = builder.table::<String, String>("user-regions", Text, "regions");
    builder
        .stream::<String, String>("page-views", Text)
        .left_join_table(&regions, |_user, _page, region| {
            region.map_or("unknown", String::as_str).to_owned()
        })
        .group_by("by-region", |_user, region| region.clone())
        .windowed_by(TimeWindows::tumbling(MINUTE).grace(MINUTE / 6))
        .count("views")
        .updates()
        .to("views-by-region", Json);
    builder.build()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, state_dir] = &arguments[..] else {
        anyhow::bail!("usage: page_views BROKERS STATE_DIR");
    };
    let config = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("application.id", "page-views")
        .set("state.dir", state_dir);
    let streams = Streams::start(topology()?, &config).await?;
    tokio::select! {
        ended = streams.ended() => ended?,
        signal = corelog_streams::shutdown_signal() => signal?,
    }
    Ok(streams.close_and_leave(Duration::from_secs(30)).await?)
}
