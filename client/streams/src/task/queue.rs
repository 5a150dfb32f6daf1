//! The undecoded batches of one source partition, and the choice between a task's queues.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_protocol::record::{DecodedBatch, Record, RecordPlace};

use super::join_order::{self, Awaited};
use super::sorted::Sorted;
use super::wiring::Hook;
use super::{Context, Flow, Halt, Source};
use crate::time::{NO_TIME, millis};
use crate::{BoxError, TaskErrorKind};

/// The consumer's own limit.
const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

pub(super) struct Queue {
    topic: usize,
    operator: usize,
    source: Box<dyn Source>,
    /// Each with the offset at which processing continues.
    batches: VecDeque<(Bytes, Offset)>,
    bytes: usize,
    /// The first batch, if it is open.
    head: Option<Head>,
    pub(super) caught_up: bool,
    pub(super) is_in_cycle: bool,
    /// It feeds a cycle for which the other queues wait.
    pub(super) runs_ahead: bool,
    /// It feeds either side of a join of a stream with a table.
    pub(super) feeds_join: bool,
    /// If there is one, opened batches go there, and none is the head.
    pub(super) sorted: Option<Sorted>,
    /// `Some` if the task waits for this source's writers.
    pub(super) awaited: Option<Awaited>,
    /// Since when another queue's record waits for this empty one.
    awaited_since: Option<i64>,
}

/// A batch with at least one record left.
struct Head {
    batch: DecodedBatch,
    place: RecordPlace,
    time: i64,
}

/// The queue with the earliest record, and the time up to which it stays the earliest. `None` if
/// there is no record, or if an earlier one may be on its way.
pub(super) fn choose(queues: &mut [Queue], cx: &mut Context<'_>) -> Flow<Option<(usize, i64)>> {
    for queue in queues.iter_mut() {
        queue.open(cx)?;
    }
    let Some((first, times)) = earliest(queues, |_| true) else {
        if queues.iter().all(Queue::is_exhausted) {
            cx.catch_up_task_time();
        }
        return Ok(None);
    };
    let max_idle = millis(cx.environment.settings.max_task_idle);
    let (mut must_wait, mut awaits_join) = (false, false);
    for queue in queues.iter_mut().filter(|queue| queue.time().is_none()) {
        let waited = cx.now - *queue.awaited_since.get_or_insert(cx.now);
        must_wait |= !queue.caught_up || (0..max_idle).contains(&waited);
        awaits_join |= queue.feeds_join;
    }
    let (time, mut until) = times.into_inner();
    // A side of a join that has long been quiet may get an earlier record too. Only recent records
    // wait for that, so a backlog is not slowed.
    if awaits_join && max_idle > 0 && time < cx.now.saturating_add(max_idle) {
        until = until.min(cx.now - max_idle);
    }
    if must_wait || time > until.max(NO_TIME) {
        return Ok(None);
    }
    Ok(join_order::admit(
        queues,
        cx.environment,
        first,
        time..=until,
    ))
}

/// Among some of the queues, the one with the earliest record, and the times for which it is that.
pub(super) fn earliest(
    queues: &[Queue],
    is_candidate: impl Fn(&Queue) -> bool + Copy,
) -> Option<(usize, RangeInclusive<i64>)> {
    let heads = queues
        .iter()
        .enumerate()
        .filter(|(_, queue)| is_candidate(queue))
        .filter_map(|(index, queue)| Some((queue.time()?, index)));
    let (time, first) = heads.clone().min()?;
    // Of equal times, that of the earlier queue goes first.
    let until = heads
        .filter(|&(_, index)| index != first)
        .map(|(time, index)| time - i64::from(index < first))
        .min();
    Some((first, time..=until.unwrap_or(i64::MAX)))
}

impl Queue {
    pub(super) fn new(topic: usize, operator: usize, source: Box<dyn Source>) -> Self {
        Self {
            topic,
            operator,
            source,
            batches: VecDeque::new(),
            bytes: 0,
            head: None,
            caught_up: false,
            is_in_cycle: false,
            runs_ahead: false,
            feeds_join: false,
            sorted: None,
            awaited: None,
            awaited_since: None,
        }
    }

    pub(super) fn push(&mut self, bytes: Bytes, position: Offset) {
        self.bytes += bytes.len();
        self.batches.push_back((bytes, position));
        self.awaited_since = None;
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.sorted.as_ref().map_or(0, Sorted::bytes)
    }

    pub(super) fn next_offset(&self) -> Option<Offset> {
        let unopened = self.batches.front().map(|&(_, position)| position);
        self.sorted
            .as_ref()
            .and_then(Sorted::next_offset)
            .or(unopened)
    }

