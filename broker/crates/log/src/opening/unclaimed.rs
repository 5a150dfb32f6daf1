//! Decides what becomes of a directory without a topic id when an empty or new log needs its name.
//!
//! Only an import takes over such files. Any other replica would join the ISR with records, or a log
//! start offset, that its leader never had. So records go to quarantine, and the empty files that
//! older versions left of a deleted topic are removed.

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{DirEntry, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::DirSnapshot;
use crate::canary::{Canary, is_planted};
use crate::directories::ClaimLock;
use crate::partition::directory::{self, EPOCH_CHECKPOINT, PARTITION_METADATA};
use crate::partition::{PartitionStart, first_dirty};
use crate::paths::{DATA_FOLDER, MAX_SMALL_FILE_BYTES};
use crate::recovery::quarantine;
use crate::segments::{base_offset_of, was_never_used};
use crate::{LogConfig, LogError, PartitionLog, ShardLog};

const REASON: &str = "a new replica's directory has no topic id, and only a new topic with one replica imports such a directory";

impl ShardLog {
    /// Like [`ShardLog::open_prefetched`], which imports whatever has no topic id.
    #[doc(hidden)]
    pub fn open_replica<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        config: LogConfig,
        start: Option<PartitionStart>,
        mut view: DirSnapshot,
        may_import: bool,
    ) -> LocalBoxFuture<'a, Result<Rc<PartitionLog>, LogError>> {
        Box::pin(async move {
            self.resources().check_running()?;
            let _claiming = self
                .prepare_claim(dir, start.as_ref(), &mut view, may_import)
                .await?;
            self.open_prefetched(id, dir, config, start, view).await
        })
    }

    /// If the directory has no topic id, locks it, clears it of foreign files, and updates `view`.
    async fn prepare_claim(
        &self,
        name: &str,
        start: Option<&PartitionStart>,
        view: &mut DirSnapshot,
        may_import: bool,
    ) -> Result<Option<ClaimLock<'_>>, LogError> {
        // The checkpoint identifies the segments of a log that has records.
        if !is_missing(&view.owner)
            || start.is_some_and(|it| it.next_offset > Offset::ZERO)
            || is_planted(Canary::DeletedLogLeavesSegment)
        {
            return Ok(None);
        }
        let (storage, data) = (&self.resources().storage, Path::new(DATA_FOLDER));
        let dir = data.join(name);
        let lock = self.directories().lock(&dir).await;
        view.entries = storage.list(&dir).await;
        let entries = view.entries.as_deref().unwrap_or_default();
        if entries.iter().any(|it| it.name == PARTITION_METADATA) {
            // Another shard has claimed it meanwhile, and may be deleting it again.
            let part = (dir.join(PARTITION_METADATA), 0, MAX_SMALL_FILE_BYTES);
            let read = storage.read_parts(vec![part]).await.remove(0);
            view.owner = Ok(read.map_err(LogError::io("read", &dir))?);
        } else if !entries.is_empty() {
            let may_import = may_import && start.is_none();
            if is_leftover(storage, &dir, entries, may_import).await? {
                directory::remove_partition_dir(storage, &dir, None).await?;
            } else if !may_import {
                quarantine(storage, name, REASON).await?;
                storage
                    .sync_dir(data)
                    .await
                    .map_err(LogError::io("sync", data))?;
            }
            view.entries = storage.list(&dir).await;
        }
        Ok(Some(lock))
    }
}

fn is_missing<T>(read: &io::Result<T>) -> bool {
    matches!(read, Err(error) if error.kind() == io::ErrorKind::NotFound)
}

/// Whether the files are only what a deletion or an interrupted claim can leave.
async fn is_leftover(
    storage: &Storage,
    dir: &Path,
    entries: &[DirEntry],
    may_import: bool,
) -> Result<bool, LogError> {
    for entry in entries {
        let (path, name) = (dir.join(&entry.name), entry.name.trim_end_matches(".tmp"));
        let is_left = match base_offset_of(&entry.name) {
            _ if entry.is_dir => false,
            // The empty segment of an imported log says at which offset it continues.
            Some(_) if entry.len == 0 => !may_import,
            Some(_) => was_never_used(storage, &path, entry.len)
                .await
                .map_err(LogError::io("read", &path))?,
            None => [PARTITION_METADATA, EPOCH_CHECKPOINT, first_dirty::FILE_NAME].contains(&name),
        };
        if !is_left {
            return Ok(false);
        }
    }
    Ok(true)
}
