//! The report of a workload file of the OpenMessaging Benchmark.

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::{ByteSize, Rate, Thousands};

use super::{add_clients, add_remarks, brokers, machine};
use crate::plan::openmessaging::{KeyDistributor, Load};
use crate::render::document::{Document, Section};
use crate::render::table::{Curve, TableBuilder, or_blank};
use crate::render::words::{bracketed, counted};
use crate::results::openmessaging::{Backlog, Interval, Results};
use crate::results::timeline::Timeline;
use crate::results::{Activity, Latency, Report, Until, median};

/// Blocks of a sparkline.
const SPARKLINE: usize = 40;
const NAME_WIDTH: usize = 26;
const PERCENTILES: [(&str, f64); 6] = [
    ("p50", 50.0),
    ("p95", 95.0),
    ("p99", 99.0),
    ("p99.9", 99.9),
    ("p99.99", 99.99),
    ("max", 100.0),
];

/// What a workload asks for, in a few lines.
pub(crate) fn describe(load: &Load) -> String {
    match load.rate {
        Some(rate) => describe_at(load, &format!("{} records/s", Thousands(rate))),
        None => describe_at(load, "the highest rate that holds"),
    }
}

pub(super) fn describe_at(load: &Load, rate: &str) -> String {
    let keys = match load.key_distributor {
        KeyDistributor::NoKey => "no keys",
        KeyDistributor::KeyRoundRobin => "keys in turn",
        KeyDistributor::RandomNano => "random keys",
    };
    let read_per_s =
        load.rate.unwrap_or(0) as f64 * (load.message_bytes * load.subscriptions_per_topic) as f64;
    let backlog = match load.backlog_bytes {
        0 => String::new(),
        bytes => format!(
            "a backlog of {} MB built in about {} s and drained, ",
            Thousands::of(bytes as f64 / 1e6),
            Thousands::of(bytes as f64 / read_per_s)
        ),
    };
    format!(
        "Workload: {}\n  {} of {}; records of {} with {keys}, at {rate}\n  for each topic {}, and {} of {}\n  \
         a warm-up of {} s, {backlog}then {} s\n",
        load.name,
        counted(load.topics, "topic"),
        counted(load.partitions() / load.topics.max(1), "partition"),
        ByteSize(load.message_bytes),
        counted(load.producers_per_topic, "producer"),
        counted(load.subscriptions_per_topic, "subscription"),
        counted(load.consumers_per_subscription, "consumer"),
        load.warm_up().as_secs_f64(),
        load.duration().as_secs_f64()
    )
}

pub(super) fn add(report: &Report, results: &Results, document: &mut Document) {
    let setup = &mut document.setup;
    setup.lines([machine(report), brokers(report)]);
    setup.lines(describe(&results.load).lines());
    setup.line(format!(
        "  durability {}, acks={}, compression {}, batches of {}, linger {} ms",
        or_blank(results.durability),
        report.settings.acks,
        report.settings.compression,
        ByteSize(results.batch_bytes),
        results.linger_ms
    ));
    add_clients(report, setup);

    add_throughput(report, results, &mut document.results);
    add_latency(report, results, &mut document.results);
    add_latency_over_time(report, &mut document.results);

    let notes = &mut document.notes;
    notes.lines(results.backlog.map(backlog));
    if let Some(rate) = results.highest_rate {
        notes.line(format!(
            "The highest rate that producers and consumers held for a second: {} records/s.",
            Thousands(rate)
        ));
    }
    notes.line(counts(results));
    add_remarks(report, notes);
}

fn add_throughput(report: &Report, results: &Results, section: &mut Section) {
    let title = format!("Throughput for {:.1} s", results.measured().as_secs_f64());
    let table = TableBuilder::new(&report.throughput)
        .names(&title, NAME_WIDTH, |it| match it.what.label.activity {
            Activity::Consumed => "consumed",
            _ => "acknowledged",
        })
        .throughput_notes_and_bars(report)
        .right("MB/s", 10, |it| format!("{:.1}", it.mb_per_s))
        .notes(|it| or_blank((it.mb_per_s < 1.0).then_some(Rate(it.mb_per_s))))
        .right("records/s", 12, |it| Thousands::of(it.records_per_s))
        .left("", 0, |it| it.timeline_mb_per_s.sparkline(SPARKLINE))
        .text_only();
    section.table(table);
}

