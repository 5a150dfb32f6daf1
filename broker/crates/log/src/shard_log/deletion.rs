//! Deletes the logs of a deleted topic. During shutdown this is left to the next startup.

use std::io;
use std::path::Path;
use std::time::Duration;

use corelog_protocol::TopicId;
use corelog_runtime::OpenMode;
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use crate::canary::{Canary, is_planted};
use crate::directories::shard_needs_space;
use crate::partition::{PartitionLog, directory};
use crate::paths::DATA_FOLDER;
use crate::recovery::write_log_start;
use crate::segments::base_offset_of;
use crate::{LogError, ShardLog};

impl ShardLog {
    /// Deletes a partition: journals the deletion, then removes its files. During shutdown this is
    /// left to the next startup.
    pub fn delete_partition(&self, id: TopicPartition) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let (Some(_under_way), Some(log)) = (self.begin_deletion()?, self.logs().get(id))
            else {
                return Ok(());
            };
            self.record_deletion(&log).await?;
            directory::remove(&log).await
        })
    }

    /// Deletes the directory of a partition that could not be opened. Its topic id is recorded as
    /// deleted, so nothing in the journals brings it back.
    pub fn delete_unopened<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let resources = self.resources();
            let Some(_under_way) = self.begin_deletion()? else {
                return Ok(());
            };
            let path = Path::new(DATA_FOLDER).join(dir);
            directory::remove_unopened(&resources.storage, id, &path).await
        })
    }

    /// Deletes a partition, opened or not. Its records stay in `deleted` for `delay`, unless the
    /// disk needs the space.
    #[doc(hidden)]
    pub fn delete_with_delay<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        delay: Duration,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let Some(_under_way) = self.begin_deletion()? else {
                return Ok(());
            };
            let storage = &self.resources().storage;
            let keeps = || {
                !delay.is_zero()
                    && !shard_needs_space(self.resources())
                    && !is_planted(Canary::DeletedLogLeavesSegment)
            };
            if let Some(log) = self.logs().get(id) {
                if keeps() && log.state().checkpointed().next_offset < log.log_end_offset() {
                    // This one checkpoint also writes out the topic's other partitions.
                    self.unless_disk_full(log.flush_appended()).await?;
                    self.unless_disk_full(self.checkpoint_now()).await?;
                }
                self.record_deletion(&log).await?;
                if !keeps() {
                    return directory::remove(&log).await;
                }
                drop(directory::release(&log).await);
                if let Err(error) = prepare_for_import(&log).await {
                    tracing::warn!(%error, "cannot trim the files of a deleted topic");
                }
            } else {
                let owner = directory::owner_of(storage, &Path::new(DATA_FOLDER).join(dir)).await?;
                if !keeps() || owner != Some(id.topic_id.to_string()) {
                    return self.delete_unopened(id, dir).await;
                }
            }
            let deleted = &self.directories().deleted;
            let kept = deleted
                .keep_or_remove(storage, id.topic_id, dir, delay)
                .await;
            self.parts.topic_deleted.notify_waiters();
            kept
        })
    }

    /// Forgets the replicas that had left this shard before their topics were deleted. The removal
    /// of those topics' files must have ended.
    #[doc(hidden)]
    pub fn forget_deleted_topics(&self, is_deleted: &dyn Fn(TopicId) -> bool) {
        if !self.is_closing() {
            self.logs().forget_removed(is_deleted);
        }
    }

    /// The size of the deleted topics that the broker removes when its disk needs the space.
    #[doc(hidden)]
    pub fn deleted_topics_bytes(&self) -> u64 {
        self.directories().deleted.bytes()
    }

    /// Afterwards, neither the journal nor a checkpoint writes to the log's files.
    async fn record_deletion(&self, log: &PartitionLog) -> Result<(), LogError> {
        let resources = self.resources();
        self.logs().remove(log.id());
        log.mark_deleted();
        let has_disk_space = || resources.disk_space.blocked_checkpoint_path().is_none();
        resources
            .commit_queue
            .record_deletion(log.id(), has_disk_space)
            .await?;
        // Wait before taking the checkpoint lock: the compaction may itself be waiting for a
        // checkpoint, through memory or a truncation.
        log.compaction.ended().await;
        // A running checkpoint may still write to the log's files. Later ones will not.
        drop(resources.checkpoints.lock().await);
        Ok(())
    }
}

/// Makes the files say where the log starts and ends, which only the checkpoint did so far. An
/// import would take the remains of unacknowledged appends for corruption.
async fn prepare_for_import(log: &PartitionLog) -> io::Result<()> {
    let (storage, end) = (&log.resources.storage, log.state().checkpointed().clone());
    for entry in storage.list(log.dir()).await? {
        let (base, path) = (base_offset_of(&entry.name), log.dir().join(&entry.name));
        if base > Some(end.segment_base) {
            storage.remove_file(&path).await?;
        } else if base == Some(end.segment_base) && entry.len > end.position {
            let file = storage.open(&path, OpenMode::ReadWrite).await?;
            file.truncate(end.position).await?;
            file.close().await?;
        }
    }
    write_log_start(storage, log.dir(), log.log_start_offset()).await
}
