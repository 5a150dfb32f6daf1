//! Recovers the outcome of a transaction whose marker was lost with the end of a log.
//!
//! The partition's checkpoint has the outcome if it covered the marker. Otherwise it comes from
//! `__transaction_state` in the same data directory (`protocol/docs/transaction_state.md`).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_log::inspect::startup::log_file_name;
use corelog_log::inspect::{ABORTED_EXTENSION, Aborted, PartitionPlace, Summary, aborted_entries};
use corelog_protocol::kafka::{TransactionRecord, TransactionValue};
use corelog_protocol::record::BatchView;
use corelog_protocol::{
    Offset, ProducerEpoch, ProducerId, Timestamp, TransactionOutcome, TransactionState,
};

use crate::log::batch_stream::{Batch, BatchStream};
use crate::log::manifest::quarantines_of;
use crate::log::place::PartitionDirectory;
use crate::log::small_file::{LARGEST_INDEX, read_bounded};

/// Prefix of the transaction state topic's partition directories.
pub(super) const STATE_DIRECTORY_PREFIX: &str = "__transaction_state-";
/// A coordinator writes no larger batch.
const LARGEST_BATCH: usize = 64 << 20;
/// The first `transaction.version` in which ending a transaction bumps the producer epoch.
const RAISING_VERSION: i16 = 2;

/// A transaction that has no marker in what is left of a log.
#[derive(Debug, Clone, Copy)]
pub(super) struct OpenTransaction {
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) first_offset: Offset,
    /// Timestamp of the last batch, by the producer's clock.
    pub(super) written: Timestamp,
    /// Timestamp of the producer's previous marker in this log, by the broker's clock.
    pub(super) previous_marker: Option<Timestamp>,
}

/// The known outcome of an [`OpenTransaction`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Made(TransactionOutcome),
    /// It has not ended: its coordinator will send the marker.
    Pending,
    /// This data directory does not record the outcome.
    Unknown,
}

/// The transaction state in a partition's checkpoint.
pub(super) struct Checkpointed {
    end: Offset,
    /// The first offset of each producer's transaction that was open at `end`.
    open: BTreeMap<ProducerId, Offset>,
    /// The transaction index of each segment. `None` if the file does not match the checkpoint.
    lists: BTreeMap<Offset, Option<Vec<Aborted>>>,
    is_suspect: bool,
}

impl Checkpointed {
    /// Reads the transaction indexes as the checkpoint knows them. If an interrupted repair has
    /// changed one, the original is in the quarantine. `None` if the checkpoint predates
    /// transaction support.
    pub(super) fn read(
        dir: &PartitionDirectory,
        place: &PartitionPlace,
        is_suspect: bool,
    ) -> Option<Checkpointed> {
        if place.transactions().end == Offset::MAX {
            return None;
        }
        let dirs = [vec![dir.path.clone()], quarantines_of(dir)].concat();
        let list_in = |dir: &Path, base_offset: Offset, named: &Summary| {
            let path = dir.join(log_file_name(base_offset));
            let bytes =
                read_bounded(&path.with_extension(ABORTED_EXTENSION), LARGEST_INDEX).ok()?;
            let entries = aborted_entries(&bytes).0.take(named.entries as usize);
            let entries: Vec<Aborted> = entries.collect::<Option<_>>()?;
            let found = Summary::of(&entries);
            ((found.entries, found.crc) == (named.entries, named.crc)).then_some(entries)
        };
        let list = |base, named| dirs.iter().find_map(|dir| list_in(dir, base, named));
        let lists = place.transactions().lists.iter();
        let producers = place.producers.transactions_by_producer().into_iter();
        Some(Checkpointed {
            end: place.next_offset,
            open: producers
                .filter_map(|(id, it)| Some((id, it.open_since?)))
                .insert_all(),
            lists: lists
                .map(|(base, it)| (*base, list(*base, it)))
                .insert_all(),
            is_suspect,
        })
    }

    /// A transaction that ended before the checkpoint was aborted if an index lists it, else
    /// committed.
    pub(super) fn decision(&self, open: &OpenTransaction, log_end: Offset) -> Decision {
        let (id, first) = (open.producer_id, open.first_offset);
        if first >= self.end {
            return Decision::Unknown;
        }
        if self.open.get(&id).is_some_and(|since| *since < log_end) {
            // A suspect partition's log may have continued past its checkpoint.
            return match self.is_suspect {
                true => Decision::Unknown,
                false => Decision::Pending,
            };
        }
        let from = self.lists.range(..=first).next_back();
        let lists = self.lists.range(from.map_or(first, |(base, _)| *base)..);
        let mut entries = lists.clone().filter_map(|(_, it)| it.as_ref()).flatten();
        if entries
            .any(|it| it.producer_id == id && it.first_offset < log_end && it.last_offset >= first)
        {
            return Decision::Made(TransactionOutcome::Abort);
        }
        match lists.clone().all(|(_, list)| list.is_some()) {
            true => Decision::Made(TransactionOutcome::Commit),
            false => Decision::Unknown,
        }
    }
}

/// One transaction as its coordinator recorded it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Recorded {
    started: Option<Timestamp>,
    /// Timestamp of the last record that changed `outcome` or the partitions.
    updated: Timestamp,
    timeout_ms: i32,
    outcome: Option<TransactionOutcome>,
    /// False if its records list partitions, but not the one under repair.
    may_have_partition: bool,
    /// The producer uses KIP-890, so this epoch has no other transaction.
    has_own_epoch: bool,
    /// Records before it are gone, by compaction or damage.
    follows_gap: bool,
}

