//! Parses one record that spans several pieces, by the rules of `records::check_body`.

use crate::record::RecordProblem;
use crate::record::records::RecordFields;
use crate::record::varint::{MAX_VARLONG_BYTES, take_varint, take_varlong};

/// A record is a series of varints, some of which are followed by bytes to skip.
#[derive(Default)]
pub(super) struct PartialRecord {
    fields: RecordFields,
    body_bytes: usize,
    /// The bytes of the body that no field has claimed yet.
    unclaimed: usize,
    headers_left: usize,
    /// The bytes to skip before `next`.
    skip: usize,
    next: Field,
    varint: [u8; MAX_VARLONG_BYTES],
    varint_bytes: usize,
    /// The incomplete last character of a header's key.
    character: Vec<u8>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Field {
    #[default]
    Length,
    TimestampDelta,
    OffsetDelta,
    KeyLength,
    ValueLength,
    HeaderCount,
    HeaderKeyLength,
    HeaderValueLength,
}

impl PartialRecord {
    /// Zero until the record's length is read.
    pub(super) fn body_bytes(&self) -> usize {
        self.body_bytes
    }

    /// Consumes `piece` up to the end of the record. Returns its fields once it has ended.
    pub(super) fn feed(
        &mut self,
        piece: &mut &[u8],
        utf8_header_keys: bool,
    ) -> Result<Option<RecordFields>, RecordProblem> {
        loop {
            let skipped;
            (skipped, *piece) = piece.split_at(self.skip.min(piece.len()));
            self.skip -= skipped.len();
            if utf8_header_keys && self.next == Field::HeaderValueLength {
                self.check_header_key(skipped)?;
            }
            if self.skip == 0 && self.next == Field::HeaderKeyLength && self.headers_left == 0 {
                return match self.unclaimed {
                    0 => Ok(Some(self.fields)),
                    count => Err(RecordProblem::TrailingBytes { count }),
                };
            }
            let Some(&byte) = piece.split_off_first() else {
                return Ok(None);
            };
            if self.next != Field::Length {
                self.claim(1)?;
            }
            self.varint[self.varint_bytes] = byte;
            self.varint_bytes += 1;
            if byte < 0x80 || self.varint_bytes == MAX_VARLONG_BYTES {
                let (varint, bytes) = (self.varint, std::mem::take(&mut self.varint_bytes));
                (self.skip, self.next) = self.read_field(&varint[..bytes])?;
                self.claim(self.skip)?;
            }
        }
    }

    /// Returns the bytes to skip, and the field after them.
    fn read_field(&mut self, mut varint: &[u8]) -> Result<(usize, Field), RecordProblem> {
        const ATTRIBUTES_BYTES: usize = 1;
        Ok(match self.next {
            Field::Length => {
                self.body_bytes = length(varint)?;
                self.unclaimed = self.body_bytes;
                (ATTRIBUTES_BYTES, Field::TimestampDelta)
            }
            Field::TimestampDelta => {
                self.fields.timestamp_delta = take_varlong(&mut varint)?;
                (0, Field::OffsetDelta)
            }
            Field::OffsetDelta => {
                self.fields.offset_delta = take_varint(&mut varint)?;
                (0, Field::KeyLength)
            }
            Field::KeyLength => {
                let key = nullable_length(varint)?;
                self.fields.has_key = key.is_some();
                (key.unwrap_or(0), Field::ValueLength)
            }
            Field::ValueLength => (nullable_length(varint)?.unwrap_or(0), Field::HeaderCount),
            Field::HeaderCount => {
                self.headers_left = length(varint)?;
                (0, Field::HeaderKeyLength)
            }
            Field::HeaderKeyLength => (length(varint)?, Field::HeaderValueLength),
            Field::HeaderValueLength => {
                self.headers_left -= 1;
                (
                    nullable_length(varint)?.unwrap_or(0),
                    Field::HeaderKeyLength,
                )
            }
        })
    }

    fn claim(&mut self, bytes: usize) -> Result<(), RecordProblem> {
        let left = self.unclaimed.checked_sub(bytes);
        self.unclaimed = left.ok_or(RecordProblem::Truncated)?;
        Ok(())
    }

    fn check_header_key(&mut self, part: &[u8]) -> Result<(), RecordProblem> {
        self.character.extend_from_slice(part);
        let valid = match str::from_utf8(&self.character) {
            Ok(text) => text.len(),
            Err(error) if error.error_len().is_none() && self.skip > 0 => error.valid_up_to(),
            Err(_) => return Err(RecordProblem::HeaderKey),
        };
        self.character.drain(..valid);
        Ok(())
    }
}

fn length(varint: &[u8]) -> Result<usize, RecordProblem> {
    nullable_length(varint)?.ok_or(RecordProblem::Length { length: -1 })
}

fn nullable_length(mut varint: &[u8]) -> Result<Option<usize>, RecordProblem> {
    match take_varint(&mut varint)? {
        -1 => Ok(None),
        length => usize::try_from(length)
            .map(Some)
            .map_err(|_| RecordProblem::Length { length }),
    }
}
