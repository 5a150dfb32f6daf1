//! Finds the batch that contains an offset in a segment file.
//!
//! The offset index has no checksum, so it only gives a starting point: a batch that ends before
//! the offset. The search scans batch headers from there. If an entry does not point to such a
//! batch, the previous entry is tried.

use corelog_protocol::Offset;
use corelog_protocol::record::BATCH_HEADER_BYTES;
use futures_util::future::join;

use super::checks::Hop;
use super::span::Span;
use crate::ReadError;
use crate::partition::PartitionLog;

/// The read size during a search.
pub(super) const SEARCH_BYTES: usize = 16 << 10;

/// Where a batch begins in its segment.
pub(super) struct Place {
    pub(super) position: u64,
    /// The offset after the batch before it, or the base offset of the segment.
    pub(super) follows: Offset,
}

enum Hopped {
    To(Option<Place>),
    /// The index entry does not match the batch at its position.
    WrongEntry,
}

impl PartitionLog {
    /// The batch that holds `offset`, or the first one after it.
    pub(super) async fn find_batch(
        &self,
        span: &Span,
        offset: Offset,
    ) -> Result<Option<Place>, ReadError> {
        let follows = span.segment.base_offset();
        if offset <= follows {
            let position = 0;
            return Ok((span.end > 0).then_some(Place { position, follows }));
        }
        self.shard_segments.indexes.load(&span.segment).await;
        // Boxed, so that it does not enlarge every read's future.
        let checked = Box::pin(span.check_first_batch(&self.resources));
        let (checked, place) = join(checked, self.search(span, offset)).await;
        checked.and(place)
    }

    async fn search(&self, span: &Span, offset: Offset) -> Result<Option<Place>, ReadError> {
        let mut below = offset;
        loop {
            let entry = span.segment.index.borrow().entry_below(below);
            if let Hopped::To(place) = self.hop_to(span, entry, offset).await? {
                return Ok(place);
            }
            (below, _) = entry.expect("a search from the segment's start has no entry");
        }
    }

    /// Scans headers from `entry` to `offset`. A batch whose base offset was corrupted downwards is
    /// skipped and looks like a gap, so a gap after overlapping batches is reported as corruption.
    async fn hop_to(
        &self,
        span: &Span,
        mut entry: Option<(Offset, u64)>,
        offset: Offset,
    ) -> Result<Hopped, ReadError> {
        let mut position = entry.map_or(0, |(_, position)| position);
        let (mut end, mut misplaced) = (span.segment.base_offset().get(), None);
        let (mut previous, mut found) = (None, None);
        while found.is_none() && position + BATCH_HEADER_BYTES as u64 <= span.end {
            let buffer = span.read(&self.resources, position, SEARCH_BYTES).await?;
            let mut at = 0;
            while let Some(header) = buffer.get(at..at + BATCH_HEADER_BYTES) {
                let (here, hop) = (position + at as u64, Hop::read(header));
                if let Some((named, _)) = entry.take() {
                    let fits = |hop: &Hop| hop.base_offset >= end && hop.last_offset <= named.get();
                    if !hop.as_ref().is_some_and(fits) {
                        return Ok(Hopped::WrongEntry);
                    }
                }
                let hop = hop.ok_or_else(|| span.corrupt(here, "not a record batch"))?;
                if hop.base_offset < end {
                    misplaced = Some(here);
                }
                if hop.last_offset >= offset.get() {
                    found = Some((here, hop.base_offset));
                    break;
                }
                (end, previous) = (hop.last_offset + 1, Some((here, hop.size)));
                at += hop.size;
            }
            position += at as u64;
        }
        if entry.is_some() {
            return Ok(Hopped::WrongEntry);
        }
        if !found.is_some_and(|(_, base)| (end..=offset.get()).contains(&base)) {
            if let Some(at) = misplaced {
                return Err(span.out_of_order(at));
            }
            // A corrupt length or last offset in the previous batch would also look like a gap.
            // Skip the check if that batch is still partly in the tail.
            if let Some((at, size)) = previous
                && (at + size as u64 <= span.end || span.is_whole)
            {
                // Boxed: only compacted logs get here, and it would enlarge every read's future.
                Box::pin(span.verify_batch(&self.resources, at, size)).await?;
            }
        }
        let follows = Offset::new(end);
        let place = found.map(|(position, _)| Place { position, follows });
        Ok(Hopped::To(place))
    }
}
