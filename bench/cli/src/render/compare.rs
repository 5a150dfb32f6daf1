//! Compares reports side by side, with ratios to the first.

use anyhow::{Result, bail, ensure};
use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::Rate;
use serde::{Deserialize, Serialize};

use super::distinct;
use super::document::Document;
use super::sections::add_target;
use super::table::{TableBuilder, or_dash, width_of};
use crate::results::outcome::Outcome;
use crate::results::rounds::{differences, durabilities_differ};
use crate::results::{Activity, Report, RowName};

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
    /// That of a rate, or the name of a percentile.
    pub(super) unit: &'static str,
    pub(super) figures: Vec<Option<f64>>,
}

/// The name, unit and value of one run's result.
type Figure = (RowName, &'static str, Option<f64>);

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

    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.runs.iter().map(|it| &it.report)
    }

    pub(super) fn differences(&self) -> Vec<&'static str> {
        differences(&Vec::from_iter(self.reports()))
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
        let mut document = Document::new(self.outcome(Outcome::default()), self.reports());
        for (number, Run { name, report }) in (1..).zip(&self.runs) {
            let name = format!("[{number}] {name}: {}", report.command);
            add_target(&name, report, &mut document.setup);
        }
        document.setup.lines(self.differences());

        let rows = self.rows();
        let width = width_of(rows.iter().map(|it| &it.what)).max(44);
        let mut table = TableBuilder::new(&rows)
            .names("", width, |it| &it.what)
            .gap(0)
            .left("", 8, |it| it.unit)
            .gap(0);
        for run in 0..self.runs.len() {
            let head = self.title(run, &format!("[{}]", run + 1));
            table = table.right(&head, 15, |it| shown(it.figures[run], it.unit));
        }
        for run in 1..self.runs.len() {
            table = table.right(&format!("[{}]/[1]", run + 1), 10, |it| {
                shown_ratio(ratio(it.figures[run], it.figures[0]))
            });
        }
        document.results.blank_line();
        document.results.table(table);
        document.to_string()
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let kinds: [fn(&Report) -> Vec<Figure>; 3] = [throughputs, latencies, knees];
        kinds.into_iter().flat_map(|it| self.rows_of(it)).collect()
    }

    /// A row for each figure that any run has.
    fn rows_of(&self, figures: fn(&Report) -> Vec<Figure>) -> Vec<Row> {
        let key = |(what, unit, _): &Figure| (self.key(what), *unit);
        let keys = distinct(self.reports().flat_map(figures).map(|it| key(&it)));
        let row = |wanted: (RowName, &'static str)| {
            let figure = |report: &Report| {
                let (.., figure) = figures(report).into_iter().find(|it| key(it) == wanted)?;
                figure.filter(|_| !report.has_failed())
            };
            Row {
                figures: self.reports().map(figure).collect(),
                what: wanted.0,
                unit: wanted.1,
            }
        };
        keys.into_iter().map(row).collect()
    }
}

fn throughputs(report: &Report) -> Vec<Figure> {
    let rows = report.all_throughput().into_iter();
    Vec::from_iter(rows.map(|it| (it.what.clone(), "MB/s", Some(it.mb_per_s))))
}

fn latencies(report: &Report) -> Vec<Figure> {
    let mut figures = Vec::new();
    for row in &report.latency {
        let mut add = |unit, us| figures.push((row.what.clone(), unit, Some(us)));
        add("p50", row.measured.p50_us);
        add("p99", row.measured.p99_us);
        if let Activity::Acknowledged | Activity::Consumed = row.what.label.activity {
            add("p99.9", row.measured.p999_us);
        }
    }
    figures
}

fn knees(report: &Report) -> Vec<Figure> {
    let knees = report.knees.iter();
    Vec::from_iter(knees.map(|it| (it.title(), "rec/s", it.highest_rate.map(|it| it as f64))))
}

pub(super) fn is_percentile(unit: &str) -> bool {
    unit.starts_with('p')
}

pub(super) fn shown(figure: Option<f64>, unit: &str) -> String {
    match is_percentile(unit) {
        true => or_dash(figure.map(Micros)),
        false => or_dash(figure.map(Rate)),
    }
}

pub(super) fn ratio(figure: Option<f64>, base: Option<f64>) -> Option<f64> {
    Some(figure? / base.filter(|&it| it > 0.0)?)
}

pub(super) fn shown_ratio(ratio: Option<f64>) -> String {
    or_dash(ratio.map(|it| format!("{it:.2}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::text::tests::report;
    use super::*;
    use crate::results::Knee;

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
