//! The text report.

pub(super) mod core_sweep;
mod group;
mod openmessaging;
pub(super) mod short;
mod steady;
mod sweep;

pub(crate) use openmessaging::describe;

use std::fmt::{self, Write};

use corelog_testbed::cpu_time::CpuTime;
use corelog_testbed::latency::{LatencySummary, Micros};
use corelog_testbed::quantity::{ByteSize, Thousands};

use crate::results::{
    Ceilings, CpuPerGb, Knee, Latency, Report, Settings, Throughput, Until, clients,
};

const COLUMNS: usize = 100;

impl Report {
    pub(crate) fn to_text(&self) -> String {
        let mut out = String::new();
        write_all(self, &mut out).expect("a String takes all text");
        out
    }
}

fn write_all(report: &Report, out: &mut String) -> fmt::Result {
    write!(out, "{}", report.outcome())?;
    for warning in Report::warnings([report]) {
        writeln!(out, "{warning}")?;
    }
    if report.is_short {
        return short::write(report, out);
    }
    if let Some(results) = &report.openmessaging {
        return openmessaging::write(report, results, out);
    }
    write_head(report, out)?;
    if let Some(replication) = report.replication {
        writeln!(out, "{replication}")?;
    }
    write_clients(report, "", out)?;
    if !report.sustained.is_empty() {
        let title = "Throughput, flush included";
        write_throughput(title, "ceiling", &report.sustained, out)?;
    }
    if !report.steady.is_empty() {
        steady::write(&report.steady, report.tails_are_void(), out)?;
    }
    if let Some(ceilings) = &report.ceilings {
        write_ceilings(ceilings, out)?;
    }
    if !report.throughput.is_empty() {
        write_throughput("Throughput", "ceiling", &report.throughput, out)?;
    }
    write_cpu(&report.all_throughput(), out)?;
    write_timelines(&report.all_throughput(), out)?;
    write_acknowledgements(&report.throughput, out)?;
    for (title, until) in [
        ("End-to-end latency", Until::Consumed),
        ("Publish latency", Until::Acknowledged),
    ] {
        let lines: Vec<_> = report
            .latency
            .iter()
            .filter(|it| it.until == until && !report.is_steady(it))
            .collect();
        if !lines.is_empty() {
            write_latency(title, &lines, report.tails_are_void(), out)?;
        }
    }
    if !report.knees.is_empty() {
        write_knees(&report.knees, report.tails_are_void(), out)?;
    }
    if let Some(group) = &report.group {
        group::write(group, out)?;
    }
    write_end(report, out)
}

fn write_machine(report: &Report, out: &mut String) -> fmt::Result {
    let machine = &report.machine;
    write!(
        out,
        "Corelog {} on Linux {}, ",
        report.version, machine.kernel
    )?;
    write!(out, "{}", counted(machine.cores, "core"))?;
    if let Some(cpu) = &machine.cpu {
        write!(out, " ({cpu})")?;
    }
    if let Some(governor) = &machine.governor {
        write!(out, ", governor {governor}")?;
    }
    if let Some(disk) = &machine.disk {
        write!(out, ", disk {disk}")?;
    }
    writeln!(out)
}

pub(super) fn write_head(report: &Report, out: &mut String) -> fmt::Result {
    let settings = &report.settings;
    write_machine(report, out)?;
    if let Some(results) = &report.openmessaging {
        return out.write_str(&describe(&results.load));
    }
    if report.workloads.is_empty() {
        return write_load(settings, &settings.layout, out);
    }
    writeln!(out, "{}", settings.layout)?;
    for workload in &report.workloads {
        write_load(&workload.settings, &workload.name, out)?;
    }
    Ok(())
}

/// Describes one of several runs, below its name.
pub(super) fn write_target(report: &Report, out: &mut String) -> fmt::Result {
    const INDENT: &str = "   ";
    let durability = report.durability().map(|it| format!("; durability {it}"));
    writeln!(
        out,
        "{INDENT}{}{}",
        brokers(report),
        durability.unwrap_or_default()
    )?;
    write_clients(report, INDENT, out)?;
    report
        .notes
        .iter()
        .try_for_each(|it| writeln!(out, "{INDENT}{it}"))
}

