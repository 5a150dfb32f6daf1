//! The text of `--sweep-cores`: what limits each load, and its table and bars.

use std::fmt::{self, Write};

use corelog_testbed::quantity::{ByteSize, Thousands};

use super::short::cause;
use super::{counted, percent, write_machine, write_wrapped};
use crate::results::core_sweep::{CoreSweep, Curve, Point};
use crate::results::{Limit, Report};

pub(in crate::render) const HEADS: [&str; 9] = [
    "shards",
    "MB/s",
    "for each",
    "bare loop",
    "for each",
    "broker busy",
    "clients busy",
    "busiest shard",
    "limit",
];

pub(in crate::render) const LEGEND: &str = "The bare loop only receives, checks and writes large batches, on the broker's cores. \"Busy\" is \
     the mean of the cores. The busiest shard is shown with its records over the mean. Records were \
     counted by their offsets, and a sample was read back.";

const BAR_WIDTH: usize = 80;

impl CoreSweep {
    pub(crate) fn to_text(&self) -> String {
        let mut out = self.outcome.to_string();
        self.write_text(&mut out).expect("a String takes all text");
        out
    }

    /// What the figures mean, and what to do about those that the load test has limited.
    pub(in crate::render) fn findings(&self) -> Vec<String> {
        let mut findings = Vec::from_iter(self.curves.iter().filter_map(summary));
        let points = || self.curves.iter().flat_map(|it| &it.points);
        if points().any(|it| it.is_lower_bound) {
            findings.push(
                "The load test itself limited the figures marked with *, so the broker may take more. Start a \
                 broker alone on this machine, and run `corelog-bench -b HOST:9190` on another."
                    .to_owned(),
            );
        }
        if points().any(|it| matches!(it.limit, Some(Limit::DiskBandwidth { .. }))) {
            findings.push(
                "Where the disk is the limit, more cores cannot help. To measure the cores, name faster disks \
                 with --data-dir."
                    .to_owned(),
            );
        }
        findings
    }

    fn write_text(&self, out: &mut String) -> fmt::Result {
        for line in Report::warnings(&self.steps).iter().chain(&self.findings()) {
            write_wrapped(line, "", "  ", out)?;
        }
        let largest = self.largest_step();
        writeln!(out)?;
        write_machine(largest, out)?;
        let settings = largest
            .workloads
            .first()
            .map_or(&largest.settings, |it| &it.settings);
        let setup = format!(
            "Records of {}, acks={}, compression {}. Last step: {}, {}",
            ByteSize(settings.record_bytes),
            settings.acks,
            settings.compression,
            settings.layout,
            counted(settings.producers, "producer")
        );
        write_wrapped(&setup, "", "  ", out)?;
        for curve in &self.curves {
            write_curve(curve, out)?;
        }
        writeln!(out, "\n# is the broker, and | the bare loop.")?;
        write_wrapped(LEGEND, "", "", out)?;
        let mut remarks: Vec<String> = Vec::new();
        for remark in self.steps.iter().flat_map(Report::remarks) {
            if !remarks.contains(&remark) {
                write_wrapped(&remark, "", "  ", out)?;
                remarks.push(remark);
            }
        }
        Ok(())
    }
}

fn summary(curve: &Curve) -> Option<String> {
    let (first, last) = (curve.points.first()?, curve.points.last()?);
    let mut sentence = format!(
        "With {}, {} took {} MB/s",
        curve.load,
        counted(last.shards, "shard"),
        Thousands::of(last.mb_per_s)
    );
    if first.shards < last.shards && first.mb_per_s > 0.0 {
        let (times, fewest) = (
            last.mb_per_s / first.mb_per_s,
            counted(first.shards, "shard"),
        );
        sentence += &format!(", {times:.1} times as much as {fewest}");
    }
    let limit = last.limit.map(|it| format!(" The limit is {}.", cause(it)));
    Some(format!("{sentence}.{}", limit.unwrap_or_default()))
}

fn write_curve(curve: &Curve, out: &mut String) -> fmt::Result {
    writeln!(out, "\n{}", curve.title())?;
    let rows = curve.points.iter().map(cells);
    for [shards, rate, others @ .., limit] in [HEADS.map(str::to_owned)].into_iter().chain(rows) {
        write!(out, "{shards:>6}{rate:>9}")?;
        for (cell, head) in others.iter().zip(&HEADS[2..]) {
            write!(out, "{cell:>width$}", width = head.len() + 2)?;
        }
        writeln!(out, "  {limit}")?;
    }
    writeln!(out)?;
    let length = |rate: f64| (rate / curve.highest_mb_per_s() * BAR_WIDTH as f64).round() as usize;
    for point in &curve.points {
        let mut bar = format!("{:BAR_WIDTH$}", "#".repeat(length(point.mb_per_s)));
        if let Some(rate) = point.bare_loop_mb_per_s {
            let end = length(rate).max(1);
            bar.replace_range(end - 1..end, "|");
        }
        writeln!(out, "{:>6}  {}", point.shards, bar.trim_end())?;
    }
    Ok(())
}

