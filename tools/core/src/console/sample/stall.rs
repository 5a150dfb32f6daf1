//! Finds the partitions in which a group commits nothing although records wait. Its lag need not
//! grow for that, and its other partitions may advance.

use std::collections::BTreeMap;

use corelog_client::{Offset, TopicPartition};

/// Far above the usual commit intervals of 5 to 30 seconds.
const STALLED_AFTER_MS: i64 = 60_000;

#[derive(Clone, Default)]
pub struct Stalls {
    pub has_members: bool,
    waiting: BTreeMap<TopicPartition, Waiting>,
    recorded_at: i64,
}

#[derive(Clone, Copy)]
pub struct Waiting {
    pub committed: Option<Offset>,
    pub records: u64,
    pub since: i64,
}

impl Stalls {
    /// Takes each partition's committed offset, and the number of records after it.
    pub fn record(
        &mut self,
        at: i64,
        has_members: bool,
        partitions: impl IntoIterator<Item = (TopicPartition, Option<Offset>, u64)>,
    ) {
        let mut before = std::mem::take(&mut self.waiting);
        if has_members && !self.has_members {
            before.clear();
        }
        (self.has_members, self.recorded_at) = (has_members, at);
        // A single offset may be a transaction marker, which consumers need not commit.
        for (partition, committed, records) in partitions.into_iter().filter(|it| it.2 > 1) {
            let unchanged = before
                .get(&partition)
                .filter(|it| it.committed == committed);
            let since = unchanged.map_or(at, |it| it.since);
            self.waiting.insert(
                partition,
                Waiting {
                    committed,
                    records,
                    since,
                },
            );
        }
    }

    /// Whether a partition is halfway to a stall, or was never committed.
    pub(super) fn is_suspected(&self) -> bool {
        let mut waiting = self.waiting.values();
        waiting
            .any(|it| it.committed.is_none() || self.recorded_at - it.since >= STALLED_AFTER_MS / 2)
    }

    pub fn stalled(&self) -> impl Iterator<Item = (&TopicPartition, &Waiting)> {
        let waiting = self.waiting.iter();
        waiting.filter(|(_, it)| self.recorded_at - it.since >= STALLED_AFTER_MS)
    }
}
