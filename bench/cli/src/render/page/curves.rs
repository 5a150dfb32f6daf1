//! Latency percentile curves and their legend table.

use corelog_testbed::latency::{Distribution, LatencySummary};

use super::axis::LatencyAxis;
use super::chart::{Chart, Line, Tick, colour};
use super::escape::Escaped;
use super::words::{Time, counted};

/// The curves end at one record in this many (p99.999).
const FARTHEST: f64 = 1e5;

pub(super) struct Curve<'a> {
    pub(super) title: String,
    pub(super) detail: String,
    pub(super) measured: LatencySummary,
    pub(super) distribution: &'a Distribution,
    pub(super) machine: Option<Machine<'a>>,
}

impl Curve<'_> {
    /// Labels the curve with a run's name, for comparisons.
    pub(super) fn named(self, run: &str) -> Self {
        Self {
            title: run.to_owned(),
            detail: String::new(),
            ..self
        }
    }
}

/// The latency ceiling, measured without a broker.
pub(super) struct Machine<'a> {
    pub(super) p50_us: f64,
    /// Empty in older reports.
    pub(super) distribution: &'a Distribution,
}

/// With `are_tails_void`, tail latencies are bracketed as unreliable.
pub(super) fn curves(curves: &[Curve<'_>], are_tails_void: bool) -> String {
    if curves.is_empty() {
        return String::new();
    }
    let chart = chart(curves).map_or_else(String::new, |chart| chart.to_string());
    format!(
        "<figure>{chart}</figure>\n{}",
        table(curves, are_tails_void)
    )
}

/// `None` if there are no curves in these reports.
fn chart(curves: &[Curve<'_>]) -> Option<Chart> {
    let mut lines = Vec::new();
    for (number, curve) in curves.iter().enumerate() {
        let machine = curve.machine.as_ref().map(|it| (it.distribution, true));
        for (distribution, is_machine) in machine.into_iter().chain([(curve.distribution, false)]) {
            let points = points(distribution);
            if points.len() > 1 {
                lines.push(Line {
                    colour: colour(number),
                    is_machine,
                    points,
                });
            }
        }
    }
    let all = || lines.iter().flat_map(|line| &line.points);
    let (farthest, _) = all().copied().reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))?;
    let up = LatencyAxis::around(all().map(|it| it.1))?;
    let across = |one_in: f64| one_in.log10() / farthest.log10();
    for (one_in, us) in lines.iter_mut().flat_map(|line| &mut line.points) {
        (*one_in, *us) = (across(*one_in), up.place(*us));
    }
    let across_ticks = SHARES
        .iter()
        .filter(|(one_in, ..)| *one_in <= farthest)
        .map(|&(one_in, label, is_minor)| Tick {
            place: across(one_in),
            label: label.to_owned(),
            is_minor,
        });
    Some(Chart {
        about: "Latency by percentile; the table has the figures".into(),
        dots: Vec::new(),
        up: up.ticks(),
        across: across_ticks.collect(),
        lines,
    })
}

/// X-axis ticks: inverse tail probability, label, and whether narrow pages omit it.
const SHARES: [(f64, &str, bool); 7] = [
    (1.0, "min", false),
    (2.0, "p50", true),
    (10.0, "p90", true),
    (100.0, "p99", false),
    (1_000.0, "p99.9", true),
    (10_000.0, "p99.99", false),
    (100_000.0, "p99.999", true),
];

/// Pairs `(n, us)`: one record in `n` took longer than `us` microseconds.
fn points(distribution: &Distribution) -> Vec<(f64, f64)> {
    let points = distribution.0.iter().filter(|it| it.quantile < 1.0);
    points
        .map(|point| (1.0 / (1.0 - point.quantile), point.us.max(0.1)))
        .take_while(|(one_in, _)| *one_in <= FARTHEST)
        .collect()
}

/// The legend, which also gives the numbers for readers who cannot tell the colours apart.
fn table(curves: &[Curve<'_>], are_tails_void: bool) -> String {
    const HEADS: [&str; 4] = ["p50", "p99", "p99.9", "max"];
    const WITHOUT: &str = "p50 without a broker";
    let has_machine = curves.iter().any(|it| it.machine.is_some());
    let heads = HEADS.iter().chain(has_machine.then_some(&WITHOUT));
    let heads: String = heads
        .map(|it| format!("<th class=\"n\">{it}</th>"))
        .collect();
    let row = |(number, curve): (usize, &Curve<'_>)| {
        let LatencySummary {
            count,
            p50_us,
            p99_us,
            p999_us,
            max_us,
        } = curve.measured;
        // A percentile needs at least `fewest` samples.
        let tail = |us: f64, fewest: u64| match (count >= fewest, are_tails_void) {
            (false, _) => "–".to_owned(),
            (true, true) => format!("({})", Time(us)),
            (true, false) => Time(us).to_string(),
        };
        let figures = [
            Time(p50_us).to_string(),
            tail(p99_us, 100),
            tail(p999_us, 1_000),
            tail(max_us, 1),
        ];
        let figures = HEADS.iter().zip(figures);
        let figures = figures.map(|(head, figure)| cell(head, &figure));
        let machine = curve.machine.as_ref().map(|machine| {
            let dashed = match machine.distribution.is_empty() {
                true => String::new(),
                false => format!("<span class=\"key dashed {}\"></span>", colour(number)),
            };
            cell(WITHOUT, &format!("{dashed}{}", Time(machine.p50_us)))
        });
        format!(
            "<tr><th scope=\"row\"><span class=\"key {}\"></span>{}<small>{}{}{}</small></th>{}</tr>\n",
            colour(number),
            Escaped(&curve.title),
            Escaped(&curve.detail),
            if curve.detail.is_empty() { "" } else { "; " },
            counted(count, "record"),
            figures.chain(machine).collect::<String>()
        )
    };
    let rows: String = curves.iter().enumerate().map(row).collect();
    format!("<table class=\"rows\"><thead><tr><th></th>{heads}</tr></thead>\n{rows}</table>\n")
}

/// Each cell carries its heading, because narrow pages hide the header row.
pub(super) fn cell(head: &str, figure: &str) -> String {
    format!("<td class=\"n\" data-head=\"{head}\">{figure}</td>")
}
