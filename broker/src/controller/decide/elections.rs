//! Who leads when brokers come and go: the first live replica of the in-sync set, in the order of assignment.

use corelog_protocol::{BrokerId, PartitionIndex};

use crate::metadata::{MetadataImage, MetadataRecord, PartitionChange, PartitionImage, Replicas};

/// What changes of the partitions when these brokers are live and no others. A live leader stays.
pub(super) fn elect(
    image: &MetadataImage,
    is_live: impl Fn(BrokerId) -> bool,
) -> Vec<MetadataRecord> {
    let of_topics = image.topics_by_id().filter_map(|topic| {
        let partitions = topic.indexed_partitions();
        let changes =
            partitions.filter_map(|(index, partition)| settle(index, partition, &is_live));
        let changes: Vec<_> = changes.collect();
        (!changes.is_empty()).then_some(MetadataRecord::PartitionsChanged {
            id: topic.id,
            changes,
        })
    });
    of_topics.collect()
}

fn settle(
    index: PartitionIndex,
    partition: &PartitionImage,
    is_live: &impl Fn(BrokerId) -> bool,
) -> Option<PartitionChange> {
    let in_sync = partition.in_sync_replicas.iter().copied();
    let live: Replicas = in_sync.filter(|broker| is_live(*broker)).collect();
    let leader = partition.leader.filter(|leader| is_live(*leader));
    let leader = leader.or_else(|| {
        partition
            .replicas
            .iter()
            .copied()
            .find(|it| live.contains(it))
    });
    // The last of the set stay in it: only they hold all that was acknowledged.
    let shrinks = !live.is_empty() && live != partition.in_sync_replicas;
    let moves = leader != partition.leader;
    (moves || shrinks).then(|| PartitionChange {
        partition: index,
        leader: moves.then_some(leader),
        replicas: None,
        in_sync_replicas: shrinks.then_some(live),
    })
}
