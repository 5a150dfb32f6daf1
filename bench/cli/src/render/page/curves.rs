//! A chart of latency by percentile.

use corelog_testbed::latency::Distribution;

use super::axis::LatencyAxis;
use super::chart::{Chart, Line, Tick, colour};
use crate::render::table::Curve;

const ABOUT: &str = "By percentile, from when a record was due unless its row says otherwise. A dashed \
     line, if any, is the same path without a broker.";

/// The curves end at one record in this many (p99.999).
const FARTHEST: f64 = 1e5;

/// Empty without curves, which older reports lack.
pub(super) fn figure<'a>(curves: impl Iterator<Item = &'a Curve>) -> String {
    let figure = chart(curves).map(|chart| format!("<p>{ABOUT}</p>\n<figure>{chart}</figure>\n"));
    figure.unwrap_or_default()
}

fn chart<'a>(curves: impl Iterator<Item = &'a Curve>) -> Option<Chart> {
    let mut lines = Vec::new();
    for (number, curve) in curves.enumerate() {
        for (distribution, is_machine) in [(&curve.ceiling, true), (&curve.measured, false)] {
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
