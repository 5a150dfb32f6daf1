//! The fetched records of a repartition topic, in the order of time. Each writer's records are in
//! that order, but those of several interleave as their commits fall.
//!
//! So the committed offset alone does not say what is processed. It is that of the first batch
//! with a record left, and a [`Frontier`] in its metadata says which records behind it to skip.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_protocol::record::{DecodedBatch, RecordPlace};

use crate::BoxError;
use crate::time::NO_TIME;

pub(super) struct Sorted {
    /// By offset. The first has a record left.
    batches: VecDeque<Batch>,
    /// How many batches have left the front.
    dropped: usize,
    /// The time and offset of each batch's next record, and the number of the batch.
    heads: BinaryHeap<Reverse<(i64, Offset, usize)>>,
    bytes: usize,
    /// The offset behind the last record that was pushed.
    fetched: Offset,
    frontier: Frontier,
    /// The earliest real time of the records that came after the frontier's time had passed them.
    earliest_late: Option<i64>,
    /// Rows that come after their time has passed go before the records of all other sources.
    pub(super) is_table: bool,
}

struct Batch {
    start: Offset,
    /// The largest time in it and in those before.
    latest: i64,
    /// `None` once all its records have left.
    decoded: Option<Rc<DecodedBatch>>,
    /// The next one is last.
    records: Vec<(i64, Offset, RecordPlace)>,
    bytes: usize,
}

/// Which records have left. One that comes after its time has passed counts as of `time`, so
/// it leaves before any later one, and behind those of `time` that were there already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frontier {
    pub(super) time: i64,
    /// Below this offset, all records up to `time` have left.
    pub(super) next: Offset,
    /// Below this one, all before `time`: it was fetched when the first record of `time` left.
    pub(super) fetched: Offset,
}

impl Sorted {
    pub(super) fn new(frontier: Option<Frontier>) -> Self {
        Self {
            batches: VecDeque::new(),
            dropped: 0,
            heads: BinaryHeap::new(),
            bytes: 0,
            earliest_late: None,
            is_table: false,
            fetched: Offset::ZERO,
            frontier: frontier.unwrap_or(Frontier {
                time: NO_TIME,
                next: Offset::ZERO,
                fetched: Offset::ZERO,
            }),
        }
    }

    /// Adds the records from `position` on.
    pub(super) fn push(
        &mut self,
        batch: DecodedBatch,
        bytes: &Bytes,
        position: Offset,
    ) -> Result<(), BoxError> {
        let (mut records, mut reader) = (Vec::new(), batch.borrowed_records());
        // A compressed batch is held decompressed.
        let mut decoded_bytes = 0;
        while let (place, Some(record)) = (reader.place(), reader.next()) {
            let record = record?;
            let (time, offset) = (record.timestamp.get(), record.offset);
            self.fetched = behind(offset);
            decoded_bytes += [record.key, record.value]
                .iter()
                .flatten()
                .map(|it| it.len())
                .sum::<usize>();
            if offset >= position && !self.frontier.has_passed(time, offset) {
                if time < self.earliest_late.unwrap_or(self.frontier.time) {
                    self.earliest_late = Some(time);
                }
                records.push((time.max(self.frontier.time), offset, place));
            }
        }
        records.sort_by_key(|&(time, ..)| time);
        records.reverse();
        let (Some(&(latest, ..)), Some(&(time, offset, _))) = (records.first(), records.last())
        else {
            return Ok(());
        };
        let number = self.dropped + self.batches.len();
        self.heads.push(Reverse((time, offset, number)));
        let bytes = bytes.len().max(decoded_bytes) + size_of_val(&*records);
        self.bytes += bytes;
        self.batches.push_back(Batch {
            start: position,
            latest: self
                .batches
                .back()
                .map_or(latest, |it| it.latest.max(latest)),
            decoded: Some(Rc::new(batch)),
            records,
            bytes,
        });
        Ok(())
    }

    /// Takes the earliest record, unless it is later than `until`.
    pub(super) fn pop(&mut self, until: i64) -> Option<(Rc<DecodedBatch>, RecordPlace)> {
        self.time().filter(|&time| time <= until)?;
        let mut head = self.heads.peek_mut()?;
        let number = head.0.2;
        let batch = &mut self.batches[number - self.dropped];
        let (time, offset, place) = batch.records.pop()?;
        if time > self.frontier.time {
            (self.frontier.time, self.frontier.fetched) = (time, self.fetched);
            self.earliest_late = None;
        }
        self.frontier.next = behind(offset);
        if let Some(&(time, offset, _)) = batch.records.last() {
            head.0 = (time, offset, number);
            return Some((batch.decoded.clone()?, place));
        }
        PeekMut::pop(head);
        let decoded = batch.decoded.take()?;
        batch.records = Vec::new();
        self.bytes -= batch.bytes;
        while self.batches.front().is_some_and(|it| it.decoded.is_none()) {
            self.batches.pop_front();
            self.dropped += 1;
        }
        Some((decoded, place))
    }

    /// That of the next record.
    pub(super) fn time(&self) -> Option<i64> {
        let head = self.heads.peek().filter(|_| !self.is_resuming())?;
        let may_be_late = self.is_table && head.0.0 == self.frontier.time;
        Some(if may_be_late { NO_TIME } else { head.0.0 })
    }

    /// If records are left that count as of the frontier's time, none is really earlier than this.
    pub(super) fn earliest_late(&self) -> Option<i64> {
        let head = self.heads.peek()?;
        self.earliest_late
            .filter(|_| head.0.0 == self.frontier.time)
    }

    /// No record that is left in the batches before `offset` is later.
    pub(super) fn latest_before(&self, offset: Offset) -> Option<i64> {
        let count = self.batches.partition_point(|it| it.start < offset);
        Some(self.batches[count.checked_sub(1)?].latest)
    }

    pub(super) fn next_offset(&self) -> Option<Offset> {
        self.batches.front().map(|it| it.start)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it has yet to get records that it had before a restart. The frontier would pass
    /// over those if it moved.
    pub(super) fn is_resuming(&self) -> bool {
        self.fetched < self.frontier.fetched.max(self.frontier.next)
    }

    /// If the log was truncated, new records get offsets that the frontier has passed.
    pub(super) fn note_log_end(&mut self, end: Offset) {
        self.frontier.fetched = self.frontier.fetched.min(end);
        self.frontier.next = self.frontier.next.min(end);
    }

    /// What to commit beside the offset, unless that says it all.
    pub(super) fn frontier(&self) -> Option<Frontier> {
        (!self.batches.is_empty() || self.is_resuming()).then_some(self.frontier)
    }
}

fn behind(offset: Offset) -> Offset {
    offset.checked_add(1).unwrap_or(offset)
}

impl Frontier {
    fn has_passed(self, time: i64, offset: Offset) -> bool {
        (time <= self.time && offset < self.next) || (time < self.time && offset < self.fetched)
    }
}
