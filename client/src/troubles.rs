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
const TARGET: &str = "corelog_client::trouble";

/// Shorter stalls are normal during a broker restart, and are not logged.
const PATIENCE: Duration = Duration::from_secs(2);

/// Longer than any gap between retries, including timeouts. A subject with no attempt for this long
/// is no longer in use.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(120);

/// The stall reason and remedy for a nonexistent topic.
pub(crate) fn no_such_topic(name: &str) -> String {
    let code = ErrorCode::UnknownTopicOrPartition;
    format!("{code}: there is no such topic; `corelog topic create {name}` makes it")
}

/// The stall reason and remedy for a leaderless partition.
pub(crate) const NO_LEADER: &str =
    "LEADER_NOT_AVAILABLE: its broker is away; `corelog cluster describe` shows which one";

#[derive(Default)]
pub(crate) struct Troubles {
    /// Addresses that cannot be connected to.
    unreachable: Mutex<Standstill>,
    /// Partitions, groups and other subjects that are getting retriable errors.
    refused: Mutex<Standstill>,
    /// Keeps the success path lock-free.
    are_refusals: AtomicBool,
}

/// The stalled subjects by name, and whether the warning has been logged.
#[derive(Default)]
struct Standstill {
    since: BTreeMap<String, Attempts>,
    is_told: bool,
}

struct Attempts {
    first: Instant,
    last: Instant,
}

impl Troubles {
    /// Records that connecting failed for all `addresses`. `why` is the last error.
    pub(crate) fn unreachable<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a str>,
        why: &dyn Display,
    ) {
        let mut unreachable = lock(&self.unreachable);
        let mut is_news = false;
        for address in addresses {
            is_news |= unreachable.goes_on(address, Duration::ZERO);
        }
        if is_news {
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
    pub(crate) fn refused(&self, what: &dyn Display, why: &dyn Display) {
        self.refused_for(PATIENCE, what, why);
    }

    /// Like [`refused`](Self::refused), for a nonexistent topic. Warns sooner, because only a very
    /// recent creation explains it, not a restart.
    pub(crate) fn missing(&self, topic: &dyn Display, why: &dyn Display) {
        self.refused_for(PATIENCE / 4, topic, why);
    }

    fn refused_for(&self, patience: Duration, what: &dyn Display, why: &dyn Display) {
        let mut refused = lock(&self.refused);
        self.are_refusals.store(true, Ordering::Relaxed);
        if refused.goes_on(&what.to_string(), patience) {
            match refused.since.len() - 1 {
                0 => warn!(target: TARGET, "{what}: {why}; trying again"),
                others => warn!(target: TARGET, "{what}, and {others} more: {why}; trying again"),
            }
        }
    }

    /// Records a success.
    #[inline]
    pub(crate) fn served(&self, what: &dyn Display) {
        if self.are_refusals.load(Ordering::Relaxed) {
            self.served_again(what);
        }
    }

    /// Drops a subject whose operation has returned an error to the caller.
    pub(crate) fn given_up(&self, what: &dyn Display) {
        let mut refused = lock(&self.refused);
        refused.since.remove(&what.to_string());
        self.are_refusals
            .store(!refused.since.is_empty(), Ordering::Relaxed);
    }

    fn served_again(&self, what: &dyn Display) {
        let mut refused = lock(&self.refused);
        if refused.is_over(&what.to_string()) {
            info!(target: TARGET, "{what}: served again");
        }
        self.are_refusals
            .store(!refused.since.is_empty(), Ordering::Relaxed);
    }
}

fn lock(standstill: &Mutex<Standstill>) -> MutexGuard<'_, Standstill> {
    standstill.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Standstill {
    /// Returns true if the warning should be logged now.
    fn goes_on(&mut self, what: &str, patience: Duration) -> bool {
        let now = Instant::now();
        self.forget_old(now);
        self.is_told &= !self.since.is_empty();
        let attempts = self.since.entry(what.to_owned()).or_insert(Attempts {
            first: now,
            last: now,
        });
        attempts.last = now;
        let is_news = !self.is_told && now - attempts.first >= patience;
        self.is_told |= is_news;
        is_news
    }

    /// Records a success. Returns true if that ends a stall that was logged.
    fn is_over(&mut self, what: &str) -> bool {
        self.since.remove(what);
        self.forget_old(Instant::now());
        self.since.is_empty() && std::mem::take(&mut self.is_told)
    }

    fn forget_old(&mut self, now: Instant) {
        self.since
            .retain(|_, attempts| now - attempts.last < FORGOTTEN_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_standstill_is_told_once_and_its_end_once() {
        let mut standstill = Standstill::default();
        for round in 0..3 {
            assert!(standstill.goes_on("a", Duration::ZERO), "round {round}");
            for _ in 0..100 {
                tokio::time::advance(SECOND).await;
                assert!(!standstill.goes_on("a", Duration::ZERO));
                assert!(!standstill.goes_on("b", Duration::ZERO));
            }
            assert!(!standstill.is_over("a"), "b does not go on");
            assert!(!standstill.is_over("a"));
            assert!(standstill.is_over("b"));
            assert!(!standstill.is_over("b"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_passes_soon_is_not_told() {
        let mut standstill = Standstill::default();
        assert!(!standstill.goes_on("a", PATIENCE));
        tokio::time::advance(PATIENCE / 2).await;
        assert!(!standstill.goes_on("a", PATIENCE));
        assert!(!standstill.is_over("a"), "nobody heard of it");
        assert!(!standstill.goes_on("a", PATIENCE), "it begins anew");
        tokio::time::advance(PATIENCE).await;
        assert!(standstill.goes_on("a", PATIENCE));
        assert!(standstill.is_over("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn what_nobody_wants_any_more_is_forgotten() {
        let mut standstill = Standstill::default();
        assert!(standstill.goes_on("gone", Duration::ZERO));
        tokio::time::advance(FORGOTTEN_AFTER).await;
        assert!(standstill.goes_on("a", Duration::ZERO), "it is news");
        assert!(!standstill.goes_on("gone", Duration::ZERO));
        assert!(!standstill.is_over("a"), "the other one does not go on");
        tokio::time::advance(FORGOTTEN_AFTER).await;
        assert!(standstill.is_over("a"));
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_given_up_holds_nothing_up_any_more() {
        let troubles = Troubles::default();
        let is_told = || lock(&troubles.refused).is_told;
        for topic in ["gone", "next"] {
            troubles.refused(&topic, &"unknown");
            assert!(!is_told(), "{topic} begins anew");
            tokio::time::advance(PATIENCE).await;
            troubles.refused(&topic, &"unknown");
            assert!(is_told(), "{topic} is news");
            troubles.given_up(&topic);
            assert!(!troubles.are_refusals.load(Ordering::Relaxed));
        }
    }
}
