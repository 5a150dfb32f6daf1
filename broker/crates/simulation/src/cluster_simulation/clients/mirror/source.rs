//! One partition of the cluster that is mirrored. It remembers every batch that it ever had.

use corelog_protocol::record::{
    BatchBuilder, BatchView, EndMarker, ProducerStamp, patch_base_offset, patch_log_append_time,
};
use corelog_protocol::{
    Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
    TransactionOutcome,
};
use corelog_runtime::{random_u64, unix_millis};

use crate::cluster_simulation::model::ensure;
use crate::cluster_simulation::random::{any, draw, once_in, pick};

pub(super) const SOURCE_EPOCH: LeaderEpoch = LeaderEpoch::new(7);
/// A new cluster gives out the same ids first.
const PRODUCERS: [i64; 4] = [1, 0, 1_000, 2_000];
pub(super) const TRANSACTIONAL: ProducerId = ProducerId::new(PRODUCERS[0]);

#[derive(Default)]
pub(super) struct Source {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The first offset of the open transaction.
    pub(super) open_since: Option<Offset>,
    batches: Vec<Batch>,
    sequences: [Sequence; PRODUCERS.len()],
}

struct Batch {
    bytes: Vec<u8>,
    is_compacted_away: bool,
}

impl Batch {
    fn view(&self) -> BatchView<'_> {
        BatchView::parse(&self.bytes).unwrap().0
    }

    fn equals_but_for_its_epoch(&self, other: &BatchView<'_>) -> bool {
        let mut bytes = other.bytes().to_vec();
        patch_base_offset(&mut bytes, other.base_offset(), SOURCE_EPOCH);
        bytes == self.bytes
    }
}

/// A batch that equals no other.
pub(super) fn new_batch(records: i32, stamp: Option<ProducerStamp>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 128);
    for _ in 0..records {
        let value = random_u64().to_le_bytes().repeat(pick(&[1, 1, 100]));
        builder
            .append(Timestamp::new(unix_millis()), None, Some(&value), &[])
            .unwrap();
    }
    builder.finish(stamp).to_vec()
}

impl Source {
    /// Appends, compacts or deletes.
    pub(super) fn change(&mut self) {
        match draw(0..40) {
            // The new start may lie inside a batch.
            0 => {
                self.start = self
                    .start
                    .max(Offset::new((self.end.get() - pick(&[0, 2, 30])).max(0)))
            }
            1 if self.open_since.is_none() && once_in(4) => {
                self.end = Offset::new(self.end.get() + pick(&[1, 1_000, 5_000_000_000]));
                self.start = self.end;
            }
            2..8 => {
                let recent = self.batches.iter_mut().rev().skip(1).take(8);
                if let Some(batch) = any(recent.filter(|it| !it.view().is_transactional())) {
                    batch.is_compacted_away = true;
                }
            }
            8..14 if self.open_since.take().is_some() => {
                let marker = EndMarker {
                    producer_id: TRANSACTIONAL,
                    producer_epoch: ProducerEpoch::ZERO,
                    outcome: pick(TransactionOutcome::ALL),
                    coordinator_epoch: 3,
                };
                self.append(marker.batch(Timestamp::new(unix_millis())).to_vec());
            }
            _ => self.produce(),
        }
    }

    fn produce(&mut self) {
        let (producer, records) = (pick(&[0, 0, 1, 2, 3, 4]), pick(&[1, 1, 4]));
        let stamp = self
            .sequences
            .get_mut(producer)
            .map(|next: &mut Sequence| ProducerStamp {
                id: ProducerId::new(PRODUCERS[producer]),
                epoch: ProducerEpoch::ZERO,
                base_sequence: std::mem::replace(next, next.advance(records)),
                transactional: producer == 0,
            });
        if producer == 0 {
            self.open_since.get_or_insert(self.end);
        }
        let mut bytes = new_batch(records, stamp);
        if once_in(8) {
            patch_log_append_time(&mut bytes, Timestamp::new(unix_millis()));
        }
        self.append(bytes);
    }

    fn append(&mut self, mut bytes: Vec<u8>) {
        patch_base_offset(&mut bytes, self.end, SOURCE_EPOCH);
        let batch = Batch {
            bytes,
            is_compacted_away: false,
        };
        self.end = batch.view().next_offset();
        self.batches.push(batch);
    }

    /// The batches that a consumer gets from `from` on.
    pub(super) fn read(&self, from: Offset) -> impl Iterator<Item = BatchView<'_>> {
        let rest = self.history_from(from.max(self.start));
        rest.filter(|it| !it.is_compacted_away).map(Batch::view)
    }

    fn history_from(&self, from: Offset) -> impl Iterator<Item = &Batch> + use<'_> {
        let passed = self
            .batches
            .partition_point(|it| it.view().next_offset() <= from);
        self.batches[passed..].iter()
    }

    pub(super) fn has_had(&self, batch: &BatchView<'_>) -> bool {
        let original = self.history_from(batch.base_offset()).next();
        original.is_some_and(|it| it.equals_but_for_its_epoch(batch))
    }

    /// Checks the first batch that a mirror has from `from` on.
    pub(super) fn check_copy(&self, from: Offset, batch: &BatchView<'_>) -> Result<(), String> {
        let (base, is_copy) = (batch.base_offset(), self.has_had(batch));
        let is_abort =
            EndMarker::of(batch).is_some_and(|it| it.outcome == TransactionOutcome::Abort);
        ensure!(
            is_copy || batch.record_count() == 0 || is_abort && base < self.start,
            "holds other bytes than the source at offset {base}: {:?}",
            batch.header()
        );
        self.check_gap(from, if is_copy { base } else { batch.next_offset() })
    }

    pub(super) fn check_gap(&self, from: Offset, to: Offset) -> Result<(), String> {
        let next = self.read(from).next().map_or(to, |it| it.base_offset());
        ensure!(
            from >= to || next >= to,
            "lacks the source's batch at offset {next}"
        );
        Ok(())
    }
}
