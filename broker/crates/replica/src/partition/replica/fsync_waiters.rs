//! Transactional produces and markers that wait for fsync.
//!
//! They are acknowledged only after an fsync, whatever the topic's durability. Otherwise a power
//! failure could lose one partition's part of a transaction that other partitions expose as
//! committed.

use std::collections::VecDeque;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

use crate::partition::request::Produced;

/// Capacity that the empty queue retains.
const KEPT: usize = 16;

/// `P` is the reply handle.
#[derive(Debug)]
pub(super) struct FsyncWaiters<P> {
    /// In offset order, except that a retry may follow a later append, and then completes with it.
    waiting: VecDeque<(Produced, P, Instant)>,
}

impl<P> Default for FsyncWaiters<P> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
        }
    }
}

impl<P> FsyncWaiters<P> {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn push(&mut self, produced: Produced, reply: P, deadline: Instant) {
        self.waiting.push_back((produced, reply, deadline));
    }

    /// Pops the first waiter if all its records are below `flushed_end`.
    pub(super) fn pop_flushed(&mut self, flushed_end: Offset) -> Option<(Produced, P)> {
        if self.waiting.front()?.0.last_offset >= flushed_end {
            return None;
        }
        let (produced, reply, _) = self.waiting.pop_front()?;
        if self.waiting.is_empty() {
            self.waiting.shrink_to(KEPT);
        }
        Some((produced, reply))
    }

    /// Removes and returns the waiters whose deadline `is_over`.
    pub(super) fn take(&mut self, is_over: impl Fn(Instant) -> bool) -> Vec<(Produced, P)> {
        let mut over = Vec::new();
        for (produced, reply, deadline) in std::mem::take(&mut self.waiting) {
            match is_over(deadline) {
                true => over.push((produced, reply)),
                false => self.push(produced, reply, deadline),
            }
        }
        over
    }

    pub(super) fn last_offsets(&self) -> impl Iterator<Item = Offset> {
        self.waiting.iter().map(|it| it.0.last_offset)
    }

    pub(super) fn earliest_deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|(_, _, deadline)| *deadline).min()
    }
}
