//! Who waits for a transaction's batches and markers to be flushed.
//!
//! They are acknowledged at `sync`, whatever the topic's durability. Otherwise a power cut would take
//! back one partition's part of what others show as committed.

use std::collections::VecDeque;

use corelog_protocol::Offset;
use corelog_runtime::Instant;

use crate::partition::request::Produced;

/// Room that an empty line keeps.
const KEPT: usize = 16;

/// `P` is whom to answer.
#[derive(Debug)]
pub(super) struct Unflushed<P> {
    /// Appends come in offset order. A retry may stand behind a later append, and waits with it.
    waiting: VecDeque<(Produced, P, Instant)>,
}

impl<P> Default for Unflushed<P> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
        }
    }
}

impl<P> Unflushed<P> {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn push(&mut self, produced: Produced, reply: P, deadline: Instant) {
        self.waiting.push_back((produced, reply, deadline));
    }

    /// The next one whose records all lie below `flushed_end`.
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

    /// Takes out those whose deadline `is_over`.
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

    pub(super) fn earliest_deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|(_, _, deadline)| *deadline).min()
    }
}
