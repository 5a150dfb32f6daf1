//! The machine, settings and command needed to assess and reproduce a run.

use std::time::Duration;

use jiff::Timestamp;

use super::escape::Escaped;
use super::{folded, html};
use crate::render::document::{Block, Section};
use crate::render::sections::load;
use crate::results::Report;

const DURABILITIES: &str = "a setting, which this test does not verify: sync acknowledges after an \
                            fsync, written before it, and memory before any write";

/// The line above the headline.
pub(super) fn kind(report: &Report) -> String {
    let what = match report.settings.brokers.as_str() {
        "embedded" => format!("Corelog {}", report.version),
        brokers => brokers.to_owned(),
    };
    let when = when(report).map(|when| format!(" · {when}"));
    let line = format!("Load test of {what}{}", when.unwrap_or_default());
    format!("<p class=\"kind\">{}</p>\n", Escaped(&line))
}

/// `None` for older reports, which do not know.
fn when(report: &Report) -> Option<String> {
    let since = Duration::from_secs(report.started_unix_s);
    let when = Timestamp::from_duration(since.try_into().ok()?).ok()?;
    let is_known = report.started_unix_s > 0;
    is_known.then(|| when.strftime("%-d %B %Y, %H:%M UTC").to_string())
}

pub(super) fn warnings<'a>(reports: impl IntoIterator<Item = &'a Report>) -> String {
    let paragraph = |text: &String| format!("<p class=\"bad\">{}</p>\n", Escaped(text));
    Report::warnings(reports).iter().map(paragraph).collect()
}

pub(super) fn notes(notes: &Section) -> String {
    match notes.0.is_empty() {
        true => String::new(),
        false => format!("\n<h2>Notes</h2>\n{}", html::blocks(notes)),
    }
}

pub(super) fn as_text(text: &str) -> String {
    folded(
        "The report as text",
        &format!("<pre>{}</pre>\n", Escaped(text)),
    )
}

/// `lines`, and what the text has no room for.
pub(super) fn setup(heading: &str, lines: &Section, report: &Report) -> String {
    let mut facts = Vec::new();
    if report.is_short {
        let loads = report.workloads.iter();
        facts.extend(loads.map(|it| ("Load", load(&it.settings, &it.name))));
    }
    if let Some(bytes) = report.machine.memory_bytes {
        let gib = bytes as f64 / f64::from(1 << 30);
        facts.push(("Memory", format!("{gib:.0} GiB")));
    }
    facts.push(("Durability", DURABILITIES.to_owned()));
    let fact =
        |(name, text): &(&str, String)| format!("<dt>{name}</dt><dd>{}</dd>\n", Escaped(text));
    let mut facts: String = facts.iter().map(fact).collect();
    if !report.command.is_empty() {
        let command = Escaped(&report.command);
        facts += &format!("<dt>Command</dt><dd><code>{command}</code></dd>\n");
    }
    let lines = lines.0.iter().filter_map(Block::sentence);
    let lines: String = lines
        .map(|it| format!("<dd>{}</dd>\n", Escaped(it)))
        .collect();
    format!(
        "\n<h2>{}</h2>\n<dl>\n<dt>Run</dt>{lines}{facts}</dl>\n",
        Escaped(heading)
    )
}
