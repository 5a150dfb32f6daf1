//! Fences delayed TxnOffsetCommit requests from connections that their producer has abandoned.
//!
//! Under KIP-98 all of a producer's transactions share one epoch. A delayed commit would join the
//! next transaction and rewind the group. So once a producer has committed offsets on one
//! connection, its commits on older connections are rejected.
//!
//! A producer may also time out and abort without committing on a newer connection. If an aborted
//! transaction included this partition but wrote no offsets, they may still be in flight, so all
//! connections accepted before the marker are fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::Instant;
use corelog_types::{ApiError, ProducerIdAndEpoch};

/// Limit on producers tracked per coordinator. The least recently used is evicted.
const PRODUCERS_MAX: usize = 20_000;

/// Each producer's newest connection. Not persisted, so it is kept across reloads of the state
/// machine.
pub(super) struct NewestConnections {
    /// `connections.max.idle.ms`: by then an idle older connection has been closed.
    remembered_for: Duration,
    by_producer: BTreeMap<ProducerIdAndEpoch, Newest>,
    by_use: BTreeSet<(Instant, ProducerIdAndEpoch)>,
}

#[derive(Clone, Copy)]
struct Newest {
    accepted_at: Instant,
    used: Instant,
}

impl NewestConnections {
    pub(super) fn new(remembered_for: Duration) -> Self {
        Self {
            remembered_for,
            by_producer: BTreeMap::new(),
            by_use: BTreeSet::new(),
        }
    }

    /// Records a commit on a connection accepted at `accepted_at`, or rejects it if that connection
    /// is stale.
    pub(super) fn admit(
        &mut self,
        producer: ProducerIdAndEpoch,
        accepted_at: Instant,
        now: Instant,
    ) -> Result<(), ApiError> {
        self.forget_silent(now);
        let newest = self.by_producer.get(&producer);
        if newest.is_some_and(|newest| accepted_at < newest.accepted_at) {
            return Err(ApiError::new(
                ErrorCode::NotCoordinator,
                format!(
                    "the offsets that {producer} commits on this connection may belong to an \
                     earlier transaction: connect again"
                ),
            ));
        }
        self.record(producer, accepted_at, now);
        Ok(())
    }

    /// Rejects the producer's commits on all connections accepted before `now`.
    pub(super) fn fence_older_connections(&mut self, producer: ProducerIdAndEpoch, now: Instant) {
        self.forget_silent(now);
        self.record(producer, now, now);
    }

    fn record(&mut self, producer: ProducerIdAndEpoch, accepted_at: Instant, used: Instant) {
        if let Some(before) = self
            .by_producer
            .insert(producer, Newest { accepted_at, used })
        {
            self.by_use.remove(&(before.used, producer));
        }
        self.by_use.insert((used, producer));
    }

    fn forget_silent(&mut self, now: Instant) {
        while let Some(&(used, silent)) = self.by_use.first()
            && (used + self.remembered_for <= now || self.by_use.len() > PRODUCERS_MAX)
        {
            self.by_use.pop_first();
            self.by_producer.remove(&silent);
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{ProducerEpoch, ProducerId};
    use corelog_runtime::now;

    use super::*;

    const IDLE: Duration = Duration::from_secs(600);
    const SECOND: Duration = Duration::from_secs(1);

    fn producer(id: usize, epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch {
            id: ProducerId::new(id as i64),
            epoch: ProducerEpoch::new(epoch),
        }
    }

    #[test]
    fn an_older_connection_is_rejected_until_it_must_have_been_closed() {
        let mut connections = NewestConnections::new(IDLE);
        let old = now();
        let new = old + SECOND;
        let mut admits =
            |producer, accepted_at, at| connections.admit(producer, accepted_at, at).is_ok();
        assert!(admits(producer(1, 0), old, new));
        assert!(admits(producer(1, 0), new, new));
        assert!(!admits(producer(1, 0), old, new));
        // Another producer, and a standby that connected long ago and has taken over.
        assert!(admits(producer(2, 0), old, new));
        assert!(admits(producer(1, 1), old, new));
        assert!(admits(producer(1, 0), new, new + SECOND));
        assert!(!admits(producer(1, 0), old, new + IDLE));
        assert!(admits(producer(1, 0), old, new + SECOND + IDLE));
    }

    #[test]
    fn the_longest_idle_entry_is_evicted_at_the_limit() {
        let mut connections = NewestConnections::new(IDLE);
        let old = now();
        let new = old + SECOND;
        let mut admits =
            |id, accepted_at, at| connections.admit(producer(id, 0), accepted_at, at).is_ok();
        assert!(admits(7, new, new));
        assert!((8..8 + PRODUCERS_MAX).all(|id| admits(id, new, new + SECOND)));
        assert!(!admits(8, old, new + SECOND));
        assert!(admits(7, old, new + SECOND));
    }
}
