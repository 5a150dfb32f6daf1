//! `groups/<partition>.json`: the committed offsets in one partition of `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_protocol::{Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use crate::checked_json::{self, as_text};
use crate::{ClusterPrefix, FileError};

/// A deposed coordinator may replace the file with an older one. After a restore from that, groups
/// read some records again, and skip none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsFile {
    pub cluster_id: String,
    /// The partition of `__consumer_offsets`.
    pub partition: PartitionIndex,
    /// Milliseconds since 1970.
    pub written_at_ms: i64,
    pub groups: Vec<StoredGroup>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredGroup {
    pub name: String,
    /// Without those that are pending in a transaction.
    pub offsets: Vec<StoredOffset>,
}

/// It has no leader epoch: a restored log knows none of the old cluster's but the last.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredOffset {
    /// Not the name, which a later topic may have taken.
    #[serde(with = "as_text")]
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub metadata: String,
}

impl GroupsFile {
    /// The limit for a download.
    pub const BYTES_MAX: u64 = 256 * 1024 * 1024;

    pub fn key(&self) -> String {
        ClusterPrefix::new(&self.cluster_id).group_offsets(self.partition)
    }

    /// Adds the offsets that `earlier` has of deleted `topics`, for a restore that undoes the deletion.
    pub fn carry_over(&mut self, earlier: Self, topics: &BTreeSet<TopicId>) {
        let groups = self.groups.drain(..).map(|it| (it.name, it.offsets));
        let mut groups = groups.insert_all::<BTreeMap<_, _>>();
        for StoredGroup { name, mut offsets } in earlier.groups {
            let present = groups.get(&name).into_iter().flatten();
            let present = present.map(|it| it.topic_id).insert_all::<BTreeSet<_>>();
            offsets.retain(|it| topics.contains(&it.topic_id) && !present.contains(&it.topic_id));
            if !offsets.is_empty() {
                groups.entry(name).or_default().extend(offsets);
            }
        }
        self.groups.extend(
            groups
                .into_iter()
                .map(|(name, offsets)| StoredGroup { name, offsets }),
        );
    }

    pub fn encode(&self) -> Bytes {
        checked_json::encode(self)
    }

    /// Reads the file that was found at `key`.
    pub fn parse(bytes: &[u8], key: &str) -> Result<Self, FileError> {
        let file: Self = checked_json::parse(bytes)?;
        match file.key() == key {
            true => Ok(file),
            false => Err(FileError::Misplaced(file.key())),
        }
    }
}