    /// The time of the record that is next.
    pub(super) fn time(&self) -> Option<i64> {
        match &self.sorted {
            Some(sorted) => sorted.time(),
            None => self.head.as_ref().map(|head| head.time),
        }
    }

    pub(super) fn earliest_late(&self) -> Option<i64> {
        self.sorted.as_ref()?.earliest_late()
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.caught_up && self.next_offset().is_none()
    }

    /// Opens batches until one has a record to process.
    fn open(&mut self, cx: &mut Context<'_>) -> Flow {
        while self.head.is_none()
            && let Some((bytes, position)) = self.batches.front()
        {
            let batch = DecodedBatch::decode_verified(bytes, MAX_DECOMPRESSED_BYTES)
                .map_err(|error| self.corrupt(cx, error.into()))?;
            if batch.is_control() {
                self.pop();
            } else if let Some(sorted) = &mut self.sorted {
                let pushed = sorted.push(batch, bytes, *position);
                pushed.map_err(|error| self.corrupt(cx, error))?;
                self.pop();
            } else {
                self.head = Some(Head {
                    place: batch.borrowed_records().place(),
                    batch,
                    time: NO_TIME,
                });
                self.process(cx, i64::MAX, &mut 0, &[])?;
            }
        }
        Ok(())
    }

    /// Processes the open batch's records, until one is later than `until`, none are `left`, or
    /// the task must pause. The record at which it stops becomes the head.
    pub(super) fn process(
        &mut self,
        cx: &mut Context<'_>,
        until: i64,
        left: &mut usize,
        after_record: &[Hook],
    ) -> Flow {
        cx.environment.reads_cycle = self.is_in_cycle;
        if self.sorted.is_some() {
            return self.process_sorted(cx, until, left, after_record);
        }
        let (Some(head), Some((_, position))) = (&mut self.head, self.batches.front_mut()) else {
            return Ok(());
        };
        let mut records = head.batch.borrowed_records_from(head.place);
        let mut is_chosen = true;
        while let Some(record) = {
            head.place = records.place();
            records.next()
        } {
            let record = match record {
                Ok(record) if record.offset < *position => continue,
                Ok(record) => record,
                Err(error) => return Err(self.corrupt(cx, error.into())),
            };
            *position = record.offset;
            cx.environment.position = Some((self.topic, record.offset));
            cx.environment.enter(self.operator);
            let must_stop = *left == 0 || cx.must_pause();
            if must_stop || (until < i64::MAX && !is_chosen) {
                // A record without a valid time goes first: it would hold up those behind it.
                head.time = self.source.time_of(cx, &record).unwrap_or(NO_TIME);
                if must_stop || head.time > until {
                    return Ok(());
                }
            }
            is_chosen = false;
            *left -= 1;
            process_record(&*self.source, self.operator, cx, &record, after_record)?;
        }
        self.pop();
        Ok(())
    }

    fn process_sorted(
        &mut self,
        cx: &mut Context<'_>,
        until: i64,
        left: &mut usize,
        after_record: &[Hook],
    ) -> Flow {
        while let Some(sorted) = &mut self.sorted
            && *left > 0
            && !cx.must_pause()
            && let Some((batch, place)) = sorted.pop(until)
        {
            let record = batch.borrowed_records_from(place).next();
            let record = record.and_then(Result::ok).expect("it was read before");
            cx.environment.position = Some((self.topic, record.offset));
            cx.environment.enter(self.operator);
            *left -= 1;
            process_record(&*self.source, self.operator, cx, &record, after_record)?;
        }
        Ok(())
    }

    fn pop(&mut self) {
        self.head = None;
        self.bytes -= self.batches.pop_front().map_or(0, |(bytes, _)| bytes.len());
    }

    fn corrupt(&self, cx: &mut Context<'_>, cause: BoxError) -> Halt {
        cx.environment.position = self.next_offset().map(|offset| (self.topic, offset));
        cx.environment.enter(self.operator);
        Halt::Failed(cx.environment.error(TaskErrorKind::CorruptBatch, cause))
    }
}

/// Sends one record through its source's operators.
#[inline]
fn process_record(
    source: &dyn Source,
    operator: usize,
    cx: &mut Context<'_>,
    record: &Record<'_>,
    after_record: &[Hook],
) -> Flow {
    cx.environment.counters[operator].processed += 1;
    let mut with_input = Context {
        input: Some(record),
        ..cx.reborrow()
    };
    source.process(&mut with_input, record)?;
    Hook::run_all(after_record, cx)
}
