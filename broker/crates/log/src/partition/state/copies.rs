//! Tracks which of a log's appends were copied to the page cache ring: a file that keeps them
//! through a process crash until the journal has them.
//!
//! Each copy names the first journal write (group) that can include its bytes, and the log's next
//! group includes all that was copied. So a copy is redundant exactly if the log's checkpoint has
//! applied that group, which keeps recovery from replaying what was truncated since.

use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::Offset;

use super::LogState;
use crate::canary::{Canary, is_planted};
use crate::resources::RingPin;

/// The cursor and the offsets are 0 before the first copy.
#[derive(Default)]
pub(super) struct Copies {
    /// The cursor and the offset after the last copy, whose write may not have ended.
    end: (u64, Offset),
    /// The offset after the last copy that is written.
    written_end: Offset,
    /// Set while there are copies that no group has taken.
    pin: Option<RingPin>,
    /// The last group with a roll or bytes that have no copy. Recovery reaches later copies
    /// only through it.
    needed_group: u64,
    /// Recovery finds all offsets below this after a process crash.
    recoverable_end: Offset,
}

impl Copies {
    pub(super) fn recoverable_end(&self) -> Offset {
        self.recoverable_end
    }

    #[inline]
    fn cursor(&self) -> u64 {
        self.end.0
    }

    /// Records that `group` took these cursors. Returns the pin of their copies.
    #[inline]
    pub(super) fn take(&mut self, group: u64, taken: Range<u64>, rolls: bool) -> Option<RingPin> {
        assert!(self.cursor() <= taken.end, "a group takes all copies");
        if rolls || taken.end > taken.start.max(self.cursor()) {
            self.needed_group = group;
        }
        self.pin.take()
    }

    /// Advances the recoverable end, given the log's last `written` group.
    #[inline]
    pub(super) fn advance(&mut self, written: u64) {
        if written >= self.needed_group || is_planted(Canary::CopyAcknowledgedEarly) {
            self.recoverable_end = self.written_end;
        }
    }
}

impl LogState {
    /// Sets whether the log is in the ring's queue. Returns whether it was.
    #[inline]
    pub(crate) fn set_awaits_copy(&mut self, awaits_copy: bool) -> bool {
        std::mem::replace(&mut self.awaits_copy, awaits_copy)
    }

    /// The cursors of the bytes that are neither in the ring nor in a group.
    #[inline]
    pub(crate) fn uncopied(&self) -> Range<u64> {
        let copied = self.positions.copies.cursor();
        copied.max(self.journaled().cursor)..self.tail.end()
    }

    /// The bytes that are in the ring and in no group.
    #[inline]
    pub(crate) fn copied_bytes(&self) -> u64 {
        self.uncopied().start - self.journaled().cursor
    }

    #[inline]
    pub(crate) fn has_unjournaled_roll(&self) -> bool {
        !Rc::ptr_eq(&self.journaled().segment, self.active())
    }

    /// Whether exactly one roll is in no group, and all bytes before it are in a group or the ring.
    pub(crate) fn may_copy_roll(&self) -> bool {
        let (uncopied, previous) = (self.uncopied(), self.segments.values().nth_back(1));
        previous.is_some_and(|it| Rc::ptr_eq(it, &self.journaled().segment))
            && uncopied.end - uncopied.start <= self.active().size()
    }

    /// Records that the rest of the log is in the copy of `pin`, which may reach the ring at any time
    /// from now on.
    #[inline]
    pub(crate) fn mark_copied(&mut self, pin: impl FnOnce() -> RingPin) {
        let end = self.log_end();
        let copies = &mut self.positions.copies;
        copies.end = (self.tail.end(), end);
        copies.pin.get_or_insert_with(pin);
    }

    /// Records that the last copy is written. That changes nothing if the log was truncated meanwhile.
    #[inline]
    pub(crate) fn mark_copy_written(&mut self) {
        let written = self.positions.written().group;
        let copies = &mut self.positions.copies;
        copies.written_end = copies.end.1;
        copies.advance(written);
    }

    /// Frees the ring of a log that no group will take.
    pub(crate) fn unpin_copies(&mut self) {
        self.positions.copies.pin = None;
    }

    /// Makes a new log's checkpoints cover the copies of its partition's earlier log, none of which
    /// names a group after `group`.
    pub(crate) fn follow_group(&mut self, group: u64) {
        self.positions.follow_group(group);
        let applied = &mut self.checkpointed.applied_sequence;
        *applied = group.max(*applied);
    }
}
