//! What a checkpoint says of a log's transactions. `broker/docs/journal.md` shows the bytes.

use std::collections::BTreeMap;

use corelog_protocol::Offset;
use corelog_types::FieldReader;

use super::Summary;

/// The open ones stand with their producers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checkpointed {
    /// Nothing at or behind it belongs to a transaction.
    pub end: Offset,
    /// The lists of aborted transactions, by the base offset of their segment.
    pub lists: BTreeMap<Offset, Summary>,
}

impl Checkpointed {
    /// Of a log that a checkpoint of format 3 spoke of, until it is opened: any batch may belong to a
    /// transaction of another broker's.
    pub(crate) fn unknown() -> Checkpointed {
        Checkpointed {
            end: Offset::MAX,
            lists: BTreeMap::new(),
        }
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.end == Offset::MAX
    }

    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.end.get().to_le_bytes());
        let lists = u32::try_from(self.lists.len()).expect("each is a file");
        bytes.extend_from_slice(&lists.to_le_bytes());
        for (base, summary) in &self.lists {
            bytes.extend_from_slice(&base.get().to_le_bytes());
            bytes.extend_from_slice(&summary.entries.to_le_bytes());
            bytes.extend_from_slice(&summary.crc.to_le_bytes());
            bytes.extend_from_slice(&summary.since.get().to_le_bytes());
            bytes.extend_from_slice(&summary.last_offset.get().to_le_bytes());
        }
    }

    /// Reads what [`Checkpointed::put`] wrote.
    pub(crate) fn take(fields: &mut FieldReader<'_>) -> Option<Checkpointed> {
        let end = fields.offset()?;
        let mut lists = BTreeMap::new();
        for _ in 0..fields.u32()? {
            let base = fields.offset()?;
            let summary = Summary {
                entries: fields.u32()?,
                crc: fields.u32()?,
                since: fields.offset()?,
                last_offset: fields.offset()?,
            };
            lists.insert(base, summary);
        }
        Some(Checkpointed { end, lists })
    }
}
