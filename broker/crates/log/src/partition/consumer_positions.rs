//! Where a log's recent consumers will read next.
//!
//! Consumers are anonymous here: a read that begins where an earlier one ended continues it. A wrong
//! guess changes only what is cached.

use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

/// With more consumers than this, the whole log counts as unread.
const MAX_POSITIONS: usize = 16;
/// A consumer that has not read for this long is forgotten. A restart or a rebalance takes less.
const EXPIRY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ConsumerPositions(Vec<Position>);

struct Position {
    next_offset: Offset,
    /// When it was first found unmoved, which spares every read a look at the clock.
    idle_since: Option<Instant>,
}

impl ConsumerPositions {
    /// Records a read of the offsets `from..next_offset`.
    pub(super) fn advance(&mut self, from: Offset, next_offset: Offset) {
        let at = |next_offset| Position {
            next_offset,
            idle_since: None,
        };
        if let Some(known) = self.0.iter_mut().find(|it| it.next_offset == from) {
            *known = at(next_offset);
        } else if self.0.len() < MAX_POSITIONS {
            self.0.push(at(next_offset));
        } else if let Some(lowest) = self.0.iter_mut().min_by_key(|it| it.next_offset) {
            *lowest = at(Offset::ZERO);
        }
    }

    /// The position of the consumer that is furthest behind.
    pub(super) fn lowest(&mut self, now: Instant) -> Option<Offset> {
        self.0
            .retain_mut(|it| now - *it.idle_since.get_or_insert(now) < EXPIRY);
        self.0.iter().map(|it| it.next_offset).min()
    }
}
