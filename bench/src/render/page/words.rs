//! Turns result names into prose.
//!
//! Reports of all versions name results like `produce, sync, 1 MiB`, with a workload's name in
//! place of `produce`. Unrecognized names are shown unchanged.

use std::fmt;

use corelog_testbed::quantity::{ByteSize, Thousands};

use crate::results::{Latency, RateCeiling, Report, Throughput};

/// A result in words.
pub(super) struct Caption {
    pub(super) title: String,
    /// In small print below the title.
    pub(super) detail: String,
    /// The text after the MB/s value in a headline.
    pub(super) claim: String,
}

impl Caption {
    fn new(title: &str, detail: impl Into<String>, claim: &str) -> Self {
        Self {
            title: title.to_owned(),
            detail: detail.into(),
            claim: claim.to_owned(),
        }
    }

    /// Prefixes the title with the workload's name, unless that is `usual`.
    pub(super) fn of_workload(mut self, name: &str, usual: &str) -> Self {
        if !name.is_empty() && name != usual {
            let mut title = self.title.chars();
            let first = title.next().map(|letter| letter.to_ascii_lowercase());
            self.title = format!("{name}: {}{}", first.unwrap_or_default(), title.as_str());
        }
        self
    }
}

/// `waits`: producers wait for an acknowledgement.
pub(super) fn throughput(what: &str, waits: bool) -> Caption {
    if let Some((name, durability, batch)) = produced(what) {
        let batches = format!("batches of {batch}");
        let words = match durability {
            _ if !waits => Caption::new(
                "Write without waiting for an answer",
                batches,
                "sent without waiting for an answer",
            ),
            "sync" => Caption::new(
                "Write, each record safe on the disk",
                format!("{batches}, flushed before the answer"),
                "and every record is safe on the disk before its sender hears so",
            ),
            "written" if name.ends_with("sustained") => Caption::new(
                "Write, flushed afterwards",
                format!("{batches}; the time includes the flush"),
                "written and flushed",
            ),
            "written" => Caption::new(
                "Write, not flushed",
                format!("{batches}; survives the broker's death, not a power cut"),
                "written, and every record survives the broker's death",
            ),
            _ => Caption::new(
                "Write into memory",
                format!("{batches}; lost if the broker dies soon after"),
                "taken into the broker's memory",
            ),
        };
        return words.of_workload(name, "produce");
    }
    if let Some(group) = what.strip_suffix(", from the beginning") {
        let (name, members) = group.rsplit_once(", ").unwrap_or(("", group));
        let title = format!("Read as a consumer group of {members}");
        let detail = "each member has its share of the partitions";
        return Caption::new(&title, detail, "read by a consumer group").of_workload(name, "");
    }
    if let Some(name) = what.strip_suffix(" from the beginning") {
        return Caption::new(
            "Read from the beginning",
            "older records, which Corelog reads from the disk",
            "read, from the first record on",
        )
        .of_workload(name, "consume");
    }
    if let Some(name) = what.strip_suffix(" from the tail") {
        return Caption::new(
            "Read the newest records",
            "from the broker's memory",
            "read by consumers that keep up",
        )
        .of_workload(name, "consume");
    }
    if let Some(name) = what.strip_suffix(", catching up") {
        let name = name.rsplit_once(", ").map_or(name, |(name, _)| name);
        return Caption::new(
            "Read old records",
            "while other consumers read the new ones",
            "read of old records, while others read the new ones",
        )
        .of_workload(name, "");
    }
    match what.rsplit_once(", ") {
        Some((name, "sync" | "written" | "memory")) => Caption::new(
            "Read by consumers that each want everything",
            "all of them together",
            "read by consumers that each want everything",
        )
        .of_workload(name, "fan-out"),
        _ => Caption::new(what, "", &format!("for “{what}”")),
    }
}

/// `produce, sync, 1 MiB`: the workload's name, the durability, and the batches' size.
fn produced(what: &str) -> Option<(&str, &str, &str)> {
    let (rest, batch) = what.rsplit_once(", ")?;
    let (name, durability) = rest.rsplit_once(", ")?;
    let is_one = matches!(durability, "sync" | "written" | "memory");
    (is_one && batch.parse::<ByteSize>().is_ok()).then_some((name, durability, batch))
}

impl Throughput {
    pub(super) fn is_produced(&self) -> bool {
        produced(&self.what).is_some()
    }

    pub(super) fn is_safe(&self) -> bool {
        produced(&self.what).is_some_and(|(_, durability, _)| durability == "sync")
    }