fn add_latency(report: &Report, results: &Results, section: &mut Section) {
    let all = Interval::sum(results.traffic.intervals.iter());
    // Producers and consumers may be on machines whose clocks differ.
    let clocks = results.clocks.map(|it| Micros(it.at_most_us as f64));
    let error = or_blank(clocks.map(|it| format!("± {it}")));
    let rows = [
        ("due to acknowledged", all.until_acknowledged.decode(), ""),
        ("due to consumed", all.until_consumed.decode(), &error),
        ("due to sent", all.until_sent.decode(), ""),
        (
            "sent to acknowledged",
            all.sent_to_acknowledged.decode(),
            "",
        ),
        ("sent to consumed", all.sent_to_consumed.decode(), &error),
    ];
    let rows = rows.iter().filter(|(_, it, _)| !it.histogram().is_empty());
    let mut table = TableBuilder::new(rows)
        .names("Latency", NAME_WIDTH, |(name, ..)| name)
        .notes(|(_, it, _)| counted(Thousands(it.histogram().len()), "record"))
        .curves(|(_, it, _)| Some(Curve::new(it.distribution())));
    for (head, percentile) in PERCENTILES {
        table = table.right(head, 11, |(_, it, _)| {
            let latency = Micros(it.histogram().value_at_percentile(percentile) as f64 / 1e3);
            bracketed(latency, percentile > 50.0 && report.tails_are_void())
        });
    }
    section.table(table.left("", 0, |(.., error)| error));
}

fn add_latency_over_time(report: &Report, section: &mut Section) {
    let title = format!("p99 of every {} s", report.timeline_step_s);
    let row = |row: &Latency| {
        let (steps, _) = report.latency_over_time(row).unwrap_or_default();
        let with_records = steps.iter().filter(|it| it.count > 0);
        let median = median(with_records.map(|it| it.p99_us).collect());
        let p99s = Timeline(steps.iter().map(|it| it.p99_us).collect());
        (row.until, median, p99s)
    };
    let rows = Vec::from_iter(report.latency.iter().map(row));
    let tail = |us| bracketed(Micros(us), report.tails_are_void());
    let table = TableBuilder::new(&rows)
        .names(&title, NAME_WIDTH, |(until, ..)| match until {
            Until::Acknowledged => "due to acknowledged",
            Until::Consumed => "due to consumed",
        })
        .right("median", 11, |(_, median, _)| tail(*median))
        .right("worst", 11, |(.., it)| {
            tail(it.range().unwrap_or_default().1)
        })
        .left("", 0, |(.., it)| it.peaks(SPARKLINE).sparkline(SPARKLINE))
        .text_only();
    section.table(table);
}

fn backlog(backlog: Backlog) -> String {
    let drained = match backlog.drained_in_s {
        Some(seconds) => format!("drained in {seconds:.1} s beside the producers"),
        None => "not drained".to_owned(),
    };
    let built_in_s = backlog.built_in_s;
    format!("The backlog was built in {built_in_s:.1} s, and {drained}.")
}

fn counts(results: &Results) -> String {
    let appended = results.appended.map(Thousands);
    let counts = format!(
        "{} records sent and {} acknowledged{}",
        Thousands(results.traffic.sent),
        Thousands(results.traffic.acknowledged),
        or_blank(appended.map(|it| format!("; the partitions have {it}")))
    );
    let intact = results.verdict().filter(|_| results.fault().is_none());
    match intact.map(|it| it.duplicated) {
        None => format!("{counts}."),
        Some(0) => format!("{counts}, and each subscription read all of them."),
        Some(twice) => format!(
            "{counts}. Each subscription read every offset, but {} records came twice, which may hide lost ones.",
            Thousands(twice)
        ),
    }
}
