//! Cleans up the `.damaged` directories in `quarantine`. One is removed when the recopied replica
//! has joined the ISR, or earlier if the new copy needs its space and the ISR can spare it. If an
//! unclean election happens first, or the leader has lost offsets that it has, it may hold the last
//! copy of committed records, and is kept for the operator.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_log::{CorruptCopyAction, ShardLog, quarantine_stem};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::{BrokerId, PartitionIndex};
use corelog_runtime::{Event, timeout};
use corelog_types::TopicPartition;

use crate::state::ShardState;

/// How often free space is checked while a corrupt copy waits.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskSpace {
    Ample,
    /// Less than a quarter is free. Waiting for a full disk would fail other partitions' appends.
    Low,
    Full,
}

impl DiskSpace {
    async fn of(log: &ShardLog) -> Self {
        if log.is_disk_full().await {
            return Self::Full;
        }
        match log.disk_use().is_high() {
            true => Self::Low,
            false => Self::Ample,
        }
    }
}

/// Runs until the shard closes. While such directories exist it checks every image, because an
/// unclean election is flagged only until all replicas are in the ISR.
pub(crate) async fn watch(shard: Rc<ShardState>, has_copies: Rc<Event>) {
    while !shard.storage.log().is_closing() {
        has_copies.wait().await;
        has_copies.clear();
        let (before, changed) = (shard.image(), shard.metadata.changed());
        let space = DiskSpace::of(shard.storage.log()).await;
        let mut waits = false;
        let disposed = shard.storage.log().dispose_of_corrupt(|directory| {
            // The directory may be newer than the image taken before the listing.
            let decision = match decide(&shard, &before, directory, space) {
                Some(CorruptCopyAction::Keep) => Some(CorruptCopyAction::Keep),
                _ => decide(&shard, &shard.image(), directory, space),
            };
            tracing::debug!(directory, ?space, ?decision, "checked a corrupt copy");
            waits |= decision == Some(CorruptCopyAction::Wait);
            decision.unwrap_or(CorruptCopyAction::Wait)
        });
        match disposed.await {
            Ok(()) if waits => {
                let mut changed = pin!(changed);
                while timeout(SPACE_CHECK_INTERVAL, &mut changed).await.is_err()
                    && !has_copies.is_set()
                    && !shard.storage.log().is_closing()
                    && DiskSpace::of(shard.storage.log()).await == space
                {}
                has_copies.set();
            }
            Ok(()) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot clean up a quarantined replica; it stays until the next startup");
            }
        }
    }
}

/// Decides what to do with a partition's corrupt copy. `None` if another shard owns the partition.
fn decide(
    shard: &ShardState,
    image: &MetadataImage,
    directory: &str,
    space: DiskSpace,
) -> Option<CorruptCopyAction> {
    let (name, index) = directory.rsplit_once('-')?;
    let index = PartitionIndex::from_sentinel(index.parse().ok()?)?;
    let topic = match name.split_once('~') {
        Some((start, _)) => image.topics().find(|it| {
            it.name.starts_with(start)
                && quarantine_stem(&it.partition_dir_name(index)) == directory
        }),
        None => image.topic(name),
    };
    let Some((topic, state)) = topic.and_then(|it| Some((it, it.partition(index)?))) else {
        return (shard.id().get() == 0).then_some(CorruptCopyAction::Remove);
    };
    let id = TopicPartition {
        topic_id: topic.id,
        partition: index,
    };
    let is_needed = shard.backfills.needs_corrupt_copy(id);
    let action = match by_state(state, shard.broker_id(), space) {
        CorruptCopyAction::Remove if is_needed => CorruptCopyAction::Keep,
        action => action,
    };
    (shard.ownership().owner(id, state.slot()) == shard.id()).then_some(action)
}

fn by_state(state: &PartitionImage, broker: BrokerId, space: DiskSpace) -> CorruptCopyAction {
    let can_be_spared = match (space, state.in_sync_replicas.len()) {
        (DiskSpace::Ample, _) | (_, 0) => false,
        // With two replicas, no second copy can appear while this one takes the space.
        (_, 1) => space == DiskSpace::Full && state.replicas.len() == 2,
        _ => space == DiskSpace::Full || state.unproven_since().is_none(),
    };
    // Unless it was released, a replica that was moved away may have missed an unclean election.
    let is_moved = !state.replicas.contains(&broker);
    if state.recovering_since.is_some() || is_moved && !state.has_released(broker) {
        CorruptCopyAction::Keep
    } else if is_moved || can_be_spared || state.in_sync_replicas.contains(&broker) {
        CorruptCopyAction::Remove
    } else {
        CorruptCopyAction::Wait
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::LeaderEpoch;

    use super::*;

    #[test]
    fn a_corrupt_copy_gives_up_its_space_only_if_the_isr_can_spare_it() {
        let brokers = [1, 2, 3].map(BrokerId::new);
        for (replicas, in_sync, space, expected) in [
            (3, 2, DiskSpace::Ample, CorruptCopyAction::Wait),
            (3, 2, DiskSpace::Low, CorruptCopyAction::Remove),
            (3, 1, DiskSpace::Full, CorruptCopyAction::Wait),
            (2, 1, DiskSpace::Low, CorruptCopyAction::Wait),
            (2, 1, DiskSpace::Full, CorruptCopyAction::Remove),
            (2, 0, DiskSpace::Full, CorruptCopyAction::Wait),
        ] {
            let state = PartitionImage {
                in_sync_replicas: brokers[1..][..in_sync].into(),
                ..PartitionImage::with_replicas(&brokers[..replicas])
            };
            assert_eq!(by_state(&state, brokers[0], space), expected, "{state:?}");
        }
    }

    #[test]
    fn a_corrupt_copy_is_removed_once_replaced_unless_an_unclean_election_came_first() {
        let [own, other] = [1, 2].map(BrokerId::new);
        let in_sync = PartitionImage::with_replicas(&[other, own]);
        let moved = PartitionImage::with_replicas(&[other]);
        let behind = PartitionImage {
            in_sync_replicas: moved.replicas.clone(),
            ..in_sync.clone()
        };
        let released = PartitionImage {
            released: [own][..].into(),
            ..moved.clone()
        };
        for (mut state, expected) in [
            (released, CorruptCopyAction::Remove),
            (behind, CorruptCopyAction::Wait),
            (in_sync, CorruptCopyAction::Remove),
            (moved, CorruptCopyAction::Keep),
        ] {
            assert_eq!(by_state(&state, own, DiskSpace::Ample), expected);
            state.recovering_since = Some(LeaderEpoch::new(1));
            assert_eq!(
                by_state(&state, own, DiskSpace::Full),
                CorruptCopyAction::Keep
            );
        }
    }
}
