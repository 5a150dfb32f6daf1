//! Applies a connection's byte-rate quotas.

use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use corelog_runtime::{Instant, now, sleep};
use corelog_security::canary::{Canary, is_planted};
use corelog_security::{QuotaKey, SecurityImage};

use super::Access;
use super::buckets::Bucket;
use crate::flow::FlowControl;

/// Bounds how long a connection whose client has gone can stay unread. The debt remains.
const THROTTLE_MAX: Duration = Duration::from_secs(5 * 60);
/// How soon a wait notices a closing connection or a changed quota.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Traffic {
    Produce,
    Fetch,
}

/// A wait that a client owes for exceeding its quota.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Throttle {
    traffic: Traffic,
    until: Instant,
}

impl Throttle {
    fn new(traffic: Traffic, debt: Duration, now: Instant) -> Option<Self> {
        let until = now + debt.min(THROTTLE_MAX);
        (until > now).then_some(Self { traffic, until })
    }

    /// Kafka's `throttle_time_ms`: only what is left, or a client that obeys it would wait twice.
    pub(crate) fn remaining_ms(self) -> i32 {
        let left = self.until.duration_since(now());
        i32::try_from(left.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
    }
}

#[derive(Default)]
pub(super) struct ResolvedQuotas {
    /// The image that they were resolved in.
    security: Weak<SecurityImage>,
    produce: Option<Limit>,
    fetch: Option<Limit>,
}

struct Limit {
    bytes_per_second: f64,
    bucket: Arc<Bucket>,
}

impl Access {
    /// Counts the records of a response, also against the quota.
    #[inline]
    pub(crate) fn charge_fetch(&self, bytes: usize) -> Option<Throttle> {
        self.usage.fetch_bytes.add(bytes as u64);
        self.charge(Traffic::Fetch, || bytes)
    }

    /// Counts bytes against the quota. `bytes` is called only if there is one.
    #[inline]
    pub(crate) fn charge(
        &self,
        traffic: Traffic,
        bytes: impl FnOnce() -> usize,
    ) -> Option<Throttle> {
        self.with_limit(traffic, |limit| {
            let cost = Duration::try_from_secs_f64(bytes() as f64 / limit.bytes_per_second);
            let (cost, now) = (cost.unwrap_or(THROTTLE_MAX), now());
            let debt = limit.bucket.charge(cost, now);
            let throttle = Throttle::new(traffic, debt, now)?;
            self.count_throttled(debt.min(cost));
            Some(throttle)
        })
    }

    /// `Some` while the client is over its quota.
    #[inline]
    pub(crate) fn throttle(&self, traffic: Traffic) -> Option<Throttle> {
        self.with_limit(traffic, |limit| {
            let now = now();
            Throttle::new(traffic, limit.bucket.debt(now), now)
        })
    }

    /// Like [`Access::throttle`], but each wait earns one fetch. Otherwise clients that share the quota
    /// could keep it exceeded, and this one would never be served.
    #[inline]
    pub(crate) fn throttle_unless_waited(&self) -> Option<Throttle> {
        self.throttle(Traffic::Fetch)
            .filter(|_| !self.has_waited_to_fetch.take())
    }

    /// One second's worth of the fetch quota, so that no response is followed by a long silence.
    #[inline]
    pub(crate) fn max_fetch_bytes(&self) -> usize {
        let bytes = self.with_limit(Traffic::Fetch, |it| Some(it.bytes_per_second as usize));
        bytes.unwrap_or(usize::MAX).max(1)
    }

    /// Ends early if the connection closes or the quota changes. Hold no shared memory meanwhile.
    pub(crate) async fn wait_out(&self, throttle: Throttle, flow: &FlowControl) {
        let produces = &self.router().metrics().added().produces_throttled;
        let _produce = matches!(throttle.traffic, Traffic::Produce).then(|| produces.raise());
        let _throttled = self.usage.begin_throttle();
        while now() < throttle.until
            && !flow.is_closing()
            && self.throttle(throttle.traffic).is_some()
        {
            sleep(throttle.until.duration_since(now()).min(RECHECK_INTERVAL)).await;
        }
        self.has_waited_to_fetch
            .set(matches!(throttle.traffic, Traffic::Fetch));
    }

    #[inline]
    fn with_limit<T>(
        &self,
        traffic: Traffic,
        apply: impl FnOnce(&Limit) -> Option<T>,
    ) -> Option<T> {
        self.router().with_image(|image| {
            if image.security.quotas().is_empty() {
                return None;
            }
            let mut quotas = self.quotas.borrow_mut();
            if !std::ptr::eq(quotas.security.as_ptr(), Arc::as_ptr(&image.security)) {
                *quotas = self.resolve_quotas(&image.security)?;
            }
            apply(match traffic {
                Traffic::Produce => quotas.produce.as_ref()?,
                Traffic::Fetch => quotas.fetch.as_ref()?,
            })
        })
    }

    #[cold]
    fn resolve_quotas(&self, security: &Arc<SecurityImage>) -> Option<ResolvedQuotas> {
        let (user, client_id) = (
            self.requester.get()?.principal.name(),
            self.client_id.borrow(),
        );
        let limit = |key| {
            let quota = security.quotas().resolve(key, user, &client_id)?;
            let names = (
                quota.per_user.then_some(user),
                quota.per_client_id.then_some(&**client_id),
            );
            let shard =
                is_planted(Canary::QuotaForEachShard).then_some(Rc::as_ptr(&self.authorizer));
            // With the rate in the key, a corrected quota inherits no debt.
            let key = (key, names, quota.rate.to_bits(), shard);
            Some(Limit {
                bytes_per_second: quota.rate,
                bucket: self.authorizer.buckets.get(key, now()),
            })
        };
        Some(ResolvedQuotas {
            security: Arc::downgrade(security),
            produce: limit(QuotaKey::ProducerByteRate),
            fetch: limit(QuotaKey::ConsumerByteRate),
        })
    }

    fn count_throttled(&self, time: Duration) {
        let total = &self.authorizer.throttled;
        let before = total.replace(total.get().saturating_add(time));
        self.router()
            .metrics()
            .throttled_seconds
            .add(total.get().as_secs() - before.as_secs());
    }
}
