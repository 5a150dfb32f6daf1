//! Tracks the metadata offset that each shard has applied.

use std::cell::RefCell;

use corelog_protocol::ShardId;
use corelog_runtime::WaitFor;

/// Below the offset of the empty image.
const NOTHING: i64 = i64::MIN;

/// Lives on the metadata thread; the shards report to it.
pub(super) struct AppliedOffsets {
    by_shard: RefCell<Vec<i64>>,
    /// The minimum of `by_shard`; `i64::MAX` on a dedicated controller, which has no shards.
    by_all: WaitFor<i64>,
}

impl AppliedOffsets {
    pub(super) fn new(shards: u16) -> Self {
        Self {
            by_shard: RefCell::new(vec![NOTHING; shards.into()]),
            by_all: WaitFor::new(if shards == 0 { i64::MAX } else { NOTHING }),
        }
    }

    /// Ignores late and duplicate reports.
    pub(super) fn report(&self, shard: ShardId, offset: i64) {
        let lowest = {
            let mut by_shard = self.by_shard.borrow_mut();
            let applied = &mut by_shard[usize::from(shard.get())];
            *applied = offset.max(*applied);
            by_shard.iter().copied().min()
        };
        self.by_all.advance(lowest.expect("there is a shard"));
    }

    pub(super) fn lowest(&self) -> i64 {
        self.by_all.current()
    }

    /// Waits until every shard has applied `offset`. Returns false if the broker shuts down first.
    pub(super) async fn by_all(&self, offset: i64) -> bool {
        self.by_all.reached(offset).await.is_ok()
    }

    pub(super) fn close(&self) {
        self.by_all.close();
    }
}
