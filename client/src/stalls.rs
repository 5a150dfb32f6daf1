//! Logs stalls, which the client's internal retries would otherwise hide from the operator.
//!
//! Each stall produces one warning and one info event on recovery, with the `tracing` target
//! [`TARGET`]. Failures of the same subject within `EXPIRE_AFTER` belong to the same stall.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_protocol::ErrorCode;
use tokio::time::Instant;
use tracing::{info, warn};

/// Public interface: applications filter on this target.
pub(crate) const TARGET: &str = "corelog_client::trouble";

/// Shorter stalls are normal during a broker restart, and are not logged.
const WARN_AFTER: Duration = Duration::from_secs(2);

/// Longer than any gap between retries, including timeouts. A subject with no attempt for this long
/// is no longer in use.
const EXPIRE_AFTER: Duration = Duration::from_secs(120);

/// The stall reason and remedy for a nonexistent topic.
pub(crate) fn no_such_topic(name: &str) -> String {
    let code = ErrorCode::UnknownTopicOrPartition;
    format!("{code}: there is no such topic; `corelog topic create {name}` makes it")
}

/// The stall reason and remedy for a leaderless partition.
pub(crate) const NO_LEADER: &str =
    "LEADER_NOT_AVAILABLE: its broker is away; `corelog cluster describe` shows which one";

#[derive(Default)]
pub(crate) struct StallReporter {
    /// Addresses that cannot be connected to.
    unreachable: Mutex<Stall>,
    /// Partitions, groups and other subjects that are getting retriable errors.
    refused: Mutex<Stall>,
    /// Keeps the success path lock-free.
    has_rejections: AtomicBool,
}

/// The stalled subjects by name, and whether the warning has been logged.
#[derive(Default)]
struct Stall {
    since: BTreeMap<String, Attempts>,
    is_reported: bool,
}

struct Attempts {
    first: Instant,
    last: Instant,
}

impl StallReporter {
    /// Records that connecting failed for all `addresses`. `why` is the last error.
    pub(crate) fn unreachable<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a str>,
        why: &dyn Display,
    ) {
        let mut unreachable = lock(&self.unreachable);
        let mut should_warn = false;
        for address in addresses {
            should_warn |= unreachable.record_failure(address, Duration::ZERO);
        }
        if should_warn {
            warn!(target: TARGET, "no connection to a broker: {why}; trying again");
        }
    }

    /// Records a successful connection to `address`, which ends the stall for all `addresses`.
    pub(crate) fn reached<'a>(&self, addresses: impl IntoIterator<Item = &'a str>, address: &str) {
        let mut unreachable = lock(&self.unreachable);
        let mut is_over = false;
        for candidate in addresses {
            is_over |= unreachable.is_over(candidate);
        }
        if is_over {
            info!(target: TARGET, "connected to {address} again");
        }
    }

    /// Records a retriable error from a reachable broker.
    pub(crate) fn record_rejection(&self, what: &dyn Display, why: &dyn Display) {
        self.record_rejection_with_delay(WARN_AFTER, what, why);
    }

    /// Like [`record_rejection`](Self::record_rejection), for a nonexistent topic. Warns sooner,
    /// because only a very recent creation explains it, not a restart.
    pub(crate) fn missing(&self, topic: &dyn Display, why: &dyn Display) {
        self.record_rejection_with_delay(WARN_AFTER / 4, topic, why);
    }

    fn record_rejection_with_delay(
        &self,
        warn_after: Duration,
        what: &dyn Display,
        why: &dyn Display,
    ) {
        let mut refused = lock(&self.refused);
        self.has_rejections.store(true, Ordering::Relaxed);
        if refused.record_failure(&what.to_string(), warn_after) {
            match refused.since.len() - 1 {
                0 => warn!(target: TARGET, "{what}: {why}; trying again"),
                others => warn!(target: TARGET, "{what}, and {others} more: {why}; trying again"),
            }
        }
    }

    /// Records a success.
    #[inline]
    pub(crate) fn served(&self, what: &dyn Display) {
        if self.has_rejections.load(Ordering::Relaxed) {
            self.served_again(what);
        }
    }

    /// Drops a subject whose operation has returned an error to the caller.
    pub(crate) fn given_up(&self, what: &dyn Display) {
        let mut rejected = lock(&self.refused);
        rejected.since.remove(&what.to_string());
        self.has_rejections
            .store(!rejected.since.is_empty(), Ordering::Relaxed);
    }

    fn served_again(&self, what: &dyn Display) {
        let mut refused = lock(&self.refused);
        if refused.is_over(&what.to_string()) {
            info!(target: TARGET, "{what}: served again");
        }
        self.has_rejections
            .store(!refused.since.is_empty(), Ordering::Relaxed);
    }
}

