//! The state changes of rolling a new segment.

use std::rc::Rc;

use corelog_protocol::{Offset, PartitionIndex};
use corelog_runtime::BLOCK;

use super::LogState;
use crate::segments::Segment;

/// A segment is closed early by up to `segment.bytes` divided by this, unless it is small.
const STAGGER_DIVISOR: u64 = 8;
const SMALL_SEGMENT_BYTES: u64 = 1 << 20;

impl LogState {
    /// Keeps a topic's partitions from rolling together. All replicas of one get the same rank.
    pub(crate) fn stagger_rolls(mut self, partition: PartitionIndex) -> Self {
        // Multiples of the golden ratio spread evenly.
        self.roll_rank = partition.get().cast_unsigned().wrapping_mul(0x9E37_79B9);
        self
    }

    /// A segment is closed before it grows beyond this, and no space is preallocated there.
    pub(crate) fn roll_bytes(&self) -> u64 {
        let limit = self.segment_limit();
        if limit <= SMALL_SEGMENT_BYTES {
            return limit;
        }
        let early = (limit / STAGGER_DIVISOR * u64::from(self.roll_rank)) >> u32::BITS;
        limit.min((limit - early).next_multiple_of(BLOCK as u64))
    }

    /// Whether the active segment is older than `segment.ms`. `now_ms` is wall-clock time.
    #[inline]
    pub(crate) fn active_is_too_old(&self, now_ms: i64) -> bool {
        let (active, config) = (self.active(), &self.config);
        let largest = || active.largest_age(config.segment_age, config.segment_jitter);
        active.created_at_ms().is_some_and(|begun| {
            let age = now_ms.saturating_sub(begun).max(0);
            age >= self.roll_limits.min_age_ms && age as u128 >= largest().as_millis()
        })
    }

    /// The segment that would follow the active one now; it does not exist yet.
    pub(crate) fn next_segment(&self) -> Rc<Segment> {
        self.successor_at(self.log_end())
    }

    pub(crate) fn successor_at(&self, base: Offset) -> Rc<Segment> {
        let interval = self.config.index_interval_bytes;
        Rc::new(self.active().next_segment(base, interval))
    }

    /// Closes the active segment and makes `next` the active one.
    pub(crate) fn roll(&mut self, next: &Rc<Segment>) {
        let active = Rc::clone(self.active());
        active.seal();
        self.tail.close_segment();
        self.segments.insert(next.base_offset(), Rc::clone(next));
        self.activate_last_segment();
        self.unfinished.push(active);
        self.begun(next);
    }

    /// Replaces the empty active segment by `next`, whose base offset becomes the log end offset.
    /// No write may be in flight.
    pub(crate) fn skip_to(&mut self, next: &Rc<Segment>) {
        let base = next.base_offset();
        assert!(
            base >= self.log_end() || self.segments.len() == 1,
            "only a log without segments skips backwards"
        );
        assert_eq!(self.active().size(), 0, "a segment with batches stays");
        // After the skip, an empty epoch would look like the epoch of the last batch.
        self.truncate_epochs_from(self.log_end());
        self.segments.pop_last();
        self.gaps.allow_anywhere(base);
        self.segments.insert(base, Rc::clone(next));
        self.activate_last_segment();
        self.positions.reset_end(self.tail.end(), base, next);
        self.include_in_checkpoint();
    }

    /// Marks `next` as in use, in case an earlier allocation for it failed.
    pub(crate) fn begun(&mut self, next: &Segment) {
        self.unused_segment
            .take_if(|it| it.base_offset() == next.base_offset());
    }

    /// Records a segment whose file may exist although it is not part of the log.
    pub(crate) fn set_unused_segment(&mut self, next: &Rc<Segment>) {
        self.unused_segment = Some(Rc::clone(next));
    }

    /// Takes the unused segment, unless `next` has the same base offset.
    pub(crate) fn take_unused_segment(&mut self, next: &Segment) -> Option<Rc<Segment>> {
        self.unused_segment
            .take_if(|it| it.base_offset() != next.base_offset())
    }

    pub(crate) fn has_unused_segment(&self) -> bool {
        self.unused_segment.is_some()
    }

    /// Whether a closed segment waits for a checkpoint.
    pub(crate) fn has_unfinished_segments(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// Takes the untrimmed closed segments below `base`, which are now fully written out.
    pub(crate) fn take_finished(&mut self, base: Offset) -> Vec<Rc<Segment>> {
        let closed = std::mem::take(&mut self.unfinished).into_iter();
        let (finished, others) = closed.partition(|segment| segment.base_offset() < base);
        self.unfinished = others;
        finished
    }
}
