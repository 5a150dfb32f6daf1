//! The text table of `--sweep`: one workload's latency at several rates.

use std::fmt::{self, Write};

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::{Rate, Thousands};

use super::openmessaging::describe_at;
use super::{end_line, write_machine, write_target};
use crate::results::Report;
use crate::results::outcome::Status;
use crate::results::sweep::{Point, Sweep};

impl Sweep {
    pub(crate) fn to_text(&self) -> String {
        let mut out = self.outcome.to_string();
        self.write_text(&mut out).expect("a String takes all text");
        out
    }

    pub(in crate::render) fn workload(&self) -> String {
        let results = self.targets().find_map(|(_, it)| it.openmessaging.as_ref());
        results
            .map(|it| describe_at(&it.load, "several rates"))
            .unwrap_or_default()
    }

    fn write_text(&self, out: &mut String) -> fmt::Result {
        for curve in &self.curves {
            writeln!(out, "{}", curve.summary())?;
        }
        for warning in Report::warnings(self.rounds.iter().flatten()) {
            writeln!(out, "{warning}")?;
        }
        if let Some((_, report)) = self.targets().next() {
            write_machine(report, out)?;
        }
        writeln!(out, "{}", self.workload())?;
        for (letter, (curve, report)) in ('A'..).zip(self.targets()) {
            writeln!(out, "{letter}  {}", curve.target)?;
            write_target(report, out)?;
        }
        for difference in self.differences() {
            writeln!(out, "{difference}")?;
        }
        writeln!(
            out,
            "\n{:>34}{:>30}{:>30}",
            "throughput", "publish latency", "end-to-end latency"
        )?;
        let percentiles = format!("{:>10}{:>10}{:>10}", "p50", "p99", "p99.9");
        writeln!(
            out,
            "target rate{:>15}{:>8}{percentiles}{percentiles}",
            "records/s", "MB/s"
        )?;
        for index in 0..self.curves[0].points.len() {
            for (letter, curve) in ('A'..).zip(&self.curves) {
                write_point(letter, &curve.points[index], out)?;
            }
        }
        writeln!(out, "\nLatencies count from when a record was due.")
    }
}

fn write_point(letter: char, point: &Point, out: &mut String) -> fmt::Result {
    let (rate, reached) = (Thousands(point.rate), Thousands::of(point.records_per_s));
    write!(
        out,
        "{rate:>11}  {letter}{reached:>12}{:>8}",
        Rate(point.mb_per_s)
    )?;
    for latency in [point.publish, point.end_to_end] {
        match latency.map(|it| [it.p50_us, it.p99_us, it.p999_us].map(Micros)) {
            Some([p50, p99, p999]) => write!(out, "{p50:>10}{p99:>10}{p999:>10}")?,
            None => write!(out, "{0:>10}{0:>10}{0:>10}", "-")?,
        }
    }
    if point.status != Status::Valid {
        write!(out, "  {}", point.status)?;
    }
    end_line(out);
    Ok(())
}
