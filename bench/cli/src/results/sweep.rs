//! Latency against throughput: one workload at several rates, as a curve for each target.

use corelog_protocol::Durability;
use corelog_testbed::latency::{Latencies, LatencySummary};
use corelog_testbed::quantity::Thousands;
use serde::{Serialize, Serializer};

use super::outcome::{Outcome, Status};
use super::rounds::{Rounds, differences};
use super::{Activity, Report, Throughput};

/// Field names are the JSON format.
#[derive(Serialize)]
pub(crate) struct Sweep {
    pub(crate) outcome: Outcome,
    pub(crate) curves: Vec<Curve>,
    /// Each has one report of each target.
    #[serde(serialize_with = "with_outcomes")]
    pub(crate) rounds: Vec<Vec<Report>>,
}

#[derive(Serialize)]
pub(crate) struct Curve {
    pub(crate) target: String,
    #[serde(with = "super::durability_name")]
    pub(crate) durability: Option<Durability>,
    pub(crate) points: Vec<Point>,
}

/// All rounds of one target at one rate: the worst status, the mean throughput, and the
/// percentiles of all their records.
#[derive(Serialize)]
pub(crate) struct Point {
    /// Records a second that were asked for.
    pub(crate) rate: u64,
    pub(crate) status: Status,
    /// What was acknowledged.
    pub(crate) records_per_s: f64,
    pub(crate) mb_per_s: f64,
    /// `None` after a failure.
    pub(crate) publish: Option<LatencySummary>,
    /// Also `None` without consumers.
    pub(crate) end_to_end: Option<LatencySummary>,
}

impl Sweep {
    /// The rounds of one rate follow each other.
    pub(crate) fn new(rounds: Rounds) -> Self {
        let (mut outcome, mut curves) = (rounds.ending, Vec::new());
        for (index, target) in rounds.names.into_iter().enumerate() {
            let reports = Vec::from_iter(rounds.reports.iter().map(|it| &it[index]));
            reports.iter().for_each(|it| outcome.add_run(&target, it));
            let of_rates = reports.chunk_by(|a, b| rate(a) == rate(b));
            curves.push(Curve {
                target,
                durability: reports.iter().find_map(|it| it.durability()),
                points: of_rates.map(Point::new).collect(),
            });
        }
        Self {
            outcome,
            curves,
            rounds: rounds.reports,
        }
    }

    /// Each curve with its first report, which describes the target and the clients.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (&Curve, &Report)> {
        self.curves.iter().zip(self.rounds.iter().flatten())
    }

    pub(crate) fn differences(&self) -> Vec<&'static str> {
        differences(&Vec::from_iter(self.targets().map(|(_, report)| report)))
    }
}

impl Curve {
    /// A sentence about the highest rate that was held.
    pub(crate) fn summary(&self) -> String {
        match self.points.iter().rfind(|it| it.is_held()) {
            Some(point) => format!("{} held {} records/s.", self.title(), Thousands(point.rate)),
            None => format!("{} held none of the rates.", self.title()),
        }
    }

    pub(crate) fn title(&self) -> String {
        match self.durability {
            Some(durability) => format!("{} ({durability})", self.target),
            None => self.target.clone(),
        }
    }
}

impl Point {
    fn new(reports: &[&Report]) -> Self {
        let status = reports
            .iter()
            .map(|it| it.outcome().status)
            .max()
            .unwrap_or_default();
        let mean = |figure: fn(&Throughput) -> f64| {
            let rows = reports.iter().flat_map(|it| &it.throughput);
            let rows = rows.filter(|it| it.what.label.activity == Activity::Acknowledged);
            rows.map(figure).sum::<f64>() / reports.len() as f64
        };
        let latency = |activity| {
            let mut all = Latencies::new();
            let recordings = reports.iter().flat_map(|it| &it.recordings);
            for recording in recordings.filter(|it| it.what.label.activity == activity) {
                all.merge(&recording.latencies);
            }
            Some(all.summary()).filter(|it| it.count > 0 && status != Status::Failed)
        };
        Self {
            rate: rate(reports[0]),
            status,
            records_per_s: mean(|it| it.records_per_s),
            mb_per_s: mean(|it| it.mb_per_s),
            publish: latency(Activity::Acknowledged),
            end_to_end: latency(Activity::Consumed),
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.status < Status::RateNotHeld
    }
}

fn with_outcomes<S: Serializer>(rounds: &[Vec<Report>], out: S) -> Result<S::Ok, S::Error> {
    out.collect_seq(
        rounds
            .iter()
            .map(|it| Vec::from_iter(it.iter().map(Report::json))),
    )
}

fn rate(report: &Report) -> u64 {
    let rate = report.openmessaging.as_ref().and_then(|it| it.load.rate);
    rate.expect("a sweep runs a workload file at fixed rates")
}
