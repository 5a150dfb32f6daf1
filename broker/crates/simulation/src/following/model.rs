//! The invariants, unless there was an unclean election:
//!
//! 1. Below any replica's high watermark the record at an offset never changes, even across
//!    restarts, and is the one acknowledged at acks=all.
//! 2. No high watermark or acknowledgement exceeds the highest high watermark that a leader has
//!    exposed.
//! 3. Every electable replica holds the log up to there at the topic's durability, and no record
//!    whose deletion was acknowledged.
//! 4. No record of an idempotent producer is committed twice.
//! 5. At the end, every replica holds all committed records that were not deleted or compacted, and
//!    no record whose tombstone was dropped.
//!
//! In every run, the replicas end up byte-identical.

use std::collections::{BTreeMap, BTreeSet};

use corelog_log::PartitionLog;
use corelog_protocol::record::split_batches;
use corelog_protocol::{BrokerId, Offset};
use corelog_replica::partition::ProduceOutcome;
use futures_util::future::join;

use super::Cluster;
use super::broker::BrokerProcess;

#[derive(Default)]
pub(super) struct Model {
    /// The first violation.
    pub(super) failure: Option<String>,
    pub(super) seen: BTreeSet<Coverage>,
    numbers: u64,
    sent: BTreeMap<u64, Record>,
    /// The number of the record at each offset; none for a marker.
    committed: BTreeMap<Offset, Option<u64>>,
    first_offsets: BTreeMap<u64, Offset>,
    /// The highest that any leader has exposed.
    high_watermark: i64,
    /// The highest log start offset of any replica, and the highest of an acknowledged deletion.
    log_start: i64,
    deleted_below: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) number: u64,
    pub(super) key: String,
    pub(super) is_tombstone: bool,
    pub(super) is_idempotent: bool,
    pub(super) is_aborted: bool,
}

/// Situations that the seeds must cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coverage {
    Agreement,
    Cut,
    SecondCut,
    CopyBehindTheStart,
    CopyForTombstones,
    StartWithinABatch,
    Gap,
    DamageRefused,
    Retry,
    HighWatermarkKept,
}

impl Coverage {
    pub(super) const ALL: [Self; 10] = [
        Self::Agreement,
        Self::Cut,
        Self::SecondCut,
        Self::CopyBehindTheStart,
        Self::CopyForTombstones,
        Self::StartWithinABatch,
        Self::Gap,
        Self::DamageRefused,
        Self::Retry,
        Self::HighWatermarkKept,
    ];
}

impl Model {
    pub(super) fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(super) fn sent(&mut self, records: &[Record]) {
        self.sent
            .extend(records.iter().map(|it| (it.number, it.clone())));
    }

    fn commit(&mut self, offset: Offset, number: Option<u64>) -> Result<(), String> {
        let before = *self.committed.entry(offset).or_insert(number);
        if before != number {
            return Err(format!(
                "offset {offset} was committed with record {before:?}, and has {number:?}"
            ));
        }
        let Some(number) = number.filter(|it| self.sent[it].is_idempotent) else {
            return Ok(());
        };
        let other = *self.first_offsets.entry(number).or_insert(offset);
        // A recopied log has no producer state for records deleted earlier.
        match other == offset || other.min(offset).get() < self.log_start {
            true => Ok(()),
            false => Err(format!(
                "record {number} stands at offsets {other} and {offset}"
            )),
        }
    }

