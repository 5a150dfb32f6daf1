//! Filters, maps, windows and joins: `visits BROKERS STATE_DIR`. Create its topics first. Every key
//! is a user.
//!
//! | topic | value |
//! |---|---|
//! | `user-events` | `{"page": "/", "millis": 1200}` |
//! | `orders`, with as many partitions | `{"cents": 499}` |
//! | `processed-events` | each order with each minute of visits near it, once a later event has closed that minute |
//! | `visits-rejected` | the input that could not be decoded |

use std::time::Duration;

use corelog_streams::{
    ClientConfig, JoinWindows, Json, Streams, StreamsBuilder, TimeWindows, Topology, TopologyError,
};
use serde::{Deserialize, Serialize};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Event {
    page: String,
    millis: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Visit {
    pages: u64,
    millis: u64,
}

#[derive(Serialize, Deserialize)]
struct Order {
    cents: u64,
}

#[derive(Serialize)]
struct Processed {
    minute: i64,
    pages: u64,
    millis: u64,
    cents: u64,
}

fn topology() -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    let orders = builder.stream::<String, Order>("orders", Json);
    builder
        .stream::<String, Event>("user-events", Json) // the key is the user
        .filter(|_user, event| event.page != "/health")
        .map_values(|event| event.millis)
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(MINUTE).grace(MINUTE / 6))
        .aggregate("visits", |_user, millis, visit: &mut Visit| {
            visit.pages += 1;
            visit.millis += millis;
        })
        .on_window_close() // one result for each user and minute
        .join(
            orders,
            JoinWindows::within(5 * MINUTE),
            "visits-orders",
            |_user, visit, order| Processed {
                minute: visit.window.start.get() / 60_000,
                pages: visit.value.pages,
                millis: visit.value.millis,
                cents: order.cents,
            },
        )
        .to("processed-events", Json);
    builder.build()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, state_dir] = &arguments[..] else {
        anyhow::bail!("usage: visits BROKERS STATE_DIR");
    };
    let config = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("application.id", "visits")
        .set("state.dir", state_dir)
        .set("errors.dead.letter.queue.topic.name", "visits-rejected");
    let streams = Streams::start(topology()?, &config).await?;
    tokio::select! {
        ended = streams.ended() => ended?,
        signal = corelog_streams::shutdown_signal() => signal?,
    }
    Ok(streams.close_and_leave(Duration::from_secs(30)).await?)
}
