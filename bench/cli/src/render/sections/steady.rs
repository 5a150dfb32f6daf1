//! The tables of loads at a fixed rate.

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::Thousands;

use crate::render::document::Section;
use crate::render::table::{TableBuilder, or_blank, width_of};
use crate::render::words::bracketed;
use crate::results::seconds::{LatencyOverTime, SLOW_FACTOR};
use crate::results::timeline::Timeline;
use crate::results::{Latency, Report, Steady};

/// Blocks of a sparkline.
const SPARKLINE: usize = 30;

/// The broker's latency under a load, or the bare loop's.
#[derive(Clone, Copy)]
struct Row<'a> {
    name: &'a str,
    load: &'a Steady,
    over_time: &'a LatencyOverTime,
    /// Only the broker has it.
    latency: Option<&'a Latency>,
}

pub(super) fn add(report: &Report, results: &mut Section) {
    let (loads, tails_are_void) = (&report.steady, report.tails_are_void());
    let rows = Vec::from_iter(loads.iter().flat_map(|it| rows(report, it)));
    let width = width_of(loads.iter().map(|it| &it.what));
    let overall = TableBuilder::new(&rows)
        .names("Latency at a steady rate", width, |it| it.name)
        .notes(|it| or_blank(it.latency.map(Latency::words_with_count)))
        .curves(|it| it.latency.map(Latency::curve))
        .right("MB/s", 7, |it| Thousands::of(it.load.mb_per_s))
        .right("records/s", 12, |it| Thousands(it.load.rate))
        .percentiles(&[11; 4], tails_are_void, |it| it.over_time.overall);
    results.table(overall);

    let tail = |us| bracketed(Micros(us), tails_are_void);
    let slow = |it: &LatencyOverTime| format!("{} of {}", it.slow_seconds, it.seconds.len());
    let by_second = TableBuilder::new(rows.iter().map(|it| (it.name, it.over_time)))
        .names("p99 of each second", width, |(name, _)| name)
        .right("median", 11, |(_, it)| tail(it.median_second_p99_us))
        .right("worst", 11, |(_, it)| tail(it.worst_second_p99_us))
        .right("at", 8, |(_, it)| format!("{} s", it.worst_second))
        .right(&format!("above {SLOW_FACTOR} ×"), 13, |(_, it)| slow(it))
        .right("longest pause", 15, |(_, it)| tail(it.longest_pause_us))
        .left("", 0, |(_, it)| sparkline(it))
        .text_only();
    results.table(by_second);

    let known = loads
        .iter()
        .filter_map(|it| Some((&it.what, it.process_memory?)));
    let memory = TableBuilder::new(known)
        .names("RSS of broker and clients, MiB", width, |(what, _)| what)
        .right("start", 11, |(_, it)| it.start_bytes >> 20)
        .right("end", 11, |(_, it)| it.end_bytes >> 20);
    results.table(memory);

    let known = loads
        .iter()
        .filter_map(|it| Some((&it.what, it.broker_cpu?)));
    let cpu = TableBuilder::new(known)
        .names("Broker's CPU, written and read", width, |(what, _)| what)
        .right("s/GB", 11, |(_, it)| {
            format!("{:.2}", it.per_gb.user_s + it.per_gb.kernel_s)
        })
        .right("in kernel", 11, |(_, it)| {
            format!("{:.2}", it.per_gb.kernel_s)
        })
        .right("µs/record", 11, |(_, it)| {
            format!("{:.1}", it.per_record_us)
        });
    results.table(cpu);
}

fn rows<'a>(report: &'a Report, load: &'a Steady) -> impl Iterator<Item = Row<'a>> {
    let broker = Row {
        name: &load.what,
        load,
        over_time: &load.broker,
        latency: report.latency.iter().find(|it| it.what == load.what),
    };
    let bare_loop = load.bare_loop.as_ref().map(|over_time| Row {
        name: "  bare loop",
        load,
        over_time,
        latency: None,
    });
    [broker].into_iter().chain(bare_loop)
}

fn sparkline(latency: &LatencyOverTime) -> String {
    let p99s = Timeline(latency.seconds.iter().map(|it| it.p99_us).collect());
    p99s.peaks(SPARKLINE).sparkline(SPARKLINE)
}