fn lock(stall: &Mutex<Stall>) -> MutexGuard<'_, Stall> {
    stall.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Stall {
    /// Returns true if the warning should be logged now.
    fn record_failure(&mut self, what: &str, warn_after: Duration) -> bool {
        let now = Instant::now();
        self.forget_old(now);
        self.is_reported &= !self.since.is_empty();
        let attempts = self.since.entry(what.to_owned()).or_insert(Attempts {
            first: now,
            last: now,
        });
        attempts.last = now;
        let should_warn = !self.is_reported && now - attempts.first >= warn_after;
        self.is_reported |= should_warn;
        should_warn
    }

    /// Records a success. Returns true if that ends a stall that was logged.
    fn is_over(&mut self, what: &str) -> bool {
        self.since.remove(what);
        self.forget_old(Instant::now());
        self.since.is_empty() && std::mem::take(&mut self.is_reported)
    }

    fn forget_old(&mut self, now: Instant) {
        self.since
            .retain(|_, attempts| now - attempts.last < EXPIRE_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_stall_and_its_end_are_each_logged_once() {
        let mut stall = Stall::default();
        for round in 0..3 {
            assert!(stall.record_failure("a", Duration::ZERO), "round {round}");
            for _ in 0..100 {
                tokio::time::advance(SECOND).await;
                assert!(!stall.record_failure("a", Duration::ZERO));
                assert!(!stall.record_failure("b", Duration::ZERO));
            }
            assert!(!stall.is_over("a"), "b does not go on");
            assert!(!stall.is_over("a"));
            assert!(stall.is_over("b"));
            assert!(!stall.is_over("b"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_stall_is_not_logged() {
        let mut stall = Stall::default();
        assert!(!stall.record_failure("a", WARN_AFTER));
        tokio::time::advance(WARN_AFTER / 2).await;
        assert!(!stall.record_failure("a", WARN_AFTER));
        assert!(!stall.is_over("a"), "nobody heard of it");
        assert!(!stall.record_failure("a", WARN_AFTER), "it begins anew");
        tokio::time::advance(WARN_AFTER).await;
        assert!(stall.record_failure("a", WARN_AFTER));
        assert!(stall.is_over("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_without_retries_expires() {
        let mut stall = Stall::default();
        assert!(stall.record_failure("gone", Duration::ZERO));
        tokio::time::advance(EXPIRE_AFTER).await;
        assert!(stall.record_failure("a", Duration::ZERO), "it is news");
        assert!(!stall.record_failure("gone", Duration::ZERO));
        assert!(!stall.is_over("a"), "the other one does not go on");
        tokio::time::advance(EXPIRE_AFTER).await;
        assert!(stall.is_over("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_given_up_holds_nothing_up_any_more() {
        let stalls = StallReporter::default();
        let is_reported = || lock(&stalls.refused).is_reported;
        for topic in ["gone", "next"] {
            stalls.record_rejection(&topic, &"unknown");
            assert!(!is_reported(), "{topic} begins anew");
            tokio::time::advance(WARN_AFTER).await;
            stalls.record_rejection(&topic, &"unknown");
            assert!(is_reported(), "{topic} is news");
            stalls.given_up(&topic);
            assert!(!stalls.has_rejections.load(Ordering::Relaxed));
        }
    }
}
