//! Reading from the files of segments.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES};

use super::{Bounds, tail_position};
use crate::log::ReadError;
use crate::log::partition::PartitionLog;
use crate::log::resources::Resources;
use crate::log::segments::{Pieces, ReadAhead, Segment};
use crate::runtime::ReadBuffer;

/// What a segment has for a reader.
pub(super) enum Found {
    /// Whole batches, and the offset behind them.
    Batches(Vec<ReadBuffer>, Offset),
    /// The file has nothing from there on, for offsets were left out; the read goes on here.
    Gap(Offset),
    /// Nothing that the reader may have.
    Nothing,
}

/// Where a read of a segment begins and how far it may go.
struct Span {
    segment: Rc<Segment>,
    /// Bytes of the segment that are in its file.
    end: u64,
    /// The offsets that belong into the segment end here.
    next_segment: Offset,
    /// How often the log had been cut back.
    cuts: u64,
}

impl PartitionLog {
    /// The whole batches of one direct read of at most `window` bytes, or of what was read ahead.
    pub(super) async fn read_segment(
        &self,
        bounds: &Bounds,
        window: usize,
    ) -> Result<Found, ReadError> {
        let mut span = self.span_of(bounds.from);
        while let Some(at) = span {
            match self.read_span(&at, bounds, window).await {
                // The segment was replaced before its file was opened. Who replaced it holds what
                // is asked for.
                Err(error) if at.segment.is_retired() => {
                    span = self.span_of(bounds.from);
                    let same = span
                        .as_ref()
                        .is_some_and(|span| Rc::ptr_eq(&span.segment, &at.segment));
                    if same {
                        return Err(error);
                    }
                }
                found => return found,
            }
        }
        Ok(Found::Nothing)
    }

    async fn read_span(
        &self,
        span: &Span,
        bounds: &Bounds,
        window: usize,
    ) -> Result<Found, ReadError> {
        // Who holds something already does not wait for more memory: all could wait for each other.
        let has_room =
            |length: usize| bounds.is_first || self.resources.memory.reads.charge(length).is_ok();
        let mut ahead = match self.read_aheads.take(bounds.from, &span.segment) {
            Some(ahead) => ahead,
            None if !has_room(SEARCH_BYTES) => return Ok(Found::Nothing),
            None => match self.find_batch(span, bounds.from).await? {
                Some(position) => ReadAhead::begin(bounds.from, &span.segment, position),
                None => return Ok(self.behind(span, bounds.from)),
            },
        };
        let position = ahead.position;
        if let Some(offset) = self.in_tail_at(span, position, bounds.from) {
            return Ok(Found::Gap(offset));
        }
        ahead.gather(window).await;
        if ahead.here.len() < HOP_BYTES {
            ahead.forget();
            let length = match bounds.is_first {
                true => self
                    .read_aheads
                    .window(window)
                    .min(self.resources.memory.reads.budget()),
                false => window,
            };
            if !has_room(length) {
                return Ok(Found::Nothing);
            }
            let read = read_exactly(&self.resources, span, position, length).await?;
            ahead.here.push(read);
        }
        let first = first_batch(&ahead.here, span, position, bounds.from)?;
        let size = first.size;
        if bounds.is_first || size <= bounds.max_bytes {
            ahead.gather(size).await;
            if ahead.here.len() < size {
                // A batch larger than the window, or than what was read ahead, comes whole. The part
                // of it is given up first: nobody waits for memory while holding much.
                ahead.forget();
                if !has_room(size) {
                    return Ok(Found::Nothing);
                }
                let read = read_exactly(&self.resources, span, position, size).await?;
                ahead.here.push(read);
            }
            if first.base_offset > bounds.from.get() {
                // Only compacted logs come here, and every read would carry its size around.
                Box::pin(self.check_behind_gap(span, &ahead.here, position, &first)).await?;
            }
        }
        let (bytes, next_offset) = whole_batches(&ahead.here, span, position, bounds);
        if bytes == 0 {
            // The next read begins here.
            self.read_ahead(span, ahead, (bounds.from, 0), window);
            return Ok(Found::Nothing);
        }
        let pieces = ahead.here.split_to(bytes);
        self.read_aheads.note_batch(size);
        self.read_ahead(span, ahead, (next_offset, bytes), window);
        Ok(Found::Batches(pieces, next_offset))
    }

