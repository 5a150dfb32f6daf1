//! Estimates a device's bandwidth and IOPS from what it has completed. No I/O and no clock.
//!
//! What the device has delivered is a lower bound of its limits. Only saturation shows a limit
//! itself, and the estimate then drops to it. The limit may rise again unnoticed, so the estimate is
//! raised after a while. That pause grows each time the same limit is found again.

use std::time::Duration;

/// The bandwidth that a device is assumed to have until it shows more or less.
const INITIAL_BANDWIDTH: f64 = 100e6;
const MIN_BANDWIDTH: f64 = 1e6;
const MIN_IOPS: f64 = 100.0;
/// An estimate of more IOPS than this limits nothing.
const MAX_IOPS: f64 = 1e5;
/// The device is saturated if operations were late for this part of this many windows in a row.
const SATURATED: f64 = 0.25;
const SATURATED_WINDOWS: u32 = 2;
/// It takes this many if the device stood still in one of them. A fast device does that for moments,
/// and a very slow one seems to all the time.
const STANDSTILL_WINDOWS: u32 = 5;
/// A throttle that small operations exceed only a little stalls them briefly in each of its time
/// slices: for this part of this many windows in a row.
const THROTTLED: f64 = 0.05;
const THROTTLED_WINDOWS: u32 = 4;
/// If this part of such stalls remains in this many windows of pacing, they have another cause, and
/// are then ignored for [`MAX_HOLD`].
const UNHELPED: f64 = 1.0 / 3.0;
const TRIAL_WINDOWS: u32 = 6;
/// A rate above this part of an estimate agrees with it. Commits are paced at a larger part, so that
/// pacing never lowers the estimate that causes it.
const AGREES: f64 = 0.6;
/// Saturation at this part of the peak bandwidth is put down to bandwidth.
const AT_PEAK: f64 = 0.85;
/// Saturation with smaller operations than this is put down to IOPS.
const SMALL_IO: f64 = (16 << 10) as f64;
/// The weight of the earlier windows in an average. Completions come in bursts.
const DECAY: f64 = 0.7;
/// How long an estimate stays after saturation, at first and at most.
const MIN_HOLD: Duration = Duration::from_secs(1);
const MAX_HOLD: Duration = Duration::from_secs(64);
const HOLD_GROWTH: u32 = 8;
/// A real limit is found again this soon after the hold, as long as the load lasts.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);
/// The growth of the estimates in a window without saturation.
const BANDWIDTH_GROWTH: f64 = 1.25;
const IOPS_GROWTH: f64 = 1.5;
/// Bandwidth grows by itself only to this multiple of what the device has delivered.
const MAX_OF_PEAK: f64 = 3.0;

/// What the device completed in one window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) span: Duration,
    pub(super) bytes: u64,
    pub(super) operations: u64,
    /// For how long some operation was late.
    pub(super) late: Duration,
    /// Late operations went without a completion for longer than a throttle explains.
    pub(super) stood_still: bool,
    /// Background work waited, although commits were on time.
    pub(super) wants_more: bool,
}

#[derive(Debug)]
pub(super) struct DeviceModel {
    bandwidth: Estimate,
    /// Infinite until the device runs out of them.
    iops: Estimate,
    recent: Average,
    /// The current run of saturated windows, if the last one was.
    saturated: Option<Saturation>,
    /// The windows in a row with brief stalls.
    throttled: Stalls,
    /// The stalls that led to pacing, and those since, until it is clear whether pacing helps.
    trial: Option<(Stalls, Stalls)>,
    ignores_stalls_for: Duration,
    /// The highest recent rates since the device last slowed down.
    peak_bandwidth: f64,
    peak_iops: f64,
}

impl DeviceModel {
    /// A limit that is stated never changes.
    pub(super) fn new(bandwidth: Option<u64>, iops: Option<u64>) -> Self {
        Self {
            bandwidth: Estimate::new(bandwidth, INITIAL_BANDWIDTH),
            iops: Estimate::new(iops, f64::INFINITY),
            recent: Average::default(),
            peak_bandwidth: INITIAL_BANDWIDTH,
            peak_iops: 0.0,
            throttled: Stalls::default(),
            trial: None,
            ignores_stalls_for: Duration::ZERO,
            saturated: None,
        }
    }

