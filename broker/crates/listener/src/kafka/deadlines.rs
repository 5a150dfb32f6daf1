//! Deadlines from the `timeout_ms` of Produce and DeleteRecords.
//!
//! In Kafka the timeout covers only replication. So work that involves only the leader gets at
//! least the default timeout. Otherwise a slow fsync would time out although the records are
//! written, and a non-idempotent producer would duplicate them.

use std::time::Duration;

use corelog_metadata::PartitionImage;
use corelog_runtime::Instant;

use crate::MAX_TIMEOUT;

/// The clients' default request timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The deadline also covers the leader's append, which would keep failing with a timeout of a few
/// milliseconds.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);

/// When a request's partitions fail with REQUEST_TIMED_OUT.
#[derive(Clone, Copy)]
pub struct Deadlines {
    leader_only: Instant,
    with_followers: Instant,
}

impl Deadlines {
    /// A timeout of zero or less means the default.
    #[inline]
    pub fn new(now: Instant, timeout_ms: i32) -> Self {
        let asked = u64::try_from(timeout_ms).ok().filter(|&ms| ms > 0);
        let asked = asked.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
        Self {
            leader_only: now + asked.clamp(DEFAULT_TIMEOUT, MAX_TIMEOUT),
            with_followers: now + asked.clamp(MIN_TIMEOUT, MAX_TIMEOUT),
        }
    }

    /// The deadline for a response that does not wait for followers.
    pub(super) fn for_leader(self) -> Instant {
        self.leader_only
    }

    /// The deadline for a response that waits for the ISR.
    #[inline]
    pub fn for_in_sync_replicas(self, partition: Option<&PartitionImage>) -> Instant {
        // With the default timeout, the partition need not be loaded from memory.
        let differs = self.with_followers != self.leader_only;
        match differs && partition.is_some_and(|it| it.in_sync_replicas.len() > 1) {
            true => self.with_followers,
            false => self.leader_only,
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::BrokerId;

    use super::*;

    #[test]
    fn a_short_timeout_bounds_the_wait_for_followers_only() {
        let now = corelog_runtime::now();
        let brokers = [BrokerId::new(1), BrokerId::new(2)];
        let alone = PartitionImage::with_replicas(&brokers[..1]);
        let replicated = PartitionImage::with_replicas(&brokers);
        for (asked, leader_only, with_followers) in [
            (i32::MIN, 30, 30),
            (0, 30, 30),
            (1, 30, 1),
            (3_000, 30, 3),
            (40_000, 40, 40),
            (i32::MAX, 900, 900),
        ] {
            let deadlines = Deadlines::new(now, asked);
            let given = [
                deadlines.for_leader(),
                deadlines.for_in_sync_replicas(Some(&alone)),
                deadlines.for_in_sync_replicas(Some(&replicated)),
            ];
            let expected = [leader_only, leader_only, with_followers].map(Duration::from_secs);
            assert_eq!(given.map(|it| it - now), expected, "{asked} ms");
        }
    }
}
