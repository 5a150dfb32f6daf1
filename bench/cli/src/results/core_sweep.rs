//! Throughput against cores: the short report's loads on brokers of several sizes.

use corelog_protocol::Durability;
use corelog_testbed::shards::BusiestShard;
use serde::Serialize;

use super::outcome::Outcome;
use super::{Busy, Limit, Report, Throughput};

/// Field names are the JSON format.
#[derive(Serialize)]
pub(crate) struct CoreSweep {
    pub(crate) outcome: Outcome,
    /// One for each load.
    pub(crate) curves: Vec<Curve>,
    /// From the smallest broker to the largest. There is at least one.
    pub(crate) steps: Vec<Report>,
}

#[derive(Serialize)]
pub(crate) struct Curve {
    pub(crate) load: String,
    #[serde(with = "super::durability_name")]
    pub(crate) durability: Option<Durability>,
    pub(crate) points: Vec<Point>,
}

#[derive(Serialize)]
pub(crate) struct Point {
    pub(crate) shards: usize,
    pub(crate) mb_per_s: f64,
    pub(crate) records_per_s: f64,
    /// The bare loop writes only large batches.
    pub(crate) bare_loop_mb_per_s: Option<f64>,
    /// Means over the cores. `None` if broker and clients shared cores.
    pub(crate) busy: Option<Busy>,
    pub(crate) busiest_shard: Option<BusiestShard>,
    pub(crate) limit: Option<Limit>,
    /// The load test held the broker back, so the broker may take more.
    pub(crate) is_lower_bound: bool,
}

impl CoreSweep {
    /// `ending` says what ended the sweep early.
    pub(crate) fn new(steps: Vec<Report>, ending: Outcome) -> Self {
        let (mut outcome, mut curves) = (ending, Vec::<Curve>::new());
        for report in &steps {
            let shards = report.settings.broker_cores.len();
            let plural = if shards == 1 { "" } else { "s" };
            outcome.add_run(&format!("{shards} shard{plural}"), report);
            // Every step has the same loads in the same order.
            for (index, row) in report.sustained.iter().enumerate() {
                if index == curves.len() {
                    curves.push(Curve {
                        load: row.what.label.workload.clone().unwrap_or_default(),
                        durability: row.what.label.durability,
                        points: Vec::new(),
                    });
                }
                curves[index].points.push(Point::new(report, row));
            }
        }
        Self {
            outcome,
            curves,
            steps,
        }
    }

    pub(crate) fn largest_step(&self) -> &Report {
        self.steps.last().expect("a sweep has a step")
    }
}

impl Curve {
    pub(crate) fn title(&self) -> String {
        match self.durability {
            Some(durability) => format!("{}, {durability}", self.load),
            None => self.load.clone(),
        }
    }

    /// Of the broker and the bare loop.
    pub(crate) fn highest_mb_per_s(&self) -> f64 {
        let higher = |it: &Point| it.mb_per_s.max(it.bare_loop_mb_per_s.unwrap_or(0.0));
        self.points.iter().map(higher).fold(1.0, f64::max)
    }
}

impl Point {
    fn new(report: &Report, row: &Throughput) -> Self {
        let is_lower_bound = match row.limit {
            Some(Limit::ClientCpu { .. } | Limit::CpuQuota { .. }) => true,
            Some(Limit::DiskBandwidth { .. }) => false,
            _ => report.settings.cores_shared,
        };
        Self {
            shards: report.settings.broker_cores.len(),
            mb_per_s: row.mb_per_s,
            records_per_s: row.records_per_s,
            bare_loop_mb_per_s: row.ceiling.as_ref().map(|it| it.mb_per_s),
            busy: row.busy,
            busiest_shard: row.busiest_shard,
            limit: row.limit,
            is_lower_bound,
        }
    }
}
