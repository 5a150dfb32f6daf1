//! The records inside a batch, once decompressed. Only clients, compaction and tools read them.
//!
//! Every length is checked against the bytes at hand; nothing is allocated.

use super::fields::Fields;
use super::varint::{VarintError, take_varint, take_varlong};
use super::view::{BatchView, SMALLEST_RECORD_BYTES};
use crate::{Offset, Timestamp, TimestampType};

/// One record, its bytes borrowed from the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The record's offset.
    pub offset: Offset,
    /// The producer's time, or the leader's for a batch of log append time.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; none is a tombstone on a compacted topic.
    pub value: Option<&'a [u8]>,
    /// The headers.
    pub headers: Headers<'a>,
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// Its key. Keys may repeat.
    pub key: &'a str,
    /// Its value.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record: checked when the record was read, split when iterated over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    remaining: u32,
}

impl<'a> Headers<'a> {
    /// Walks over the number of headers and the headers, which must fill `bytes` exactly.
    fn read_counted(mut bytes: &'a [u8]) -> Result<Self, RecordProblem> {
        let count = take_varint(&mut bytes)?;
        let remaining =
            u32::try_from(count).map_err(|_| RecordProblem::Length { length: count })?;
        let mut rest = bytes;
        for _ in 0..remaining {
            take_header(&mut rest)?;
        }
        if rest.is_empty() {
            Ok(Self { bytes, remaining })
        } else {
            Err(RecordProblem::TrailingBytes { count: rest.len() })
        }
    }

    /// The bytes of the headers, without their number.
    pub(super) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Headers whose bytes were read by [`Headers::read_counted`] before.
    #[inline]
    pub(super) fn trusted(bytes: &'a [u8], remaining: u32) -> Self {
        Self { bytes, remaining }
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some(take_header(&mut self.bytes).expect("the headers were read with their record"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining as usize, Some(self.remaining as usize))
    }
}

impl ExactSizeIterator for Headers<'_> {}

/// A record cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {index} of the batch: {problem}")]
pub struct RecordError {
    /// Which record, counted from 0.
    pub index: u32,
    /// What is wrong with it.
    pub problem: RecordProblem,
}

/// What is wrong with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordProblem {
    /// The bytes end before the record does.
    #[error("the record is truncated")]
    Truncated,
    /// A variable-length number has more bits than its field.
    #[error("a variable-length number is too long")]
    VarintTooLong,
    /// A length or number of headers is negative where that means nothing.
    #[error("length {length} is out of range")]
    Length {
        /// The number found.
        length: i32,
    },
    /// There are unexpected bytes after the record or at the end of the batch.
    #[error("{count} unexpected bytes follow the record")]
    TrailingBytes {
        /// How many.
        count: usize,
    },
    /// Its offset is outside the batch, or not above the one before.
    #[error("offset delta {delta} is outside the batch or out of order")]
    OffsetDelta {
        /// The number found.
        delta: i32,
    },
    /// Its timestamp leaves the range of timestamps.
    #[error("timestamp delta {delta} leaves the range of timestamps")]
    TimestampDelta {
        /// The number found.
        delta: i64,
    },
    /// The key of a header is no text.
    #[error("the key of a header is not UTF-8")]
    HeaderKey,
}

impl From<VarintError> for RecordProblem {
    fn from(error: VarintError) -> Self {
        match error {
            VarintError::Truncated => Self::Truncated,
            VarintError::TooLong => Self::VarintTooLong,
        }
    }
}

/// What the batch's header says about all of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordsInfo {
    base_offset: Offset,
    last_offset_delta: i32,
    base_timestamp: Timestamp,
    append_time: Option<Timestamp>,
    count: u32,
}

impl RecordsInfo {
    #[inline]
    pub(super) fn of(batch: &BatchView<'_>) -> Self {
        Self {
            base_offset: batch.base_offset(),
            last_offset_delta: batch.last_offset_delta(),
            base_timestamp: batch.base_timestamp(),
            append_time: match batch.timestamp_type() {
                TimestampType::CreateTime => None,
                TimestampType::LogAppendTime => Some(batch.max_timestamp()),
            },
            count: batch.record_count(),
        }
    }

