//! A partition's directory: its ownership, its metadata files and its removal.
//!
//! `partition.metadata` holds the topic id, so that a directory is never attributed to another
//! topic. `leader-epoch-checkpoint` and the indexes use Kafka's formats but are only caches; the
//! shard's checkpoint is authoritative.

use std::io;
use std::path::Path;

use corelog_protocol::{LeaderEpoch, Offset, TopicId};
use corelog_runtime::{PartRead, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::LogError;
use crate::paths::{DATA_FOLDER, MAX_SMALL_FILE_BYTES};
use crate::segments::{SIDECAR_EXTENSIONS, base_offset_of};

pub const PARTITION_METADATA: &str = "partition.metadata";
pub const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

/// The topic id in a directory's `partition.metadata`: `None` without that file, empty if it has no
/// id.
pub(crate) async fn owner_of(storage: &Storage, dir: &Path) -> Result<Option<String>, LogError> {
    let part = (dir.join(PARTITION_METADATA), 0, MAX_SMALL_FILE_BYTES);
    let read = storage.read_parts(vec![part]).await.pop();
    owner_in(dir, read.expect("one for each part"))
}

pub(crate) fn owner_in(dir: &Path, metadata: PartRead) -> Result<Option<String>, LogError> {
    match metadata {
        Ok((bytes, _)) => {
            let text = String::from_utf8_lossy(&bytes);
            Ok(Some(owner_named_in(&text).to_owned()))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::io("read", &dir.join(PARTITION_METADATA))(error)),
    }
}

/// The topic id in the text of a `partition.metadata`; empty when there is none.
pub fn owner_named_in(metadata: &str) -> &str {
    let mut lines = metadata.lines();
    let found = lines.find_map(|line| line.strip_prefix("topic_id: "));
    found.unwrap_or_default().trim()
}

/// Whether the directory is claimed for this topic. Returns `false` if it is unclaimed, and an
/// error if it is another topic's.
pub(crate) fn is_owned_by(
    id: TopicPartition,
    dir: &Path,
    owner: Option<String>,
) -> Result<bool, LogError> {
    let expected = id.topic_id.to_string();
    match owner {
        Some(found) if found == expected => Ok(true),
        Some(found) => Err(LogError::ForeignFolder {
            path: dir.to_owned(),
            found: if found.is_empty() {
                "an unreadable partition.metadata".to_owned()
            } else {
                found
            },
            expected,
        }),
        None => Ok(false),
    }
}

pub(crate) async fn create(storage: &Storage, dir: &Path) -> Result<(), LogError> {
    let priority = super::space_priority_of(dir);
    let create = || storage.create_folders(vec![dir.to_owned()]);
    let created = storage.with_space(priority, 0, create).await;
    created.map_err(LogError::io("create", dir))?;
    let parent = Path::new(DATA_FOLDER);
    let synced = storage.sync_dir(parent).await;
    synced.map_err(LogError::io("sync", parent))
}

/// The contents of `partition.metadata` for this topic.
pub(crate) fn partition_metadata(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Claims an adopted directory. A checkpoint must cover it first: startup treats the segments of a
/// claimed but unknown directory as leftovers of a crash.
pub(crate) async fn claim_if_free(
    storage: &Storage,
    id: TopicPartition,
    dir: &Path,
) -> Result<(), LogError> {
    match is_owned_by(id, dir, owner_of(storage, dir).await?)? {
        true => Ok(()),
        false => claim(storage, id, dir).await,
    }
}

/// Durably writes the directory's `partition.metadata`.
pub(crate) async fn claim(
    storage: &Storage,
    id: TopicPartition,
    dir: &Path,
) -> Result<(), LogError> {
    let path = dir.join(PARTITION_METADATA);
    let ours = partition_metadata(id.topic_id);
    let priority = super::space_priority_of(dir);
    let written = storage
        .replace_with_space(priority, &path, ours.as_bytes())
        .await;
    written.map_err(LogError::io("write", &path))
}

impl PartitionLog {
    /// Delays the removal of the directory while the caller creates, renames or removes files in it.
    /// Returns `None` for a deleted log, whose directory may already be another log's. The holder
    /// must not wait for a checkpoint, which on a full disk may wait for the removal.
    pub(crate) fn use_directory(&self) -> Option<impl Sized + use<>> {
        let state = self.state();
        (!state.is_deleted()).then(|| state.directory_users.begin())
    }
}

/// Removes a deleted partition's directory. The deletion was recorded before.
pub(crate) async fn remove(log: &PartitionLog) -> Result<(), LogError> {
    let _released = release(log).await;
    remove_partition_dir(&log.resources.storage, log.dir(), Some(log)).await
}

/// Closes the files of a deleted log. Nothing else touches its directory until the result is
/// dropped.
pub(crate) async fn release(log: &PartitionLog) -> impl Sized {
    // Wait for a running write-out.
    let permit = log.writing.acquire(1).await;
    log.compaction.ended().await;
    // Later holders of this lock see the deletion and write no transaction index.
    drop(log.lock_txn_indexes().await);
    let users = log.state().directory_users.clone();
    users.ended().await;
    log.state().forbid_reopening();
    let segments: Vec<_> = log.state().segments().values().cloned().collect();
    for segment in segments {
        segment.wait_for_opening().await;
    }
    let nothing_else = log.shard_segments.removal.leave(log.dir()).await;
    log.close_files().await;
    (nothing_else, permit)
}

/// Removes the directory of a deleted partition that was never opened, if it is this partition's or
/// is unclaimed and empty. The latter happens if a full disk prevented writing
/// `partition.metadata`.
pub(crate) async fn remove_unopened(
    storage: &Storage,
    id: TopicPartition,
    dir: &Path,
) -> Result<(), LogError> {
    match owner_of(storage, dir).await? {
        Some(owner) if owner == id.topic_id.to_string() => {
            remove_partition_dir(storage, dir, None).await?;
        }
        Some(_) => {}
        None => match storage.list(dir).await {
            Ok(entries) if entries.is_empty() => remove_partition_dir(storage, dir, None).await?,
            // The directory is missing, or holds files that are not ours.
            _ => {}
        },
    }
    Ok(())
}

/// The base offset of the segment that a sidecar file belongs to.
pub(crate) fn sidecar_base(path: &Path) -> Option<Offset> {
    let extension = path.extension()?.to_str()?;
    let accompanies = SIDECAR_EXTENSIONS.contains(&extension);
    let log = accompanies.then(|| path.with_extension("log"))?;
    base_offset_of(log.file_name()?.to_str()?)
}

/// Removes a directory's files in name order, so that `partition.metadata` goes last, and then the
/// directory. If the log was open, the space of large files is freed gradually afterwards.
pub(crate) fn remove_partition_dir<'a>(
    storage: &'a Storage,
    dir: &'a Path,
    was_open: Option<&'a PartitionLog>,
) -> LocalBoxFuture<'a, Result<(), LogError>> {
    Box::pin(async move {
        let entries = storage.list(dir).await.map_err(LogError::io("list", dir))?;
        for entry in entries {
            let path = dir.join(&entry.name);
            if entry.name == PARTITION_METADATA {
                // Otherwise a power cut could leave segments whose topic is unknown.
                let synced = storage.sync_dir(dir).await;
                synced.map_err(LogError::io("sync", dir))?;
            }
            match was_open {
                Some(log)
                    if entry.len > log.resources.options.removal_step_bytes
                        && log.state().has_closed(&path) =>
                {
                    let removal = &log.shard_segments.removal;
                    let removed = removal.remove_and_empty(&path).await;
                    removed.map_err(LogError::io("remove", &path))?;
                }
                _ => {
                    let removed = storage.remove_if_there(&path).await;
                    removed.map_err(LogError::io("remove", &path))?;
                }
            }
        }
        storage
            .remove_dir(dir)
            .await
            .map_err(LogError::io("remove", dir))?;
        let parent = dir.parent().unwrap_or(Path::new(DATA_FOLDER));
        storage
            .sync_dir(parent)
            .await
            .map_err(LogError::io("sync", parent))
    })
}

