//! Keeps the stream and the table of a join in the order of time when a side is repartitioned.
//!
//! The end of a repartition topic says nothing while its writers have input left. So its records
//! are [sorted](super::sorted), and no record of the task is processed while an earlier one may
//! still be written.

use std::ops::RangeInclusive;

use corelog_protocol::Offset;

use super::queue::Queue;
use super::sorted::Sorted;
use super::{Context, Task};
use crate::time::NO_TIME;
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
    /// How often it has become full, and how often that was when it last disturbed the order.
    times_full: u64,
    disturbed_at: u64,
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
            if let Some(&role) = topology.feeds().awaited.get(&source.topic) {
                let sorted = queue.sorted.get_or_insert_with(|| Sorted::new(None));
                sorted.is_table = role == JoinRole::Table;
                queue.awaited = Some(Awaited {
                    role,
                    clearance: None,
                    is_full: false,
                    times_full: 0,
                    disturbed_at: 0,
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
        if let Some(awaited) = &mut self.queues[source].awaited {
            awaited.times_full += u64::from(is_full && !awaited.is_full);
            awaited.is_full = is_full;
        }
    }
}

/// Amends the choice of the queue `first` for the records of these times.
///
/// A full queue cannot wait. Its records then leave early, but a stream's never before the table's:
/// a row may be too new, and none is missing.
pub(super) fn admit(
    queues: &mut [Queue],
    cx: &Context<'_>,
    first: usize,
    times: RangeInclusive<i64>,
) -> Option<(usize, i64)> {
    let (time, mut until) = times.into_inner();
    for index in 0..queues.len() {
        let Some(awaited) = &queues[index].awaited else {
            continue;
        };
        let clearance = awaited.clearance.as_ref();
        let before = clearance.map_or(NO_TIME, |it| it.cleared_before(queues, first));
        if time < before {
            until = until.min(before - 1);
            continue;
        }
        let is_full =
            awaited.is_full && queues[index].bytes() > cx.environment.settings.sort_bytes / 2;
        let own_time = queues[index].time().filter(|_| is_full)?;
        let (topic, awaited) = (queues[index].topic, queues[index].awaited.as_mut()?);
        awaited.report_disorder(cx, topic);
        if awaited.role == JoinRole::Table && index != first {
            return Some((index, own_time));
        }
    }
    Some((first, until))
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

impl Awaited {
    fn report_disorder(&mut self, cx: &Context<'_>, topic: usize) {
        let count = self.times_full;
        let before = std::mem::replace(&mut self.disturbed_at, count);
        if count.checked_ilog2() > before.checked_ilog2() {
            tracing::warn!(
                topic = &*cx.environment.topics[topic],
                partition = %cx.partition(),
                count,
                "a repartition is too far out of order to be sorted, so a join may meet rows from after a record's time: raise repartition.sort.max.bytes"
            );
        }
    }
}
