//! The short report: the brokers' highest throughput, the latency at half of that throughput, and
//! the bottleneck. It fits a screen of 45 lines and 100 columns.

use std::fmt::{self, Write};

use corelog_protocol::Durability;
use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::{ByteSize, Thousands};

use super::{
    bracketed, brokers, counted, end_line, percent, write_clients, write_counts, write_machine,
    write_remarks, write_wrapped,
};
use crate::results::{Activity, Limit, Report, RowName, Throughput};

const NAME_WIDTH: usize = 40;

pub(super) fn write(report: &Report, out: &mut String) -> fmt::Result {
    write_machine(report, out)?;
    writeln!(out, "{}", brokers(report))?;
    if let Some(settings) = report.workloads.first().map(|it| &it.settings) {
        writeln!(
            out,
            "Records of {}, {}, {}, acks={}, compression {}",
            ByteSize(settings.record_bytes),
            counted(settings.producers, "producer"),
            counted(settings.consumers, "consumer"),
            settings.acks,
            settings.compression
        )?;
    }
    write_clients(report, "", out)?;
    write_throughput(report, out)?;
    write_latency(report, out)?;
    if let Some(sentence) = limit_sentence(report) {
        writeln!(out, "\nWhat is the limit?")?;
        write_wrapped(&sentence, "  ", "  ", out)?;
    }
    writeln!(out)?;
    if report.verdict.sent > 0 {
        write_counts(report, out)?;
    }
    write_remarks(report, out)?;
    writeln!(
        out,
        "`--full` also measures reading, single records and CPU time; `--help` explains other loads."
    )
}

fn write_throughput(report: &Report, out: &mut String) -> fmt::Result {
    let rows = &report.sustained;
    let head = NAME_WIDTH + 4;
    write!(
        out,
        "\n{:<head$}{:>7}{:>12}{:>8}",
        "How much can it take?", "MB/s", "records/s", "ran"
    )?;
    if rows.iter().any(|it| it.disk_bytes_per_byte.is_some()) {
        write!(out, "   disk bytes for a byte")?;
    }
    writeln!(out)?;
    for of_durability in rows.chunk_by(|a, b| a.what.label.durability == b.what.label.durability) {
        write_durability(&of_durability[0].what, out)?;
        for row in of_durability {
            write!(
                out,
                "    {:<NAME_WIDTH$}{:>7}{:>12}{:>8}",
                load(report, &row.what),
                Thousands::of(row.mb_per_s),
                Thousands::of(row.records_per_s),
                seconds(row.measured_s)
            )?;
            if let Some(bytes) = row.disk_bytes_per_byte {
                write!(out, "{bytes:>24.2}")?;
            }
            end_line(out);
        }
    }
    Ok(())
}

fn write_latency(report: &Report, out: &mut String) -> fmt::Result {
    if report.latency.is_empty() {
        return Ok(());
    }
    writeln!(
        out,
        "\nHow long does a record take, at half of that?{:>6}{:>12}{:>8}{:>9}{:>10}{:>10}",
        "MB/s", "records/s", "ran", "p50", "p99", "p99.9"
    )?;
    let tail = |us| bracketed(Micros(us), report.tails_are_void());
    let rows = &report.latency;
    for of_durability in rows.chunk_by(|a, b| a.what.label.durability == b.what.label.durability) {
        if let Some(durability) = of_durability[0].what.label.durability {
            writeln!(out, "  {durability}")?;
        }
        for row in of_durability {
            let rate = row.rate.unwrap_or(0);
            writeln!(
                out,
                "    {:<NAME_WIDTH$}{:>7}{:>12}{:>8}{:>9}{:>10}{:>10}",
                load(report, &row.what),
                Thousands::of(rate as f64 * report.settings.record_bytes as f64 / 1e6),
                Thousands(rate),
                seconds(row.measured_s),
                Micros(row.measured.p50_us),
                tail(row.measured.p99_us),
                tail(row.measured.p999_us)
            )?;
        }
    }
    writeln!(
        out,
        "  From a record's due time until a consumer has it, with the producer's linger (by default 5 ms)."
    )
}

fn write_durability(row: &RowName, out: &mut String) -> fmt::Result {
    let Some(durability) = row.label.durability else {
        return Ok(());
    };
    let meaning = match durability {
        Durability::Sync => "acknowledged after fsync (Corelog's default)",
        Durability::Written => "acknowledged before fsync (as in Kafka by default)",
        Durability::Memory => "acknowledged from memory",
    };
    writeln!(out, "  {durability}: {meaning}")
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
    let partitions = counted(
        summary.settings.partitions.unsigned_abs() as usize,
        "partition",
    );
    let name = &summary.name;
    match row.label.activity {
        Activity::Sustained { batch_bytes } => {
            format!("{name} of {}, {partitions}", ByteSize(batch_bytes))
        }
        _ => format!("{name}, {partitions}"),
    }
}

fn seconds(measured_s: Option<f64>) -> String {
    measured_s
        .map(|it| format!("{it:.1} s"))
        .unwrap_or_default()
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
