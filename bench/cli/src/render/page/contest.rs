//! A bar chart that compares one result across runs.

use corelog_collections::DynSort;
use corelog_protocol::Durability;

use super::escape::Escaped;
use super::html::bar;
use super::under;
use crate::render::compare::{Comparison, Row, is_percentile, shown};
use crate::render::words::{self, Caption, times};
use crate::results::{Activity, Report};

/// Ratios below this are treated as noise.
const ABOUT_THE_SAME: f64 = 1.03;

pub(super) struct BarComparison {
    caption: Caption,
    entries: Vec<Entry>,
    /// Of a latency, where lower is better.
    percentile: Option<&'static str>,
    /// Whether the headline prefers this result.
    is_main: bool,
    /// Single rounds disagree about who is faster.
    pub(super) is_open: bool,
}

struct Entry {
    name: String,
    /// `None` if that run has no such result.
    figure: Option<f64>,
    /// The formatted value.
    shown: String,
    /// In small print: how it compares.
    beside: String,
}

impl BarComparison {
    /// `row` has a figure for each of `names`. `beside` says how the figure with that index compares.
    pub(super) fn new(
        comparison: &Comparison,
        row: &Row,
        names: &[String],
        beside: impl Fn(usize) -> String,
    ) -> Self {
        let (what, unit) = (&row.what, row.unit);
        let percentile = Some(unit).filter(|it| is_percentile(it));
        let mut caption = words::throughput(what);
        if percentile.is_some() {
            caption = comparison.latency_caption(what);
            caption.title += &format!(", {unit}");
        }
        let suffix = match unit {
            "MB/s" => " MB/s",
            "rec/s" => " records/s",
            _ => "",
        };
        let entry = |(index, &figure): (usize, _)| Entry {
            name: names[index].clone(),
            figure,
            shown: shown(figure, unit) + suffix,
            beside: beside(index),
        };
        let entries = row.figures.iter().enumerate().map(entry).collect();
        Self {
            caption,
            entries,
            percentile,
            is_main: match what.label.activity {
                Activity::Acknowledged | Activity::Consumed => {
                    let is_noisy = comparison.reports().any(Report::tails_are_void);
                    let reliable = if is_noisy { "p50" } else { "p99" };
                    unit == reliable && comparison.has_fixed_rate()
                }
                _ => what.label.durability == Some(Durability::Sync),
            },
            is_open: false,
        }
    }

    /// Nothing if no run has that result.
    pub(super) fn to_html(&self) -> String {
        if self.ranked().is_empty() {
            return String::new();
        }
        let figures = || self.entries.iter().filter_map(|it| it.figure);
        let highest = figures().fold(0.0, f64::max);
        let best = match self.percentile.is_some() {
            true => figures().reduce(f64::min),
            false => figures().reduce(f64::max),
        };
        let row = |entry: &Entry| {
            let name = Escaped(&entry.name);
            let Some(figure) = entry.figure else {
                return format!(
                    "<tr><th scope=\"row\">{name}</th><td class=\"bar beside\">no result</td><td class=\"n\"></td>\
                     <td class=\"beside\"></td></tr>\n"
                );
            };
            let class = if best == Some(figure) {
                " class=\"best\""
            } else {
                ""
            };
            let (shown, beside) = (Escaped(&entry.shown), Escaped(&entry.beside));
            format!(
                "<tr{class}><th scope=\"row\">{name}</th>{}<td class=\"n\"><b>{shown}</b></td>\
                 <td class=\"beside\">{beside}</td></tr>\n",
                bar(figure / highest.max(f64::MIN_POSITIVE))
            )
        };
        let rows: String = self.entries.iter().map(row).collect();
        let table = format!("<table class=\"rows peers\">\n{rows}</table>\n");
        under(&self.caption, &table)
    }

    /// The entries that were measured, the best first.
    fn ranked(&self) -> Vec<(&Entry, f64)> {
        let entries = self.entries.iter();
        let mut ranked: Vec<_> = entries.filter_map(|it| Some((it, it.figure?))).collect();
        ranked.dyn_sort_by(|(_, a), (_, b)| b.total_cmp(a));
        if self.percentile.is_some() {
            ranked.reverse();
        }
        ranked
    }
}

/// A plain-text headline and lead that name the faster run, by the most important result that two
/// runs share.
pub(super) fn headline(contests: &[BarComparison]) -> (String, String) {
    let decided = || contests.iter().filter(|it| it.ranked().len() > 1);
    let Some(contest) = decided().find(|it| it.is_main).or_else(|| decided().next()) else {
        return (
            "The runs have no figure in common".to_owned(),
            String::new(),
        );
    };
    let ranked = contest.ranked();
    let ((best, figure), (second, next)) = (ranked[0], ranked[1]);
    let ratio = match contest.percentile.is_some() {
        true => next / figure,
        false => figure / next,
    };
    let (winner, other) = (&best.name, &second.name);
    let headline = match contest.percentile {
        _ if ratio < ABOUT_THE_SAME || contest.is_open => {
            format!("No clear difference between {winner} and {other}")
        }
        Some(percentile) => format!(
            "{winner} has a {} lower {percentile} latency than {other}",
            times(ratio)
        ),
        None => format!("{winner} has {} the throughput of {other}", times(ratio)),
    };
    let figures = ranked
        .iter()
        .map(|(it, _)| format!("{} {}", it.name, it.shown));
    let figures = figures.collect::<Vec<_>>().join(", ");
    let detail = match contest.caption.detail.is_empty() {
        true => String::new(),
        false => format!(" ({})", contest.caption.detail),
    };
    (
        headline,
        format!("{}{detail}: {figures}.", contest.caption.title),
    )
}