/// The transactions that the coordinator has recorded in the producer epoch of one
/// [`OpenTransaction`].
#[derive(Debug, Default)]
struct History(Vec<Recorded>);

impl History {
    fn note(
        &mut self,
        open: &OpenTransaction,
        dir: &str,
        value: &TransactionValue,
        follows_gap: bool,
    ) {
        use TransactionState::*;
        let outcome = match value.state {
            Empty => return,
            Ongoing => None,
            PrepareCommit | CompleteCommit => Some(TransactionOutcome::Commit),
            PrepareAbort | CompleteAbort => Some(TransactionOutcome::Abort),
        };
        let is_raising = value.client_version >= RAISING_VERSION;
        let (id, epoch) = (value.producer_id, value.producer_epoch.get());
        let producer = match outcome.is_some() && is_raising {
            false => (Some(id), epoch),
            // The epoch was exhausted, so the producer got a new id.
            true if epoch == 0 => (value.previous_producer_id, i16::MAX - 1),
            true => (Some(id), epoch - 1),
        };
        if producer != (Some(open.producer_id), open.producer_epoch.get()) {
            return;
        }
        let is_named = value.topics.iter().any(|topic| {
            let mut indexes = topic.partitions.iter();
            indexes.any(|index| format!("{}-{index}", topic.name) == dir)
        });
        let mut new = Recorded {
            started: value.started,
            updated: value.updated,
            timeout_ms: value.timeout_ms,
            outcome,
            may_have_partition: is_named || value.topics.is_empty(),
            // A timeout or fencing bumps the epoch, with or without KIP-890.
            has_own_epoch: is_raising && outcome != Some(TransactionOutcome::Abort),
            follows_gap,
        };
        let goes_on = |it: &&mut Recorded| {
            it.started == new.started && it.outcome.is_none_or(|_| outcome.is_some())
        };
        match self.0.last_mut().filter(goes_on) {
            // The record of Complete adds nothing to that of Prepare.
            Some(last) if last.outcome.is_some() => {}
            Some(last) => {
                new.has_own_epoch |= last.has_own_epoch;
                new.follows_gap = last.follows_gap;
                *last = new;
            }
            None => self.0.push(new),
        }
    }

    /// Before KIP-890 a producer has many transactions in one epoch, and only times tell them
    /// apart.
    fn decision(&self, open: &OpenTransaction) -> Decision {
        let own_epoch = self.0.iter().find(|it| it.has_own_epoch);
        let found = own_epoch.or_else(|| {
            // A transaction begins when all markers of the one before are written.
            let is_later =
                |it: &&Recorded| it.may_have_partition && it.started >= open.previous_marker;
            let mut later = self.0.iter().filter(is_later);
            let first = later.clone().next();
            // A transaction aborted before it writes to an added partition leaves no marker there.
            let wrote_nothing = |it: &Recorded| {
                it.outcome == Some(TransactionOutcome::Abort) && it.updated < open.written
            };
            let found = later.find(|it| !wrote_nothing(it)).or(first)?;
            // Compaction may have left only a later transaction of the producer.
            let latest_start = open.written.get().saturating_add(found.timeout_ms.into());
            let is_too_late = found.started.is_some_and(|it| it.get() > latest_start);
            (!(found.follows_gap && is_too_late)).then_some(found)
        });
        match found.map(|it| (it.outcome, Some(it) == self.0.last())) {
            Some((Some(outcome), _)) => Decision::Made(outcome),
            Some((None, true)) => Decision::Pending,
            Some((None, false)) | None => Decision::Unknown,
        }
    }
}

/// The decision of each of `open`, by the partitions of `__transaction_state` in `state`. `dir`
/// is the name of the repaired partition.
pub(super) fn recorded(
    state: &[PartitionDirectory],
    dir: &str,
    open: &[OpenTransaction],
) -> io::Result<Vec<Decision>> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let mut histories: Vec<History> = open.iter().map(|_| History::default()).collect();
    for partition in state {
        let (mut next_offset, mut follows_gap) = (Offset::ZERO, false);
        for segment in &partition.segments {
            let mut batches = BatchStream::open(&segment.path, 0..segment.bytes)?;
            while let Some(batch) = batches.next()? {
                let Some(values) = values_of(&segment.path, &batch) else {
                    continue;
                };
                let offsets = batch.next_offset().get() - next_offset.get();
                follows_gap |= offsets != i64::from(batch.header.records_count.get());
                next_offset = batch.next_offset();
                for value in &values {
                    for (history, open) in histories.iter_mut().zip(open) {
                        history.note(open, dir, value, follows_gap);
                    }
                }
            }
        }
    }
    let decisions = histories.iter().zip(open);
    Ok(decisions.map(|(it, open)| it.decision(open)).collect())
}

/// `None` if the batch is damaged.
fn values_of(segment: &Path, batch: &Batch) -> Option<Vec<TransactionValue>> {
    if !batch.is_intact() || batch.size > LARGEST_BATCH {
        return None;
    }
    let bytes = batch.read(segment).ok()?;
    let (view, _) = BatchView::parse(&bytes).ok()?;
    let (mut scratch, mut values) = (Vec::new(), Vec::new());
    for record in view.records(&mut scratch, LARGEST_BATCH).ok()? {
        let record = record.ok()?;
        let decoded = TransactionRecord::decode(record.key?, record.value).ok()?;
        values.extend(decoded.and_then(|it| it.value));
    }
    Some(values)
}

#[cfg(test)]
mod tests;
