//! Writes what a restore needs beside the records: the controller's snapshots of the topics, and each
//! group coordinator's offsets. Both are encoded on another thread, because they may be large.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use corelog_backup::{BackupError, ClusterStore, snapshot_of};
use corelog_metadata::{DroppedLog, MetadataImage};
use corelog_objects::ErrorKind;
use corelog_protocol::PartitionIndex;
use corelog_remote::{ClusterPrefix, GroupsFile, StoredGroup};
use corelog_runtime::{Instant, Notify, beside, now, sleep, timeout, unix_millis};

use crate::failure::Failure;
use crate::leader::log_prefix;
use crate::store::Trouble;
use crate::{RemoteStore, ShardTiering};

/// How many logs' `topic.json` may be missing before the store is taken for the wrong one.
const TOPIC_FILES_TRIED: usize = 16;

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
        // Each deletion writes a snapshot, and must not displace those that undo the earlier ones.
        let delay = self.store.settings(image).remote_log_delete_delay;
        let spared = restorable(image).next().map_or(0, |_| {
            delay.div_duration_f64(self.shortest_interval()) as usize
        });
        store
            .write_encoded_snapshot(offset, encoded, spared)
            .await?;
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
            // Most partitions never have a group, and need no file.
            has_seen_groups |= !groups.is_empty();
            let result = match has_seen_groups {
                true => Box::pin(self.put_groups(partition, groups, &mut written)).await,
                false => Ok(()),
            };
            match result {
                Ok(()) => {
                    trouble.clear();
                    sleep_for_setting(|| self.groups_interval(), &self.has_logs).await;
                }
                Err(failure) => {
                    let message = format!("groups' offsets are not in the store: {failure}");
                    sleep(trouble.report(message)).await;
                }
            }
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
        let deleted = restorable(&image).map(|it| it.topic_id);
        let deleted = BTreeSet::from_iter(deleted.filter(|id| image.topic_by_id(*id).is_none()));
        let (digest, mut file, deleted) =
            beside(move || (digest_of(&(&file.groups, &deleted)), file, deleted)).await?;
        // The late put of a deposed coordinator may have replaced the file, so it is renewed.
        let is_fresh = |it: Written| it.at.elapsed() < self.store.limits.sweep_interval;
        if written.is_some_and(|it| it.digest == digest && is_fresh(it)) {
            return Ok(());
        }
        *written = None;
        check_store(&self.store, &image).await?;
        let (objects, mut earlier) = (self.store.objects(&image)?, None);
        if !deleted.is_empty() {
            earlier = match objects.get(&key, GroupsFile::BYTES_MAX).await {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                bytes => Some(bytes?),
            };
        }
        let encode = move || {
            if let Some(bytes) = earlier {
                file.carry_over(GroupsFile::parse(&bytes, &file.key())?, &deleted);
            }
            Ok(file.encode())
        };
        let encoded = beside(encode).await?.map_err(|cause| BackupError::File {
            key: key.clone(),
            cause,
        })?;
        objects.put(&key, vec![encoded]).await?;
        *written = Some(Written { digest, at: now() });
        Ok(())
    }
}

/// Keeps the files out of a wrong bucket or an empty mount point, and away from those of an earlier
/// cluster with this id. The owner marker proves all that, once a `topic.json` has vouched for it.
pub(crate) async fn check_store(store: &RemoteStore, image: &MetadataImage) -> Result<(), Failure> {
    let Some(incarnation) = image.remote.incarnation() else {
        return Ok(());
    };
    let files = ClusterStore::new(
        store.objects(image)?.clone(),
        ClusterPrefix::new(&image.cluster_id),
    );
    if files.is_claimed(incarnation).await? {
        return Ok(());
    }
    let in_use = (image.remote.logs())
        .filter_map(|(id, log_id)| Some((&*image.topic_by_id(id)?.name, log_id)));
    let dropped = image.remote.dropped().map(|it| (&*it.topic, it.log_id));
    let mut checked = Ok(());
    for (topic, log_id) in in_use.chain(dropped).take(TOPIC_FILES_TRIED) {
        let log = log_prefix(&image.cluster_id, topic, log_id);
        checked = store.check_topic_file(image, &log).await;
        match checked {
            Ok(()) => return Ok(files.claim(incarnation).await?),
            Err(Failure::NoTopicFile(_) | Failure::TopicFile(_)) => {}
            Err(_) => break,
        }
    }
    checked
}

/// Sleeps for `interval`, which is read again whenever it may have `changed`.
async fn sleep_for_setting(interval: impl Fn() -> Duration, changed: &Notify) {
    let began = now();
    let left = || interval().saturating_sub(began.elapsed());
    while !left().is_zero() && timeout(left(), changed.notified()).await.is_ok() {}
}

/// The dropped logs whose objects can still be restored.
fn restorable(image: &MetadataImage) -> impl Iterator<Item = &DroppedLog> {
    image
        .remote
        .dropped()
        .filter(|it| it.emptied_at_ms.is_none())
}

fn digest_of(content: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use corelog_runtime::sim::Simulator;
    use futures_util::future::join;

    use super::*;

    #[test]
    fn a_lowered_interval_shortens_the_sleep_that_has_begun() {
        Simulator::new(0).run(async {
            let (seconds, changed, began) = (Cell::new(300), Notify::new(), now());
            let lower = async {
                sleep(Duration::from_secs(1)).await;
                seconds.set(5);
                changed.notify_waiters();
            };
            let interval = || Duration::from_secs(seconds.get());
            join(sleep_for_setting(interval, &changed), lower).await;
            assert_eq!(began.elapsed().as_secs(), 5);
        });
    }
}
