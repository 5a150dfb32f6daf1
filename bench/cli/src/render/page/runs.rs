//! The HTML page for `compare`.

use super::contest::{BarComparison, Entry, headline};
use super::curves::{Curve, curves};
use super::data::Data;
use super::escape::Escaped;
use super::run::{HOW_TO_READ, PARTS};
use super::time_line::charts_to_scale;
use super::words::{self, Caption, counted, times};
use super::{facts, folded, run, section, whole};
use crate::render::compare::{Comparison, Row, Run};
use crate::results::Report;

pub(crate) fn page(comparison: &Comparison) -> String {
    let runs = &comparison.runs;
    let names = short_names(runs);
    let rows = comparison.rows();
    let contests: Vec<_> = rows.iter().map(|row| contest(row, &names)).collect();
    let (heading, lead) = headline(&contests);
    let about = runs
        .iter()
        .zip(&names)
        .map(|(run, name)| run::about(&run.report, &format!("{name}: the machine and the load")));
    let parts = [
        facts::warnings(runs.iter().map(|it| &it.report)),
        format!(
            "<p class=\"kind\">{} beside each other</p>\n",
            counted(runs.len() as u64, "load test")
        ),
        top(
            &heading,
            &lead,
            runs.iter().map(|it| &it.report).zip(&names),
        ),
        section(
            "Figure by figure",
            "The longest bar is the largest figure; the best one is in bold.",
            &contests
                .iter()
                .map(BarComparison::to_html)
                .collect::<String>(),
        ),
        facts::remarks(
            runs.iter()
                .map(|it| &it.report)
                .zip(names.iter().map(String::as_str)),
        ),
        latencies(comparison, &names),
        courses(comparison, &names),
        about.collect(),
    ];
    whole(&format!("Load test: {heading}"), &parts, &Data::of(runs))
}

/// A headline for runs of which each may have failed.
pub(super) fn top<'a>(
    heading: &str,
    lead: &str,
    reports: impl Iterator<Item = (&'a Report, &'a String)>,
) -> String {
    let failed: Vec<_> = reports.filter(|(it, _)| !it.is_good()).collect();
    if failed.is_empty() {
        let (heading, lead) = (Escaped(heading), Escaped(lead));
        return format!(
            "<h1>{heading}</h1>\n<p class=\"lead\">{lead} <span class=\"good\">✓ Every record came back whole.</span></p>\n"
        );
    }
    let mut names: Vec<_> = failed.into_iter().map(|(_, name)| &**name).collect();
    names.dedup();
    let names = Escaped(&names.join(", ")).to_string();
    format!(
        "<h1 class=\"bad\">Failed: {names}</h1>\n<p class=\"lead\"><strong class=\"bad\">✗ Records were lost, damaged or \
         out of order. Such figures are worth nothing.</strong></p>\n"
    )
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

fn contest(row: &Row, names: &[String]) -> BarComparison {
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
    BarComparison::new(&row.what, row.unit, entries.collect())
}

fn latencies(comparison: &Comparison, names: &[String]) -> String {
    let runs = || comparison.runs.iter().zip(names);
    let mut content = String::new();
    for what in comparison.latency_names() {
        let figures = runs().filter_map(|(run, name)| {
            let mut latencies = run.report.latency.iter();
            let curve = latencies.find(|it| it.what == what)?.curve();
            Some((curve.named(name), run.report.tails_are_void()))
        });
        content += &of_one(&words::latency(&what), figures.collect());
    }
    for what in comparison.throughput_names() {
        let figures = runs().filter_map(|(run, name)| {
            let mut figures = run.report.all_throughput().into_iter();
            let curve = figures.find(|it| it.what == what)?.curve(&run.report)?;
            Some((curve.named(name), run.report.tails_are_void()))
        });
        let mut words = words::throughput(&what, true);
        words.detail += "; until a record is acknowledged, at full speed";
        content += &of_one(&words, figures.collect());
    }
    section("How long a record takes", HOW_TO_READ, &content)
}

/// The curves of one result. One noisy run marks all tails as unreliable, since they are compared.
fn of_one(words: &Caption, figures: Vec<(Curve<'_>, bool)>) -> String {
    let are_tails_void = figures.iter().any(|(_, is_void)| *is_void);
    let figures: Vec<_> = figures.into_iter().map(|(curve, _)| curve).collect();
    under(words, &curves(&figures, are_tails_void))
}

fn courses(comparison: &Comparison, names: &[String]) -> String {
    let step_s = comparison.runs[0].report.timeline_step_s;
    let mut content = String::new();
    for what in comparison.throughput_names() {
        let courses = comparison.runs.iter().zip(names).filter_map(|(run, name)| {
            let mut figures = run.report.all_throughput().into_iter();
            Some(
                figures
                    .find(|it| it.what == what)?
                    .course(&run.report)
                    .named(name),
            )
        });
        let charts = charts_to_scale(&courses.collect::<Vec<_>>(), step_s);
        content += &under(&words::throughput(&what, true), &charts);
    }
    time_lines(&content)
}

/// Collapsed, because there are many charts.
pub(super) fn time_lines(charts: &str) -> String {
    match charts.is_empty() {
        true => String::new(),
        false => section(
            "Second by second",
            PARTS,
            &folded("Show how even each figure was", charts),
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
