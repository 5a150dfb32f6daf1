//! `--verify --cluster`: checks that a cluster behaves as a single log under faults.
//!
//! Producers append to one topic, standalone consumers and a group read it, and an observer
//! requests end offsets and committed offsets. All record their operations in the `history`. After
//! the faults stop, the log is read again and the replicas' files are compared.

mod errors;
mod readers;
mod report;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::{ClusterPlan, session_settings, tiered_topic_configs};
use crate::history::History;
use crate::records::{CATCHING_UP, Run};
use crate::rig::{self, Rig};
use crate::{VerifyPlan, join, waiting};
use report::ReplicatedReport;

/// The group session timeout. Some faults outlast it and force a rebalance.
const SESSION: Duration = Duration::from_secs(6);
/// Rolls a segment every few seconds, so that truncation, catch-up and full disks involve many
/// segments.
const SEGMENT_BYTES: usize = 512 << 10;

pub(crate) fn run(plan: &VerifyPlan, of_cluster: &ClusterPlan) -> Result<ReplicatedReport> {
    rig::run(plan, &session_settings(SESSION), async |rig| {
        let history = History::new(plan.partitions.try_into()?, plan.producers, plan.acks);
        // A producer's largest batch must fit.
        let segment_bytes = SEGMENT_BYTES.max(4 * plan.record_size).to_string();
        let mut configs = vec![("segment.bytes", segment_bytes.as_str())];
        configs.extend(tiered_topic_configs(plan));
        let run = Run::start(rig, history, &configs).await?;
        let filled = fill_history(rig, &run).await;
        filled.map_err(|error| run.history().faults().added_to(error))?;
        let mut report = ReplicatedReport::of(&run, of_cluster, rig.cluster.as_ref());
        if let Some(cluster) = &rig.cluster {
            let found = &mut report.faults;
            let compared = cluster.stop_and_compare(&plan.topic, found).await;
            report.cluster = Some(compared.map_err(|error| found.added_to(error))?);
        }
        report.elapsed_s = rig.epoch.elapsed().as_secs_f64();
        Ok(report)
    })
}

async fn fill_history(rig: &Rig<'_>, run: &Arc<Run>) -> Result<()> {
    let reading = readers::start(run).await?;
    let ends = run.load(rig).await?;
    run.read_log(&ends).await?;
    waiting::until(CATCHING_UP, || run.history().is_read_up_to(&ends)).await;
    waiting::ensure_not_interrupted()?;
    run.caught_up.store(true, Ordering::Relaxed);
    join(reading).await
}