fn write_clients(report: &Report, indent: &str, out: &mut String) -> fmt::Result {
    for line in clients::lines(&report.clients) {
        write_wrapped(&line, indent, &format!("{indent}  "), out)?;
    }
    Ok(())
}

/// `first` and `others` indent the lines.
fn write_wrapped(text: &str, first: &str, others: &str, out: &mut String) -> fmt::Result {
    let mut line = first.to_owned();
    for word in text.split(' ') {
        if line.chars().count() + word.chars().count() > COLUMNS {
            writeln!(out, "{}", line.trim_end())?;
            others.clone_into(&mut line);
        }
        write!(line, "{word} ")?;
    }
    writeln!(out, "{}", line.trim_end())
}

fn write_load(settings: &Settings, whose: &str, out: &mut String) -> fmt::Result {
    let partitions = usize::try_from(settings.partitions).unwrap_or(0);
    writeln!(
        out,
        "{} records, {whose}, {}, {}, {}, acks={}, compression {}",
        ByteSize(settings.record_bytes),
        counted(settings.producers, "producer"),
        counted(settings.consumers, "consumer"),
        counted(partitions, "partition"),
        settings.acks,
        settings.compression
    )
}

/// Writes the measured ceilings. Workloads measure only some.
fn write_ceilings(ceilings: &Ceilings, out: &mut String) -> fmt::Result {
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
    let mut rates = rates.into_iter().filter(|(_, rate)| *rate > 0.0);
    let mut round_trips = round_trips.into_iter().filter(|(_, it)| it.count > 0);
    for row in 0.. {
        let (rate, round_trip) = (rates.next(), round_trips.next());
        if rate.is_none() && round_trip.is_none() {
            break;
        }
        if row == 0 {
            writeln!(out, "\nWhat this machine can do")?;
        }
        match rate {
            Some((name, rate)) => {
                write!(out, "  {name:<24}{:>6} MB/s   ", Thousands::of(rate))?;
            }
            None => write!(out, "{:40}", "")?,
        }
        if let Some((name, LatencySummary { p50_us, p99_us, .. })) = round_trip {
            let (p50, p99) = (Micros(p50_us), Micros(p99_us));
            write!(out, "{name:<24}p50 {p50:>8}   p99 {p99:>8}")?;
        }
        end_line(out);
    }
    if let (Some(checksum), Some(copy)) = (ceilings.checksum_mb_per_s, ceilings.copy_mb_per_s) {
        writeln!(
            out,
            "  {:<24}{:>6} MB/s   {:<24}{:>12} MB/s",
            "one core: CRC-32C",
            Thousands::of(checksum),
            "one core: copy",
            Thousands::of(copy)
        )?;
    }
    Ok(())
}

fn write_throughput(
    title: &str,
    beside: &str,
    lines: &[Throughput],
    out: &mut String,
) -> fmt::Result {
    let name_of = |line: &Throughput| match line.is_burst()
        && line
            .what
            .label
            .workload
            .as_deref()
            .is_none_or(|it| it == "produce")
    {
        true => format!("{}, burst", line.what),
        false => line.what.to_string(),
    };
    let names: Vec<String> = lines.iter().map(name_of).collect();
    let width = width_of(names.iter().map(String::as_str));
    let head = width + 2;
    write!(out, "\n{title:<head$}{:>7}{:>12}", "MB/s", "records/s")?;
    if lines.iter().any(|line| line.ceiling.is_some()) {
        write!(out, "   {beside:<24}{:>7}{:>7}", "MB/s", "share")?;
    }
    if lines.iter().any(|line| line.busy.is_some()) {
        write!(out, "   busy: broker, clients")?;
    }
    writeln!(out)?;
    for (line, name) in lines.iter().zip(&names) {
        write!(
            out,
            "  {name:<width$}{:>7}{:>12}",
            Thousands::of(line.mb_per_s),
            Thousands::of(line.records_per_s)
        )?;
        match &line.ceiling {
            Some(ceiling) => write!(
                out,
                "   {:<24}{:>7}{:>7}",
                ceiling.name,
                Thousands::of(ceiling.mb_per_s),
                percent(ceiling.share)
            )?,
            None => write!(out, "{:41}", "")?,
        }
        if let Some(busy) = line.busy {
            write!(
                out,
                "   {:>6}{:>7}",
                percent(busy.broker),
                percent(busy.clients)
            )?;
        }
        end_line(out);
    }
    Ok(())
}