    /// A base offset that was damaged upwards looks like a gap. Only the batch behind it tells. `found` begins with
    /// the batch at `position`.
    async fn check_behind_gap(
        &self,
        span: &Span,
        found: &Pieces,
        position: u64,
        hop: &Hop,
    ) -> Result<(), ReadError> {
        let end = position + hop.size as u64;
        let next = match hop_at(found, hop.size) {
            Some(next) => Some(next.base_offset),
            None if end + HOP_BYTES as u64 <= span.end => {
                let failed = |source| ReadError::Io {
                    path: span.segment.path().to_owned(),
                    source,
                };
                // Without a charge: nobody waits for memory while holding much.
                let file = span.segment.file(&self.resources.storage).await;
                let file = file.map_err(failed)?;
                let header = file.read_at(end, HOP_BYTES).await.map_err(failed)?;
                Hop::read(&header).map(|next| next.base_offset)
            }
            None => self.later_in_tail(span, end, Offset::new(hop.base_offset)),
        };
        match next.is_some_and(|next| next <= hop.last_offset) {
            true => Err(out_of_order(span, position)),
            false => Ok(()),
        }
    }

    /// The base offset of the tail's first batch from `from` on, if that lies at `position` or behind it.
    fn later_in_tail(&self, span: &Span, position: u64, from: Offset) -> Option<i64> {
        let state = self.state();
        let batch = state.tail().batch_from(from)?;
        let (segment, in_segment) = state.tail().place_of(batch)?;
        let is_later = Rc::ptr_eq(segment, &span.segment) && in_segment >= position;
        is_later.then_some(batch.base_offset.get())
    }

    /// Where a reader goes on that found nothing from `from` up to the end of a segment's file.
    fn behind(&self, span: &Span, from: Offset) -> Found {
        let state = self.state();
        let next_segment = state.segment_behind(span.segment.base_offset());
        if span.end == span.segment.size() {
            return next_segment.map_or(Found::Nothing, Found::Gap);
        }
        // The log once ended in a gap, and what came then is in the tail, unless it was written meanwhile.
        let is_as_it_was = self.span_of(from).is_some_and(|now| {
            Rc::ptr_eq(&now.segment, &span.segment) && (now.end, now.cuts) == (span.end, span.cuts)
        });
        if !is_as_it_was {
            return Found::Gap(from);
        }
        let next = state.tail().batch_from(from);
        next.map_or(Found::Nothing, |batch| {
            Found::Gap(batch.follows().max(from))
        })
    }

    /// Where the tail gives the batch at `position`, which is the first behind `from`, if it has that: the log
    /// once ended in the gap between the two, and the file may hold only a part of it.
    fn in_tail_at(&self, span: &Span, position: u64, from: Offset) -> Option<Offset> {
        let state = self.state();
        let batch = state.tail().batch_from(from)?;
        let (segment, in_segment) = state.tail().place_of(batch)?;
        let is_it = Rc::ptr_eq(segment, &span.segment) && in_segment == position;
        is_it.then(|| batch.follows().max(from))
    }

    /// The segment that holds `from`, or the first one behind it, and how much of it lies in its file.
    fn span_of(&self, from: Offset) -> Option<Span> {
        let state = self.state();
        let mut segments = state.segments().range(..=from);
        // A log may begin before its first segment, where those before it held nothing any more.
        let holding = segments
            .next_back()
            .or_else(|| state.segments().iter().next());
        let segment = holding?.1.clone();
        let in_memory =
            state.tail().chunks.iter().find(|chunk| {
                Rc::ptr_eq(&chunk.segment, &segment) && chunk.written_out < chunk.len()
            });
        let end = in_memory.map_or(segment.size(), |chunk| {
            chunk.position + chunk.written_out as u64
        });
        let next_segment = state.segment_behind(segment.base_offset());
        Some(Span {
            segment,
            end,
            next_segment: next_segment.unwrap_or(state.log_end()),
            cuts: state.cuts(),
        })
    }

