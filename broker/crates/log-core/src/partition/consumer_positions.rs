//! Where a log's recent consumers will read next.
//!
//! Consumers are anonymous here, so one that reconnects takes over its old position. A wrong
//! position changes only what is cached.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

/// With more distinct positions than this, the highest is forgotten.
const MAX_POSITIONS: usize = 64;
/// A consumer that has not read for this long is forgotten. A restart or a rebalance takes less.
const EXPIRY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ConsumerPositions(BTreeMap<Offset, Position>);

#[derive(Default)]
struct Position {
    consumers: u64,
    /// When it was first found unmoved, which spares every read a look at the clock.
    idle_since: Option<Instant>,
}

impl ConsumerPositions {
    /// Moves one consumer, or adds it if none is at `from`.
    pub(super) fn move_one(&mut self, from: Offset, to: Offset) {
        if let Entry::Occupied(mut position) = self.0.entry(from) {
            position.get_mut().consumers -= 1;
            if position.get().consumers == 0 {
                position.remove();
            }
        }
        let position = self.0.entry(to).or_default();
        position.consumers += 1;
        position.idle_since = None;
        if self.0.len() > MAX_POSITIONS {
            self.0.pop_last();
        }
    }

    /// The position of the consumer that is furthest behind.
    pub(super) fn lowest(&mut self, now: Instant) -> Option<Offset> {
        self.0
            .retain(|_, it| now - *it.idle_since.get_or_insert(now) < EXPIRY);
        self.0.keys().next().copied()
    }
}
