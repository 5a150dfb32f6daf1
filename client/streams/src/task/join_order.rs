//! Keeps the stream and the table of a join in the order of time when a side is repartitioned.
//!
//! The end of a repartition topic says nothing while its writers have input left. So its records
//! are [sorted](super::sorted), and no record of the task is processed while an earlier one may
//! still be written. For a topic in a cycle, the sources that feed it are exempt: they run ahead.

use std::ops::RangeInclusive;

use corelog_protocol::Offset;

use super::Task;
use super::context::Environment;
use super::queue::{Queue, earliest};
use super::sorted::Sorted;
use crate::time::{MAX_TIME, NO_TIME};
use crate::topology::JoinRole;

/// Which of a task's records no record of an awaited topic can precede that is yet to be fetched.
#[derive(Clone, Debug)]
pub(crate) struct Clearance {
    /// Those before this time.
    pub(crate) any_before: i64,
    /// Those before this time that are also below their source's offset in `listed`.
    pub(crate) listed_before: i64,
    pub(crate) listed: Vec<Offset>,
}

pub(super) struct Awaited {
    role: JoinRole,
    clearance: Option<Clearance>,
    /// Nothing more is fetched until some of the queue is processed.
    is_full: bool,
}

impl Task {
    /// Has joins wait for [`clear`](Self::clear). Whoever delivers records in order need not.
    /// `ends` has the high watermark of each source.
    pub(crate) fn await_writers(&mut self, ends: impl Iterator<Item = Offset>) {
        let topology = &self.environment.topology;
        let sources = &topology.subtopologies()[self.subtopology].sources;
        for ((queue, source), end) in self.queues.iter_mut().zip(sources).zip(ends) {
            if let Some(sorted) = &mut queue.sorted {
                sorted.note_log_end(end);
            }
            if let Some(&role) = topology.join_waits().awaited.get(&source.topic) {
                if topology.is_sorted(source.topic) {
                    let sorted = queue.sorted.get_or_insert_with(|| Sorted::new(None));
                    sorted.is_table = role == JoinRole::Table;
                }
                queue.awaited = Some(Awaited {
                    role,
                    clearance: None,
                    is_full: false,
                });
            }
        }
    }

    pub(crate) fn clear(&mut self, source: usize, clearance: Clearance) {
        if let Some(awaited) = &mut self.queues[source].awaited {
            awaited.clearance = Some(clearance);
        }
    }

    /// At how many buffered bytes to pause a source.
    pub(crate) fn buffer_limit(&self, source: usize, usual: usize) -> usize {
        match &self.queues[source].sorted {
            Some(sorted) if sorted.is_resuming() => usize::MAX,
            Some(_) => self.environment.settings.sort_bytes,
            None => usual,
        }
    }

    pub(crate) fn set_full(&mut self, source: usize, is_full: bool) {
        let queue = &mut self.queues[source];
        if let Some(awaited) = &mut queue.awaited {
            awaited.is_full = is_full && queue.sorted.is_some();
        }
    }
}

/// Amends the choice of the queue `first` for the records of these times. If those must wait, the
/// queues that run ahead go on.
pub(super) fn admit(
    queues: &[Queue],
    environment: &mut Environment,
    first: usize,
    times: RangeInclusive<i64>,
) -> Option<(usize, i64)> {
    admit_queue(queues, environment, first, times).or_else(|| {
        let (ahead, times) = earliest(queues, |it| it.runs_ahead)?;
        admit_queue(queues, environment, ahead, times)
    })
}

/// A full queue cannot wait. Its records then leave early, but a stream's never before the table's,
/// whose history keeps the rows that others will need.
fn admit_queue(
    queues: &[Queue],
    environment: &mut Environment,
    first: usize,
    times: RangeInclusive<i64>,
) -> Option<(usize, i64)> {
    let (time, mut until) = times.into_inner();
    environment.order.limit = earliest_pending(queues, first, time);
    // The records behind the late ones get a limit of their own.
    if queues[first].earliest_late().is_some() {
        until = time;
    }
    for (index, awaited, before) in clearances(queues, first) {
        if time < before {
            until = until.min(before - 1);
            continue;
        }
        let queue = &queues[index];
        let is_full = awaited.is_full && queue.bytes() > environment.settings.sort_bytes / 2;
        let own_time = queue.time().filter(|_| is_full)?;
        if awaited.role == JoinRole::Table && index != first {
            return Some((index, own_time));
        }
    }
    Some((first, until))
}

/// The earliest time that a record may have that is left or yet to be fetched, apart from those
/// that follow in the queue `first`. Its next record has `time`.
fn earliest_pending(queues: &[Queue], first: usize, time: i64) -> i64 {
    let others = queues.iter().enumerate().filter(|it| it.0 != first);
    let next = others.filter_map(|(_, queue)| queue.time());
    // What lags in a cycle is covered by that cycle's hold.
    let outside_cycles = queues.iter().filter(|queue| !queue.is_in_cycle);
    let late = outside_cycles.filter_map(Queue::earliest_late);
    let unfetched = clearances(queues, first).map(|(index, _, before)| {
        before.max(if queues[index].is_in_cycle {
            time
        } else {
            NO_TIME
        })
    });
    next.chain(late).chain(unfetched).fold(MAX_TIME, i64::min)
}

/// The index of each queue that the queue `first` waits for, and the time before which it need not.
fn clearances(queues: &[Queue], first: usize) -> impl Iterator<Item = (usize, &Awaited, i64)> {
    queues.iter().enumerate().filter_map(move |(index, queue)| {
        let is_exempt = queue.is_in_cycle && queues[first].runs_ahead;
        let awaited = queue.awaited.as_ref().filter(|_| !is_exempt)?;
        let clearance = awaited.clearance.as_ref();
        let before = clearance.map_or(NO_TIME, |it| it.cleared_before(queues, first));
        Some((index, awaited, before))
    })
}

impl Clearance {
    fn cleared_before(&self, queues: &[Queue], first: usize) -> i64 {
        // What is earlier than a listed record counts as listed. Otherwise a steady flow of early
        // records, whose last ones never are, would keep all later ones waiting.
        let listed = queues.iter().zip(&self.listed).enumerate();
        let latest = listed.filter_map(|(index, (queue, &end))| match &queue.sorted {
            Some(sorted) => sorted.latest_before(end),
            None if queue.next_offset()? >= end => None,
            // Listed offsets lie between batches, and a choice is for one batch at most.
            None if index == first => Some(i64::MAX),
            None => queue.time(),
        });
        let listed_before = latest.max().map_or(NO_TIME, |it| it.saturating_add(1));
        self.any_before.max(self.listed_before.min(listed_before))
    }
}
