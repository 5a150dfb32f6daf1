//! Compares the replicas of a compacted partition, including internal topics. Brokers compact
//! independently, so replicas match if every key has the same latest record and no offset holds
//! different records.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::Result;
use corelog_protocol::record::{BatchView, EndMarker};
use corelog_protocol::{ProducerId, TransactionOutcome};

use super::replicas::Replicas;
use crate::faults::{FaultKind, Faults};

const LARGEST_BATCH: usize = 64 << 20;

/// A replica's contents, with keys and records reduced to hashes.
#[derive(Default)]
struct ReplicaContents {
    /// By offset, rising.
    records: Vec<(i64, u64)>,
    /// The latest committed write of each key below the end offset.
    newest: BTreeMap<u64, Write>,
    /// Keys written after the end offset, which not every replica has to have.
    unsettled: BTreeSet<u64>,
    /// Transactions that have no marker so far.
    open: BTreeMap<ProducerId, Vec<(u64, Write)>>,
}

#[derive(Clone, Copy)]
struct Write {
    offset: i64,
    is_tombstone: bool,
}

/// Compares records below the end offset only, because coordinators write until they stop. Returns
/// the number of keys.
pub(super) fn compare(replicas: &Replicas, faults: &mut Faults) -> Result<u64> {
    let end = replicas.end;
    let all = replicas.read::<ReplicaContents>(faults, |held, batch| held.take(batch, end))?;
    let is_settled = |key: &u64| all.iter().all(|(_, it)| !it.unsettled.contains(key));
    let mut keys = BTreeSet::new();
    for (_, held) in &all {
        keys.extend(held.newest.keys().copied().filter(is_settled));
    }
    let name = &replicas.name;
    for (place, (broker, here)) in all.iter().enumerate() {
        for (other, there) in &all[..place] {
            if let Some(offset) = here.differs_from(there) {
                faults.note(FaultKind::ReplicasDiffer, || {
                    format!(
                        "{name}: brokers {broker} and {other} have different records at {offset}"
                    )
                });
            }
            let mut kept = keys.iter().map(|key| (here.kept(*key), there.kept(*key)));
            if let Some((ours, theirs)) = kept.find(|(ours, theirs)| ours != theirs) {
                faults.note(FaultKind::ReplicasDiffer, || {
                    format!(
                        "{name}: a key's newest record is at {ours:?} on broker {broker}, \
                         at {theirs:?} on broker {other}"
                    )
                });
            }
        }
    }
    Ok(keys.len() as u64)
}

impl ReplicaContents {
    fn take(&mut self, batch: &BatchView<'_>, end: i64) -> Result<(), String> {
        if let Some(marker) = EndMarker::of(batch) {
            let writes = self.open.remove(&marker.producer_id).unwrap_or_default();
            if marker.outcome == TransactionOutcome::Commit {
                for (key, write) in writes {
                    self.decide(key, write, batch.base_offset().get() < end);
                }
            }
        }
        let (epoch, producer) = (batch.partition_leader_epoch(), batch.producer_id());
        let mut scratch = Vec::new();
        let records = batch.records(&mut scratch, LARGEST_BATCH);
        for record in records.map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let offset = record.offset.get();
            if offset < end {
                let whole = digest((record.key, record.value, epoch, producer));
                self.records.push((offset, whole));
            }
            if batch.is_control() {
                continue;
            }
            let (key, is_tombstone) = (digest(record.key), record.value.is_none());
            let write = Write {
                offset,
                is_tombstone,
            };
            match producer.filter(|_| batch.is_transactional()) {
                Some(producer) => self.open.entry(producer).or_default().push((key, write)),
                None => self.decide(key, write, offset < end),
            }
        }
        Ok(())
    }

    fn decide(&mut self, key: u64, write: Write, is_below_the_end: bool) {
        if !is_below_the_end {
            self.unsettled.insert(key);
        } else if self
            .newest
            .get(&key)
            .is_none_or(|it| it.offset < write.offset)
        {
            self.newest.insert(key, write);
        }
    }

    /// The offset of the record for `key` that compaction must retain.
    fn kept(&self, key: u64) -> Option<i64> {
        let newest = self.newest.get(&key)?;
        (!newest.is_tombstone).then_some(newest.offset)
    }

    /// The first offset at which both have a record, and not the same.
    fn differs_from(&self, other: &Self) -> Option<i64> {
        self.records.iter().find_map(|&(offset, record)| {
            let place = other
                .records
                .binary_search_by_key(&offset, |it| it.0)
                .ok()?;
            (other.records[place].1 != record).then_some(offset)
        })
    }
}

fn digest(what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::record::{BatchBuilder, coordinator_batch, patch_base_offset};
    use corelog_protocol::{Compression, LeaderEpoch, Offset, ProducerEpoch, Timestamp};

    use super::super::replicas::tests::on_disk;
    use super::*;

    /// A word for each offset: `a1` gives a key a value, `a` deletes it, `a1?` does so in a
    /// transaction, `+` commits that and `-` aborts it. Compaction has taken `.`.
    fn segment(log: &str) -> Vec<u8> {
        let (id, epoch, time) = (ProducerId::ZERO, ProducerEpoch::ZERO, Timestamp::new(1));
        let marker = |outcome| EndMarker {
            producer_id: id,
            producer_epoch: epoch,
            outcome,
            coordinator_epoch: 0,
        };
        let mut bytes = Vec::new();
        for (offset, word) in (0..).zip(log.split(' ')) {
            let batch = match word {
                "." => continue,
                "+" => marker(TransactionOutcome::Commit).batch(time),
                "-" => marker(TransactionOutcome::Abort).batch(time),
                _ => {
                    let (key, value) = (word.as_bytes().get(..1), word.as_bytes().get(1..2));
                    let mut builder = BatchBuilder::new(Compression::None, 100);
                    builder.append(time, key, value, &[]).unwrap();
                    let batch = builder.finish(None);
                    match word.ends_with('?') {
                        true => coordinator_batch(&batch, id, epoch),
                        false => batch,
                    }
                }
            };
            let mut batch = batch.to_vec();
            patch_base_offset(&mut batch, Offset::new(offset), LeaderEpoch::ZERO);
            bytes.extend(batch);
        }
        bytes
    }

    /// Below offset 4.
    fn are_equal(one: &str, other: &str) -> bool {
        let (one, other) = (segment(one), segment(other));
        let (_dir, replicas) = on_disk(&[one.as_slice()], &[other.as_slice()], 4);
        let mut faults = Faults::default();
        compare(&replicas, &mut faults).unwrap();
        faults.is_empty()
    }

    #[test]
    fn replicas_are_equal_however_far_each_is_compacted() {
        assert!(are_equal("a1 b1 b a2", ". . . a2"));
        assert!(are_equal("a1 a2? - b1", "a1 . . b1"));
        assert!(are_equal("a1 a2? + b1", ". a2? + b1"));
        assert!(are_equal("a1 b1 c1 d1", ". b1 c1 d1 a2"));
    }

    #[test]
    fn a_missing_record_tombstone_or_marker_and_another_value_are_found() {
        let whole = "a1 a2 b1 c1";
        for other in ["a1 . b1 c1", "a1 a2 . c1", "a9 a2 b1 c1", "a1 a2 b1"] {
            assert!(!are_equal(whole, other), "{other}");
        }
        assert!(!are_equal("a1 a b1 c1", "a1 . b1 c1"));
        assert!(!are_equal("a1 a2? + b1", "a1 a2? . b1"));
    }
}
