//! The kills of a single broker. It is started again at once, and each recovery is timed.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_collections::DynSort;
use serde::Serialize;

use super::{Cluster, Disturbance};
use crate::run::Run;
use crate::waiting;

/// How long the broker may acknowledge nothing after a kill, its startup included.
const RECOVERY: Duration = Duration::from_secs(60);
/// Timeout for a clean shutdown.
const STOPPING: Duration = Duration::from_secs(30);

/// The part of a report that is about kills.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Kills {
    pub(crate) kills: u64,
    /// From a kill to the next acknowledgement, at the median and at most. Only of a single broker.
    pub(crate) recovery_median_ms: Option<f64>,
    pub(crate) recovery_max_ms: Option<f64>,
}

impl Kills {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut recoveries = cluster.recoveries();
        recoveries.dyn_sort();
        let millis = |duration: &Duration| duration.as_secs_f64() * 1e3;
        Self {
            kills: *cluster.disturbances().entry(Disturbance::Kill).or_default(),
            recovery_median_ms: recoveries.get(recoveries.len() / 2).map(millis),
            recovery_max_ms: recoveries.last().map(millis),
        }
    }
}

impl Cluster {
    pub(crate) fn recoveries(&self) -> Vec<Duration> {
        self.diary().recoveries.clone()
    }

    /// Kills the broker once it has acknowledged something, and waits until it does so again.
    pub(super) async fn kill_one<W>(&self, run: &Run<W>) -> Result<()> {
        await_acknowledgement(run, 0, Instant::now()).await?;
        let killed = Instant::now();
        self.kill_and_restart_one().await?;
        await_acknowledgement(run, run.acknowledged.load(Ordering::Relaxed), killed).await?;
        if !run.is_over() {
            self.diary().recoveries.push(killed.elapsed());
        }
        Ok(())
    }

    /// Returns when the broker is ready.
    pub(crate) async fn kill_and_restart_one(&self) -> Result<()> {
        let mut node = self.nodes[0].lock().await;
        self.note("kill of [1]");
        node.kill().await?;
        node.wait().await?;
        node.start(&self.network)?;
        drop(node);
        self.wait_until_ready(0).await
    }

    pub(crate) async fn stop_one(&self) -> Result<()> {
        let stopped = tokio::time::timeout(STOPPING, self.stop()).await;
        stopped.context("the broker was asked to stop, and did not exit in time")?
    }
}

/// Also returns if the load has ended.
async fn await_acknowledgement<W>(run: &Run<W>, before: u64, since: Instant) -> Result<()> {
    let is_done = || run.acknowledged.load(Ordering::Relaxed) > before || run.is_over();
    let left = RECOVERY.checked_sub(since.elapsed());
    ensure!(
        left.is_some() && waiting::until(left.unwrap_or_default(), is_done).await,
        "the broker has acknowledged nothing for {} s",
        RECOVERY.as_secs()
    );
    Ok(())
}