    pub(super) fn words(&self, report: &Report) -> Caption {
        let workloads = report.workloads.iter();
        let whose = workloads.filter(|it| self.what.starts_with(&it.name));
        let whose = whose.max_by_key(|it| it.name.len());
        let settings = whose.map_or(&report.settings, |it| &it.settings);
        let mut words = throughput(&self.what, settings.acks != "0");
        if self.is_burst() {
            words.detail += "; a burst";
        }
        words
    }
}

/// The guarantee of an acknowledgement at this durability.
fn promise(durability: &str) -> Option<&'static str> {
    match durability {
        "sync" => Some("Safe on the disk"),
        "written" => Some("Written, not flushed"),
        "memory" => Some("In the broker's memory"),
        _ => None,
    }
}

/// `sync, one at a time`, with a workload's name before it.
pub(super) fn latency(what: &str) -> Caption {
    let Some((rest, pace)) = what.rsplit_once(", ") else {
        return Caption::new(what, "", "");
    };
    let (name, durability) = rest.rsplit_once(", ").unwrap_or(("", rest));
    let Some(title) = promise(durability) else {
        return Caption::new(what, "", "");
    };
    let rate = pace
        .strip_suffix(" records/s")
        .and_then(|it| it.parse().ok());
    let pace = match rate {
        Some(rate) => format!("{} records a second", Thousands(rate)),
        None => pace.replace("one at", "one record at"),
    };
    Caption::new(title, pace, "").of_workload(name, "")
}

/// `sync, p99 within 10.0 ms`: the highest rate at which that is so.
pub(super) fn knee(what: &str) -> Caption {
    let (what, bound) = what
        .split_once(", p99 within ")
        .unwrap_or((what, "the bound"));
    let (name, durability) = what.rsplit_once(", ").unwrap_or(("", what));
    let title = promise(durability).unwrap_or(durability);
    let detail = format!("the highest rate at which 99 of 100 records take no longer than {bound}");
    Caption::new(title, detail, "").of_workload(name, "")
}

impl Latency {
    pub(super) fn words(&self) -> Caption {
        latency(&self.what)
    }
}

/// What a result is compared with.
pub(super) struct Baseline<'a> {
    /// The name used after a ratio such as `1.7 ×`.
    short: &'a str,
    pub(super) long: &'a str,
    /// Whether the baseline is a machine ceiling, measured without a broker.
    pub(super) is_machine: bool,
}

pub(super) fn beside(name: &str) -> Baseline<'_> {
    let (short, long, is_machine) = match name {
        "bare loop" => ("the bare loop", "the same writes without a broker", true),
        "loopback stream" => (
            "the bare stream",
            "a bare stream over the loopback network",
            true,
        ),
        "loopback echo" => ("the bare echo", "an echo over as many connections", true),
        "direct read, send" => ("the bare read", "a bare read from the disk, sent on", true),
        "direct sequential read" => ("the bare read", "a bare read from the disk", true),
        "round trip" => (name, "a bare round trip over the loopback network", true),
        "round trip + write" => (name, "a bare round trip and a write", true),
        "round trip + synced write" => (name, "a bare round trip, a write and a flush", true),
        "one partition" => (name, "the same load on one partition", false),
        "plain consumer" => ("a plain consumer", "a consumer without a group", false),
        "plain consumers" => (name, "consumers without a group", false),
        other => (other, other, false),
    };
    Baseline {
        short,
        long,
        is_machine,
    }
}

/// Formats a share as `88 %`, or above 100 % as `1.7 × the bare loop`.
pub(super) fn share(ceiling: &RateCeiling) -> String {
    match is_beyond(ceiling) {
        false => format!("{:.0} %", ceiling.share * 100.0),
        true => format!("{} {}", times(ceiling.share), beside(&ceiling.name).short),
    }
}

/// More than 100 %, as it is rounded.
pub(super) fn is_beyond(ceiling: &RateCeiling) -> bool {
    ceiling.share >= 1.005
}

/// `2.3 ×`, with more digits where they matter.
pub(super) fn times(ratio: f64) -> String {
    match ratio {
        ratio if ratio < 1.195 => format!("{ratio:.2} ×"),
        ratio if ratio < 9.95 => format!("{ratio:.1} ×"),
        ratio => format!("{} ×", Thousands::of(ratio)),
    }
}

/// Shows microseconds as people say them, in two digits or three.
pub(super) struct Time(pub(super) f64);

impl fmt::Display for Time {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            us if us < 9.95 => write!(out, "{us:.1} µs"),
            us if us < 999.5 => write!(out, "{us:.0} µs"),
            us if us < 9_950.0 => write!(out, "{:.1} ms", us / 1e3),
            us if us < 999_500.0 => write!(out, "{:.0} ms", us / 1e3),
            us => write!(out, "{:.1} s", us / 1e6),
        }
    }
}

/// `1 record`, `1,234 records`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", Thousands(count))
}
