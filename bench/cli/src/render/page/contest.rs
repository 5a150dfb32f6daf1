//! A bar chart that compares one result across runs.

use corelog_collections::DynSort;
use corelog_protocol::Durability;

use super::bars::bar;
use super::escape::Escaped;
use super::words::{self, Caption, times};
use crate::render::compare::Comparison;
use crate::results::{Activity, RowName};

/// Ratios below this are treated as noise.
const ABOUT_THE_SAME: f64 = 1.03;

pub(super) struct BarComparison {
    title: String,
    detail: String,
    entries: Vec<Entry>,
    /// Of a latency, where lower is better.
    percentile: Option<&'static str>,
    /// Whether the headline prefers this result.
    is_main: bool,
    /// Single rounds disagree about who is faster.
    pub(super) is_open: bool,
}

pub(super) struct Entry {
    pub(super) name: String,
    /// `None` if that run has no such result.
    pub(super) figure: Option<f64>,
    /// The formatted value.
    pub(super) shown: String,
    /// In small print: how it compares.
    pub(super) beside: String,
}

impl BarComparison {
    /// `what` and `unit` are those of a comparison's row.
    pub(super) fn new(
        comparison: &Comparison,
        what: &RowName,
        unit: &'static str,
        mut entries: Vec<Entry>,
    ) -> Self {
        let percentile = Some(unit).filter(|it| it.starts_with('p'));
        let Caption { mut title, detail } = match percentile {
            Some(_) => comparison.latency_caption(what),
            None => words::throughput(what),
        };
        if percentile.is_some() {
            title += &format!(", {unit}");
        } else {
            let unit = if unit == "rec/s" { "records/s" } else { unit };
            entries
                .iter_mut()
                .for_each(|it| it.shown += &format!(" {unit}"));
        }
        Self {
            title,
            detail,
            entries,
            percentile,
            is_main: match what.label.activity {
                Activity::Acknowledged | Activity::Consumed => {
                    let is_noisy = comparison.runs.iter().any(|it| it.report.tails_are_void());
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
                "<tr{class}><th scope=\"row\">{name}</th><td class=\"bar\">{}</td><td class=\"n\"><b>{shown}</b></td>\
                 <td class=\"beside\">{beside}</td></tr>\n",
                bar(figure / highest.max(f64::MIN_POSITIVE))
            )
        };
        let rows: String = self.entries.iter().map(row).collect();
        let (title, detail) = (Escaped(&self.title), Escaped(&self.detail));
        format!(
            "<h3>{title}<small>{detail}</small></h3>\n<table class=\"rows peers\">\n{rows}</table>\n"
        )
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
    let detail = match contest.detail.is_empty() {
        true => String::new(),
        false => format!(" ({})", contest.detail),
    };
    (headline, format!("{}{detail}: {figures}.", contest.title))
}
