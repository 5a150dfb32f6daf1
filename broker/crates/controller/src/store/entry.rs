//! Raft log entries and votes.

use std::fmt;

use bytes::Bytes;
use corelog_metadata::{MetadataRecord, encode_record};
use corelog_types::impl_field;
use serde::{Deserialize, Serialize};

use super::{Members, MetadataError, RaftNodeId};

/// The size limit for the records of one entry; enough for several hundred thousand partitions.
pub(crate) const ENTRY_BYTES_MAX: usize = 16 << 20;

/// Identifies an entry across nodes. Ids increase along a log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct EntryId {
    pub term: u64,
    /// The leader that created the entry.
    pub leader: RaftNodeId,
    pub index: u64,
}

impl_field!(EntryId: index, term, leader);

impl fmt::Display for EntryId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} of term {}", self.index, self.term)
    }
}

/// The node that this one last voted for or followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub term: u64,
    pub node: RaftNodeId,
    /// A majority granted the vote: `node` leads the term.
    pub is_committed: bool,
}

impl_field!(Vote: term, node, is_committed);

/// A log entry. It is applied atomically.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub id: EntryId,
    pub kind: EntryKind,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum EntryKind {
    /// Encoded metadata records.
    Records {
        bytes: Bytes,
        /// The metadata offset of the first one.
        first_offset: i64,
        count: u32,
    },
    /// The no-op that a new leader appends to commit earlier entries.
    Blank,
    Members(Members),
}

impl Vote {
    /// An abstention: the node grants no vote in `term`, but follows that term's leader.
    pub(crate) const fn for_nobody(term: u64) -> Self {
        Self {
            term,
            node: RaftNodeId::NONE,
            is_committed: false,
        }
    }
}

/// Omits the records, which may hold credentials: openraft logs entries.
impl fmt::Debug for EntryKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Records {
                first_offset,
                count,
                ..
            } => write!(formatter, "{count} records from offset {first_offset}"),
            Self::Blank => formatter.write_str("Blank"),
            Self::Members(members) => write!(formatter, "{members:?}"),
        }
    }
}

impl EntryKind {
    pub(crate) fn members(&self) -> Option<&Members> {
        match self {
            Self::Members(members) => Some(members),
            Self::Records { .. } | Self::Blank => None,
        }
    }

    /// The entry for records that follow the image at `first_offset - 1`.
    pub(crate) fn records(
        first_offset: i64,
        records: &[MetadataRecord],
    ) -> Result<Self, MetadataError> {
        let bytes = encode_records(records);
        if bytes.len() > ENTRY_BYTES_MAX {
            return Err(MetadataError::TooLarge { bytes: bytes.len() });
        }
        Ok(Self::Records {
            // Without the spare capacity: an entry stays in memory until the next snapshot.
            bytes: bytes.into_boxed_slice().into(),
            first_offset,
            count: u32::try_from(records.len()).expect("a record takes more than a byte"),
        })
    }
}

pub(super) fn encode_records(records: &[MetadataRecord]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for record in records {
        encode_record(record, &mut bytes);
    }
    bytes
}
