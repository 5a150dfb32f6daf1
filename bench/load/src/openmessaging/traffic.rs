//! The counts and histograms that a run's clients return. Part of the JSON report.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use corelog_testbed::latency::Latencies;
use serde::{Deserialize, Serialize};

/// What clients counted and timed. That of threads and of shares adds up.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    /// The counts include the warm-up.
    pub sent: u64,
    pub acknowledged: u64,
    /// By all subscriptions.
    pub received: u64,
    /// Received with bytes that were never sent.
    pub damaged: u64,
    /// Wrapping sums of a hash of each record: of all that were sent, and of all that each
    /// subscription number received.
    pub sent_checksum: u32,
    pub received_checksums: Vec<u32>,
    /// How long after the start time the last producer began.
    pub late_us: u64,
    pub warm_up: Arrivals,
    pub intervals: Vec<Interval>,
    /// The offsets that were received intact.
    pub read: Vec<ReadRange>,
}

/// Records that were acknowledged and consumed within some time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Arrivals {
    pub acknowledged: u64,
    pub consumed: u64,
}

/// One `Load::interval` after the warm-up. Latencies count from a record's due time. The last
/// interval also has the latencies, but not the counts, of what arrived after the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interval {
    #[serde(flatten)]
    pub arrivals: Arrivals,
    pub until_sent: EncodedLatencies,
    pub until_acknowledged: EncodedLatencies,
    pub until_consumed: EncodedLatencies,
    /// These two count from when a record was given to the client.
    pub sent_to_acknowledged: EncodedLatencies,
    pub sent_to_consumed: EncodedLatencies,
}

/// An HdrHistogram of nanoseconds, in a hundredth of the memory; in JSON as Base64.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EncodedLatencies(Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReadRange {
    pub subscription: usize,
    pub topic: usize,
    pub partition: i32,
    pub start: u64,
    pub end: u64,
}

impl Traffic {
    pub fn add(&mut self, other: Self) {
        self.sent += other.sent;
        self.acknowledged += other.acknowledged;
        self.received += other.received;
        self.damaged += other.damaged;
        self.sent_checksum = self.sent_checksum.wrapping_add(other.sent_checksum);
        for (index, sum) in other.received_checksums.into_iter().enumerate() {
            match self.received_checksums.get_mut(index) {
                Some(own) => *own = own.wrapping_add(sum),
                None => self.received_checksums.push(sum),
            }
        }
        self.late_us = self.late_us.max(other.late_us);
        self.warm_up.add(other.warm_up);
        for (index, interval) in other.intervals.into_iter().enumerate() {
            match self.intervals.get_mut(index) {
                Some(own) => *own = Interval::sum([&*own, &interval].into_iter()),
                None => self.intervals.push(interval),
            }
        }
        self.read.extend(other.read);
    }
}

impl Arrivals {
    fn add(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.consumed += other.consumed;
    }
}

impl Interval {
    pub fn sum<'a>(intervals: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let mut arrivals = Arrivals::default();
        intervals.clone().for_each(|it| arrivals.add(it.arrivals));
        let sum = |pick: fn(&Self) -> &EncodedLatencies| {
            EncodedLatencies::new(&EncodedLatencies::sum(intervals.clone().map(pick)))
        };
        Self {
            arrivals,
            until_sent: sum(|it| &it.until_sent),
            until_acknowledged: sum(|it| &it.until_acknowledged),
            until_consumed: sum(|it| &it.until_consumed),
            sent_to_acknowledged: sum(|it| &it.sent_to_acknowledged),
            sent_to_consumed: sum(|it| &it.sent_to_consumed),
        }
    }
}

impl EncodedLatencies {
    pub fn new(latencies: &Latencies) -> Self {
        Self(latencies.encode())
    }

    pub fn decode(&self) -> Latencies {
        Latencies::decode(&self.0).expect("the bytes were encoded here, or checked when read")
    }

    pub fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Latencies {
        let mut sum = Latencies::new();
        all.for_each(|it| sum.merge(&it.decode()));
        sum
    }
}

impl TryFrom<String> for EncodedLatencies {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = BASE64_STANDARD.decode(text).ok();
        let bytes = bytes.filter(|it| Latencies::decode(it).is_some());
        bytes.map(Self).ok_or("a histogram is damaged")
    }
}

impl From<EncodedLatencies> for String {
    fn from(latencies: EncodedLatencies) -> Self {
        BASE64_STANDARD.encode(latencies.0)
    }
}
