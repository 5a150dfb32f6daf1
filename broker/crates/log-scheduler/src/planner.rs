//! Decides from one window's usage what the classes get in the next, and whether commits are
//! gathered. No I/O and no clock.
//!
//! A device's latency rises long before it is saturated, and background work takes CPU time and the
//! network too. So the rate of the classes follows the appends that are much slower than usual, and
//! settles where one in a hundred is. It may exceed the estimate of the device, unless that
//! estimate is configured or the device is saturated.
//!
//! Gathering is tried when small appends saturate the device, and continues while they exceed half
//! of its bandwidth. Each trial that does not help doubles the pause before the next trial.

use super::DiskOptions;
use super::model::{AVERAGED_WINDOWS, DeviceModel, SATURATED};
use super::shares::{CLASSES, IoClass, divide};
use super::usual_latency::TOLERATED;
use super::window::Usage;

/// The part of the device's time that all I/O may take together.
pub(super) const MAX_UTILIZATION: f64 = 0.9;
/// The part that the estimates leave to the classes, whatever the rest takes.
const MIN_BACKGROUND: f64 = 0.2;
/// The part that read-ahead gets however late the appends are, because consumers wait for it.
const OWN_READ_AHEAD: f64 = 0.15;
/// In bytes per second. The floor lets work end, and counts as resting: if appends are slow for
/// another reason, the rate falls to it, and their latency becomes the usual one.
const INITIAL_RATE: f64 = (32 << 20) as f64;
const MIN_RATE: f64 = (8 << 20) as f64;
/// The rate grows by 5 % in a window without a late append, and is halved by 15 % of them.
const GAIN: f64 = 5.0;
const MIN_CHANGE: f64 = 0.5;
/// The pauses between trials of gathering double, and begin anew after this many windows.
const TRIAL_CYCLE: u32 = 255 * AVERAGED_WINDOWS;

#[derive(Debug)]
pub(super) struct Planner {
    pub(super) model: DeviceModel,
    is_bandwidth_stated: bool,
    /// The bytes per second that the classes share.
    pub(super) background: f64,
    /// The appends of the next window show the usual latency.
    pub(super) is_resting: bool,
    /// The windows in a row in which the device was as late as a saturated one. Outliers
    /// add up to that in single windows.
    late_windows: u32,
    /// The overloaded windows since gathering last paid, modulo [`TRIAL_CYCLE`].
    unpaid_windows: u32,
    /// Gathering goes on for this many windows, since they differ much.
    paid_windows_left: u32,
    /// The estimate when small appends last went through the journal. Gathered commits are late
    /// although the device idles between them, so their own rate would always justify them.
    ungathered_bandwidth: f64,
}

impl Planner {
    pub(super) fn new(options: &DiskOptions) -> Self {
        Self {
            model: DeviceModel::new(options),
            is_bandwidth_stated: options.bytes_per_second.is_some(),
            background: INITIAL_RATE,
            is_resting: true,
            late_windows: 0,
            unpaid_windows: 0,
            paid_windows_left: 0,
            ungathered_bandwidth: 0.0,
        }
    }

    /// Returns the part of the device's time that each class may take. It exceeds 1 where the
    /// classes have shown the estimate to be too low.
    pub(super) fn update(&mut self, usage: &Usage) -> [f64; CLASSES] {
        let (model, device, mut classes) = (&mut self.model, usage.device, usage.classes);
        let all = (device.bandwidth / model.bandwidth()).max(device.iops / model.iops());
        let used: f64 = classes.iter().map(|class| class.used).sum();
        // A removal transfers nothing, so it is no part of `all`.
        let others = (all - used + classes[IoClass::Removal as usize].used) * model.bandwidth();
        model.update(device);
        self.late_windows = match model.lateness(device) >= SATURATED {
            true => self.late_windows.saturating_add(1),
            false => 0,
        };
        let read_ahead = &mut classes[IoClass::ReadAhead as usize].used;
        let (own, bandwidth) = (read_ahead.min(OWN_READ_AHEAD), model.bandwidth());
        *read_ahead -= own;
        if let Some(late) = usage.late_appends.filter(|_| used > own) {
            let most = if device.has_waited { f64::MAX } else { 1.0 };
            self.background *= (GAIN * (TOLERATED - late)).exp().clamp(MIN_CHANGE, most);
        }
        self.background = self.background.max(MIN_RATE);
        let is_at_limit = self.is_bandwidth_stated
            || model.is_saturated()
            || device.iops >= MAX_UTILIZATION * model.iops();
        if is_at_limit || !device.has_waited {
            let left = (MAX_UTILIZATION - others.max(0.0) / bandwidth).max(MIN_BACKGROUND) - own;
            self.background = self.background.min(left * bandwidth);
        }
        self.is_resting = used <= own || self.background <= MIN_RATE;
        let mut parts = divide(self.background / bandwidth, &classes);
        parts[IoClass::ReadAhead as usize] += OWN_READ_AHEAD;
        parts
    }

