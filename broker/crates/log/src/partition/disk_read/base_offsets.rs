//! Confirms the base offsets of batches next to an offset gap, such as compaction leaves.
//!
//! A flipped bit can move a batch within a gap, and the batch still passes its own checks. It then
//! has a gap on at least one side, so no other batch is checked here. The segment's
//! [checksums](crate::segments::checksums) cover the headers of a whole piece of the
//! file at once. If they differ, nothing tells which header is wrong, and no batch beside a gap in
//! that piece is served.

use std::io;
use std::rc::Rc;

use corelog_protocol::record::{BATCH_PREFIX_BYTES, CRC_COVERS_FROM};
use corelog_runtime::{ReadBuffer, header_crc32c};

use super::DiskRead;
use super::read_ahead::ReadAhead;
use super::search::SEARCH_BYTES;
use super::span::SegmentSpan;
use crate::ReadError;
use crate::canary::{Canary, is_planted};
use crate::partition::PartitionLog;
use crate::segments::PieceOffsets;
use crate::segments::checksums::{self, CoveredPiece, FileError, PIECE_BYTES};

/// The bytes of a header that the checksums cover.
type CoveredHeader = [u8; CRC_COVERS_FROM];

impl DiskRead<'_> {
    /// Checks the batches in the reader's first `bytes`, and the first batch in any case: it may
    /// have moved out of the read's bounds. Returns how many of the bytes may be served.
    ///
    /// # Errors
    /// The first batch is not confirmed.
    pub(crate) async fn confirmed_bytes(
        &self,
        span: &SegmentSpan,
        ahead: &mut ReadAhead,
        bytes: usize,
    ) -> Result<usize, ReadError> {
        let (mut at, mut follows) = (0, ahead.follows.get());
        let (mut next, mut piece) = (ahead.here.prefix_at(0), None::<Rc<PieceOffsets>>);
        while let Some(batch) = next.take().filter(|_| at < bytes.max(1)) {
            let position = ahead.position + at as u64;
            next = ahead.here.prefix_at(at + batch.size);
            let is_last = span.is_whole && position + batch.size as u64 == span.end;
            let next_base = match is_last {
                true => Some(span.next_segment.get()),
                false => next.as_ref().map(|it| it.base_offset),
            };
            if batch.base_offset != follows || next_base != Some(batch.last_offset + 1) {
                let found = match piece.take().filter(|it| it.bytes.contains(&position)) {
                    Some(same) => Ok(same),
                    None => self.piece_at(span, position, Some(&mut *ahead)).await,
                };
                let checked = found
                    .and_then(|it| compare(span, &it, position, batch.base_offset).map(|()| it));
                match checked {
                    Ok(found) => piece = Some(found),
                    Err(error) if at == 0 => return Err(error),
                    Err(_) => return Ok(at),
                }
            }
            (at, follows) = (at + batch.size, batch.last_offset + 1);
        }
        Ok(bytes)
    }

    /// Checks the base offset that was read at `position`.
    pub(crate) async fn confirm_base_offset(
        &self,
        span: &SegmentSpan,
        position: u64,
        base_offset: i64,
    ) -> Result<(), ReadError> {
        let piece = self.piece_at(span, position, None).await?;
        compare(span, &piece, position, base_offset)
    }

    /// The base offsets that were written to the piece that holds `position`.
    async fn piece_at(
        &self,
        span: &SegmentSpan,
        position: u64,
        ahead: Option<&mut ReadAhead>,
    ) -> Result<Rc<PieceOffsets>, ReadError> {
        let segment = &span.segment;
        if let Some(known) = segment.base_offsets.piece_at(position) {
            return Ok(known);
        }
        let pieces = self.covered_pieces(span).await?;
        let covered_from = pieces.first().map_or(segment.size(), |it| it.bytes.start);
        let piece = Rc::new(
            match pieces.iter().find(|it| it.bytes.contains(&position)) {
                Some(piece) => self.read_base_offsets(span, piece, ahead).await?,
                None => PieceOffsets::uncovered(0..covered_from),
            },
        );
        if self.log.state().truncations() == span.truncations {
            segment.base_offsets.insert(Rc::clone(&piece));
            self.log.shard_segments.indexes.touch_base_offsets(segment);
        }
        Ok(piece)
    }

    /// The segment's checksums, from memory or else from their file.
    async fn covered_pieces(&self, span: &SegmentSpan) -> Result<Rc<[CoveredPiece]>, ReadError> {
        if is_planted(Canary::ReadsNotChecked) {
            return Ok(Vec::new().into());
        }
        let segment = &span.segment;
        let are_in_file = || segment.is_sealed() && segment.checksums.borrow().is_empty();
        if are_in_file() {
            let stored = self.stored_pieces(span).await;
            // A repair loads them before it removes the file.
            if are_in_file() {
                return stored;
            }
        }
        Ok(segment.checksums.borrow().covered_pieces().into())
    }

    /// The pieces of the `.checksums` file. It has none if it is missing or corrupt.
    async fn stored_pieces(&self, span: &SegmentSpan) -> Result<Rc<[CoveredPiece]>, ReadError> {
        let segment = &span.segment;
        let known = segment.base_offsets.stored.borrow().clone();
        if let Some(known) = known {
            return Ok(known);
        }
        let read = checksums::read_fitting(&self.log.resources.storage, segment).await;
        if segment.is_retired() {
            // The file may be that of its replacement, with which the read begins again.
            let gone = io::Error::new(io::ErrorKind::NotFound, "the segment was deleted");
            return Err(span.failed(gone));
        }
        let pieces: Rc<[CoveredPiece]> = match read {
            Ok(Some(stored)) => stored.covered_pieces().into(),
            Ok(None) | Err(FileError::Corrupt(_)) => Vec::new().into(),
            // After a media error, the repair removes a file that stays unreadable.
            Err(FileError::Unreadable(error)) => return Err(span.failed(error)),
        };
        if self.log.state().truncations() == span.truncations {
            segment
                .base_offsets
                .stored
                .replace(Some(Rc::clone(&pieces)));
            self.log.shard_segments.indexes.touch_base_offsets(segment);
        }
        Ok(pieces)
    }

    /// Reads the headers of a piece, and fails unless they have its CRC.
    async fn read_base_offsets(
        &self,
        span: &SegmentSpan,
        piece: &CoveredPiece,
        mut ahead: Option<&mut ReadAhead>,
    ) -> Result<PieceOffsets, ReadError> {
        let differ = || span.corrupt(piece.bytes.start, checksums::DIFFER);
        // The last batch of a piece begins within `PIECE_BYTES`, however long it is.
        let headers_end = piece.bytes.start + u64::from(PIECE_BYTES) + CRC_COVERS_FROM as u64;
        let end = headers_end.min(piece.bytes.end);
        if let Some(ahead) = &mut ahead {
            let length = end.saturating_sub(ahead.position);
            ahead.gather(span, length as usize).await;
        }
        let mut headers = HeaderReader {
            log: self.log,
            span,
            ahead: ahead.as_deref(),
            end,
            window: None,
        };
        let (mut position, mut crc, mut batches) = (piece.bytes.start, 0, Vec::new());
        while position < piece.bytes.end {
            let header = headers.read(position).await?.ok_or_else(differ)?;
            let [a, b, c, d, e, f, g, h, i, j, k, l, ..] = header;
            batches.push((position, i64::from_be_bytes([a, b, c, d, e, f, g, h])));
            position += BATCH_PREFIX_BYTES as u64 + u64::from(u32::from_be_bytes([i, j, k, l]));
            crc = header_crc32c(crc, &header);
        }
        if crc != piece.crc {
            return Err(differ());
        }
        Ok(PieceOffsets {
            bytes: piece.bytes.clone(),
            batches: Some(batches.into()),
        })
    }
}

