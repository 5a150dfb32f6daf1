//! The token buckets of byte-rate quotas. All shards share them, so a quota holds for the broker
//! however a client's connections are spread.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use corelog_runtime::Instant;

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
            buckets.retain(|_, it| Arc::strong_count(it) > 1 || !it.time_to_fill(now).is_zero());
            *next_sweep = Some(now + SWEEP_INTERVAL);
        }
        let own = Some(buckets.hasher().hash_one(key));
        let key = own.filter(|_| buckets.len() < BUCKETS_MAX || buckets.contains_key(&own));
        let new = || {
            Arc::new(Bucket {
                created: now,
                full_at: AtomicU64::new(0),
            })
        };
        Arc::clone(buckets.entry(key).or_insert_with(new))
    }
}

/// Counts in time: a request costs its size divided by the rate.
#[derive(Debug)]
pub(super) struct Bucket {
    created: Instant,
    /// In nanoseconds since `created`.
    full_at: AtomicU64,
}

impl Bucket {
    /// Returns [`Bucket::debt`] after the charge.
    pub(super) fn charge(&self, cost: Duration, now: Instant) -> Duration {
        let (cost, now) = (nanos(cost), nanos(now.duration_since(self.created)));
        let charged = |full_at: u64| full_at.max(now).saturating_add(cost);
        let relaxed = Ordering::Relaxed;
        let (Ok(before) | Err(before)) = self
            .full_at
            .fetch_update(relaxed, relaxed, |it| Some(charged(it)));
        Duration::from_nanos(charged(before) - now).saturating_sub(BURST)
    }

    /// How long until the clients are within their quota again.
    pub(super) fn debt(&self, now: Instant) -> Duration {
        self.time_to_fill(now).saturating_sub(BURST)
    }

    fn time_to_fill(&self, now: Instant) -> Duration {
        let full_at = Duration::from_nanos(self.full_at.load(Ordering::Relaxed));
        (self.created + full_at).duration_since(now)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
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
