//! Cleans up the `.damaged` directories in `quarantine`. One is removed when the recopied replica
//! has joined the ISR. If an unclean election happens first, it may hold the last copy of committed
//! records, and is kept for the operator.

use std::rc::Rc;

use corelog_log::{CorruptCopyAction, quarantine_stem};
use corelog_metadata::{MetadataImage, PartitionImage, shard_of};
use corelog_protocol::{BrokerId, PartitionIndex};
use corelog_runtime::Event;

use super::state::ShardState;

/// Runs until the shard closes. While such directories exist it checks every image, because an
/// unclean election is flagged only until all replicas are in the ISR.
pub(super) async fn watch(shard: Rc<ShardState>, has_copies: Rc<Event>) {
    while !shard.storage.log().is_closing() {
        has_copies.wait().await;
        has_copies.clear();
        let (before, changed) = (shard.image(), shard.metadata.changed());
        let mut waits = false;
        let disposed = shard.storage.log().dispose_of_corrupt(|directory| {
            // The directory may be newer than the image taken before the listing.
            let decision = match decide(&shard, &before, directory) {
                Some(CorruptCopyAction::Keep) => Some(CorruptCopyAction::Keep),
                _ => decide(&shard, &shard.image(), directory),
            };
            waits |= decision == Some(CorruptCopyAction::Wait);
            decision.unwrap_or(CorruptCopyAction::Wait)
        });
        match disposed.await {
            Ok(()) if waits => {
                changed.await;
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
fn decide(shard: &ShardState, image: &MetadataImage, directory: &str) -> Option<CorruptCopyAction> {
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
    (shard_of(topic.id, index, shard.shards()) == shard.id())
        .then(|| by_state(state, shard.broker_id()))
}

fn by_state(state: &PartitionImage, broker: BrokerId) -> CorruptCopyAction {
    // A broker whose replica was moved away may have missed an unclean election.
    if state.recovering_since.is_some() || !state.replicas.contains(&broker) {
        CorruptCopyAction::Keep
    } else if state.in_sync_replicas.contains(&broker) {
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
    fn a_corrupt_copy_is_removed_once_replaced_unless_an_unclean_election_came_first() {
        let [own, other] = [1, 2].map(BrokerId::new);
        let in_sync = PartitionImage::with_replicas(&[other, own]);
        let moved = PartitionImage::with_replicas(&[other]);
        let behind = PartitionImage {
            in_sync_replicas: moved.replicas.clone(),
            ..in_sync.clone()
        };
        for (mut state, expected) in [
            (behind, CorruptCopyAction::Wait),
            (in_sync, CorruptCopyAction::Remove),
            (moved, CorruptCopyAction::Keep),
        ] {
            assert_eq!(by_state(&state, own), expected);
            state.recovering_since = Some(LeaderEpoch::new(1));
            assert_eq!(by_state(&state, own), CorruptCopyAction::Keep);
        }
    }
}
