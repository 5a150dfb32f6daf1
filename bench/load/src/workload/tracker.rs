//! Tracks which of the sent records were read back.

use std::fmt;
use std::ops::Range;

use anyhow::{Context, Result};
use corelog_testbed::payload::Stamp;
use corelog_testbed::quantity::Thousands;
use foldhash::HashMap;

use crate::Verdict;

/// Upper bound on a producer's sequence in one slice, so that a corrupt stamp cannot cause a huge
/// allocation.
pub const MOST_RECORDS: u64 = 1 << 30;

/// What the producers of one sample have sent.
#[derive(Default)]
pub struct Sent {
    by_producer: Vec<u64>,
    acknowledged: u64,
}

impl Sent {
    pub fn of_one(records: u64, acknowledged: u64) -> Self {
        Self {
            by_producer: vec![records],
            acknowledged,
        }
    }

    /// Adds the producers with the next numbers.
    pub fn extend(&mut self, others: Self) {
        self.by_producer.extend(others.by_producer);
        self.acknowledged += others.acknowledged;
    }

    pub fn records(&self) -> u64 {
        self.by_producer.iter().sum()
    }

    /// Fails, in the name of `what`, unless all records were acknowledged and `read`.
    pub fn verdict(&self, read: &RecordTracker, what: &str) -> Result<Verdict> {
        let verdict = read.account(&self.by_producer, self.acknowledged);
        verdict.with_context(|| what.to_owned())
    }
}

/// What one consumer has seen.
#[derive(Default)]
pub struct RecordTracker {
    seen: Vec<SequenceSet>,
    /// Each producer's index in `seen`.
    producers: HashMap<u32, usize>,
    /// The highest sequence by partition and producer, except that of `batch`.
    highest: HashMap<(i32, u32), u64>,
    batch: Option<Batch>,
    duplicated: u64,
    reordered: u64,
    damaged: u64,
}

/// What the last record has looked up. The other records of its batch need the same.
#[derive(Clone, Copy)]
struct Batch {
    /// The partition and the producer.
    key: (i32, u32),
    seen_index: usize,
    highest: u64,
}

/// A bitset of sequence numbers.
#[derive(Default)]
struct SequenceSet(Vec<u64>);

impl SequenceSet {
    /// True if it was not there yet.
    #[inline]
    fn insert(&mut self, sequence: u64) -> bool {
        let (word, bit) = ((sequence / 64) as usize, 1 << (sequence % 64));
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        let new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        new
    }

    fn contains(&self, sequence: u64) -> bool {
        let word = self.0.get((sequence / 64) as usize).copied().unwrap_or(0);
        word & (1 << (sequence % 64)) != 0
    }

    fn merge(&mut self, other: &Self) -> u64 {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        let mut twice = 0;
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            twice += u64::from((*mine & theirs).count_ones());
            *mine |= theirs;
        }
        twice
    }
}

impl RecordTracker {
    /// Adds a consumed record; `stamp` is `None` if it is corrupt. Returns whether it is intact and
    /// new.
    #[inline]
    pub(crate) fn enter(&mut self, partition: i32, stamp: Option<Stamp>) -> bool {
        let Some(stamp) = stamp.filter(|stamp| stamp.sequence < MOST_RECORDS) else {
            self.damaged += 1;
            return false;
        };
        let key = (partition, stamp.producer);
        let batch = match &mut self.batch {
            Some(batch) if batch.key == key => batch,
            _ => {
                let batch = self.look_up(key);
                self.batch.insert(batch)
            }
        };
        let new = self.seen[batch.seen_index].insert(stamp.sequence);
        if !new {
            self.duplicated += 1;
        } else if stamp.sequence < batch.highest {
            self.reordered += 1;
        }
        batch.highest = batch.highest.max(stamp.sequence);
        new
    }

    #[inline(never)]
    fn look_up(&mut self, key: (i32, u32)) -> Batch {
        if let Some(last) = self.batch {
            self.highest.insert(last.key, last.highest);
        }
        Batch {
            key,
            seen_index: self.index_of(key.1),
            highest: self.highest.get(&key).copied().unwrap_or(0),
        }
    }

    fn index_of(&mut self, producer: u32) -> usize {
        *self.producers.entry(producer).or_insert_with(|| {
            self.seen.push(SequenceSet::default());
            self.seen.len() - 1
        })
    }

    fn seen_of(&self, producer: u32) -> &SequenceSet {
        static NOTHING: SequenceSet = SequenceSet(Vec::new());
        (self.producers.get(&producer)).map_or(&NOTHING, |index| &self.seen[*index])
    }

    /// Merges another consumer's tracker into this one.
    pub fn merge(&mut self, other: &Self) {
        for &producer in other.producers.keys() {
            let index = self.index_of(producer);
            self.duplicated += self.seen[index].merge(other.seen_of(producer));
        }
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.damaged += other.damaged;
    }

    /// Like [`RecordTracker::verdict`], but fails on a bad verdict.
    ///
    /// # Errors
    /// Records are missing, corrupt or reordered, which invalidates the measurement.
    fn account(&self, sent: &[u64], acknowledged: u64) -> Result<Verdict> {
        let verdict = self.verdict(sent, acknowledged);
        if verdict.is_good() {
            return Ok(verdict);
        }
        let mut faults = vec![format!(
            "the broker does not keep what it is given: {} records sent, {} acknowledged, {} came back",
            Thousands(verdict.sent),
            Thousands(verdict.acknowledged),
            Thousands(verdict.read_back)
        )];
        if let Some((producer, missing)) = self.first_missing(sent) {
            faults.push(format!(
                "missing are records {} to {} of producer {producer}{}",
                Thousands(missing.start),
                Thousands(missing.end - 1),
                match missing.end - missing.start == verdict.sent - verdict.read_back {
                    true => "",
                    false => " and others",
                }
            ));
        }
        if verdict.reordered > 0 {
            faults.push(format!("{} out of order", Thousands(verdict.reordered)));
        }
        if verdict.damaged > 0 {
            let damaged = Thousands(verdict.damaged);
            faults.push(format!("{damaged} with bytes that were never sent"));
        }
        Err(RecordsLost(faults.join("; ")).into())
    }

