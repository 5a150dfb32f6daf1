//! The pages of `compare` and `--against`, which show the same results of several sides.

use corelog_testbed::latency::{Latencies, LatencySummary, Micros};
use corelog_testbed::quantity::Thousands;

use super::contest::{BarComparison, headline};
use super::data::Data;
use super::time_line::{self, TimelineSeries};
use super::{facts, folded, html, latency_over_time, section, top, under, whole};
use crate::render::compare::{Comparison, Row, Run, ratio};
use crate::render::distinct;
use crate::render::document::Section;
use crate::render::side_by_side::{Pair, SideBySide};
use crate::render::table::{Curve, TableBuilder, or_blank};
use crate::render::words::{self, Caption, counted, times};
use crate::results::outcome::Outcome;
use crate::results::{Report, RowName};

/// A name with its rounds. A stored report is a side of one round.
type Side<'a> = (&'a str, Vec<&'a Report>);

/// What differs between the two pages.
struct Page<'a> {
    outcome: Outcome,
    /// HTML.
    kind: String,
    /// Introduces `contests`.
    about: String,
    contests: Vec<BarComparison>,
    sides: Vec<Side<'a>>,
    text: String,
    data: Data,
}

/// The page of `compare`.
pub(crate) fn of_several(comparison: &Comparison) -> String {
    let names = short_names(&comparison.runs).into_iter().enumerate();
    let names = Vec::from_iter(names.map(|(run, name)| comparison.title(run, &name)));
    let contest = |row: Row| {
        let beside = |run: usize| {
            let ratio = ratio(row.figures[run], row.figures[0]).filter(|_| run > 0);
            or_blank(ratio.map(|it| format!("{} {}", times(it), names[0])))
        };
        BarComparison::new(comparison, &row, &names, beside)
    };
    let sides = names.iter().zip(comparison.reports());
    let page = Page {
        outcome: comparison.outcome(Outcome::default()),
        kind: format!(
            "<p class=\"kind\">Comparison of {}</p>\n",
            counted(names.len(), "load test")
        ),
        about: "The best of each is in bold.".to_owned(),
        contests: comparison.rows().into_iter().map(contest).collect(),
        sides: sides.map(|(name, it)| (name.as_str(), vec![it])).collect(),
        text: comparison.to_text(),
        data: Data::of(&comparison.runs),
    };
    page.to_html(comparison)
}

/// The page of `--against`.
pub(crate) fn of_two(measured: &SideBySide) -> String {
    let (comparison, names) = (&measured.runs, measured.titles());
    let contest = |pair: Pair| {
        let beside = |side: usize| {
            let spread = pair.ratio.zip(pair.spread()).filter(|_| side == 0);
            or_blank(spread.map(|(ratio, spread)| {
                format!("{} the other; {spread} in single rounds", times(ratio))
            }))
        };
        let medians = Row {
            what: pair.what.clone(),
            unit: pair.unit,
            figures: pair.medians.into(),
        };
        let mut contest = BarComparison::new(comparison, &medians, &names, beside);
        let ratios = pair.lowest_ratio.zip(pair.highest_ratio);
        contest.is_open = ratios.is_some_and(|(lowest, highest)| lowest < 1.0 && highest > 1.0);
        contest
    };
    let side = |side: usize| (names[side].as_str(), measured.reports(side).collect());
    let page = Page {
        outcome: measured.outcome.clone(),
        kind: facts::kind(&comparison.runs[0].report),
        about: format!(
            "The same workload on both, in turn. Each bar is the median of {}; the best one is in bold.",
            counted(measured.reports(0).count(), "round")
        ),
        contests: measured.pairs().into_iter().map(contest).collect(),
        sides: vec![side(0), side(1)],
        text: measured.to_text(),
        data: Data::of(&measured.json()),
    };
    page.to_html(comparison)
}

impl Page<'_> {
    fn to_html(&self, comparison: &Comparison) -> String {
        let sides = &self.sides;
        let (heading, top) = top(
            &self.outcome,
            headline(&self.contests),
            &comparison.differences(),
        );
        let contests: String = self.contests.iter().map(BarComparison::to_html).collect();
        let mut notes = Section::default();
        for (name, rounds) in sides {
            let remarks = distinct(rounds.iter().flat_map(|it| it.remarks()));
            notes.lines(remarks.iter().map(|it| format!("{name}: {it}")));
        }
        let parts = [
            facts::warnings(comparison.reports()),
            self.kind.clone(),
            top,
            section("Results", &self.about, &contests),
            facts::as_text(&self.text),
            facts::notes(&notes),
            latencies(comparison, sides),
            latency_over_time::section(sides),
            timelines(comparison, sides),
            sides.iter().map(setup).collect(),
        ];
        whole(&self.outcome, &heading, &parts, &self.data)
    }
}

impl Comparison {
    /// Without a latency row of that name, the latencies are those of a throughput's acknowledgements.
    pub(super) fn latency_caption(&self, what: &RowName) -> Caption {
        let mut rows = self.reports().flat_map(|it| &it.latency);
        match rows.find(|it| self.key(&it.what) == *what) {
            Some(row) => words::latency(what, row.until),
            None => words::throughput(what).of_acknowledgements(),
        }
    }

