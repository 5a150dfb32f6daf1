//! Finds a device's limits of bandwidth and IOPS in what it has completed. No I/O and no clock.
//!
//! A limit is the rate that the device delivers while it stays congested. It is forgotten when the
//! device delivers more. Nothing here looks for a limit, so a load that the device takes has none.
//!
//! A window is *congested* if its [lateness](super::window) is a twentieth. A window in which the
//! device stood still is ignored, so a stall is never taken for a limit. A limit is found:
//!
//! - after 3 s in which operations were late for a quarter of the time;
//! - after 0.6 s of such lateness, if the load has just risen or is near the device's peak, unless
//!   the limit is a bandwidth below 85 MB/s;
//! - after 3 s of congestion with small operations, if delaying commits ends it and it then
//!   returns;
//! - after one congested window at a rate within 15 % of a known limit.
//!
//! With small operations, the limit is one of IOPS. Otherwise it is the rate that varies less
//! between windows. A lifted limit delays commits for at most about 13 s. The model sees the
//! metadata log, other programs and a fetch's own reads only in the latency that they cause.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::{DiskLimits, DiskOptions, WINDOW};

/// The bandwidth that a device is assumed to have until it shows more, or a limit.
const INITIAL_BANDWIDTH: f64 = 100e6;
/// A device that delivers less than this has stalled.
const MIN_BANDWIDTH: f64 = 1e6;
const MIN_IOPS: f64 = 100.0;
/// The part of the time for which operations are late on a congested device, and on a saturated one.
const CONGESTED: f64 = 0.05;
pub(super) const SATURATED: f64 = 0.25;
/// Completions come in bursts, so a rate is an average over this many windows.
pub(super) const AVERAGED_WINDOWS: u32 = 3;
/// Congestion that no rise in load explains is a limit only after this many windows in a row.
const LASTING_WINDOWS: u32 = 5 * AVERAGED_WINDOWS;
/// Two rates agree if the lower is this part of the higher.
const AGREES: f64 = 0.85;
/// Congestion with smaller operations than this is put down to IOPS.
const SMALL_IO: f64 = (16 << 10) as f64;
/// For this long after the device was at a limit, no class or commit is scheduled beyond it.
const HOLD: Duration = Duration::from_secs(4);
/// After twice that, the IOPS grow by this factor in each window in which work waits.
const IOPS_GROWTH: f64 = 1.06;
/// A limit that was not met for this long no longer applies. It may have been lifted, and the
/// batches that it keeps in the journal are written twice.
const EXPIRY: Duration = Duration::from_secs(600);

/// What the device completed in one window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) span: Duration,
    pub(super) bandwidth: f64,
    pub(super) iops: f64,
    /// The lateness, without and with the time in which shards ran tasks or waited for a CPU.
    pub(super) late: f64,
    pub(super) late_with_cpu: f64,
    /// Late operations went without a completion for longer than a throttle explains.
    pub(super) stood_still: bool,
    /// Commits waited for the estimate of IOPS.
    pub(super) has_lingered: bool,
    /// A class waited for its share.
    pub(super) has_waited: bool,
}

impl Sample {
    fn is_small(&self) -> bool {
        self.bandwidth < SMALL_IO * self.iops
    }
}

#[derive(Debug)]
pub(super) struct DeviceModel {
    bandwidth: Estimate,
    iops: Estimate,
    /// Work may take this multiple of the IOPS, because it has waited for them.
    iops_factor: f64,
    /// The most that the device has delivered since it was last at its limit.
    peak_bandwidth: f64,
    /// The congested windows in a row, and the mean of those that are not evaluated yet.
    congested_windows: u32,
    mean: Sample,
}

impl DeviceModel {
    pub(super) fn new(options: &DiskOptions) -> Self {
        let earlier = options.earlier_limits;
        Self {
            bandwidth: Estimate::new(
                options.bytes_per_second,
                earlier.bytes_per_second,
                MIN_BANDWIDTH,
            ),
            iops: Estimate::new(options.iops, earlier.iops, MIN_IOPS),
            iops_factor: 1.0,
            peak_bandwidth: 0.0,
            congested_windows: 0,
            mean: Sample::default(),
        }
    }

    /// In bytes per second.
    pub(super) fn bandwidth(&self) -> f64 {
        let unlimited = self.peak_bandwidth.max(INITIAL_BANDWIDTH);
        self.bandwidth.value().unwrap_or(unlimited)
    }

    pub(super) fn iops(&self) -> f64 {
        self.iops.value().unwrap_or(f64::INFINITY) * self.iops_factor
    }

