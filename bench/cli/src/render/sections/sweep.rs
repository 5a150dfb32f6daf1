//! The report of `--sweep`: one workload's latency at several rates.

use corelog_testbed::latency::{LatencySummary, Micros};
use corelog_testbed::quantity::{Rate, Thousands};

use super::openmessaging::describe_at;
use super::{add_target, machine};
use crate::render::document::Document;
use crate::render::table::{TableBuilder, or_blank, or_dash};
use crate::results::Report;
use crate::results::outcome::Status;
use crate::results::sweep::{Curve, Point, Sweep};

/// A point, with its target and that target's letter.
type Row<'a> = (char, &'a Curve, &'a Point);

impl Sweep {
    pub(crate) fn to_text(&self) -> String {
        self.document().to_string()
    }

    pub(in crate::render) fn document(&self) -> Document {
        let mut document = Document::new(self.outcome.clone(), []);
        let Document {
            top,
            setup,
            results,
            notes,
            ..
        } = &mut document;
        top.lines(self.curves.iter().map(Curve::summary));
        top.lines(Report::warnings(self.rounds.iter().flatten()));

        setup.lines(self.targets().next().map(|(_, it)| machine(it)));
        if let Some(results) = self.targets().find_map(|(_, it)| it.openmessaging.as_ref()) {
            setup.lines(describe_at(&results.load, "several rates").lines());
        }
        setup.blank_line();
        for (letter, (curve, report)) in ('A'..).zip(self.targets()) {
            add_target(&format!("{letter}  {}", curve.target), report, setup);
        }
        setup.lines(self.differences());

        results.blank_line();
        results.table(self.table());
        notes.line("Latencies count from when a record was due.");
        document
    }

    fn table(&self) -> TableBuilder<Row<'_>> {
        let rows = (0..self.curves[0].points.len()).flat_map(|index| {
            let curves = ('A'..).zip(&self.curves);
            curves.map(move |(letter, curve)| (letter, curve, &curve.points[index]))
        });
        let status = |it: &Point| or_blank(Some(it.status).filter(|it| *it != Status::Valid));
        TableBuilder::new(rows)
            .group("throughput", |table| {
                table
                    .right("target rate", 11, |(.., it)| Thousands(it.rate))
                    .left("", 1, |(letter, ..)| letter)
                    .gap(2)
                    .notes(|(_, curve, _)| curve.title())
                    .right("records/s", 12, |(.., it)| Thousands::of(it.records_per_s))
                    .right("MB/s", 8, |(.., it)| Rate(it.mb_per_s))
            })
            .group("publish latency", |it| latency(it, |it| it.publish))
            .group("end-to-end latency", |it| latency(it, |it| it.end_to_end))
            .left("", 0, |(.., it)| status(it))
            .gap(2)
    }
}

fn latency(
    table: TableBuilder<Row<'_>>,
    of: fn(&Point) -> Option<LatencySummary>,
) -> TableBuilder<Row<'_>> {
    let cell = |point, pick: fn(LatencySummary) -> f64| or_dash(of(point).map(pick).map(Micros));
    table
        .right("p50", 10, |(.., it)| cell(it, |it| it.p50_us))
        .right("p99", 10, |(.., it)| cell(it, |it| it.p99_us))
        .right("p99.9", 10, |(.., it)| cell(it, |it| it.p999_us))
}
