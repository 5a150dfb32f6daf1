//! The replicated state (membership and metadata image), and its encoding in snapshots.

use std::sync::Arc;

use corelog_metadata::{BrokerDefaults, MetadataImage, MetadataRecord, decode_record};
use corelog_types::{Field, FieldReader, put_count};

use super::entry::encode_records;
use super::snapshot::VERSION;
use super::{Entry, EntryId, EntryKind, Members, MetadataError, SnapshotError};

/// The same on every node that has applied the same entries.
#[derive(Clone, PartialEq, Debug)]
pub struct State {
    /// The last applied entry; `None` on a new node that has received nothing yet.
    pub id: Option<EntryId>,
    /// The last membership entry.
    pub members_id: Option<EntryId>,
    pub members: Members,
    pub image: Arc<MetadataImage>,
}

impl State {
    /// Before the first entry.
    pub(super) fn without_members(image: Arc<MetadataImage>) -> Self {
        Self {
            id: None,
            members_id: None,
            members: Members::default(),
            image,
        }
    }

    /// Applies the next entry, copying the image only if it is shared. After an error the state
    /// must be discarded.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), MetadataError> {
        let rejected = |reason| MetadataError::Entry {
            index: entry.id.index,
            reason,
        };
        match &entry.kind {
            EntryKind::Records {
                bytes,
                first_offset,
                count,
            } => {
                let expected = self.image.offset + 1;
                if *first_offset != expected {
                    return Err(rejected(format!(
                        "begins at metadata offset {first_offset}, expected {expected}"
                    )));
                }
                let records = decode_records(bytes, *count)
                    .map_err(|error| rejected(format!("cannot be read: {error}")))?;
                let image = Arc::make_mut(&mut self.image);
                for record in &records {
                    image.apply_in_place(record)?;
                }
            }
            EntryKind::Blank => {}
            EntryKind::Members(members) => {
                self.members = members.clone();
                self.members_id = Some(entry.id);
            }
        }
        self.id = Some(entry.id);
        Ok(())
    }

    /// Encodes the state for a snapshot file, or for another node to install.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0; 4];
        VERSION.put(&mut bytes);
        self.id.put(&mut bytes);
        self.members_id.put(&mut bytes);
        self.members.put(&mut bytes);
        self.image.offset.put(&mut bytes);
        self.image.epoch.put(&mut bytes);
        let records = self.image.to_records();
        put_count(records.len(), &mut bytes);
        bytes.append(&mut encode_records(&records));
        let crc = crc32c::crc32c(&bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Reads what [`State::encode`] wrote.
    pub(crate) fn decode(bytes: &[u8], defaults: BrokerDefaults) -> Result<Self, SnapshotError> {
        fn get<T: Field>(reader: &mut FieldReader<'_>) -> Result<T, SnapshotError> {
            T::get(reader).map_err(|_| SnapshotError::Contents)
        }
        let reader = &mut FieldReader::new(bytes);
        if get::<u32>(reader)? != crc32c::crc32c(reader.rest()) {
            return Err(SnapshotError::Contents);
        }
        let version = get(reader)?;
        if version != VERSION {
            return Err(SnapshotError::Version { found: version });
        }
        let (id, members_id, members) = (get(reader)?, get(reader)?, get(reader)?);
        let (offset, epoch, count) = (get(reader)?, get(reader)?, get(reader)?);
        let records = decode_records(reader.rest(), count)?;
        let image = MetadataImage::from_records(offset, epoch, &records, defaults)?;
        Ok(Self {
            id,
            members_id,
            members,
            image: Arc::new(image),
        })
    }
}

/// Decodes exactly `count` records, and rejects trailing bytes.
pub(super) fn decode_records(
    mut bytes: &[u8],
    count: u32,
) -> Result<Vec<MetadataRecord>, SnapshotError> {
    let mut records = Vec::new();
    for position in 0..count {
        let (record, rest) =
            decode_record(bytes).map_err(|error| SnapshotError::Record { position, error })?;
        records.push(record);
        bytes = rest;
    }
    match bytes.len() {
        0 => Ok(records),
        count => Err(SnapshotError::LeftOver { count }),
    }
}
