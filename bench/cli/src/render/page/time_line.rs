//! Small charts of throughput over time.

use corelog_testbed::quantity::Rate;

use super::axis::{linear_ticks, time_ticks};
use super::chart::{Chart, Line, MACHINE, colour};
use super::escape::Escaped;
use super::{dips, under};
use crate::render::words::Caption;
use crate::results::timeline::Timeline;
use crate::results::{Report, Throughput};

pub(super) const ABOUT: &str =
    "In MB/s; slices and rounds follow each other. A dashed line, if any, is the ceiling.";

/// Minimum number of steps worth charting.
const FEWEST_STEPS: usize = 5;

/// Room above the highest point.
const HEADROOM: f64 = 1.08;

pub(super) struct TimelineSeries {
    caption: Caption,
    timeline: Timeline,
    step_s: f64,
    /// Disk flush time per step, which may explain dips. Empty if unknown.
    flushed_s: Timeline,
    /// The baseline, in megabytes per second.
    beside: Option<f64>,
}

impl TimelineSeries {
    /// Joins a row's `rounds`, of which `report` has the first. Only a single round is shown with
    /// its ceiling and its flushes.
    pub(super) fn new(caption: Caption, report: &Report, rounds: &[&Throughput]) -> Self {
        let single = rounds.first().filter(|_| rounds.len() == 1);
        Self {
            caption,
            timeline: Timeline::join(rounds.iter().map(|it| &it.timeline_mb_per_s)),
            step_s: report.timeline_step_s,
            flushed_s: Timeline::join(single.map(|it| &it.timeline_flushed_s)),
            beside: single
                .and_then(|it| it.ceiling.as_ref())
                .map(|it| it.mb_per_s),
        }
    }

    /// The highest value that the chart's scale must fit.
    fn highest(&self) -> f64 {
        let rates = self.timeline.0.iter().copied();
        rates.chain(self.beside).fold(0.0, f64::max)
    }
}

/// Small charts beside each other, each with its own scale.
pub(super) fn charts(courses: &[TimelineSeries]) -> String {
    let charts = courses.iter().map(|it| chart(it, it.highest()));
    together(charts.collect())
}

/// The same to one scale, for results that are compared.
pub(super) fn charts_to_scale(courses: &[TimelineSeries]) -> String {
    let highest = courses
        .iter()
        .map(TimelineSeries::highest)
        .fold(0.0, f64::max);
    let charts = courses.iter().map(|it| chart(it, highest));
    together(charts.collect())
}

pub(super) fn together(charts: String) -> String {
    match charts.is_empty() {
        true => charts,
        false => format!("<div class=\"charts\">\n{charts}</div>\n"),
    }
}

fn chart(course: &TimelineSeries, highest: f64) -> String {
    let (rates, step_s) = (&course.timeline.0, course.step_s);
    if rates.len() < FEWEST_STEPS || highest <= 0.0 {
        return String::new();
    }
    let (top, last) = (highest * HEADROOM, (rates.len() - 1) as f64);
    let points = rates.iter().enumerate();
    let points = points.map(|(index, rate)| (index as f64 / last, rate / top));
    let mut lines = vec![Line {
        colour: colour(0),
        is_machine: false,
        points: points.collect(),
    }];
    lines.extend(course.beside.map(|beside| Line {
        colour: MACHINE,
        is_machine: true,
        points: vec![(0.0, beside / top), (1.0, beside / top)],
    }));
    let seconds = last * step_s;
    let chart = Chart {
        about: format!("{}: MB/s over {seconds:.0} seconds", course.caption.title),
        lines,
        dots: Vec::new(),
        up: linear_ticks(top, 4, |rate| Rate(rate).to_string()),
        across: time_ticks(seconds),
    };
    let dips = dips::describe(&course.timeline, &course.flushed_s, step_s);
    let (chart, dips) = (under(&course.caption, &chart.to_string()), Escaped(&dips));
    format!("<figure>{chart}<figcaption>{dips}</figcaption></figure>\n")
}
