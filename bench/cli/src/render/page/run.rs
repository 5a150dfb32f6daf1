//! The page of one run.

use corelog_testbed::quantity::Thousands;

use super::curves::{Curve, Machine, curves};
use super::data::Data;
use super::escape::Escaped;
use super::time_line::{TimelineSeries, charts};
use super::words::{self, Caption, Time, counted};
use super::{bars, facts, headline, latency_over_time, section, whole};
use crate::results::{Group, Knee, Latency, Rebalance, Report, Throughput, Until};

pub(super) const HOW_TO_READ: &str = "By percentile, from when a record was due: publish latency ends at the \
     acknowledgement, end-to-end latency at the consumer. A dashed line, if any, is the same path without a broker.";

pub(super) const PARTS: &str =
    "In MB/s; slices and rounds follow each other. A dashed line, if any, is the ceiling.";

pub(crate) fn page(report: &Report) -> String {
    let figures = report.all_throughput();
    let courses: Vec<_> = figures.iter().map(|it| it.course(report)).collect();
    let parts = [
        facts::warnings([report]),
        facts::kind(report),
        headline::top(report),
        section(
            "Throughput",
            &bars::about(&figures),
            &bars::table(report, &figures),
        ),
        latencies(report),
        latency_over_time::section(&[("", vec![report])]),
        section("Throughput over time", PARTS, &charts(&courses)),
        knees(&report.knees),
        report.group.as_ref().map(group).unwrap_or_default(),
        facts::remarks([(report, "")].into_iter()),
        facts::setup(report, ""),
        facts::as_text(&report.to_text()),
    ];
    whole(
        &report.outcome(),
        &headline::headline(report),
        &parts,
        &Data::of(&report.json()),
    )
}

fn latencies(report: &Report) -> String {
    let are_tails_void = report.tails_are_void();
    let mut content = String::new();
    for ends in [Until::Consumed, Until::Acknowledged] {
        let figures = report.latency.iter().filter(|it| it.until == ends);
        let figures: Vec<_> = figures.map(|it| it.curve()).collect();
        if !figures.is_empty() {
            content += &format!("<h3>{}</h3>\n", words::latency_kind(ends));
            content += &curves(&figures, are_tails_void);
        }
    }
    let produced = report.throughput.iter();
    let produced: Vec<_> = produced.filter_map(|it| it.curve(report)).collect();
    if !produced.is_empty() {
        content += "<h3>Publish latency at full speed<small>It includes the wait in the producer's buffer.</small></h3>\n";
        content += &curves(&produced, are_tails_void);
    }
    section("Latency", HOW_TO_READ, &content)
}

impl Latency {
    pub(super) fn curve(&self) -> Curve<'_> {
        let words = self.words();
        Curve {
            title: words.title,
            detail: words.detail,
            measured: self.measured,
            distribution: &self.distribution,
            machine: self.ceiling.as_ref().map(|it| Machine {
                p50_us: it.p50_us,
                distribution: &it.distribution,
            }),
        }
    }
}

impl Throughput {
    /// The ack latency curve, if there were acknowledgements.
    pub(super) fn curve(&self, report: &Report) -> Option<Curve<'_>> {
        let words = self.words(report).of_acknowledgements();
        Some(Curve {
            title: words.title,
            detail: words.detail,
            measured: self.acknowledged_after.filter(|it| it.count > 0)?,
            distribution: &self.acknowledgements,
            machine: None,
        })
    }

    pub(super) fn course(&self, report: &Report) -> TimelineSeries<'_> {
        let words = self.words(report);
        TimelineSeries {
            title: words.title,
            detail: words.detail,
            timeline: &self.timeline_mb_per_s,
            step_s: report.timeline_step_s,
            flushed_s: &self.timeline_flushed_s,
            beside: self.ceiling.as_ref().map(|it| it.mb_per_s),
        }
    }
}

fn knees(knees: &[Knee]) -> String {
    let line = |knee: &Knee| {
        let Caption { title, detail } = words::throughput(&knee.title());
        let rate = match knee.highest_rate {
            Some(rate) => format!("{} records/s", Thousands(rate)),
            None => "None of the rates that were tried".to_owned(),
        };
        let (title, detail) = (Escaped(&title), Escaped(&detail));
        format!(
            "<tr><th scope=\"row\">{title}<small>{detail}</small></th><td class=\"n\"><b>{rate}</b></td></tr>\n"
        )
    };
    let lines: String = knees.iter().map(line).collect();
    let content = match lines.is_empty() {
        true => lines,
        false => format!("<table>\n{lines}</table>\n"),
    };
    section(
        "Highest rate within a p99 bound",
        "An open-loop load at rising rates.",
        &content,
    )
}

/// The section on rebalance cost.
fn group(group: &Group) -> String {
    let Some(rebalance) = &group.rebalance else {
        return String::new();
    };
    let Rebalance {
        joining_us,
        leaving_us,
        longest_pause_us,
        longest_pause_before_us,
        ..
    } = *rebalance;
    let mut lines = vec![
        (
            Time(joining_us).to_string(),
            format!(
                "until all {} members had their assignments",
                group.members + 1
            ),
        ),
        (
            Time(leaving_us).to_string(),
            "until the others had taken over, when it left again".to_owned(),
        ),
    ];
    if let Some(pause) = longest_pause_us {
        let before =
            longest_pause_before_us.map(|it| format!("; {} before the rebalance", Time(it)));
        let what = "without records, at most, for partitions that kept their owner";
        lines.push((
            Time(pause).to_string(),
            format!("{what}{}", before.unwrap_or_default()),
        ));
    }
    lines.push((
        counted(rebalance.delivered_twice, "record"),
        format!("of {} were delivered twice", Thousands(rebalance.records)),
    ));
    let line = |(figure, what): &(String, String)| format!("<li><b>{figure}</b>{what}</li>\n");
    let lines: String = lines.iter().map(line).collect();
    section(
        "Rebalance",
        &format!(
            "A group of {} reads {} records/s, while one more joins and leaves.",
            counted(group.members as u64, "consumer"),
            Thousands::of(rebalance.records_per_s)
        ),
        &format!("<ul class=\"tiles\">\n{lines}</ul>\n"),
    )
}
