use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{Simulator, now};

use super::{DeferralLimits, DeferredLog, DeferredLogs};
use crate::LogOptions;

const MIB: u64 = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

/// What a steady load of 20 s has led to.
#[derive(Debug, Default)]
struct Outcome {
    /// From the tenth second on: the most bytes released in 100 ms, for one that was appended.
    peak: f64,
    mean_bytes: usize,
    longest_wait: Duration,
    most_waiting_bytes: u64,
    ring_bytes: u64,
}

/// Appends `bytes` 20 times a millisecond, each to the log that `log_of` gives for its number.
fn outcome(bytes: usize, may_extend: bool, log_of: impl Fn(usize) -> usize) -> Outcome {
    let mut options = LogOptions::default();
    options.journal.file_bytes = 64 * MIB;
    let mut limits = DeferralLimits::new(&options, 192 << 20, 0);
    limits.max_ring_bytes = 192 * MIB;
    let mut deferred = DeferredLogs::new(limits);
    let logs: Vec<_> = (0..10_000_usize).map(Rc::new).collect();
    let (mut tickets, mut outcome) = (vec![None; logs.len()], Outcome::default());
    let (mut windows, mut releases) = ([0; 200], 0);
    let began = Simulator::new(1).run(async { now() });
    for number in 0..400_000 {
        let (index, window) = (log_of(number), number / 2000);
        let now = began + Duration::from_micros(50 * number as u64);
        let ticket = *tickets[index].get_or_insert_with(|| {
            let log = Rc::downgrade(&logs[index]);
            deferred.push(log, may_extend, now)
        });
        let mut enter = |it: DeferredLog| {
            let log = it.log.upgrade().and_then(|it| it.downcast::<usize>().ok());
            tickets[*log.expect("one of the logs")] = None;
            windows[window] += it.bytes;
            releases += usize::from(window >= 100);
            outcome.longest_wait = outcome.longest_wait.max(now - it.since);
        };
        if !deferred.add(ticket, bytes) {
            enter(deferred.release(ticket).expect("it waits"));
        }
        if deferred.is_step_due() {
            deferred.step(now, &mut enter);
        }
        if number % 20 == 0
            && deferred
                .deadline(now)
                .is_some_and(|it| it <= now + SECOND / 1000)
        {
            deferred.release_full(now, &mut enter);
        }
        deferred.limits.ring_bytes = deferred.limits.wanted_ring_bytes;
        let [usual, extended] = deferred.waiting_bytes;
        outcome.most_waiting_bytes = outcome.most_waiting_bytes.max(usual + extended);
    }
    let most = windows[100..].iter().copied().max().unwrap_or(0);
    Outcome {
        peak: most as f64 / (2000 * bytes) as f64,
        mean_bytes: windows[100..].iter().sum::<usize>() / releases,
        ring_bytes: deferred.limits.ring_bytes,
        ..outcome
    }
}

#[test]
fn logs_that_fill_together_are_released_evenly() {
    for logs in [20, 100, 500, 3000] {
        let found = outcome(4000, true, |number| number % logs);
        assert!(found.peak < 1.25, "{logs}: {found:?}");
    }
}

#[test]
fn a_slow_log_neither_holds_the_others_back_nor_grows_the_ring() {
    let found = outcome(4000, true, |it| if it % 1999 == 0 { 20 } else { it % 20 });
    assert!(found.peak < 1.25, "{found:?}");
    assert!(found.longest_wait <= SECOND, "{found:?}");
    assert_eq!(found.ring_bytes, 64 * MIB);
}

#[test]
fn many_busy_logs_wait_for_an_extent_within_the_memory_and_the_flush_age() {
    for bytes in [600, 4000] {
        let found = outcome(bytes, true, |number| number % 3000);
        assert!(found.mean_bytes > 24 << 10, "{found:?}");
        assert!(found.longest_wait <= 10 * SECOND, "{found:?}");
        assert!(found.most_waiting_bytes < 72 * MIB, "{found:?}");
    }
}

#[test]
fn a_deferral_is_extended_only_where_that_is_allowed_and_pays() {
    for (bytes, may_extend, logs) in [(4000, false, 3000), (80, true, 50), (1000, true, 10_000)] {
        let found = outcome(bytes, may_extend, |number| number % logs);
        assert!(found.longest_wait <= SECOND, "{logs}: {found:?}");
        assert_eq!(found.ring_bytes, 64 * MIB, "{logs}");
    }
}
