//! Finds the batch that contains an offset in a segment file.
//!
//! The offset index has no checksum, so it only gives a starting point: a batch that ends before
//! the offset. The search scans batch headers from there. If an entry does not point to such a
//! batch, the previous entry is tried.

use corelog_protocol::Offset;
use corelog_protocol::record::BATCH_HEADER_BYTES;
use futures_util::future::join;

use super::DiskRead;
use super::span::SegmentSpan;
use crate::ReadError;
use crate::partition::{BatchPrefix, ReadPurpose};

/// The read size during a search.
pub(crate) const SEARCH_BYTES: usize = 16 << 10;

/// Where a batch begins in its segment.
pub(crate) struct BatchPosition {
    pub(crate) position: u64,
    /// The offset after the batch before it, or the base offset of the segment.
    pub(crate) follows: Offset,
}

enum SearchOutcome {
    To(Option<BatchPosition>),
    /// The index entry does not match the batch at its position.
    WrongEntry,
}

impl DiskRead<'_> {
    /// The batch that holds `offset`, or the first one after it.
    pub(crate) async fn find_batch(
        &self,
        span: &SegmentSpan,
        offset: Offset,
    ) -> Result<Option<BatchPosition>, ReadError> {
        let follows = span.segment.base_offset();
        if offset <= follows {
            let position = 0;
            return Ok((span.end > 0).then_some(BatchPosition { position, follows }));
        }
        self.log.shard_segments.indexes.load(&span.segment).await;
        let entry = span.segment.index.borrow().entry_below(offset);
        if span
            .ranges
            .is_identified_at(entry.map_or(0, |(_, position)| position))
        {
            return self.search(span, offset).await;
        }
        // Boxed, so that it does not enlarge every read's future.
        let checked = Box::pin(span.check_first_batch(&self.log.resources));
        let (checked, place) = join(checked, self.search(span, offset)).await;
        checked.and(place)
    }

    async fn search(
        &self,
        span: &SegmentSpan,
        offset: Offset,
    ) -> Result<Option<BatchPosition>, ReadError> {
        let mut below = offset;
        loop {
            let entry = span.segment.index.borrow().entry_below(below);
            if let SearchOutcome::To(place) = self.scan_to(span, entry, offset).await? {
                return Ok(place);
            }
            (below, _) = entry.expect("a search from the segment's start has no entry");
        }
    }

    /// Scans headers from `entry` to `offset`. A batch whose base offset was corrupted downwards is
    /// skipped and looks like a gap, so a gap after overlapping batches is reported as corruption.
    async fn scan_to(
        &self,
        span: &SegmentSpan,
        mut entry: Option<(Offset, u64)>,
        offset: Offset,
    ) -> Result<SearchOutcome, ReadError> {
        let mut position = entry.map_or(0, |(_, position)| position);
        let (mut end, mut misplaced) = (span.segment.base_offset().get(), None);
        let (mut previous, mut found) = (None, None);
        while found.is_none() && position + BATCH_HEADER_BYTES as u64 <= span.end {
            let buffer = span
                .read(&self.log.resources, position, SEARCH_BYTES)
                .await?;
            let mut at = 0;
            while let Some(header) = buffer.get(at..at + BATCH_HEADER_BYTES) {
                let (here, prefix) = (position + at as u64, BatchPrefix::read(header));
                if let Some((named, _)) = entry.take() {
                    let fits = |prefix: &BatchPrefix| {
                        prefix.base_offset >= end && prefix.last_offset <= named.get()
                    };
                    if !prefix.as_ref().is_some_and(fits) {
                        return Ok(SearchOutcome::WrongEntry);
                    }
                }
                let prefix = prefix.ok_or_else(|| span.corrupt(here, "not a record batch"))?;
                if prefix.base_offset < end {
                    misplaced = Some(here);
                }
                if prefix.last_offset >= offset.get() {
                    found = Some((here, prefix.base_offset));
                    break;
                }
                end = prefix.last_offset + 1;
                previous = Some((here, prefix.size, prefix.base_offset));
                at += prefix.size;
            }
            position += at as u64;
        }
        if entry.is_some() {
            return Ok(SearchOutcome::WrongEntry);
        }
        if !found.is_some_and(|(_, base)| (end..=offset.get()).contains(&base)) {
            if let Some(at) = misplaced {
                return Err(span.out_of_order(at));
            }
            // A corrupt length or last offset in the previous batch would also look like a gap.
            // Skip the check if that batch is still partly in the tail.
            if let Some((at, size, base_offset)) = previous
                && (at + size as u64 <= span.end || span.is_whole)
            {
                // Boxed: only compacted logs get here, and it would enlarge every read's future.
                Box::pin(span.verify_batch(&self.log.resources, at, size)).await?;
                // That batch may have held `offset`, and have moved down within a gap.
                let may_have_moved = base_offset < self.log.state().gaps().end.get();
                if may_have_moved && self.purpose != ReadPurpose::Repair {
                    Box::pin(self.confirm_base_offset(span, at, base_offset)).await?;
                }
            }
        }
        let follows = Offset::new(end);
        let place = found.map(|(position, _)| BatchPosition { position, follows });
        Ok(SearchOutcome::To(place))
    }
}
