//! The text and JSON report of `--verify --cluster`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_testbed::quantity::{ByteSize, Thousands};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterPlan, ClusterReport};
use crate::faults::{FaultKind, Faults};
use crate::outcome::Report;
use crate::records::Run;

#[derive(Debug, Serialize)]
pub(crate) struct ReplicatedReport {
    version: &'static str,
    /// Reproduces the kinds, targets and durations of the injected faults.
    seed: u64,
    brokers: usize,
    topic: String,
    acks: &'static str,
    record_bytes: usize,
    partitions: i32,
    producers: usize,
    group: usize,
    sent: u64,
    acknowledged: u64,
    /// In the log, at the end.
    records: u64,
    /// Duplicates among `records`, caused by retries at acks=1.
    written_again: u64,
    /// Leader epoch changes in the log.
    new_epochs: u64,
    /// Batches sent again.
    retries: u64,
    /// From a send to its acknowledgement.
    longest_wait_ms: f64,
    /// From a kill until each partition that the broker led has acknowledged a new record, sorted.
    failovers_ms: Vec<f64>,
    commits: u64,
    /// Queries for end offsets and committed offsets.
    questions: u64,
    /// Deprecated and always 0: a stale end offset is a fault.
    old_ends: u64,
    /// Errors returned to readers.
    errors: u64,
    /// The same, by the call and the kind.
    errors_by_kind: BTreeMap<String, u64>,
    pub(super) cluster: Option<ClusterReport>,
    pub(super) elapsed_s: f64,
    pub(super) faults: Faults,
}

impl ReplicatedReport {
    pub(super) fn of(run: &Run, of_cluster: &ClusterPlan, cluster: Option<&Cluster>) -> Self {
        let (history, counts, plan) = (run.history(), run.counts(), &run.plan);
        let mut verdict = history.evaluate();
        let millis = |duration: Duration| duration.as_secs_f64() * 1e3;
        let kills = cluster.map(Cluster::kills).unwrap_or_default();
        let failovers = kills.iter().filter_map(|kill| {
            let waits = kill
                .led
                .iter()
                .map(|it| history.wait_after(*it, kill.at.into()));
            waits.max().flatten()
        });
        let mut failovers: Vec<_> = failovers.collect();
        failovers.dyn_sort();
        for (happened, what) in [
            (verdict.acknowledged, "no record was acknowledged"),
            (counts.commits, "no commit was confirmed"),
            (counts.end_offset_responses, "no end was told"),
            (
                counts.committed_offset_responses,
                "no committed offset was told",
            ),
        ] {
            if happened == 0 {
                verdict
                    .faults
                    .note(FaultKind::NotTested, || what.to_owned());
            }
        }
        if verdict.new_epochs == 0 && cluster.is_some_and(Cluster::has_moved_leaders) {
            let what = || "no record was written by a new leader".to_owned();
            verdict.faults.note(FaultKind::NotTested, what);
        }
        Self {
            version: env!("CARGO_PKG_VERSION"),
            seed: plan.seed,
            brokers: of_cluster.brokers,
            topic: plan.topic.clone(),
            acks: plan.acks.name(),
            record_bytes: plan.record_size,
            partitions: plan.partitions,
            producers: plan.producers,
            group: plan.group,
            sent: verdict.sent,
            acknowledged: verdict.acknowledged,
            records: verdict.in_the_log,
            written_again: verdict.written_again,
            new_epochs: verdict.new_epochs,
            retries: counts.retries,
            longest_wait_ms: millis(verdict.longest_wait),
            failovers_ms: failovers.into_iter().map(millis).collect(),
            commits: counts.commits,
            questions: counts.end_offset_responses + counts.committed_offset_responses,
            old_ends: 0,
            errors: counts.errors.values().sum(),
            errors_by_kind: counts.errors.clone(),
            cluster: None,
            elapsed_s: 0.0,
            faults: verdict.faults,
        }
    }
}

impl Report for ReplicatedReport {
    fn faults(&self) -> &Faults {
        &self.faults
    }
}

impl fmt::Display for ReplicatedReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "Corelog {}: {} brokers verified at acks={} with {} records, {} producers, {} partitions, \
             seed {}; {:.0} s",
            self.version,
            self.brokers,
            self.acks,
            ByteSize(self.record_bytes),
            self.producers,
            self.partitions,
            self.seed,
            self.elapsed_s
        )?;
        writeln!(
            out,
            "produced    {} of {} records acknowledged, after {:.0} ms at most; {} batches sent again",
            Thousands(self.acknowledged),
            Thousands(self.sent),
            self.longest_wait_ms,
            Thousands(self.retries)
        )?;
        write!(
            out,
            "log         {} records, {} new leader epochs",
            Thousands(self.records),
            Thousands(self.new_epochs)
        )?;
        if self.written_again > 0 {
            let again = Thousands(self.written_again);
            write!(
                out,
                "; {again} records twice, by retries without a producer's id"
            )?;
        }
        writeln!(
            out,
            "\nread        {} commits, {} questions for ends and commits; {} errors",
            Thousands(self.commits),
            Thousands(self.questions),
            self.errors
        )?;
        for (kind, count) in &self.errors_by_kind {
            writeln!(out, "            {count} of {kind}")?;
        }
        if let Some(longest) = self.failovers_ms.last() {
            let count = self.failovers_ms.len();
            writeln!(
                out,
                "failover    {count} kills of leaders; acknowledged again after {:.0} ms, at most {longest:.0} ms",
                self.failovers_ms[count / 2]
            )?;
        }
        if let Some(cluster) = &self.cluster {
            write!(out, "{cluster:12}")?;
        }
        if self.faults.is_empty() {
            return writeln!(
                out,
                "\nEvery acknowledged record stands where its producer was told, those of each key in order, \
                 and all clients saw one log."
            );
        }
        write!(out, "\n{}", self.faults)
    }
}
