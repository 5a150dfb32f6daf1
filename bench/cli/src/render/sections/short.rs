//! The short report: the brokers' highest throughput, the latency at half of that throughput, and
//! the bottleneck. It fits a screen of 45 lines and 100 columns.

use corelog_protocol::Durability;
use corelog_testbed::quantity::{ByteSize, Thousands};

use super::{add_clients, add_remarks, brokers, counts, machine};
use crate::render::document::{Document, Section};
use crate::render::table::{TableBuilder, or_blank};
use crate::render::words::{counted, percent};
use crate::results::{Activity, Latency, Limit, Report, RowName, Throughput};

const NAME_WIDTH: usize = 40;

pub(super) fn add(report: &Report, document: &mut Document) {
    let setup = &mut document.setup;
    setup.lines([machine(report), brokers(report)]);
    if let Some(settings) = report.workloads.first().map(|it| &it.settings) {
        setup.line(format!(
            "Records of {}, {}, {}, acks={}, compression {}",
            ByteSize(settings.record_bytes),
            counted(settings.producers, "producer"),
            counted(settings.consumers, "consumer"),
            settings.acks,
            settings.compression
        ));
    }
    add_clients(report, setup);

    let results = &mut document.results;
    add_throughput(report, results);
    if !report.latency.is_empty() {
        add_latency(report, results);
    }
    if let Some(sentence) = limit_sentence(report) {
        results.heading("What is the limit?");
        results.paragraph(format!("  {sentence}"), "  ");
    }

    let notes = &mut document.notes;
    notes.lines(counts(report).filter(|_| report.verdict.sent > 0));
    add_remarks(report, notes);
    notes.line(
        "`--full` also measures reading, single records and CPU time; `--help` explains other loads.",
    );
}

fn add_throughput(report: &Report, results: &mut Section) {
    let table = TableBuilder::new(&report.sustained)
        .subheadings(|it| it.what.label.durability.map(explained))
        .names("How much can it take?", NAME_WIDTH, |it| {
            load(report, &it.what)
        })
        .gap(4)
        .throughput_notes_and_bars(report)
        .rate_columns()
        .right("ran", 8, |it| seconds(it.measured_s))
        .part(
            |it| it.disk_bytes_per_byte,
            |it| it.right("disk bytes for a byte", 24, |it| format!("{it:.2}")),
        )
        .page_only(|it| it.part(|it| it.ceiling.as_ref(), |it| it.ceiling_columns("ceiling")));
    results.table(table);
}

fn add_latency(report: &Report, results: &mut Section) {
    let title = "How long does a record take, at half of that?";
    let rate = |row: &Latency| row.rate.unwrap_or(0);
    let mb_per_s = |row| rate(row) as f64 * report.settings.record_bytes as f64 / 1e6;
    let table = TableBuilder::new(&report.latency)
        .subheadings(|it| it.what.label.durability.map(|it| it.to_string()))
        .names(title, NAME_WIDTH, |it| load(report, &it.what))
        .gap(4)
        .latency_notes_and_curves()
        .right("MB/s", 7, |it| Thousands::of(mb_per_s(it)))
        .right("records/s", 12, |it| Thousands(rate(it)))
        .right("ran", 8, |it| seconds(it.measured_s))
        .percentiles(&[9, 10, 10], report.tails_are_void(), |it| it.measured);
    results.table(table);
    results.line(
        "  From a record's due time until a consumer has it, with the producer's linger (by default 5 ms).",
    );
}

fn explained(durability: Durability) -> String {
    let meaning = match durability {
        Durability::Sync => "acknowledged after fsync (Corelog's default)",
        Durability::Written => "acknowledged before fsync (as in Kafka by default)",
        Durability::Memory => "acknowledged from memory",
    };
    format!("{durability}: {meaning}")
}

/// Such as `keyed batches of 16 KiB, 100 partitions`.
fn load(report: &Report, row: &RowName) -> String {
    let workload = row.label.workload.as_ref();
    let summary = report
        .workloads
        .iter()
        .find(|it| Some(&it.name) == workload);
    let Some(summary) = summary else {
        return row.to_string();
    };
    let partitions = counted(summary.settings.partitions, "partition");
    let name = &summary.name;
    match row.label.activity {
        Activity::Sustained { batch_bytes } => {
            format!("{name} of {}, {partitions}", ByteSize(batch_bytes))
        }
        _ => format!("{name}, {partitions}"),
    }
}

fn seconds(measured_s: Option<f64>) -> String {
    or_blank(measured_s.map(|it| format!("{it:.1} s")))
}

/// Names the limits of the rows at the leading durability, and the busiest shard of any row.
pub(in crate::render) fn limit_sentence(report: &Report) -> Option<String> {
    Some(limits(report)? + &busiest_shard(report).unwrap_or_default())
}

fn busiest_shard(report: &Report) -> Option<String> {
    let rows = report.sustained.iter();
    let rows = rows.filter_map(|it| it.busiest_shard.zip(it.what.label.workload.as_ref()));
    let (busiest, load) = rows.max_by(|a, b| a.0.times_mean.total_cmp(&b.0.times_mean))?;
    Some(format!(
        " The busiest of {} shards was shard {} of broker {}: it led {} of the {load}, and took {:.2} times the mean.",
        busiest.of_shards,
        busiest.shard,
        busiest.broker,
        counted(busiest.partitions, "partition"),
        busiest.times_mean
    ))
}

fn limits(report: &Report) -> Option<String> {
    let durability = report.sustained.first()?.what.label.durability?;
    let rows = report.sustained.iter();
    let rows = rows.filter(|it| it.what.label.durability == Some(durability));
    let cause_of = |row: &Throughput| Some((row.what.label.workload.clone()?, cause(row.limit?)));
    let causes: Vec<_> = rows.filter_map(cause_of).collect();
    let (_, first) = causes.first()?;
    if causes.iter().all(|(_, cause)| cause == first) {
        return Some(format!("At {durability}, the limit is {first}."));
    }
    let clauses = causes
        .iter()
        .map(|(name, cause)| format!("with {name}, {cause}"));
    Some(format!(
        "At {durability}, the limit is: {}.",
        Vec::from_iter(clauses).join("; ")
    ))
}

pub(super) fn cause(limit: Limit) -> String {
    match limit {
        Limit::DiskBandwidth { share } => format!(
            "the disk's bandwidth (the broker writes {} of what a bare write loop does)",
            percent(share)
        ),
        Limit::BrokerCpu { busy } => format!("the broker's CPU (a core is {} busy)", percent(busy)),
        Limit::ClientCpu { busy } => {
            format!(
                "this tool's own CPU ({} busy), so the broker may take more",
                percent(busy)
            )
        }
        Limit::CpuQuota { throttled } => format!(
            "this tool's CPU quota (used up in {} of the periods), so the broker may take more",
            percent(throttled)
        ),
        Limit::Waiting => {
            "the wait for the disk to finish each write, as no core is saturated and \
                           bandwidth is left (more --producers may get more)"
                .to_owned()
        }
        Limit::Unknown { exceeded_share } => match exceeded_share {
            Some(share) => format!(
                "unknown: no core is saturated, and the broker wrote more than a bare write loop \
                 ({} of it)",
                percent(share)
            ),
            None => "not the CPU, and this file system shows no writes to a disk".to_owned(),
        },
        Limit::SharedCores => "probably the cores that broker and clients share".to_owned(),
        Limit::BrokersOrNetwork => {
            "the brokers or the network, as this tool has CPU time left".to_owned()
        }
    }
}