/// The broker's CPU time next to that of the ceiling's server.
fn write_cpu(lines: &[&Throughput], out: &mut String) -> fmt::Result {
    let width = width_of(lines.iter().map(|line| &*line.what));
    let head = width + 2;
    let reported = lines
        .iter()
        .filter_map(|line| Some((line, line.cpu_per_gb?)));
    for (index, (line, CpuPerGb { broker, ceiling })) in reported.enumerate() {
        if index == 0 {
            writeln!(
                out,
                "\n{:<head$}{:>7}{:>12}   {:<24}{:>7}{:>10}",
                "Broker's CPU time for a GB", "user", "kernel", "beside", "user", "kernel"
            )?;
        }
        let CpuTime { user_s, kernel_s } = broker;
        // Small records take hundreds of seconds, which must fit the column.
        let decimals = if user_s < 99.0 { 2 } else { 0 };
        write!(
            out,
            "  {:<width$}{user_s:>5.decimals$} s{kernel_s:>10.decimals$} s",
            line.what
        )?;
        if let (Some(CpuTime { user_s, kernel_s }), Some(rate)) = (ceiling, &line.ceiling) {
            let name = &rate.name;
            write!(out, "   {name:<24}{user_s:>5.2} s{kernel_s:>8.2} s")?;
        }
        end_line(out);
    }
    Ok(())
}

/// A sparkline of each throughput over time.
fn write_timelines(lines: &[&Throughput], out: &mut String) -> fmt::Result {
    /// Blocks of a sparkline.
    const WIDTH: usize = 48;
    let width = width_of(lines.iter().map(|line| &*line.what));
    let reported = lines.iter().filter_map(|line| {
        let range = line.timeline_mb_per_s.range()?;
        Some((line, range))
    });
    for (index, (line, (lowest, highest))) in reported.enumerate() {
        if index == 0 {
            writeln!(
                out,
                "\n{:<head$}{:<WIDTH$}{:>9}{:>9}{:>12}",
                "Throughput over time",
                "",
                "lowest",
                "highest",
                "standstill",
                head = width + 2
            )?;
        }
        writeln!(
            out,
            "  {:<width$}{:<WIDTH$}{:>9}{:>9}{:>10.1} s",
            line.what,
            line.timeline_mb_per_s.sparkline(WIDTH),
            Thousands::of(lowest),
            Thousands::of(highest),
            line.timeline_mb_per_s.standstill().as_secs_f64()
        )?;
    }
    Ok(())
}

/// Ack latencies under full load.
fn write_acknowledgements(lines: &[Throughput], out: &mut String) -> fmt::Result {
    let width = width_of(lines.iter().map(|line| &*line.what));
    let reported = lines
        .iter()
        .filter_map(|line| Some((line, line.acknowledged_after?)));
    for (index, (line, LatencySummary { p50_us, p99_us, .. })) in reported.enumerate() {
        if index == 0 {
            writeln!(
                out,
                "\n{:<head$}{:>9}{:>10}{:>10}",
                "Acknowledged at full speed after",
                "p50",
                "p99",
                "p99/p50",
                head = width.max(30) + 2
            )?;
        }
        writeln!(
            out,
            "  {:<name$}{:>9}{:>10}{:>8.1} ×",
            line.what,
            Micros(p50_us),
            Micros(p99_us),
            p99_us / p50_us.max(1e-9),
            name = width.max(30)
        )?;
    }
    Ok(())
}

