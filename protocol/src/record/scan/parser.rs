//! Parses records from consecutive pieces of a batch's decompressed bytes.

use super::partial_record::PartialRecord;
use super::{ScanError, ScannedRecord};
use crate::record::records::{RecordFields, RecordsInfo, check_body, take_body};
use crate::record::{BatchView, RecordError, RecordProblem};

pub(super) struct Parser {
    info: RecordsInfo,
    max_record_bytes: usize,
    utf8_header_keys: bool,
    index: u32,
    least_delta: i64,
    /// The record in which the last piece ended.
    partial: Option<PartialRecord>,
}

impl Parser {
    #[inline]
    pub(super) fn new(
        batch: &BatchView<'_>,
        max_record_bytes: usize,
        utf8_header_keys: bool,
    ) -> Self {
        Self {
            info: RecordsInfo::of(batch),
            max_record_bytes,
            utf8_header_keys,
            index: 0,
            least_delta: 0,
            partial: None,
        }
    }

    /// Visits the records that end in `piece`.
    #[inline]
    pub(super) fn feed(
        &mut self,
        mut piece: &[u8],
        visit: &mut impl FnMut(ScannedRecord),
    ) -> Result<(), ScanError> {
        while !piece.is_empty() {
            if self.index == self.info.count() {
                return Err(self.error(RecordProblem::TrailingBytes { count: piece.len() }));
            }
            let mut rest = piece;
            let fields = if self.partial.is_none()
                && let Ok(body) = take_body(&mut rest)
            {
                piece = rest;
                self.check_size(body.len())?;
                check_body(body, self.utf8_header_keys).map_err(|problem| self.error(problem))?
            } else if let Some((fields, rest)) = self.feed_partial(piece)? {
                piece = rest;
                fields
            } else {
                break;
            };
            let timestamp = self
                .info
                .check_delta(fields.offset_delta, &mut self.least_delta)
                .and_then(|()| self.info.timestamp(fields.timestamp_delta))
                .map_err(|problem| self.error(problem))?;
            visit(ScannedRecord {
                index: self.index,
                offset_delta: fields.offset_delta,
                timestamp,
                has_key: fields.has_key,
            });
            self.index += 1;
        }
        Ok(())
    }

    /// Checks that no record is missing after the last piece.
    #[inline]
    pub(super) fn finish(&self) -> Result<(), ScanError> {
        match self.index == self.info.count() {
            true => Ok(()),
            false => Err(self.error(RecordProblem::Truncated)),
        }
    }

    /// Returns the record and the bytes after it, if it ends in `piece`.
    #[cold]
    fn feed_partial<'a>(
        &mut self,
        mut piece: &'a [u8],
    ) -> Result<Option<(RecordFields, &'a [u8])>, ScanError> {
        let mut partial = self.partial.take().unwrap_or_default();
        let fields = partial.feed(&mut piece, self.utf8_header_keys);
        self.check_size(partial.body_bytes())?;
        let fields = fields.map_err(|problem| self.error(problem))?;
        self.partial = fields.is_none().then_some(partial);
        Ok(fields.map(|fields| (fields, piece)))
    }

    #[inline]
    fn check_size(&self, bytes: usize) -> Result<(), ScanError> {
        let index = self.index;
        match bytes <= self.max_record_bytes {
            true => Ok(()),
            false => Err(ScanError::RecordTooLarge { index, bytes }),
        }
    }

    #[cold]
    fn error(&self, problem: RecordProblem) -> ScanError {
        let index = self.index;
        RecordError { index, problem }.into()
    }
}
