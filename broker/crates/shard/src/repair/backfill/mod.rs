//! Gets the committed records that a replica lacks from the other replicas, so that a replica is in
//! sync only if it holds all that its leader holds.
//!
//! A log has a task here while it has *lost* offsets, which a repair gave up, or *suspect* ones: gaps
//! and a log start offset that nothing is known to account for. The task asks each live replica
//! about them (`calls`), and inserts the batches that any of them has (`fetching`). If they do not
//! fit, `decision` says whether the replica waits, leaves the ISR or is copied anew.
//!
//! A log that is opened with such offsets does not follow before its leader has answered, and
//! withholds them from readers. If no replica has them, readers skip them, and the task asks again
//! whenever a replica returns.

mod calls;
mod decision;
mod fetching;
mod task;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use corelog_log::{OffsetRanges, PartitionLog, Provenance};
use corelog_protocol::Offset;
use corelog_runtime::{Event, Semaphore, spawn};
use corelog_types::TopicPartition;
use serde::{Deserialize, Serialize};

use crate::canary::{Canary, is_planted};
use crate::state::ShardState;
pub(crate) use calls::CompareOffsets;

/// The most ranges that a call names, and the most suspect gaps of a log.
const MAX_RANGES: usize = 1024;

/// The shard's logs that have lost or suspect offsets.
pub(crate) struct Backfills {
    logs: RefCell<BTreeMap<TopicPartition, Rc<Backfill>>>,
    added: Event,
    /// The partitions whose corrupt copy on this broker has offsets that their leader lacks.
    needed_copies: RefCell<BTreeSet<TopicPartition>>,
    /// Bounds the memory for batches.
    insertions: Semaphore,
}

struct Backfill {
    log: Rc<PartitionLog>,
    /// The suspect gaps are the whole range that may have gaps, until the task has found them.
    is_search_due: Cell<bool>,
    phase: Cell<Phase>,
    /// The replica does not follow, so it cannot join the ISR.
    is_paused: Cell<bool>,
    has_task: Cell<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    /// The other replicas are being asked.
    Asking,
    /// Another replica has batches that do not fit, and this one waits to be copied anew.
    Waiting,
    /// The replica expects no more records from those that are live.
    #[default]
    Settled,
}

impl Backfills {
    pub(crate) fn new() -> Self {
        Self {
            logs: RefCell::default(),
            added: Event::new(),
            needed_copies: RefCell::default(),
            insertions: Semaphore::new(1),
        }
    }

    /// Must be called for each log that is opened, before it gets a role.
    pub(crate) fn opened(&self, log: &Rc<PartitionLog>, is_replicated: bool) {
        let (is_unmarked, completeness) = (is_unmarked(log), &log.completeness);
        if !is_unmarked && completeness.lost.borrow().is_empty() {
            return;
        }
        let Some(backfill) = self.begin(log).filter(|_| is_replicated) else {
            return;
        };
        if is_unmarked {
            completeness.suspect_start.set(start_of_first_segment(log));
        }
        // Compaction hides which gaps a repair has left, so all batches are compared.
        if completeness.provenance.get() == Provenance::RepairedWithoutMark
            || is_unmarked && !log.may_be_compacted()
        {
            backfill.suspect_all_gaps();
        }
        let wanted = backfill.wanted();
        if !wanted.is_empty() {
            completeness.withheld.replace(wanted);
            backfill.is_paused.set(true);
            backfill.set_phase(Phase::Asking);
        }
    }

    /// Has a leader's gaps compared now, rather than when the scrub finds them. A follower is about
    /// to replace its log by this one, which must first take what it lacks.
    pub(crate) fn search_before_copy(&self, log: &Rc<PartitionLog>) {
        if calls::has_unknown_gaps(log)
            && let Some(backfill) = self.begin(log)
        {
            let provenance = &log.completeness.provenance;
            if provenance.get() != Provenance::Marked {
                provenance.set(Provenance::RepairedWithoutMark);
            }
            backfill.suspect_all_gaps();
            backfill.set_phase(Phase::Asking);
        }
    }

    /// Has gaps that the scrub found compared with the other replicas.
    pub(crate) fn compare_gaps(&self, log: &Rc<PartitionLog>, gaps: Vec<Range<Offset>>) {
        if !gaps.is_empty() && self.begin(log).is_some() {
            let mut suspect = log.completeness.suspect_gaps.borrow_mut();
            let room = MAX_RANGES.saturating_sub(suspect.iter().len());
            suspect.extend(gaps.into_iter().take(room));
        }
    }

