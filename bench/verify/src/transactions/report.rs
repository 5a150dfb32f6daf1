//! The text and JSON report of `--verify --transactions`, with event counts.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_protocol::native::ApiKey;
use corelog_testbed::machine::peak_memory_bytes;
use corelog_testbed::quantity::{ByteSize, Thousands};
use serde::Serialize;

use super::Run;
use super::history::Totals;
use super::outages::TRAPPED;
use super::proxy::{DelayedRequestStats, Proxy};
use super::supervisor::Role;
use crate::cluster::{Cluster, ClusterReport, Kills};
use crate::faults::{FaultKind, Faults};
use crate::outcome::Report;

/// What has happened so far.
#[derive(Debug, Default)]
pub(super) struct Events {
    /// This and the next three fields count appenders only.
    pub(super) commits: u64,
    /// Aborted transactions that had records in the log.
    pub(super) aborts_with_records: u64,
    /// Involuntary aborts that the client recovered from.
    pub(super) aborts_forced: u64,
    pub(super) crashes_in_commit: u64,
    /// Records delivered to jobs, including redeliveries.
    pub(super) processed: u64,
    /// Injected failures, each of which aborts a job's transaction.
    pub(super) functions_failed: u64,
    /// From a kill to the next commit.
    pub(super) recoveries: Vec<Duration>,
    pub(super) fenced_without_successor: u64,
    appenders: ClientFaultStats,
    jobs: ClientFaultStats,
}

/// Faults injected into the clients of one role.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct ClientFaultStats {
    pub(super) crashes: u64,
    pub(super) stalls: u64,
    pub(super) zombies: u64,
    /// Zombies that got a fencing error. The others had nothing more to write.
    pub(super) zombies_fenced: u64,
}

impl Events {
    pub(super) fn of(&mut self, role: Role) -> &mut ClientFaultStats {
        match role {
            Role::Appender => &mut self.appenders,
            Role::Job => &mut self.jobs,
        }
    }

    /// The required scenarios that have not occurred. `late` is `None` for a cluster, which counts
    /// its own faults.
    fn lacking(&self, late: Option<&BTreeMap<ApiKey, DelayedRequestStats>>) -> Vec<String> {
        let needed = [
            (self.commits, "transaction was committed"),
            (self.aborts_with_records, "record in the log was aborted"),
            (self.crashes_in_commit, "commit stayed without an answer"),
            (self.processed, "job was given a record"),
            (self.appenders.zombies_fenced, "zombie appender was fenced"),
            (self.jobs.zombies_fenced, "zombie job was fenced"),
        ];
        let after_kill = late.map(|_| (self.recoveries.len() as u64, "commit followed a kill"));
        let lacking = needed
            .into_iter()
            .chain(after_kill)
            .filter(|(count, _)| *count == 0);
        let never_late = TRAPPED
            .into_iter()
            .filter(|api| late.is_some_and(|all| all.get(api).is_none_or(|it| it.delivered == 0)));
        lacking
            .map(|(_, what)| format!("no {what}"))
            .chain(never_late.map(|api| format!("no late {api} reached the broker")))
            .collect()
    }

    fn evaluate(&self, late: Option<&BTreeMap<ApiKey, DelayedRequestStats>>, faults: &mut Faults) {
        for lacking in self.lacking(late) {
            faults.note(FaultKind::NotTested, || lacking);
        }
        // In a cluster, paused or partitioned brokers cause delays that are not counted.
        let Some(late) = late else { return };
        let fenced = self.fenced_without_successor;
        let reasons = late.get(&ApiKey::InitTransactions).map_or(0, |it| it.held);
        if fenced > reasons {
            faults.note(FaultKind::ProducerFailed, || {
                format!(
                    "{fenced} clients without a successor were fenced, where {reasons} requests for an id \
                     were late"
                )
            });
        }
    }
}

pub(super) fn not_tested(run: &Run) -> Vec<String> {
    let late = run.workload.proxy.as_ref().map(Proxy::late);
    run.events().lacking(late.as_ref())
}

#[derive(Debug, Serialize)]
pub(crate) struct TransactionsReport {
    version: &'static str,
    seed: u64,
    record_bytes: usize,
    partitions: i32,
    broker_cores: usize,
    producers: usize,
    group: usize,
    #[serde(flatten)]
    totals: Totals,
    aborts_forced: u64,
    processed: u64,
    functions_failed: u64,
    #[serde(flatten)]
    kills: Kills,
    appenders: ClientFaultStats,
    jobs: ClientFaultStats,
    fenced_without_successor: u64,
    /// By API.
    late: BTreeMap<String, DelayedRequestStats>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterReport>,
    /// The peak memory of this process, excluding the broker.
    peak_memory_bytes: Option<u64>,
    elapsed_s: f64,
    faults: Faults,
}

impl TransactionsReport {
    pub(super) fn of(run: &Run, cluster: &Cluster, compared: Option<ClusterReport>) -> Self {
        let (totals, mut faults) = run.history().finish();
        faults.add(run.faults().clone());
        let (events, late) = (run.events(), run.workload.proxy.as_ref().map(Proxy::late));
        events.evaluate(late.as_ref(), &mut faults);
        Self {
            version: env!("CARGO_PKG_VERSION"),
            seed: run.plan.seed,
            record_bytes: run.plan.record_size,
            partitions: run.plan.partitions,
            broker_cores: run.plan.cores.broker.len(),
            producers: run.plan.producers,
            group: run.plan.group,
            totals,
            aborts_forced: events.aborts_forced,
            processed: events.processed,
            functions_failed: events.functions_failed,
            kills: Kills::of(cluster),
            appenders: events.appenders,
            jobs: events.jobs,
            fenced_without_successor: events.fenced_without_successor,
            late: late
                .iter()
                .flatten()
                .map(|(api, it)| (api.to_string(), *it))
                .insert_all(),
            cluster: compared,
            peak_memory_bytes: peak_memory_bytes(),
            elapsed_s: run.epoch.elapsed().as_secs_f64(),
            faults,
        }
    }

