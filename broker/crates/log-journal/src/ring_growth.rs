//! Grows the page cache ring's file when extended deferrals want more of it. The next startup gives
//! the space back.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_log_core::options::RING_GROWTH;
use corelog_log_core::paths::ShardFile;
use corelog_log_core::resources::Resources;
use corelog_runtime::{OpenMode, SpacePriority, sleep};
use futures_util::future::select;

/// The wait after the disk had no space to spare.
const RETRY: Duration = Duration::from_secs(60);

/// Runs until the logs stop.
pub(super) async fn grow_when_wanted(resources: Rc<Resources>) {
    let commit_queue = &resources.commit_queue;
    let step = resources.options.journal.ring_bytes();
    while commit_queue.wants_larger_ring().await {
        let bytes = commit_queue.ring_bytes();
        let Err(error) = allocate(&resources, bytes as u64, step as u64).await else {
            commit_queue.set_ring_bytes(bytes + step);
            continue;
        };
        tracing::debug!(
            shard = resources.shard.get(),
            "the page cache ring cannot grow, so more records are written twice: {error}"
        );
        commit_queue.set_max_ring_bytes(bytes);
        select(pin!(sleep(RETRY)), pin!(resources.lifecycle.wait_stopped())).await;
        commit_queue.set_max_ring_bytes(RING_GROWTH * step);
    }
}

async fn allocate(resources: &Resources, position: u64, bytes: u64) -> io::Result<()> {
    let storage = &resources.storage;
    storage.admit(SpacePriority::Copy, bytes)?;
    let path = ShardFile::CACHE_RING.path(resources.shard);
    let file = storage.open(&path, OpenMode::ReadWrite).await?;
    // From the start, because the first parts may end a little before `position`.
    let allocated = file.allocate(0, position + bytes).await;
    // A failed allocation may have taken a part of the space.
    let released = match allocated {
        Ok(()) => Ok(()),
        Err(_) => file.truncate(position).await,
    };
    allocated.and(released).and(file.close().await)
}
