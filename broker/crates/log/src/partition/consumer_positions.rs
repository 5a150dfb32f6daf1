//! Where a log's recent consumers will read next.
//!
//! Consumers are anonymous here, so one that reconnects takes over its old position. A wrong
//! position changes only what is cached.

use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::Instant;
use smallvec::SmallVec;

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

impl ConsumerPositions {
    pub(super) fn count(&self) -> u64 {
        let positions = self.connected.0.iter().chain(&self.former.0);
        positions.map(|it| it.consumers).sum()
    }
}

/// Sorted by offset. A partition's first consumer needs no allocation.
#[derive(Default)]
pub(super) struct Positions(SmallVec<Position, 1>);

struct Position {
    offset: Offset,
    consumers: u64,
    /// When it was first found unmoved, which spares every read a look at the clock.
    idle_since: Option<Instant>,
}

impl Positions {
    /// Returns whether a consumer was at `offset`.
    pub(super) fn remove_one(&mut self, offset: Offset) -> bool {
        let Ok(index) = self.search(offset) else {
            return false;
        };
        self.0[index].consumers -= 1;
        if self.0[index].consumers == 0 {
            self.0.remove(index);
        }
        true
    }

    pub(super) fn add_one(&mut self, offset: Offset) {
        match self.search(offset) {
            Ok(index) => {
                self.0[index].consumers += 1;
                self.0[index].idle_since = None;
            }
            Err(MAX_POSITIONS..) => {}
            Err(index) => {
                let position = Position {
                    offset,
                    consumers: 1,
                    idle_since: None,
                };
                self.0.truncate(MAX_POSITIONS - 1);
                self.0.insert(index, position);
            }
        }
    }

    /// The lowest position from `offset` on.
    pub(super) fn lowest_from(&self, offset: Offset) -> Option<Offset> {
        let (Ok(index) | Err(index)) = self.search(offset);
        self.0.get(index).map(|it| it.offset)
    }

    /// The position of the consumer that is furthest behind.
    pub(super) fn lowest(&mut self, now: Instant) -> Option<Offset> {
        self.0
            .retain_mut(|it| now - *it.idle_since.get_or_insert(now) < EXPIRY);
        self.0.first().map(|it| it.offset)
    }

    fn search(&self, offset: Offset) -> Result<usize, usize> {
        self.0.binary_search_by_key(&offset, |it| it.offset)
    }
}
