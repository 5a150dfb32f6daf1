//! The format of `metadata/snapshot`: the store's identity, a state, and the vote and later entries
//! of the log that it replaced.

use corelog_metadata::{BrokerDefaults, DirectoryId};
use corelog_protocol::BrokerId;
use corelog_types::{Field, FieldReader, get_bytes, impl_field, put_bytes};

use super::item::Item;
use super::log_state::RaftLogState;
use super::{MetadataError, RaftNodeId, SnapshotError, State};

/// The magic, version and header checksum have the same positions in all versions, so that an older
/// broker can tell a newer snapshot from a corrupt one.
pub(super) const HEADER_BYTES: usize = 44;
const MAGIC: [u8; 4] = *b"CLMS";
pub(super) const VERSION: u16 = 2;

/// What a snapshot file holds.
pub(super) struct Snapshot {
    pub(super) identity: StoreIdentity,
    pub(super) log_state: RaftLogState,
    pub(super) state: State,
    pub(super) log: LogStart,
}

/// Identifies the owner of this copy of the metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreIdentity {
    pub cluster_id: String,
    /// The ids from `meta.properties`, to detect metadata copied into another data directory.
    pub broker: BrokerId,
    pub folder: DirectoryId,
    /// The directory id in the quorum's membership. Equals the data directory's id until the node
    /// rejoins.
    pub(super) copy: DirectoryId,
}

impl_field!(StoreIdentity: cluster_id, broker, folder, copy);

impl StoreIdentity {
    /// Reads the identity from an intact snapshot of the current version.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (header, body) = bytes.split_first_chunk()?;
        let is_intact = version(bytes).ok()? == VERSION && is_intact(header, body);
        is_intact.then(|| Field::get(&mut FieldReader::new(body)).ok())?
    }
}

/// The log file and position that follow a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LogStart {
    pub(super) number: u64,
    /// Nonzero only when a format 1 log file is continued.
    pub(super) position: u64,
}

impl_field!(LogStart: number, position);

impl LogStart {
    pub(super) fn of_empty(number: u64) -> Self {
        Self {
            number,
            position: 0,
        }
    }
}

impl Snapshot {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        self.identity.put(&mut body);
        self.log_state.node().put(&mut body);
        put_bytes(&self.state.encode(), &mut body);
        self.log_state.to_items().put(&mut body);

        let mut bytes = MAGIC.to_vec();
        VERSION.put(&mut bytes);
        0u16.put(&mut bytes);
        self.log.put(&mut bytes);
        0u32.put(&mut bytes);
        crc32c::crc32c(&body).put(&mut bytes);
        (body.len() as u64).put(&mut bytes);
        crc32c::crc32c(&bytes).put(&mut bytes);
        assert_eq!(bytes.len(), HEADER_BYTES);
        bytes.append(&mut body);
        bytes
    }
}

/// Validates the snapshot's header and length, and returns its version.
pub(super) fn version(bytes: &[u8]) -> Result<u16, SnapshotError> {
    let length = |expected| SnapshotError::Length {
        found: bytes.len() as u64,
        expected,
    };
    let header = bytes.first_chunk().ok_or(length(HEADER_BYTES as u64))?;
    let crc = u32::from_le_bytes(field(header, 40));
    if header[0..4] != MAGIC || crc != crc32c::crc32c(&header[..40]) {
        return Err(SnapshotError::Header);
    }
    let version = u16::from_le_bytes(field(header, 4));
    if !(1..=VERSION).contains(&version) {
        return Err(SnapshotError::Version { found: version });
    }
    let expected = u64::from_le_bytes(field(header, 32)).saturating_add(HEADER_BYTES as u64);
    if bytes.len() as u64 != expected {
        return Err(length(expected));
    }
    Ok(version)
}

/// Decodes the output of [`Snapshot::encode`]. The caller has checked [`version`].
pub(super) fn decode(bytes: &[u8], defaults: BrokerDefaults) -> Result<Snapshot, MetadataError> {
    let (header, body) = bytes.split_first_chunk().ok_or(SnapshotError::Header)?;
    let log = LogStart {
        number: u64::from_le_bytes(field(header, 8)),
        position: u64::from_le_bytes(field(header, 16)),
    };
    let parts = is_intact(header, body).then(|| split(body)).flatten();
    let (identity, node, state, items) = parts.ok_or(SnapshotError::Contents)?;
    let state = State::decode(state, defaults)?;
    let mut log_state = RaftLogState::new(node, &state);
    for item in items {
        log_state.take(item)?;
    }
    Ok(Snapshot {
        identity,
        log_state,
        state,
        log,
    })
}

fn is_intact(header: &[u8; HEADER_BYTES], body: &[u8]) -> bool {
    u32::from_le_bytes(field(header, 28)) == crc32c::crc32c(body)
}

fn split(body: &[u8]) -> Option<(StoreIdentity, RaftNodeId, &[u8], Vec<Item>)> {
    let reader = &mut FieldReader::new(body);
    let (identity, node) = (Field::get(reader).ok()?, Field::get(reader).ok()?);
    let (state, items) = (get_bytes(reader).ok()?, Field::get(reader).ok()?);
    let parts = (identity, node, state, items);
    reader.rest().is_empty().then_some(parts)
}

pub(super) fn field<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    header[at..at + N].try_into().expect("N bytes were taken")
}
