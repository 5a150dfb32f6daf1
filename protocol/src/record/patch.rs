//! In-place updates of a batch's header and CRC.

use zerocopy::{FromBytes, IntoBytes};

use super::builder::ProducerStamp;
use super::header::{Attributes, BATCH_HEADER_BYTES, BatchHeader, CRC_COVERS_FROM};
use super::view::BatchView;
use crate::{LeaderEpoch, Offset, Timestamp, TimestampType};

/// Sets the base offset and the leader epoch. The CRC does not cover them and stays.
///
/// # Panics
/// If `batch` is shorter than a header: only a batch that was parsed is ever patched.
#[inline]
pub fn patch_base_offset(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    let header = header_of(batch);
    header.base_offset.set(base_offset.get());
    header.partition_leader_epoch.set(leader_epoch.get());
}

/// Sets the timestamp type to log append time, the greatest timestamp to `now`, and a new CRC.
///
/// The new CRC would mask existing corruption: verify the old one first. `batch` must be exactly
/// one batch.
///
/// # Panics
/// If `batch` is not exactly one batch that parses.
pub fn patch_log_append_time(batch: &mut [u8], now: Timestamp) {
    let attributes = check_is_one(batch).with_timestamp_type(TimestampType::LogAppendTime);
    let header = header_of(batch);
    header.attributes.set(attributes.bits());
    header.max_timestamp.set(now.get());
    write_crc(batch);
}

/// Sets the greatest timestamp, and a new CRC: some clients leave it out.
///
/// The new CRC would mask existing corruption: verify the old one first.
///
/// # Panics
/// If `batch` is not exactly one batch that parses.
pub fn patch_max_timestamp(batch: &mut [u8], max_timestamp: Timestamp) {
    check_is_one(batch);
    header_of(batch).max_timestamp.set(max_timestamp.get());
    write_crc(batch);
}

/// Sets the producer id, epoch and base sequence, and recomputes the CRC. Producers use it to
/// restamp unwritten batches after an epoch bump.
///
/// # Panics
/// If `batch` is not exactly one batch that parses.
pub fn patch_producer(batch: &mut [u8], stamp: ProducerStamp) {
    let attributes = check_is_one(batch).with_transactional(stamp.transactional);
    let header = header_of(batch);
    header.attributes.set(attributes.bits());
    header.producer_id.set(stamp.id.get());
    header.producer_epoch.set(stamp.epoch.get());
    header.base_sequence.set(stamp.base_sequence.get());
    write_crc(batch);
}

/// Asserts that `batch` is exactly one batch, and returns its attributes.
fn check_is_one(batch: &[u8]) -> Attributes {
    let (view, rest) = BatchView::parse(batch).expect("only a batch that was parsed is patched");
    assert!(
        rest.is_empty(),
        "the CRC covers one batch, not its neighbour"
    );
    view.attributes()
}

/// Puts a header before the records of `batch`, with their CRC.
pub(super) fn seal(header: BatchHeader, batch: &mut [u8]) {
    batch[..BATCH_HEADER_BYTES].copy_from_slice(header.as_bytes());
    write_crc(batch);
}

fn write_crc(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[CRC_COVERS_FROM..]);
    header_of(batch).crc.set(crc);
}

fn header_of(batch: &mut [u8]) -> &mut BatchHeader {
    let (header, _) = BatchHeader::mut_from_prefix(batch)
        .map_err(|_| "too short")
        .expect("a batch has a header");
    header
}
