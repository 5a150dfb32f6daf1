//! The text report's tables for loads at a fixed rate.

use std::fmt::{self, Write};

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::Thousands;

use super::{bracketed, end_line, width_of};
use crate::results::Steady;
use crate::results::seconds::{LatencyOverTime, SLOW_FACTOR};
use crate::results::timeline::Timeline;

/// Blocks of a sparkline.
const SPARKLINE: usize = 30;

pub(super) fn write(loads: &[Steady], tails_are_void: bool, out: &mut String) -> fmt::Result {
    let width = width_of(loads.iter().map(|load| &*load.what));
    let head = width + 2;
    let tail = |us: f64| bracketed(Micros(us), tails_are_void);
    writeln!(
        out,
        "\n{:<head$}{:>7}{:>12}{:>11}{:>11}{:>11}{:>11}",
        "Latency at a steady rate", "MB/s", "records/s", "p50", "p99", "p99.9", "max"
    )?;
    for load in loads {
        for (name, row) in rows(load) {
            writeln!(
                out,
                "  {name:<width$}{:>7}{:>12}{:>11}{:>11}{:>11}{:>11}",
                Thousands::of(load.mb_per_s),
                Thousands(load.rate),
                Micros(row.overall.p50_us),
                tail(row.overall.p99_us),
                tail(row.overall.p999_us),
                tail(row.overall.max_us)
            )?;
        }
    }
    let slow = format!("above {SLOW_FACTOR} ×");
    writeln!(
        out,
        "\n{:<head$}{:>11}{:>11}{:>8}{slow:>13}{:>15}",
        "p99 of each second", "median", "worst", "at", "longest pause"
    )?;
    for (name, row) in loads.iter().flat_map(rows) {
        let slow = format!("{} of {}", row.slow_seconds, row.seconds.len());
        let p99s = Timeline(row.seconds.iter().map(|it| it.p99_us).collect()).peaks(SPARKLINE);
        write!(
            out,
            "  {name:<width$}{:>11}{:>11}{:>6} s{slow:>13}{:>15}   {}",
            tail(row.median_second_p99_us),
            tail(row.worst_second_p99_us),
            row.worst_second,
            tail(row.longest_pause_us),
            p99s.sparkline(SPARKLINE)
        )?;
        end_line(out);
    }
    let known = loads
        .iter()
        .filter_map(|load| Some((&load.what, load.process_memory?)));
    for (index, (name, memory)) in known.enumerate() {
        if index == 0 {
            let title = "RSS of broker and clients, MiB";
            writeln!(out, "\n{title:<head$}{:>11}{:>11}", "start", "end")?;
        }
        let (start, end) = (memory.start_bytes >> 20, memory.end_bytes >> 20);
        writeln!(out, "  {name:<width$}{start:>11}{end:>11}")?;
    }
    write_cpu(loads, width, out)
}

fn write_cpu(loads: &[Steady], width: usize, out: &mut String) -> fmt::Result {
    let head = width + 2;
    let known = loads
        .iter()
        .filter_map(|load| Some((&load.what, load.broker_cpu?)));
    for (index, (name, cpu)) in known.enumerate() {
        if index == 0 {
            writeln!(
                out,
                "\n{:<head$}{:>11}{:>11}{:>11}",
                "Broker's CPU, written and read", "s/GB", "in kernel", "µs/record"
            )?;
        }
        let (kernel, record) = (cpu.per_gb.kernel_s, cpu.per_record_us);
        let all = cpu.per_gb.user_s + kernel;
        writeln!(
            out,
            "  {name:<width$}{all:>11.2}{kernel:>11.2}{record:>11.1}"
        )?;
    }
    Ok(())
}

/// The broker's row, and the bare loop's below it.
fn rows(load: &Steady) -> Vec<(&str, &LatencyOverTime)> {
    let mut rows = vec![(&*load.what, &load.broker)];
    rows.extend(load.bare_loop.as_ref().map(|it| ("  bare loop", it)));
    rows
}
