//! The report of a workload file of the OpenMessaging Benchmark.

use std::fmt::{self, Write};

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::{ByteSize, Thousands};

use super::{bracketed, brokers, counted, end_line, write_clients, write_machine, write_remarks};
use crate::plan::openmessaging::{KeyDistributor, Load};
use crate::results::openmessaging::{Backlog, Interval, Results};
use crate::results::timeline::Timeline;
use crate::results::{Activity, Report, Until, median};

/// Blocks of a sparkline.
const SPARKLINE: usize = 40;
const PERCENTILES: [f64; 5] = [50.0, 95.0, 99.0, 99.9, 99.99];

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

pub(super) fn write(report: &Report, results: &Results, out: &mut String) -> fmt::Result {
    write_machine(report, out)?;
    writeln!(out, "{}", brokers(report))?;
    out.push_str(&describe(&results.load));
    writeln!(
        out,
        "  durability {}, acks={}, compression {}, batches of {}, linger {} ms",
        results
            .durability
            .map(|it| it.to_string())
            .unwrap_or_default(),
        report.settings.acks,
        report.settings.compression,
        ByteSize(results.batch_bytes),
        results.linger_ms
    )?;
    write_clients(report, "", out)?;
    write_throughput(report, results, out)?;
    write_latency(report, results, out)?;
    write_latency_over_time(report, out)?;
    writeln!(out)?;
    write_backlog(results, out)?;
    if let Some(rate) = results.highest_rate {
        writeln!(
            out,
            "The highest rate that producers and consumers held for a second: {} records/s.",
            Thousands(rate)
        )?;
    }
    write_counts(results, out)?;
    write_remarks(report, out)
}

fn write_throughput(report: &Report, results: &Results, out: &mut String) -> fmt::Result {
    let title = format!("Throughput for {:.1} s", results.measured().as_secs_f64());
    writeln!(out, "\n{title:<28}{:>10}{:>12}", "MB/s", "records/s")?;
    for row in &report.throughput {
        write!(
            out,
            "  {:<26}{:>10.1}{:>12}   {}",
            if row.what.label.activity == Activity::Consumed {
                "consumed"
            } else {
                "acknowledged"
            },
            row.mb_per_s,
            Thousands::of(row.records_per_s),
            row.timeline_mb_per_s.sparkline(SPARKLINE)
        )?;
        end_line(out);
    }
    Ok(())
}

fn write_latency(report: &Report, results: &Results, out: &mut String) -> fmt::Result {
    write!(out, "\n{:<28}", "Latency")?;
    for percentile in PERCENTILES {
        write!(out, "{:>11}", format!("p{percentile}"))?;
    }
    writeln!(out, "{:>11}", "max")?;
    let all = Interval::sum(results.traffic.intervals.iter());
    for (name, latencies, has_two_clocks) in [
        ("due to acknowledged", &all.until_acknowledged, false),
        ("due to consumed", &all.until_consumed, true),
        ("due to sent", &all.until_sent, false),
        ("sent to acknowledged", &all.sent_to_acknowledged, false),
        ("sent to consumed", &all.sent_to_consumed, true),
    ] {
        let latencies = latencies.decode();
        let histogram = latencies.histogram();
        if histogram.is_empty() {
            continue;
        }
        write!(out, "  {name:<26}")?;
        for percentile in PERCENTILES.into_iter().chain([100.0]) {
            let latency = Micros(histogram.value_at_percentile(percentile) as f64 / 1e3);
            write!(
                out,
                "{:>11}",
                bracketed(latency, percentile > 50.0 && report.tails_are_void())
            )?;
        }
        if let Some(clocks) = results.clocks.filter(|_| has_two_clocks) {
            write!(out, "   ± {}", Micros(clocks.at_most_us as f64))?;
        }
        end_line(out);
    }
    Ok(())
}

fn write_latency_over_time(report: &Report, out: &mut String) -> fmt::Result {
    let title = format!("p99 of every {} s", report.timeline_step_s);
    writeln!(out, "\n{title:<28}{:>11}{:>11}", "median", "worst")?;
    for row in &report.latency {
        let (steps, _) = report.latency_over_time(row).unwrap_or_default();
        let with_records = steps.iter().filter(|it| it.count > 0);
        let p99s = Timeline(steps.iter().map(|it| it.p99_us).collect());
        let tail = |us| bracketed(Micros(us), report.tails_are_void());
        writeln!(
            out,
            "  {:<26}{:>11}{:>11}   {}",
            match row.until {
                Until::Acknowledged => "due to acknowledged",
                Until::Consumed => "due to consumed",
            },
            tail(median(with_records.map(|it| it.p99_us).collect())),
            tail(p99s.range().unwrap_or_default().1),
            p99s.peaks(SPARKLINE).sparkline(SPARKLINE)
        )?;
    }
    Ok(())
}

fn write_backlog(results: &Results, out: &mut String) -> fmt::Result {
    let Some(Backlog {
        built_in_s,
        drained_in_s,
    }) = results.backlog
    else {
        return Ok(());
    };
    write!(out, "The backlog was built in {built_in_s:.1} s, and ")?;
    match drained_in_s {
        Some(seconds) => writeln!(out, "drained in {seconds:.1} s beside the producers."),
        None => writeln!(out, "not drained."),
    }
}

fn write_counts(results: &Results, out: &mut String) -> fmt::Result {
    let traffic = &results.traffic;
    write!(
        out,
        "{} records sent and {} acknowledged",
        Thousands(traffic.sent),
        Thousands(traffic.acknowledged)
    )?;
    if let Some(appended) = results.appended {
        write!(out, "; the partitions have {}", Thousands(appended))?;
    }
    let intact = results.verdict().filter(|_| results.fault().is_none());
    match intact.map(|it| it.duplicated) {
        None => writeln!(out, "."),
        Some(0) => writeln!(out, ", and each subscription read all of them."),
        Some(twice) => writeln!(
            out,
            ". Each subscription read every offset, but {} records came twice, which may hide lost ones.",
            Thousands(twice)
        ),
    }
}
