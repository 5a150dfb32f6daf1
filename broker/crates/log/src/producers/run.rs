//! A run of consecutive batches from one producer.

use corelog_protocol::record::{Attributes, BatchHeader};
use corelog_protocol::{Offset, Sequence, Timestamp, TimestampType};

/// The most records in one run. Sequences wrap after [`i32::MAX`]; if the retained runs spanned
/// that range, the next batch would look like a duplicate.
const MOST_RECORDS: i32 = 1 << 28;
const _: () = assert!(MOST_RECORDS < i32::MAX / super::REMEMBERED_RUNS as i32);

/// A producer's records with consecutive sequences and offsets. Enough to detect a retry of any of
/// them and respond with its original offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceRange {
    pub base_offset: Offset,
    #[doc(hidden)]
    pub base_sequence: Sequence,
    /// Offset, and sequence, of the last record minus that of the first.
    #[doc(hidden)]
    pub last_offset_delta: i32,
    /// The log append time, or [`Timestamp::NONE`].
    pub(super) append_time: Timestamp,
}

impl SequenceRange {
    pub(super) const NONE: SequenceRange = SequenceRange {
        base_offset: Offset::ZERO,
        base_sequence: Sequence::ZERO,
        last_offset_delta: 0,
        append_time: Timestamp::NONE,
    };

    /// The run of a single batch at `base_offset`, or `None` if it has no sequence.
    pub(super) fn of(header: &BatchHeader, base_offset: Offset) -> Option<SequenceRange> {
        let attributes = Attributes::from_bits(header.attributes.get());
        let append_time = match attributes.timestamp_type() {
            TimestampType::LogAppendTime => Timestamp::new(header.max_timestamp.get()),
            TimestampType::CreateTime => Timestamp::NONE,
        };
        Some(SequenceRange {
            base_offset,
            base_sequence: Sequence::from_sentinel(header.base_sequence.get())?,
            last_offset_delta: header.last_offset_delta.get(),
            append_time,
        })
    }

    pub fn last_offset(&self) -> Offset {
        Offset::new(self.base_offset.get() + i64::from(self.last_offset_delta))
    }

    /// The sequence that follows the run.
    #[doc(hidden)]
    pub fn next_sequence(&self) -> Sequence {
        self.base_sequence
            .advance(self.last_offset_delta)
            .advance(1)
    }

    /// The log append time, if the leader assigned one.
    pub fn append_time(&self) -> Option<Timestamp> {
        (self.append_time != Timestamp::NONE).then_some(self.append_time)
    }

    /// The part with these sequences, if the run holds all of it.
    pub(crate) fn subrange(
        &self,
        base_sequence: Sequence,
        last_offset_delta: i32,
    ) -> Option<SequenceRange> {
        let before = base_sequence.distance_from(self.base_sequence);
        let is_within = last_offset_delta <= self.last_offset_delta - before;
        is_within.then(|| SequenceRange {
            base_offset: Offset::new(self.base_offset.get() + i64::from(before)),
            base_sequence,
            last_offset_delta,
            append_time: self.append_time,
        })
    }

    /// What precedes the run's last batch, and that batch.
    pub(super) fn split_last(
        self,
        last_offset_delta: i32,
    ) -> (Option<SequenceRange>, SequenceRange) {
        let records_before = self.last_offset_delta - last_offset_delta;
        assert!(records_before >= 0, "a batch lies within one run");
        let before = SequenceRange {
            last_offset_delta: records_before - 1,
            ..self
        };
        let batch = SequenceRange {
            base_offset: Offset::new(self.base_offset.get() + i64::from(records_before)),
            base_sequence: self.base_sequence.advance(records_before),
            last_offset_delta,
            ..self
        };
        ((records_before > 0).then_some(before), batch)
    }

    /// Merges `next` if its offset and sequence are consecutive and its append time is equal.
    /// Returns whether it did.
    pub(super) fn extend(&mut self, next: &SequenceRange) -> bool {
        let records = i64::from(self.last_offset_delta) + i64::from(next.last_offset_delta) + 2;
        let follows = next.base_offset.get() == self.last_offset().get() + 1
            && next.base_sequence == self.next_sequence()
            && next.append_time == self.append_time
            && records <= i64::from(MOST_RECORDS);
        if follows {
            self.last_offset_delta += next.last_offset_delta + 1;
        }
        follows
    }

    /// Ends the run before `end`, which lies in it.
    pub(super) fn end_before(&mut self, end: Offset) {
        assert!(end > self.base_offset, "a run keeps a record");
        let records = end.distance_from(self.base_offset);
        self.last_offset_delta = i32::try_from(records - 1).expect("it is shorter than it was");
    }
}
