//! A log's progress through the journal: appended, grouped, written, fsynced.
//!
//! Each stage has a position that only advances and never overtakes the previous stage. The
//! exception is truncation, which runs with no write in flight.

use std::rc::Rc;

use corelog_protocol::{Durability, Offset};

use super::copies::Copies;
use crate::partition::TailHint;
use crate::resources::RingPin;
use crate::segments::Segment;

/// A log's state as recorded by the journal up to one group.
#[derive(Clone)]
#[repr(C)]
pub(crate) struct JournalPosition {
    /// Where the tail has `cursor`.
    pub(crate) hint: TailHint,
    /// The active segment at this position.
    pub(super) segment: Rc<Segment>,
    pub(super) log_start: Offset,
    /// The journal holds the bytes below `cursor` and the offsets below `end_offset`.
    pub(super) cursor: u64,
    pub(super) end_offset: Offset,
    /// That group's sequence.
    pub(super) group: u64,
}

impl JournalPosition {
    #[inline]
    pub(crate) fn group(&self) -> u64 {
        self.group
    }

    #[inline]
    pub(crate) fn cursor(&self) -> u64 {
        self.cursor
    }

    #[inline]
    pub(crate) fn end_offset(&self) -> Offset {
        self.end_offset
    }

    #[inline]
    pub(crate) fn segment(&self) -> &Rc<Segment> {
        &self.segment
    }

    #[inline]
    pub(crate) fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Advances past batches that were added to a group.
    #[inline]
    pub(crate) fn take_up_to(&mut self, cursor: u64, end_offset: Offset) {
        (self.cursor, self.end_offset) = (cursor, end_offset);
    }

    /// Like `clone_from`, but leaves the reference count of an unchanged segment alone.
    #[inline]
    fn move_to(&mut self, to: &JournalPosition) {
        let JournalPosition {
            hint,
            segment,
            log_start,
            cursor,
            end_offset,
            group,
        } = to;
        (self.hint, self.log_start, self.group) = (*hint, *log_start, *group);
        self.take_up_to(*cursor, *end_offset);
        if !Rc::ptr_eq(&self.segment, segment) {
            self.roll_to(segment);
        }
    }

    /// Records a roll to `next`. Returns the closed segment.
    #[inline]
    pub(crate) fn roll_to(&mut self, next: &Rc<Segment>) -> Rc<Segment> {
        std::mem::replace(&mut self.segment, Rc::clone(next))
    }

    /// Records a new log start offset.
    #[inline]
    pub(crate) fn start_at(&mut self, log_start: Offset) {
        self.log_start = log_start;
    }

    /// Sets the sequence of the group that reaches this position.
    #[inline]
    pub(crate) fn end_with(&mut self, group: u64) {
        self.group = group;
    }
}

/// What the replica reads comes first, to share a cache line with the high watermark.
#[repr(C)]
pub(super) struct LogPositions {
    log_end: Offset,
    flushed_end: Offset,
    log_start: Offset,
    /// Set while `flush.messages` records lack an fsync. Acknowledgements stop at this batch boundary.
    pub(super) durable_limit: Option<Offset>,
    journaled: JournalPosition,
    /// Becomes `log_start`, and visible to readers, once its journal entry is fsynced.
    requested_log_start: Offset,
    pub(super) copies: Copies,
    written: JournalPosition,
}

impl LogPositions {
    /// The positions of a log that is entirely in its segments.
    pub(super) fn new(all: JournalPosition) -> LogPositions {
        LogPositions {
            log_end: all.end_offset,
            flushed_end: all.end_offset,
            durable_limit: None,
            requested_log_start: all.log_start,
            log_start: all.log_start,
            journaled: all.clone(),
            written: all,
            copies: Copies::default(),
        }
    }

    #[inline]
    pub(super) fn log_end(&self) -> Offset {
        self.log_end
    }

    #[inline]
    pub(super) fn log_start(&self) -> Offset {
        self.log_start
    }

    #[inline]
    pub(super) fn requested_log_start(&self) -> Offset {
        self.requested_log_start
    }

    #[inline]
    pub(super) fn journaled(&self) -> &JournalPosition {
        &self.journaled
    }

    #[inline]
    pub(super) fn written(&self) -> &JournalPosition {
        &self.written
    }

    /// All offsets below have reached `level`.
    #[inline]
    pub(super) fn end_at(&self, level: Durability) -> Offset {
        match level {
            Durability::Memory => self.log_end,
            Durability::Written => self.written.end_offset.max(self.copies.recoverable_end()),
            Durability::Sync => self.flushed_end,
        }
    }

    pub(super) fn append_to(&mut self, log_end: Offset) {
        assert!(log_end > self.log_end, "an append has records");
        self.log_end = log_end;
    }

    pub(super) fn request_log_start(&mut self, log_start: Offset) {
        self.requested_log_start = self.requested_log_start.max(log_start);
    }

    #[inline]
    pub(super) fn take_into_group(&mut self, to: JournalPosition) -> Option<RingPin> {
        assert_follows(&self.journaled, &to);
        assert!(to.end_offset <= self.log_end, "a group takes what there is");
        // A roll has a copy if the first bytes after it have one.
        let rolls = !Rc::ptr_eq(&self.journaled.segment, &to.segment)
            && to.end_offset == to.segment.base_offset();
        let taken = self.journaled.cursor..to.cursor;
        self.journaled = to;
        self.copies.take(self.journaled.group, taken, rolls)
    }

    pub(super) fn write_group(&mut self, to: &JournalPosition) {
        assert_follows(&self.written, to);
        assert!(
            to.group <= self.journaled.group,
            "a group is formed before it is written"
        );
        self.written.move_to(to);
        self.copies.advance(to.group);
    }

    /// Makes all positions those after `group`. No group may have entries of the log.
    pub(super) fn follow_group(&mut self, group: u64) {
        for mark in [&mut self.journaled, &mut self.written] {
            mark.group = mark.group.max(group);
        }
    }

    /// Advances the fsynced position. Returns whether the log start offset advanced.
    pub(super) fn flush_group(&mut self, to: &JournalPosition) -> bool {
        assert!(
            self.flushed_end <= to.end_offset && to.group <= self.written.group,
            "flushes follow the writes of groups"
        );
        let starts_later = to.log_start > self.log_start;
        self.flushed_end = to.end_offset;
        self.log_start = self.log_start.max(to.log_start);
        starts_later
    }

    /// Moves all positions to a new log end. No write may be in flight.
    pub(super) fn reset_end(&mut self, cursor: u64, end_offset: Offset, segment: &Rc<Segment>) {
        for mark in [&mut self.journaled, &mut self.written] {
            mark.cursor = cursor;
            mark.end_offset = end_offset;
            mark.segment = Rc::clone(segment);
        }
        self.copies = Copies::default();
        self.log_end = end_offset;
        self.flushed_end = end_offset;
        self.durable_limit = None;
    }

    /// Moves all positions to a new log start offset. No write may be in flight.
    pub(super) fn reset_start(&mut self, log_start: Offset) {
        self.journaled.log_start = log_start;
        self.written.log_start = log_start;
        self.requested_log_start = log_start;
        self.log_start = log_start;
    }
}

#[inline]
fn assert_follows(before: &JournalPosition, after: &JournalPosition) {
    let grows = before.group < after.group
        && before.cursor <= after.cursor
        && before.end_offset <= after.end_offset
        && before.log_start <= after.log_start;
    assert!(grows, "the marks of a log follow the order of the groups");
}