    /// In bytes per second.
    #[inline]
    pub(super) fn bandwidth(&self) -> f64 {
        self.bandwidth.value
    }

    pub(super) fn iops(&self) -> f64 {
        self.iops.value
    }

    /// Whether the device was saturated recently.
    pub(super) fn is_saturated(&self) -> bool {
        self.bandwidth.is_held() || self.iops.is_held()
    }

    pub(super) fn update(&mut self, sample: Sample) {
        self.bandwidth.age(sample.span);
        self.iops.age(sample.span);
        self.recent.add(sample);
        let (bandwidth, iops) = self.recent.rates();
        self.peak_bandwidth = self.peak_bandwidth.max(bandwidth);
        self.peak_iops = self.peak_iops.max(iops);
        self.bandwidth.raise_to(bandwidth);
        self.iops.raise_to(iops);
        self.find_throttle(sample);
        if sample.late >= sample.span.mul_f64(SATURATED) {
            if let Some(rates) = self.saturated.get_or_insert_default().add(sample) {
                self.find_limit(rates);
            }
            return;
        }
        self.saturated = None;
        let is_wanted =
            sample.wants_more && self.bandwidth.value < MAX_OF_PEAK * self.peak_bandwidth;
        if is_wanted || self.bandwidth.value < INITIAL_BANDWIDTH {
            self.bandwidth.grow(BANDWIDTH_GROWTH);
        }
        self.iops.grow(IOPS_GROWTH);
        if self.iops.value > MAX_IOPS {
            self.iops.grow(f64::INFINITY);
        }
    }

    /// Looks for a limit of IOPS that is exceeded too little to saturate the device.
    fn find_throttle(&mut self, sample: Sample) {
        self.ignores_stalls_for = self.ignores_stalls_for.saturating_sub(sample.span);
        let (bandwidth, iops) = self.recent.rates();
        let is_throttled = sample.late >= sample.span.mul_f64(THROTTLED)
            && bandwidth < SMALL_IO * iops
            && iops >= MIN_IOPS
            && self.ignores_stalls_for.is_zero();
        match is_throttled {
            true => self.throttled.add(sample),
            false => self.throttled = Stalls::default(),
        }
        if let Some((_, paced)) = &mut self.trial {
            paced.add(sample);
        } else if self.throttled.windows == THROTTLED_WINDOWS {
            self.trial = Some((self.throttled, Stalls::default()));
            if !self.iops.is_held() {
                self.iops.limit_to(iops, false);
            }
        }
        let ended = self.trial.take_if(|it| it.1.windows == TRIAL_WINDOWS);
        let is_unhelped =
            |(before, paced): (Stalls, Stalls)| paced.part() >= UNHELPED * before.part();
        if ended.is_some_and(is_unhelped) && self.saturated.is_none() {
            self.iops.hold_left = Duration::ZERO;
            self.iops.grow(f64::INFINITY);
            self.ignores_stalls_for = MAX_HOLD;
        }
    }

    /// Puts saturation down to the limit whose peak these rates come nearer to.
    fn find_limit(&mut self, (bandwidth, iops): (f64, f64)) {
        let of_bandwidth = bandwidth / self.peak_bandwidth;
        // No device has so few IOPS, so it lacks bandwidth even if these are its peak.
        let of_iops = match iops < MIN_IOPS {
            true => 0.0,
            false => (iops / self.peak_iops).min(1.0),
        };
        let has_slowed = of_bandwidth.max(of_iops) < AGREES;
        let lacks_iops = !has_slowed && of_bandwidth < AT_PEAK && of_bandwidth < of_iops;
        if has_slowed {
            self.peak_iops = iops;
        }
        if lacks_iops || bandwidth < SMALL_IO * iops {
            self.iops.limit_to(iops.max(MIN_IOPS), false);
            if iops < MIN_IOPS {
                // The device has stalled. Another stall would not confirm a limit.
                (self.iops.hold, self.iops.hold_left) = (MIN_HOLD, MIN_HOLD);
            }
            return;
        }
        if of_iops < AGREES {
            self.peak_bandwidth = bandwidth.max(MIN_BANDWIDTH);
        }
        self.bandwidth
            .limit_to(bandwidth.max(MIN_BANDWIDTH), of_bandwidth >= AT_PEAK);
    }
}

