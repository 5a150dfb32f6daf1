//! The token buckets of byte-rate quotas. All shards share them, so a quota holds for the broker
//! however a client's connections are spread.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use corelog_runtime::{Instant, RateLimiter};

/// How much unused quota a client can save up.
const BURST: Duration = Duration::from_secs(1);
/// Clients choose their ids freely. Beyond this many buckets in use, new clients share one.
const BUCKETS_MAX: usize = 65_536;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// A broker's buckets. A connection takes the lock only when its client id or the security metadata
/// has changed.
#[derive(Default, Debug)]
pub struct QuotaBuckets(Mutex<Table>);

#[derive(Default, Debug)]
struct Table {
    /// By a keyed hash, since names can be long. `None` is the shared bucket.
    buckets: HashMap<Option<u64>, Arc<Bucket>>,
    next_sweep: Option<Instant>,
}

impl QuotaBuckets {
    pub(super) fn get(&self, key: impl Hash, now: Instant) -> Arc<Bucket> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Table {
            buckets,
            next_sweep,
        } = &mut *table;
        if next_sweep.is_none_or(|due| due <= now) {
            // A bucket outlives its connections until it is full, or reconnecting would refill it.
            buckets.retain(|_, it| Arc::strong_count(it) > 1 || !it.0.debt(now).is_zero());
            *next_sweep = Some(now + SWEEP_INTERVAL);
        }
        let own = Some(buckets.hasher().hash_one(key));
        let key = own.filter(|_| buckets.len() < BUCKETS_MAX || buckets.contains_key(&own));
        Arc::clone(buckets.entry(key).or_default())
    }
}

/// A request costs its size divided by the rate. The bucket is full while the limiter has no debt.
#[derive(Debug, Default)]
pub(super) struct Bucket(RateLimiter);

impl Bucket {
    /// Returns [`Bucket::debt`] after the charge.
    pub(super) fn charge(&self, cost: Duration, now: Instant) -> Duration {
        let full_at = self.0.reserve(cost, Duration::ZERO, now) + cost;
        (full_at - now).saturating_sub(BURST)
    }

    /// How long until the clients are within their quota again.
    pub(super) fn debt(&self, now: Instant) -> Duration {
        self.0.debt(now).saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::now;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_idle_client_saves_up_one_second() {
        let start = now();
        let bucket = QuotaBuckets::default().get("alice", start);
        let later = start + 100 * SECOND;
        assert_eq!(bucket.charge(SECOND, later), Duration::ZERO);
        assert_eq!(bucket.charge(3 * SECOND, later), 3 * SECOND);
        assert_eq!(bucket.debt(later + SECOND), 2 * SECOND);
    }

    #[test]
    fn reconnecting_clears_no_debt() {
        let (buckets, start) = (QuotaBuckets::default(), now());
        buckets.get("alice", start).charge(61 * SECOND, start);
        let later = start + 20 * SECOND;
        assert_eq!(buckets.get("alice", later).debt(later), 40 * SECOND);
        assert_eq!(buckets.get("bob", later).debt(later), Duration::ZERO);
    }

    #[test]
    fn clients_beyond_the_limit_share_a_bucket_until_others_expire() {
        let (buckets, start) = (QuotaBuckets::default(), now());
        (0..BUCKETS_MAX).for_each(|client| drop(buckets.get(client, start)));
        let is_shared = |at| Arc::ptr_eq(&buckets.get("a", at), &buckets.get("b", at));
        assert!(is_shared(start));
        assert!(!is_shared(start + SWEEP_INTERVAL));
    }
}
