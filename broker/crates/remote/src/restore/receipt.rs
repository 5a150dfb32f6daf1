//! `restores/<topic id>.json`: what a restore has brought of one topic, in the new cluster's object
//! store. A repeated restore compares it with the source, because the topic itself may have changed
//! in any way since.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use corelog_protocol::{Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use crate::checked_json::{self, as_text};
use crate::{ClusterPrefix, FileError};

/// All offsets are the old cluster's, unless they are said to be new.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoreReceipt {
    /// The new cluster's.
    pub cluster_id: String,
    /// The new topic's.
    #[serde(with = "as_text")]
    pub topic_id: TopicId,
    /// The prefix of the log or backup that was restored.
    pub source: String,
    pub ranges: BTreeMap<PartitionIndex, Range<Offset>>,
    /// The offsets that were committed, by group.
    pub groups: BTreeMap<String, BTreeMap<PartitionIndex, Offset>>,
    /// For a compacted topic, the new offset of each end and of each group's offset.
    pub new_offsets: BTreeMap<PartitionIndex, BTreeMap<Offset, Offset>>,
}

impl RestoreReceipt {
    /// The limit for a download.
    pub const BYTES_MAX: u64 = 256 * 1024 * 1024;

    pub fn new(cluster_id: &str, topic_id: TopicId, source: &str) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            topic_id,
            source: source.to_owned(),
            ranges: BTreeMap::new(),
            groups: BTreeMap::new(),
            new_offsets: BTreeMap::new(),
        }
    }

    pub fn key_in(cluster: &ClusterPrefix, topic_id: TopicId) -> String {
        let number = u128::from_be_bytes(*topic_id.as_bytes());
        format!("{}/restores/{number:032x}.json", cluster.as_str())
    }

    pub fn key(&self) -> String {
        Self::key_in(&ClusterPrefix::new(&self.cluster_id), self.topic_id)
    }

    /// The first partition of which the source has offsets that were not restored, and those.
    pub fn lacks(
        &self,
        source: &BTreeMap<PartitionIndex, Range<Offset>>,
    ) -> Option<(PartitionIndex, Range<Offset>)> {
        source.iter().find_map(|(index, offsets)| {
            let own = self.ranges.get(index).cloned().unwrap_or_default();
            // Earlier ones appear when lost objects are put back.
            let sides = [
                own.end..offsets.end,
                offsets.start..own.start.min(offsets.end),
            ];
            Some((*index, sides.into_iter().find(|it| !it.is_empty())?))
        })
    }

    pub fn encode(&self) -> Bytes {
        checked_json::encode(self)
    }

    /// Reads the file that was found at `key`.
    pub fn parse(bytes: &[u8], key: &str) -> Result<Self, FileError> {
        checked_json::parse_at(bytes, key, Self::key)
    }
}
