//! Condenses a broker's samples of its disk, its links and its pauses into [`Measurements`]. No
//! I/O; the caller passes in the time. Medians keep single delays from counting.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;
use corelog_types::{DiskActivity, NetworkTraffic};

use super::LIGHT_LOAD;
use super::link_meter::{LinkMeter, TrafficHistory};
use super::measurements::{BAD_LINKS_MAX, DiskReport, Measurements};

/// A busy scheduler causes shorter delays.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// Pauses are remembered for this many observation periods.
const PAUSE_PERIODS: u32 = 10;
/// Likewise the rates of the disk. Replicas write the same bytes out in bursts, at different times.
const RATE_PERIODS: u32 = 4;

pub(crate) struct Meters {
    period: Duration,
    /// `broker.outlier.latency.min.ms`
    pub(super) latency_min: Duration,
    /// Those of the last period.
    disk_samples: VecDeque<(Instant, DiskActivity)>,
    disk_latency: Option<Duration>,
    /// The bytes per second at each report, and whether the disk was quick.
    disk_rates: VecDeque<(Instant, u64, bool)>,
    /// The highest bytes per second of the disk.
    peak_disk_rate: u64,
    traffic: TrafficHistory,
    links: BTreeMap<BrokerId, LinkMeter>,
    /// When each ended, and its length.
    pauses: VecDeque<(Instant, Duration)>,
    accept_failed_at: Option<Instant>,
}

impl Meters {
    pub(super) fn new(period: Duration, latency_min: Duration) -> Self {
        Self {
            period,
            latency_min,
            disk_samples: VecDeque::new(),
            disk_latency: None,
            disk_rates: VecDeque::new(),
            peak_disk_rate: 0,
            traffic: TrafficHistory::default(),
            links: BTreeMap::new(),
            pauses: VecDeque::new(),
            accept_failed_at: None,
        }
    }

    pub(super) fn record_disk(&mut self, activity: DiskActivity, now: Instant) {
        self.disk_samples.push_back((now, activity));
    }

    pub(super) fn record_accept_failure(&mut self, now: Instant) {
        self.accept_failed_at = Some(now);
    }

    pub(super) fn record_traffic(&mut self, totals: NetworkTraffic, now: Instant) {
        self.traffic.record(totals, now);
    }

    pub(super) fn record_probe(
        &mut self,
        to: BrokerId,
        round_trip: Option<Duration>,
        now: Instant,
    ) {
        let link = self.links.entry(to).or_default();
        link.record(round_trip, self.latency_min, &self.traffic, now);
    }

    pub(super) fn forget_link(&mut self, to: BrokerId) {
        self.links.remove(&to);
    }

    /// A timer has fired `late`.
    pub(super) fn record_wakeup(&mut self, late: Duration, now: Instant) {
        self.pauses
            .retain(|(at, _)| now - *at < self.period * PAUSE_PERIODS);
        if late >= PAUSE_MIN {
            self.pauses.push_back((now, late));
        }
    }

    pub(super) fn has_fsynced_within(&self, time: Duration, now: Instant) -> bool {
        let mut samples = self.disk_samples.iter();
        samples.any(|(at, it)| it.fsync.is_some() && now - *at < time)
    }

    /// Also drops old samples.
    pub(super) fn report(&mut self, now: Instant) -> Measurements {
        self.disk_samples.retain(|(at, _)| now - *at < self.period);
        let disk = self.disk_report(now);
        let links = self.links.iter();
        let bad_links = links.filter_map(|(to, it)| it.fault(*to, self.latency_min));
        let bad_links = Vec::from_iter(bad_links.take(BAD_LINKS_MAX));
        let congested = self
            .links
            .iter()
            .filter(|(_, it)| it.is_congested(&self.traffic, now));
        let congested = Vec::from_iter(congested.map(|(to, _)| *to));
        let paused: Duration = self.pauses.iter().map(|(_, length)| *length).sum();
        Measurements {
            disk,
            is_busy: !congested.is_empty(),
            congested,
            bad_links,
            pauses: match self.is_still_pausing(now) {
                true => self.pauses.len() as u64,
                false => 0,
            },
            paused_ms: paused.as_millis() as u64,
            cannot_accept: self
                .accept_failed_at
                .is_some_and(|at| now - at < self.period / 3),
        }
    }

    fn disk_report(&mut self, now: Instant) -> Option<DiskReport> {
        let bytes_per_second = self.disk_rate();
        self.peak_disk_rate = self.peak_disk_rate.max(bytes_per_second);
        let samples = || self.disk_samples.iter().map(|(_, it)| it);
        let fsync = median(samples().filter_map(|it| it.fsync));
        // At full load, writes queue on whichever disk is slightly the slowest.
        let write = median(samples().filter_map(|it| it.write))
            .filter(|_| !is_near_peak(bytes_per_second, self.peak_disk_rate));
        // Without an fsync, a disk would look quicker than those of peers that have to fsync.
        let latency = fsync.map(|fsync| fsync + write.unwrap_or_default());
        self.disk_latency = latency.or(self.disk_latency);
        let is_quick = latency.is_some_and(|it| it < self.latency_min);
        self.disk_rates
            .retain(|(at, ..)| now - *at < self.period * RATE_PERIODS);
        self.disk_rates.push_back((now, bytes_per_second, is_quick));
        let recent = self
            .disk_rates
            .iter()
            .filter(|(at, ..)| now - *at < self.period);
        let quick = self.disk_rates.iter().filter(|(.., is_quick)| *is_quick);
        Some(DiskReport {
            latency_us: self.disk_latency?.as_micros() as u64,
            bytes_per_second: median(recent.map(|(_, rate, _)| *rate))?.min(bytes_per_second),
            quick_rate: quick.map(|(_, rate, _)| *rate).max().unwrap_or(0),
            is_idle: latency.is_none(),
        })
    }

    fn disk_rate(&self) -> u64 {
        let sum: u64 = self.disk_samples.iter().map(|(_, it)| it.bytes).sum();
        (sum as f64 / self.period.as_secs_f64()) as u64
    }

    /// The pauses are over when two are overdue.
    fn is_still_pausing(&self, now: Instant) -> bool {
        let ends = self.pauses.iter().map(|(at, _)| *at);
        let gaps = ends.clone().zip(ends.skip(1)).map(|(one, next)| next - one);
        let overdue = self.period.max(median(gaps).unwrap_or_default() * 2);
        self.pauses
            .back()
            .is_some_and(|(at, _)| now - *at < overdue)
    }
}

fn is_near_peak(rate: u64, peak: u64) -> bool {
    rate > LIGHT_LOAD.max(peak / 2)
}

pub(super) fn median<T: Copy + Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.dyn_sort();
    values.get(values.len() / 2).copied()
}
