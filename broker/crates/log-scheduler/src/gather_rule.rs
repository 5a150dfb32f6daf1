//! Decides whether commits are gathered. No I/O and no clock.
//!
//! Gathering costs latency. It pays only while the device cannot write small appends at `sync` twice,
//! and only if the gathered appends then bypass the journal.

use std::time::Duration;

/// Commits are gathered while the device is overloaded for this part of the time, and small appends
/// at `sync` are this part of its bandwidth. Both are averages.
const MIN_OVERLOAD: f64 = 0.1;
const MIN_SMALL_APPENDS: f64 = 0.35;
const AVERAGED: Duration = Duration::from_millis(400);
/// Gathering goes on for this long afterwards. Gathered commits are few, so windows differ much, and
/// producers pause now and then.
const HOLD: Duration = Duration::from_secs(2);
/// Gathering pauses if less than this part of the small appends has bypassed for [`TRIAL`].
const MIN_BYPASSED: f64 = 0.3;
const TRIAL: Duration = Duration::from_millis(800);
/// The pause doubles each time, up to the longest.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// What happened in one window.
#[derive(Debug, Clone, Copy)]
pub(super) struct GatherSample {
    pub(super) span: Duration,
    pub(super) is_saturated: bool,
    /// The part of the time that the device was overloaded.
    pub(super) overload: f64,
    /// The parts of its bandwidth that small appends at `sync` were, and those of them that bypassed.
    pub(super) small_appends: f64,
    pub(super) bypassed: f64,
}

#[derive(Debug, Default)]
pub(super) struct GatherRule {
    /// For how long commits are still gathered.
    hold_left: Duration,
    overload: f64,
    small_appends: f64,
    /// For how long gathering has been in vain.
    in_vain: Duration,
    pause: Duration,
    pause_left: Duration,
}

impl GatherRule {
    /// Returns whether commits are gathered in the next window.
    pub(super) fn update(&mut self, sample: GatherSample) -> bool {
        let gathered = !self.hold_left.is_zero();
        let weight = sample.span.div_duration_f64(AVERAGED).min(1.0);
        self.overload += weight * (sample.overload - self.overload);
        self.small_appends += weight * (sample.small_appends - self.small_appends);
        self.hold_left = self.hold_left.saturating_sub(sample.span);
        self.pause_left = self.pause_left.saturating_sub(sample.span);
        if gathered && sample.span < TRIAL && sample.small_appends >= MIN_SMALL_APPENDS {
            match sample.bypassed <= MIN_BYPASSED * sample.small_appends {
                true => self.in_vain += sample.span,
                false => (self.in_vain, self.pause) = (Duration::ZERO, Duration::ZERO),
            }
        }
        if self.in_vain >= TRIAL {
            self.pause = (2 * self.pause).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            (self.in_vain, self.pause_left) = (Duration::ZERO, self.pause);
            self.hold_left = Duration::ZERO;
        }
        if (gathered || sample.is_saturated)
            && self.pause_left.is_zero()
            && self.overload >= MIN_OVERLOAD
            && self.small_appends >= MIN_SMALL_APPENDS
        {
            self.hold_left = HOLD;
        }
        !self.hold_left.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVERLOADED: GatherSample = GatherSample {
        span: Duration::from_millis(200),
        is_saturated: true,
        overload: 0.5,
        small_appends: 0.5,
        bypassed: 0.45,
    };

    /// In how many of 100 such windows commits are gathered.
    fn gathered(rule: &mut GatherRule, sample: GatherSample) -> usize {
        (0..100).filter(|_| rule.update(sample)).count()
    }

    #[test]
    fn commits_are_gathered_only_while_small_appends_overload_the_device() {
        let mut rule = GatherRule::default();
        let beside_others = GatherSample {
            small_appends: 0.1,
            ..OVERLOADED
        };
        assert_eq!(gathered(&mut rule, beside_others), 0);
        assert!(gathered(&mut rule, OVERLOADED) > 90);
        assert!(
            gathered(
                &mut rule,
                GatherSample {
                    overload: 0.0,
                    ..OVERLOADED
                }
            ) < 15
        );
    }

    #[test]
    fn gathering_outlasts_a_pause_of_the_producers() {
        let mut rule = GatherRule::default();
        gathered(&mut rule, OVERLOADED);
        let paused = GatherSample {
            overload: 0.0,
            small_appends: 0.01,
            bypassed: 0.0,
            ..OVERLOADED
        };
        assert!((0..6).all(|_| rule.update(paused)));
        assert_eq!(gathered(&mut rule, OVERLOADED), 100);
    }

    #[test]
    fn gathering_that_lets_nothing_bypass_is_tried_ever_more_rarely() {
        let in_vain = GatherSample {
            bypassed: 0.0,
            ..OVERLOADED
        };
        let mut rule = GatherRule::default();
        let trials: Vec<_> = (0..30).map(|_| gathered(&mut rule, in_vain)).collect();
        assert!(trials[15..].iter().sum::<usize>() <= 12, "{trials:?}");
    }
}
