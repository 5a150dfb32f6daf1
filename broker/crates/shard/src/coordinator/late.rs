//! Offsets that come late, over a connection that their producer has given up.
//!
//! All transactions of a producer of KIP-98's protocol have one epoch. An old commit of its offsets would become
//! a part of its next transaction, and the group would go back. So once the producer has brought offsets over
//! one connection, none are taken from it over an older one.
//!
//! A producer may also give up on its offsets and abort, without bringing any over a newer connection. Where an
//! aborted transaction had enlisted the partition and has no offsets in it, they may still be on their way: all
//! connections from before its marker count as old.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::Instant;
use corelog_types::{Identity, Refusal};

/// Producers that one coordinator remembers. Beyond that, the one that was silent for longest is forgotten.
const PRODUCERS_MAX: usize = 20_000;

/// The newest connection of each producer. It outlives the machine: no record holds it.
pub(super) struct NewestConnections {
    /// `connections.max.idle.ms`: by then an older connection that said nothing is closed.
    remembered_for: Duration,
    by_producer: BTreeMap<Identity, Newest>,
    by_use: BTreeSet<(Instant, Identity)>,
}

#[derive(Clone, Copy)]
struct Newest {
    connected: Instant,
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

    /// Notes that a producer brings offsets over a connection accepted at `connected`, or refuses them.
    pub(super) fn admit(
        &mut self,
        producer: Identity,
        connected: Instant,
        now: Instant,
    ) -> Result<(), Refusal> {
        self.forget_silent(now);
        let newest = self.by_producer.get(&producer);
        if newest.is_some_and(|newest| connected < newest.connected) {
            return Err(Refusal::new(
                ErrorCode::NotCoordinator,
                format!(
                    "over this connection, offsets of {producer} may be meant for an earlier \
                     transaction: connect again"
                ),
            ));
        }
        self.note(producer, connected, now);
        Ok(())
    }

    /// The producer's offsets are taken only over connections that are accepted from now on.
    pub(super) fn outdate(&mut self, producer: Identity, now: Instant) {
        self.forget_silent(now);
        self.note(producer, now, now);
    }

    fn note(&mut self, producer: Identity, connected: Instant, used: Instant) {
        if let Some(before) = self
            .by_producer
            .insert(producer, Newest { connected, used })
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

    fn producer(id: usize, epoch: i16) -> Identity {
        Identity {
            id: ProducerId::new(id as i64),
            epoch: ProducerEpoch::new(epoch),
        }
    }

    #[test]
    fn an_older_connection_is_refused_until_it_must_have_been_closed() {
        let mut connections = NewestConnections::new(IDLE);
        let old = now();
        let new = old + SECOND;
        let mut admits =
            |producer, connected, at| connections.admit(producer, connected, at).is_ok();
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
    fn beyond_the_bound_the_longest_silent_is_forgotten() {
        let mut connections = NewestConnections::new(IDLE);
        let old = now();
        let new = old + SECOND;
        let mut admits =
            |id, connected, at| connections.admit(producer(id, 0), connected, at).is_ok();
        assert!(admits(7, new, new));
        assert!((8..8 + PRODUCERS_MAX).all(|id| admits(id, new, new + SECOND)));
        assert!(!admits(8, old, new + SECOND));
        assert!(admits(7, old, new + SECOND));
    }
}
