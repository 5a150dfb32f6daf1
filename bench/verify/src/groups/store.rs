//! The exactly-once checker: models an external store that saves results and offsets atomically.

use crate::faults::{FaultKind, Faults};

pub(crate) struct Store {
    /// The next offset of each partition.
    next: Vec<usize>,
    /// The result: a record count per key.
    counted: Vec<u64>,
    /// Records that came again from a member that did not know yet that it had lost the partition,
    /// or from its successor.
    refused: u64,
    faults: Faults,
}

impl Store {
    pub(crate) fn new(partitions: usize, keys: usize) -> Self {
        Self {
            next: vec![0; partitions],
            counted: vec![0; keys],
            refused: 0,
            faults: Faults::default(),
        }
    }

    /// The offset at which a member resumes.
    pub(crate) fn next(&self, partition: usize) -> usize {
        self.next[partition]
    }

    /// Stores a record's result and offset atomically. Rejects duplicates.
    pub(crate) fn store(&mut self, partition: usize, offset: usize, key: u32, sequence: u64) {
        let next = &mut self.next[partition];
        if offset < *next {
            self.refused += 1;
            return;
        }
        if offset > *next {
            let next = *next;
            let what =
                || format!("partition {partition}: {offset} was delivered instead of {next}");
            self.faults.note(FaultKind::Skipped, what);
        }
        *next = offset + 1;
        let Some(counted) = self.counted.get_mut(key as usize) else {
            let what = || format!("partition {partition}, offset {offset}: no such key");
            self.faults.note(FaultKind::Stranger, what);
            return;
        };
        if sequence != *counted {
            let counted = *counted;
            let what = || {
                format!(
                    "key {key}: record {sequence} came when {counted} were counted, partition \
                     {partition}, offset {offset}"
                )
            };
            self.faults.note(FaultKind::NotExactlyOnce, what);
        }
        *counted += 1;
    }

    pub(crate) fn all_next(&self) -> Vec<usize> {
        self.next.clone()
    }

    /// Checks against the final end offsets. Returns the faults and the number of rejected records.
    pub(crate) fn finish(&mut self, ends: &[usize]) -> (Faults, u64) {
        for (partition, (next, end)) in self.next.iter().zip(ends).enumerate() {
            if next != end {
                let what = || format!("partition {partition}: stored through {next} of {end}");
                self.faults.note(FaultKind::NotExactlyOnce, what);
            }
        }
        (std::mem::take(&mut self.faults), self.refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(faults: &Faults) -> Vec<FaultKind> {
        faults.counts.keys().copied().collect()
    }

    #[test]
    fn what_is_delivered_again_is_rejected_and_counts_once() {
        let mut store = Store::new(1, 1);
        for offset in [0, 1, 0, 1, 2] {
            store.store(0, offset, 0, offset as u64);
        }
        let (faults, rejected) = store.finish(&[3]);
        assert_eq!((kinds(&faults), rejected), (vec![], 2));
    }

    #[test]
    fn a_skipped_record_is_found() {
        let mut store = Store::new(1, 2);
        store.store(0, 0, 0, 0);
        store.store(0, 2, 1, 0);
        assert_eq!(kinds(&store.finish(&[3]).0), [FaultKind::Skipped]);
    }

    #[test]
    fn a_record_that_counts_twice_under_another_offset_is_found() {
        let mut store = Store::new(1, 1);
        store.store(0, 0, 0, 0);
        store.store(0, 1, 0, 0);
        assert_eq!(kinds(&store.finish(&[2]).0), [FaultKind::NotExactlyOnce]);
    }

    #[test]
    fn a_partition_that_was_not_stored_to_its_end_is_found() {
        let mut store = Store::new(2, 1);
        store.store(0, 0, 0, 0);
        assert_eq!(kinds(&store.finish(&[1, 1]).0), [FaultKind::NotExactlyOnce]);
    }
}