/// Consecutive windows in which the device seemed saturated.
#[derive(Debug, Default)]
struct Saturation {
    delivered: Average,
    windows: u32,
    stood_still: bool,
}

impl Saturation {
    /// Returns the delivered rates, once they have lasted long enough to show a limit.
    fn add(&mut self, sample: Sample) -> Option<(f64, f64)> {
        self.delivered.add(sample);
        self.windows = self.windows.saturating_add(1);
        self.stood_still |= sample.stood_still;
        let needed = match self.stood_still {
            true => STANDSTILL_WINDOWS,
            false => SATURATED_WINDOWS,
        };
        (self.windows >= needed).then(|| self.delivered.rates())
    }
}

/// For how long some operation was late in consecutive windows.
#[derive(Debug, Clone, Copy, Default)]
struct Stalls {
    windows: u32,
    span: Duration,
    late: Duration,
}

impl Stalls {
    fn add(&mut self, sample: Sample) {
        self.windows = self.windows.saturating_add(1);
        self.span += sample.span;
        self.late += sample.late;
    }

    fn part(&self) -> f64 {
        self.late.div_duration_f64(self.span)
    }
}

/// The sums of some windows, in which the older ones weigh less.
#[derive(Debug, Clone, Copy, Default)]
struct Average {
    seconds: f64,
    bytes: f64,
    operations: f64,
}

impl Average {
    fn add(&mut self, sample: Sample) {
        self.seconds = self.seconds * DECAY + sample.span.as_secs_f64();
        self.bytes = self.bytes * DECAY + sample.bytes as f64;
        self.operations = self.operations * DECAY + sample.operations as f64;
    }

    /// Bytes and operations per second.
    fn rates(&self) -> (f64, f64) {
        (self.bytes / self.seconds, self.operations / self.seconds)
    }
}

/// One limit of the device.
#[derive(Debug)]
struct Estimate {
    value: f64,
    is_stated: bool,
    /// The rate at the last saturation.
    measured: f64,
    /// How long `value` stays after saturation, and how much of that is left.
    hold: Duration,
    hold_left: Duration,
    since_hold: Duration,
}

impl Estimate {
    fn new(stated: Option<u64>, otherwise: f64) -> Self {
        Self {
            value: stated.map_or(otherwise, |it| it.max(1) as f64),
            is_stated: stated.is_some(),
            measured: 0.0,
            hold: MIN_HOLD,
            hold_left: Duration::ZERO,
            since_hold: Duration::ZERO,
        }
    }

    fn is_held(&self) -> bool {
        !self.hold_left.is_zero()
    }

    fn age(&mut self, span: Duration) {
        self.since_hold += span.saturating_sub(self.hold_left);
        self.hold_left = self.hold_left.saturating_sub(span);
    }

    fn raise_to(&mut self, rate: f64) {
        if !self.is_stated {
            self.value = self.value.max(rate);
        }
    }

    fn grow(&mut self, factor: f64) {
        if !self.is_stated && !self.is_held() {
            self.value *= factor;
        }
    }

