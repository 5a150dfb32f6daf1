//! Runs all tasks on one state directory, and compares their stores with the model. An empty
//! directory shows what the changelogs hold.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_streams::{Streams, TaskState, Timestamp};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::application::{self, COUNTS, LAST_NUMBER, NUMBERED};
use super::model::{Model, Stored};
use super::{PROGRESS_TIMEOUT, Run};
use crate::CHECK_INTERVAL;
use crate::faults::FaultKind;
use crate::waiting::ensure_not_interrupted;

/// How long the stores may differ: the closing events have no result that shows them processed.
const SETTLING: Duration = Duration::from_secs(15);
const CONCURRENT_QUERIES: usize = 500;

pub(super) async fn compare(
    run: &Run,
    servers: &str,
    state_dir: &Path,
    model: &Model<'_>,
) -> Result<()> {
    let (name, expected) = (state_dir.display(), model.stored());
    let config = application::config(servers, state_dir);
    let streams = Streams::start(application::topology(state_dir)?, &config).await?;
    let restored = tokio::select! {
        Err(error) = streams.ended() => Err(error.into()),
        restored = wait_until_restored(&streams) => restored,
    };
    restored.with_context(|| format!("cannot restore the stores in {name}"))?;

    let began = Instant::now();
    let stored = loop {
        let stored = query(&streams, model).await;
        if stored.as_ref().is_ok_and(|it| *it == expected) || began.elapsed() > SETTLING {
            break stored.with_context(|| format!("cannot query the stores in {name}"))?;
        }
        ensure_not_interrupted()?;
        tokio::time::sleep(10 * CHECK_INTERVAL).await;
    };
    for entry @ (store, row) in stored.symmetric_difference(&expected) {
        let verb = if expected.contains(entry) {
            "lacks"
        } else {
            "should not have"
        };
        run.fault(FaultKind::WrongState, || {
            format!("{store} in {name} {verb} {row:?}")
        });
    }
    Ok(streams.close_and_leave(PROGRESS_TIMEOUT).await?)
}

async fn wait_until_restored(streams: &Streams) -> Result<()> {
    let (mut moved, mut left_before) = (Instant::now(), 0);
    loop {
        let metrics = streams.metrics();
        let running = metrics
            .tasks
            .iter()
            .filter(|it| it.state == TaskState::Running)
            .count();
        if running == metrics.total_tasks {
            return Ok(());
        }
        let left: u64 = metrics.tasks.iter().map(|it| it.left_to_restore).sum();
        if left != left_before {
            (moved, left_before) = (Instant::now(), left);
        }
        anyhow::ensure!(
            moved.elapsed() < PROGRESS_TIMEOUT,
            "only {running} of {} stream tasks are running, and their restoration has stalled",
            metrics.total_tasks
        );
        ensure_not_interrupted()?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn query(streams: &Streams, model: &Model<'_>) -> Result<Stored> {
    let mut stored = Stored::new();
    for name in [NUMBERED, LAST_NUMBER] {
        let store = streams.store::<u64, u64>(name)?;
        let mut entries = store.range(..)?;
        while let Some((key, value)) = entries.next().await? {
            stored.insert((name, [key, 0, value]));
        }
    }
    let counts = streams.window_store::<u64, u64>(COUNTS)?;
    let open = Timestamp::new(model.open_window().try_into()?);
    let fetch = async |page| counts.fetch(&page, open..).await.map(|it| (page, it));
    let mut pages =
        stream::iter((0..model.input.keys).map(fetch)).buffer_unordered(CONCURRENT_QUERIES);
    while let Some((page, windows)) = pages.try_next().await? {
        for count in windows {
            stored.insert((
                COUNTS,
                [page, count.window.start.get().try_into()?, count.value],
            ));
        }
    }
    Ok(stored)
}
