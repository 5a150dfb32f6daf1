//! Counts the elections and ISR changes that this node made as the active controller, for
//! `/metrics`.

use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_telemetry::metrics::ControllerStats;

/// Adds the changes between two images to the counters.
pub(super) fn add_changes(
    mut decided: ControllerStats,
    before: &MetadataImage,
    after: &MetadataImage,
) -> ControllerStats {
    if after.brokers.len() < 2 {
        return decided;
    }
    for topic in after.topics_differing_from(before) {
        let old = before.topic_by_id(topic.id);
        let old = old.iter().flat_map(|old| &old.partitions);
        old.zip(&topic.partitions)
            .for_each(|(old, new)| count_partition_change(&mut decided, old, new));
    }
    decided
}

fn count_partition_change(
    decided: &mut ControllerStats,
    old: &PartitionImage,
    new: &PartitionImage,
) {
    let lacks = |one: &PartitionImage, other: &PartitionImage| {
        let members = other.in_sync_replicas.iter();
        members
            .filter(|it| !one.in_sync_replicas.contains(it))
            .count() as u64
    };
    decided.joined += lacks(old, new);
    decided.left += lacks(new, old);
    if new.recovering_since > old.recovering_since {
        decided.unclean_elections += 1;
    } else if new.leader.is_some() && new.leader != old.leader {
        match new.is_leader_transferred {
            true => decided.leader_transfers += 1,
            false => decided.clean_elections += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{BrokerId, LeaderEpoch};

    use super::*;

    #[test]
    fn every_new_leader_is_counted_once_by_how_it_came_to_lead() {
        let brokers = [1, 2, 3].map(BrokerId::new);
        let whole = PartitionImage::with_replicas(&brokers);
        let led_by = |at: usize, in_sync: &[BrokerId]| PartitionImage {
            leader: Some(brokers[at]),
            in_sync_replicas: in_sync.into(),
            ..whole.clone()
        };
        let failed_over = led_by(1, &brokers[1..]);
        let transferred = PartitionImage {
            is_leader_transferred: true,
            ..led_by(0, &brokers)
        };
        let unclean = PartitionImage {
            recovering_since: Some(LeaderEpoch::new(3)),
            ..led_by(2, &brokers[2..])
        };
        let mut decided = ControllerStats::default();
        for step in [&whole, &failed_over, &transferred, &unclean, &unclean].windows(2) {
            count_partition_change(&mut decided, step[0], step[1]);
        }
        let expected = ControllerStats {
            clean_elections: 1,
            leader_transfers: 1,
            unclean_elections: 1,
            joined: 1,
            left: 3,
        };
        assert_eq!(decided, expected);
    }
}