    /// The position of the batch that holds `offset`: the index names one at or before it, and
    /// from there it is a hop from header to header.
    async fn find_batch(&self, span: &Span, offset: Offset) -> Result<Option<u64>, ReadError> {
        if offset == span.segment.base_offset() {
            return Ok((span.end > 0).then_some(0));
        }
        self.shard_segments.indexes.load(&span.segment).await;
        let before = Offset::new((offset.get() - 1).max(0));
        let [earlier, named] =
            [before, offset].map(|it| span.segment.index.borrow().position_before(it));
        let found = self.hop_to(span, named, offset).await?;
        // The index says that the batch there ends with the offset. The one before it shows who is right.
        match earlier < named && found != Some(named) {
            true => self.hop_to(span, earlier, offset).await,
            false => Ok(found),
        }
    }

    /// A batch whose base offset was damaged downwards is hopped over, and its offsets look like a gap. So where
    /// batches on the way overlap, there is no gap.
    async fn hop_to(
        &self,
        span: &Span,
        mut position: u64,
        offset: Offset,
    ) -> Result<Option<u64>, ReadError> {
        let (mut end, mut misplaced) = (span.segment.base_offset().get(), None);
        while position + BATCH_HEADER_BYTES as u64 <= span.end {
            let buffer = read_exactly(&self.resources, span, position, SEARCH_BYTES).await?;
            let mut at = 0;
            while let Some(header) = buffer.get(at..at + BATCH_HEADER_BYTES) {
                let here = position + at as u64;
                let hop =
                    Hop::read(header).ok_or_else(|| corrupt(span, here, "not a record batch"))?;
                if hop.base_offset < end {
                    misplaced = Some(here);
                }
                if hop.last_offset >= offset.get() {
                    let is_in_place = (end..=offset.get()).contains(&hop.base_offset);
                    return match misplaced {
                        Some(at) if !is_in_place => Err(out_of_order(span, at)),
                        _ => Ok(Some(here)),
                    };
                }
                end = hop.last_offset + 1;
                at += hop.size;
            }
            if at == 0 {
                break;
            }
            position += at as u64;
        }
        misplaced.map_or(Ok(None), |at| Err(out_of_order(span, at)))
    }

    /// The segment, position and base offset of the batch on disk that holds `offset`, or of the first
    /// one behind it.
    pub(crate) async fn place_in_file(
        &self,
        offset: Offset,
    ) -> Result<(Rc<Segment>, u64, Offset), ReadError> {
        let span = self.span_of(offset).expect("the offset is in the log");
        let Some(position) = self.find_batch(&span, offset).await? else {
            return Ok((span.segment.clone(), span.end, offset));
        };
        let header = read_exactly(&self.resources, &span, position, BATCH_HEADER_BYTES).await?;
        let base = header.first_chunk().map(|base| i64::from_be_bytes(*base));
        let base = base.and_then(Offset::from_sentinel);
        let base = base.ok_or_else(|| corrupt(&span, position, "not a record batch"))?;
        Ok((span.segment, position, base))
    }

    /// Remembers where this reader goes on, and reads that already if there is something to read
    /// and memory for it.
    fn read_ahead(
        &self,
        span: &Span,
        mut ahead: ReadAhead,
        (offset, taken): (Offset, usize),
        window: usize,
    ) {
        {
            let state = self.state();
            // What was read before a cut may not be in the log any more.
            let was_cut = state.cuts() != span.cuts;
            let is_at_end = ahead.position + taken as u64 >= span.end;
            if is_at_end || was_cut || tail_position(&state, offset).is_some() {
                return;
            }
        }
        let window = self.read_aheads.window(window);
        ahead.advance(
            &self.resources,
            &span.segment,
            (offset, taken),
            span.end,
            window,
        );
        self.read_aheads.put(ahead);
    }
}

/// Reads `length` bytes, fewer at the end of what the segment's file holds.
async fn read_exactly(
    resources: &Resources,
    span: &Span,
    position: u64,
    length: usize,
) -> Result<ReadBuffer, ReadError> {
    let left = usize::try_from(span.end.saturating_sub(position)).unwrap_or(usize::MAX);
    let failed = |source| ReadError::Io {
        path: span.segment.path().to_owned(),
        source,
    };
    let length = length.min(left);
    let budget = resources.memory.reads.budget();
    if length > budget {
        // A batch's length is outside its checksum: it may be damaged.
        let reason = format!(
            "a batch of {length} bytes does not fit the shard's memory of {budget} bytes \
             (shard.memory.bytes)"
        );
        return Err(corrupt(span, position, &reason));
    }
    let charge = resources.memory.charge_read(length).await;
    let file = span
        .segment
        .file(&resources.storage)
        .await
        .map_err(failed)?;
    let buffer = file.read_at(position, length).await.map_err(failed)?;
    Ok(buffer.with_charge(charge))
}

