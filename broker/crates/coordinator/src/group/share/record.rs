//! Kafka's `ShareGroupMetadata` record. `protocol/docs/consumer_offsets.md` shows its bytes.

use bytes::Bytes;
use corelog_protocol::kafka::{EncodedGroupRecord, ReadError, Reader, Writer};
use corelog_types::GroupId;

const RECORD_TYPE: i16 = 11;
/// Version 0, group epoch 0, metadata hash 0, and no tagged fields.
const VALUE: &[u8] = &[0; 15];

/// Marks a group as a share group. It is written once, so it precedes the group's offsets even
/// after compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupRecord {
    pub group_id: GroupId,
    pub is_tombstone: bool,
}

impl ShareGroupRecord {
    pub fn encode(&self) -> EncodedGroupRecord {
        let mut key = Writer::new();
        key.int16(RECORD_TYPE);
        key.string("GroupId", self.group_id.as_str())
            .expect("a group id is short");
        let value = (!self.is_tombstone).then(|| Bytes::from_static(VALUE));
        (key.finish(), value)
    }

    /// Returns `None` for another type of record, and for a group that was imported from Kafka.
    /// Such a group has an epoch above 0, and its state is not in this topic.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, ReadError> {
        let mut key = Reader::new(key);
        if key.int16("type")? != RECORD_TYPE || value.is_some_and(|value| value != VALUE) {
            return Ok(None);
        }
        let group_id = GroupId::try_from(key.text("GroupId")?).ok();
        key.finish("key")?;
        Ok(group_id.map(|group_id| Self {
            group_id,
            is_tombstone: value.is_none(),
        }))
    }
}