    /// Whether commits are gathered in the next window. That costs latency, and pays only if the
    /// device then takes more small appends than it could write twice.
    pub(super) fn gathers_commits(&mut self, usage: &Usage) -> bool {
        let (twice, bandwidth) = (2.0 * usage.small_appends, self.model.bandwidth());
        let has_bypassed = usage.bypassed > usage.small_appends / 3.0;
        if !has_bypassed {
            self.ungathered_bandwidth = bandwidth.max(usage.device.bandwidth);
        }
        let pays = self.model.is_saturated()
            && MAX_UTILIZATION * twice > bandwidth.max(self.ungathered_bandwidth)
            && has_bypassed;
        self.paid_windows_left = match pays {
            true => 2 * AVERAGED_WINDOWS,
            false => self.paid_windows_left.saturating_sub(1),
        };
        if self.paid_windows_left > 0 || !self.model.is_saturated() {
            self.unpaid_windows = 0;
            return self.paid_windows_left > 0;
        }
        let ungathered = usage.device.bandwidth + usage.bypassed;
        let is_overloaded = self.late_windows >= AVERAGED_WINDOWS
            && ungathered > MAX_UTILIZATION * bandwidth
            && twice > ungathered / 2.0;
        let trial = self.unpaid_windows / AVERAGED_WINDOWS + 1;
        self.unpaid_windows = (self.unpaid_windows + u32::from(is_overloaded)) % TRIAL_CYCLE;
        is_overloaded && trial.is_power_of_two()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::WINDOW;
    use crate::model::Sample;
    use crate::usual_latency::UsualLatency;

    /// Large operations on a device that throttles what exceeds its `limit`.
    fn usage(wanted: f64, limit: f64) -> Usage {
        let bandwidth = wanted.min(limit);
        let late = 1.0 - bandwidth / wanted;
        Usage {
            device: Sample {
                span: WINDOW,
                bandwidth,
                iops: bandwidth / 1e6,
                late,
                ..Sample::default()
            },
            late_appends: Some(late),
            ..Usage::default()
        }
    }

    /// Ends a window in which `class` has run at `rate`. Returns the rate that it gets next.
    fn beside(planner: &mut Planner, class: IoClass, rate: f64, mut usage: Usage) -> f64 {
        usage.classes[class as usize].used = rate / planner.model.bandwidth();
        planner.update(&usage)[class as usize] * planner.model.bandwidth()
    }

    /// The rates that are asked of a device in a minute, by 40 MB/s of commits and a backlog's reader.
    fn beside_a_reader(options: &DiskOptions, limit: f64, waits: bool) -> Vec<f64> {
        let (mut planner, mut rate) = (Planner::new(options), 0.0);
        let window = |_| {
            let mut usage = usage(40e6 + rate, limit);
            usage.device.has_waited = waits;
            rate = beside(
                &mut planner,
                IoClass::ReadAhead,
                usage.device.bandwidth - 40e6,
                usage,
            );
            40e6 + rate
        };
        (0..300).map(window).collect()
    }

    #[test]
    fn work_that_waits_gets_the_whole_device_and_hardly_more() {
        for limit in [125e6, 2e9] {
            let rates = beside_a_reader(&DiskOptions::default(), limit, true);
            assert!(rates.iter().all(|it| *it < 1.06 * limit), "{rates:?}");
            let is_used = rates[100..].iter().all(|it| *it > 0.85 * limit);
            assert!(is_used, "{rates:?}");
        }
    }

    #[test]
    fn only_work_that_waits_exceeds_an_estimate_and_none_a_stated_one() {
        let stated = DiskOptions {
            bytes_per_second: Some(100_000_000),
            ..DiskOptions::default()
        };
        for (options, waits) in [(DiskOptions::default(), false), (stated, true)] {
            let rates = beside_a_reader(&options, 2e9, waits);
            assert!(rates.iter().all(|it| *it < 91e6), "{rates:?}");
        }
    }

    #[test]
    fn the_rate_settles_where_the_p99_rises_although_the_usual_latency_changes() {
        for (knee, micros) in [(20e6, 30_000), (100e6, 1000), (3e9, 100)] {
            let mut planner = Planner::new(&DiskOptions::default());
            let (usual, mut rate) = (UsualLatency::default(), 0.0);
            usual.learn(Duration::from_micros(micros), 10_000);
            for fast in [micros, 5 * micros].map(Duration::from_micros) {
                for _ in 0..200 {
                    let mut latencies = [fast; 200];
                    latencies[..10].fill(fast * if rate > knee { 10 } else { 1 });
                    let late = latencies.iter().filter(|it| usual.is_late(**it)).count();
                    if planner.is_resting {
                        latencies.iter().for_each(|it| usual.learn(*it, 1));
                        usual.update();
                    }
                    let mut usage = usage(1e6 + rate, 1e12);
                    (usage.late_appends, usage.device.has_waited) =
                        (Some(late as f64 / 200.0), true);
                    rate = beside(&mut planner, IoClass::Compaction, rate, usage);
                }
                assert!((0.8..1.06).contains(&(rate / knee)), "{rate} for {knee}");
            }
        }
    }

    #[test]
    fn commits_are_gathered_only_where_writing_twice_does_not_fit() {
        let mut planner = Planner::new(&DiskOptions::default());
        let mut gathers = |wanted, small_appends, bypassed| {
            let usage = Usage {
                small_appends,
                bypassed,
                ..usage(wanted, 125e6)
            };
            (0..3).for_each(|_| _ = planner.update(&usage));
            planner.gathers_commits(&usage)
        };
        assert!(!gathers(100e6, 50e6, 0.0), "the device keeps up");
        assert!(!gathers(1e9, 10e6, 0.0), "other I/O saturates it");
        assert!(gathers(1e9, 60e6, 0.0));
        assert!(gathers(90e6, 80e6, 70e6), "it keeps up only by gathering");
        let after_a_fall = (0..20).filter(|_| gathers(55e6, 50e6, 45e6));
        assert_eq!(after_a_fall.count(), 5);
        assert!(gathers(1e9, 60e6, 0.0));
        assert!(
            !gathers(120e6, 58e6, 0.0),
            "it is nearly full, and keeps up"
        );
        let in_vain = (0..3000).filter(|_| gathers(1e9, 60e6, 0.0)).count();
        assert!((10..100).contains(&in_vain), "{in_vain}");
    }

    #[test]
    fn outliers_under_a_steady_load_do_not_gather_commits() {
        let mut planner = Planner::new(&DiskOptions::default());
        for late in [0.4, 0.3, 0.15].repeat(50) {
            let mut usage = usage(400e6, 500e6);
            (usage.small_appends, usage.device.late) = (200e6, late);
            planner.update(&usage);
            assert!(!planner.gathers_commits(&usage));
        }
    }

    #[test]
    fn the_rate_of_gathered_commits_does_not_justify_them() {
        let mut planner = Planner::new(&DiskOptions::default());
        let mut gathers = |delivered, bypassed| {
            let usage = Usage {
                small_appends: 50e6,
                bypassed,
                ..usage(1e9, delivered)
            };
            (0..3).for_each(|_| _ = planner.update(&usage));
            planner.gathers_commits(&usage)
        };
        assert!(gathers(125e6, 0.0), "a trial begins");
        let gathered = (0..100).filter(|_| gathers(60e6, 45e6)).count();
        assert!(gathered < 25, "{gathered}");
    }
}
