//! The leader's first look at an uncompressed batch, which nearly every batch passes. It checks what
//! [`BatchView::validate`] and [`scan_uncompressed`](super::scan_uncompressed) check, in one pass over
//! the memory, and leaves it to them to say what is wrong.

use crate::record::fields::Fields;
use crate::record::records::{check_body, check_headers, take_body};
use crate::record::{BATCH_HEADER_BYTES, BatchView, CRC_COVERS_FROM};
use crate::{Compression, Timestamp};

/// The records of a piece are checked right after its checksum, while they are in the CPU's cache.
const PIECE_BYTES: usize = 24 << 10;

/// What a topic's rules need to know of a valid batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordsSummary {
    pub min_timestamp: Timestamp,
    pub max_timestamp: Timestamp,
    pub all_have_keys: bool,
}

/// `None` if the batch is compressed, or is no valid batch of a producer. The broker has a faster
/// `crc32c_append` than this crate, which has no unsafe code.
#[inline]
pub fn summarize(
    batch: &BatchView<'_>,
    utf8_header_keys: bool,
    crc32c_append: impl Fn(u32, &[u8]) -> u32,
) -> Option<RecordsSummary> {
    if batch.compression() != Some(Compression::None) || batch.validate_header().is_err() {
        return None;
    }
    let mut walk = Walk {
        rest: &batch.bytes()[BATCH_HEADER_BYTES..],
        count: 0,
        timestamp_deltas: (i64::MAX, i64::MIN),
        all_have_keys: true,
    };
    let (mut crc, mut unsummed) = (0, &batch.bytes()[CRC_COVERS_FROM..]);
    while !unsummed.is_empty() {
        let piece;
        (piece, unsummed) = unsummed.split_at(PIECE_BYTES.min(unsummed.len()));
        crc = crc32c_append(crc, piece);
        walk.until(unsummed.len(), utf8_header_keys)?;
    }
    let timestamp = |delta| {
        Some(Timestamp::new(
            batch.base_timestamp().get().checked_add(delta)?,
        ))
    };
    let summary = RecordsSummary {
        min_timestamp: timestamp(walk.timestamp_deltas.0)?,
        max_timestamp: timestamp(walk.timestamp_deltas.1)?,
        all_have_keys: walk.all_have_keys,
    };
    let is_whole = crc == batch.header().crc.get() && walk.count == batch.record_count().into();
    is_whole.then_some(summary)
}

struct Walk<'a> {
    rest: &'a [u8],
    count: u64,
    /// The lowest and the highest.
    timestamp_deltas: (i64, i64),
    all_have_keys: bool,
}

impl Walk<'_> {
    /// Checks records until at most `bytes_left` follow.
    fn until(&mut self, bytes_left: usize, utf8_header_keys: bool) -> Option<()> {
        let (mut rest, mut count) = (self.rest, self.count);
        // Neighbouring records mostly have the same timestamp.
        let mut last_timestamp = usize::MAX;
        while rest.len() > bytes_left {
            match Fields::split(rest) {
                // A producer's offsets have no gaps.
                Some(fields) if fields.offset_delta == count => {
                    if let Some(headers) = fields.headers {
                        check_headers(headers, utf8_header_keys).ok()?;
                    }
                    if fields.timestamp_zigzag != last_timestamp {
                        last_timestamp = fields.timestamp_zigzag;
                        self.add_timestamp(fields.timestamp_delta());
                    }
                    if fields.key.is_none() {
                        self.all_have_keys = false;
                    }
                    rest = fields.rest;
                }
                _ => rest = self.check_unusual(rest, count, utf8_header_keys)?,
            }
            count += 1;
        }
        (self.rest, self.count) = (rest, count);
        Some(())
    }

    /// Returns the bytes after the record.
    #[cold]
    #[inline(never)]
    fn check_unusual<'a>(
        &mut self,
        mut bytes: &'a [u8],
        offset_delta: u64,
        utf8_header_keys: bool,
    ) -> Option<&'a [u8]> {
        let fields = check_body(take_body(&mut bytes).ok()?, utf8_header_keys).ok()?;
        self.add_timestamp(fields.timestamp_delta);
        self.all_have_keys &= fields.has_key;
        (u64::try_from(fields.offset_delta) == Ok(offset_delta)).then_some(bytes)
    }

    fn add_timestamp(&mut self, delta: i64) {
        let (min, max) = self.timestamp_deltas;
        self.timestamp_deltas = (min.min(delta), max.max(delta));
    }
}
