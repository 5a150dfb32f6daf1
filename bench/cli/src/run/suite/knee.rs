//! Finds the knee: the highest rate at which latency stays within a bound.
//!
//! The rate doubles until it is not sustained, followed by a binary search. A rate is sustained if
//! the due records were sent and their p99, measured from the due time, is within the bound. A
//! failed rate is retried once.

use std::time::Duration;

use anyhow::Result;
use corelog_bench_load::workload::exchange::SendWindow;
use corelog_protocol::Durability;
use corelog_testbed::latency::LatencySummary;

use super::Suite;
use crate::plan::KneePlan;
use crate::results::{Activity, Knee, KneeStep, SENT_IN_TIME};

/// Records per second of the first step.
const FIRST: u64 = 1_000;
/// Above this rate the load generator is the bottleneck.
const HIGHEST: u64 = 50_000_000;
/// How often the gap is halved.
const HALVINGS: u32 = 4;

/// The search state, without I/O.
struct Search {
    sustained: Option<u64>,
    exceeded: Option<u64>,
    /// Failed once: the machine may have been disturbed, so it is tried again.
    doubted: Option<u64>,
    halvings: u32,
}

impl Search {
    fn new() -> Self {
        Self {
            sustained: None,
            exceeded: None,
            doubted: None,
            halvings: HALVINGS,
        }
    }

    /// The rate to try next; `None` once the knee is known.
    fn next(&mut self) -> Option<u64> {
        if self.doubted.is_some() {
            return self.doubted;
        }
        match (self.sustained, self.exceeded) {
            (None, None) => Some(FIRST),
            (Some(sustained), None) => (sustained < HIGHEST).then(|| sustained * 2),
            // Rates below the first step are not searched.
            (None, Some(_)) => None,
            (Some(low), Some(high)) => {
                self.halvings = self.halvings.checked_sub(1)?;
                Some(low.midpoint(high))
            }
        }
    }

    fn enter(&mut self, rate: u64, is_sustained: bool) {
        let was_doubted = self.doubted.take().is_some();
        match is_sustained {
            true => self.sustained = Some(rate),
            false if was_doubted => self.exceeded = Some(rate),
            false => self.doubted = Some(rate),
        }
    }
}

impl Suite<'_> {
    /// Reports nothing if it is interrupted before its end.
    pub(super) fn find_knee(&mut self, plan: KneePlan, durability: Durability) -> Result<()> {
        let mut search = Search::new();
        let mut steps = Vec::new();
        while let Some(rate) = search.next() {
            let what = format!("{durability}, {rate} records/s");
            let time = SendWindow {
                batch_bytes: super::latency::BATCH,
                warm_up: plan.step / 10,
                total: plan.step,
            };
            let exchanged = self.exchange_at(durability, Some(rate), time, &what)?;
            let Some(exchanged) = exchanged else {
                return Ok(());
            };
            let measured = exchanged.latencies.summary();
            let is_sustained = is_sustained(exchanged.records, exchanged.due, &measured, plan.p99);
            search.enter(rate, is_sustained);
            steps.push(KneeStep {
                rate,
                records: exchanged.records,
                is_sustained,
                measured,
            });
        }
        self.report.knees.push(Knee {
            what: self.row(Some(durability), Activity::Knee { p99_bound_us: None }),
            p99_bound_us: plan.p99.as_secs_f64() * 1e6,
            highest_rate: search.sustained,
            steps,
        });
        Ok(())
    }
}

/// A step without samples, for example because clients were still starting, is not sustained.
fn is_sustained(records: u64, due: u64, measured: &LatencySummary, p99: Duration) -> bool {
    measured.count > 0
        && records as f64 >= due as f64 * SENT_IN_TIME
        && Duration::from_secs_f64(measured.p99_us / 1e6) <= p99
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_sustained_if_what_was_due_was_sent_and_came_in_time() {
        let bound = Duration::from_millis(10);
        let measured = |count, p99_us| LatencySummary {
            count,
            p99_us,
            ..LatencySummary::default()
        };
        assert!(is_sustained(1_000, 1_000, &measured(900, 9_000.0), bound));
        assert!(!is_sustained(1_000, 1_000, &measured(900, 11_000.0), bound));
        assert!(!is_sustained(900, 1_000, &measured(900, 9_000.0), bound));
        // Consumers started when the step was over.
        assert!(!is_sustained(0, 0, &measured(0, 0.0), bound));
    }

    fn found(capacity: u64) -> (Option<u64>, usize) {
        let mut search = Search::new();
        let mut steps = 0;
        while let Some(rate) = search.next() {
            search.enter(rate, rate <= capacity);
            steps += 1;
        }
        (search.sustained, steps)
    }

    #[test]
    fn the_knee_is_found_within_a_sixteenth_of_the_last_doubling() {
        for capacity in [1_000, 1_500, 77_777, 1_000_000] {
            let (knee, steps) = found(capacity);
            let knee = knee.expect("the first step is sustained");
            assert!(
                knee <= capacity && knee + knee / 8 >= capacity,
                "{knee} of {capacity}"
            );
            assert!(steps <= 24, "{steps} steps");
        }
        assert_eq!(found(999), (None, 2));
        assert!(found(u64::MAX).0 >= Some(HIGHEST));
    }

    #[test]
    fn a_single_failure_is_not_believed() {
        let mut search = Search::new();
        let (mut is_disturbed, mut steps) = (true, 0);
        while let Some(rate) = search.next() {
            let fails = rate > 100_000 || (rate == 8_000 && std::mem::take(&mut is_disturbed));
            search.enter(rate, !fails);
            steps += 1;
        }
        assert!(search.sustained > Some(90_000), "{:?}", search.sustained);
        assert!(steps < 24);
    }
}
