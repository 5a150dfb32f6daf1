//! Compacting this shard's logs in the background: one at a time, below what readers may see.

use std::rc::Rc;
use std::time::Duration;

use corelog_config::CLEANER_BACKOFF;
use corelog_runtime::{now, sleep, yield_now};

use super::partitions::Slot;
use super::state::ShardState;

/// After so long a changed pause counts.
const LONGEST_SLEEP: Duration = Duration::from_secs(15);

/// Compacts the log that needs it most, again and again; looks anew after `backoff` when none does.
/// Ends when the log directory has stopped, which says why itself.
pub(super) async fn compact_logs(shard: Rc<ShardState>, backoff: Duration) {
    loop {
        // The topic may not be compacted any more, or keep its tombstones for longer.
        shard.registered().await;
        let readable = |id| match shard.partitions.get(id) {
            Some(Slot::Open(partition)) => Some(partition.marks().last_stable_offset),
            Some(Slot::Unusable(_)) | None => None,
        };
        match shard.log.compact_next(readable).await {
            Ok(true) => yield_now().await,
            Ok(false) => pause(&shard, backoff).await,
            Err(_) => return,
        }
    }
}

/// The pause between two looks, which somebody may change meanwhile.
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
