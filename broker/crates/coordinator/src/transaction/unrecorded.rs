//! Changes that the log does not have yet.
//!
//! A record holds all that is known of its id, so one stands for all changes of a turn. Nobody waits for the
//! record of Complete: without it the markers are only sent once more. It rides with the next batch, and is
//! never written if the next transaction begins first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_runtime::Instant;
use corelog_types::TransactionalId;

/// How long the record of Complete waits for a batch.
pub(super) const COMPLETE_LINGERS: Duration = Duration::from_millis(100);
/// A turn takes no further decision once its records have so many bytes.
const FULL_BYTES: usize = 512 << 10;
/// Of a record beside its id and partitions, at most.
const RECORD_BYTES: usize = 96;

#[derive(Default)]
pub(super) struct Unrecorded {
    /// Ids on whose records answers or markers rest, each with the bytes of its record.
    awaited: BTreeMap<TransactionalId, usize>,
    bytes: usize,
    complete: BTreeSet<TransactionalId>,
    /// When `complete` gets a batch of its own.
    due: Option<Instant>,
    /// It gets none before then.
    pub(super) linger_until: Option<Instant>,
}

impl Unrecorded {
    pub(super) fn note(&mut self, id: &TransactionalId, partition_bytes: usize) {
        if self.complete.remove(id) && self.complete.is_empty() {
            self.due = None;
        }
        let bytes = bytes_of(id) + partition_bytes;
        self.bytes += bytes;
        self.bytes -= self.awaited.insert(id.clone(), bytes).unwrap_or(0);
    }

    pub(super) fn note_complete(&mut self, id: &TransactionalId, now: Instant) {
        self.complete.insert(id.clone());
        let soonest = self.linger_until.unwrap_or(now);
        self.due.get_or_insert(soonest.max(now + COMPLETE_LINGERS));
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// The ids to be recorded in a batch that leaves at that time.
    pub(super) fn take(&mut self, now: Instant) -> Vec<TransactionalId> {
        if self.awaited.is_empty() && self.due.is_none_or(|due| now < due) {
            return Vec::new();
        }
        let mut ids: Vec<_> = std::mem::take(&mut self.awaited).into_keys().collect();
        while !self.is_full()
            && let Some(id) = self.complete.pop_first()
        {
            self.bytes += bytes_of(&id);
            ids.push(id);
        }
        self.bytes = 0;
        self.due = self.due.filter(|_| !self.complete.is_empty());
        ids
    }
}

fn bytes_of(id: &TransactionalId) -> usize {
    RECORD_BYTES + id.as_str().len()
}
