//! Keeps the directories of deleted topics for `file.delete.delay.ms`, unless the disk needs the
//! space.
//!
//! A directory moves to `deleted/<topic id>.<expiry>/`, which frees its name at once and lets the
//! delay outlast a restart. The broker never reads its files again. All shards share one list, so
//! that whichever of them finds the disk full can remove everything.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_protocol::TopicId;
use corelog_runtime::{Notify, Storage, now, sleep, unix_millis};
use futures_util::future::{Either, LocalBoxFuture, select};

use crate::LogError;
use crate::partition::directory::{self, PARTITION_METADATA};
use crate::paths::{DATA_FOLDER, MAX_SMALL_FILE_BYTES};
use crate::resources::Resources;
use crate::segments::SegmentDeleter;

/// The directory of deleted topics, inside the data directory.
const DELETED_DIR: &str = "deleted";
/// The pressure of a disk that is 90 % full. Copies of replicas stop only at 95 %.
const MAX_PRESSURE: f64 = 0.6;
/// How often the disk's use is checked while anything is kept.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How soon a directory that an operator has taken away stops counting as space that can be freed.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(60);

/// The size of each partition directory, by its expiry in Unix seconds and its path.
type Kept = BTreeMap<(u64, PathBuf), u64>;

/// The partition directories in `deleted`.
#[derive(Default)]
pub struct DeletedTopics(Mutex<Kept>);

