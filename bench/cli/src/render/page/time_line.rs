//! Small charts of throughput over time.

use corelog_testbed::quantity::Rate;

use super::axis::{linear_ticks, time_ticks};
use super::chart::{Chart, Line, MACHINE, colour};
use super::dips;
use super::escape::Escaped;
use crate::results::timeline::Timeline;

/// Minimum number of steps worth charting.
const FEWEST_STEPS: usize = 5;

/// Room above the highest point.
const HEADROOM: f64 = 1.08;

pub(super) struct TimelineSeries<'a> {
    pub(super) title: String,
    pub(super) detail: String,
    pub(super) timeline: &'a Timeline,
    pub(super) step_s: f64,
    /// Disk flush time per step, which may explain dips. Empty if unknown.
    pub(super) flushed_s: &'a Timeline,
    /// The baseline, in megabytes per second.
    pub(super) beside: Option<f64>,
}

impl TimelineSeries<'_> {
    /// Labels the series with a run's name, for comparisons.
    pub(super) fn named(self, run: &str) -> Self {
        Self {
            title: run.to_owned(),
            detail: String::new(),
            ..self
        }
    }

    /// The highest value that the chart's scale must fit.
    fn highest(&self) -> f64 {
        let rates = self.timeline.0.iter().copied();
        rates.chain(self.beside).fold(0.0, f64::max)
    }
}

/// Small charts beside each other, each with its own scale.
pub(super) fn charts(courses: &[TimelineSeries<'_>]) -> String {
    let charts = courses.iter().map(|it| chart(it, it.highest()));
    together(charts.collect())
}

/// The same to one scale, for results that are compared.
pub(super) fn charts_to_scale(courses: &[TimelineSeries<'_>]) -> String {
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

fn chart(course: &TimelineSeries<'_>, highest: f64) -> String {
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
        about: format!("{}: MB/s over {seconds:.0} seconds", course.title),
        lines,
        dots: Vec::new(),
        up: linear_ticks(top, 4, |rate| Rate(rate).to_string()),
        across: time_ticks(seconds),
    };
    let (title, detail) = (Escaped(&course.title), Escaped(&course.detail));
    format!(
        "<figure><h3>{title}<small>{detail}</small></h3>\n{chart}<figcaption>{}</figcaption></figure>\n",
        Escaped(&dips::describe(course.timeline, course.flushed_s, step_s))
    )
}