/// In the order of [`HEADS`].
pub(in crate::render) fn cells(point: &Point) -> [String; 9] {
    let whole = |rate: f64| Thousands::of(rate).to_string();
    let for_each = |rate: f64| whole(rate / point.shards as f64);
    let mark = if point.is_lower_bound { "*" } else { "" };
    let cells = [
        Some(point.shards.to_string()),
        Some(format!("{mark}{}", whole(point.mb_per_s))),
        Some(for_each(point.mb_per_s)),
        point.bare_loop_mb_per_s.map(whole),
        point.bare_loop_mb_per_s.map(for_each),
        point.busy.map(|it| percent(it.broker)),
        point.busy.map(|it| percent(it.clients)),
        point
            .busiest_shard
            .map(|it| format!("{}: {:.2}", it.shard, it.times_mean)),
        point.limit.map(|it| limit_name(it).to_owned()),
    ];
    cells.map(|it| it.unwrap_or_else(|| "-".to_owned()))
}

fn limit_name(limit: Limit) -> &'static str {
    match limit {
        Limit::DiskBandwidth { .. } => "disk",
        Limit::BrokerCpu { .. } => "broker",
        Limit::ClientCpu { .. } => "clients",
        Limit::CpuQuota { .. } => "CPU quota",
        Limit::Waiting => "disk waits",
        Limit::SharedCores => "shared CPU",
        Limit::Unknown { .. } | Limit::BrokersOrNetwork => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::Durability;
    use corelog_testbed::shards::BusiestShard;

    use super::super::short::limit_sentence;
    use super::*;
    use crate::render::page;
    use crate::render::text::tests::report;
    use crate::results::outcome::Outcome;
    use crate::results::{Activity, Busy, RateCeiling, RowName, Throughput};

    fn step(shards: usize, mb_per_s: f64, limit: Limit) -> Report {
        let activity = Activity::Sustained {
            batch_bytes: 1 << 20,
        };
        let what = RowName::new(Some("large batches"), Some(Durability::Sync), activity);
        let mut report = report();
        report.is_short = true;
        report.settings.broker_cores = Vec::from_iter(0..shards);
        report.sustained = vec![Throughput {
            limit: Some(limit),
            ceiling: Some(RateCeiling::new("bare loop", 2.0 * mb_per_s, mb_per_s)),
            busy: Some(Busy {
                broker: 0.5,
                clients: 0.9,
            }),
            busiest_shard: (shards > 1).then_some(BusiestShard {
                broker: 1,
                shard: 17,
                partitions: 2,
                times_mean: 1.25,
                of_shards: shards,
            }),
            ..Throughput::new(what, mb_per_s, mb_per_s * 1e3)
        }];
        report
    }

    #[test]
    fn a_sweep_draws_each_step_beside_the_bare_loop_and_marks_what_the_clients_limited() {
        let steps = vec![
            step(1, 1_000.0, Limit::BrokerCpu { busy: 0.99 }),
            step(96, 20_000.0, Limit::ClientCpu { busy: 0.95 }),
        ];
        let sweep = CoreSweep::new(steps, Outcome::default());
        let text = sweep.to_text();
        for expected in [
            "With large batches, 96 shards took 20,000 MB/s, 20.0 times as much as 1 shard.",
            "The load test itself limited the figures marked with *",
            "     1    1,000     1,000      2,000     2,000         50 %          90 %              -  broker\n",
            "    96  *20,000       208     40,000       417         50 %          90 %       17: 1.25  clients\n",
            "     1  ## |\n",
        ] {
            assert!(text.contains(expected), "no {expected} in\n{text}");
        }
        assert!(text.lines().all(|it| it.chars().count() <= 100), "{text}");
        let page = page::of_core_sweep(&sweep);
        assert_eq!(page.matches("<polyline").count(), 2, "{page}");
        assert_eq!(page.matches("class=\"hole\"").count(), 1, "{page}");
    }

    #[test]
    fn the_short_report_names_the_busiest_shard() {
        let sentence = limit_sentence(&step(96, 1.0, Limit::Waiting)).unwrap_or_default();
        assert!(
            sentence.contains("96 shards was shard 17 of broker 1"),
            "{sentence}"
        );
    }
}