/// Bytes read at a time while a batch is looked for.
const SEARCH_BYTES: usize = 16 << 10;

/// Bytes of a batch header up to and with the last offset delta.
const HOP_BYTES: usize = 27;

/// The part of a batch header that hopping needs.
struct Hop {
    size: usize,
    base_offset: i64,
    last_offset: i64,
}

impl Hop {
    /// `None` when these are not the first bytes of a batch.
    fn read(header: &[u8]) -> Option<Hop> {
        let i32_at = |at: usize| Some(i32::from_be_bytes(header.get(at..at + 4)?.try_into().ok()?));
        let base_offset = i64::from_be_bytes(header.get(..8)?.try_into().ok()?);
        let length = usize::try_from(i32_at(8)?).ok()?;
        let delta = i32_at(23)?;
        // The offset behind the batch must exist.
        let next_offset = base_offset.checked_add(i64::from(delta) + 1)?;
        let sane = header.get(16) == Some(&2)
            && base_offset >= 0
            && delta >= 0
            && length + BATCH_PREFIX_BYTES >= BATCH_HEADER_BYTES;
        sane.then(|| Hop {
            size: BATCH_PREFIX_BYTES + length,
            base_offset,
            last_offset: next_offset - 1,
        })
    }
}

fn corrupt(span: &Span, position: u64, reason: &str) -> ReadError {
    ReadError::Corrupt {
        path: span.segment.path().to_owned(),
        position,
        reason: reason.to_owned(),
    }
}

fn out_of_order(span: &Span, position: u64) -> ReadError {
    corrupt(
        span,
        position,
        "the offsets of a batch overlap those of its neighbour",
    )
}

/// The batch at `position`, which holds `from` or is the first behind it.
fn first_batch(found: &Pieces, span: &Span, position: u64, from: Offset) -> Result<Hop, ReadError> {
    let hop = hop_at(found, 0).ok_or_else(|| corrupt(span, position, "not a record batch"))?;
    if position + hop.size as u64 > span.end {
        return Err(corrupt(
            span,
            position,
            "a batch runs beyond the end of the segment",
        ));
    }
    // The batch's checksum does not cover its offset.
    let belongs = span.segment.base_offset().get()..span.next_segment.get();
    if !belongs.contains(&hop.base_offset) {
        return Err(corrupt(
            span,
            position,
            &format!(
                "a batch of offset {} in the segment of {} up to, but not including, {}",
                hop.base_offset, belongs.start, belongs.end
            ),
        ));
    }
    if hop.last_offset < from.get() {
        let reason = format!(
            "a batch that ends at offset {} where {from} was to come",
            hop.last_offset
        );
        return Err(corrupt(span, position, &reason));
    }
    if hop.last_offset >= belongs.end {
        return Err(out_of_order(span, position));
    }
    Ok(hop)
}

fn hop_at(found: &Pieces, at: usize) -> Option<Hop> {
    Hop::read(&found.array_at::<HOP_BYTES>(at)?)
}

/// How many of the bytes found are whole batches within the bounds, and the offset behind them. It
/// ends before a batch whose offset may be wrong: who goes on finds out. They begin at `position`.
fn whole_batches(found: &Pieces, span: &Span, position: u64, bounds: &Bounds) -> (usize, Offset) {
    let (mut taken, mut next_offset) = (0, Offset::ZERO);
    while let Some(hop) = hop_at(found, taken)
        && (next_offset.get()..span.next_segment.get()).contains(&hop.base_offset)
    {
        let end = taken + hop.size;
        let fits =
            end <= found.len() && (end <= bounds.max_bytes || (taken == 0 && bounds.is_first));
        let follows_a_gap = taken > 0 && hop.base_offset > next_offset.get();
        let ends_before_the_next = || match hop_at(found, end) {
            Some(next) => hop.last_offset < next.base_offset,
            None => position + end as u64 == span.segment.size(),
        };
        let is_in_doubt = follows_a_gap && !ends_before_the_next();
        if !fits || is_in_doubt || hop.last_offset >= bounds.until.min(span.next_segment).get() {
            break;
        }
        taken = end;
        next_offset = Offset::new(hop.last_offset + 1);
    }
    (taken, next_offset)
}
