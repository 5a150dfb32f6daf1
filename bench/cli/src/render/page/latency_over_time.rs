//! Small charts of latency over time.

use corelog_testbed::latency::LatencySummary;

use super::axis::{LatencyAxis, time_ticks};
use super::chart::{Chart, Line, colour, legend};
use super::time_line::together;
use super::under;
use crate::render::words::{Caption, latency};
use crate::results::Report;
use crate::results::timeline::Timeline;

/// A small chart shows no more.
const MOST_POINTS: usize = 400;

const LINES: [&str; 3] = ["p50", "p99", "max"];

struct Series {
    caption: Caption,
    /// One for each of [`LINES`], with zero where no record arrived.
    lines: [Timeline; 3],
    seconds: f64,
}

/// Takes the name of each run, and its rounds, which are drawn one after the other.
pub(super) fn section(runs: &[(&str, Vec<&Report>)]) -> String {
    let all = Vec::from_iter(runs.iter().flat_map(|(name, rounds)| series(name, rounds)));
    let latencies = all.iter().flat_map(|it| &it.lines).flat_map(|it| &it.0);
    let Some(axis) = LatencyAxis::around(latencies.copied()) else {
        return String::new();
    };
    super::section(
        "Latency over time",
        "A record counts where it arrived, and a gap means that none did. In a long run, each point \
         is the highest of several intervals.",
        &together(all.iter().map(|it| figure(it, &axis)).collect()),
    )
}

fn series(name: &str, rounds: &[&Report]) -> Vec<Series> {
    let mut all = Vec::new();
    for row in rounds.iter().take(1).flat_map(|it| &it.latency) {
        let (mut steps, mut seconds) = (Vec::new(), 0.0);
        for report in rounds {
            let (more, step_s) = report.latency_over_time(row).unwrap_or_default();
            seconds += more.len() as f64 * step_s;
            steps.extend(more);
        }
        let line = |pick: fn(&LatencySummary) -> f64| {
            Timeline(steps.iter().map(pick).collect()).peaks(MOST_POINTS)
        };
        if steps.len() > 1 {
            all.push(Series {
                caption: latency(&row.what, row.until).of_run(name),
                lines: [
                    line(|it| it.p50_us),
                    line(|it| it.p99_us),
                    line(|it| it.max_us),
                ],
                seconds,
            });
        }
    }
    all
}

fn figure(series: &Series, axis: &LatencyAxis) -> String {
    let mut lines = Vec::new();
    for (number, Timeline(steps)) in series.lines.iter().enumerate().rev() {
        let width = 1.0 / steps.len() as f64;
        let steps = Vec::from_iter(steps.iter().copied().enumerate());
        for stretch in steps
            .split(|(_, us)| *us <= 0.0)
            .filter(|it| !it.is_empty())
        {
            // Each step has its width, so that one between two gaps shows too.
            let ends = |&(index, us): &(usize, f64)| {
                [index, index + 1].map(|it| (it as f64 * width, axis.place(us)))
            };
            lines.push(Line {
                colour: colour(number),
                is_machine: false,
                points: stretch.iter().flat_map(ends).collect(),
            });
        }
    }
    let chart = Chart {
        about: format!("{} over time", series.caption.title),
        lines,
        dots: Vec::new(),
        up: axis.ticks(),
        across: time_ticks(series.seconds),
    };
    let (chart, legend) = (
        under(&series.caption, &chart.to_string()),
        legend(LINES.into_iter()),
    );
    format!("<figure>{chart}<figcaption>{legend}</figcaption></figure>\n")
}
