//! Decodes a format 1 snapshot.

use corelog_metadata::{BrokerDefaults, MetadataImage};

use super::super::SnapshotError;
use super::super::snapshot::field;
use super::super::state::decode_records;

/// Returns the image and the number of the log that follows it. The caller has validated the
/// header.
pub(super) fn decode(
    bytes: &[u8],
    defaults: BrokerDefaults,
) -> Result<(MetadataImage, u64), SnapshotError> {
    let (header, records) = bytes.split_first_chunk().ok_or(SnapshotError::Header)?;
    let log_number = u64::from_le_bytes(field(header, 8));
    let offset = i64::from_le_bytes(field(header, 16));
    let epoch = i32::from_le_bytes(field(header, 24));
    let records = decode_records(records, u32::from_le_bytes(field(header, 28)))?;
    let image = MetadataImage::from_records(offset, epoch, &records, defaults)?;
    Ok((image, log_number))
}