impl DeletedTopics {
    /// Finds what earlier runs have kept. Runs before recovery, which may need its space.
    pub fn load<'a>(&'a self, storage: &'a Storage) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            for topic in subdirectories(storage, Path::new(DELETED_DIR)).await {
                let Some(expiry) = expiry_of(&topic) else {
                    continue;
                };
                for dir in subdirectories(storage, &topic).await {
                    self.add(storage, expiry, dir).await;
                }
                // A crash may have left it empty.
                let _ = storage.remove_dir(&topic).await;
            }
            let needs_space = needs_space(storage);
            while needs_space && let Some(dir) = self.take_expired(true) {
                remove(storage, &dir).await;
            }
        })
    }

    /// Completes the deletions that happened while the broker was down, or that a crash or an error
    /// interrupted. Must run before those topic ids are dropped: a directory with an unknown id is
    /// never removed.
    pub fn finish_deletions<'a>(
        &'a self,
        storage: &'a Storage,
        deleted: &'a BTreeSet<TopicId>,
        delay: Duration,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            for (topic, name) in directories_of(storage, deleted).await? {
                tracing::info!(partition = name, "removing what is left of a deleted topic");
                self.keep_or_remove(storage, topic, &name, delay).await?;
            }
            Ok(())
        })
    }

    /// Durably frees the name of a directory in `data` that no log uses.
    pub(crate) async fn keep_or_remove(
        &self,
        storage: &Storage,
        topic: TopicId,
        name: &str,
        delay: Duration,
    ) -> Result<(), LogError> {
        let (data, deleted) = (Path::new(DATA_FOLDER), Path::new(DELETED_DIR));
        let from = data.join(name);
        if delay.is_zero() || needs_space(storage) {
            return directory::remove_partition_dir(storage, &from, None).await;
        }
        let expiry = unix_time()
            .saturating_add(delay)
            .as_secs()
            .saturating_add(1);
        let parent = deleted.join(format!("{topic}.{expiry}"));
        let moved = async {
            storage.create_dir_all(&parent).await?;
            // Otherwise a power loss could keep the rename but lose its target directory.
            storage.sync_dir(Path::new("")).await?;
            storage.sync_dir(deleted).await?;
            storage.rename(&from, &parent.join(name)).await
        };
        if let Err(error) = moved.await {
            tracing::warn!(%error, "cannot keep a deleted topic's files, so they are removed now");
            return directory::remove_partition_dir(storage, &from, None).await;
        }
        let synced = storage.sync_dir(&parent).await;
        let synced = synced.and(storage.sync_dir(data).await);
        self.add(storage, expiry, parent.join(name)).await;
        synced.map_err(LogError::io("sync", data))
    }

    /// The space that becomes free when the disk needs it.
    pub(crate) fn bytes(&self) -> u64 {
        self.kept().values().sum()
    }

    /// Removes directories until this shard's logs stop. The shard notifies `added`.
    pub(crate) async fn remove_when_due(
        &self,
        resources: &Resources,
        deleter: &SegmentDeleter,
        added: &Notify,
    ) {
        let (storage, lifecycle) = (&resources.storage, &resources.lifecycle);
        let mut counted = now();
        while !lifecycle.is_stopped() {
            let (poll, stopped) = (pin!(self.next_poll(added)), pin!(lifecycle.wait_stopped()));
            let found_full = pin!(resources.disk_space.expedited());
            let woken = select(found_full, select(poll, stopped)).await;
            let is_urgent = matches!(woken, Either::Left(_)) || shard_needs_space(resources);
            while !lifecycle.is_stopped()
                && let Some(dir) = self.take_expired(is_urgent)
            {
                for file in storage.list(&dir).await.unwrap_or_default() {
                    if file.len > resources.options.removal_step_bytes {
                        // After an error, the file goes with the small ones.
                        let _ = deleter.remove_and_empty(&dir.join(file.name)).await;
                    }
                }
                remove(storage, &dir).await;
            }
            if counted.elapsed() >= RECOUNT_INTERVAL && !lifecycle.is_stopped() {
                self.forget_missing(storage).await;
                counted = now();
            }
        }
    }

    async fn next_poll(&self, added: &Notify) {
        if self.kept().is_empty() {
            added.notified().await;
        }
        sleep(POLL_INTERVAL).await;
    }

    async fn forget_missing(&self, storage: &Storage) {
        let keys: Vec<_> = self.kept().keys().cloned().collect();
        for key in keys {
            if let Ok(false) = storage.exists(&key.1).await {
                // The entry stays, so that its parent is removed in time.
                self.kept().entry(key).and_modify(|bytes| *bytes = 0);
            }
        }
    }

    async fn add(&self, storage: &Storage, expiry: u64, dir: PathBuf) {
        let files = storage.list(&dir).await.unwrap_or_default();
        let bytes = files.iter().map(|it| it.len).sum();
        self.kept().insert((expiry, dir), bytes);
    }

    fn take_expired(&self, is_urgent: bool) -> Option<PathBuf> {
        let mut kept = self.kept();
        let first = kept.first_entry()?;
        let is_due = is_urgent || first.key().0 <= unix_time().as_secs();
        is_due.then(|| first.remove_entry().0.1)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the disk is too full to keep deleted topics.
pub(crate) fn needs_space(storage: &Storage) -> bool {
    let disk = storage.disk_use();
    disk.is_scarce() || disk.pressure() >= MAX_PRESSURE || !storage.has_reserve()
}

/// Also true of an exhausted quota, which only a failed write reveals.
pub(crate) fn shard_needs_space(resources: &Resources) -> bool {
    resources.disk_space.blocked_path().is_some() || needs_space(&resources.storage)
}

/// The names of the directories in `data` that belong to one of `topics`.
pub(crate) async fn directories_of(
    storage: &Storage,
    topics: &BTreeSet<TopicId>,
) -> Result<Vec<(TopicId, String)>, LogError> {
    let (data, mut found) = (Path::new(DATA_FOLDER), Vec::new());
    if topics.is_empty() {
        return Ok(found);
    }
    let mut dirs = storage
        .list(data)
        .await
        .map_err(LogError::io("list", data))?;
    dirs.retain(|entry| entry.is_dir);
    let paths = dirs
        .iter()
        .map(|it| data.join(&it.name).join(PARTITION_METADATA));
    let parts = paths.map(|path| (path, 0, MAX_SMALL_FILE_BYTES)).collect();
    for (dir, read) in dirs.into_iter().zip(storage.read_parts(parts).await) {
        let owner = directory::owner_in(&data.join(&dir.name), read)?;
        let owner = owner.and_then(|it| it.parse().ok());
        found.extend(
            owner
                .filter(|id| topics.contains(id))
                .map(|id| (id, dir.name)),
        );
    }
    Ok(found)
}

fn unix_time() -> Duration {
    Duration::from_millis(unix_millis().try_into().unwrap_or(0))
}

/// `None` for a directory that the broker has not named.
fn expiry_of(dir: &Path) -> Option<u64> {
    let (topic, expiry) = dir.file_name()?.to_str()?.split_once('.')?;
    topic.parse::<TopicId>().ok().and(expiry.parse().ok())
}

async fn subdirectories(storage: &Storage, dir: &Path) -> Vec<PathBuf> {
    let entries = storage.list(dir).await.inspect_err(report);
    let dirs = entries.into_iter().flatten().filter(|it| it.is_dir);
    dirs.map(|it| dir.join(it.name)).collect()
}

/// Needs no fsync, since the next startup finds whatever a power loss brings back.
async fn remove(storage: &Storage, dir: &Path) {
    let removed = async {
        for file in storage.list(dir).await? {
            storage.remove_if_there(&dir.join(file.name)).await?;
        }
        storage.remove_dir(dir).await
    };
    removed.await.unwrap_or_else(|error| report(&error));
    if let Some(topic) = dir.parent() {
        // This succeeds after its last partition.
        let _ = storage.remove_dir(topic).await;
    }
}

fn report(error: &io::Error) {
    if error.kind() != io::ErrorKind::NotFound {
        tracing::warn!(%error, "a deleted topic's files cannot be removed, and are left until the next start");
    }
}
