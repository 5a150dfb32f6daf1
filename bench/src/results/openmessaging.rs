//! The results of a workload file of the OpenMessaging Benchmark, for one share or for all.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use corelog_protocol::Durability;
use corelog_testbed::latency::{Latencies, Micros};
use corelog_testbed::quantity::Thousands;
use serde::{Deserialize, Serialize};

use super::timeline::Timeline;
use super::{Activity, Latency, Recording, Report, RowName, Throughput, Until, Verdict};
use crate::plan::openmessaging::{Load, Share};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) load: Load,
    #[serde(with = "super::durability_name")]
    pub(crate) durability: Option<Durability>,
    pub(crate) batch_bytes: usize,
    pub(crate) linger_ms: u32,
    /// `None` if these are the results of all shares.
    pub(crate) share: Option<Share>,
    /// The same in all shares of one run.
    pub(crate) run_id: String,
    /// After the warm-up.
    pub(crate) measured_ms: u64,
    #[serde(flatten)]
    pub(crate) traffic: Traffic,
    /// The sum of the partitions' end offsets. Share 1 asks for it, and knows the next three.
    pub(crate) appended: Option<u64>,
    pub(crate) backlog: Option<Backlog>,
    /// Records a second, if the rate was searched for.
    pub(crate) highest_rate: Option<u64>,
    /// The search had not met a limit at the end.
    pub(crate) was_rate_rising: bool,
    /// `None` with a single share.
    pub(crate) clocks: Option<Clocks>,
    /// False after an interrupt or a failure.
    pub(crate) is_complete: bool,
    pub(crate) failure: Option<String>,
}

/// What clients counted and timed. That of threads and of shares adds up.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Traffic {
    /// The counts include the warm-up.
    pub(crate) sent: u64,
    pub(crate) acknowledged: u64,
    /// By all subscriptions.
    pub(crate) received: u64,
    /// Received with bytes that were never sent.
    pub(crate) damaged: u64,
    /// Wrapping sums of a hash of each record: of all that were sent, and of all that each
    /// subscription number received.
    pub(crate) sent_checksum: u32,
    pub(crate) received_checksums: Vec<u32>,
    /// How long after the start time the last producer began.
    pub(crate) late_us: u64,
    pub(crate) warm_up: Arrivals,
    pub(crate) intervals: Vec<Interval>,
    /// The offsets that were received intact.
    pub(crate) read: Vec<ReadRange>,
}

/// Records that were acknowledged and consumed within some time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Arrivals {
    pub(crate) acknowledged: u64,
    pub(crate) consumed: u64,
}

/// One [`Load::interval`] after the warm-up. Latencies count from a record's due time. The last
/// interval also has the latencies, but not the counts, of what arrived after the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Interval {
    #[serde(flatten)]
    pub(crate) arrivals: Arrivals,
    pub(crate) until_sent: EncodedLatencies,
    pub(crate) until_acknowledged: EncodedLatencies,
    pub(crate) until_consumed: EncodedLatencies,
    /// These two count from when a record was given to the client.
    pub(crate) sent_to_acknowledged: EncodedLatencies,
    pub(crate) sent_to_consumed: EncodedLatencies,
}

/// An HdrHistogram of nanoseconds, in a hundredth of the memory; in JSON as Base64.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct EncodedLatencies(Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ReadRange {
    pub(crate) subscription: usize,
    pub(crate) topic: usize,
    pub(crate) partition: i32,
    pub(crate) start: u64,
    pub(crate) end: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub(crate) built_in_s: f64,
    /// `None` if the run ended before.
    pub(crate) drained_in_s: Option<f64>,
}

/// Bounds of the largest difference between two shares' clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clocks {
    pub(crate) at_least_us: u64,
    pub(crate) at_most_us: u64,
}

impl Results {
    pub(crate) fn measured(&self) -> Duration {
        Duration::from_millis(self.measured_ms)
    }

