//! The shard's log cleaner loop: compacts one log at a time, up to its last stable offset.

use std::rc::Rc;
use std::time::Duration;

use corelog_config::CLEANER_BACKOFF;
use corelog_runtime::{now, sleep, yield_now};
use corelog_types::TopicPartition;

use crate::maintenance::tombstone_retention::{TombstoneRetention, excluded_brokers};
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// A changed backoff setting takes effect within this time.
const LONGEST_SLEEP: Duration = Duration::from_secs(15);

/// Repeatedly compacts the dirtiest log, sleeping for `backoff` when there is no work. Ends when
/// the shard's log has stopped, which logs the reason itself.
pub(crate) async fn compact_logs(shard: Rc<ShardState>, backoff: Duration) {
    let mut tombstones = TombstoneRetention::default();
    loop {
        // Wait for current metadata: the cleanup policy or tombstone retention may have changed.
        shard.registered().await;
        tombstones.set_excluded(excluded_brokers(&shard.image()), now());
        let readable = |id: TopicPartition| match shard.replicas.get(id) {
            Some(PartitionSlot::Open(partition)) => {
                let image = shard.image();
                let (topic, state) = image.partition(id.topic_id, id.partition)?;
                let retention = topic.config.delete_retention_ms;
                partition.keep_tombstones(tombstones.are_needed(state, retention, now()));
                Some(partition.offsets().last_stable_offset)
            }
            Some(PartitionSlot::Offline(_)) | None => None,
        };
        match shard.storage.log().compact_next(readable).await {
            Ok(true) => yield_now().await,
            Ok(false) => pause(&shard, backoff).await,
            Err(_) => return,
        }
    }
}

/// Sleeps for the cleaner backoff, which can be reconfigured meanwhile.
async fn pause(shard: &ShardState, backoff: Duration) {
    let begin = now();
    loop {
        let image = shard.image();
        let changed = image
            .changed(CLEANER_BACKOFF)
            .and_then(|it| it.parse().ok());
        drop(image);
        let wanted = changed.map_or(backoff, Duration::from_millis);
        let left = (begin + wanted).duration_since(now());
        if left.is_zero() {
            return;
        }
        sleep(left.min(LONGEST_SLEEP)).await;
    }
}
