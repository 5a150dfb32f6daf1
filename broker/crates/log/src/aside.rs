//! The files of replicas that were copied anew. They lie in `quarantine`, beside what a repair took out, and nothing
//! reads them.

use std::io;
use std::path::{Path, PathBuf};

use corelog_runtime::unix_millis;
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::partition::folder;
use super::paths::{ASIDE_FOLDER, DATA_FOLDER};
use super::{LogError, LogFailure, ShardLog};

/// Why a replica was set aside. Its folder's name ends in that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aside {
    Damaged,
    Diverged,
}

impl Aside {
    fn ending(self) -> &'static str {
        match self {
            Self::Damaged => ".damaged",
            Self::Diverged => ".diverged",
        }
    }
}

/// What is done with the folder of a replica that was set aside as damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagedCopy {
    Wait,
    Remove,
    /// It is renamed to `.diverged`, which only an operator removes.
    Keep,
}

impl ShardLog {
    /// Moves the folder of a partition, opened or not, out of the way, and returns where it is now. The partition is
    /// empty from then on, and can be opened as a new one.
    ///
    /// The folder moves before a checkpoint says so: a start would empty it. One that finds no folder where records
    /// should be sets the partition aside again.
    #[doc(hidden)]
    pub fn set_aside<'a>(
        &'a self,
        id: TopicPartition,
        folder: &'a str,
        why: Aside,
    ) -> LocalBoxFuture<'a, Result<PathBuf, LogError>> {
        Box::pin(self.set_aside_unboxed(id, folder, why))
    }

    async fn set_aside_unboxed(
        &self,
        id: TopicPartition,
        folder: &str,
        why: Aside,
    ) -> Result<PathBuf, LogError> {
        let _under_way = self.begin_deletion()?.ok_or_else(LogFailure::closed)?;
        let name = format!("{folder}.{}{}", unix_millis(), why.ending());
        let (from, to) = (
            Path::new(DATA_FOLDER).join(folder),
            Path::new(ASIDE_FOLDER).join(name),
        );
        let storage = &self.resources().storage;
        // The damage may be that all of `data` is gone.
        for parent in [ASIDE_FOLDER, DATA_FOLDER].map(Path::new) {
            let created = storage.create_dir_all(parent).await;
            created.map_err(LogError::io("create", parent))?;
        }
        if self.logs().get(id).is_some() {
            // What the tail holds belongs to the copy, and is missing there only if the disk is full.
            self.checkpoint_if_room().await?;
        }
        if let Some(log) = self.logs().put_to_rest(id) {
            let resources = self.resources();
            if log.dirty_bytes() > 0 {
                let (from, end) = (log.state().checkpointed().next_offset, log.log_end_offset());
                tracing::error!(
                    partition = folder,
                    "the disk is full: the copy in quarantine may lack offsets {from} to {end}"
                );
            }
            let last_group = resources.commits.formed();
            log.mark_deleted();
            resources.commits.flush_through(last_group).await?;
            log.compaction.ended().await;
            // A checkpoint under way may still write to its files.
            drop(resources.checkpoints.turn().await);
            let _released = folder::release(&log).await;
            self.move_folder(&from, &to).await?;
        } else {
            self.move_folder(&from, &to).await?;
        }
        self.declare_empty(id).await?;
        Ok(to)
    }

    /// Also true of a log that could not be [set aside](Self::set_aside).
    #[doc(hidden)]
    pub fn is_open(&self, id: TopicPartition) -> bool {
        self.logs().get(id).is_some()
    }

    /// `decide` is given the name of the partition's folder of each damaged copy.
    #[doc(hidden)]
    pub async fn dispose_of_damaged(
        &self,
        mut decide: impl FnMut(&str) -> DamagedCopy,
    ) -> Result<(), LogError> {
        let Some(_under_way) = self.begin_deletion()? else {
            return Ok(());
        };
        let (storage, aside) = (&self.resources().storage, Path::new(ASIDE_FOLDER));
        let entries = match storage.list(aside).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(LogError::io("list", aside))?,
        };
        for entry in entries {
            let stamped = entry.name.strip_suffix(Aside::Damaged.ending());
            let parts = stamped.and_then(|it| it.rsplit_once('.'));
            let Some((folder, time)) = parts.filter(|_| entry.is_dir) else {
                continue;
            };
            let path = aside.join(&entry.name);
            match decide(folder) {
                DamagedCopy::Wait => {}
                DamagedCopy::Remove => folder::remove_folder(storage, &path, None).await?,
                DamagedCopy::Keep => {
                    let kept = aside.join(format!("{folder}.{time}{}", Aside::Diverged.ending()));
                    self.move_folder(&path, &kept).await?;
                    tracing::error!(
                        partition = folder,
                        path = %kept.display(),
                        "an unclean election or a reassignment came before a damaged replica was replaced, so it may \
                         hold acknowledged records that its leader lacks: its files stay in quarantine"
                    );
                }
            }
        }
        Ok(())
    }

    /// Durably. One that is missing is no error.
    async fn move_folder(&self, from: &Path, to: &Path) -> Result<(), LogError> {
        let storage = &self.resources().storage;
        // The move must not outlive the name of the folder that it leads to.
        let synced = storage.sync_dir(Path::new("")).await;
        synced.map_err(LogError::io("sync", Path::new(".")))?;
        match storage.rename(from, to).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            moved => moved.map_err(LogError::io("move", from))?,
        }
        for parent in [ASIDE_FOLDER, DATA_FOLDER].map(Path::new) {
            let synced = storage.sync_dir(parent).await;
            synced.map_err(LogError::io("sync", parent))?;
        }
        Ok(())
    }
}