    /// The first contiguous range of missing records, with its producer.
    fn first_missing(&self, sent: &[u64]) -> Option<(u32, Range<u64>)> {
        (0u32..).zip(sent).find_map(|(producer, &records)| {
            let seen = self.seen_of(producer);
            let start = (0..records).find(|&sequence| !seen.contains(sequence))?;
            let end = (start..records).find(|&sequence| seen.contains(sequence));
            Some((producer, start..end.unwrap_or(records)))
        })
    }

    /// Compares with `sent`, the record count of each producer.
    fn verdict(&self, sent: &[u64], acknowledged: u64) -> Verdict {
        let mut read_back = 0;
        for (producer, &records) in (0u32..).zip(sent) {
            let seen = self.seen_of(producer);
            read_back += (0..records)
                .filter(|&sequence| seen.contains(sequence))
                .count() as u64;
        }
        let sent = sent.iter().sum();
        Verdict {
            sent,
            acknowledged,
            read_back,
            duplicated: self.duplicated,
            reordered: self.reordered,
            damaged: self.damaged,
        }
    }
}

/// Describes the records that the broker lost, corrupted or reordered.
#[derive(Debug)]
pub struct RecordsLost(String);

impl fmt::Display for RecordsLost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for RecordsLost {}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn stamp(producer: u32, sequence: u64) -> Option<Stamp> {
        let due = Duration::ZERO;
        Some(Stamp {
            producer,
            sequence,
            due,
        })
    }

    #[test]
    fn all_records_of_all_producers_make_a_good_verdict() {
        let (mut first, mut second) = (RecordTracker::default(), RecordTracker::default());
        for sequence in 0..1_000 {
            let tracker = if sequence % 2 == 0 {
                &mut first
            } else {
                &mut second
            };
            let partition = (sequence % 2) as i32;
            tracker.enter(partition, stamp(0, sequence));
            tracker.enter(partition, stamp(1, sequence));
        }
        first.merge(&second);
        let verdict = first.verdict(&[1_000, 1_000], 2_000);
        assert!(verdict.is_good(), "{verdict:?}");
        assert_eq!((verdict.read_back, verdict.duplicated), (2_000, 0));
    }

    #[test]
    fn a_lost_record_is_seen_and_named() {
        let mut tracker = RecordTracker::default();
        for sequence in (0..100).filter(|sequence| ![62, 63].contains(sequence)) {
            tracker.enter(0, stamp(0, sequence));
        }
        let verdict = tracker.verdict(&[100], 100);
        assert_eq!(verdict.read_back, 98);
        assert!(!verdict.is_good());
        let reported = |sent: &[u64]| {
            let acknowledged = sent.iter().sum();
            let account = tracker.account(sent, acknowledged);
            account.map_err(|error| error.to_string())
        };
        let error = reported(&[100]).expect_err("two are missing");
        assert!(error.contains("100 acknowledged, 98 came back"), "{error}");
        assert!(error.ends_with("records 62 to 63 of producer 0"), "{error}");
        let error = reported(&[100, 7]).expect_err("nine are missing");
        assert!(error.ends_with("of producer 0 and others"), "{error}");
        assert_eq!(reported(&[62]), Ok(tracker.verdict(&[62], 62)));
    }

    #[test]
    fn a_record_without_acknowledgement_is_seen() {
        let mut tracker = RecordTracker::default();
        tracker.enter(0, stamp(0, 0));
        assert!(!tracker.verdict(&[1], 0).is_good());
    }

    #[test]
    fn a_record_read_twice_is_a_duplicate_and_no_fault() {
        let (mut first, mut second) = (RecordTracker::default(), RecordTracker::default());
        let new = [0, 1, 0, 1, 2].map(|sequence| first.enter(0, stamp(0, sequence)));
        assert_eq!(new, [true, true, false, false, true]);
        second.enter(1, stamp(0, 2));
        first.merge(&second);
        let verdict = first.verdict(&[3], 3);
        assert_eq!(verdict.duplicated, 3);
        assert!(verdict.is_good(), "{verdict:?}");
    }

    #[test]
    fn a_record_behind_a_later_one_of_its_partition_is_seen() {
        let mut tracker = RecordTracker::default();
        for sequence in [0, 2, 1] {
            tracker.enter(0, stamp(0, sequence));
        }
        let verdict = tracker.verdict(&[3], 3);
        assert_eq!((verdict.reordered, verdict.read_back), (1, 3));
        assert!(!verdict.is_good());
    }

    #[test]
    fn a_reordering_is_seen_across_the_batches_of_other_partitions() {
        let mut tracker = RecordTracker::default();
        for (partition, producer, sequence) in [(0, 0, 2), (1, 0, 0), (0, 1, 0), (0, 0, 1)] {
            tracker.enter(partition, stamp(producer, sequence));
        }
        assert_eq!(tracker.verdict(&[3, 1], 4).reordered, 1);
    }

    #[test]
    fn records_that_were_never_sent_are_damaged_and_cost_no_memory() {
        let mut tracker = RecordTracker::default();
        assert!(!tracker.enter(0, None));
        assert!(!tracker.enter(0, stamp(0, u64::MAX)));
        let verdict = tracker.verdict(&[0], 0);
        assert_eq!(verdict.damaged, 2);
        assert!(!verdict.is_good());
    }
}
