//! Grows the page cache ring's file: at the first copy, and when extended deferrals want more of it.
//! The next startup gives back the space for those deferrals.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{OpenMode, SpacePriority, Storage, sleep};
use futures_util::future::select;

use crate::options::RING_GROWTH;
use crate::paths::ShardFile;
use crate::resources::Resources;

/// The size of the file until its first copy.
const INITIAL_BYTES: usize = 1 << 20;
/// The wait after the disk had no space to spare.
const RETRY: Duration = Duration::from_secs(60);

/// The size with which startup opens a ring of `bytes`. A ring that was used keeps its space, which a
/// full disk would not give back.
pub(super) async fn initial_bytes(storage: &Storage, path: &Path, bytes: usize) -> usize {
    let length = async {
        let file = storage.open(path, OpenMode::Read).await?;
        let length = file.len().await;
        file.close().await.and(length)
    };
    match bytes <= INITIAL_BYTES || length.await.is_ok_and(|it| it >= bytes as u64) {
        true => bytes,
        false => INITIAL_BYTES,
    }
}

/// Allocates the `bytes` of a ring that has not grown. Until that succeeds, copies extend the file,
/// and one that finds the disk full turns the ring off.
pub(super) async fn allocate_first_parts(resources: Rc<Resources>, bytes: u64) {
    let (storage, path) = (
        &resources.storage,
        ShardFile::CACHE_RING.path(resources.shard),
    );
    // A failure must not truncate the file, which may already have copies anywhere.
    let allocate = async || {
        storage.admit(SpacePriority::Copy, bytes)?;
        let file = storage.open(&path, OpenMode::ReadWrite).await?;
        file.allocate(0, bytes).await.and(file.close().await)
    };
    while !resources.lifecycle.is_stopped()
        && let Err(error) = allocate().await
    {
        tracing::debug!(
            shard = resources.shard.get(),
            "cannot allocate the page cache ring: {error}"
        );
        select(pin!(sleep(RETRY)), pin!(resources.lifecycle.wait_stopped())).await;
    }
}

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
