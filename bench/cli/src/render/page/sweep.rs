//! The HTML page for `--sweep`: latency against throughput.

use corelog_testbed::latency::LatencySummary;
use corelog_testbed::quantity::Rate;

use super::axis::{LatencyAxis, linear_ticks};
use super::chart::{Chart, Dot, Line, colour, legend};
use super::data::Data;
use super::{facts, html, section, top, whole};
use crate::render::words::latency_kind;
use crate::results::Until;
use crate::results::sweep::{Curve, Point, Sweep};

/// Room to the right of the highest throughput.
const MARGIN: f64 = 1.05;

pub(crate) fn page(sweep: &Sweep) -> String {
    let highest = Vec::from_iter(sweep.curves.iter().map(Curve::summary)).join(" ");
    let headline = ("Latency against throughput".to_owned(), highest);
    let (heading, top) = top(&sweep.outcome, headline, &sweep.differences());
    let charts = [Until::Consumed, Until::Acknowledged].map(|until| {
        figure(sweep, until, "p99", |it| it.p99_us) + &figure(sweep, until, "p50", |it| it.p50_us)
    });
    let document = sweep.document();
    let first = sweep.targets().next();
    let parts = [
        facts::warnings(sweep.rounds.iter().flatten()),
        top,
        section(
            "Curves",
            "Across: acknowledged records/s. Latency counts from when a record was due. At a hollow \
             point the target rate was not held, so the latency would grow in a longer run.",
            &format!("<div class=\"charts tall\">\n{}</div>\n", charts.concat()),
        ),
        section(
            "Results",
            "Rates are in records/s.",
            &html::blocks(&document.results),
        ),
        String::from_iter(first.map(|(_, it)| facts::setup("Setup", &document.setup, it))),
        facts::as_text(&document.to_string()),
    ];
    whole(&sweep.outcome, &heading, &parts, &Data::of(sweep))
}

fn figure(
    sweep: &Sweep,
    until: Until,
    percentile: &str,
    pick: fn(&LatencySummary) -> f64,
) -> String {
    let latency = |point: &Point| match until {
        Until::Acknowledged => point.publish.as_ref().map(pick),
        Until::Consumed => point.end_to_end.as_ref().map(pick),
    };
    let all = || sweep.curves.iter().flat_map(|it| &it.points);
    let Some(axis) = LatencyAxis::around(all().filter_map(latency)) else {
        return String::new();
    };
    let highest = all().map(|it| it.records_per_s).fold(1.0, f64::max) * MARGIN;
    let mut chart = Chart {
        about: format!("{}, {percentile}", latency_kind(until)),
        lines: Vec::new(),
        dots: Vec::new(),
        up: axis.ticks(),
        across: linear_ticks(highest, 4, |it| Rate(it).to_string()),
    };
    for (number, curve) in sweep.curves.iter().enumerate() {
        let dots = Vec::from_iter(curve.points.iter().filter_map(|point| {
            Some(Dot {
                colour: colour(number),
                place: (point.records_per_s / highest, axis.place(latency(point)?)),
                is_hollow: !point.is_held(),
            })
        }));
        chart.lines.push(Line {
            colour: colour(number),
            is_machine: false,
            points: dots.iter().map(|it| it.place).collect(),
        });
        chart.dots.extend(dots);
    }
    let titles = Vec::from_iter(sweep.curves.iter().map(Curve::title));
    let legend = legend(titles.iter().map(String::as_str));
    format!(
        "<figure><h3>{}</h3>\n{chart}<figcaption>{legend}</figcaption></figure>\n",
        chart.about
    )
}
