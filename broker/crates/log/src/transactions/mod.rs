//! What a log holds of transactions (KIP-98): which are open, which have ended with a marker that is
//! not flushed yet, and which were aborted.
//!
//! Facts only, and no I/O: they follow from the batches, in the order of appends. Who may open a
//! transaction and what a marker may end is the partition's to say. Which producer has one open is
//! kept with the producer (`producers`).
//!
//! The aborted ones are listed with the segment that holds their marker. A list is no cache: without
//! it a reader would take aborted records for committed ones. So a checkpoint names every list, and one
//! that does not match is made anew from the batches
//! (`broker/docs/decisions/0021-lists-of-aborted-transactions-are-no-cache.md`).

mod aborted;
mod checkpointed;
mod list;
mod open;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Offset;

use super::canary::{Canary, is_planted};
pub(crate) use aborted::ENTRY_BYTES;
pub use aborted::{Aborted, EXTENSION, Summary};
pub use checkpointed::Checkpointed;
pub(crate) use list::{AbortedList, Unfiled};
pub use open::Scan;
pub(crate) use open::{Ended, OpenTransactions, ending};
#[cfg(test)]
pub(crate) use tests::example_transactions;

/// The transactions of one log, but for the open ones. A log without any costs no allocation.
#[derive(Default)]
pub(crate) struct Transactions {
    /// Nothing at or behind it belongs to a transaction.
    end: Offset,
    /// Markers that are not flushed, in order, each with where the log was stable up to before it.
    unflushed: VecDeque<(Offset, Offset)>,
    /// By the base offset of their segment.
    lists: BTreeMap<Offset, Rc<AbortedList>>,
    /// How often lists lost entries, or went: bytes read before may need them.
    losses: u64,
}

impl Transactions {
    /// `lists` are those of the segments that there are.
    pub(crate) fn new(end: Offset, lists: BTreeMap<Offset, Rc<AbortedList>>) -> Transactions {
        Transactions {
            end,
            lists,
            ..Transactions::default()
        }
    }

    /// Nothing at or behind it belongs to a transaction.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// See [`Checkpointed::unknown`]. Such a log takes nothing but the markers that abort what another broker
    /// left open.
    pub(crate) fn are_unknown(&self) -> bool {
        self.end == Offset::MAX
    }

    /// A batch or a marker of a transaction was appended, and the log ends here.
    pub(crate) fn reach(&mut self, end: Offset) {
        self.end = end;
    }

    /// A marker ended a transaction, in the segment of this base offset and path.
    pub(crate) fn note_ended(&mut self, ended: Ended, base: Offset, segment: &Path) {
        self.unflushed
            .push_back((ended.marker_offset, ended.stable_before));
        if let Some(aborted) = ended.aborted {
            let new = || AbortedList::new(segment, Summary::default());
            self.lists.entry(base).or_insert_with(new).push(aborted);
        }
    }

    /// The log is flushed up to `end`.
    pub(crate) fn flushed(&mut self, end: Offset) {
        while let Some((marker_offset, _)) = self.unflushed.front()
            && *marker_offset < end
        {
            self.unflushed.pop_front();
        }
    }

    /// Where the log was stable up to before the first marker that is not flushed. Whatever was open
    /// then is open still, or has such a marker too.
    pub(crate) fn stable_before_unflushed(&self) -> Option<Offset> {
        let first = self.unflushed.front().map(|(_, stable)| *stable);
        first.filter(|_| !is_planted(Canary::StablePastUnflushedMarker))
    }

    /// By the base offset of their segment.
    pub(crate) fn lists(&self) -> &BTreeMap<Offset, Rc<AbortedList>> {
        &self.lists
    }

    /// The lists that may name a transaction with something from `from` up to `until`, in order.
    pub(crate) fn lists_for(&self, from: Offset, until: Offset) -> Vec<Rc<AbortedList>> {
        let holding = self.lists.range(..=from).next_back();
        let behind = self.lists.range(holding.map_or(from, |(base, _)| *base)..);
        let lists = behind.map(|(_, list)| list);
        let overlapping = lists.filter(|list| list.may_overlap(from, until));
        overlapping.cloned().collect()
    }

    /// The list of the segment at `base` has no room for another entry.
    pub(crate) fn list_is_full(&self, base: Offset, most_bytes: u64) -> bool {
        let list = self.lists.get(&base);
        list.is_some_and(|list| (list.len() + 1) * ENTRY_BYTES as u64 > most_bytes)
    }

    /// How often lists lost entries, or went.
    pub(crate) fn losses(&self) -> u64 {
        self.losses
    }

    /// The segment at `base` left the log. Whether it had a list.
    pub(crate) fn drop_list(&mut self, base: Offset) -> bool {
        let Some(list) = self.lists.remove(&base) else {
            return false;
        };
        list.retire();
        self.losses += 1;
        true
    }

    /// The log was cut back to `end`, in the segment of this base offset and path, and is flushed. `kept`
    /// is what is left of that segment's list, whose file is gone.
    pub(crate) fn cut_back(&mut self, end: Offset, base: Offset, segment: &Path, kept: &[Aborted]) {
        self.end = self.end.min(end);
        self.unflushed.clear();
        self.losses += 1;
        for list in self.lists.split_off(&base).values() {
            list.retire();
        }
        if !kept.is_empty() {
            let list = AbortedList::new(segment, Summary::default());
            kept.iter().for_each(|aborted| list.push(*aborted));
            self.lists.insert(base, list);
        }
    }

    /// What a checkpoint says of a log that is written up to `end`.
    pub(crate) fn checkpointed_at(&self, end: Offset) -> Checkpointed {
        if self.are_unknown() {
            return Checkpointed::unknown();
        }
        let lists = self.lists.iter();
        let lists = lists.map(|(base, list)| (*base, list.summary_before(end)));
        let is_named = |summary: &Summary| {
            summary.entries > 0 && !is_planted(Canary::AbortedListLostAtCheckpoint)
        };
        Checkpointed {
            end: self.end.min(end),
            lists: lists.filter(|(_, summary)| is_named(summary)).collect(),
        }
    }

    /// What the files lack of the lists, as far as the markers lie below `end`.
    pub(crate) fn unfiled(&self, end: Offset) -> Vec<Unfiled> {
        if is_planted(Canary::AbortedListLostAtCheckpoint) {
            return Vec::new();
        }
        let lists = self.lists.values();
        lists.filter_map(|list| list.unfiled(end)).collect()
    }
}
