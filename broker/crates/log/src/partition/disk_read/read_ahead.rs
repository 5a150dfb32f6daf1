//! Read-ahead for sequential consumers.
//!
//! Reads go to the shard's cache, where all readers of a segment find them. They are contiguous,
//! equally sized and independent of batch boundaries. The depth grows as a consumer keeps reading
//! sequentially, to keep the disk busy, unless the reader yields to commits.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use corelog_protocol::Offset;
use corelog_runtime::BLOCK;

use super::buffer_chain::BufferChain;
use super::loading::{Part, Urgency};
use super::span::SegmentSpan;
use crate::ReadError;
use crate::partition::{Bounds, CATCH_UP_FACTOR, read_ahead_step};
use crate::resources::{ReadAheadBudget, ReadAheadShare, Resources};
use crate::segments::{RangeClaim, Segment, SegmentRange};

/// The number of reader positions tracked per partition.
const READERS: usize = 8;
/// The most reads in flight per reader beyond its window, enough for the disk to work in parallel.
const STEPS: usize = 16;
/// The same beside commits, for a reader that does not yield to them.
const STEPS_BESIDE_APPENDS: usize = 3;
/// Within this many bytes of the log end, a consumer or follower has only just missed the tail. It
/// must not queue behind readers of old records.
const NEAR_THE_END: u64 = 8 << 20;

/// Where the log of a reader ends.
#[derive(Clone, Copy)]
pub(crate) struct LogEnd {
    pub(crate) offset: Offset,
    /// Whether the reader's segment is the last one.
    pub(crate) is_in_segment: bool,
}

/// What the read in progress still asks for.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    /// Its fetch permit covers these, so they need no share of the budget.
    pub(crate) bytes: usize,
    /// It takes this much at a time.
    pub(crate) window: usize,
    /// Nothing is read ahead from this position of the segment on.
    pub(crate) end: u64,
}

/// One reader's position, and the ranges that it is about to take.
pub(crate) struct ReadAhead {
    offset: Offset,
    /// The segment that `position` refers to. It may have been replaced since.
    segment: Weak<Segment>,
    pub(crate) position: u64,
    /// The end offset of the batch before `position`.
    pub(crate) follows: Offset,
    /// The size of the batch at `position`, or 0 if it is unknown.
    pub(crate) next_batch_bytes: usize,
    /// What the read in progress has gathered from `position` on. Empty between reads.
    pub(crate) here: BufferChain,
    /// By the ends of their ranges.
    claims: BTreeMap<u64, RangeClaim>,
    urgency: Urgency,
    /// How far to read beyond the demand. Grows with sequential reads.
    wanted: usize,
    /// The reader's offset and the log end offset when read-ahead began.
    began: Option<(Offset, Offset)>,
}

impl ReadAhead {
    /// A reader that begins at `position`.
    pub(crate) fn begin(
        offset: Offset,
        segment: &Rc<Segment>,
        position: u64,
        follows: Offset,
    ) -> ReadAhead {
        ReadAhead {
            offset,
            segment: Rc::downgrade(segment),
            position,
            follows,
            next_batch_bytes: 0,
            here: BufferChain::default(),
            claims: BTreeMap::new(),
            urgency: Urgency::Ahead,
            wanted: 0,
            began: None,
        }
    }

    /// Takes cached ranges, and waits for those in flight, until `length` bytes are here. Stops
    /// early at one that is missing or has failed.
    pub(crate) async fn gather(&mut self, span: &SegmentSpan, length: usize) {
        while self.here.len() < length
            && self.gathered_end() < span.end
            && let Ok(range) = span.ranges.at(self.gathered_end())
        {
            if !self.take(span, &range).await {
                return;
            }
        }
    }

    /// Like [`ReadAhead::gather`], but reads what is missing. Returns false if there is no memory.
    pub(crate) async fn fill(
        &mut self,
        resources: &Rc<Resources>,
        span: &SegmentSpan,
        length: usize,
        bounds: &Bounds,
    ) -> Result<bool, ReadError> {
        let end = span.end.min(self.position + length as u64);
        while self.gathered_end() < end {
            // So as not to wait while holding memory.
            self.here = BufferChain::default();
            let loaded = span.load(resources, self.position..end, bounds, |it| {
                self.claim(span, it)
            });
            let Some(ranges) = loaded.await else {
                return Ok(false);
            };
            for range in ranges {
                if !self.take(span, &range).await {
                    match range.take_error() {
                        Some(error) => return Err(error),
                        None => break,
                    }
                }
            }
        }
        Ok(true)
    }

    fn gathered_end(&self) -> u64 {
        self.position + self.here.len() as u64
    }

    /// Appends the range that continues what is here. Returns false if its read fails.
    async fn take(&mut self, span: &SegmentSpan, range: &Rc<SegmentRange>) -> bool {
        self.claim(span, range);
        span.seen.borrow_mut().push(Rc::downgrade(range));
        range.wait_for_read().await;
        self.here.push_range(range, self.gathered_end()..span.end)
    }

    fn claim(&mut self, span: &SegmentSpan, range: &Rc<SegmentRange>) {
        let earlier = self
            .claims
            .insert(range.bytes.end, range.claim(span.keeps_ranges));
        // It must not wait behind the throttled reader that has started this read.
        if earlier.is_none_or(|it| it.bytes() == 0) && self.urgency != Urgency::Throttled {
            range.admit();
        }
    }

