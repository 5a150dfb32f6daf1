//! The text and JSON report of `--verify`.

use std::fmt;

use corelog_testbed::quantity::{ByteSize, Thousands};
use serde::Serialize;

use super::churn::Churn;
use crate::cluster::Kills;
use crate::faults::Faults;
use crate::outcome::Report;

#[derive(Debug, Serialize)]
pub(crate) struct VerifyReport {
    pub(crate) version: &'static str,
    /// Reproduces the timing of kills and churn.
    pub(crate) seed: u64,
    pub(crate) record_bytes: usize,
    pub(crate) partitions: i32,
    pub(crate) producers: usize,
    pub(crate) keys: usize,
    pub(crate) group: usize,
    /// In the log, at the end.
    pub(crate) records: u64,
    pub(crate) acknowledged: u64,
    pub(crate) records_per_s: f64,
    /// Batches sent again.
    pub(crate) retries: u64,
    #[serde(flatten)]
    pub(crate) kills: Kills,
    pub(crate) churn: Churn,
    /// Times that a member was given partitions.
    pub(crate) rebalances: u64,
    /// Recoverable consumer errors.
    pub(crate) consumer_errors: u64,
    pub(crate) commits_refused: u64,
    pub(crate) processed_again: u64,
    pub(crate) refused_by_store: u64,
    /// Time the groups needed to catch up after the load.
    pub(crate) catching_up_s: f64,
    pub(crate) elapsed_s: f64,
    pub(crate) faults: Faults,
}

impl Report for VerifyReport {
    fn faults(&self) -> &Faults {
        &self.faults
    }
}

impl fmt::Display for VerifyReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "Corelog {}: verified with {} records, {} producers, {} keys, {} partitions, two groups of \
             {} consumers, seed {}",
            self.version,
            ByteSize(self.record_bytes),
            self.producers,
            self.keys,
            self.partitions,
            self.group,
            self.seed
        )?;
        writeln!(
            out,
            "produced    {} records acknowledged, {} a second; {} in the log; {} batches sent again",
            Thousands(self.acknowledged),
            Thousands(self.records_per_s as u64),
            Thousands(self.records),
            Thousands(self.retries)
        )?;
        let kills = self.kills;
        if let (Some(median), Some(max)) = (kills.recovery_median_ms, kills.recovery_max_ms) {
            writeln!(
                out,
                "broker      killed {} times; acknowledged again after {median:.0} ms, at most {max:.0} ms",
                kills.kills
            )?;
        }
        let churn = self.churn;
        writeln!(
            out,
            "consumers   {} joined, {} left, {} crashed, {} stalled; partitions given out {} times; {} \
             errors got over",
            churn.joined,
            churn.left,
            churn.crashed,
            churn.stalled,
            self.rebalances,
            self.consumer_errors
        )?;
        writeln!(
            out,
            "committing  {} records processed again, {} commits refused",
            Thousands(self.processed_again),
            self.commits_refused
        )?;
        writeln!(
            out,
            "storing     {} records refused as stored before",
            Thousands(self.refused_by_store)
        )?;
        writeln!(
            out,
            "caught up   {:.1} s after the load; {:.0} s in all",
            self.catching_up_s, self.elapsed_s
        )?;
        if self.faults.is_empty() {
            return writeln!(
                out,
                "\nEvery acknowledged record is in the log once, those of each key in order; all were \
                 processed at least once, and exactly once where offsets are stored with results."
            );
        }
        write!(out, "\n{}", self.faults)
    }
}
