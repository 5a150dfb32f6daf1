//! A log's segment list.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Offset;

use super::LogState;
use crate::canary::{Canary, is_planted};
use crate::partition::Gaps;
use crate::segments::Segment;

impl LogState {
    /// By base offset; the last one is active.
    #[inline]
    pub(crate) fn segments(&self) -> &BTreeMap<Offset, Rc<Segment>> {
        &self.segments
    }

    /// Where offset gaps are allowed.
    #[inline]
    pub(crate) fn gaps(&self) -> Gaps {
        self.gaps
    }

    /// The segment that takes appends.
    #[inline]
    pub(crate) fn active(&self) -> &Rc<Segment> {
        debug_assert!(Rc::ptr_eq(&self.active, self.last_segment()));
        &self.active
    }

    /// Must follow each change of the last segment.
    pub(super) fn activate_last_segment(&mut self) {
        self.active = Rc::clone(self.last_segment());
    }

    fn last_segment(&self) -> &Rc<Segment> {
        let last = self.segments.last_key_value();
        last.expect("a log has a segment").1
    }

    /// The base offset of the segment after the one at `base`.
    #[inline]
    pub(crate) fn next_segment_base(&self, base: Offset) -> Option<Offset> {
        let after = (Excluded(base), Unbounded);
        self.segments.range(after).next().map(|(next, _)| *next)
    }

    /// Whether a closed segment is entirely below the log start offset.
    pub(crate) fn has_segments_below_start(&self) -> bool {
        let second = self.segments.keys().nth(1);
        second.is_some_and(|base| *base <= self.log_start())
    }

    /// Removes the oldest segment if it is below the log start offset and recovery does not need
    /// it.
    pub(crate) fn take_segment_below_start(&mut self) -> Option<Rc<Segment>> {
        let mut oldest = self.segments.keys().copied();
        let (base, next) = (oldest.next()?, oldest.next()?);
        let is_needed = next > self.log_start() || base >= self.checkpointed.segment_base;
        if is_needed {
            return None;
        }
        self.transactions.drop_txn_index(base);
        self.tail.evict_segments_below(next);
        self.segments.remove(&base)
    }

    /// Whether these segments are still in the log, adjacent and closed.
    pub(crate) fn still_has(&self, these: &[Rc<Segment>]) -> bool {
        let (first, last) = (&these[0], &these[these.len() - 1]);
        let range = (Included(first.base_offset()), Included(last.base_offset()));
        let found: Vec<_> = self.segments.range(range).map(|(_, it)| it).collect();
        let same =
            found.len() == these.len() && found.iter().zip(these).all(|(a, b)| Rc::ptr_eq(a, b));
        same && !self.deleted && these.iter().all(|segment| segment.is_sealed())
    }

    /// Replaces adjacent closed segments by one, and drops their transaction indexes. The aborted
    /// records that those refer to must be gone from the log.
    pub(crate) fn replace_segments(&mut self, these: &[Rc<Segment>], by: &Rc<Segment>) {
        assert!(by.is_sealed(), "a cleaned segment is closed");
        for segment in these {
            segment.forbid_reopening();
            self.segments.remove(&segment.base_offset());
            if !is_planted(Canary::StaleTxnIndexKept) {
                self.transactions.drop_txn_index(segment.base_offset());
            }
        }
        let end = self.insert_replacement(by);
        self.allow_gaps_below(end);
    }

    /// Replaces a closed segment by its repaired copy, which keeps the transaction index.
    pub(crate) fn replace_repaired(&mut self, by: &Rc<Segment>) {
        self.segments[&by.base_offset()].forbid_reopening();
        self.insert_replacement(by);
    }

    /// Adds a closed segment whose base offset lies in a gap between segments.
    pub(crate) fn insert_into_gap(&mut self, segment: &Rc<Segment>) {
        let end = self.insert_replacement(segment);
        self.gaps.allow_anywhere(end);
    }

    /// Allows offset gaps within segments, below `end`.
    pub(crate) fn allow_gaps_below(&mut self, end: Offset) {
        self.gaps.allow_within_segments(end);
        self.include_in_checkpoint();
    }

    /// Returns where the segment ends.
    fn insert_replacement(&mut self, by: &Rc<Segment>) -> Offset {
        self.segments.insert(by.base_offset(), Rc::clone(by));
        // Drop the cached batches, which may include aborted records that no index covers now.
        let end = self.next_segment_base(by.base_offset());
        let end = end.expect("the active segment follows a closed one");
        self.include_in_checkpoint();
        self.tail.evict_segments_below(end);
        self.tail
            .forget_batches_while(|batch| batch.base_offset < end);
        end
    }

    /// Prevents any of the log's segment files from being opened or created.
    pub(crate) fn forbid_reopening(&self) {
        for segment in self.segments().values() {
            segment.forbid_reopening();
        }
    }

    /// Whether `path` is one of the log's segments and its file is closed.
    pub(crate) fn has_closed(&self, path: &Path) -> bool {
        let mut segments = self.segments().values();
        segments.any(|segment| segment.path() == path && !segment.is_open())
    }
}
