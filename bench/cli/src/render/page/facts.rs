//! The machine, settings and command needed to assess and reproduce a run.

use std::time::Duration;

use corelog_testbed::quantity::ByteSize;
use jiff::Timestamp;

use super::escape::Escaped;
use super::folded;
use super::words::counted;
use crate::render::text::describe;
use crate::results::{Report, Settings, clients};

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

/// The reports' caveats, each prefixed with its run's name if there is one.
pub(super) fn remarks<'a>(reports: impl Iterator<Item = (&'a Report, &'a str)>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for (report, name) in reports {
        let colon = if name.is_empty() { "" } else { ": " };
        for remark in report.remarks() {
            let line = format!("<li>{}{colon}{}</li>\n", Escaped(name), Escaped(&remark));
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
    }
    match lines.is_empty() {
        true => String::new(),
        false => format!("\n<h2>Notes</h2>\n<ul>\n{}</ul>\n", lines.concat()),
    }
}

pub(super) fn as_text(text: &str) -> String {
    folded(
        "The report as text",
        &format!("<pre>{}</pre>\n", Escaped(text)),
    )
}

/// `name` is empty on the page of a single run.
pub(super) fn setup(report: &Report, name: &str) -> String {
    let workload = report.openmessaging.as_ref().map(|it| describe(&it.load));
    setup_with(report, name, workload)
}

/// `workload` describes a workload file in several lines.
pub(super) fn setup_with(report: &Report, name: &str, workload: Option<String>) -> String {
    let mut facts = vec![("Machine", machine(report)), ("Broker", broker(report))];
    facts.extend(report.replication.map(|it| ("Cluster", it.to_string())));
    match (workload, report.workloads.as_slice()) {
        (Some(text), _) => facts.push((
            "Workload",
            text.trim_start_matches("Workload: ")
                .trim_end()
                .replace("\n ", ";"),
        )),
        (None, []) => facts.push(("Workload", load(&report.settings))),
        (None, all) => facts.extend(all.iter().map(|it| (&*it.name, load(&it.settings)))),
    }
    facts.extend(clients::facts(&report.clients));
    facts.push(("Durability", DURABILITIES.to_owned()));
    let fact = |(name, text): &(&str, String)| {
        format!("<dt>{}</dt><dd>{}</dd>\n", Escaped(name), Escaped(text))
    };
    let mut lines: String = facts.iter().map(fact).collect();
    if !report.command.is_empty() {
        let command = Escaped(&report.command);
        lines += &format!("<dt>Command</dt><dd><code>{command}</code></dd>\n");
    }
    let of = if name.is_empty() { "" } else { " of " };
    format!(
        "\n<h2>Setup{of}{}</h2>\n<dl>\n{lines}</dl>\n",
        Escaped(name)
    )
}

fn machine(report: &Report) -> String {
    let machine = &report.machine;
    let memory = machine.memory_bytes.map(|bytes| {
        let gib = bytes as f64 / f64::from(1 << 30);
        format!("{gib:.0} GiB of memory")
    });
    let disk = machine.disk.as_ref().map(|disk| format!("disk {disk}"));
    let parts = [
        Some(counted(machine.cores as u64, "core")),
        machine.cpu.clone(),
        memory,
        Some(format!("Linux {}", machine.kernel)),
        disk,
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn broker(report: &Report) -> String {
    let Settings {
        brokers, layout, ..
    } = &report.settings;
    match brokers.as_str() {
        "embedded" => format!("Corelog {}, started for this run; {layout}", report.version),
        brokers => format!("external, at {brokers}"),
    }
}

fn load(settings: &Settings) -> String {
    let compression = match &*settings.compression {
        "none" => "not compressed".to_owned(),
        codec => format!("compressed with {codec}"),
    };
    format!(
        "records of {}, {}, {}, {}, acks={}, {compression}",
        ByteSize(settings.record_bytes),
        counted(u64::try_from(settings.partitions).unwrap_or(0), "partition"),
        counted(settings.producers as u64, "producer"),
        counted(settings.consumers as u64, "consumer"),
        settings.acks
    )
}
