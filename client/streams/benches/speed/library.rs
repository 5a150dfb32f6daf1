//! The work as Corelog Streams does it.

use std::time::Duration;

use anyhow::Result;
use corelog_streams::{
    JoinWindows, Number, Raw, Store, Streams, StreamsBuilder, TaskState, TimeWindows, Topology,
    TopologyError,
};

use crate::broker::{POLL_INTERVAL, TIMEOUT};
use crate::contender::{Pass, RESTORED, RESTORING};
use crate::work::{JOIN_WINDOW_MS, LEFT, RIGHT, WINDOW_MS, Work, is_kept, joined, windowed_key};

fn topology(work: Work, output: &str) -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    let stream = |topic| builder.stream::<u64, Vec<u8>>(topic, Raw);
    let input = stream(LEFT);
    match work {
        Work::FilterMap => input
            .filter(|_, value| is_kept(value))
            .map_values(|mut value| {
                value.make_ascii_uppercase();
                value
            })
            .to(output, Raw),
        Work::Count | Work::LargeCount => input.group_by_key().count("store").to(output, Number),
        Work::Tumbling => input
            .group_by_key()
            .windowed_by(TimeWindows::tumbling(Duration::from_millis(WINDOW_MS)))
            .count("store")
            .updates()
            .map(|key, count| (windowed_key(key, count.window.start), count.value))
            .to(output, Number),
        Work::Join => {
            let windows = JoinWindows::within(Duration::from_millis(JOIN_WINDOW_MS));
            let store = Store::named("store").with_codec(Raw);
            input
                .join(stream(RIGHT), windows, store, |_, left, right| {
                    joined(left, right)
                })
                .to(output, Raw);
        }
        Work::RestoreMemory => {
            _ = input.to_table(Store::named("store").in_memory().with_codec(Raw))
        }
        Work::RestoreFile => _ = input.to_table(Store::named("store").with_codec(Raw)),
    }
    builder.build()
}

pub(crate) async fn run(pass: &Pass, stop: impl Future) -> Result<()> {
    let config = pass
        .config()
        .set("application.id", &pass.id)
        .set("state.dir", &pass.state_dir)
        .set("num.stream.threads", 1)
        .set("statestore.cache.max.bytes", pass.cache_bytes);
    let streams = Streams::start(topology(pass.work, &pass.id)?, &config).await?;
    println!("{RESTORING}");
    let working = async {
        while !streams
            .metrics()
            .tasks
            .iter()
            .any(|it| it.state == TaskState::Running)
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        println!("{RESTORED}");
        stop.await;
    };
    tokio::select! {
        ended = streams.ended() => ended?,
        () = working => {}
    }
    Ok(streams.close_and_leave(TIMEOUT).await?)
}
