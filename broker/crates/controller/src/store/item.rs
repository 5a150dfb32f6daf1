//! The items that make up a log write, and their encoding.

use bytes::Bytes;
use corelog_types::{Field, FieldError, FieldReader, get_bytes, put_bytes};

use super::{Entry, EntryId, EntryKind, Members, Vote};

const RECORDS: u8 = 0;
const BLANK: u8 = 1;
const MEMBERS: u8 = 2;
const VOTE: u8 = 3;
const COMMITTED: u8 = 4;
const TRUNCATE: u8 = 5;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Item {
    /// Replaces any existing entries from its index on.
    Entry(Entry),
    Vote(Vote),
    /// This entry is committed, and so are all before it.
    Committed(EntryId),
    /// Discards the entries from this index on.
    Truncate(u64),
}

impl Field for Item {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Entry(Entry { id, kind }) => match kind {
                EntryKind::Records {
                    bytes,
                    first_offset,
                    count,
                } => {
                    RECORDS.put(out);
                    id.put(out);
                    first_offset.put(out);
                    count.put(out);
                    put_bytes(bytes, out);
                }
                EntryKind::Blank => {
                    BLANK.put(out);
                    id.put(out);
                }
                EntryKind::Members(members) => {
                    MEMBERS.put(out);
                    id.put(out);
                    members.put(out);
                }
            },
            Self::Vote(vote) => {
                VOTE.put(out);
                vote.put(out);
            }
            Self::Committed(id) => {
                COMMITTED.put(out);
                id.put(out);
            }
            Self::Truncate(index) => {
                TRUNCATE.put(out);
                index.put(out);
            }
        }
    }

    fn get(reader: &mut FieldReader<'_>) -> Result<Self, FieldError> {
        Ok(match u8::get(reader)? {
            RECORDS => Self::Entry(Entry {
                id: EntryId::get(reader)?,
                kind: EntryKind::Records {
                    first_offset: i64::get(reader)?,
                    count: u32::get(reader)?,
                    bytes: Bytes::copy_from_slice(get_bytes(reader)?),
                },
            }),
            BLANK => Self::Entry(Entry {
                id: EntryId::get(reader)?,
                kind: EntryKind::Blank,
            }),
            MEMBERS => Self::Entry(Entry {
                id: EntryId::get(reader)?,
                kind: EntryKind::Members(Members::get(reader)?),
            }),
            VOTE => Self::Vote(Vote::get(reader)?),
            COMMITTED => Self::Committed(EntryId::get(reader)?),
            TRUNCATE => Self::Truncate(u64::get(reader)?),
            kind => return Err(FieldError::out_of_range(kind)),
        })
    }
}