    #[inline]
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    #[inline]
    pub(super) fn timestamp(&self, delta: i64) -> Result<Timestamp, RecordProblem> {
        let created = self.base_timestamp.get().checked_add(delta);
        let timestamp = self.append_time.or(created.map(Timestamp::new));
        timestamp.ok_or(RecordProblem::TimestampDelta { delta })
    }

    /// The next record's offset is within the batch, and above the one before.
    #[inline]
    pub(super) fn check_delta(&self, delta: i32, least: &mut i64) -> Result<(), RecordProblem> {
        if i64::from(delta) < *least || delta > self.last_offset_delta {
            return Err(RecordProblem::OffsetDelta { delta });
        }
        *least = i64::from(delta) + 1;
        Ok(())
    }
}

impl BatchView<'_> {
    /// Checks that uncompressed records match the header's count and exactly fill the batch.
    /// Validates only lengths and offsets, to stay cheap on the produce path.
    ///
    /// # Errors
    /// The first malformed record, or trailing bytes.
    pub fn check_lengths(&self) -> Result<(), RecordError> {
        check_lengths(self.records_bytes(), &RecordsInfo::of(self))
    }
}

/// Like [`BatchView::check_lengths`], of plain records.
pub(super) fn check_lengths(mut plain: &[u8], info: &RecordsInfo) -> Result<(), RecordError> {
    let mut least_delta = 0;
    for index in 0..info.count {
        take_body(&mut plain)
            .and_then(|body| check_body(body, false))
            .and_then(|fields| info.check_delta(fields.offset_delta, &mut least_delta))
            .map_err(|problem| RecordError { index, problem })?;
    }
    match plain.len() {
        0 => Ok(()),
        left => Err(RecordError {
            index: info.count,
            problem: RecordProblem::TrailingBytes { count: left },
        }),
    }
}

/// What validation needs of a record.
#[derive(Clone, Copy, Default)]
pub(super) struct RecordFields {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) has_key: bool,
}

/// Checks that a record's fields exactly fill `body`.
#[inline(always)]
pub(super) fn check_body(
    mut body: &[u8],
    utf8_header_keys: bool,
) -> Result<RecordFields, RecordProblem> {
    take(&mut body, 1)?;
    let fields = RecordFields {
        timestamp_delta: take_varlong(&mut body)?,
        offset_delta: take_varint(&mut body)?,
        has_key: take_nullable(&mut body)?.is_some(),
    };
    take_nullable(&mut body)?;
    check_headers(body, utf8_header_keys)?;
    Ok(fields)
}

/// Checks that the number of headers and the headers exactly fill `body`.
#[inline]
pub(super) fn check_headers(mut body: &[u8], utf8_header_keys: bool) -> Result<(), RecordProblem> {
    let headers = take_varint(&mut body)?;
    if headers < 0 {
        return Err(RecordProblem::Length { length: headers });
    }
    for _ in 0..headers {
        let length = take_varint(&mut body)?;
        let key = take(&mut body, length)?;
        if utf8_header_keys && str::from_utf8(key).is_err() {
            return Err(RecordProblem::HeaderKey);
        }
        take_nullable(&mut body)?;
    }
    match body.len() {
        0 => Ok(()),
        count => Err(RecordProblem::TrailingBytes { count }),
    }
}

/// Iterates over the records of a batch. It ends after the last one or after the first error.
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    info: RecordsInfo,
    rest: &'a [u8],
    index: u32,
    least_delta: i64,
}

/// A saved position from which to resume iterating over a batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPlace {
    bytes_left: usize,
    index: u32,
    least_delta: i64,
}

impl<'a> RecordIter<'a> {
    /// The current position. Invalid after an error.
    #[inline]
    pub fn place(&self) -> RecordPlace {
        RecordPlace {
            bytes_left: self.rest.len(),
            index: self.index,
            least_delta: self.least_delta,
        }
    }

    /// Resumes an iteration over the same records.
    pub(super) fn resume(info: RecordsInfo, records: &'a [u8], place: RecordPlace) -> Self {
        Self {
            info,
            rest: &records[records.len() - place.bytes_left..],
            index: place.index,
            least_delta: place.least_delta,
        }
    }

    pub(super) fn new(info: RecordsInfo, records: &'a [u8]) -> Self {
        Self {
            info,
            rest: records,
            index: 0,
            least_delta: 0,
        }
    }