    fn throughput_names(&self) -> Vec<RowName> {
        let rows = self.reports().flat_map(Report::all_throughput);
        distinct(rows.map(|it| self.key(&it.what)))
    }
}

/// File names without directory and extension, if those are unique.
fn short_names(runs: &[Run]) -> Vec<String> {
    let short = |run: &Run| {
        let file = run.name.rsplit('/').next().unwrap_or_default();
        let stem = file.strip_suffix(".json").or(file.strip_suffix(".html"));
        stem.unwrap_or(&run.name).to_owned()
    };
    let names: Vec<String> = runs.iter().map(short).collect();
    let is_clear =
        |name: &String| !name.is_empty() && names.iter().filter(|it| *it == name).count() == 1;
    match names.iter().all(is_clear) {
        true => names,
        false => runs.iter().map(|run| run.name.clone()).collect(),
    }
}

/// One side's latencies of a row.
struct SideLatency {
    measured: LatencySummary,
    curve: Curve,
    ceiling_p50_us: Option<f64>,
}

fn latencies(comparison: &Comparison, sides: &[Side<'_>]) -> String {
    // One noisy run marks all tails as unreliable, since they are compared.
    let tails_are_void = comparison.reports().any(Report::tails_are_void);
    let rows = comparison.reports().flat_map(|it| &it.latency);
    let names = rows.map(|it| comparison.key(&it.what));
    let mut content = String::new();
    for what in distinct(names.chain(comparison.throughput_names())) {
        let is_wanted = |name: &RowName| comparison.key(name) == what;
        let rows = Vec::from_iter(sides.iter().filter_map(|(name, rounds)| {
            let latency = merged(rounds, is_wanted).or_else(|| stored(rounds[0], is_wanted))?;
            (latency.measured.count > 0).then_some((name, latency))
        }));
        if rows.is_empty() {
            continue;
        }
        let table = TableBuilder::new(&rows)
            .names("", 0, |(name, _)| name)
            .notes(|(_, it)| counted(Thousands(it.measured.count), "record"))
            .curves(|(_, it)| Some(it.curve.clone()))
            .percentiles(&[], tails_are_void, |(_, it)| it.measured)
            .part(
                |(_, it)| it.ceiling_p50_us,
                |it| it.right("p50 without a broker", 0, Micros),
            );
        content += &under(
            &comparison.latency_caption(&what),
            &html::table(&table.build()),
        );
    }
    section(
        "Latency",
        "Publish latency ends at the acknowledgement, end-to-end latency at the consumer.",
        &content,
    )
}

/// The latencies of all rounds. Only reports that this process has measured have recordings.
fn merged(rounds: &[&Report], is_wanted: impl Fn(&RowName) -> bool) -> Option<SideLatency> {
    let mut all = Latencies::new();
    let recordings = rounds.iter().flat_map(|it| &it.recordings);
    for recording in recordings.filter(|it| is_wanted(&it.what)) {
        all.merge(&recording.latencies);
    }
    (!all.histogram().is_empty()).then(|| SideLatency {
        measured: all.summary(),
        curve: Curve::new(all.distribution()),
        ceiling_p50_us: None,
    })
}

fn stored(report: &Report, is_wanted: impl Fn(&RowName) -> bool) -> Option<SideLatency> {
    if let Some(row) = report.latency.iter().find(|it| is_wanted(&it.what)) {
        return Some(SideLatency {
            measured: row.measured,
            curve: row.curve(),
            ceiling_p50_us: row.ceiling.as_ref().map(|it| it.p50_us),
        });
    }
    let mut rows = report.all_throughput().into_iter();
    let row = rows.find(|it| is_wanted(&it.what))?;
    Some(SideLatency {
        measured: row.acknowledged_after?,
        curve: Curve::new(row.acknowledgements.clone()),
        ceiling_p50_us: None,
    })
}

/// Collapsed, because there are many charts.
fn timelines(comparison: &Comparison, sides: &[Side<'_>]) -> String {
    let mut charts = String::new();
    for what in comparison.throughput_names() {
        let series = sides.iter().map(|(name, rounds)| {
            let rows = rounds.iter().flat_map(|it| it.all_throughput());
            let rows = Vec::from_iter(rows.filter(|it| comparison.key(&it.what) == what));
            let caption = Caption {
                title: (*name).to_owned(),
                detail: String::new(),
            };
            TimelineSeries::new(caption, rounds[0], &rows)
        });
        let to_scale = time_line::charts_to_scale(&Vec::from_iter(series));
        charts += &under(&words::throughput(&what), &to_scale);
    }
    section(
        "Throughput over time",
        time_line::ABOUT,
        &folded("Show the charts", &charts),
    )
}

fn setup((name, rounds): &Side<'_>) -> String {
    let document = rounds[0].document();
    let setup = facts::setup(&format!("Setup of {name}"), &document.setup, rounds[0]);
    match rounds.len() {
        1 => setup + &facts::as_text(&document.to_string()),
        _ => setup,
    }
}
