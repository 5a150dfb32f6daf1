//! What every verification runs on: the clients' runtime, a progress bar, and the brokers.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};
use corelog_testbed::cores::pin_this_thread;
use corelog_testbed::interrupt;
use corelog_testbed::payload::Epoch;
use corelog_testbed::progress::Progress;
use corelog_testbed::scratch::Scratch;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Mutex;

use crate::VerifyPlan;
use crate::cluster::{Cluster, ClusterPlan};
use crate::outcome::Report;

pub(crate) struct Rig<'a> {
    pub(crate) plan: &'a VerifyPlan,
    pub(crate) epoch: Epoch,
    pub(crate) progress: Progress,
    /// For `bootstrap.servers`.
    pub(crate) servers: String,
    /// `None` with `--brokers`.
    pub(crate) cluster: Option<Cluster>,
    /// SIGUSR1, which ends a load of records. It is caught from before the brokers start.
    pub(crate) enough: Mutex<Signal>,
}

/// Starts brokers with these further `settings`, unless `--brokers` names some, and runs `verify`.
/// Violations go in the report; an error means that the run was inconclusive. Either keeps the
/// brokers' directory.
pub(crate) fn run<R: Report>(
    plan: &VerifyPlan,
    settings: &str,
    verify: impl AsyncFnOnce(&Rig<'_>) -> Result<R>,
) -> Result<R> {
    // Must be called in the runtime.
    let new_rig = || {
        anyhow::Ok(Rig {
            plan,
            epoch: Epoch::now(),
            progress: Progress::start(plan.duration + plan.duration / 10),
            servers: plan.brokers.clone().unwrap_or_default(),
            cluster: None,
            enough: Mutex::new(
                signal(SignalKind::user_defined1()).context("cannot watch for SIGUSR1")?,
            ),
        })
    };
    if plan.brokers.is_some() {
        return runtime(plan)?.block_on(async { verify(&new_rig()?).await });
    }
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    let of_cluster = plan.cluster.clone();
    let of_cluster = of_cluster.unwrap_or_else(|| ClusterPlan::of_one(plan));
    let place = (scratch.path(), Cluster::prepare(&of_cluster)?);
    let report = runtime(plan)?.block_on(async move {
        let mut rig = new_rig()?;
        let cluster = Cluster::start((plan, of_cluster), place, settings, rig.epoch).await?;
        rig.servers = cluster.servers().to_owned();
        rig.cluster = Some(cluster);
        verify(&rig).await
    });
    if !report.as_ref().is_ok_and(|it| it.faults().is_empty()) {
        scratch.keep_as_evidence();
    }
    report
}

pub(crate) fn runtime(plan: &VerifyPlan) -> Result<Runtime> {
    let (cores, next) = (plan.cores.clone(), AtomicUsize::new(0));
    Builder::new_multi_thread()
        .worker_threads(plan.cores.client_threads())
        .on_thread_start(move || {
            pin_this_thread(cores.client_core(next.fetch_add(1, Ordering::Relaxed)));
        })
        .enable_all()
        .build()
        .context("cannot start the clients' runtime")
}
