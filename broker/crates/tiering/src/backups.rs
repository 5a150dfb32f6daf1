//! Writes what a restore needs beside the records: the controller's snapshots of the topics, and each
//! group coordinator's offsets. Both are encoded on another thread, because they may be large.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use corelog_backup::{ClusterStore, snapshot_of};
use corelog_metadata::MetadataImage;
use corelog_protocol::PartitionIndex;
use corelog_remote::{ClusterPrefix, GroupsFile, StoredGroup};
use corelog_runtime::{Instant, beside, now, sleep, unix_millis};

use crate::failure::Failure;
use crate::leader::log_prefix;
use crate::store::Trouble;
use crate::{RemoteStore, ShardTiering};

/// The active controller's writer of `cluster/`.
pub struct SnapshotWriter<'a> {
    store: &'a RemoteStore,
    written: Option<Written>,
    trouble: Trouble<'a>,
}

/// What a file in the store is known to hold.
#[derive(Clone, Copy)]
struct Written {
    digest: u64,
    at: Instant,
}

impl<'a> SnapshotWriter<'a> {
    pub fn new(store: &'a RemoteStore) -> Self {
        Self {
            store,
            written: None,
            trouble: Trouble::new(store),
        }
    }

    /// Whether the cluster has anything in its store.
    pub fn is_needed(image: &MetadataImage) -> bool {
        image.remote.logs().len() > 0 || image.remote.dropped().len() > 0
    }

    /// The time after a successful [`SnapshotWriter::write`] at which the next is due, unless a log
    /// is created or dropped before: a restore cannot tell the settings of one that no snapshot has.
    pub fn longest_interval(&self) -> Duration {
        self.store.limits.snapshot_interval
    }

    /// The least time between two writes.
    pub fn shortest_interval(&self) -> Duration {
        self.store.limits.interval
    }

    /// Writes a snapshot of `image`, if it differs from the last.
    ///
    /// # Errors
    /// The pause before the next attempt. `/health` has the cause.
    pub async fn write(&mut self, image: &Arc<MetadataImage>) -> Result<(), Duration> {
        let written = self.write_if_changed(image).await;
        let message = |failure| format!("the topics' settings are not in the store: {failure}");
        written.map_err(|failure| self.trouble.report(message(failure)))?;
        self.trouble.clear();
        Ok(())
    }

    /// For a node that is not the active controller, or has nothing to write.
    pub fn rest(&mut self) {
        self.written = None;
        self.trouble.clear();
    }

    async fn write_if_changed(&mut self, image: &Arc<MetadataImage>) -> Result<(), Failure> {
        let (shared, now_ms) = (Arc::clone(image), unix_millis());
        let encode = move || {
            let snapshot = snapshot_of(&shared, now_ms);
            let digest = digest_of(&(&snapshot.topics, &snapshot.dropped_logs));
            (digest, snapshot.metadata_offset, snapshot.encode())
        };
        let (digest, offset, encoded) = beside(encode).await?;
        if self.written.is_some_and(|it| it.digest == digest) {
            return Ok(());
        }
        // A put that fails may still take effect.
        self.written = None;
        check_store(self.store, image).await?;
        let cluster = ClusterPrefix::new(&image.cluster_id);
        let store = ClusterStore::new(self.store.objects(image)?.clone(), cluster);
        store.write_encoded_snapshot(offset, encoded).await?;
        self.written = Some(Written { digest, at: now() });
        Ok(())
    }
}

impl ShardTiering {
    /// Writes the file of one partition of `__consumer_offsets`, until it is dropped. `read` gives
    /// the groups that have offsets, or `None` while their coordinator does not serve.
    pub async fn write_group_offsets(
        &self,
        partition: PartitionIndex,
        read: impl AsyncFn() -> Option<Vec<StoredGroup>>,
    ) {
        let (mut written, mut has_seen_groups) = (None, false);
        let mut trouble = Trouble::new(&self.store);
        loop {
            while self.image().remote.logs().len() == 0 {
                trouble.clear();
                self.has_logs.notified().await;
            }
            let Some(groups) = read().await else {
                sleep(self.interval()).await;
                continue;
            };
            // A wiped cluster that has kept its id must not blank the files of its predecessor.
            has_seen_groups |= !groups.is_empty();
            let result = match has_seen_groups {
                true => Box::pin(self.put_groups(partition, groups, &mut written)).await,
                false => Ok(()),
            };
            let pause = match result {
                Ok(()) => {
                    trouble.clear();
                    self.groups_interval()
                }
                Err(failure) => {
                    trouble.report(format!("groups' offsets are not in the store: {failure}"))
                }
            };
            sleep(pause).await;
        }
    }

    /// Offsets are as recent as the records that a restore brings back.
    fn groups_interval(&self) -> Duration {
        let longest = self.store.limits.snapshot_interval;
        let max_lag = self.settings().remote_copy_max_lag.unwrap_or(longest);
        max_lag.min(longest).max(self.interval())
    }

    async fn put_groups(
        &self,
        partition: PartitionIndex,
        groups: Vec<StoredGroup>,
        written: &mut Option<Written>,
    ) -> Result<(), Failure> {
        let image = self.image();
        let file = GroupsFile {
            cluster_id: image.cluster_id.to_string(),
            partition,
            written_at_ms: unix_millis(),
            groups,
        };
        let key = file.key();
        let (digest, encoded) = beside(move || (digest_of(&file.groups), file.encode())).await?;
        // The late put of a deposed coordinator may have replaced the file, so it is renewed.
        let is_fresh = |it: Written| it.at.elapsed() < self.store.limits.sweep_interval;
        if written.is_some_and(|it| it.digest == digest && is_fresh(it)) {
            return Ok(());
        }
        *written = None;
        check_store(&self.store, &image).await?;
        self.store.objects(&image)?.put(&key, vec![encoded]).await?;
        *written = Some(Written { digest, at: now() });
        Ok(())
    }
}

/// Keeps the files out of a wrong bucket, or an empty mount point.
async fn check_store(store: &RemoteStore, image: &MetadataImage) -> Result<(), Failure> {
    let prefix = |(topic_id, log_id)| {
        let topic = image.topic_by_id(topic_id)?;
        Some(log_prefix(&image.cluster_id, &topic.name, log_id))
    };
    let first = image.remote.logs().find_map(prefix);
    match first {
        Some(log) => store.check_topic_file(image, &log).await,
        None => Ok(()),
    }
}

fn digest_of(content: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}
