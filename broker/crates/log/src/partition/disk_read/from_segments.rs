//! Reads from segment files.

use std::cell::RefCell;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, CRC_COVERS_FROM};
use corelog_runtime::{BLOCK, yield_now};

use super::buffer_chain::BufferChain;
use super::read_ahead::{Demand, LogEnd, ReadAhead};
use super::search::BatchPosition;
use super::span::SegmentSpan;
use super::{Bounds, DiskRead, ReadPurpose, SegmentRead, ValidBatches};
use crate::ReadError;
use crate::partition::{BatchPrefix, LogState, PEEK_BYTES, check_in_range};
use crate::segments::BatchPlace;

impl DiskRead<'_> {
    pub(crate) async fn read_segment(
        &self,
        bounds: &Bounds,
        window: usize,
    ) -> Result<SegmentRead, ReadError> {
        let (mut span, mut is_second_read) = (self.span_of(bounds.from), false);
        while let Some(at) = span {
            match self.read_span(&at, bounds, window).await {
                // The segment was replaced before its file was opened. Retry with its replacement.
                Err(error) if at.segment.is_retired() => {
                    span = self.span_of(bounds.from);
                    let same = span
                        .as_ref()
                        .is_some_and(|span| Rc::ptr_eq(&span.segment, &at.segment));
                    if same {
                        return Err(error);
                    }
                }
                // A concurrent truncation, not corruption. Retry.
                Err(ReadError::Corrupt { .. })
                    if self.log.state().truncations() != at.truncations =>
                {
                    span = self.span_of(bounds.from);
                }
                Err(error) => {
                    let was_verified = match &error {
                        ReadError::Corrupt { position, .. } => at.evict_seen(*position),
                        _ => false,
                    };
                    // Then the memory may be at fault, and only the disk can tell.
                    if was_verified && !is_second_read {
                        (span, is_second_read) = (self.span_of(bounds.from), true);
                        continue;
                    }
                    self.log.report_corruption(&error);
                    return Err(error);
                }
                found => return found,
            }
        }
        Ok(SegmentRead::Nothing)
    }

    async fn read_span(
        &self,
        span: &SegmentSpan,
        bounds: &Bounds,
        window: usize,
    ) -> Result<SegmentRead, ReadError> {
        let resources = &self.log.resources;
        let base = span.segment.base_offset();
        if bounds.from < base {
            // The log start offset may have advanced. Deleted offsets must not be skipped as a gap.
            check_in_range(&self.log.state(), bounds.from)?;
        }
        let checked = self.log.state().check_gap_before_segment(bounds.from, base);
        checked.map_err(|reason| span.corrupt(0, &reason))?;
        let mut ahead = match self.log.read_aheads.take(bounds.from, &span.segment) {
            Some(ahead) => ahead,
            None => match self.find_batch(span, bounds.from).await? {
                Some(at) => ReadAhead::begin(bounds.from, &span.segment, at.position, at.follows),
                None => return self.behind(span, bounds.from),
            },
        };
        let position = ahead.position;
        if let Some(offset) = self.in_tail_at(span, position, bounds.from) {
            let checked = self.log.state().check_gap(bounds.from, offset);
            checked.map_err(|reason| span.corrupt(position, &reason))?;
            return Ok(SegmentRead::Gap(offset));
        }
        if !bounds.is_first && ahead.next_batch_bytes > bounds.max_bytes {
            self.log
                .read_aheads
                .put(ahead, &resources.read_ahead_budget);
            return Ok(SegmentRead::Nothing);
        }
        let demand = |taken: usize| Demand {
            bytes: bounds.max_bytes.saturating_sub(taken),
            window: self.log.read_sizes.window(window),
            end: match self.purpose {
                // Its ranges end with this call.
                ReadPurpose::Repair => position,
                _ => self.uncached_end(span),
            },
        };
        let window = window.min(bounds.max_bytes.max(BLOCK));
        ahead.start(resources, span, demand(0));
        ahead.gather(span, window).await;
        let budget = resources.memory.reads.budget();
        if ahead.here.len() < PEEK_BYTES {
            let length = match bounds.is_first {
                true => self.log.read_sizes.window(window).min(budget),
                false => window,
            };
            if !ahead.fill(resources, span, length, bounds).await? {
                return Ok(SegmentRead::Nothing);
            }
        }
        let first = first_batch(&ahead.here, span, position, bounds.from)?;
        let size = first.size;
        if bounds.is_first || size <= bounds.max_bytes {
            if size > budget {
                return Err(Box::pin(span.too_large(resources, position, size)).await);
            }
            ahead.gather(span, size).await;
            if ahead.here.len() < size
                && !ahead
                    .fill(resources, span, size.max(window), bounds)
                    .await?
            {
                return Ok(SegmentRead::Nothing);
            }
            if first.base_offset != ahead.follows.get() {
                // Boxed: only compacted logs get here, and it would enlarge every read's future.
                Box::pin(self.check_after_gap(span, &ahead, &first, bounds.from)).await?;
            }
        }
        let mut valid = valid_batches(&self.log.state(), span, &ahead, bounds, self.purpose)?;
        let may_have_gaps = ahead.follows < self.log.state().gaps().end;
        if may_have_gaps && self.purpose != ReadPurpose::Repair {
            let max_bytes = Box::pin(self.confirmed_bytes(span, &mut ahead, valid.bytes)).await?;
            if max_bytes < valid.bytes {
                let confirmed = Bounds {
                    max_bytes,
                    ..*bounds
                };
                valid = valid_batches(&self.log.state(), span, &ahead, &confirmed, self.purpose)?;
            }
        }
        let bytes = valid.bytes;
        if bytes == 0 {
            // The next read begins here.
            self.read_ahead(span, ahead, (bounds.from, 0), demand(bounds.max_bytes));
            return Ok(SegmentRead::Nothing);
        }
        let taken = position..position + bytes as u64;
        if self.purpose == ReadPurpose::Consumer {
            (ahead.here).mark_consumed(taken.clone(), self.log, valid.next_offset);
        }
        ahead.here.mark_verified(taken);
        let pieces = ahead.here.split_to(bytes);
        self.log.read_sizes.note_batch(size);
        self.read_ahead(span, ahead, (valid.next_offset, bytes), demand(bytes));
        if self.purpose == ReadPurpose::Broker && valid.cached_bytes > 0 {
            // A scan of a cached log would never wait.
            yield_now().await;
        }
        Ok(SegmentRead::Batches(pieces, valid))
    }

    /// Validates a batch that does not start where its predecessor ends. This may be a real gap or
    /// corruption of either batch. A base offset that was corrupted upwards is detected only by its
    /// overlap with the next batch.
    async fn check_after_gap(
        &self,
        span: &SegmentSpan,
        ahead: &ReadAhead,
        prefix: &BatchPrefix,
        from: Offset,
    ) -> Result<(), ReadError> {
        let (position, base_offset) = (ahead.position, Offset::new(prefix.base_offset));
        let end = position + prefix.size as u64;
        let next = match ahead.here.prefix_at(prefix.size) {
            Some(next) => Some(next.base_offset),
            None if end + PEEK_BYTES as u64 <= span.end => {
                // Not charged, so as not to wait while holding memory.
                let file = span.file(&self.log.resources).await?;
                let header = file.read_at(end, PEEK_BYTES).await;
                let header = header.map_err(|error| span.failed(error))?;
                BatchPrefix::read(&header).map(|next| next.base_offset)
            }
            None if span.is_whole && end == span.end => Some(span.next_segment.get()),
            None => self.later_in_tail(span, end, base_offset),
        };
        if next.is_some_and(|next| next <= prefix.last_offset) {
            return Err(span.out_of_order(position));
        }
        // Allow a consumer that has seeked past a corrupt batch to continue.
        if base_offset <= from && next == Some(prefix.last_offset + 1) {
            return Ok(());
        }
        if base_offset < ahead.follows {
            return Err(span.out_of_order(position));
        }
        let checked = self.log.state().check_gap(ahead.follows, base_offset);
        checked.map_err(|reason| span.corrupt(position, &reason))
    }

    /// The base offset of the tail's first batch from `from` on, if that lies at `position` or
    /// after it.
    fn later_in_tail(&self, span: &SegmentSpan, position: u64, from: Offset) -> Option<i64> {
        let state = self.log.state();
        let batch = state.tail().batch_from(from)?;
        let (segment, in_segment) = state.tail().place_of(batch)?;
        let is_later = Rc::ptr_eq(segment, &span.segment) && in_segment >= position;
        is_later.then_some(batch.base_offset.get())
    }

    /// Decides where to continue when a segment's file has no batch at or after `from`.
    fn behind(&self, span: &SegmentSpan, from: Offset) -> Result<SegmentRead, ReadError> {
        let is_as_it_was = self.span_of(from).is_some_and(|now| {
            Rc::ptr_eq(&now.segment, &span.segment)
                && (now.end, now.truncations) == (span.end, span.truncations)
        });
        if !is_as_it_was {
            return Ok(SegmentRead::Gap(from));
        }
        let state = self.log.state();
        let corrupt = |reason: String| span.corrupt(span.end, &reason);
        if span.end < span.segment.size() {
            // The log once ended in a gap, and the next batch is still in the tail.
            let Some(batch) = state.tail().batch_from(from) else {
                return Ok(SegmentRead::Nothing);
            };
            state
                .check_gap(from, batch.previous_end_offset())
                .map_err(corrupt)?;
            return Ok(SegmentRead::Gap(batch.previous_end_offset().max(from)));
        }
        match state.next_segment_base(span.segment.base_offset()) {
            Some(next) => {
                let checked = state.check_gap_before_segment(from, next);
                checked.map(|()| SegmentRead::Gap(next)).map_err(corrupt)
            }
            None => {
                let checked = state.check_gap(from, span.next_segment);
                checked.map(|()| SegmentRead::Nothing).map_err(corrupt)
            }
        }
    }

    /// If the batch at `position` is also in the tail, returns the offset at which to read it
    /// there. This happens when the log once ended in the gap before it; the file may hold only
    /// part of the batch.
    fn in_tail_at(&self, span: &SegmentSpan, position: u64, from: Offset) -> Option<Offset> {
        let state = self.log.state();
        let batch = state.tail().batch_from(from)?;
        let (segment, in_segment) = state.tail().place_of(batch)?;
        let is_it = Rc::ptr_eq(segment, &span.segment) && in_segment == position;
        is_it.then(|| batch.previous_end_offset().max(from))
    }

    /// The segment that holds `from`, or the first one after it, and how much of it lies in its
    /// file.
    fn span_of(&self, from: Offset) -> Option<SegmentSpan> {
        let state = self.log.state();
        let mut segments = state.segments().range(..=from);
        // The log start offset may be below the first segment, if earlier segments were empty.
        let holding = segments
            .next_back()
            .or_else(|| state.segments().iter().next());
        let segment = holding?.1.clone();
        let in_memory = state
            .tail()
            .uncached()
            .find(|chunk| Rc::ptr_eq(&chunk.segment, &segment) && chunk.written_out < chunk.len());
        let end = in_memory.map_or(segment.size(), |chunk| {
            chunk.position + chunk.written_out as u64
        });
        let next_segment = state.next_segment_base(segment.base_offset());
        Some(SegmentSpan {
            is_whole: end == segment.size(),
            ranges: match self.purpose {
                ReadPurpose::Repair => Rc::default(),
                _ => segment.ranges(),
            },
            seen: RefCell::default(),
            keeps_ranges: self.purpose == ReadPurpose::Consumer,
            segment,
            end,
            next_segment: next_segment.unwrap_or(state.log_end()),
            truncations: state.truncations(),
        })
    }

    pub(crate) async fn place_in_file(&self, offset: Offset) -> Result<BatchPlace, ReadError> {
        let span = self.span_of(offset).expect("the offset is in the log");
        let found = self.find_batch(&span, offset);
        let Some(BatchPosition { position, follows }) = found.await? else {
            return Ok((span.segment.clone(), span.end, offset));
        };
        let header = span
            .read(&self.log.resources, position, BATCH_HEADER_BYTES)
            .await?;
        let base = header.first_chunk().map(|base| i64::from_be_bytes(*base));
        let base = base.and_then(Offset::from_sentinel);
        let base = base.ok_or_else(|| span.corrupt(position, "not a record batch"))?;
        // An earlier batch whose base offset was corrupted upwards ends the search too soon.
        if let Some(found) = BatchPrefix::read(&header).filter(|_| follows < offset.min(base)) {
            let end = position + found.size as u64;
            let next = match end + PEEK_BYTES as u64 <= span.end {
                true => BatchPrefix::read(&span.read(&self.log.resources, end, PEEK_BYTES).await?),
                false => None,
            };
            let limit = span.next_segment.get();
            if found.last_offset >= next.map_or(limit, |it| it.base_offset.min(limit)) {
                return Err(span.out_of_order(position));
            }
        }
        Ok((span.segment, position, base))
    }

    /// Saves the reader's position, and starts read-ahead if data and memory are available.
    fn read_ahead(
        &self,
        span: &SegmentSpan,
        mut ahead: ReadAhead,
        (offset, taken): (Offset, usize),
        demand: Demand,
    ) {
        {
            let state = self.log.state();
            // Data read before a truncation may no longer be in the log.
            let was_truncated = state.truncations() != span.truncations;
            let is_at_end = ahead.position + taken as u64 >= span.end;
            if is_at_end || was_truncated || state.tail().batch_at(offset).is_some() {
                return;
            }
        }
        let budget = &self.log.resources.read_ahead_budget;
        if budget.take_expiry_due()
            && let Some(logs) = self.log.open_logs.upgrade()
        {
            logs.all()
                .iter()
                .for_each(|log| log.read_aheads.drop_expired());
        }
        let next_segment = self
            .log
            .state()
            .next_segment_base(span.segment.base_offset());
        let log_end = LogEnd {
            offset: self.log.log_end_offset(),
            is_in_segment: next_segment.is_none(),
        };
        ahead.advance(offset, taken);
        ahead.next_batch_bytes = ahead.here.prefix_at(0).map_or(0, |next| next.size);
        ahead.refill(&self.log.resources, span, demand, log_end);
        self.log.read_aheads.put(ahead, budget);
    }

    /// Where the tail's batches begin in the span, or else its end.
    fn uncached_end(&self, span: &SegmentSpan) -> u64 {
        let state = self.log.state();
        let first = state.tail().batches.front();
        match first.and_then(|batch| state.tail().place_of(batch)) {
            Some((segment, at)) if Rc::ptr_eq(segment, &span.segment) => at.min(span.end),
            _ => span.end,
        }
    }
}

