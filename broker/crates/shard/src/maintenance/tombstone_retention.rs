//! Decides whether compaction keeps a partition's expired tombstones and markers. No I/O.
//!
//! A replica that misses one must be copied again, so a copy that outlasts the time between two
//! compactions would never end. They therefore stay while a replica is outside the ISR, also on
//! followers, which may lead next. A fenced or demoted broker may stay out for good, and holds
//! them only for `delete.retention.ms`.
//!
//! This only saves work. The divergence check is what keeps a replica from missing a deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;

#[derive(Default)]
pub(crate) struct TombstoneRetention {
    excluded_since: BTreeMap<BrokerId, Instant>,
}

impl TombstoneRetention {
    pub(crate) fn set_excluded(&mut self, excluded: BTreeSet<BrokerId>, now: Instant) {
        self.excluded_since.retain(|it, _| excluded.contains(it));
        for broker in excluded {
            self.excluded_since.entry(broker).or_insert(now);
        }
    }

    pub(crate) fn are_needed(
        &self,
        state: &PartitionImage,
        delete_retention: Duration,
        now: Instant,
    ) -> bool {
        state.replicas.iter().any(|broker| {
            let excluded_since = self.excluded_since.get(broker);
            !state.in_sync_replicas.contains(broker)
                && excluded_since.is_none_or(|since| now.duration_since(*since) < delete_retention)
        })
    }
}

/// The brokers that are kept out of ISRs.
pub(crate) fn excluded_brokers(image: &MetadataImage) -> BTreeSet<BrokerId> {
    let fenced = image
        .brokers
        .values()
        .filter(|it| it.fenced)
        .map(|it| it.id);
    fenced.chain(image.demotions.keys().copied()).insert_all()
}

#[cfg(test)]
mod tests {
    use corelog_runtime::{Simulator, now};

    use super::*;

    #[test]
    fn tombstones_stay_for_a_replica_that_is_behind_unless_it_is_long_down() {
        let (start, day) = (
            Simulator::new(1).run(async { now() }),
            Duration::from_secs(86_400),
        );
        let brokers @ [_, follower] = [1, 2].map(BrokerId::new);
        let mut state = PartitionImage::with_replicas(&brokers);
        let mut tombstones = TombstoneRetention::default();
        assert!(!tombstones.are_needed(&state, day, start));
        state.in_sync_replicas.pop();
        for (days, is_excluded, expected) in [
            (0, false, true),
            (9, false, true),
            (10, true, true),
            (11, true, false),
            (12, false, true),
        ] {
            let now = start + day * days;
            tombstones.set_excluded(is_excluded.then_some(follower).into_iter().collect(), now);
            assert_eq!(tombstones.are_needed(&state, day, now), expected, "{days}");
        }
    }
}