    fn write_work(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let totals = self.totals;
        writeln!(
            out,
            "transactions  {} committed; {} aborted, {} of them unwillingly; {} unknown, {} of them committed; {} \
             left open by clients that ended",
            Thousands(totals.commits),
            Thousands(totals.aborts),
            self.aborts_forced,
            totals.unknown,
            totals.unknown_committed,
            totals.left_open
        )?;
        writeln!(
            out,
            "lists         {} records committed, {} written and aborted; {} polled",
            Thousands(totals.records),
            Thousands(totals.aborted_records),
            Thousands(totals.polled)
        )?;
        writeln!(
            out,
            "outputs       {}, for which records were processed {} times; {} aborts by a function that failed",
            Thousands(totals.outputs),
            Thousands(self.processed),
            self.functions_failed
        )
    }

    fn write_mishaps(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kills = self.kills;
        write!(out, "broker        killed {} times", kills.kills)?;
        if let (Some(median), Some(max)) = (kills.recovery_median_ms, kills.recovery_max_ms) {
            write!(
                out,
                "; the next commit after {median:.0} ms, at most {max:.0} ms"
            )?;
        }
        writeln!(out)?;
        for (who, it) in [("appenders", self.appenders), ("jobs", self.jobs)] {
            writeln!(
                out,
                "{who:<14}{} crashed, {} stalled, {} came back as zombies, {} of those were fenced",
                it.crashes, it.stalls, it.zombies, it.zombies_fenced
            )?;
        }
        for (api, late) in &self.late {
            write!(
                out,
                "late          {api}: {} held, {} delivered and answered, with {} late bytes",
                Thousands(late.held),
                Thousands(late.delivered),
                Thousands(late.delivered_bytes)
            )?;
            if *api == ApiKey::InitTransactions.to_string() {
                write!(out, "; {} clients fenced", self.fenced_without_successor)?;
            }
            writeln!(out)?;
        }
        Ok(())
    }
}

impl Report for TransactionsReport {
    fn faults(&self) -> &Faults {
        &self.faults
    }
}

impl fmt::Display for TransactionsReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "Corelog {}: transactions verified with {} records, {} appenders, {} jobs, {} partitions, {} of the \
             broker's cores, seed {}",
            self.version,
            ByteSize(self.record_bytes),
            self.producers,
            self.group,
            self.partitions,
            self.broker_cores,
            self.seed
        )?;
        self.write_work(out)?;
        self.write_mishaps(out)?;
        if let Some(cluster) = &self.cluster {
            write!(out, "{cluster:14}")?;
        }
        write!(out, "took          {:.0} s", self.elapsed_s)?;
        if let Some(bytes) = self.peak_memory_bytes {
            write!(out, ", and {} MiB without the broker", bytes >> 20)?;
        }
        if !self.faults.is_empty() {
            return write!(out, "\n\n{}", self.faults);
        }
        writeln!(
            out,
            "\n\nNo aborted read, lost write, duplicate, torn transaction or poll that went back; every \
             committed record has its output exactly once; no transaction is left open."
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn eventful() -> (Events, BTreeMap<ApiKey, DelayedRequestStats>) {
        let mishaps = ClientFaultStats {
            zombies_fenced: 1,
            ..ClientFaultStats::default()
        };
        let events = Events {
            commits: 1,
            aborts_with_records: 1,
            crashes_in_commit: 1,
            processed: 1,
            recoveries: vec![Duration::ZERO],
            appenders: mishaps,
            jobs: mishaps,
            ..Events::default()
        };
        let late = DelayedRequestStats {
            held: 1,
            delivered: 1,
            delivered_bytes: 1,
        };
        (events, TRAPPED.map(|api| (api, late)).into())
    }

    fn evaluated(events: &Events, late: &BTreeMap<ApiKey, DelayedRequestStats>) -> Faults {
        let mut faults = Faults::default();
        events.evaluate(Some(late), &mut faults);
        faults
    }

    #[test]
    fn a_run_in_which_nothing_happened_does_not_pass() {
        let faults = evaluated(&Events::default(), &BTreeMap::new());
        assert_eq!(faults.counts, [(FaultKind::NotTested, 10)].into());
    }

    #[test]
    fn bytes_that_were_held_and_never_arrived_prove_nothing() {
        let (events, mut late) = eventful();
        assert!(evaluated(&events, &late).is_empty());
        late.entry(ApiKey::Produce).or_default().delivered = 0;
        let reported = evaluated(&events, &late).told;
        assert_eq!(reported, ["not tested: no late Produce reached the broker"]);
    }

    #[test]
    fn only_a_late_request_for_an_id_may_fence_a_client_without_a_successor() {
        let (mut events, mut late) = eventful();
        events.fenced_without_successor = 1;
        let counts = evaluated(&events, &late).counts;
        assert_eq!(counts, [(FaultKind::ProducerFailed, 1)].into());
        late.entry(ApiKey::InitTransactions).or_default().held = 1;
        assert!(evaluated(&events, &late).is_empty());
    }
}
