//! What the shards of a broker share about partition directories.
//!
//! A directory has its topic's name, while the shard follows from the topic's id. So a shard that
//! lags may still be creating a deleted topic's directory while another creates its successor's.

mod deleted_topics;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_runtime::sleep;

pub use deleted_topics::DeletedTopics;
pub(crate) use deleted_topics::{directories_of, needs_space, shard_needs_space};

/// The lock is polled, because it is shared by executors and rarely contended.
const LOCK_BACKOFF: Duration = Duration::from_millis(10);

/// One for each broker.
#[derive(Default)]
pub struct Directories {
    pub deleted: DeletedTopics,
    locked: Mutex<BTreeSet<PathBuf>>,
}

/// The right to give a directory its topic id.
pub(crate) struct ClaimLock<'a>(&'a Directories, PathBuf);

impl Directories {
    pub(crate) fn try_lock(&self, dir: &Path) -> Option<ClaimLock<'_>> {
        let is_free = self.locked().insert(dir.to_owned());
        is_free.then(|| ClaimLock(self, dir.to_owned()))
    }

    pub(crate) async fn lock(&self, dir: &Path) -> ClaimLock<'_> {
        loop {
            if let Some(lock) = self.try_lock(dir) {
                return lock;
            }
            sleep(LOCK_BACKOFF).await;
        }
    }

    fn locked(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.locked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ClaimLock<'_> {
    fn drop(&mut self) {
        self.0.locked().remove(&self.1);
    }
}