/// The batch at `position`, which holds `from` or is the first after it.
fn first_batch(
    found: &BufferChain,
    span: &SegmentSpan,
    position: u64,
    from: Offset,
) -> Result<BatchPrefix, ReadError> {
    let prefix = found
        .prefix_at(0)
        .ok_or_else(|| span.corrupt(position, "not a record batch"))?;
    if position + prefix.size as u64 > span.end {
        return Err(span.corrupt(position, "a batch runs beyond the end of the segment"));
    }
    // The batch's checksum does not cover its offset.
    let belongs = span.segment.base_offset().get()..span.next_segment.get();
    if !belongs.contains(&prefix.base_offset) {
        return Err(span.corrupt(
            position,
            &format!(
                "a batch of offset {} in the segment of {} up to, but not including, {}",
                prefix.base_offset, belongs.start, belongs.end
            ),
        ));
    }
    if prefix.last_offset < from.get() {
        let reason = format!(
            "a batch that ends at offset {} where {from} was expected",
            prefix.last_offset
        );
        return Err(span.corrupt(position, &reason));
    }
    if prefix.last_offset >= belongs.end {
        return Err(span.out_of_order(position));
    }
    Ok(prefix)
}

/// Finds the leading complete, valid batches within `bounds`. Stops before a batch that is corrupt
/// or has a doubtful offset; the next read examines it.
///
/// # Errors
/// The first batch is corrupt.
fn valid_batches(
    log: &LogState,
    span: &SegmentSpan,
    ahead: &ReadAhead,
    bounds: &Bounds,
    purpose: ReadPurpose,
) -> Result<ValidBatches, ReadError> {
    let (found, position) = (&ahead.here, ahead.position);
    let (mut taken, mut next_offset, mut has_empty_batch) = (0, Offset::ZERO, false);
    let mut cached_bytes = 0;
    while let Some(prefix) = found.prefix_at(taken)
        && (next_offset.get()..span.next_segment.get()).contains(&prefix.base_offset)
    {
        let end = taken + prefix.size;
        let fits =
            end <= found.len() && (end <= bounds.max_bytes || (taken == 0 && bounds.is_first));
        let follows_a_gap = taken > 0 && prefix.base_offset > next_offset.get();
        let ends_before_the_next = || match found.prefix_at(end) {
            Some(next) => prefix.last_offset < next.base_offset,
            None => position + end as u64 == span.segment.size(),
        };
        let is_in_doubt =
            follows_a_gap && (prefix.base_offset > log.gaps().end.get() || !ends_before_the_next());
        if !fits || is_in_doubt {
            break;
        }
        let is_verified = found.is_verified(position + taken as u64..position + end as u64);
        let crc = match is_verified && purpose == ReadPurpose::Consumer {
            true => prefix.crc,
            false => found.crc32c(taken + CRC_COVERS_FROM..end),
        };
        // Verify before checking `until`: a corrupt last offset would otherwise stall the reader
        // forever.
        match prefix.verify(crc, log) {
            Ok(()) => {}
            Err(reason) if taken == 0 => return Err(span.corrupt(position, &reason)),
            Err(_) => break,
        }
        if position == 0 && taken == 0 {
            let checked = span.segment.check_first_crc(prefix.crc);
            checked.map_err(|reason| span.corrupt(0, &reason))?;
            span.ranges.mark_identified();
        }
        if prefix.last_offset >= bounds.until.min(span.next_segment).get() {
            break;
        }
        taken = end;
        if is_verified {
            cached_bytes += prefix.size;
        }
        has_empty_batch |= prefix.size == BATCH_HEADER_BYTES;
        next_offset = Offset::new(prefix.last_offset + 1);
    }
    Ok(ValidBatches {
        bytes: taken,
        cached_bytes,
        next_offset,
        has_empty_batch,
    })
}
