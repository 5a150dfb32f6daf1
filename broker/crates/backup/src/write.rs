//! Writes the snapshots and the groups' offsets.

use bytes::Bytes;
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_remote::{ClusterSnapshot, GroupsFile, LogId, SnapshotTopic, expired_snapshots};

use crate::{BackupError, ClusterStore};

/// What a restore needs of `image`. It visits every topic and tiered partition.
pub fn snapshot_of(image: &MetadataImage, now_ms: i64) -> ClusterSnapshot {
    let topics = image.topics().filter(|it| !it.internal);
    ClusterSnapshot {
        cluster_id: image.cluster_id.to_string(),
        metadata_offset: image.offset.try_into().unwrap_or(0),
        written_at_ms: now_ms,
        topics: topics.map(|it| topic_of(image, it)).collect(),
        dropped_logs: image
            .remote
            .dropped()
            .map(|it| LogId(it.log_id.get()))
            .collect(),
    }
}

fn topic_of(image: &MetadataImage, topic: &TopicImage) -> SnapshotTopic {
    let described = topic
        .config
        .remote_storage_enable
        .then(|| image.describe_topic(topic));
    let inherited = described.into_iter().flatten().filter(|it| {
        SnapshotTopic::DELETING_SETTINGS.contains(&it.name) && !topic.configs.contains_key(it.name)
    });
    let ranges = topic.indexed_partitions().filter_map(|(index, _)| {
        let range = image.remote.range(topic.id, index)?;
        Some((index, range.start..range.end))
    });
    SnapshotTopic {
        name: topic.name.to_string(),
        id: topic.id,
        partitions: topic.partitions.len().try_into().unwrap_or(i32::MAX),
        replication_factor: topic.replication_factor().try_into().unwrap_or(i16::MAX),
        settings: topic.configs.clone(),
        inherited: inherited.map(|it| (it.name.to_owned(), it.value)).collect(),
        log_id: image.remote.log_id(topic.id).map(|it| LogId(it.get())),
        ranges: ranges.collect(),
    }
}

impl ClusterStore {
    /// Puts a snapshot, and deletes the oldest ones.
    pub async fn write_snapshot(&self, snapshot: &ClusterSnapshot) -> Result<(), BackupError> {
        let offset = snapshot.metadata_offset;
        self.write_encoded_snapshot(offset, snapshot.encode()).await
    }

    /// As [`ClusterStore::write_snapshot`], for a caller that encodes on another thread.
    pub async fn write_encoded_snapshot(
        &self,
        offset: u64,
        encoded: Bytes,
    ) -> Result<(), BackupError> {
        let mut offsets = self.snapshot_offsets().await?;
        match offsets.last() {
            Some(&last) if last > offset => {
                return Err(BackupError::LaterSnapshot(self.cluster.snapshot(last)));
            }
            Some(&last) if last == offset => {}
            _ => offsets.push(offset),
        }
        self.store
            .put(&self.cluster.snapshot(offset), vec![encoded])
            .await?;
        let expired = expired_snapshots(offsets).into_iter();
        let keys = Vec::from_iter(expired.map(|it| self.cluster.snapshot(it)));
        Ok(self.store.delete(&keys).await?)
    }

    pub async fn write_groups(&self, file: &GroupsFile) -> Result<(), BackupError> {
        Ok(self.store.put(&file.key(), vec![file.encode()]).await?)
    }
}
