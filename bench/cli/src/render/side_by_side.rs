//! Compares two alternately measured targets: their medians, and the ratio with its spread.

use serde::Serialize;

use super::compare::{Comparison, Row, Run, ratio, shown, shown_ratio};
use super::document::Document;
use super::sections::{add_machine_and_loads, add_target, came_back};
use super::table::{TableBuilder, or_blank, width_of};
use crate::results::outcome::{Outcome, Status, WithOutcome};
use crate::results::rounds::Rounds;
use crate::results::{Report, RowName};

/// The results of both targets.
pub(crate) struct SideBySide {
    pub(crate) outcome: Outcome,
    /// The names of the target and the baseline.
    names: Vec<String>,
    /// One run of each in every round.
    pub(super) runs: Comparison,
}

/// A result, with its ratio in each round.
#[derive(Debug, Serialize)]
pub(super) struct Pair {
    #[serde(flatten)]
    pub(super) what: RowName,
    pub(super) unit: &'static str,
    /// `None` where a target has no such result.
    pub(super) medians: [Option<f64>; 2],
    /// The first median divided by the second.
    pub(super) ratio: Option<f64>,
    pub(super) lowest_ratio: Option<f64>,
    pub(super) highest_ratio: Option<f64>,
}

/// The JSON output.
#[derive(Serialize)]
pub(crate) struct Json<'a> {
    outcome: &'a Outcome,
    targets: &'a [String],
    figures: Vec<Pair>,
    /// The whole reports, of one target and the other.
    rounds: Vec<[WithOutcome<&'a Report>; 2]>,
}

impl SideBySide {
    /// Needs one round at least.
    pub(crate) fn new(
        Rounds {
            names,
            reports,
            ending,
        }: Rounds,
    ) -> Self {
        let named = |(name, report): (&String, Report)| Run {
            name: name.clone(),
            report,
        };
        let runs = reports.into_iter().flat_map(|it| names.iter().zip(it));
        let mut runs = Comparison::of(runs.map(named).collect());
        // Programs look up the other loads' figures by names that include the durability.
        runs.spans_durabilities &= runs.runs[0].report.openmessaging.is_some();
        Self {
            outcome: runs.outcome(ending),
            names,
            runs,
        }
    }

    pub(super) fn titles(&self) -> [String; 2] {
        [0, 1].map(|side| self.runs.title(side, &self.names[side]))
    }

    pub(crate) fn to_text(&self) -> String {
        let runs = &self.runs;
        let mut document = Document::new(self.outcome.clone(), runs.reports());
        let setup = &mut document.setup;
        add_machine_and_loads(&runs.runs[0].report, setup);
        setup.blank_line();
        for (letter, Run { name, report }) in ["A", "B"].iter().zip(&runs.runs) {
            add_target(&format!("{letter}  {name}"), report, setup);
        }
        setup.lines(runs.differences());

        let title = match runs.runs.len() / 2 {
            1 => "One round".to_owned(),
            rounds => format!("Medians of {rounds} rounds, in turn"),
        };
        let pairs = self.pairs();
        let width = width_of(pairs.iter().map(|it| &it.what)).max(38);
        let table = TableBuilder::new(&pairs)
            .names(&title, width, |it| &it.what)
            .left("", 6, |it| it.unit)
            .gap(0)
            .right(&runs.title(0, "A"), 13, |it| shown(it.medians[0], it.unit))
            .right(&runs.title(1, "B"), 13, |it| shown(it.medians[1], it.unit))
            .right("A/B", 8, |it| shown_ratio(it.spread().and(it.ratio)))
            .left("lowest to highest", 0, |it| or_blank(it.spread()));
        document.results.table(table);

        let sent = runs.reports().map(|it| it.verdict.sent).sum();
        if self.outcome.status != Status::Failed && sent > 0 {
            document.notes.line(came_back(sent, 0));
        }
        let steal = runs.reports().map(|it| it.steal).fold(0.0, f64::max) * 100.0;
        document.notes.line(format!("Steal up to {steal:.1} %."));
        document.to_string()
    }

    pub(crate) fn json(&self) -> Json<'_> {
        let rounds = self.runs.runs.as_chunks().0.iter();
        Json {
            outcome: &self.outcome,
            targets: &self.names,
            figures: self.pairs(),
            rounds: rounds
                .map(|[first, second]| [first.report.json(), second.report.json()])
                .collect(),
        }
    }

    pub(super) fn reports(&self, side: usize) -> impl Iterator<Item = &Report> {
        let runs = self.runs.runs.iter().skip(side).step_by(2);
        runs.map(|run| &run.report)
    }

    pub(super) fn pairs(&self) -> Vec<Pair> {
        self.runs.rows().into_iter().map(Pair::of).collect()
    }
}

impl Pair {
    /// The lowest and the highest ratio of single rounds.
    pub(super) fn spread(&self) -> Option<String> {
        let (lowest, highest) = self.ratio.and(self.lowest_ratio).zip(self.highest_ratio)?;
        Some(format!("{lowest:.2} to {highest:.2}"))
    }