    /// Has a follower's log start offset compared with its leader's.
    pub(crate) fn compare_start(&self, log: &Rc<PartitionLog>) {
        if let start @ Some(_) = start_of_first_segment(log)
            && self.begin(log).is_some()
        {
            log.completeness.suspect_start.set(start);
        }
    }

    /// Whether the replica must not follow its leader.
    pub(crate) fn is_paused(&self, id: TopicPartition) -> bool {
        self.get(id).is_some_and(|it| it.is_paused.get())
    }

    /// Whether the replica is known to lack nothing that a live one has.
    pub(crate) fn is_settled(&self, id: TopicPartition) -> bool {
        self.get(id)
            .is_none_or(|it| it.phase.get() == Phase::Settled)
    }

    pub(crate) fn needs_corrupt_copy(&self, id: TopicPartition) -> bool {
        self.needed_copies.borrow().contains(&id)
    }

    fn get(&self, id: TopicPartition) -> Option<Rc<Backfill>> {
        let backfill = self.logs.borrow().get(&id).cloned();
        backfill.filter(|it| it.log.is_open())
    }

    /// Returns `None` if the log has been closed meanwhile.
    fn begin(&self, log: &Rc<PartitionLog>) -> Option<Rc<Backfill>> {
        if !log.is_open() || is_planted(Canary::LostOffsetsIgnored) {
            return None;
        }
        if let running @ Some(_) = self.get(log.id()) {
            return running;
        }
        let backfill = Rc::new(Backfill {
            log: Rc::clone(log),
            is_search_due: Cell::default(),
            phase: Cell::default(),
            is_paused: Cell::default(),
            has_task: Cell::default(),
        });
        self.logs
            .borrow_mut()
            .insert(log.id(), Rc::clone(&backfill));
        self.added.set();
        Some(backfill)
    }

    fn end(&self, backfill: &Rc<Backfill>) {
        let (mut logs, id) = (self.logs.borrow_mut(), backfill.log.id());
        if logs.get(&id).is_some_and(|it| Rc::ptr_eq(it, backfill)) {
            logs.remove(&id);
        }
    }
}

/// Runs as long as the shard.
pub(crate) async fn backfill_logs(shard: Rc<ShardState>) {
    shard.registered().await;
    loop {
        shard.backfills.added.wait().await;
        shard.backfills.added.clear();
        for backfill in shard.backfills.logs.borrow().values() {
            if !backfill.has_task.replace(true) {
                spawn(task::run(Rc::clone(&shard), Rc::clone(backfill))).detach();
            }
        }
    }
}

impl Backfill {
    /// The lost and the suspect offsets. Forgets those that have been deleted or truncated.
    fn wanted(&self) -> OffsetRanges {
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        let mut wanted = OffsetRanges::default();
        let completeness = &self.log.completeness;
        for offsets in [&completeness.lost, &completeness.suspect_gaps] {
            offsets.borrow_mut().clamp(start..end);
            wanted.extend(offsets.borrow().iter());
        }
        let suspect_start = &completeness.suspect_start;
        suspect_start.update(|it| it.filter(|it| *it == start));
        wanted.extend(suspect_start.get().map(|start| Offset::ZERO..start));
        wanted
    }

    fn suspect_all_gaps(&self) {
        let with_gaps = self.log.log_start_offset()..self.log.gaps_end();
        let completeness = &self.log.completeness;
        completeness.suspect_gaps.borrow_mut().insert(with_gaps);
        completeness.was_searched.set(true);
        self.is_search_due.set(true);
    }

    /// The log now has all that any replica has of these offsets.
    fn record_complete(&self, offsets: Range<Offset>) {
        let completeness = &self.log.completeness;
        for set in [
            &completeness.lost,
            &completeness.withheld,
            &completeness.suspect_gaps,
        ] {
            set.borrow_mut().remove(offsets.clone());
        }
    }

    fn set_phase(&self, phase: Phase) {
        self.phase.set(phase);
        let is_backfilling = &self.log.completeness.is_backfilling;
        is_backfilling.set(phase == Phase::Asking);
    }
}

/// Whether the log came to be in a way that may have left out records, without a list of them.
fn is_unmarked(log: &PartitionLog) -> bool {
    let provenance = log.completeness.provenance.get();
    matches!(
        provenance,
        Provenance::RepairedWithoutMark | Provenance::Adopted
    )
}

/// The log start offset, if the loss of the oldest segments could have put it there.
fn start_of_first_segment(log: &PartitionLog) -> Option<Offset> {
    let start = log.log_start_offset();
    (start > Offset::ZERO && log.first_segment_base() == Some(start)).then_some(start)
}