fn compare(
    span: &SegmentSpan,
    piece: &PieceOffsets,
    position: u64,
    base_offset: i64,
) -> Result<(), ReadError> {
    match piece.contradicts(position, base_offset) {
        true => Err(span.corrupt(position, checksums::DIFFER)),
        false => Ok(()),
    }
}

/// Takes headers from what a reader already has, or else from the tail or the file.
struct HeaderReader<'a> {
    log: &'a PartitionLog,
    span: &'a SegmentSpan,
    ahead: Option<&'a ReadAhead>,
    /// Nothing is read from this position on.
    end: u64,
    /// The last read of the file, and its position.
    window: Option<(u64, ReadBuffer)>,
}

impl HeaderReader<'_> {
    /// Returns `None` if the piece or the file ends too early.
    async fn read(&mut self, position: u64) -> Result<Option<CoveredHeader>, ReadError> {
        if position + CRC_COVERS_FROM as u64 > self.end {
            return Ok(None);
        }
        if let Some(ahead) = self.ahead
            && let Some(at) = position.checked_sub(ahead.position)
            && let Some(header) = ahead.here.array_at(at as usize)
        {
            return Ok(Some(header));
        }
        let (mut header, mut filled) = ([0; CRC_COVERS_FROM], 0);
        while filled < header.len() {
            match self
                .copy(position + filled as u64, &mut header[filled..])
                .await?
            {
                0 => return Ok(None),
                copied => filled += copied,
            }
        }
        Ok(Some(header))
    }

    /// Copies some of the bytes from `position` on, and returns their count.
    async fn copy(&mut self, position: u64, into: &mut [u8]) -> Result<usize, ReadError> {
        if let Some((start, buffer)) = &self.window
            && (*start..start + buffer.len() as u64).contains(&position)
        {
            return Ok(copy_prefix(&buffer[(position - start) as usize..], into));
        }
        self.window = None;
        let (span, resources, mut end) = (self.span, &self.log.resources, self.end);
        for chunk in self.log.state().tail().uncached() {
            if Rc::ptr_eq(&chunk.segment, &span.segment) {
                match position.checked_sub(chunk.position).map(|it| it as usize) {
                    Some(at) if at < chunk.len() => {
                        return Ok(copy_prefix(&chunk.slice(at, chunk.len()), into));
                    }
                    Some(_) => {}
                    None => end = end.min(chunk.position),
                }
            }
        }
        // The reader holds memory, and must not wait for more. A small read is not charged.
        let length = resources.options.read_bytes.min((end - position) as usize);
        let charge = resources.memory.try_charge_read(length);
        let length = match charge {
            Some(_) => length,
            None => length.min(SEARCH_BYTES),
        };
        let read = span.file(resources).await?.read_at(position, length).await;
        let buffer = read.map_err(|error| span.failed(error))?;
        let copied = copy_prefix(&buffer, into);
        self.window = Some((position, buffer.with_charge(charge)));
        Ok(copied)
    }
}

fn copy_prefix(from: &[u8], into: &mut [u8]) -> usize {
    let count = from.len().min(into.len());
    into[..count].copy_from_slice(&from[..count]);
    count
}