/// The last epoch in a `leader-epoch-checkpoint`. Kafka adds one per election, even if the leader
/// appends nothing.
pub(crate) fn last_epoch_in(text: &str) -> Option<LeaderEpoch> {
    let (epoch, _) = text.lines().skip(2).last()?.split_once(' ')?;
    LeaderEpoch::try_from(epoch.parse::<i32>().ok()?).ok()
}

/// Kafka's `leader-epoch-checkpoint`: version, count, then an epoch and its first offset a line.
pub fn encode_epochs(epochs: &[(LeaderEpoch, Offset)]) -> String {
    let mut text = format!("0\n{}\n", epochs.len());
    for (epoch, offset) in epochs {
        text.push_str(&format!("{epoch} {offset}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_epochs_are_written_as_kafka_does() {
        let epochs = [
            (LeaderEpoch::new(0), Offset::new(0)),
            (LeaderEpoch::new(3), Offset::new(42)),
        ];
        let text = encode_epochs(&epochs);
        assert_eq!(text, "0\n2\n0 0\n3 42\n");
        assert_eq!(last_epoch_in(&text), Some(LeaderEpoch::new(3)));
        for none in ["", "0\n0\n", "0\n1\nx 1\n"] {
            assert_eq!(last_epoch_in(none), None, "{none:?}");
        }
    }
}