    /// The device was saturated at `rate`. While the estimate is held, a rate that agrees with it
    /// replaces it only if it `is_unpaced`.
    fn limit_to(&mut self, rate: f64, is_unpaced: bool) {
        let is_same = (AGREES..1.0 / AGREES).contains(&(rate / self.measured));
        self.hold = match self.is_held() {
            // If pacing has not ended the saturation, it had another cause, such as a busy CPU.
            true if is_same && rate >= AT_PEAK * self.measured => self.hold,
            false if is_same && self.since_hold < CONFIRMED_WITHIN => {
                (self.hold * HOLD_GROWTH).min(MAX_HOLD)
            }
            _ => MIN_HOLD,
        };
        if !is_same || !self.is_held() || is_unpaced {
            self.measured = rate;
        }
        if !self.is_stated {
            self.value = self.measured;
        }
        (self.hold_left, self.since_hold) = (self.hold, Duration::ZERO);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_millis(200);

    /// Offers `wanted` operations of `size` a second to a device. Returns whether it was saturated.
    fn offer(model: &mut DeviceModel, device: (f64, f64), size: f64, wanted: f64) -> bool {
        let served = wanted.min(device.0 / size).min(device.1);
        let operations = served * WINDOW.as_secs_f64();
        let is_saturated = served < wanted;
        model.update(Sample {
            span: WINDOW,
            bytes: (operations * size) as u64,
            operations: operations as u64,
            late: WINDOW * u32::from(is_saturated),
            stood_still: false,
            wants_more: !is_saturated,
        });
        is_saturated
    }

    fn assert_near(found: f64, expected: f64) {
        assert!((0.9..1.1).contains(&(found / expected)), "{found}");
    }

    #[test]
    fn saturation_shows_the_limit_that_was_reached() {
        let after = |device, size| {
            let mut model = DeviceModel::new(None, None);
            (0..5).for_each(|_| _ = offer(&mut model, device, size, 1e7));
            assert!(model.is_saturated());
            (model.bandwidth().round(), model.iops().round())
        };
        assert_eq!(after((125e6, 3e3), 1e6), (125e6, f64::INFINITY));
        assert_eq!(after((125e6, 3e3), 4e3), (INITIAL_BANDWIDTH, 3e3));
        assert_eq!(after((12e6, 3e3), 3e5), (12e6, f64::INFINITY));
        assert_eq!(after((2e9, 2e5), 1e5), (2e9, f64::INFINITY));
        assert_eq!(after((150e6, 150.0), 1e5), (INITIAL_BANDWIDTH, 150.0));
    }

    #[test]
    fn a_tenfold_drop_and_its_end_are_followed_within_seconds() {
        for size in [1e5, 1e6] {
            let mut model = DeviceModel::new(None, None);
            (0..50).for_each(|_| _ = offer(&mut model, (250e6, 3e3), size, 1e7));
            (0..20).for_each(|_| _ = offer(&mut model, (25e6, 3e3), size, 1e7));
            assert_near(model.bandwidth(), 25e6);
            for _ in 0..35 {
                let paced = 0.9 * model.bandwidth() / size;
                offer(&mut model, (250e6, 3e3), size, paced);
            }
            assert_near(model.bandwidth(), 250e6);
        }
    }

    #[test]
    fn a_limit_that_stays_is_exceeded_ever_more_rarely() {
        let mut model = DeviceModel::new(None, None);
        let mut windows = |count: usize| {
            let saturated = (0..count).filter(|_| {
                let paced = (0.7 * model.iops()).min(1e4);
                offer(&mut model, (125e6, 1e3), 4e3, paced)
            });
            saturated.count()
        };
        windows(100);
        assert!(windows(3000) < 30);
    }

    #[test]
    fn a_device_that_is_always_late_is_not_paced_down_to_nothing() {
        let mut model = DeviceModel::new(None, None);
        for _ in 0..500 {
            let operations = ((0.7 * model.iops()).min(5e3) * WINDOW.as_secs_f64()) as u64;
            model.update(Sample {
                span: WINDOW,
                bytes: operations * 4096,
                operations,
                late: WINDOW,
                stood_still: false,
                wants_more: false,
            });
        }
        assert_near(model.iops(), 5e3);
    }

    #[test]
    fn one_stall_changes_nothing() {
        let mut model = DeviceModel::new(None, None);
        offer(&mut model, (1e6, 10.0), 4e3, 1e3);
        offer(&mut model, (1e9, 1e5), 4e3, 1e3);
        offer(&mut model, (1e6, 10.0), 4e3, 1e3);
        assert!(!model.is_saturated());
        assert_eq!(model.iops(), f64::INFINITY);
    }

    #[test]
    fn a_device_that_keeps_standing_still_is_a_slow_one() {
        let mut model = DeviceModel::new(None, None);
        for _ in 0..STANDSTILL_WINDOWS {
            assert!(!model.is_saturated());
            model.update(Sample {
                span: WINDOW,
                bytes: 1_000_000,
                operations: 1,
                late: WINDOW,
                stood_still: true,
                wants_more: false,
            });
        }
        assert_near(model.bandwidth(), 5e6);
    }

    #[test]
    fn stalls_far_apart_confirm_no_limit() {
        let mut model = DeviceModel::new(None, None);
        for _ in 0..5 {
            (0..3).for_each(|_| _ = offer(&mut model, (1e9, 500.0), 4e3, 1e3));
            (0..10).for_each(|_| _ = offer(&mut model, (1e9, 1e5), 4e3, 300.0));
            assert!(model.iops() > 2e3);
            (0..100).for_each(|_| _ = offer(&mut model, (1e9, 1e5), 4e3, 1e3));
        }
    }

    #[test]
    fn stalls_in_quick_succession_hold_no_limit_for_long() {
        let mut model = DeviceModel::new(None, None);
        for _ in 0..5 {
            (0..3).for_each(|_| _ = offer(&mut model, (1e9, 20.0), 4e3, 1e3));
            (0..15).for_each(|_| _ = offer(&mut model, (1e9, 1e5), 4e3, 50.0));
            assert!(model.iops() > 2e3);
        }
    }

    #[test]
    fn work_that_waits_for_iops_does_not_inflate_the_bandwidth() {
        let mut model = DeviceModel::new(None, Some(500));
        (0..1000).for_each(|_| _ = offer(&mut model, (1e9, 500.0), 4e3, 400.0));
        assert!(model.bandwidth() < 4.0 * INITIAL_BANDWIDTH);
    }

    /// In how many of 1,000 windows small commits were paced, and in how many they stalled.
    fn with_brief_stalls(stalls: impl Fn(f64, u32) -> bool) -> (usize, usize) {
        let (mut model, mut paced, mut stalled) = (DeviceModel::new(None, None), 0, 0);
        for window in 0..1000 {
            let wanted = (0.7 * model.iops()).min(3500.0);
            let operations = (wanted.min(3000.0) * WINDOW.as_secs_f64()) as u64;
            paced += usize::from(wanted < 3000.0);
            stalled += usize::from(stalls(wanted, window));
            model.update(Sample {
                span: WINDOW,
                bytes: operations * 4096,
                operations,
                late: WINDOW / 8 * u32::from(stalls(wanted, window)),
                stood_still: false,
                wants_more: false,
            });
        }
        (paced, stalled)
    }

    #[test]
    fn brief_stalls_lead_to_pacing_only_if_it_ends_them() {
        let (_, stalled) = with_brief_stalls(|wanted, _| wanted > 3000.0);
        assert!(stalled < 30, "{stalled}");
        let (paced, _) = with_brief_stalls(|_, _| true);
        assert!(paced < 40, "{paced}");
        // A disk that is shared with other machines stalls in some windows, paced or not.
        let (paced, _) = with_brief_stalls(|_, window| window % 8 < 5);
        assert!(paced < 40, "{paced}");
    }

    #[test]
    fn stated_limits_stay() {
        let mut model = DeviceModel::new(Some(50_000_000), Some(1000));
        for size in [4e3, 1e6] {
            (0..20).for_each(|_| _ = offer(&mut model, (1e9, 1e5), size, 1e7));
            (0..20).for_each(|_| _ = offer(&mut model, (1e9, 1e5), size, 10.0));
        }
        assert_eq!((model.bandwidth(), model.iops()), (50e6, 1e3));
    }
}
