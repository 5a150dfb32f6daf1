//! The sentences and tables of each kind of report. This file has those that several kinds share.

mod core_sweep;
mod full;
mod group;
pub(super) mod openmessaging;
pub(super) mod short;
mod steady;
mod sweep;

use corelog_testbed::quantity::{ByteSize, Rate, Thousands};

use super::document::{Document, Section};
use super::table::{Curve, TableBuilder, or_blank};
use super::words::{self, counted, percent};
use crate::results::{Latency, RateCeiling, Report, Settings, Throughput, clients};

impl Report {
    pub(crate) fn to_text(&self) -> String {
        self.document().to_string()
    }

    pub(super) fn document(&self) -> Document {
        let mut document = Document::new(self.outcome(), [self]);
        match &self.openmessaging {
            _ if self.is_short => short::add(self, &mut document),
            Some(results) => openmessaging::add(self, results, &mut document),
            None => full::add(self, &mut document),
        }
        document
    }
}

fn machine(report: &Report) -> String {
    let machine = &report.machine;
    let optional = [
        machine.cpu.as_ref().map(|it| format!(" ({it})")),
        machine
            .governor
            .as_ref()
            .map(|it| format!(", governor {it}")),
        machine.disk.as_ref().map(|it| format!(", disk {it}")),
    ];
    format!(
        "Corelog {} on Linux {}, {}{}",
        report.version,
        machine.kernel,
        counted(machine.cores, "core"),
        optional.map(or_blank).concat()
    )
}

/// Where the brokers run, and how many there are.
fn brokers(report: &Report) -> String {
    let place = match report.settings.brokers.as_str() {
        "embedded" => format!("Embedded {}", report.settings.layout),
        brokers => format!(
            "{brokers}, clients on {}",
            counted(report.settings.client_cores.len(), "core")
        ),
    };
    match report.replication {
        Some(replication) => format!("{place}; {replication}"),
        None => place,
    }
}

pub(super) fn load(settings: &Settings, whose: &str) -> String {
    format!(
        "{} records, {whose}, {}, {}, {}, acks={}, compression {}",
        ByteSize(settings.record_bytes),
        counted(settings.producers, "producer"),
        counted(settings.consumers, "consumer"),
        counted(settings.partitions, "partition"),
        settings.acks,
        settings.compression
    )
}

pub(super) fn add_machine_and_loads(report: &Report, setup: &mut Section) {
    let settings = &report.settings;
    setup.line(machine(report));
    if let Some(results) = &report.openmessaging {
        setup.lines(openmessaging::describe(&results.load).lines());
    } else if report.workloads.is_empty() {
        setup.line(load(settings, &settings.layout));
    } else {
        setup.line(&settings.layout);
        setup.lines(
            report
                .workloads
                .iter()
                .map(|it| load(&it.settings, &it.name)),
        );
    }
}

/// Describes one of several runs, below its name.
pub(super) fn add_target(name: &str, report: &Report, setup: &mut Section) {
    setup.line(name);
    let durability = report.durability().map(|it| format!("; durability {it}"));
    setup.line(format!("   {}{}", brokers(report), or_blank(durability)));
    for line in clients::lines(&report.clients) {
        setup.paragraph(format!("   {line}"), "     ");
    }
    setup.lines(report.notes.iter().map(|it| format!("   {it}")));
}

fn add_clients(report: &Report, setup: &mut Section) {
    for line in clients::lines(&report.clients) {
        setup.paragraph(line, "  ");
    }
}

/// Nothing for a run that has failed, whose verdict has the counts.
fn counts(report: &Report) -> Option<String> {
    let verdict = report.verdict;
    (!report.has_failed()).then(|| came_back(verdict.sent, verdict.duplicated))
}

pub(super) fn came_back(sent: u64, duplicated: u64) -> String {
    let twice = match duplicated {
        0 => String::new(),
        twice => format!(" ({} of them more than once)", Thousands(twice)),
    };
    let sent = Thousands(sent);
    format!("{sent} records sent; every one was acknowledged and came back whole{twice}.")
}

fn add_remarks(report: &Report, notes: &mut Section) {
    notes.lines(report.remarks());
    let steal = report.steal * 100.0;
    notes.line(format!("{:.0} s, steal {steal:.1} %.", report.elapsed_s));
}

/// A note with the decimals that a rounded rate lacks, if they matter.
fn small_rate(mb_per_s: f64) -> String {
    let rate = Rate(mb_per_s).to_string();
    or_blank(rate.contains('.').then_some(rate))
}

impl TableBuilder<&Throughput> {
    fn rate_columns(self) -> Self {
        self.right("MB/s", 7, |it| Thousands::of(it.mb_per_s))
            .notes(|it| small_rate(it.mb_per_s))
            .right("records/s", 12, |it| Thousands::of(it.records_per_s))
    }

    /// Explains the names, and gives each row a bar: its share of its ceiling, or else of the
    /// report's highest throughput.
    fn throughput_notes_and_bars(self, report: &Report) -> Self {
        let rates = report.all_throughput().into_iter().map(|it| it.mb_per_s);
        let highest = rates.fold(f64::MIN_POSITIVE, f64::max);
        self.notes(|it| it.words(report))
            .bars(|it| match &it.ceiling {
                Some(ceiling) => ceiling.share,
                None => it.mb_per_s / highest,
            })
    }
}

impl TableBuilder<&RateCeiling> {
    fn ceiling_columns(self, head: &str) -> Self {
        self.left(head, 24, |it| &it.name)
            .notes(|it| words::baseline(&it.name).meaning)
            .right("MB/s", 7, |it| Thousands::of(it.mb_per_s))
            .notes(|it| small_rate(it.mb_per_s))
            .right("share", 7, |it| percent(it.share))
    }
}

impl TableBuilder<&Latency> {
    /// Explains the names, and gives each row its curve.
    fn latency_notes_and_curves(self) -> Self {
        self.notes(Latency::words_with_count)
            .curves(|it| Some(it.curve()))
    }
}

impl Latency {
    pub(super) fn curve(&self) -> Curve {
        let ceiling = self.ceiling.as_ref().map(|it| it.distribution.clone());
        Curve {
            measured: self.distribution.clone(),
            ceiling: ceiling.unwrap_or_default(),
        }
    }
}