    /// The bytes that were not read yet.
    pub(super) fn bytes_left(&self) -> usize {
        self.rest.len()
    }

    /// The next record, if it has the usual shape and is valid.
    #[inline(always)]
    fn read_usual(&mut self) -> Option<Record<'a>> {
        let fields = Fields::split(self.rest).filter(|_| self.index < self.info.count)?;
        let headers = match fields.headers {
            None => Headers::trusted(&fields.rest[..0], 0),
            Some(counted) => Headers::read_counted(counted).ok()?,
        };
        let delta = fields.offset_delta.cast_signed();
        if delta < self.least_delta || delta > self.info.last_offset_delta.into() {
            return None;
        }
        let timestamp = self.info.timestamp(fields.timestamp_delta()).ok()?;
        (self.rest, self.least_delta) = (fields.rest, delta + 1);
        self.index += 1;
        Some(Record {
            offset: Offset::new(self.info.base_offset.get() + delta),
            timestamp,
            key: fields.key,
            value: Some(fields.value),
            headers,
        })
    }

    /// Takes and returns the iterator by value, so that the caller can keep it in registers.
    #[cold]
    #[inline(never)]
    pub(super) fn read_unusual(mut self) -> (Self, Option<Result<Record<'a>, RecordError>>) {
        let result = if self.index < self.info.count {
            self.read()
        } else if self.rest.is_empty() {
            return (self, None);
        } else {
            Err(RecordProblem::TrailingBytes {
                count: self.rest.len(),
            })
        };
        let index = self.index;
        match result {
            Ok(_) => self.index += 1,
            // The iteration ends.
            Err(_) => (self.rest, self.index) = (&[], self.info.count),
        }
        let result = result.map_err(|problem| RecordError { index, problem });
        (self, Some(result))
    }

    fn read(&mut self) -> Result<Record<'a>, RecordProblem> {
        let mut body = take_body(&mut self.rest)?;
        // The attributes of a record are unused.
        take(&mut body, 1)?;
        let timestamp_delta = take_varlong(&mut body)?;
        let delta = take_varint(&mut body)?;
        let key = take_nullable(&mut body)?;
        let value = take_nullable(&mut body)?;
        let headers = Headers::read_counted(body)?;

        self.info.check_delta(delta, &mut self.least_delta)?;
        let timestamp = self.info.timestamp(timestamp_delta)?;
        Ok(Record {
            // The batch's last offset is in range, and the delta is within the batch.
            offset: Offset::new(self.info.base_offset.get() + i64::from(delta)),
            timestamp,
            key,
            value,
            headers,
        })
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if let Some(record) = self.read_usual() {
            return Some(Ok(record));
        }
        let next;
        (*self, next) = self.clone().read_unusual();
        next
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        // Cap the untrusted count by the remaining bytes, since callers may allocate from this
        // hint. Add one for a final error.
        let records = self.info.count.saturating_sub(self.index) as usize;
        let most = records.min(self.rest.len() / SMALLEST_RECORD_BYTES);
        (0, Some(most + 1))
    }
}

impl std::iter::FusedIterator for RecordIter<'_> {}

#[inline]
fn take<'a>(bytes: &mut &'a [u8], length: i32) -> Result<&'a [u8], RecordProblem> {
    let length = usize::try_from(length).map_err(|_| RecordProblem::Length { length })?;
    bytes.split_off(..length).ok_or(RecordProblem::Truncated)
}

/// Takes a record's length prefix and body.
#[inline]
pub(super) fn take_body<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], RecordProblem> {
    let length = take_varint(bytes)?;
    take(bytes, length)
}

/// Takes a length and that many bytes; -1 means none.
#[inline]
fn take_nullable<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordProblem> {
    match take_varint(bytes)? {
        -1 => Ok(None),
        length => take(bytes, length).map(Some),
    }
}

fn take_header<'a>(bytes: &mut &'a [u8]) -> Result<Header<'a>, RecordProblem> {
    let length = take_varint(bytes)?;
    let key = take(bytes, length)?;
    let key = str::from_utf8(key).map_err(|_| RecordProblem::HeaderKey)?;
    let value = take_nullable(bytes)?;
    Ok(Header { key, value })
}
