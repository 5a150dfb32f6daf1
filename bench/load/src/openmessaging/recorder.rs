//! The counts and histograms of one thread's clients. All times count from the run's start.
//!
//! Whatever happens after the warm-up is timed, also after the end.

use std::time::Duration;

use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::Stamp;
use foldhash::HashMap;

use super::Load;
use super::traffic::{Arrivals, EncodedLatencies, Interval, ReadRange, Traffic};
use crate::client::Times;

/// A subscription, a topic and a partition.
type Place = (usize, usize, i32);

pub(super) struct Recorder {
    warm_up: Duration,
    interval: Duration,
    interval_end: Duration,
    arrivals: Arrivals,
    until_sent: Latencies,
    until_acknowledged: Latencies,
    until_consumed: Latencies,
    sent_to_acknowledged: Latencies,
    sent_to_consumed: Latencies,
    /// The index of each place's latest range in `traffic.read`.
    latest_range: HashMap<Place, usize>,
    traffic: Traffic,
}

impl Recorder {
    pub(super) fn new(load: &Load) -> Self {
        let mut recorder = Self::with_times(load.warm_up(), load.interval());
        recorder.traffic.received_checksums = vec![0; load.subscriptions_per_topic];
        recorder
    }

    fn with_times(warm_up: Duration, interval: Duration) -> Self {
        Self {
            warm_up,
            interval,
            interval_end: warm_up + interval,
            arrivals: Arrivals::default(),
            until_sent: Latencies::new(),
            until_acknowledged: Latencies::new(),
            until_consumed: Latencies::new(),
            sent_to_acknowledged: Latencies::new(),
            sent_to_consumed: Latencies::new(),
            latest_range: HashMap::default(),
            traffic: Traffic::default(),
        }
    }

    /// A producer begins to send.
    pub(super) fn began(&mut self, now: Duration) {
        self.traffic.late_us = self.traffic.late_us.max(now.as_micros() as u64);
    }

    pub(super) fn sent(&mut self, stamp: Stamp, now: Duration, end: Option<Duration>) {
        let due = stamp.due;
        self.traffic.sent += 1;
        self.traffic.sent_checksum = self.traffic.sent_checksum.wrapping_add(checksum(stamp));
        self.advance(now, end);
        if now >= self.warm_up {
            self.until_sent.record(now.saturating_sub(due));
        }
    }

    pub(super) fn acknowledged(
        &mut self,
        Times { due, sent }: Times,
        now: Duration,
        end: Option<Duration>,
    ) {
        self.traffic.acknowledged += 1;
        if let Some(arrivals) = self.advance(now, end) {
            arrivals.acknowledged += 1;
        }
        if now >= self.warm_up {
            self.until_acknowledged.record(now.saturating_sub(due));
            self.sent_to_acknowledged.record(now.saturating_sub(sent));
        }
    }

    /// `stamp` comes with the time of sending, and is `None` if the record is damaged.
    pub(super) fn received(
        &mut self,
        place: Place,
        offset: u64,
        stamp: Option<(Stamp, Duration)>,
        now: Duration,
        end: Option<Duration>,
    ) {
        self.traffic.received += 1;
        let Some((stamp @ Stamp { due, .. }, sent)) = stamp else {
            self.traffic.damaged += 1;
            return;
        };
        if let Some(arrivals) = self.advance(now, end) {
            arrivals.consumed += 1;
        }
        if now >= self.warm_up {
            self.until_consumed.record(now.saturating_sub(due));
            self.sent_to_consumed.record(now.saturating_sub(sent));
        }
        let sum = &mut self.traffic.received_checksums[place.0];
        *sum = sum.wrapping_add(checksum(stamp));
        let read = &mut self.traffic.read;
        match self.latest_range.get(&place).map(|it| &mut read[*it]) {
            Some(range) if range.end == offset => range.end += 1,
            _ => {
                let (subscription, topic, partition) = place;
                self.latest_range.insert(place, read.len());
                read.push(ReadRange {
                    subscription,
                    topic,
                    partition,
                    start: offset,
                    end: offset + 1,
                });
            }
        }
    }

