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

/// A position that no consumer has.
pub(super) const NO_CONSUMER: Offset = Offset::MAX;

#[derive(Default)]
pub(super) struct ConsumerPositions {
    pub(super) connected: Positions,
    /// Where consumers were when their fetch sessions ended.
    pub(super) former: Positions,
}

#[derive(Default)]
pub(super) struct Positions(BTreeMap<Offset, Position>);

#[derive(Default)]
struct Position {
    consumers: u64,
    /// When it was first found unmoved, which spares every read a look at the clock.
    idle_since: Option<Instant>,
}

impl Positions {
    /// Returns whether a consumer was at `offset`.
    pub(super) fn remove_one(&mut self, offset: Offset) -> bool {
        let Entry::Occupied(mut position) = self.0.entry(offset) else {
            return false;
        };
        position.get_mut().consumers -= 1;
        if position.get().consumers == 0 {
            position.remove();
        }
        true
    }

    pub(super) fn add_one(&mut self, offset: Offset) {
        let position = self.0.entry(offset).or_default();
        position.consumers += 1;
        position.idle_since = None;
        if self.0.len() > MAX_POSITIONS {
            self.0.pop_last();
        }
    }

    /// The lowest position from `offset` on.
    pub(super) fn lowest_from(&self, offset: Offset) -> Option<Offset> {
        self.0.range(offset..).next().map(|(offset, _)| *offset)
    }

    /// The position of the consumer that is furthest behind.
    pub(super) fn lowest(&mut self, now: Instant) -> Option<Offset> {
        self.0
            .retain(|_, it| now - *it.idle_since.get_or_insert(now) < EXPIRY);
        self.0.keys().next().copied()
    }
}