    /// `None` for a share or an incomplete run, in which nobody must have read everything.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        let traffic = &self.traffic;
        let appended = self
            .appended
            .filter(|_| self.share.is_none() && self.is_complete)?;
        let read = traffic.read_by_subscription();
        let subscriptions = 0..self.load.subscriptions_per_topic;
        let least = subscriptions
            .map(|it| read.get(&it).copied().unwrap_or(0))
            .min()?;
        let appended_twice = appended.saturating_sub(traffic.acknowledged);
        let distinct = traffic.damaged + read.values().sum::<u64>();
        Some(Verdict {
            sent: traffic.sent,
            acknowledged: traffic.acknowledged,
            read_back: least.saturating_sub(appended_twice),
            duplicated: appended_twice + traffic.received.saturating_sub(distinct),
            reordered: 0,
            damaged: traffic.damaged,
        })
    }

    /// Why the figures are not valid, if they are not.
    pub(crate) fn fault(&self) -> Option<String> {
        let (acknowledged, damaged) = (self.traffic.acknowledged, self.traffic.damaged);
        if self.failure.is_some() {
            return self.failure.clone();
        }
        if damaged > 0 {
            return Some(format!(
                "{} records came with bytes that were never sent",
                Thousands(damaged)
            ));
        }
        if let Some(appended) = self.appended.filter(|it| *it < acknowledged) {
            let (acknowledged, appended) = (Thousands(acknowledged), Thousands(appended));
            return Some(format!(
                "{acknowledged} records were acknowledged, but the partitions have {appended}"
            ));
        }
        let verdict = self.verdict()?;
        if verdict.is_good() {
            // Duplicates change the sums.
            let mut sums = self.traffic.received_checksums.iter();
            let differs =
                verdict.duplicated == 0 && sums.any(|it| *it != self.traffic.sent_checksum);
            return differs.then(|| "records were lost, and as many others came twice".to_owned());
        }
        let (read, sent) = (Thousands(verdict.read_back), Thousands(verdict.sent));
        Some(format!(
            "a subscription received only {read} of {sent} records"
        ))
    }

    /// Records that were due and never sent; known only for a complete run at a fixed rate.
    fn unsent(&self) -> u64 {
        let millis = u128::from(self.load.warm_up_ms + self.measured_ms);
        let rate = self
            .load
            .rate
            .filter(|_| self.share.is_none() && self.is_complete);
        let due = u128::from(rate.unwrap_or(0)) * millis / 1000;
        u64::try_from(due)
            .unwrap_or(u64::MAX)
            .saturating_sub(self.traffic.sent)
    }

    pub(super) fn remarks(&self) -> Vec<String> {
        let unsent = Some(self.unsent()).filter(|it| *it > 0).map(|it| {
            format!(
                "The rate was not held: {} records were due and never sent. Latencies from the due \
                 time lack them, and would grow in a longer run.",
                Thousands(it)
            )
        });
        let rising = self.was_rate_rising.then(|| {
            "The rate was still rising at the end: a longer run may find a higher one.".to_owned()
        });
        let clocks = self.clocks.map(|it| {
            format!(
                "The shares' clocks differ by {} at most, and latencies to a consumer may be off by as much.",
                Micros(it.at_most_us as f64)
            )
        });
        [unsent, rising, clocks].into_iter().flatten().collect()
    }

    /// The length of some intervals, of which the last may be cut short.
    pub(crate) fn seconds_of(&self, first: usize, count: usize) -> f64 {
        let interval = self.load.interval().as_secs_f64();
        let left = self.measured().as_secs_f64() - first as f64 * interval;
        left.min(count as f64 * interval).max(1e-3)
    }

    pub(crate) fn records_per_s(&self, count: fn(&Arrivals) -> u64) -> f64 {
        let counts = self.traffic.intervals.iter().map(|it| count(&it.arrivals));
        counts.sum::<u64>() as f64 / self.measured().as_secs_f64().max(1e-3)
    }

    pub(crate) fn mb_per_s(&self, records_per_s: f64) -> f64 {
        records_per_s * self.load.message_bytes as f64 / 1e6
    }
}

