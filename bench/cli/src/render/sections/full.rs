//! The full report, which is also that of `--workload`.

use corelog_testbed::cpu_time::CpuTime;
use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::Thousands;

use super::{add_clients, add_machine_and_loads, add_remarks, counts, group, steady};
use crate::render::document::{Document, Section};
use crate::render::table::{Curve, TableBuilder, or_blank, width_of};
use crate::render::words::{bracketed, latency_kind, percent};
use crate::results::{Busy, Ceilings, Knee, Report, Throughput, Until};

/// Blocks of a sparkline.
const SPARKLINE: usize = 48;

pub(super) fn add(report: &Report, document: &mut Document) {
    add_machine_and_loads(report, &mut document.setup);
    document.setup.lines(report.replication);
    add_clients(report, &mut document.setup);

    let results = &mut document.results;
    let rates = |title, rows| throughput(report, title, "ceiling", rows);
    results.table(rates("Throughput, flush included", &report.sustained));
    steady::add(report, results);
    if let Some(ceilings) = &report.ceilings {
        add_ceilings(ceilings, results);
    }
    results.table(rates("Throughput", &report.throughput));
    add_cpu(&report.all_throughput(), results);
    add_timelines(&report.all_throughput(), results);
    add_acknowledgements(report, results);
    add_latency(report, Until::Consumed, results);
    add_latency(report, Until::Acknowledged, results);
    add_knees(report, results);
    group::add(report, results);
    results.remove_empty_tables();

    document.notes.lines(bytes_by_shard(report));
    document.notes.lines(counts(report));
    add_remarks(report, &mut document.notes);
}

/// Rates on the left and round trips on the right. Workloads measure only some.
fn add_ceilings(ceilings: &Ceilings, results: &mut Section) {
    let rates = [
        ("loopback stream", ceilings.loopback_stream_mb_per_s),
        (
            "direct sequential write",
            ceilings.sequential_write_mb_per_s,
        ),
        ("direct sequential read", ceilings.sequential_read_mb_per_s),
    ];
    let round_trips = [
        ("loopback round trip", ceilings.loopback_round_trip),
        ("4 KiB write", ceilings.write_round_trip),
        ("4 KiB write + fdatasync", ceilings.synced_write_round_trip),
    ];
    let rate = |mb_per_s: f64| format!("{} MB/s", Thousands::of(mb_per_s));
    let rates = rates.into_iter().filter(|(_, it)| *it > 0.0);
    let mut left = Vec::from_iter(rates.map(|(name, it)| (name, rate(it))));
    let round_trips = round_trips.into_iter().filter(|(_, it)| it.count > 0);
    let mut right = Vec::from_iter(round_trips.map(|(name, it)| {
        let (p50, p99) = (Micros(it.p50_us), Micros(it.p99_us));
        (name, format!("p50 {p50:>8}   p99 {p99:>8}"))
    }));
    let rows = left.len().max(right.len());
    left.resize(rows, Default::default());
    right.resize(rows, Default::default());
    if let (Some(checksum), Some(copy)) = (ceilings.checksum_mb_per_s, ceilings.copy_mb_per_s) {
        left.push(("one core: CRC-32C", rate(checksum)));
        right.push(("one core: copy", rate(copy)));
    }
    let table = TableBuilder::new(left.iter().zip(&right))
        .names("What this machine can do", 24, |((name, _), _)| name)
        .right("", 11, |((_, figure), _)| figure)
        .left("", 24, |(_, (name, _))| name)
        .right("", 17, |(_, (_, figure))| figure);
    results.table(table);
}

pub(super) fn throughput<'a>(
    report: &Report,
    title: &str,
    beside: &str,
    rows: &'a [Throughput],
) -> TableBuilder<&'a Throughput> {
    let name = |row: &Throughput| match row.what.label.workload.as_deref() {
        None | Some("produce") if row.is_burst() => format!("{}, burst", row.what),
        _ => row.what.to_string(),
    };
    let busy = |it: Busy| format!("{:>6}{:>7}", percent(it.broker), percent(it.clients));
    TableBuilder::new(rows)
        .names(title, width_of(rows.iter().map(name)), name)
        .throughput_notes_and_bars(report)
        .rate_columns()
        .part(|it| it.ceiling.as_ref(), |it| it.ceiling_columns(beside))
        .part(
            |it| it.busy,
            |it| it.right("busy: broker, clients", 0, busy).gap(3),
        )
}

