//! The section about the consumer group measurement.

use std::slice;

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::Thousands;

use super::full::throughput;
use crate::render::document::Section;
use crate::render::table::{TableBuilder, or_blank};
use crate::render::words::counted;
use crate::results::Report;

pub(super) fn add(report: &Report, results: &mut Section) {
    let Some(group) = &report.group else {
        return;
    };
    let rows = slice::from_ref(&group.throughput);
    results.table(throughput(report, "Consumer group", "beside", rows));
    let Some(rebalance) = &group.rebalance else {
        return;
    };
    let time = |us| Micros(us).to_string();
    let joined = format!(
        "until {} have their shares of {}, at {} records/s",
        counted(group.members + 1, "member"),
        counted(group.partitions, "partition"),
        Thousands::of(rebalance.records_per_s)
    );
    let left = "until its partitions are owned again".to_owned();
    let mut rows = vec![
        ("one more member joins", time(rebalance.joining_us), joined),
        ("it leaves again", time(rebalance.leaving_us), left),
    ];
    if let Some(pause) = rebalance.longest_pause_us {
        let before = rebalance.longest_pause_before_us.map(Micros);
        let before = or_blank(before.map(|it| format!("; {it} while nobody came or went")));
        let meaning = format!("without records of a partition that kept its owner{before}");
        rows.push(("longest pause", time(pause), meaning));
    }
    rows.push((
        "delivered twice",
        Thousands(rebalance.delivered_twice).to_string(),
        format!("of {} records", Thousands(rebalance.records)),
    ));
    let table = TableBuilder::new(&rows)
        .names("", 26, |(name, ..)| name)
        .right("", 11, |(_, figure, _)| figure)
        .left("", 0, |(.., meaning)| meaning);
    results.table(table);
}
