//! Finding the batch that holds an offset in a segment's file.
//!
//! The index has no checksum, so it only says where to begin: at a batch that ends before the offset. From
//! there it is a hop from header to header. An entry that names no such batch is passed over for the one
//! before it.

use corelog_protocol::Offset;
use corelog_protocol::record::BATCH_HEADER_BYTES;
use futures_util::future::join;

use super::checks::Hop;
use super::span::Span;
use crate::ReadError;
use crate::partition::PartitionLog;

/// Bytes read at a time while a batch is looked for.
pub(super) const SEARCH_BYTES: usize = 16 << 10;

/// Where a batch begins in its segment.
pub(super) struct Place {
    pub(super) position: u64,
    /// The offset behind the batch before it, or the base offset of the segment.
    pub(super) follows: Offset,
}

enum Hopped {
    To(Option<Place>),
    /// The first batch is not the one that the index names.
    WrongEntry,
}

impl PartitionLog {
    /// The batch that holds `offset`, or the first one behind it.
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
        // Every read would carry its size around.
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

    /// A batch whose base offset was damaged downwards is hopped over, and its offsets look like a gap. So where
    /// batches on the way overlap, there is no gap.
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
            // A damaged length or last offset of the batch before would look like a gap too. The tail has
            // what the file does not hold whole.
            if let Some((at, size)) = previous
                && (at + size as u64 <= span.end || span.is_whole)
            {
                // Only compacted logs come here, and every read would carry its size around.
                Box::pin(span.verify_batch(&self.resources, at, size)).await?;
            }
        }
        let follows = Offset::new(end);
        let place = found.map(|(position, _)| Place { position, follows });
        Ok(Hopped::To(place))
    }
}
