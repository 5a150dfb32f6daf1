//! Compares reports side by side, with ratios to the first.

use std::fmt::{self, Write};

use anyhow::{Result, bail, ensure};
use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::Rate;
use serde::{Deserialize, Serialize};

use super::sections;
use crate::results::outcome::Outcome;
use crate::results::rounds::{differences, durabilities_differ};
use crate::results::{Activity, Knee, Latency, Report, RowName, Throughput};

/// A report and what to call it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) name: String,
    pub(crate) report: Report,
}

/// The runs to compare. Results are matched by name, in order of appearance.
pub(crate) struct Comparison {
    pub(super) runs: Vec<Run>,
    /// Each run has its own durability, which then belongs to its name and not to those of the rows.
    pub(super) spans_durabilities: bool,
}

/// One row of the table: a result of each run that has it and has not failed.
pub(super) struct Row {
    pub(super) what: RowName,
    pub(super) unit: &'static str,
    pub(super) figures: Vec<Option<f64>>,
    pub(super) show: fn(f64) -> String,
}

impl Comparison {
    /// # Errors
    /// There is nothing to compare.
    pub(crate) fn new(runs: Vec<Run>) -> Result<Self> {
        ensure!(runs.len() > 1, "a comparison needs two reports at least");
        if let Some(run) = runs.iter().find(|it| it.report.is_share()) {
            bail!(
                "{} is only one share of a run: combine the reports of all --share processes with \
                 `corelog-bench merge`, and compare the result",
                run.name
            );
        }
        let comparison = Self::of(runs);
        ensure!(
            !comparison.rows().is_empty(),
            "the reports hold no figures to compare\n{}",
            comparison.outcome(Outcome::default())
        );
        Ok(comparison)
    }

    pub(super) fn of(runs: Vec<Run>) -> Self {
        let reports = Vec::from_iter(runs.iter().map(|it| &it.report));
        Self {
            spans_durabilities: durabilities_differ(&reports),
            runs,
        }
    }

    /// Adds the outcomes of the runs to `outcome`.
    pub(super) fn outcome(&self, mut outcome: Outcome) -> Outcome {
        self.runs
            .iter()
            .for_each(|it| outcome.add_run(&it.name, &it.report));
        outcome
    }

    pub(super) fn differences(&self) -> Vec<&'static str> {
        differences(&Vec::from_iter(self.runs.iter().map(|it| &it.report)))
    }

    /// The name under which a report's row is compared.
    pub(super) fn key(&self, what: &RowName) -> RowName {
        match self.spans_durabilities {
            true => what.without_durability(),
            false => what.clone(),
        }
    }

    /// `name`, with the durability of that run if the rows lack it.
    pub(super) fn title(&self, run: usize, name: &str) -> String {
        match self.runs[run]
            .report
            .durability()
            .filter(|_| self.spans_durabilities)
        {
            Some(durability) => format!("{name} ({durability})"),
            None => name.to_owned(),
        }
    }

    /// Whether the workload fixes the throughput, so that only latency tells the runs apart.
    pub(super) fn has_fixed_rate(&self) -> bool {
        let rate = |run: &Run| run.report.openmessaging.as_ref()?.load.rate;
        self.runs
            .iter()
            .all(|it| rate(it).is_some() && it.report.missed_rates().is_empty())
    }

    pub(crate) fn to_text(&self) -> String {
        let mut out = String::new();
        self.write_text(&mut out).expect("a String takes all text");
        out
    }

    fn write_text(&self, out: &mut String) -> fmt::Result {
        write!(out, "{}", self.outcome(Outcome::default()))?;
        for warning in Report::warnings(self.runs.iter().map(|it| &it.report)) {
            writeln!(out, "{warning}")?;
        }
        for (number, run) in (1..).zip(&self.runs) {
            writeln!(out, "[{number}] {}: {}", run.name, run.report.command)?;
            sections::write_target(&run.report, out)?;
        }
        for difference in self.differences() {
            writeln!(out, "{difference}")?;
        }
        let width = self.name_width().max(44);
        write!(out, "\n{:<width$}{:<8}", "", "")?;
        for number in 1..=self.runs.len() {
            write!(
                out,
                "{:>15}",
                self.title(number - 1, &format!("[{number}]"))
            )?;
        }
        for number in 2..=self.runs.len() {
            write!(out, "{:>10}", format!("[{number}]/[1]"))?;
        }
        writeln!(out)?;
        for row in self.rows() {
            write!(out, "{:<width$}{:<8}", row.what, row.unit)?;
            for figure in &row.figures {
                write!(out, "{:>15}", figure.map_or("-".into(), row.show))?;
            }
            for ratio in row.ratios() {
                write!(out, "{:>10}", shown_ratio(ratio))?;
            }
            writeln!(out)?;
        }
        Ok(())
    }

    /// The longest name of a row, and a space.
    pub(super) fn name_width(&self) -> usize {
        let widths = self.rows().into_iter().map(|row| row.what.chars().count());
        widths.max().unwrap_or(0) + 1
    }

    pub(super) fn throughput_names(&self) -> Vec<RowName> {
        self.names(throughput)
    }

    pub(super) fn latency_names(&self) -> Vec<RowName> {
        self.names(latency)
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        let rate: fn(f64) -> String = |figure| Rate(figure).to_string();
        for what in self.throughput_names() {
            rows.push(self.row(&what, "MB/s", rate, throughput, |it| Some(it.mb_per_s)));
        }
        let micros: fn(f64) -> String = |us| Micros(us).to_string();
        for what in self.latency_names() {
            rows.push(self.row(&what, "p50", micros, latency, |it| Some(it.measured.p50_us)));
            rows.push(self.row(&what, "p99", micros, latency, |it| Some(it.measured.p99_us)));
            if matches!(
                what.label.activity,
                Activity::Acknowledged | Activity::Consumed
            ) {
                rows.push(self.row(&what, "p99.9", micros, latency, |it| {
                    Some(it.measured.p999_us)
                }));
            }
        }
        for what in self.names(knees) {
            let highest = |it: &Knee| it.highest_rate.map(|rate| rate as f64);
            rows.push(self.row(&what, "rec/s", rate, knees, highest));
        }
        rows
    }

    /// The names of all runs' results, each once.
    fn names<T: Figure>(&self, figures: fn(&Report) -> Vec<&T>) -> Vec<RowName> {
        let mut names: Vec<RowName> = Vec::new();
        for figure in self.runs.iter().flat_map(|run| figures(&run.report)) {
            let what = self.key(&figure.what());
            if !names.contains(&what) {
                names.push(what);
            }
        }
        names
    }

    fn row<T: Figure>(
        &self,
        what: &RowName,
        unit: &'static str,
        show: fn(f64) -> String,
        figures: fn(&Report) -> Vec<&T>,
        of: impl Fn(&T) -> Option<f64>,
    ) -> Row {
        let figure = |run: &Run| {
            let mut all = figures(&run.report).into_iter();
            let row = all.find(|it| self.key(&it.what()) == *what);
            row.filter(|_| !run.report.has_failed()).and_then(&of)
        };
        Row {
            what: what.clone(),
            unit,
            figures: self.runs.iter().map(figure).collect(),
            show,
        }
    }
}

