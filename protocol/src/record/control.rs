//! The marker that ends a transaction in one partition: a control batch of one record (KIP-98).

use bytes::Bytes;
use zerocopy::FromBytes;

use super::builder::BatchBuilder;
use super::header::{Attributes, BatchHeader};
use super::patch::seal;
use super::view::BatchView;
use crate::{Compression, ProducerEpoch, ProducerId, Timestamp, TransactionOutcome};

/// Size of a marker's batch as Kafka and Corelog write it.
pub const END_MARKER_BYTES: usize = 78;

/// The decompression limit for markers written by other implementations.
const MAX_DECOMPRESSED_BYTES: usize = 4096;

/// Ends the open transaction of one producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndMarker {
    /// The transaction's producer id.
    pub producer_id: ProducerId,
    /// The epoch that the producer has from here on.
    pub producer_epoch: ProducerEpoch,
    /// Commit or abort.
    pub outcome: TransactionOutcome,
    /// The epoch of the coordinator that decided; -1 where none did.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// The marker as a batch with base offset 0.
    pub fn batch(&self, timestamp: Timestamp) -> Bytes {
        // Key and value begin with their version, 0.
        let [high, low] = self.outcome.id().to_be_bytes();
        let key = [0, 0, high, low];
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        let mut builder = BatchBuilder::new(Compression::None, END_MARKER_BYTES);
        let appended = builder.append(
            timestamp.max(Timestamp::NONE),
            Some(&key),
            Some(&value),
            &[],
        );
        appended.expect("a marker is small, and its timestamp in range");
        let batch = builder.finish(None);
        in_transaction(&batch, self.producer_id, self.producer_epoch, true)
    }

    /// The marker that a batch holds. `None` for records, for other control batches, for a marker
    /// that compaction has emptied, and for one that cannot be read. The CRC is not looked at.
    pub fn of(batch: &BatchView<'_>) -> Option<Self> {
        if !batch.is_control() {
            return None;
        }
        let mut decompressed = Vec::new();
        let records = batch.records(&mut decompressed, MAX_DECOMPRESSED_BYTES);
        let record = records.ok()?.next()?.ok()?;
        // Later versions may only add to the end of both.
        let kind = i16::from_be_bytes(*record.key?.get(2..)?.first_chunk()?);
        let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
        Some(Self {
            producer_id: batch.producer_id()?,
            producer_epoch: batch.producer_epoch()?,
            outcome: TransactionOutcome::from_id(kind)?,
            coordinator_epoch,
        })
    }
}

/// Stamps a batch as part of a producer's transaction, without sequence numbers, for a coordinator
/// writing on the producer's behalf. [`BatchView::validate`] rejects it, since clients may not send
/// one.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn coordinator_batch(batch: &[u8], id: ProducerId, epoch: ProducerEpoch) -> Bytes {
    in_transaction(batch, id, epoch, false)
}

fn in_transaction(batch: &[u8], id: ProducerId, epoch: ProducerEpoch, is_control: bool) -> Bytes {
    let header = BatchHeader::read_from_prefix(batch).map_err(|_| "too short");
    let (mut header, _) = header.expect("a batch has a header");
    let attributes = Attributes::from_bits(header.attributes.get());
    let attributes = attributes.with_transactional(true).with_control(is_control);
    header.attributes.set(attributes.bits());
    header.producer_id.set(id.get());
    header.producer_epoch.set(epoch.get());
    header.base_sequence.set(-1);
    let mut batch = batch.to_vec();
    seal(header, &mut batch);
    batch.into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;
    use crate::record::{BatchError, empty_batch};

    fn marker(outcome: TransactionOutcome) -> EndMarker {
        EndMarker {
            producer_id: ProducerId::new(7),
            producer_epoch: ProducerEpoch::new(3),
            outcome,
            coordinator_epoch: 0x0102_0304,
        }
    }

    #[test]
    fn a_marker_is_read_as_it_was_written_and_rejected_from_clients() {
        for &outcome in TransactionOutcome::ALL {
            let bytes = marker(outcome).batch(Timestamp::new(1_000));
            assert_eq!(bytes.len(), END_MARKER_BYTES);
            let (batch, _) = BatchView::parse(&bytes).unwrap();
            assert_eq!(EndMarker::of(&batch), Some(marker(outcome)));
            assert_eq!(batch.validate(), Err(BatchError::Control));
        }
    }

    #[test]
    fn a_decoder_that_is_not_ours_finds_kafka_s_key_and_value() {
        let mut bytes = marker(TransactionOutcome::Commit).batch(Timestamp::new(1_000));
        let records = RecordBatchDecoder::decode(&mut bytes).unwrap().records;
        let [record] = &records[..] else {
            panic!("{records:?}");
        };
        assert!(record.control && record.transactional);
        assert_eq!((record.producer_id, record.producer_epoch), (7, 3));
        assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, 1][..]));
        assert_eq!(record.value.as_deref(), Some(&[0, 0, 1, 2, 3, 4][..]));
    }

    #[test]
    fn an_emptied_marker_says_nothing() {
        let bytes = marker(TransactionOutcome::Abort).batch(Timestamp::new(1_000));
        let mut emptied = Vec::new();
        empty_batch(&BatchView::parse(&bytes).unwrap().0, &mut emptied);
        assert_eq!(EndMarker::of(&BatchView::parse(&emptied).unwrap().0), None);
    }

    #[test]
    fn a_coordinator_s_batch_is_transactional_and_no_client_may_send_it() {
        let mut builder = BatchBuilder::new(Compression::None, 0);
        builder
            .append(Timestamp::new(1), Some(&[0, 0, 0, 1]), Some(&[0; 6]), &[])
            .unwrap();
        let bytes = coordinator_batch(
            &builder.finish(None),
            ProducerId::new(7),
            ProducerEpoch::ZERO,
        );
        let (batch, _) = BatchView::parse(&bytes).unwrap();
        assert_eq!(batch.verify_crc(), Ok(()));
        assert!(batch.is_transactional());
        assert_eq!(batch.base_sequence(), None);
        assert_eq!(EndMarker::of(&batch), None);
        assert!(matches!(batch.validate(), Err(BatchError::Producer { .. })));
    }
}
