//! State changes not yet written to the coordinator's log.
//!
//! A record holds the full state of its id, so one record covers all changes in a batch. Nothing
//! waits for a Complete record: if it is lost, the markers are merely sent again. It is piggybacked
//! on the next batch, and skipped if the next transaction begins first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_runtime::Instant;
use corelog_types::TransactionalId;

/// How long a Complete record waits for another batch to join.
pub(super) const COMPLETE_LINGER: Duration = Duration::from_millis(100);
/// The size at which a batch stops accepting events.
const FULL_BYTES: usize = 512 << 10;
/// An upper bound on a record's size, excluding its id and partitions.
const RECORD_BYTES: usize = 96;

#[derive(Default)]
pub(super) struct PendingRecords {
    /// The record size of each id whose responses or markers wait for the append.
    awaited: BTreeMap<TransactionalId, usize>,
    bytes: usize,
    complete: BTreeSet<TransactionalId>,
    /// When `complete` gets a batch of its own.
    due: Option<Instant>,
    /// A lower bound on `due`.
    pub(super) linger_until: Option<Instant>,
}

impl PendingRecords {
    pub(super) fn add(&mut self, id: &TransactionalId, partition_bytes: usize) {
        if self.complete.remove(id) && self.complete.is_empty() {
            self.due = None;
        }
        let bytes = bytes_of(id) + partition_bytes;
        self.bytes += bytes;
        self.bytes -= self.awaited.insert(id.clone(), bytes).unwrap_or(0);
    }

    pub(super) fn record_complete(&mut self, id: &TransactionalId, now: Instant) {
        self.complete.insert(id.clone());
        let soonest = self.linger_until.unwrap_or(now);
        self.due.get_or_insert(soonest.max(now + COMPLETE_LINGER));
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Takes the ids to write in a batch appended at `now`.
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
