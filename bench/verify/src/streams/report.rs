//! The report of `--verify --streams`.

use std::collections::BTreeMap;
use std::fmt;

use corelog_testbed::quantity::Thousands;
use serde::Serialize;

use super::churn::InstanceFault;
use crate::cluster::Disturbance;
use crate::faults::Faults;
use crate::outcome::Report;

#[derive(Debug, Serialize)]
pub(crate) struct StreamsReport {
    pub(super) version: &'static str,
    pub(super) seed: u64,
    pub(super) partitions: i32,
    /// Input records.
    pub(super) records: u64,
    /// Output records, by topic.
    pub(super) results: BTreeMap<&'static str, usize>,
    /// Those read before the last fault was over, without the ticks.
    pub(super) results_under_faults: usize,
    /// Compared in each state directory.
    pub(super) store_entries: usize,
    pub(super) instance_faults: BTreeMap<InstanceFault, u64>,
    /// Of the brokers.
    pub(super) disturbances: BTreeMap<Disturbance, u64>,
    pub(super) elapsed_s: f64,
    pub(super) faults: Faults,
}

impl Report for StreamsReport {
    fn faults(&self) -> &Faults {
        &self.faults
    }
}

impl fmt::Display for StreamsReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let thousands = |count: usize| Thousands(count as u64);
        writeln!(
            out,
            "Corelog {}: Streams verified with {} records, {} partitions, seed {}; {:.0} s",
            self.version,
            Thousands(self.records),
            self.partitions,
            self.seed,
            self.elapsed_s
        )?;
        let results = list(&self.results, |topic, count| {
            format!("{} {topic}", thousands(*count))
        });
        writeln!(out, "results     {results}")?;
        writeln!(
            out,
            "            {} before the faults ended",
            thousands(self.results_under_faults)
        )?;
        let entries = thousands(self.store_entries);
        writeln!(
            out,
            "stores      {entries} entries, from each instance's files and from the changelogs"
        )?;
        let instances = list(&self.instance_faults, |it, count| {
            format!("{count} x {}", it.name())
        });
        writeln!(out, "instances   {instances}")?;
        let brokers = list(&self.disturbances, |it, count| {
            format!("{count} x {}", it.name())
        });
        writeln!(out, "brokers     {brokers}\n")?;
        match self.faults.is_empty() {
            true => writeln!(
                out,
                "The output holds the model's results, each once, and no transaction is open."
            ),
            false => write!(out, "{}", self.faults),
        }
    }
}

fn list<K, V>(counts: &BTreeMap<K, V>, item: impl Fn(&K, &V) -> String) -> String {
    Vec::from_iter(counts.iter().map(|(key, count)| item(key, count))).join(", ")
}