    pub(super) fn finish(mut self, end: Option<Duration>) -> Traffic {
        if let Some(end) = end.filter(|it| *it > self.warm_up) {
            self.advance(end, Some(end));
            self.close_interval();
        }
        self.traffic
    }

    /// Moves on to the interval of `now`, and returns the counts for that time: none after the end.
    fn advance(&mut self, now: Duration, end: Option<Duration>) -> Option<&mut Arrivals> {
        while now >= self.interval_end && end.is_none_or(|end| self.interval_end < end) {
            self.close_interval();
        }
        match now < self.warm_up {
            true => Some(&mut self.traffic.warm_up),
            false => end
                .is_none_or(|end| now < end)
                .then_some(&mut self.arrivals),
        }
    }

    fn close_interval(&mut self) {
        let take = |latencies: &mut Latencies| {
            let encoded = EncodedLatencies::new(latencies);
            latencies.clear();
            encoded
        };
        self.traffic.intervals.push(Interval {
            arrivals: std::mem::take(&mut self.arrivals),
            until_sent: take(&mut self.until_sent),
            until_acknowledged: take(&mut self.until_acknowledged),
            until_consumed: take(&mut self.until_consumed),
            sent_to_acknowledged: take(&mut self.sent_to_acknowledged),
            sent_to_consumed: take(&mut self.sent_to_consumed),
        });
        self.interval_end += self.interval;
    }
}

/// Sums of these are equal only for equal sets of records, in any order.
fn checksum(stamp: Stamp) -> u32 {
    // The finalizer of SplitMix64.
    let mut bits = (u64::from(stamp.producer) << 40) ^ stamp.sequence;
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (bits >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_that_never_catches_up_with_the_warm_up_is_measured() {
        let seconds = Duration::from_secs;
        let (mut recorder, end) = (
            Recorder::with_times(seconds(5), seconds(1)),
            Some(seconds(9)),
        );
        recorder.acknowledged(
            Times {
                due: seconds(1),
                sent: seconds(7),
            },
            seconds(8),
            end,
        );
        let all = Interval::sum(recorder.finish(end).intervals.iter());
        let max_s = |it: &EncodedLatencies| (it.decode().summary().max_us / 1e6).round();
        assert_eq!(
            (
                max_s(&all.until_acknowledged),
                max_s(&all.sent_to_acknowledged)
            ),
            (7.0, 1.0)
        );
    }

    /// Two threads send 1,000 records a second for 10 s after a warm-up of one, and nothing is
    /// acknowledged between 10.5 and 11.5 s, which is past the end.
    #[test]
    fn a_pause_counts_for_every_record_that_was_due_in_it() {
        let millis = Duration::from_millis;
        let end = Some(millis(11_000));
        let mut all = Traffic::default();
        for thread in 0..2 {
            let mut recorder = Recorder::with_times(millis(1000), millis(1000));
            for due in (thread..11_000).step_by(2) {
                let now = if due < 10_500 { due } else { 11_500 };
                recorder.acknowledged(
                    Times {
                        due: millis(due),
                        sent: millis(due),
                    },
                    millis(now),
                    end,
                );
            }
            all.add(recorder.finish(end));
        }
        let counts = Vec::from_iter(all.intervals.iter().map(|it| it.arrivals.acknowledged));
        assert_eq!(counts, [&[1000; 9][..], &[500]].concat());
        assert_eq!((all.acknowledged, all.warm_up.acknowledged), (11_000, 1000));
        let summary = Interval::sum(all.intervals.iter())
            .until_acknowledged
            .decode()
            .summary();
        // The slowest 100 of 10,000 were due in the first 100 ms of the pause.
        assert_eq!((summary.count, summary.p50_us), (10_000, 0.0));
        assert!((summary.p99_us - 900_000.0).abs() < 2_000.0, "{summary:?}");
    }
}