    /// The row's results are those of the first target and of the second, round after round.
    fn of(row: Row) -> Self {
        let of = |side: usize| {
            let figures: Vec<f64> = row
                .figures
                .iter()
                .skip(side)
                .step_by(2)
                .flatten()
                .copied()
                .collect();
            (!figures.is_empty()).then(|| crate::results::median(figures))
        };
        let ratios = || {
            let (pairs, _) = row.figures.as_chunks();
            pairs
                .iter()
                .filter_map(|&[first, second]| ratio(first, second))
        };
        let medians = [of(0), of(1)];
        Self {
            ratio: ratio(medians[0], medians[1]),
            lowest_ratio: ratios().reduce(f64::min),
            highest_ratio: ratios().reduce(f64::max),
            medians,
            what: row.what,
            unit: row.unit,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use super::super::text::tests::report;
    use super::*;
    use crate::render::page::of_two;
    use crate::results::{Recording, Until};
    use corelog_testbed::latency::Latencies;

    fn rounds() -> SideBySide {
        let at = |mb_per_s: f64| {
            let mut report = report();
            report.throughput[0].mb_per_s = mb_per_s;
            report
        };
        let mut rounds = vec![
            [at(800.0), at(400.0)],
            [at(900.0), at(300.0)],
            [at(1_000.0), at(1_000.0)],
        ];
        // The second has no latency.
        rounds
            .iter_mut()
            .for_each(|[_, second]| second.latency.clear());
        let names = ["embedded broker", "kafka://a:1"].map(str::to_owned);
        SideBySide::new(Rounds {
            names: names.into(),
            reports: rounds.into_iter().map(Vec::from).collect(),
            ending: Outcome::default(),
        })
    }

    #[test]
    fn medians_stand_beside_their_ratio_and_its_spread() {
        let text = rounds().to_text();
        let line = |what: &str| {
            let found = text.lines().find(|line| line.contains(what));
            found.unwrap_or_else(|| panic!("no line with {what:?} in:\n{text}"))
        };
        let produce: Vec<_> = line("produce, written").split_whitespace().collect();
        assert_eq!(
            produce[4..],
            ["MB/s", "900", "400", "2.25", "1.00", "to", "3.00"]
        );
        assert!(line("sync, one at a time").ends_with('-'));
        assert!(text.contains("B  kafka://a:1"));
    }

    #[test]
    fn a_space_follows_a_long_name() {
        let mut rounds = rounds();
        let name = "a workload's long name, written, one at a time";
        rounds.runs.runs[0].report.latency[0].what = name.into();
        for text in [rounds.to_text(), rounds.runs.to_text()] {
            assert!(text.contains(&format!("{name} p50")), "{text}");
        }
    }

    #[test]
    fn json_has_the_ratios_and_every_report() {
        let json: serde_json::Value = serde_json::to_value(rounds().json()).unwrap();
        assert_eq!(json["figures"][0]["ratio"], 2.25);
        assert_eq!(json["figures"][0]["highest_ratio"], 3.0);
        assert_eq!(json["rounds"][1][1]["throughput"][0]["mb_per_s"], 300.0);
    }

    #[test]
    fn the_page_has_the_ratio_with_its_spread() {
        let page = of_two(&rounds());
        for part in [
            "<h1>embedded broker has 2.2 × the throughput of kafka://a:1</h1>",
            "2.2 × the other; 1.00 to 3.00 in single rounds",
            "the median of 3 rounds",
            "lowest to highest",
        ] {
            assert!(page.contains(part), "{part} is not in the page");
        }
    }

    #[test]
    fn rounds_that_disagree_have_no_winner() {
        let mut rounds = rounds();
        rounds.runs.runs[0].report.throughput[0].mb_per_s = 100.0;
        let page = of_two(&rounds);
        assert!(
            page.contains("<h1>No clear difference between embedded broker and kafka://a:1</h1>")
        );
    }

    #[test]
    fn the_page_says_where_latencies_end() {
        let mut rounds = rounds();
        for run in &mut rounds.runs.runs {
            let mut latencies = Latencies::new();
            latencies.record(Duration::from_micros(400));
            run.report.recordings.push(Recording {
                what: "sync, one at a time".into(),
                began: Duration::ZERO,
                took: Duration::from_secs(1),
                latencies,
            });
            for latency in &mut run.report.latency {
                latency.until = Until::Acknowledged;
            }
        }
        let page = of_two(&rounds);
        let ends = "Publish latency<small>durability sync; one record at a time";
        assert!(page.contains(ends), "{page}");
    }

    #[test]
    fn disk_and_steal_are_reported() {
        let text = rounds().to_text();
        assert!(text.contains("disk /dev/vda (ext4)"), "{text}");
        assert!(text.contains("Steal up to 0.0 %."), "{text}");
    }
}
