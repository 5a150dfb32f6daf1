//! The top of the page: the main results.

use corelog_protocol::Durability;
use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::{Rate, Thousands};

use super::escape::Escaped;
use super::html;
use crate::render::sections::short::limit_sentence;
use crate::render::words::{baseline, counted, latency_kind, percent, times};
use crate::results::Verdict;
use crate::results::{Latency, RateCeiling, Report, RowName, Throughput, Until};

/// Plain text, for the page's title as well.
pub(super) fn headline(report: &Report) -> String {
    if report.has_failed() {
        return match report.verdict.sent.saturating_sub(report.verdict.read_back) {
            0 => "This run failed".to_owned(),
            lost => format!(
                "This run failed: {} did not come back",
                counted(Thousands(lost), "record")
            ),
        };
    }
    let durability = |what: &RowName| {
        let durability = what.label.durability;
        durability
            .map(|it| format!(" at durability {it}"))
            .unwrap_or_default()
    };
    match (main_figure(report), main_latency(report)) {
        (Some(row), _) => {
            let condition = match row.is_unacknowledged(report) {
                true => " at acks=0".to_owned(),
                false => durability(&row.what),
            };
            format!(
                "{}: {} MB/s{condition}",
                row.words(report).title,
                Rate(row.mb_per_s)
            )
        }
        (None, Some(row)) => {
            let (kind, p50) = (latency_kind(row.until), Micros(row.measured.p50_us));
            format!("{kind}: p50 of {p50}{}", durability(&row.what))
        }
        (None, None) => "Nothing was measured".to_owned(),
    }
}

/// The first produce row of the strongest durability, or else the first row.
pub(super) fn main_figure(report: &Report) -> Option<&Throughput> {
    let all = report.all_throughput().into_iter();
    all.min_by_key(|it| (!it.is_produced(), weakness(&it.what)))
}

/// A row of the strongest durability: a steady one if there is one, up to the consumer.
fn main_latency(report: &Report) -> Option<&Latency> {
    let rank = |it: &&Latency| {
        (
            weakness(&it.what),
            !report.is_steady(it),
            it.until != Until::Consumed,
        )
    };
    report.latency.iter().min_by_key(rank)
}

fn weakness(what: &RowName) -> u8 {
    match what.label.durability {
        Some(Durability::Sync) => 0,
        Some(Durability::Written) => 1,
        Some(Durability::Memory) | None => 2,
    }
}

/// The headline with its sentences, and a few results in large print.
pub(super) fn top(report: &Report) -> String {
    let heading = Escaped(&headline(report)).to_string();
    if report.has_failed() {
        return format!(
            "<h1 class=\"bad\">{heading}</h1>\n<p class=\"lead\">The figures below are not valid.</p>\n"
        );
    }
    let compared = main_figure(report)
        .and_then(|it| it.ceiling.as_ref())
        .map(compared_with);
    let limit = limit_sentence(report).map(|it| format!("{} ", Escaped(&it)));
    let lead = compared.unwrap_or_default() + &limit.unwrap_or_default() + &checked(report.verdict);
    format!(
        "<h1>{heading}</h1>\n<p class=\"lead\">{lead}</p>\n{}",
        tiles(report)
    )
}

fn compared_with(ceiling: &RateCeiling) -> String {
    let beside = baseline(&ceiling.name);
    let share = match html::is_beyond(ceiling.share) {
        false => format!("{} of", percent(ceiling.share)),
        true => times(ceiling.share),
    };
    let what = match beside.is_machine {
        true => "what this machine does without a broker".to_owned(),
        false => format!("what {} reached", beside.meaning),
    };
    format!("That is {share} {}. ", Escaped(&what))
}

fn checked(counts: Verdict) -> String {
    let all = format!(
        "All {} were read back intact",
        counted(Thousands(counts.sent), "record")
    );
    match (counts.sent, counts.duplicated) {
        (0, _) => "No record was checked.".to_owned(),
        (_, 0) => format!("{all}."),
        (_, twice) => format!("{all}, with {}.", counted(Thousands(twice), "duplicate")),
    }
}

/// One result of each kind, if there are several kinds.
fn tiles(report: &Report) -> String {
    let produced = main_figure(report).filter(|it| it.is_produced());
    let consumed = report.throughput.iter().find(|it| !it.is_produced());
    let rows = produced.into_iter().chain(consumed);
    let mut tiles = Vec::from_iter(rows.map(|it| {
        (
            format!("{} MB/s", Rate(it.mb_per_s)),
            it.words(report).title,
        )
    }));
    if let Some(Latency {
        measured, until, ..
    }) = main_latency(report)
    {
        let kind = latency_kind(*until);
        tiles.push((Micros(measured.p50_us).to_string(), format!("{kind}, p50")));
        if measured.count >= 100 && !report.tails_are_void() {
            tiles.push((Micros(measured.p99_us).to_string(), format!("{kind}, p99")));
        }
    }
    if tiles.len() < 2 {
        return String::new();
    }
    let tile = |(figure, about): &(String, String)| {
        format!("<li><b>{}</b>{}</li>\n", Escaped(figure), Escaped(about))
    };
    let tiles: String = tiles.iter().map(tile).collect();
    format!("<ul class=\"tiles\">\n{tiles}</ul>\n")
}
