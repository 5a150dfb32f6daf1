//! Example state for tests, also for those of the checkpoint format.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::Bytes;
use corelog_protocol::record::{
    BatchBuilder, BatchView, EndMarker, ProducerStamp, coordinator_batch, patch_log_append_time,
};
use corelog_protocol::{
    Compression, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TransactionOutcome,
};

use super::Producers;

/// The bytes of two producers, one of whose batches the leader stamped.
pub(crate) fn example_producers() -> Bytes {
    let mut producers = Producers::default();
    apply_batch(&mut producers, (7, 2, 40, 3), 120, 1_700_000_000_000);
    apply_batch(&mut producers, (7, 2, 43, 1), 130, 1_700_000_000_500);
    let mut stamped = batch(9, 0, i32::MAX, 2);
    patch_log_append_time(&mut stamped, Timestamp::new(1_700_000_001_000));
    let (stamped, _) = BatchView::parse(&stamped).unwrap();
    producers.apply_batch(stamped.header(), Offset::new(188), 1_700_000_001_000);
    producers.encode_at(Offset::new(190))
}

/// Adds a producer with an open transaction, and one known only from a marker.
pub fn example_producers_in_transactions() -> Bytes {
    let mut producers = Producers::decode(&example_producers(), i64::MIN);
    open(&mut producers, 11, 135);
    end(&mut producers, 12, 4, 140);
    producers.encode_at(Offset::new(190))
}

/// A transaction of epoch 0 begins.
pub(super) fn open(producers: &mut Producers, id: i64, offset: i64) {
    let bytes = coordinator_batch(
        &batch(id, 0, 0, 1),
        ProducerId::new(id),
        ProducerEpoch::ZERO,
    );
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    producers.apply_batch(batch.header(), Offset::new(offset), 1_700_000_002_000);
}

pub(super) fn end(producers: &mut Producers, id: i64, epoch: i16, offset: i64) {
    let marker = EndMarker {
        producer_id: ProducerId::new(id),
        producer_epoch: ProducerEpoch::new(epoch),
        outcome: TransactionOutcome::Commit,
        coordinator_epoch: 6,
    };
    producers.apply_marker(&marker, Offset::new(offset), 1_700_000_003_000);
}

pub(super) fn batch(id: i64, epoch: i16, sequence: i32, records: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 1024);
    for _ in 0..records {
        builder
            .append(Timestamp::new(1), None, Some(b"x"), &[])
            .unwrap();
    }
    let stamp = ProducerStamp {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(epoch),
        base_sequence: Sequence::new(sequence),
        transactional: false,
    };
    builder.finish(Some(stamp)).to_vec()
}

pub(super) fn apply_batch(
    producers: &mut Producers,
    (id, epoch, sequence, records): (i64, i16, i32, usize),
    base_offset: i64,
    now_ms: i64,
) -> bool {
    let bytes = batch(id, epoch, sequence, records);
    let (batch, _) = BatchView::parse(&bytes).unwrap();
    producers.apply_batch(batch.header(), Offset::new(base_offset), now_ms)
}
