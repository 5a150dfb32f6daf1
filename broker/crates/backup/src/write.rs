//! Writes a backup's metadata files, such as snapshots and settings, to the object store.

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_config::{BrokerConfig, PAUSED_UNTIL};
use corelog_metadata::{MetadataImage, SettingsOwner, TopicImage};
use corelog_remote::{
    ClusterSnapshot, LogId, RestoreReceipt, SettingsFile, SnapshotTopic, expired_snapshots,
};

use crate::cluster_store::{NAMES_MAX, retried};
use crate::{BackupError, ClusterStore};

/// What a restore needs of `image`. It visits every topic and tiered partition.
pub fn snapshot_of(image: &MetadataImage, now_ms: i64) -> ClusterSnapshot {
    let topics = image.topics().filter(|it| !it.internal);
    ClusterSnapshot {
        cluster_id: image.cluster_id.to_string(),
        metadata_offset: image.offset.try_into().unwrap_or(0),
        written_at_ms: now_ms,
        topics: topics
            .map(|it| topic_of(image, it, it.config.remote_storage_enable))
            .collect(),
        dropped_logs: image
            .remote
            .dropped()
            .map(|it| LogId(it.log_id.get()))
            .collect(),
    }
}

/// What a restore needs of `image` beside the topics. `config` has its dynamic settings.
pub fn settings_of(image: &MetadataImage, config: &BrokerConfig) -> SettingsFile {
    let (mut file, security) = (SettingsFile::default(), &image.security);
    file.cluster_id = image.cluster_id.to_string();
    file.backup_topics = config.remote_backup_topics.clone().unwrap_or_default();
    for (owner, settings) in image.settings_owners() {
        let mut settings = settings.clone();
        // The takeover and the pause are commands to this cluster, and mean nothing to another.
        settings.retain(|name, _| {
            !BrokerConfig::is_sensitive(name)
                && name != "remote.log.lease.takeover"
                && name != PAUSED_UNTIL
        });
        let place = match owner {
            _ if settings.is_empty() => continue,
            SettingsOwner::AllBrokers => &mut file.cluster,
            SettingsOwner::Broker(id) => file.brokers.entry(id.get()).or_default(),
            SettingsOwner::Group(name) => file.groups.entry(name.clone()).or_default(),
            SettingsOwner::ClientMetrics(name) => {
                file.client_metrics.entry(name.clone()).or_default()
            }
        };
        *place = settings;
    }
    file.acl_mode = security.acl_mode();
    file.acls = security.acls().iter().cloned().collect();
    let quotas = security.quotas().iter();
    file.quotas = quotas
        .map(|(entity, key, value)| (entity.clone(), key, value))
        .collect();
    file.user_count = security.users().len();
    let users = security
        .users()
        .filter(|_| config.remote_backup_users_enable);
    file.users = users
        .map(|(name, it)| (name.to_owned(), it.credentials.clone()))
        .insert_all();
    file
}

/// A topic as its backup describes it.
pub fn compacted_topic_of(image: &MetadataImage, topic: &TopicImage) -> SnapshotTopic {
    let mut described = topic_of(image, topic, true);
    if !topic.config.cleanup_policy.delete {
        // No default for retention can delete its records.
        described
            .inherited
            .retain(|name, _| name == "cleanup.policy");
    }
    described
}

fn topic_of(image: &MetadataImage, topic: &TopicImage, has_records: bool) -> SnapshotTopic {
    let described = has_records.then(|| image.describe_topic(topic));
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
        inherited: inherited
            .map(|it| (it.name.to_owned(), it.value))
            .insert_all(),
        log_id: image.remote.log_id(topic.id).map(|it| LogId(it.get())),
        ranges: ranges.insert_all(),
    }
}

impl ClusterStore {
    /// Puts a snapshot, and deletes the oldest ones.
    pub async fn write_snapshot(&self, snapshot: &ClusterSnapshot) -> Result<(), BackupError> {
        let offset = snapshot.metadata_offset;
        self.write_encoded_snapshot(offset, snapshot.encode(), 0)
            .await
    }

    /// As [`ClusterStore::write_snapshot`], for a caller that encodes on another thread. It keeps
    /// `spared` more snapshots than usual.
    pub async fn write_encoded_snapshot(
        &self,
        offset: u64,
        encoded: Bytes,
        spared: usize,
    ) -> Result<(), BackupError> {
        let mut offsets = self.snapshot_offsets().await?;
        match offsets.last() {
            Some(&last) if last > offset => {
                return Err(BackupError::LaterSnapshot(self.cluster.snapshot(last)));
            }
            Some(&last) if last == offset => self.check_same_uploads(offset, &encoded).await?,
            _ => offsets.push(offset),
        }
        self.store
            .put(&self.cluster.snapshot(offset), vec![encoded])
            .await?;
        let expired = expired_snapshots(offsets, spared.min(NAMES_MAX / 2)).into_iter();
        let keys = Vec::from_iter(expired.map(|it| self.cluster.snapshot(it)));
        Ok(self.store.delete(&keys).await?)
    }

    /// Metadata that has gone back reaches the offset of the last snapshot again. That snapshot may
    /// be all that keeps the leaders from replacing later records, so it must stay.
    async fn check_same_uploads(&self, offset: u64, encoded: &[u8]) -> Result<(), BackupError> {
        let key = self.cluster.snapshot(offset);
        let stored = self
            .previous_snapshot(&mut vec![offset], &mut Vec::new())
            .await?;
        let uploads = |it: ClusterSnapshot| it.topics.into_iter().map(|it| (it.log_id, it.ranges));
        let both = stored.zip(ClusterSnapshot::parse(encoded, &key).ok());
        match both.is_none_or(|(stored, own)| uploads(stored).eq(uploads(own))) {
            true => Ok(()),
            false => Err(BackupError::LaterSnapshot(key)),
        }
    }

    pub async fn write_receipt(&self, receipt: &RestoreReceipt) -> Result<(), BackupError> {
        let key = receipt.key();
        Ok(retried(|| self.store.put(&key, vec![receipt.encode()])).await?)
    }
}
