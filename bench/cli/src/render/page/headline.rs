//! The top of the page: the main result, and whether the run is valid.

use corelog_protocol::Durability;
use corelog_testbed::quantity::{Rate, Thousands};

use super::escape::Escaped;
use super::words::{Time, beside, counted, is_beyond, promise, times};
use crate::render::text::short::limit_sentence;
use crate::results::Verdict;
use crate::results::{Latency, RateCeiling, Report, RowName, Throughput, Until};

/// Plain text, for the page's title as well.
pub(super) fn headline(report: &Report) -> String {
    let verdict = &report.verdict;
    if !report.is_good() {
        let lost = verdict.sent.saturating_sub(verdict.read_back);
        return match lost {
            0 if report.openmessaging.is_some() => "This run failed".to_owned(),
            0 => "This run failed: the broker does not keep what it is given".to_owned(),
            lost => format!(
                "This run failed: {} did not come back",
                counted(lost, "record")
            ),
        };
    }
    match (main_figure(report), main_latency(report)) {
        (Some(figure), _) => {
            let claim = figure.words(report).claim;
            let comma = if claim.starts_with("and ") { "," } else { "" };
            format!("{} MB/s{comma} {claim}", Rate(figure.mb_per_s))
        }
        (None, Some(latency)) => {
            let median = Time(latency.measured.p50_us);
            match latency.what.label.durability.map(promise) {
                Some(promise) => format!("{promise}: half of the records took less than {median}"),
                None => format!("Half of the records took less than {median}"),
            }
        }
        (None, None) => "Nothing was measured".to_owned(),
    }
}

/// The first produce row of the strongest durability, or else the first row.
pub(super) fn main_figure(report: &Report) -> Option<&Throughput> {
    let all = report.all_throughput().into_iter();
    all.min_by_key(|it| (!it.is_produced(), weakness(&it.what)))
}

/// A row of the strongest durability: a steady one if there is one, up to the consumer.
fn main_latency(report: &Report) -> Option<&Latency> {
    let rank = |it: &&Latency| {
        (
            weakness(&it.what),
            !report.is_steady(it),
            it.until != Until::Consumed,
        )
    };
    report.latency.iter().min_by_key(rank)
}

fn weakness(what: &RowName) -> u8 {
    match what.label.durability {
        Some(Durability::Sync) => 0,
        Some(Durability::Written) => 1,
        Some(Durability::Memory) | None => 2,
    }
}

/// The headline with its sentences, and a few results in large print.
pub(super) fn top(report: &Report) -> String {
    let is_good = report.is_good();
    let class = if is_good { "" } else { " class=\"bad\"" };
    let heading = Escaped(&headline(report)).to_string();
    let compared = main_figure(report).and_then(|it| it.ceiling.as_ref());
    let compared = compared.filter(|_| is_good).map(compared_with);
    let limit = limit_sentence(report).filter(|_| is_good);
    let limit = limit.map(|it| format!("{} ", Escaped(&it)));
    let lead = compared.unwrap_or_default() + &limit.unwrap_or_default() + &all_came_back(report);
    format!(
        "<h1{class}>{heading}</h1>\n<p class=\"lead\">{lead}</p>\n{}",
        match is_good {
            true => tiles(report),
            false => String::new(),
        }
    )
}

fn compared_with(ceiling: &RateCeiling) -> String {
    let beside = beside(&ceiling.name);
    let share = match is_beyond(ceiling) {
        false => format!("{:.0} % of", ceiling.share * 100.0),
        true => times(ceiling.share),
    };
    let what = match beside.is_machine {
        true => "what this machine does without a broker".to_owned(),
        false => format!("what {} reached", beside.long),
    };
    format!("That is {share} {}. ", Escaped(&what))
}

fn all_came_back(report: &Report) -> String {
    let group = report.group.as_ref().map(|it| &it.verdict);
    if let Some(fault) = report.openmessaging.as_ref().and_then(|it| it.fault()) {
        return format!("<strong class=\"bad\">✗ {}.</strong>", Escaped(&fault));
    }
    if report.is_good() && report.verdict.sent == 0 {
        return "No record was checked.".to_owned();
    }
    if report.is_good() {
        let Verdict {
            sent, duplicated, ..
        } = report.verdict;
        let twice = match duplicated {
            0 => String::new(),
            twice => format!(", {} more than once", counted(twice, "record")),
        };
        return format!(
            "<span class=\"good\">✓ All {} came back whole{twice}.</span>",
            counted(sent, "record")
        );
    }
    let faults = [
        ("Of", Some(&report.verdict)),
        ("Of the consumer group’s", group),
    ];
    let faults = faults.into_iter().filter_map(|(of, verdict)| {
        let verdict = verdict.filter(|it| !it.is_good())?;
        Some(format!(
            "{of} {} sent, {} acknowledged and {} came back whole; {} came out of order, {} with wrong bytes. ",
            counted(verdict.sent, "record"),
            match verdict.acknowledged {
                1 => "1 was".to_owned(),
                acknowledged => format!("{} were", Thousands(acknowledged)),
            },
            Thousands(verdict.read_back),
            Thousands(verdict.reordered),
            Thousands(verdict.damaged)
        ))
    });
    let faults: String = faults.collect();
    format!("<strong class=\"bad\">✗ {faults}The figures below are worth nothing.</strong>")
}

/// One result of each kind, if there are several kinds.
fn tiles(report: &Report) -> String {
    let written = main_figure(report).filter(|it| it.is_produced());
    let written = written.map(|it| {
        let how = if it.is_safe() {
            "written, safe on the disk"
        } else {
            "written"
        };
        (format!("{} MB/s", Rate(it.mb_per_s)), how.to_owned())
    });
    let latency = main_latency(report);
    let latency = latency.map(|it| (Time(it.measured.p50_us).to_string(), waited(report, it)));
    let read = report.throughput.iter().find(|it| !it.is_produced());
    let read = read.map(|it| {
        let how = it.words(report).claim;
        (format!("{} MB/s", Rate(it.mb_per_s)), how)
    });
    let tiles: Vec<_> = [written, latency, read].into_iter().flatten().collect();
    if tiles.len() < 2 {
        return String::new();
    }
    let tile = |(figure, about): &(String, String)| {
        format!("<li><b>{}</b>{}</li>\n", Escaped(figure), Escaped(about))
    };
    let tiles: String = tiles.iter().map(tile).collect();
    format!("<ul class=\"tiles\">\n{tiles}</ul>\n")
}

/// Describes the median latency, and the p99 if it is reliable.
fn waited(report: &Report, latency: &Latency) -> String {
    let until = super::run::until(latency.until);
    match latency.measured.count >= 100 && !report.tails_are_void() {
        true => format!(
            "until {until}, for half of the records; 1 in 100 took longer than {}",
            Time(latency.measured.p99_us)
        ),
        false => format!("until {until}, for half of the records"),
    }
}
