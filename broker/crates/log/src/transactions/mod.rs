//! A log's transaction state (KIP-98): open transactions, markers that are not yet fsynced, and
//! aborted transactions.
//!
//! The state is derived from the batches in append order, without I/O. The replica validates who
//! may open or end a transaction, and `producers` tracks each producer's open one.
//!
//! Aborted transactions are indexed by the segment that holds their marker. Unlike other indexes,
//! this one is required for correctness: without it, `read_committed` would return aborted records.
//! So checkpoints summarize each index, and one that does not match is rebuilt
//! (`broker/docs/decisions/0021-the-transaction-index-is-not-a-cache.md`).
//!
//! An abort writes only its marker, and the next checkpoint appends the index entry in place. The
//! summary's CRC reveals a torn write, so the block needs no backup.

mod aborted;
mod checkpointed;
#[cfg(test)]
mod examples;
mod list;
mod open;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::rc::Rc;

use corelog_collections::InsertAll;
use corelog_protocol::Offset;

use super::canary::{Canary, is_planted};
pub(crate) use aborted::ENTRY_BYTES;
pub use aborted::{Aborted, EXTENSION, Summary};
pub use checkpointed::Checkpointed;
#[cfg(test)]
pub(crate) use examples::example_transactions;
pub(crate) use list::{PendingIndexWrite, TransactionIndex};
pub use open::Scan;
pub(crate) use open::{Ended, OpenTransactions, ending};

/// A log's completed transactions. Allocates nothing while empty.
#[derive(Default)]
pub(crate) struct Transactions {
    /// No batch at or after this offset is transactional.
    end: Offset,
    /// The offsets of unsynced markers in order, each with the last stable offset before it.
    unflushed: VecDeque<(Offset, Offset)>,
    /// The transaction indexes, by segment base offset.
    lists: BTreeMap<Offset, Rc<TransactionIndex>>,
    /// Incremented when index entries are dropped, which invalidates concurrent reads.
    invalidations: u64,
}

impl Transactions {
    /// `lists` holds the indexes of the existing segments.
    pub(crate) fn new(end: Offset, lists: BTreeMap<Offset, Rc<TransactionIndex>>) -> Transactions {
        Transactions {
            end,
            lists,
            ..Transactions::default()
        }
    }

    /// No batch at or after this offset is transactional.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.end == Offset::ZERO && self.unflushed.is_empty() && self.lists.is_empty()
    }

    /// See [`Checkpointed::unknown`]. In this state, only abort markers for imported transactions
    /// are appended.
    pub(crate) fn are_unknown(&self) -> bool {
        self.end == Offset::MAX
    }

    /// Records the end offset of a transactional batch or marker.
    pub(crate) fn reach(&mut self, end: Offset) {
        self.end = end;
    }

    /// Records a transaction that ended in the segment with this base offset and path.
    pub(crate) fn record_ended(&mut self, ended: Ended, base: Offset, segment: &Path) {
        self.unflushed
            .push_back((ended.marker_offset, ended.stable_before));
        if let Some(aborted) = ended.aborted {
            let new = || TransactionIndex::new(segment, Summary::default());
            self.lists.entry(base).or_insert_with(new).push(aborted);
        }
    }

    /// The log is fsynced up to `end`.
    pub(crate) fn flushed(&mut self, end: Offset) {
        while let Some((marker_offset, _)) = self.unflushed.front()
            && *marker_offset < end
        {
            self.unflushed.pop_front();
        }
    }

    /// The last stable offset before the first unsynced marker. Every transaction open then is
    /// still open or also has an unsynced marker.
    pub(crate) fn stable_before_unflushed(&self) -> Option<Offset> {
        let first = self.unflushed.front().map(|(_, stable)| *stable);
        first.filter(|_| !is_planted(Canary::StablePastUnflushedMarker))
    }

    /// The transaction indexes, by segment base offset.
    pub(crate) fn lists(&self) -> &BTreeMap<Offset, Rc<TransactionIndex>> {
        &self.lists
    }

    /// The indexes that may have entries overlapping `from..until`, in order.
    pub(crate) fn txn_indexes_for(&self, from: Offset, until: Offset) -> Vec<Rc<TransactionIndex>> {
        let holding = self.lists.range(..=from).next_back();
        let behind = self.lists.range(holding.map_or(from, |(base, _)| *base)..);
        let lists = behind.map(|(_, list)| list);
        let overlapping = lists.filter(|list| list.may_overlap(from, until));
        overlapping.cloned().collect()
    }

    /// Whether another entry would make the index of the segment at `base` exceed `most_bytes`.
    pub(crate) fn txn_index_is_full(&self, base: Offset, most_bytes: u64) -> bool {
        let list = self.lists.get(&base);
        list.is_some_and(|list| (list.len() + 1) * ENTRY_BYTES as u64 > most_bytes)
    }

    /// How often index entries were dropped.
    pub(crate) fn invalidations(&self) -> u64 {
        self.invalidations
    }

    /// Drops the index of the segment at `base`. Returns whether it had one.
    pub(crate) fn drop_txn_index(&mut self, base: Offset) -> bool {
        let Some(list) = self.lists.remove(&base) else {
            return false;
        };
        list.forbid_reopening();
        self.invalidations += 1;
        true
    }

    /// Truncates to `end`, within the segment with this base offset and path. The log must be
    /// fsynced. `kept` holds the remaining entries of that segment's index, whose file was removed.
    pub(crate) fn truncate_to(
        &mut self,
        end: Offset,
        base: Offset,
        segment: &Path,
        kept: &[Aborted],
    ) {
        self.end = self.end.min(end);
        self.unflushed.clear();
        self.invalidations += 1;
        for list in self.lists.split_off(&base).values() {
            list.forbid_reopening();
        }
        if !kept.is_empty() {
            let list = TransactionIndex::new(segment, Summary::default());
            kept.iter().for_each(|aborted| list.push(*aborted));
            self.lists.insert(base, list);
        }
    }

    /// The state to checkpoint for log end offset `end`.
    pub(crate) fn checkpointed_at(&self, end: Offset) -> Checkpointed {
        if self.are_unknown() {
            return Checkpointed::unknown();
        }
        let lists = self.lists.iter();
        let lists = lists.map(|(base, list)| (*base, list.summary_before(end)));
        let is_named = |summary: &Summary| {
            summary.entries > 0 && !is_planted(Canary::TxnIndexLostAtCheckpoint)
        };
        Checkpointed {
            end: self.end.min(end),
            lists: lists.filter(|(_, summary)| is_named(summary)).insert_all(),
        }
    }

    /// The writes that persist all entries with markers below `end`.
    pub(crate) fn unpersisted(&self, end: Offset) -> Vec<PendingIndexWrite> {
        if is_planted(Canary::TxnIndexLostAtCheckpoint) {
            return Vec::new();
        }
        let lists = self.lists.values();
        lists.filter_map(|list| list.unpersisted(end)).collect()
    }
}
