//! Describes rows in prose.

use std::fmt;

use corelog_protocol::Durability;
use corelog_testbed::quantity::{ByteSize, Thousands};

use crate::results::{Activity, Label, Latency, RateCeiling, Report, RowName, Throughput};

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

    fn lasting(mut self, measured_s: Option<f64>) -> Self {
        if let Some(seconds) = measured_s {
            self.detail += &format!("; for {seconds:.1} s");
        }
        self
    }

    /// Prefixes the title with the workload's name, unless that is `usual`.
    pub(super) fn of_workload(mut self, name: Option<&str>, usual: &str) -> Self {
        if let Some(name) = name.filter(|name| *name != usual) {
            let mut title = self.title.chars();
            let first = title.next().map(|letter| letter.to_ascii_lowercase());
            self.title = format!("{name}: {}{}", first.unwrap_or_default(), title.as_str());
        }
        self
    }
}

/// `waits`: producers wait for an acknowledgement.
pub(super) fn throughput(what: &RowName, waits: bool) -> Caption {
    let label = &what.label;
    let (caption, usual) = match label.activity {
        Activity::Burst { batch_bytes } | Activity::Sustained { batch_bytes } => {
            let batches = format!("batches of {}", ByteSize(batch_bytes));
            (produced(label, &batches, waits), "produce")
        }
        Activity::ManyClients { clients } => {
            let clients = format!(
                "{} with one record in flight",
                counted(clients as u64, "producer")
            );
            (produced(label, &clients, waits), "many-clients")
        }
        Activity::Acknowledged => (produced(label, "at the workload's rate", waits), ""),
        Activity::Consumed => (
            Caption::new("Read by the subscriptions", "all of them together", "read"),
            "",
        ),
        Activity::Group { members } => (
            Caption::new(
                &format!(
                    "Read as a consumer group of {}",
                    counted(members as u64, "member")
                ),
                "each member has its share of the partitions",
                "read by a consumer group",
            ),
            "rebalance",
        ),
        Activity::Beginning => (
            Caption::new(
                "Read from the beginning",
                "older records, which Corelog reads from the disk",
                "read, from the first record on",
            ),
            "consume",
        ),
        Activity::Tail => (
            Caption::new(
                "Read the newest records",
                "from the broker's memory",
                "read by consumers that keep up",
            ),
            "consume",
        ),
        Activity::CatchUp => (
            Caption::new(
                "Read old records",
                "while other consumers read the new ones",
                "read of old records, while others read the new ones",
            ),
            "",
        ),
        Activity::FanOut => (
            Caption::new(
                "Read by consumers that each want everything",
                "all of them together",
                "read by consumers that each want everything",
            ),
            "fan-out",
        ),
        Activity::Paced { .. }
        | Activity::Steady { .. }
        | Activity::Knee { .. }
        | Activity::Unknown => {
            return Caption::new(what, "", &format!("for “{what}”"));
        }
    };
    caption.of_workload(label.workload.as_deref(), usual)
}

/// `how`: how the records were sent.
fn produced(label: &Label, how: &str, waits: bool) -> Caption {
    let is_flushed = matches!(label.activity, Activity::Sustained { .. });
    match label.durability {
        _ if !waits => Caption::new(
            "Write without waiting for an answer",
            how,
            "sent without waiting for an answer",
        ),
        Some(Durability::Sync) => Caption::new(
            "Write, each record safe on the disk",
            format!("{how}, flushed before the answer"),
            "and every record is safe on the disk before its sender hears so",
        ),
        Some(Durability::Written) if is_flushed => Caption::new(
            "Write, flushed afterwards",
            format!("{how}; the time includes the flush"),
            "written and flushed",
        ),
        Some(Durability::Written) => Caption::new(
            "Write, not flushed",
            format!("{how}; survives the broker's death, not a power cut"),
            "written, and every record survives the broker's death",
        ),
        Some(Durability::Memory) | None => Caption::new(
            "Write into memory",
            format!("{how}; lost if the broker dies soon after"),
            "taken into the broker's memory",
        ),
    }
}

impl Throughput {
    pub(super) fn is_produced(&self) -> bool {
        matches!(
            self.what.label.activity,
            Activity::Burst { .. }
                | Activity::Sustained { .. }
                | Activity::ManyClients { .. }
                | Activity::Acknowledged
        )
    }

    pub(super) fn is_safe(&self) -> bool {
        self.is_produced() && self.what.label.durability == Some(Durability::Sync)
    }

    pub(super) fn words(&self, report: &Report) -> Caption {
        let mut workloads = report.workloads.iter();
        let whose = workloads.find(|it| Some(&it.name) == self.what.label.workload.as_ref());
        let settings = whose.map_or(&report.settings, |it| &it.settings);
        let mut words = throughput(&self.what, settings.acks != "0");
        if self.is_burst() {
            words.detail += "; a burst";
        }
        words.lasting(self.measured_s)
    }
}

/// The guarantee of an acknowledgement at this durability.
pub(super) fn promise(durability: Durability) -> &'static str {
    match durability {
        Durability::Sync => "Safe on the disk",
        Durability::Written => "Written, not flushed",
        Durability::Memory => "In the broker's memory",
    }
}

pub(super) fn latency(what: &RowName) -> Caption {
    let label = &what.label;
    let Some(durability) = label.durability else {
        return Caption::new(what, "", "");
    };
    let detail = match label.activity {
        Activity::Paced { rate: Some(rate) } | Activity::Steady { rate: Some(rate) } => {
            format!("{} records a second", Thousands(rate))
        }
        Activity::Paced { rate: None } => "one record at a time".to_owned(),
        Activity::Steady { rate: None } => "at half of the full speed".to_owned(),
        Activity::ManyClients { clients } => format!("{} in flight", Thousands(clients as u64)),
        Activity::Knee {
            p99_bound_us: Some(bound),
        } => format!(
            "the highest rate at which 99 of 100 records take no longer than {}",
            Time(bound)
        ),
        Activity::Acknowledged => "to the acknowledgement".to_owned(),
        Activity::Consumed => "to the consumer".to_owned(),
        _ => return Caption::new(what, "", ""),
    };
    Caption::new(promise(durability), detail, "").of_workload(label.workload.as_deref(), "")
}

impl Latency {
    pub(super) fn words(&self) -> Caption {
        latency(&self.what).lasting(self.measured_s)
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
