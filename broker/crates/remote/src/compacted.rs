//! The backup of a compacted partition: objects as those of a tiered one, and a manifest that lists
//! them. Names alone would not do, because a full copy replaces all objects at once.
//!
//! Invariant: the committed records of a manifest's objects, applied in order, give each key the
//! value that it had at the manifest's end.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use crate::checked_json;
use crate::{ClusterPrefix, FileError, LogId, ObjectName, RemoteObject, SnapshotTopic};

/// A backup may have this many objects, and one more for each [`BYTES_PER_OBJECT`] of the log.
const OBJECTS_ALLOWED: u64 = 64;
const BYTES_PER_OBJECT: u64 = 1024 * 1024;

/// Whether the value of `remote.backup.topics` names `topic`.
pub fn is_backup_topic(patterns: &str, topic: &str) -> bool {
    let matches = |pattern: &str| {
        let mut parts = pattern.split('*');
        let rest = topic.strip_prefix(parts.next()?)?;
        let Some(last) = parts.next_back() else {
            return rest.is_empty().then_some(());
        };
        let rest = rest.strip_suffix(last)?;
        parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))?;
        Some(())
    };
    patterns.split(',').any(|it| matches(it.trim()).is_some())
}

/// The prefix of one compacted topic's backup.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupPrefix {
    prefix: String,
    id: LogId,
}

/// One attempt of a leader to write a manifest. The highest manifest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Generation {
    pub leader_epoch: LeaderEpoch,
    pub number: u64,
}

/// What a key below a [`BackupPrefix`] stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupKey {
    pub partition: PartitionIndex,
    pub generation: Generation,
    /// `None` for the manifest.
    pub object: Option<ObjectName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupManifest {
    pub cluster_id: String,
    /// It serves the restore of a topic that the newest snapshot lacks.
    pub topic: SnapshotTopic,
    pub metadata_offset: u64,
    pub partition: PartitionIndex,
    pub generation: Generation,
    pub written_at_ms: i64,
    /// The first object may begin below them.
    pub offsets: Range<Offset>,
    /// The leader epoch of the record before the end.
    pub last_epoch: Option<LeaderEpoch>,
    /// The CRC of that record's batch. Two copies of a cluster may reach one offset in one epoch.
    pub last_crc: Option<u32>,
    /// In the order of their offsets.
    pub objects: Vec<BackupObject>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupObject {
    /// The one in which it was put.
    pub generation: Generation,
    #[serde(
        serialize_with = "checked_json::as_text::serialize",
        deserialize_with = "object_name"
    )]
    pub name: ObjectName,
    pub size: u64,
}

fn object_name<'de, D: serde::Deserializer<'de>>(from: D) -> Result<ObjectName, D::Error> {
    let name = ObjectName::parse(&String::deserialize(from)?);
    name.ok_or_else(|| serde::de::Error::custom("an object's name is invalid"))
}

impl BackupPrefix {
    /// The prefix of all backups of compacted topics.
    pub fn parent(cluster: &ClusterPrefix) -> String {
        format!("{}/compacted", cluster.as_str())
    }

    pub fn new(cluster: &ClusterPrefix, topic: &str, topic_id: TopicId) -> Self {
        let bits = u128::from_be_bytes(*topic_id.as_bytes());
        Self::with_id(cluster, topic, LogId((bits >> 64) as u64))
    }

    pub fn with_id(cluster: &ClusterPrefix, topic: &str, id: LogId) -> Self {
        let log = cluster.log(topic, id);
        let prefix = format!("{}/{}.{id}", Self::parent(cluster), log.topic_in_name());
        Self { prefix, id }
    }

    /// The backup under a name directly below the [`parent`](Self::parent).
    pub fn parse(cluster: &ClusterPrefix, name: &str) -> Option<Self> {
        let log = cluster.parse_log(name)?;
        Some(Self::with_id(cluster, log.topic_in_name(), log.id()))
    }

    pub fn as_str(&self) -> &str {
        &self.prefix
    }

    /// It tells topics of one name apart, as that of a tiered topic's log does.
    pub fn id(&self) -> LogId {
        self.id
    }

    pub fn partition(&self, partition: PartitionIndex) -> String {
        format!("{}/{partition}", self.prefix)
    }

    pub fn key(&self, key: &BackupKey) -> String {
        let (partition, generation) = (self.partition(key.partition), key.generation);
        match key.object {
            Some(name) => format!("{partition}/{generation}.{name}"),
            None => format!("{partition}/{generation}.json"),
        }
    }

    /// `None` for a foreign key.
    pub fn parse_key(&self, key: &str) -> Option<BackupKey> {
        let below = key.strip_prefix(&self.prefix)?.strip_prefix('/')?;
        let (partition, name) = below.split_once('/')?;
        let (generation, object) = name.split_once('.')?;
        let (epoch, number) = generation.split_once('-')?;
        let parsed = BackupKey {
            partition: PartitionIndex::from_sentinel(partition.parse().ok()?)?,
            generation: Generation {
                leader_epoch: LeaderEpoch::from_sentinel(epoch.parse().ok()?)?,
                number: number.parse().ok()?,
            },
            object: ObjectName::parse(object),
        };
        (self.key(&parsed) == key).then_some(parsed)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:010}", self.leader_epoch.get(), self.number)
    }
}

impl BackupObject {
    pub fn key(&self, partition: PartitionIndex) -> BackupKey {
        BackupKey {
            partition,
            generation: self.generation,
            object: Some(self.name),
        }
    }

    pub fn listed(&self) -> RemoteObject {
        RemoteObject {
            name: self.name,
            size: self.size,
        }
    }
}

impl BackupManifest {
    /// The limit for a download.
    pub const BYTES_MAX: u64 = 256 * 1024 * 1024;

    pub fn prefix(&self) -> BackupPrefix {
        BackupPrefix::new(
            &ClusterPrefix::new(&self.cluster_id),
            &self.topic.name,
            self.topic.id,
        )
    }

    pub fn key(&self) -> String {
        self.prefix().key(&self.own_key())
    }

    /// Its own key, and those of its objects.
    pub fn keys(&self) -> impl Iterator<Item = BackupKey> {
        let objects = self.objects.iter().map(|it| it.key(self.partition));
        objects.chain([self.own_key()])
    }

    pub fn size(&self) -> u64 {
        self.objects
            .iter()
            .map(|it| it.size)
            .fold(0, u64::saturating_add)
    }

    /// Whether a full copy of a log of `log_bytes` is due. Both bounds grow with the log, so that a
    /// large one is copied seldom.
    pub fn is_wasteful(&self, log_bytes: u64) -> bool {
        self.size() > 2 * log_bytes + BYTES_PER_OBJECT
            || self.objects.len() as u64 >= OBJECTS_ALLOWED + log_bytes / BYTES_PER_OBJECT
    }

    pub fn encode(&self) -> Bytes {
        checked_json::encode(self)
    }

    /// Reads the file that was found at `key`.
    pub fn parse(bytes: &[u8], key: &str) -> Result<Self, FileError> {
        checked_json::parse_at(bytes, key, Self::key)
    }

    fn own_key(&self) -> BackupKey {
        BackupKey {
            partition: self.partition,
            generation: self.generation,
            object: None,
        }
    }
}
