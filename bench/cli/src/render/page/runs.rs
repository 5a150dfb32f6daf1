//! The HTML page for `compare`.

use super::contest::{BarComparison, Entry, headline};
use super::curves::{Curve, curves};
use super::data::Data;
use super::escape::Escaped;
use super::run::{HOW_TO_READ, PARTS};
use super::time_line::charts_to_scale;
use super::words::{self, Caption, counted, times};
use super::{facts, folded, latency_over_time, section, whole};
use crate::render::compare::{Comparison, Row, Run};
use crate::results::RowName;
use crate::results::outcome::{Outcome, Status};

pub(crate) fn page(comparison: &Comparison) -> String {
    let runs = &comparison.runs;
    let names = short_names(runs).into_iter().enumerate();
    let names = Vec::from_iter(names.map(|(run, name)| comparison.title(run, &name)));
    let rows = comparison.rows();
    let contests: Vec<_> = rows
        .iter()
        .map(|row| contest(comparison, row, &names))
        .collect();
    let outcome = comparison.outcome(Outcome::default());
    let (heading, top) = top(&outcome, headline(&contests), &comparison.differences());
    let named = || {
        runs.iter()
            .map(|it| &it.report)
            .zip(names.iter().map(String::as_str))
    };
    let about = named()
        .map(|(report, name)| facts::setup(report, name) + &facts::as_text(&report.to_text()));
    let parts = [
        facts::warnings(runs.iter().map(|it| &it.report)),
        format!(
            "<p class=\"kind\">Comparison of {}</p>\n",
            counted(runs.len() as u64, "load test")
        ),
        top,
        section(
            "Results",
            "The best of each is in bold.",
            &contests
                .iter()
                .map(BarComparison::to_html)
                .collect::<String>(),
        ),
        facts::remarks(named()),
        latencies(comparison, &names),
        latency_over_time::section(&Vec::from_iter(named().map(|(it, name)| (name, vec![it])))),
        courses(comparison, &names),
        about.collect(),
    ];
    whole(&outcome, &heading, &parts, &Data::of(runs))
}

/// The title of a page of several runs, and the HTML of its top. No run wins if one has failed.
pub(super) fn top(
    outcome: &Outcome,
    (heading, lead): (String, String),
    differences: &[&str],
) -> (String, String) {
    const FAILED: &str = "A run failed";
    if outcome.status == Status::Failed {
        return (
            FAILED.to_owned(),
            format!("<h1 class=\"bad\">{FAILED}</h1>\n"),
        );
    }
    let mut html = format!(
        "<h1>{}</h1>\n<p class=\"lead\">{}</p>\n",
        Escaped(&heading),
        Escaped(&lead)
    );
    for difference in differences {
        html += &format!("<p><b>{}</b></p>\n", Escaped(difference));
    }
    (heading, html)
}

impl Comparison {
    /// Without a latency row of that name, the latencies are those of a throughput's acknowledgements.
    pub(super) fn latency_caption(&self, what: &RowName) -> Caption {
        let mut rows = self.runs.iter().flat_map(|it| &it.report.latency);
        match rows.find(|it| self.key(&it.what) == *what) {
            Some(row) => words::latency(what, row.until),
            None => words::throughput(what).of_acknowledgements(),
        }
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

fn contest(comparison: &Comparison, row: &Row, names: &[String]) -> BarComparison {
    let first = row.figures[0].filter(|&first| first > 0.0);
    let entries = names.iter().zip(&row.figures).enumerate();
    let entries = entries.map(|(number, (name, &figure))| {
        let ratio = figure.zip(first).filter(|_| number > 0);
        Entry {
            name: name.clone(),
            figure,
            shown: figure.map_or_else(String::new, row.show),
            beside: ratio.map_or_else(String::new, |(figure, first)| {
                format!("{} {}", times(figure / first), names[0])
            }),
        }
    });
    BarComparison::new(comparison, &row.what, row.unit, entries.collect())
}

fn latencies(comparison: &Comparison, names: &[String]) -> String {
    let runs = || comparison.runs.iter().zip(names);
    let mut content = String::new();
    for what in comparison.latency_names() {
        let figures = runs().filter_map(|(run, name)| {
            let mut latencies = run.report.latency.iter();
            let curve = latencies
                .find(|it| comparison.key(&it.what) == what)?
                .curve();
            Some((curve.named(name), run.report.tails_are_void()))
        });
        content += &of_one(&comparison.latency_caption(&what), figures.collect());
    }
    for what in comparison.throughput_names() {
        let figures = runs().filter_map(|(run, name)| {
            let mut figures = run.report.all_throughput().into_iter();
            let curve = figures
                .find(|it| comparison.key(&it.what) == what)?
                .curve(&run.report)?;
            Some((curve.named(name), run.report.tails_are_void()))
        });
        let words = words::throughput(&what).of_acknowledgements();
        content += &of_one(&words, figures.collect());
    }
    section("Latency", HOW_TO_READ, &content)
}

/// The curves of one result. One noisy run marks all tails as unreliable, since they are compared.
fn of_one(words: &Caption, figures: Vec<(Curve<'_>, bool)>) -> String {
    let are_tails_void = figures.iter().any(|(_, is_void)| *is_void);
    let figures: Vec<_> = figures.into_iter().map(|(curve, _)| curve).collect();
    under(words, &curves(&figures, are_tails_void))
}

fn courses(comparison: &Comparison, names: &[String]) -> String {
    let mut content = String::new();
    for what in comparison.throughput_names() {
        let courses = comparison.runs.iter().zip(names).filter_map(|(run, name)| {
            let mut figures = run.report.all_throughput().into_iter();
            Some(
                figures
                    .find(|it| comparison.key(&it.what) == what)?
                    .course(&run.report)
                    .named(name),
            )
        });
        let charts = charts_to_scale(&courses.collect::<Vec<_>>());
        content += &under(&words::throughput(&what), &charts);
    }
    time_lines(&content)
}

/// Collapsed, because there are many charts.
pub(super) fn time_lines(charts: &str) -> String {
    match charts.is_empty() {
        true => String::new(),
        false => section(
            "Throughput over time",
            PARTS,
            &folded("Show the charts", charts),
        ),
    }
}

/// `content` under a result's heading. Empty if `content` is.
pub(super) fn under(words: &Caption, content: &str) -> String {
    if content.is_empty() {
        return String::new();
    }
    let (title, detail) = (Escaped(&words.title), Escaped(&words.detail));
    format!("<h3>{title}<small>{detail}</small></h3>\n{content}")
}