    /// Checks a whole log, which starts at `start`, against all that was committed.
    fn check_whole(
        &self,
        start: Offset,
        held: &BTreeMap<Offset, Option<u64>>,
        compacts: bool,
    ) -> Result<(), String> {
        let records = self.committed.range(start..);
        let records: Vec<_> = records
            .filter_map(|(offset, number)| Some((*offset, &self.sent[number.as_ref()?])))
            .collect();
        let last: BTreeMap<&str, (Offset, &Record)> =
            records.iter().map(|it| (it.1.key.as_str(), *it)).collect();
        for (offset, record) in &records {
            let (last_offset, last) = last[record.key.as_str()];
            let may_go =
                compacts && (*offset < last_offset || record.is_tombstone || record.is_aborted);
            match held.contains_key(offset) {
                false if !may_go => return Err(format!("{record:?} at offset {offset} is lost")),
                true if !record.is_tombstone
                    && last.is_tombstone
                    && !held.contains_key(&last_offset) =>
                {
                    // An earlier tombstone behind it deletes it as well.
                    let deletes = |(at, it): &&(Offset, &Record)| {
                        at > offset && it.key == record.key && held.contains_key(at)
                    };
                    if !records.iter().any(|it| deletes(&it)) {
                        return Err(format!(
                            "{record:?} at offset {offset} has outlived its tombstone"
                        ));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Cluster {
    pub(super) fn fail(&self, failure: String) {
        self.model.borrow_mut().failure.get_or_insert(failure);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.model.borrow().failure.is_some()
    }

    pub(super) fn saw(&self, seen: Coverage) {
        self.model.borrow_mut().seen.insert(seen);
    }

    /// Records the response to an acks=all produce.
    pub(super) fn record_response(&self, records: &[Record], outcome: &ProduceOutcome) {
        let (Ok(produced), Some(marks)) = (&outcome.result, outcome.marks) else {
            return;
        };
        self.check(|model| {
            if produced.last_offset >= marks.high_watermark {
                return Err(format!("{produced:?} was acknowledged at {marks:?}"));
            }
            let mut offsets = (produced.base_offset.get()..).map(Offset::new).zip(records);
            offsets.try_for_each(|(offset, record)| model.commit(offset, Some(record.number)))
        });
    }

    /// A deletion of records has succeeded.
    pub(super) fn deleted(&self, below: Offset) {
        self.check(|model| {
            model.deleted_below = model.deleted_below.max(below.get());
            Ok(())
        });
        self.check_holders();
    }

    /// Checks a replica's offsets, and its newly committed records, on every change.
    pub(super) async fn watch(&self, process: &BrokerProcess) {
        let partition = &process.partition;
        if partition.offsets().high_watermark > process.log.log_start_offset() {
            self.saw(Coverage::HighWatermarkKept);
        }
        let check_offsets = async {
            loop {
                let changed = partition.changed();
                self.check_marks(process);
                changed.await;
            }
        };
        let read = async {
            let mut from = Offset::ZERO;
            if self.plan.is_unclean {
                return;
            }
            loop {
                let changed = partition.changed();
                let until = partition.offsets().high_watermark;
                let bytes = read(&process.log, from, until).await;
                // The records may be gone if the log was reset meanwhile.
                self.check_committed(&bytes.unwrap_or_default(), until);
                from = until;
                changed.await;
            }
        };
        join(check_offsets, read).await;
    }

    pub(super) fn check_marks(&self, process: &BrokerProcess) {
        let marks = process.partition.offsets();
        self.check(|model| {
            let (start, end) = (marks.log_start_offset.get(), marks.high_watermark.get());
            if process.partition.epoch_if_leader().is_some() {
                model.high_watermark = model.high_watermark.max(end);
            }
            model.log_start = model.log_start.max(start);
            match end <= model.high_watermark {
                true => Ok(()),
                false => Err(format!(
                    "broker {} has {marks:?}, above all that a leader has shown",
                    process.id
                )),
            }
        });
        self.check_holders();
    }

    pub(super) fn check_holders(&self) {
        let metadata = self.metadata.borrow();
        for process in metadata.isr_and_elr().filter_map(|id| self.process(id)) {
            let start = process.log.log_start_offset().get();
            let end = process.log.end_offset_at(self.plan.config.durability).get();
            self.check(|model| match start >= model.deleted_below && end >= model.high_watermark {
                true => Ok(()),
                false => Err(format!(
                    "broker {} holds {start} to {end}, and leaders have shown {} to {}: {metadata:?}",
                    process.id, model.deleted_below, model.high_watermark
                )),
            });
        }
    }

    /// Checks a replica's whole log at the end.
    pub(super) fn check_log(&self, broker: BrokerId, start: Offset, bytes: &[u8]) {
        self.check_committed(bytes, Offset::new(i64::MAX));
        let held = numbers(bytes).into_iter().collect();
        self.check(|model| {
            let checked = model.check_whole(start, &held, self.plan.compacts);
            checked.map_err(|failure| format!("on broker {broker}, {failure}"))
        });
    }

    fn check_committed(&self, bytes: &[u8], until: Offset) {
        let mut numbers = numbers(bytes)
            .into_iter()
            .filter(|(offset, _)| *offset < until);
        self.check(|model| numbers.try_for_each(|(offset, number)| model.commit(offset, number)));
    }

    fn check(&self, check: impl FnOnce(&mut Model) -> Result<(), String>) {
        if !self.plan.is_unclean {
            let checked = check(&mut self.model.borrow_mut());
            checked.unwrap_or_else(|failure| self.fail(failure));
        }
    }
}

/// The batches between two offsets that are not deleted; `None` if the log changed under the read.
pub(super) async fn read(log: &PartitionLog, mut from: Offset, until: Offset) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        from = from.max(log.log_start_offset());
        if from >= until {
            return Some(bytes);
        }
        let read = log.read(from, until, 1 << 20).await.ok()?;
        if read.is_empty() {
            return Some(bytes);
        }
        bytes.extend_from_slice(&read.to_bytes());
        from = read.next_offset;
    }
}

/// The offset and the number of every record; a marker has no number.
fn numbers(bytes: &[u8]) -> Vec<(Offset, Option<u64>)> {
    let (mut numbers, mut decompressed) = (Vec::new(), Vec::new());
    for batch in split_batches(bytes) {
        let batch = batch.unwrap();
        for record in batch.records(&mut decompressed, 0).unwrap() {
            let record = record.unwrap();
            let number = record
                .headers
                .into_iter()
                .next()
                .and_then(|header| header.value);
            let number = number.map(|bytes| u64::from_le_bytes(bytes.try_into().unwrap()));
            numbers.push((record.offset, number));
        }
    }
    numbers
}