/// The broker's CPU time next to that of the ceiling's server.
fn add_cpu(rows: &[&Throughput], results: &mut Section) {
    let width = width_of(rows.iter().map(|it| &it.what));
    let rows = rows.iter().filter_map(|row| {
        let cpu = row.cpu_per_gb?;
        let beside = row.ceiling.as_ref().map(|it| &it.name).zip(cpu.ceiling);
        Some((&row.what, cpu.broker, beside))
    });
    // Small records take hundreds of seconds, which must fit the column.
    let decimals = |cpu: CpuTime| if cpu.user_s < 99.0 { 2 } else { 0 };
    let seconds = |seconds: f64, decimals: usize| format!("{seconds:.decimals$} s");
    let table = TableBuilder::new(rows)
        .names("Broker's CPU time for a GB", width, |(what, ..)| what)
        .right("user", 7, |(_, it, _)| seconds(it.user_s, decimals(it)))
        .right("kernel", 12, |(_, it, _)| {
            seconds(it.kernel_s, decimals(it))
        })
        .left("beside", 24, |(.., it)| or_blank(it.map(|(name, _)| name)))
        .right("user", 7, |(.., it)| {
            or_blank(it.map(|(_, it)| seconds(it.user_s, 2)))
        })
        .right("kernel", 10, |(.., it)| {
            or_blank(it.map(|(_, it)| seconds(it.kernel_s, 2)))
        });
    results.table(table);
}

fn add_timelines(rows: &[&Throughput], results: &mut Section) {
    let width = width_of(rows.iter().map(|it| &it.what));
    let rows = rows.iter().filter_map(|row| {
        let timeline = &row.timeline_mb_per_s;
        Some((&row.what, timeline, timeline.range()?))
    });
    let table = TableBuilder::new(rows)
        .names("Throughput over time", width, |(what, ..)| what)
        .left("", SPARKLINE, |(_, it, _)| it.sparkline(SPARKLINE))
        .gap(0)
        .text_only()
        .right("lowest", 9, |(.., (lowest, _))| Thousands::of(lowest))
        .right("highest", 9, |(.., (_, highest))| Thousands::of(highest))
        .right("standstill", 12, |(_, it, _)| {
            format!("{:.1} s", it.standstill().as_secs_f64())
        });
    results.table(table);
}

/// Ack latencies under full load.
fn add_acknowledgements(report: &Report, results: &mut Section) {
    let width = width_of(report.throughput.iter().map(|it| &it.what));
    let rows = report.throughput.iter();
    let table = TableBuilder::new(rows.filter_map(|it| Some((it, it.acknowledged_after?))))
        .names("Acknowledged at full speed after", width, |(row, _)| {
            &row.what
        })
        .notes(|(row, it)| row.words(report).of_acknowledgements().of_records(it.count))
        .curves(|(row, _)| Some(Curve::new(row.acknowledgements.clone())))
        .percentiles(&[9, 10], report.tails_are_void(), |(_, it)| it)
        .right("p99/p50", 10, |(_, it)| {
            format!("{:.1} ×", it.p99_us / it.p50_us.max(1e-9))
        });
    results.table(table);
}

fn add_latency(report: &Report, until: Until, results: &mut Section) {
    let rows = report.latency.iter();
    let rows = rows.filter(|it| it.until == until && !report.is_steady(it));
    let width = width_of(rows.clone().map(|it| &it.what));
    let table = TableBuilder::new(rows)
        .names(latency_kind(until), width, |it| &it.what)
        .latency_notes_and_curves()
        .percentiles(&[9, 10, 10, 10], report.tails_are_void(), |it| it.measured)
        .part(
            |it| it.ceiling.as_ref(),
            |it| {
                it.left("ceiling of p50", 27, |it| &it.name)
                    .right("", 9, |it| Micros(it.p50_us))
                    .right("share", 7, |it| percent(it.share))
            },
        );
    results.table(table);
}

/// If the tails are void, the rates are unreliable too, since they depend on the p99.
fn add_knees(report: &Report, results: &mut Section) {
    let highest = |knee: &Knee| {
        let sustained = knee.steps.iter().filter(|it| it.is_sustained);
        let step = sustained.max_by_key(|it| it.rate)?;
        Some((step.rate, step.measured))
    };
    let is_void = report.tails_are_void();
    let table = TableBuilder::new(report.knees.iter().map(|it| (it, highest(it))))
        .names("Highest rate within a bound", 30, |(knee, _)| knee.title())
        .right("records/s", 12, |(_, step)| match step {
            Some((rate, _)) => bracketed(Thousands(rate), is_void),
            None => "none".to_owned(),
        })
        .right("p50", 10, |(_, step)| {
            or_blank(step.map(|(_, it)| Micros(it.p50_us)))
        })
        .right("p99", 10, |(_, step)| {
            or_blank(step.map(|(_, it)| bracketed(Micros(it.p99_us), is_void)))
        });
    results.table(table);
}

fn bytes_by_shard(report: &Report) -> Option<String> {
    let broker = report.broker.as_ref();
    let broker = broker.filter(|it| it.bytes_by_shard.len() > 1)?;
    let total: u64 = broker.bytes_by_shard.iter().sum();
    let share = |&bytes: &u64| percent(bytes as f64 / total.max(1) as f64);
    Some(format!(
        "Bytes by shard: {}. Mesh hops: {}.",
        Vec::from_iter(broker.bytes_by_shard.iter().map(share)).join(", "),
        Thousands(broker.mesh_hops)
    ))
}