    /// Whether the scheduler may delay a reader that has `left` bytes of the segment to go. Readers
    /// share one class, so with many readers none might catch up: those that do not outrun their
    /// log's appends by [`CATCH_UP_FACTOR`] are exempt.
    fn may_be_throttled(&mut self, log_end: LogEnd, left: u64) -> bool {
        let (first_offset, first_log_end) =
            *self.began.get_or_insert((self.offset, log_end.offset));
        let read = self.offset.get() - first_offset.get();
        let appended = log_end.offset.get() - first_log_end.get();
        let is_near_the_end = log_end.is_in_segment && left <= NEAR_THE_END;
        !is_near_the_end && read / i64::from(CATCH_UP_FACTOR) >= appended
    }

    /// Advances by `taken` bytes to `offset`.
    pub(crate) fn advance(&mut self, offset: Offset, taken: usize) {
        self.offset = offset;
        if taken > 0 {
            self.position += taken as u64;
            self.follows = offset;
            self.claims.retain(|end, _| *end > self.position);
        }
    }

    /// Starts the reads of a demand for several windows side by side, unless they are under way or
    /// might be throttled.
    pub(crate) fn start(&mut self, resources: &Rc<Resources>, span: &SegmentSpan, demand: Demand) {
        let Demand { bytes, window, end } = demand;
        if bytes > window && !resources.disk.has_commits() && !self.has_ahead(span, window) {
            let step = read_ahead_step(window);
            self.urgency = Urgency::Ahead;
            self.request(
                resources,
                span,
                (bytes.min(window + STEPS * step), end),
                step,
            );
        }
    }

    /// Starts reads for the demand, and beyond it as the budget allows. That depth starts at one
    /// window and doubles with each call.
    pub(crate) fn refill(
        &mut self,
        resources: &Rc<Resources>,
        span: &SegmentSpan,
        demand: Demand,
        log_end: LogEnd,
    ) {
        let Demand { bytes, window, end } = demand;
        // The read ends before a batch that does not fit.
        let bytes = if self.next_batch_bytes > bytes {
            0
        } else {
            bytes
        };
        let budget = &resources.read_ahead_budget;
        let is_limited = resources.disk.has_commits();
        let left = end.saturating_sub(self.position);
        let is_throttled = self.may_be_throttled(log_end, left) && is_limited;
        let (step, steps) = match (is_throttled, is_limited) {
            (true, _) => (resources.disk.step(read_ahead_step(window)), 0),
            (false, true) => (read_ahead_step(window), STEPS_BESIDE_APPENDS),
            (false, false) => (read_ahead_step(window), STEPS),
        };
        let deepest = window + steps * step;
        self.wanted = (2 * self.wanted).clamp(window, deepest);
        let beyond = self.wanted.min(budget.allowance(window));
        let target = bytes.saturating_add(beyond).min(deepest);
        self.urgency = match is_throttled {
            true => Urgency::Throttled,
            false => Urgency::Ahead,
        };
        // Refill in batches rather than after every window, to submit I/O less often.
        if !self.has_ahead(span, window.max(target - target / 8)) {
            self.request(resources, span, (target, end), step);
        }
        // A few leftover bytes claim their whole range.
        if bytes == 0
            && self.claims.len() == 1
            && beyond == 0
            && self.claimed_bytes() > budget.free()
        {
            self.claims.clear();
        }
    }

    /// Whether the next `length` bytes are claimed, and are cached or being read.
    fn has_ahead(&self, span: &SegmentSpan, length: usize) -> bool {
        let mut at = self.position;
        while at < self.position + length as u64 {
            match span.ranges.at(at) {
                Ok(range) if self.claims.contains_key(&range.bytes.end) => at = range.bytes.end,
                _ => return false,
            }
        }
        true
    }

    fn claimed_bytes(&self) -> usize {
        self.claims.values().map(RangeClaim::bytes).sum()
    }

    /// Claims the next `target` bytes, and starts reads of `step` bytes for the missing ones, as far
    /// as the position `end` and the memory allow.
    fn request(
        &mut self,
        resources: &Rc<Resources>,
        span: &SegmentSpan,
        (target, end): (usize, u64),
        step: usize,
    ) {
        let (mut at, until) = (self.position, end.min(self.position + target as u64));
        while at < until {
            let range = match span.part_at(at..until.min(at + step as u64)) {
                Part::Cached(range) => Some(range),
                Part::Missing(bytes)
                    if bytes.end >= until && bytes.end - self.position <= BLOCK as u64 =>
                {
                    None
                }
                Part::Missing(bytes) => span.try_load(resources, bytes, self.urgency),
            };
            let Some(range) = range else { return };
            self.claim(span, &range);
            at = range.bytes.end;
        }
    }
}

/// A log's read-ahead state.
#[derive(Default)]
pub(crate) struct ReadAheads {
    /// Newest last.
    places: RefCell<VecDeque<(ReadAhead, ReadAheadShare)>>,
}

impl ReadAheads {
    pub(crate) fn take(&self, offset: Offset, segment: &Rc<Segment>) -> Option<ReadAhead> {
        let mut aheads = self.places.borrow_mut();
        let index = aheads
            .iter()
            .position(|(ahead, _)| ahead.offset == offset)?;
        let (ahead, _) = aheads.remove(index)?;
        std::ptr::eq(ahead.segment.as_ptr(), Rc::as_ptr(segment)).then_some(ahead)
    }

    pub(crate) fn put(&self, mut ahead: ReadAhead, budget: &Rc<ReadAheadBudget>) {
        ahead.here = BufferChain::default();
        let mut aheads = self.places.borrow_mut();
        if aheads.len() == READERS {
            aheads.pop_front();
        }
        let share = budget.take(ahead.claimed_bytes());
        aheads.push_back((ahead, share));
    }

    pub(crate) fn drop_expired(&self) {
        self.places
            .borrow_mut()
            .retain(|(_, share)| !share.is_expired());
    }

    /// Discards all reader positions and their claims.
    pub(crate) fn clear(&self) {
        self.places.borrow_mut().clear();
    }
}
