//! The page of one run.

use corelog_testbed::quantity::Thousands;

use super::curves::{Curve, Machine, curves};
use super::data::Data;
use super::escape::Escaped;
use super::time_line::{TimelineSeries, charts};
use super::words::{self, Caption, Time, counted};
use super::{bars, facts, folded, headline, section, whole};
use crate::results::{Group, Knee, Latency, Rebalance, Report, Throughput, Until};

pub(super) const HOW_TO_READ: &str = "Read it so: where a line crosses “1 in 100”, one record in 100 took longer than the \
     time on the left. A dashed line is the same way without a broker.";

pub(super) const PARTS: &str = "Megabytes a second, in parts that were measured one after the other. A dashed line is \
     what the figure is compared with.";

pub(crate) fn page(report: &Report) -> String {
    let figures = report.all_throughput();
    let courses: Vec<_> = figures.iter().map(|it| it.course(report)).collect();
    let parts = [
        facts::warnings([report]),
        facts::kind(report),
        headline::top(report),
        section(
            "How fast, and how fast it could be",
            &bars::about(&figures),
            &bars::table(report, &figures),
        ),
        latencies(report),
        section(
            "Second by second",
            PARTS,
            &charts(&courses, report.timeline_step_s),
        ),
        knees(&report.knees),
        report.group.as_ref().map(group).unwrap_or_default(),
        facts::remarks([(report, "")].into_iter()),
        about(report, "The machine and the load"),
    ];
    let title = format!("Load test: {}", headline::headline(report));
    whole(&title, &parts, &Data::of(report))
}

/// The run's setup and its text report.
pub(super) fn about(report: &Report, heading: &str) -> String {
    let text = format!("<pre>{}</pre>\n", Escaped(&report.to_text()));
    let text = folded("All figures as text", &text);
    format!(
        "\n<h2>{}</h2>\n{}{text}",
        Escaped(heading),
        facts::facts(report)
    )
}

/// Where a latency ends.
pub(super) fn until(until: Until) -> &'static str {
    match until {
        Until::Consumed => "a consumer has it",
        Until::Acknowledged => "its producer knows that it is stored",
    }
}

fn latencies(report: &Report) -> String {
    let are_tails_void = report.tails_are_void();
    let mut content = String::new();
    for ends in [Until::Consumed, Until::Acknowledged] {
        let figures = report.latency.iter().filter(|it| it.until == ends);
        let figures: Vec<_> = figures.map(|it| it.curve()).collect();
        if !figures.is_empty() {
            let until = until(ends);
            content += &format!("<h3>From the moment when a record was due until {until}</h3>\n");
            content += &curves(&figures, are_tails_void);
        }
    }
    let produced = report.throughput.iter();
    let produced: Vec<_> = produced.filter_map(|it| it.curve(report)).collect();
    if !produced.is_empty() {
        content += "<h3>Until a record is acknowledged, while producers send as fast as they can\
                    <small>Records wait in a row then: this is the price of speed, not the shortest way.</small></h3>\n";
        content += &curves(&produced, are_tails_void);
    }
    section("How long a record takes", HOW_TO_READ, &content)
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
        let words = self.words(report);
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
            flushed_s: &self.timeline_flushed_s,
            beside: self.ceiling.as_ref().map(|it| it.mb_per_s),
        }
    }
}

fn knees(knees: &[Knee]) -> String {
    let line = |knee: &Knee| {
        let Caption { title, detail, .. } = words::latency(&knee.title());
        let rate = match knee.highest_rate {
            Some(rate) => format!("{} records a second", Thousands(rate)),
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
        "How much it takes before records have to wait",
        "Records were sent when they were due, at ever higher rates.",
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
                "until all {} members had their share of the partitions",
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
            longest_pause_before_us.map(|it| format!("; {} while nobody came or went", Time(it)));
        let what = "without records, at most, for partitions that kept their owner";
        lines.push((
            Time(pause).to_string(),
            format!("{what}{}", before.unwrap_or_default()),
        ));
    }
    lines.push((
        counted(rebalance.delivered_twice, "record"),
        format!("of {} came twice", Thousands(rebalance.records)),
    ));
    let line = |(figure, what): &(String, String)| format!("<li><b>{figure}</b>{what}</li>\n");
    let lines: String = lines.iter().map(line).collect();
    section(
        "When one more consumer joins",
        &format!(
            "A group of {} reads {} records a second, which go on while it changes.",
            counted(group.members as u64, "consumer"),
            Thousands::of(rebalance.records_per_s)
        ),
        &format!("<ul class=\"tiles\">\n{lines}</ul>\n"),
    )
}
