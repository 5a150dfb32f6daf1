//! The report of `--sweep-cores`: what limits each load, and its table and bars.

use corelog_testbed::quantity::{ByteSize, Thousands};

use super::machine;
use super::short::cause;
use crate::render::distinct;
use crate::render::document::{Document, Section};
use crate::render::table::{TableBuilder, or_dash};
use crate::render::words::{counted, percent};
use crate::results::core_sweep::{CoreSweep, Curve, Point};
use crate::results::{Limit, Report};

const LEGEND: &str = "The bare loop only receives, checks and writes large batches, on the broker's cores. \"Busy\" is \
     the mean of the cores. The busiest shard is shown with its records over the mean. Records were \
     counted by their offsets, and a sample was read back.";

const BAR_WIDTH: usize = 80;

impl CoreSweep {
    pub(crate) fn to_text(&self) -> String {
        self.document().to_string()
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

    pub(in crate::render) fn document(&self) -> Document {
        let mut document = Document::new(self.outcome.clone(), []);
        for line in Report::warnings(&self.steps).iter().chain(&self.findings()) {
            document.top.paragraph(line, "  ");
        }
        let largest = self.largest_step();
        document.setup.blank_line();
        document.setup.line(machine(largest));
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
        document.setup.paragraph(setup, "  ");
        for curve in &self.curves {
            add_table(curve, &mut document.results);
            add_bars(curve, &mut document.results);
        }
        let notes = &mut document.notes;
        notes.drawing("# is the broker, and | the bare loop.");
        notes.paragraph(LEGEND, "");
        for remark in distinct(self.steps.iter().flat_map(Report::remarks)) {
            notes.paragraph(remark, "  ");
        }
        document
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

fn add_table(curve: &Curve, results: &mut Section) {
    let mark = |it: &Point| if it.is_lower_bound { "*" } else { "" };
    let for_each = |it: &Point, rate: f64| Thousands::of(rate / it.shards as f64);
    let busiest = |it: &Point| {
        let busiest = it.busiest_shard?;
        Some(format!("{}: {:.2}", busiest.shard, busiest.times_mean))
    };
    let table = TableBuilder::new(&curve.points)
        .right("shards", 6, |it| it.shards)
        .right("MB/s", 9, |it| {
            format!("{}{}", mark(it), Thousands::of(it.mb_per_s))
        })
        .right("for each", 10, |it| for_each(it, it.mb_per_s))
        .right("bare loop", 11, |it| {
            or_dash(it.bare_loop_mb_per_s.map(Thousands::of))
        })
        .right("for each", 10, |it| {
            or_dash(it.bare_loop_mb_per_s.map(|rate| for_each(it, rate)))
        })
        .right("broker busy", 13, |it| {
            or_dash(it.busy.map(|it| percent(it.broker)))
        })
        .right("clients busy", 14, |it| {
            or_dash(it.busy.map(|it| percent(it.clients)))
        })
        .right("busiest shard", 15, |it| or_dash(busiest(it)))
        .left("limit", 0, |it| or_dash(it.limit.map(limit_name)))
        .gap(2);
    results.heading(curve.title());
    results.table(table);
}

fn add_bars(curve: &Curve, results: &mut Section) {
    results.blank_line();
    let length = |rate: f64| (rate / curve.highest_mb_per_s() * BAR_WIDTH as f64).round() as usize;
    for point in &curve.points {
        let mut bar = format!("{:BAR_WIDTH$}", "#".repeat(length(point.mb_per_s)));
        if let Some(rate) = point.bare_loop_mb_per_s {
            let end = length(rate).max(1);
            bar.replace_range(end - 1..end, "|");
        }
        results.drawing(format!("{:>6}  {}", point.shards, bar.trim_end()));
    }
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
