//! Checks the checkpoint files while the broker runs, when they can still be written again. The next
//! startup would have to distrust all partitions that a corrupt one covers.

use std::cell::{Cell, OnceCell};
use std::io;
use std::path::Path;

use corelog_runtime::is_media_error;

use crate::checkpoint::format::{Checkpoint, MAX_CHECKPOINT_BYTES, start_checkpoint_path};
use crate::paths::ShardFile;
use crate::resources::Resources;

/// The copy of `start.checkpoint` may take the shard's memory divided by this.
const COPY_MEMORY_SHARE: usize = 16;

#[derive(Default)]
pub(crate) struct CheckpointScrub {
    /// `start.checkpoint` as the first check found it. Only a startup can make that file anew.
    start_copy: OnceCell<Vec<u8>>,
    /// How many checkpoints had begun at the previous check.
    begun: Cell<Option<u64>>,
}

impl CheckpointScrub {
    /// Requests a checkpoint if logs have changed and none has begun since the previous call. The
    /// scrub reads only what a checkpoint covers, and a shard with few appends takes none by itself.
    pub(crate) fn request_if_stale(&self, resources: &Resources, have_logs_changed: bool) {
        let begun = Some(resources.checkpoints.begun());
        if self.begun.replace(begun) == begun && have_logs_changed {
            resources.checkpoints.request();
        }
    }

    /// Checks the shard's checkpoint. Shard 0 also checks `start.checkpoint`.
    pub(crate) async fn run(&self, resources: &Resources) {
        let path = ShardFile::Checkpoint.path(resources.shard);
        let found = {
            // A replaced checkpoint's file is reused for the next one.
            let _no_checkpoint = resources.checkpoints.lock().await;
            read(resources, &path).await
        };
        if let Err(problem) = found {
            tracing::warn!(path = %path.display(), "writing a corrupt checkpoint again: {problem}");
            resources.checkpoints.request();
        }
        if resources.shard.get() == 0 {
            self.check_start_checkpoint(resources).await;
        }
    }

    async fn check_start_checkpoint(&self, resources: &Resources) {
        let path = start_checkpoint_path();
        let problem = match read(resources, &path).await {
            Ok(bytes) => {
                let limit = resources.memory.reads.budget() / COPY_MEMORY_SHARE;
                if let Some(bytes) = bytes.filter(|it| it.len() <= limit) {
                    self.start_copy.get_or_init(|| bytes);
                }
                return;
            }
            Err(problem) => problem,
        };
        if resources.lifecycle.is_closing() || resources.check_running().is_err() {
            return;
        }
        let _running = resources.tasks.begin();
        let restored = match self.start_copy.get() {
            Some(bytes) => resources.storage.replace_if_room(&path, bytes).await,
            None => Err(io::Error::other(
                "there is no copy of the checkpoint in memory from which to rewrite the file",
            )),
        };
        let path = path.display();
        match restored {
            Ok(()) => tracing::warn!(%path, "wrote a corrupt checkpoint again: {problem}"),
            Err(error) => tracing::error!(
                %path,
                "the checkpoint is corrupt ({problem}) and cannot be written again ({error}): \
                 before this broker restarts, give each of its partitions another replica in sync"
            ),
        }
    }
}

/// Returns the bytes of an intact checkpoint, or why it is corrupt. `None` tells neither.
async fn read(resources: &Resources, path: &Path) -> Result<Option<Vec<u8>>, String> {
    let storage = &resources.storage;
    match storage.read_file(path, MAX_CHECKPOINT_BYTES).await {
        Ok(bytes) => Checkpoint::decode(&bytes).map(|_| Some(bytes)),
        Err(error) if is_media_error(&error) => Err(error.to_string()),
        // A shard has no checkpoint at first.
        Err(_) => Ok(None),
    }
}