    /// The bytes that cost as much as an operation.
    pub(super) fn bytes_per_operation(&self) -> u64 {
        self.iops
            .value()
            .map_or(0, |it| (self.bandwidth() / it) as u64)
    }

    pub(super) fn limits(&self) -> DiskLimits {
        DiskLimits {
            bytes_per_second: self.bandwidth.found(),
            iops: self.iops.found(),
        }
    }

    /// Whether the device was at a limit recently.
    pub(super) fn is_saturated(&self) -> bool {
        self.bandwidth.is_held() || self.iops.is_held()
    }

    /// Whether the device delivers so much that a limit at this rate would hardly lower the estimate.
    fn is_near_peak(&self) -> bool {
        self.bandwidth.recent >= AGREES * INITIAL_BANDWIDTH.max(AGREES * self.bandwidth())
    }

    /// The part of the time for which the device was late. A load near its peak keeps the CPUs busy
    /// too, which must not hide its limit.
    pub(super) fn lateness(&self, sample: Sample) -> f64 {
        match self.is_near_peak() {
            true => sample.late.max(sample.late_with_cpu),
            false => sample.late,
        }
    }

    pub(super) fn update(&mut self, mut sample: Sample) {
        sample.late = self.lateness(sample);
        for estimate in [&mut self.bandwidth, &mut self.iops] {
            estimate.age = estimate
                .age
                .map(|it| it + sample.span)
                .filter(|it| *it < EXPIRY);
        }
        // An fsync of many files also looks like a standstill, but it completes many operations.
        if sample.stood_still && sample.iops < MIN_IOPS.max(AGREES * self.iops.recent) {
            // The stall began in the window before, whose low rates would pass for a lack of IOPS.
            if self.congested_windows == 1 {
                (self.congested_windows, self.mean) = (0, Sample::default());
            }
            return;
        }
        self.bandwidth.observe(sample.bandwidth, sample, 1.0);
        self.bandwidth.forget_after(1);
        // Large operations, one at a time, reach a spinning disk's IOPS without being late.
        let disproof = if sample.is_small() {
            1.0 - CONGESTED
        } else {
            1.0 / AGREES
        };
        self.iops.observe(sample.iops, sample, disproof);
        // Paced commits save up a throttle's burst credit.
        self.iops.forget_after(LASTING_WINDOWS);
        let peak = self.bandwidth.value().unwrap_or(self.peak_bandwidth);
        self.peak_bandwidth = peak.max(self.bandwidth.recent);
        if sample.late >= CONGESTED {
            self.add_congested(sample);
        } else {
            (self.congested_windows, self.mean) = (0, Sample::default());
        }
        if self.bandwidth.is_held() && !self.iops.is_held() {
            // Saving operations would cost the bandwidth that the device lacks.
            self.iops.age = None;
        }
        if self.iops.age.is_some_and(|it| it < 2 * HOLD) || self.iops.stated.is_some() {
            self.iops_factor = 1.0;
        } else if sample.has_lingered || sample.has_waited {
            self.iops_factor *= IOPS_GROWTH;
        }
    }

    fn add_congested(&mut self, sample: Sample) {
        let mean = &mut self.mean;
        mean.span += sample.span;
        let weight = sample.span.div_duration_f64(mean.span);
        mean.bandwidth += weight * (sample.bandwidth - mean.bandwidth);
        mean.iops += weight * (sample.iops - mean.iops);
        // A long operation counts when it ends, and must not outweigh the other windows.
        let late = sample
            .late
            .min(if sample.stood_still { SATURATED } else { 1.0 });
        mean.late += weight * (late - mean.late);
        mean.has_lingered |= sample.has_lingered;
        self.congested_windows = self.congested_windows.wrapping_add(1);
        if self.congested_windows.is_multiple_of(AVERAGED_WINDOWS) {
            let mean = std::mem::take(&mut self.mean);
            self.find_limit(mean);
        }
    }

