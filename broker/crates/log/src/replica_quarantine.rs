//! Quarantining a whole replica, so that it can be replicated again from its leader.
//!
//! Its directory moves to `quarantine`, next to the files that a repair removed. The broker never
//! opens it again, but a corrupt one may still give batches to the repair of another replica.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_runtime::{DirEntry, unix_millis};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::scrub::{RepairBatches, read_damaged};
use super::{LogError, LogFailure, ShardLog};
use crate::partition::directory;
use crate::paths::{DATA_FOLDER, QUARANTINE_DIR, quarantine_stem};

/// Why a replica was quarantined. Determines the suffix of its directory's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuarantineReason {
    Damaged,
    Diverged,
}

impl QuarantineReason {
    fn ending(self) -> &'static str {
        match self {
            Self::Damaged => ".damaged",
            Self::Diverged => ".diverged",
        }
    }
}

/// What to do with the directory of a replica that was quarantined as corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorruptCopyAction {
    Wait,
    Remove,
    /// Rename it to `.diverged`, which only an operator removes.
    Keep,
}

impl ShardLog {
    /// Moves a partition's directory to `quarantine`, whether or not its log is open, and returns
    /// the new path. The partition can then be opened as a new, empty one.
    ///
    /// The directory moves before a checkpoint declares the partition empty; otherwise recovery
    /// would delete its records. After a crash in between, startup finds the directory missing and
    /// quarantines the partition again.
    #[doc(hidden)]
    pub fn set_aside<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        why: QuarantineReason,
    ) -> LocalBoxFuture<'a, Result<PathBuf, LogError>> {
        Box::pin(self.quarantine_unboxed(id, dir, why))
    }

    async fn quarantine_unboxed(
        &self,
        id: TopicPartition,
        dir: &str,
        why: QuarantineReason,
    ) -> Result<PathBuf, LogError> {
        let _under_way = self.begin_deletion()?.ok_or_else(LogFailure::closed)?;
        let name = format!("{}.{}{}", quarantine_stem(dir), unix_millis(), why.ending());
        let (from, to) = (
            Path::new(DATA_FOLDER).join(dir),
            Path::new(QUARANTINE_DIR).join(name),
        );
        let storage = &self.resources().storage;
        // The corruption may be that `data` itself is gone.
        for parent in [QUARANTINE_DIR, DATA_FOLDER].map(Path::new) {
            let created = storage.create_dir_all(parent).await;
            created.map_err(LogError::io("create", parent))?;
        }
        if let Some(log) = self.logs().get(id) {
            // Write out the tail, so that the quarantined copy is complete unless the disk is full.
            self.unless_disk_full(log.flush_appended()).await?;
            self.checkpoint_unless_disk_full().await?;
        }
        if let Some(log) = self.logs().detach(id) {
            let resources = self.resources();
            if log.state().dirty_bytes() > 0 {
                let (from, end) = (log.state().checkpointed().next_offset, log.log_end_offset());
                tracing::error!(
                    partition = dir,
                    "the disk is full: the copy in quarantine may lack offsets {from} to {end}"
                );
            }
            let last_group = resources.commit_queue.formed();
            log.mark_deleted();
            resources.commit_queue.flush_through(last_group).await?;
            log.compaction.ended().await;
            // A running checkpoint may still write to the log's files.
            drop(resources.checkpoints.lock().await);
            let _released = directory::release(&log).await;
            self.move_dir(&from, &to).await?;
        } else {
            self.move_dir(&from, &to).await?;
        }
        self.declare_empty(id).await?;
        Ok(to)
    }

    /// Also true of a log for which [quarantining](Self::set_aside) failed.
    #[doc(hidden)]
    pub fn is_open(&self, id: TopicPartition) -> bool {
        self.logs().get(id).is_some()
    }

    /// Calls `decide` with the [`quarantine_stem`] of each corrupt replica in quarantine, and
    /// carries out the result.
    #[doc(hidden)]
    pub async fn dispose_of_corrupt(
        &self,
        mut decide: impl FnMut(&str) -> CorruptCopyAction,
    ) -> Result<(), LogError> {
        self.dispose_of_corrupt_dyn(&mut decide).await
    }

    fn dispose_of_corrupt_dyn<'a>(
        &'a self,
        decide: &'a mut dyn FnMut(&str) -> CorruptCopyAction,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let Some(_under_way) = self.begin_deletion()? else {
                return Ok(());
            };
            let (storage, quarantine_dir) = (&self.resources().storage, Path::new(QUARANTINE_DIR));
            let entries = match storage.list(quarantine_dir).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
                entries => entries.map_err(LogError::io("list", quarantine_dir))?,
            };
            for entry in entries {
                let Some((dir, time)) = as_corrupt_copy(&entry) else {
                    continue;
                };
                let path = quarantine_dir.join(&entry.name);
                match decide(dir) {
                    CorruptCopyAction::Wait => {}
                    CorruptCopyAction::Remove => {
                        directory::remove_partition_dir(storage, &path, None).await?
                    }
                    CorruptCopyAction::Keep => {
                        let kept = quarantine_dir.join(format!(
                            "{}.{time}{}",
                            quarantine_stem(dir),
                            QuarantineReason::Diverged.ending()
                        ));
                        self.move_dir(&path, &kept).await?;
                        tracing::error!(
                            partition = dir,
                            path = %kept.display(),
                            "an unclean election, a reassignment or a repair of the leader came before \
                             a damaged replica was replaced, so that replica may hold acknowledged \
                             records that its leader lacks: its files stay in quarantine"
                        );
                    }
                }
            }
            Ok(())
        })
    }

    /// Like [`read_for_repair`](crate::Scrub::read_for_repair), from the partition's corrupt
    /// replicas. `dir` is the name of its directory. Returns `None` if none has `offsets.start`.
    #[doc(hidden)]
    pub fn read_damaged_for_repair<'a>(
        &'a self,
        id: TopicPartition,
        dir: &'a str,
        offsets: Range<Offset>,
    ) -> LocalBoxFuture<'a, Option<RepairBatches>> {
        Box::pin(async move {
            let unopened = (!self.is_open(id)).then(|| Path::new(DATA_FOLDER).join(dir));
            for path in unopened.into_iter().chain(self.corrupt_copies(dir).await) {
                match read_damaged(self.resources(), id, &path, &offsets).await {
                    Ok(Some(found)) => return Some(found),
                    Ok(None) => {}
                    Err(error) => tracing::debug!(%error, "cannot read a corrupt replica"),
                }
            }
            None
        })
    }

    /// The corrupt replicas in quarantine whose directory was `dir`, the newest first.
    async fn corrupt_copies(&self, dir: &str) -> Vec<PathBuf> {
        let (quarantine_dir, stem) = (Path::new(QUARANTINE_DIR), quarantine_stem(dir));
        let entries = self.resources().storage.list(quarantine_dir).await;
        let entries = entries.into_iter().flatten().rev();
        let own = entries.filter(|it| as_corrupt_copy(it).is_some_and(|(of, _)| of == stem));
        own.map(|it| quarantine_dir.join(it.name)).collect()
    }

    /// Renames a directory durably. A missing source is not an error.
    async fn move_dir(&self, from: &Path, to: &Path) -> Result<(), LogError> {
        let storage = &self.resources().storage;
        // The target's parent directory must be durable before the rename is.
        let synced = storage.sync_dir(Path::new("")).await;
        synced.map_err(LogError::io("sync", Path::new(".")))?;
        match storage.rename(from, to).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            moved => moved.map_err(LogError::io("move", from))?,
        }
        for parent in [QUARANTINE_DIR, DATA_FOLDER].map(Path::new) {
            let synced = storage.sync_dir(parent).await;
            synced.map_err(LogError::io("sync", parent))?;
        }
        Ok(())
    }
}

/// The [`quarantine_stem`] and the time in the name of a corrupt replica.
fn as_corrupt_copy(entry: &DirEntry) -> Option<(&str, &str)> {
    let stamped = entry.name.strip_suffix(QuarantineReason::Damaged.ending());
    stamped?.rsplit_once('.').filter(|_| entry.is_dir)
}