/// With `tails_are_void`, tail latencies are bracketed as unreliable.
fn write_latency(
    title: &str,
    lines: &[&Latency],
    tails_are_void: bool,
    out: &mut String,
) -> fmt::Result {
    let width = width_of(lines.iter().map(|line| &*line.what));
    write!(
        out,
        "\n{title:<head$}{:>9}{:>10}{:>10}{:>10}",
        "p50",
        "p99",
        "p99.9",
        "max",
        head = width + 2
    )?;
    if lines.iter().any(|line| line.ceiling.is_some()) {
        write!(out, "   {:<36}{:>7}", "ceiling of p50", "share")?;
    }
    writeln!(out)?;
    let tail = |us| bracketed(Micros(us), tails_are_void);
    for line in lines {
        let LatencySummary {
            p50_us,
            p99_us,
            p999_us,
            max_us,
            ..
        } = line.measured;
        write!(
            out,
            "  {:<width$}{:>9}{:>10}{:>10}{:>10}",
            line.what,
            Micros(p50_us),
            tail(p99_us),
            tail(p999_us),
            tail(max_us)
        )?;
        if let Some(ceiling) = &line.ceiling {
            write!(
                out,
                "   {:<27}{:>9}{:>7}",
                ceiling.name,
                Micros(ceiling.p50_us),
                percent(ceiling.share)
            )?;
        }
        end_line(out);
    }
    Ok(())
}

/// With `tails_are_void`, the rates are unreliable too, since they depend on the p99.
fn write_knees(knees: &[Knee], tails_are_void: bool, out: &mut String) -> fmt::Result {
    writeln!(
        out,
        "\n{:<32}{:>12}{:>10}{:>10}",
        "Highest rate within a bound", "records/s", "p50", "p99"
    )?;
    for knee in knees {
        let what = knee.title();
        let highest = knee.steps.iter().filter(|step| step.is_sustained);
        match highest.max_by_key(|step| step.rate) {
            Some(step) => writeln!(
                out,
                "  {what:<30}{:>12}{:>10}{:>10}",
                bracketed(Thousands(step.rate), tails_are_void),
                Micros(step.measured.p50_us),
                bracketed(Micros(step.measured.p99_us), tails_are_void)
            )?,
            None => writeln!(out, "  {what:<30}{:>12}", "none")?,
        }
    }
    Ok(())
}

fn write_end(report: &Report, out: &mut String) -> fmt::Result {
    writeln!(out)?;
    if let Some(broker) = &report.broker
        && broker.bytes_by_shard.len() > 1
    {
        let total: u64 = broker.bytes_by_shard.iter().sum();
        let shares: Vec<String> = broker
            .bytes_by_shard
            .iter()
            .map(|&bytes| percent(bytes as f64 / total.max(1) as f64))
            .collect();
        writeln!(
            out,
            "Bytes by shard: {}. Mesh hops: {}.",
            shares.join(", "),
            Thousands(broker.mesh_hops)
        )?;
    }
    write_counts(report, out)?;
    write_remarks(report, out)
}

fn write_counts(report: &Report, out: &mut String) -> fmt::Result {
    let verdict = &report.verdict;
    let sent = Thousands(verdict.sent);
    if !report.has_failed() {
        write!(
            out,
            "{sent} records sent; every one was acknowledged and came back whole"
        )?;
        match verdict.duplicated {
            0 => writeln!(out, ".")?,
            twice => writeln!(out, " ({} of them more than once).", Thousands(twice))?,
        }
    }
    Ok(())
}

fn write_remarks(report: &Report, out: &mut String) -> fmt::Result {
    for remark in report.remarks() {
        writeln!(out, "{remark}")?;
    }
    let steal = report.steal * 100.0;
    writeln!(out, "{:.0} s, steal {steal:.1} %.", report.elapsed_s)
}

/// Width of the name column, with a blank after the longest name.
fn width_of<'a>(names: impl Iterator<Item = &'a str>) -> usize {
    const LEAST: usize = 30;
    let longest = names.map(|name| name.chars().count() + 1).max();
    longest.unwrap_or(0).max(LEAST)
}

fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Brackets an unreliable value.
fn bracketed(figure: impl fmt::Display, is_void: bool) -> String {
    match is_void {
        true => format!("({figure})"),
        false => figure.to_string(),
    }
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

fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

/// Ends the line without the blanks of empty columns.
fn end_line(out: &mut String) {
    out.truncate(out.trim_end_matches(' ').len());
    out.push('\n');
}
