//! Describes the report's rows in the terms of Kafka and the OpenMessaging Benchmark. A row names
//! its `durability` setting but claims no guarantee, because a load test kills no broker.

use std::fmt::{self, Display};

use corelog_testbed::latency::Micros;
use corelog_testbed::quantity::{ByteSize, Thousands};

use crate::results::{Activity, Latency, Report, RowName, Throughput, Until};

/// A result in words.
pub(super) struct Caption {
    pub(super) title: String,
    /// In small print below the title.
    pub(super) detail: String,
}

impl Caption {
    /// The detail begins with the row's workload and durability.
    fn new(title: &str, what: &RowName, detail: &str) -> Self {
        let caption = Self {
            title: title.to_owned(),
            detail: what.label.workload.clone().unwrap_or_default(),
        };
        let durability = what.label.durability.map(|it| format!("durability {it}"));
        caption.and(&durability.unwrap_or_default()).and(detail)
    }

    fn and(mut self, detail: &str) -> Self {
        if !self.detail.is_empty() && !detail.is_empty() {
            self.detail += "; ";
        }
        self.detail += detail;
        self
    }

    fn lasting(self, measured_s: Option<f64>) -> Self {
        self.and(
            &measured_s
                .map(|it| format!("for {it:.1} s"))
                .unwrap_or_default(),
        )
    }

    /// `name` is empty on the page of a single run.
    pub(super) fn of_run(mut self, name: &str) -> Self {
        if !name.is_empty() {
            self.title += &format!(" of {name}");
        }
        self
    }

    pub(super) fn of_records(self, count: u64) -> Self {
        self.and(&counted(Thousands(count), "record"))
    }

    /// Turns the caption of a throughput into that of its acknowledgements.
    pub(super) fn of_acknowledgements(self) -> Self {
        Self {
            title: "Publish latency at full speed".to_owned(),
            ..self.and("with the wait in the producer's buffer")
        }
    }
}

impl Display for Caption {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.detail.is_empty() { "" } else { ": " };
        write!(out, "{}{colon}{}", self.title, self.detail)
    }
}

pub(super) fn throughput(what: &RowName) -> Caption {
    let produced = |detail: &str| Caption::new("Producer throughput", what, detail);
    let consumed = |detail: &str| Caption::new("Consumer throughput", what, detail);
    match what.label.activity {
        Activity::Burst { batch_bytes } => {
            produced(&format!("batches of {}; a burst", ByteSize(batch_bytes)))
        }
        Activity::Sustained { batch_bytes } => {
            produced(&format!("batches of {}; sustained", ByteSize(batch_bytes)))
        }
        Activity::ManyClients { clients } => produced(&in_flight(clients)),
        Activity::Acknowledged => produced(""),
        Activity::Consumed => consumed("sum of all subscriptions"),
        Activity::Group { members } => {
            consumed(&format!("a group of {}", counted(members, "member")))
        }
        Activity::Beginning => consumed("from the beginning"),
        Activity::Tail => consumed("from the tail"),
        Activity::CatchUp => consumed("catch-up reads beside tailing consumers"),
        Activity::FanOut => consumed("sum of consumers that each read all records"),
        Activity::Knee { p99_bound_us } => {
            let bound = p99_bound_us.map(|it| format!("p99 within {}", Micros(it)));
            Caption::new("Highest rate", what, &bound.unwrap_or_default())
        }
        Activity::Paced { .. } | Activity::Steady { .. } | Activity::Unknown => {
            Caption::new("Throughput", what, "")
        }
    }
}

fn in_flight(clients: usize) -> String {
    format!("{} with one record in flight", counted(clients, "producer"))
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

    /// Whether producers sent it with `acks=0`, and so waited for no durability.
    pub(super) fn is_unacknowledged(&self, report: &Report) -> bool {
        let mut workloads = report.workloads.iter();
        let whose = workloads.find(|it| Some(&it.name) == self.what.label.workload.as_ref());
        self.is_produced() && whose.map_or(&report.settings, |it| &it.settings).acks == "0"
    }

    pub(super) fn words(&self, report: &Report) -> Caption {
        let acks = if self.is_unacknowledged(report) {
            "acks=0"
        } else {
            ""
        };
        throughput(&self.what).and(acks).lasting(self.measured_s)
    }
}

pub(super) fn latency_kind(until: Until) -> &'static str {
    match until {
        Until::Consumed => "End-to-end latency",
        Until::Acknowledged => "Publish latency",
    }
}

pub(super) fn latency(what: &RowName, until: Until) -> Caption {
    let detail = match what.label.activity {
        Activity::Paced { rate: Some(rate) } | Activity::Steady { rate: Some(rate) } => {
            format!("target rate {} records/s", Thousands(rate))
        }
        Activity::Paced { rate: None } => "one record at a time".to_owned(),
        Activity::Steady { rate: None } => "target rate half of the throughput".to_owned(),
        Activity::ManyClients { clients } => in_flight(clients),
        _ => String::new(),
    };
    Caption::new(latency_kind(until), what, &detail)
}

impl Latency {
    pub(super) fn words_with_count(&self) -> Caption {
        let words = latency(&self.what, self.until).lasting(self.measured_s);
        words.of_records(self.measured.count)
    }
}

/// What a result is compared with.
pub(super) struct Baseline<'a> {
    pub(super) meaning: &'a str,
    /// Whether the baseline is a machine ceiling, measured without a broker.
    pub(super) is_machine: bool,
}

pub(super) fn baseline(name: &str) -> Baseline<'_> {
    let (meaning, is_machine) = match name {
        "bare loop" => ("the same writes without a broker", true),
        "loopback stream" => ("a bare stream over the loopback network", true),
        "loopback echo" => ("an echo over as many connections", true),
        "direct read, send" => ("a bare read from the disk, sent on", true),
        "direct sequential read" => ("a bare read from the disk", true),
        "one partition" => ("the same load on one partition", false),
        "plain consumer" => ("a consumer without a group", false),
        "plain consumers" => ("consumers without a group", false),
        other => (other, false),
    };
    Baseline {
        meaning,
        is_machine,
    }
}

pub(super) fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

/// `2.3 ×`, with more digits where they matter.
pub(super) fn times(ratio: f64) -> String {
    match ratio {
        ratio if ratio < 1.195 => format!("{ratio:.2} ×"),
        ratio if ratio < 9.95 => format!("{ratio:.1} ×"),
        ratio => format!("{} ×", Thousands::of(ratio)),
    }
}

/// `1 record`, `2 records`.
pub(super) fn counted(count: impl Display, noun: &str) -> String {
    let plural = if count.to_string() == "1" { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Brackets an unreliable value.
pub(super) fn bracketed(figure: impl Display, is_void: bool) -> String {
    match is_void {
        true => format!("({figure})"),
        false => figure.to_string(),
    }
}
