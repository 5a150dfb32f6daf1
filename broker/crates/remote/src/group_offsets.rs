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
    /// If so, the offsets are start offsets. After a restore, all later records are delivered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share_group: bool,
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
        let groups = self.groups.drain(..).map(|it| (it.name.clone(), it));
        let mut groups = groups.insert_all::<BTreeMap<_, _>>();
        for mut old in earlier.groups {
            old.offsets.retain(|it| topics.contains(&it.topic_id));
            match groups.get_mut(&old.name) {
                Some(group) if group.is_share_group == old.is_share_group => {
                    let present = group.offsets.iter().map(|it| it.topic_id);
                    let present = present.insert_all::<BTreeSet<_>>();
                    old.offsets.retain(|it| !present.contains(&it.topic_id));
                    group.offsets.extend(old.offsets);
                }
                None if !old.offsets.is_empty() => drop(groups.insert(old.name.clone(), old)),
                // No offset is left, or a group of the other kind has taken the name.
                _ => {}
            }
        }
        self.groups.extend(groups.into_values());
    }

    pub fn encode(&self) -> Bytes {
        checked_json::encode(self)
    }

    /// Reads the file that was found at `key`.
    pub fn parse(bytes: &[u8], key: &str) -> Result<Self, FileError> {
        checked_json::parse_at(bytes, key, Self::key)
    }
}