    fn find_limit(&mut self, mean: Sample) {
        let is_small = mean.is_small();
        // The rate of paced commits comes from the estimate, and must not lower it.
        let is_paced = mean.has_lingered && self.iops.stated.is_none();
        if is_paced && is_small && self.iops.limit.is_some_and(|it| mean.iops < AGREES * it) {
            // Pacing has not ended the congestion, which so has another cause.
            return self.iops.forget();
        }
        if mean.late < SATURATED {
            // Commits grow while they wait, so a throttle of IOPS may never saturate the device.
            // Noise looks the same. So this limit is held only if congestion ends below it, and returns.
            if is_small && !is_paced && self.congested_windows == LASTING_WINDOWS {
                self.iops.limit_to(mean.iops);
                self.iops.age = self.iops.age.map(|it| it.max(2 * HOLD));
                self.iops_factor = 1.0;
            }
            return;
        }
        let is_slow = mean.bandwidth < AGREES * self.bandwidth().min(INITIAL_BANDWIDTH);
        // As the size of the operations varies, the rate that is limited stays the same.
        let lacks_iops = self.iops.is_steadier_than(&self.bandwidth)
            || is_slow && !self.bandwidth.is_steadier_than(&self.iops);
        let has_lasted = self.congested_windows >= LASTING_WINDOWS;
        if is_small || lacks_iops && mean.iops >= MIN_IOPS {
            if !is_paced && (has_lasted || self.iops.has_risen_to(mean.iops)) {
                self.iops.limit_to(mean.iops);
            }
        // A few large writes can multiply the rate of a light load, so its rise proves nothing.
        } else if has_lasted
            || !is_slow && (self.is_near_peak() || self.bandwidth.has_risen_to(mean.bandwidth))
        {
            self.bandwidth.limit_to(mean.bandwidth);
        }
    }
}

/// What is known of the bandwidth, or of the IOPS.
#[derive(Debug, Default)]
struct Estimate {
    stated: Option<f64>,
    /// The rate at which the device was saturated, perhaps in an earlier run. At least `min`.
    limit: Option<f64>,
    min: f64,
    /// The time since this run met the limit. Without one, the limit does not apply.
    age: Option<Duration>,
    /// The average of the delivered rate: now, and before the congestion.
    recent: f64,
    uncongested: f64,
    /// The rate of the last window if that was congested, and the sum of its recent relative changes.
    last: Option<f64>,
    variation: f64,
    /// The windows that have disproved the limit since it was last met.
    disproofs: u32,
}

impl Estimate {
    fn new(stated: Option<u64>, earlier: u64, min: f64) -> Self {
        Self {
            stated: stated.map(|it| it.max(1) as f64),
            limit: Some(stated.unwrap_or(earlier) as f64).filter(|it| *it >= min),
            min,
            ..Self::default()
        }
    }

    fn value(&self) -> Option<f64> {
        self.stated.or(self.age.and(self.limit))
    }

    fn found(&self) -> u64 {
        self.limit.filter(|_| self.stated.is_none()).unwrap_or(0.0) as u64
    }

    fn is_held(&self) -> bool {
        self.age.is_some_and(|it| it < HOLD)
    }

    fn is_steadier_than(&self, other: &Self) -> bool {
        other.variation > 2.0 * self.variation + (1.0 - AGREES)
    }

    fn has_risen_to(&self, rate: f64) -> bool {
        self.uncongested < AGREES * rate
    }

    /// Takes the `rate` of one window, which may confirm the limit or disprove it. After the hold, the
    /// multiple `disproof` of the limit does that if it is delivered without congestion.
    fn observe(&mut self, rate: f64, sample: Sample, disproof: f64) {
        let weight = sample.span.div_duration_f64(WINDOW * AVERAGED_WINDOWS);
        self.recent += weight.min(1.0) * (rate - self.recent);
        let is_congested = sample.late >= CONGESTED;
        if !is_congested {
            // A long window has ended with a pause, whatever came before.
            let is_idle = sample.span > 2 * WINDOW;
            self.uncongested = if is_idle { 0.0 } else { self.recent };
            self.last = None;
        } else if let Some(last) = self.last.replace(rate) {
            self.variation += (rate - last).abs() / rate.max(last).max(self.min);
        }
        self.variation -= self.variation / f64::from(LASTING_WINDOWS);
        let Some(limit) = self.limit else { return };
        let most = if is_congested || self.is_held() {
            1.0 / AGREES
        } else {
            disproof
        };
        if is_congested && (AGREES..1.0 / AGREES).contains(&(rate / limit)) {
            self.limit_to(limit);
        } else if self.recent > most * limit {
            self.disproofs += 1;
        }
    }

    fn forget_after(&mut self, disproofs: u32) {
        if self.disproofs >= disproofs {
            self.forget();
        }
    }

    fn limit_to(&mut self, rate: f64) {
        if rate >= self.min {
            (self.limit, self.age) = (Some(rate), Some(Duration::ZERO));
            (self.recent, self.disproofs) = (self.recent.min(rate), 0);
        }
    }

    fn forget(&mut self) {
        (self.limit, self.age) = (None, None);
    }
}