impl Row {
    /// Each other run's ratio to the first.
    fn ratios(&self) -> impl Iterator<Item = Option<f64>> {
        let first = self.figures[0].filter(|&first| first > 0.0);
        let others = self.figures[1..].iter();
        others.map(move |figure| Some(figure.as_ref()? / first?))
    }
}

fn shown_ratio(ratio: Option<f64>) -> String {
    ratio.map_or("-".into(), |ratio| format!("{ratio:.2}"))
}

/// A line of a report.
trait Figure {
    fn what(&self) -> RowName;
}

impl Figure for Throughput {
    fn what(&self) -> RowName {
        self.what.clone()
    }
}

impl Figure for Latency {
    fn what(&self) -> RowName {
        self.what.clone()
    }
}

impl Figure for Knee {
    fn what(&self) -> RowName {
        self.title()
    }
}

fn throughput(report: &Report) -> Vec<&Throughput> {
    report.all_throughput()
}

fn latency(report: &Report) -> Vec<&Latency> {
    report.latency.iter().collect()
}

fn knees(report: &Report) -> Vec<&Knee> {
    report.knees.iter().collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::text::tests::report;
    use super::*;

    fn runs() -> Vec<Run> {
        let mut faster = report();
        faster.throughput[0].mb_per_s *= 2.0;
        faster.latency.clear();
        let named = |name: &str, report| Run {
            name: name.to_owned(),
            report,
        };
        vec![named("before", report()), named("<after>", faster)]
    }

    #[test]
    fn figures_of_the_same_name_stand_beside_each_other_with_their_ratio() {
        let text = Comparison::new(runs()).unwrap().to_text();
        let line = |start: &str| {
            let found = text.lines().find(|line| line.starts_with(start));
            found.unwrap_or_else(|| panic!("no line {start:?} in:\n{text}"))
        };
        let produce: Vec<_> = line("produce, written, 1 MiB").split_whitespace().collect();
        assert_eq!(produce[produce.len() - 3..], ["750", "1,500", "2.00"]);
        // A missing result is shown as a dash.
        assert!(line("sync, one at a time").trim_end().ends_with("-"));
    }

    #[test]
    fn the_highest_rates_within_a_bound_are_compared() {
        let mut runs = runs();
        for (run, highest_rate) in runs.iter_mut().zip([Some(64_000), Some(96_000)]) {
            run.report.knees.push(Knee {
                what: "sync".into(),
                p99_bound_us: 10_000.0,
                highest_rate,
                steps: Vec::new(),
            });
        }
        let text = Comparison::new(runs).unwrap().to_text();
        let line = text.lines().find(|line| line.contains("p99 within"));
        let line: Vec<_> = line.unwrap().split_whitespace().collect();
        assert_eq!(
            line[line.len() - 4..],
            ["rec/s", "64,000", "96,000", "1.50"]
        );
    }

    #[test]
    fn the_page_says_who_is_faster_and_has_every_run() {
        let page = crate::render::page::of_several(&Comparison::new(runs()).unwrap());
        for part in [
            "<h1>&lt;after&gt; has 2.0 × the throughput of before</h1>",
            "2.0 × before",
            "<h2>Setup of before</h2>",
            // The second run has no latencies.
            "no result",
        ] {
            assert!(page.contains(part), "{part} is not in the page");
        }
    }

    #[test]
    fn one_report_is_no_comparison() {
        let mut runs = runs();
        runs.pop();
        assert!(Comparison::new(runs).is_err());
    }
}
