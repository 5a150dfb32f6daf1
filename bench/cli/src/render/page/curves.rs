//! Latency percentile curves and their legend table.

use corelog_testbed::latency::{Distribution, LatencySummary};

use super::chart::{Chart, Line, Tick, colour};
use super::escape::Escaped;
use super::words::{Time, counted};

/// The curves end at one record in this many (p99.999).
const FARTHEST: f64 = 1e5;

/// The axis margin around the lowest and highest latency, as a factor.
const AXIS_MARGIN: f64 = 1.2;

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
    let least = all().map(|it| it.1).fold(f64::INFINITY, f64::min) / AXIS_MARGIN;
    let most = all().map(|it| it.1).fold(0.0, f64::max) * AXIS_MARGIN;
    let across = |one_in: f64| one_in.log10() / farthest.log10();
    let up = |us: f64| (us / least).log10() / (most / least).log10();
    for (one_in, us) in lines.iter_mut().flat_map(|line| &mut line.points) {
        (*one_in, *us) = (across(*one_in), up(*us));
    }
    let up_ticks = decades(least, most).into_iter().map(|us| Tick {
        place: up(us),
        label: round_time(us),
        is_minor: false,
    });
    let across_ticks = SHARES
        .iter()
        .filter(|(one_in, ..)| *one_in <= farthest)
        .map(|&(one_in, label, is_minor)| Tick {
            place: across(one_in),
            label: label.to_owned(),
            is_minor,
        });
    Some(Chart {
        about: "How long records take, by the share that takes longer; the table has the figures"
            .into(),
        up: up_ticks.collect(),
        across: across_ticks.collect(),
        lines,
    })
}

/// X-axis ticks: inverse tail probability, label, and whether narrow pages omit it.
const SHARES: [(f64, &str, bool); 7] = [
    (1.0, "all", false),
    (2.0, "half", true),
    (10.0, "1 in 10", true),
    (100.0, "1 in 100", false),
    (1_000.0, "1 in 1,000", true),
    (10_000.0, "1 in 10,000", false),
    (100_000.0, "1 in 100,000", true),
];

/// Pairs `(n, us)`: one record in `n` took longer than `us` microseconds.
fn points(distribution: &Distribution) -> Vec<(f64, f64)> {
    let points = distribution.0.iter().filter(|it| it.quantile < 1.0);
    points
        .map(|point| (1.0 / (1.0 - point.quantile), point.us.max(0.1)))
        .take_while(|(one_in, _)| *one_in <= FARTHEST)
        .collect()
}

/// Round latencies within the bounds: 1, 10, 100 µs and so on, with steps between them if these are
/// few.
fn decades(least: f64, most: f64) -> Vec<f64> {
    let steps: &[f64] = match (most / least).log10() {
        span if span < 2.0 => &[1.0, 2.0, 5.0],
        _ => &[1.0],
    };
    let powers = (-1..=9).map(|power| 10f64.powi(power));
    powers
        .flat_map(|power| steps.iter().map(move |step| step * power))
        .filter(|us| (least..=most).contains(us))
        .collect()
}

/// Formats a round duration: `20 µs`, `1 ms`, `10 s`.
fn round_time(us: f64) -> String {
    match us {
        us if us < 999.0 => format!("{} µs", (us * 10.0).round() / 10.0),
        us if us < 999e3 => format!("{} ms", (us / 1e3).round()),
        us => format!("{} s", (us / 1e6).round()),
    }
}

/// The legend, which also gives the numbers for readers who cannot tell the colours apart.
fn table(curves: &[Curve<'_>], are_tails_void: bool) -> String {
    const HEADS: [&str; 4] = [
        "half took longer than",
        "1 in 100",
        "1 in 1,000",
        "the longest",
    ];
    const WITHOUT: &str = "half, without a broker";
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
fn cell(head: &str, figure: &str) -> String {
    format!("<td class=\"n\" data-head=\"{head}\">{figure}</td>")
}
