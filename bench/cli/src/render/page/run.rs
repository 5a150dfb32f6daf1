//! The page of one run.

use super::data::Data;
use super::time_line::{self, TimelineSeries};
use super::{facts, headline, html, latency_over_time, section, whole};
use crate::results::Report;

pub(crate) fn page(report: &Report) -> String {
    let document = report.document();
    let rows = report.all_throughput().into_iter();
    let timelines =
        Vec::from_iter(rows.map(|it| TimelineSeries::new(it.words(report), report, &[it])));
    let parts = [
        facts::warnings([report]),
        facts::kind(report),
        headline::top(report),
        html::blocks(&document.results),
        latency_over_time::section(&[("", vec![report])]),
        section(
            "Throughput, step by step",
            time_line::ABOUT,
            &time_line::charts(&timelines),
        ),
        facts::notes(&document.notes),
        facts::setup("Setup", &document.setup, report),
        facts::as_text(&document.to_string()),
    ];
    let (title, data) = (headline::headline(report), Data::of(&report.json()));
    whole(&document.outcome, &title, &parts, &data)
}
