//! Changes partitions' slots, for an operator or the balancer. The leader epoch stays.

use corelog_balance::SlotChange;
use corelog_metadata::command::{Outcome, ShardMove, TopicError};
use corelog_metadata::{MetadataImage, MetadataRecord, SLOTS_LEVEL, Slot, shard_of};
use corelog_protocol::{ErrorCode, ShardId};

use super::builder::{PartitionBuilder, PartitionChanges};
use super::features::require_level;
use super::{Decision, has_same_premises};

pub(super) fn move_to_shards(image: &MetadataImage, moves: &[ShardMove]) -> Decision {
    let mut builders = PartitionChanges::new(image);
    let outcomes = moves.iter().map(|it| {
        let mut builder = builders.begin_named(&it.partition)?;
        move_to_shard(image, &mut builder, it.shard)?;
        builders.record_change(&builder);
        Ok(())
    });
    Decision {
        outcome: Outcome::MoveToShards(outcomes.collect()),
        records: builders.into_records(),
    }
}

fn move_to_shard(
    image: &MetadataImage,
    builder: &mut PartitionBuilder<'_>,
    shard: ShardId,
) -> Result<(), TopicError> {
    let (name, id) = (builder.name(), builder.id());
    require_level(image, SLOTS_LEVEL, "a move between shards")
        .map_err(|message| builder.rejection(ErrorCode::InvalidRequest, message))?;
    // A coordinator fences its predecessor by the leader epoch.
    if builder.topic.internal {
        let message = format!(
            "{name} holds a coordinator, and stays on its shard: move other partitions instead"
        );
        return Err(builder.rejection(ErrorCode::InvalidTopicException, message));
    }
    let leader = builder.leader.unwrap_or(builder.replicas[0]);
    let shards = image.brokers.get(&leader).map_or(1, |it| it.shards.max(1));
    if shard.get() >= shards {
        let message = format!(
            "broker {leader}, the leader of {name}, has no shard {}: choose one from 0 to {}",
            shard.get(),
            shards - 1
        );
        return Err(builder.rejection(ErrorCode::InvalidReplicaAssignment, message));
    }
    if shard_of(id.topic_id, id.partition, builder.slot(), shards) != shard {
        builder.placement.moved_slot = Some(Slot::within(
            Slot::of_shard(shard, shards),
            id.partition.get() as usize,
            builder.partition_epoch.cast_unsigned(),
        ));
    }
    Ok(())
}

/// A change is dropped if its premises have changed since it was planned.
pub(crate) fn change_planned_slots(
    image: &MetadataImage,
    planned_on: &MetadataImage,
    changes: &[SlotChange],
) -> Vec<MetadataRecord> {
    if !has_same_premises(image, planned_on) {
        return Vec::new();
    }
    let mut builders = PartitionChanges::new(image);
    for SlotChange { id, slot, .. } in changes {
        let seen = planned_on.partition(id.topic_id, id.partition);
        if let Ok(mut builder) = builders.begin(id.topic_id, id.partition)
            && seen.is_some_and(|(_, seen)| seen.partition_epoch == builder.partition_epoch)
        {
            builder.placement.moved_slot = Some(*slot);
            builders.record_change(&builder);
        }
    }
    builders.into_records()
}
