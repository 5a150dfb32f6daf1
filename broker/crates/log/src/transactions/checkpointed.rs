//! A log's transaction state in a checkpoint. See `broker/docs/journal.md` for the format.

use std::collections::BTreeMap;

use corelog_protocol::Offset;
use corelog_types::FieldReader;

use super::Summary;

/// Checkpointed transaction state. Open transactions are stored with their producers instead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checkpointed {
    /// No batch at or after this offset is transactional.
    pub end: Offset,
    /// Transaction index summaries, by segment base offset.
    pub lists: BTreeMap<Offset, Summary>,
}

impl Checkpointed {
    /// The state of a log from a version 3 checkpoint until it is opened: any batch may belong to
    /// an imported transaction.
    #[doc(hidden)]
    pub fn unknown() -> Checkpointed {
        Checkpointed {
            end: Offset::MAX,
            lists: BTreeMap::new(),
        }
    }

    #[doc(hidden)]
    pub fn is_unknown(&self) -> bool {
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