impl Report {
    /// Replaces the rows with those of `results`, so that pages and comparisons show them.
    pub(crate) fn with_openmessaging(mut self, results: Results) -> Self {
        type Count = fn(&Arrivals) -> u64;
        type Pick = fn(&Interval) -> &EncodedLatencies;
        let ends: [(Activity, Until, Count, Pick); 2] = [
            (
                Activity::Acknowledged,
                Until::Acknowledged,
                |it| it.acknowledged,
                |it| &it.until_acknowledged,
            ),
            (
                Activity::Consumed,
                Until::Consumed,
                |it| it.consumed,
                |it| &it.until_consumed,
            ),
        ];
        (self.throughput, self.latency, self.recordings) = Default::default();
        let intervals = &results.traffic.intervals;
        let measured_s = Some(results.measured().as_secs_f64());
        let sent = results.traffic.sent.max(1) as f64;
        for (activity, until, count, pick) in ends {
            let latencies = EncodedLatencies::sum(intervals.iter().map(pick));
            if latencies.histogram().is_empty() {
                continue;
            }
            let what = RowName::new(Some(&results.load.name), results.durability, activity);
            let rate = results.records_per_s(count);
            let rates = intervals.iter().enumerate().map(|(index, it)| {
                results.mb_per_s(count(&it.arrivals) as f64 / results.seconds_of(index, 1))
            });
            self.throughput.push(Throughput {
                measured_s,
                timeline_mb_per_s: Timeline(rates.collect()),
                ..Throughput::new(what.clone(), results.mb_per_s(rate), rate)
            });
            self.latency.push(Latency {
                what: what.clone(),
                until,
                rate: results.load.rate,
                measured_s,
                sent: sent / (sent + results.unsent() as f64).max(1.0),
                measured: latencies.summary(),
                ceiling: None,
                distribution: latencies.distribution(),
            });
            self.recordings.push(Recording {
                what,
                began: results.load.warm_up(),
                took: results.measured(),
                latencies,
            });
        }
        self.timeline_step_s = results.load.interval().as_secs_f64();
        self.verdict = results.verdict().unwrap_or_default();
        self.openmessaging = Some(results);
        self
    }
}

impl Traffic {
    pub(crate) fn add(&mut self, other: Self) {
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

    /// How many distinct offsets each subscription number has read, of all topics.
    fn read_by_subscription(&self) -> BTreeMap<usize, u64> {
        let mut ranges = self.read.clone();
        ranges.sort_unstable();
        let place = |it: &ReadRange| (it.subscription, it.topic, it.partition);
        let mut read = BTreeMap::new();
        for of_partition in ranges.chunk_by(|a, b| place(a) == place(b)) {
            let mut reached = 0;
            for range in of_partition {
                *read.entry(range.subscription).or_default() +=
                    range.end.saturating_sub(range.start.max(reached));
                reached = range.end.max(reached);
            }
        }
        read
    }
}

impl Clocks {
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            at_least_us: self.at_least_us.max(other.at_least_us),
            at_most_us: self.at_most_us.max(other.at_most_us),
        }
    }
}

impl Arrivals {
    fn add(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.consumed += other.consumed;
    }
}

impl Interval {
    pub(crate) fn sum<'a>(intervals: impl Iterator<Item = &'a Self> + Clone) -> Self {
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
    pub(crate) fn new(latencies: &Latencies) -> Self {
        Self(latencies.encode())
    }

    pub(crate) fn decode(&self) -> Latencies {
        Latencies::decode(&self.0).expect("the bytes were encoded here, or checked when read")
    }

    fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Latencies {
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
