//! Producer batches: open while they fill, then sealed, and split if they turn out too large.

use bytes::{Bytes, BytesMut};
use corelog_protocol::Timestamp;
use corelog_protocol::record::{
    BatchBuilder, BatchView, Header, MAX_BATCH_BYTES, ProducerStamp, patch_producer,
};
use tokio::time::Instant;

use super::delivery::{Completion, Delivery, Written};
use super::memory::{Memory, Reservation};
use super::sequences::after;
use crate::config::ProducerSettings;
use crate::error::ProduceError;
use crate::record::{ProducerRecord, TopicPartition};

/// A batch begins with a buffer of this size, if that holds its first record and would have held
/// its partition's last batch. Only such a buffer is reused.
const SMALL_BATCH_BYTES: usize = 4 << 10;

pub(super) struct OpenBatch {
    pub(super) number: u64,
    builder: Box<BatchBuilder>,
    pub(super) completion: Completion,
    pub(super) opened: Instant,
    reservation: Reservation,
    /// `linger.ms` has elapsed. The batch is ready to send, but accepts records until it is
    /// drained.
    pub(super) due: bool,
}

pub(super) enum OpenError {
    WantsMemory(usize),
    Refused(ProduceError),
}

/// Where a new batch takes its memory from.
pub(super) struct MemorySource<'a> {
    pub(super) memory: &'a Memory,
    /// A reservation that the caller has already waited for.
    pub(super) granted: &'a mut Option<Reservation>,
    /// The size of the partition's previous batch. Preallocating this much usually avoids
    /// reallocation.
    pub(super) last_batch_bytes: usize,
}

impl MemorySource<'_> {
    /// Reserves memory for a new batch of `size` bytes. `Err` has the bytes to wait for.
    fn take(self, size: usize, settings: &ProducerSettings) -> Result<Reservation, usize> {
        let Self {
            memory,
            granted,
            last_batch_bytes,
        } = self;
        let wanted = memory.rounded(size);
        let usual = memory.rounded(last_batch_bytes.min(settings.batch_bytes).max(size));
        granted
            .take_if(|granted| granted.bytes() >= wanted)
            .or_else(|| memory.try_reserve(usual))
            .or_else(|| memory.try_reserve(wanted))
            .ok_or(wanted)
    }
}

/// The capacity to allocate: the reservation, capped at the batch's maximum size.
fn allocated(reservation: &Reservation, size: usize, settings: &ProducerSettings) -> usize {
    reservation.bytes().min(settings.batch_bytes.max(size))
}

/// A batch that takes no more records.
pub(super) struct SealedBatch {
    number: u64,
    /// The index of its first record in the batch that it was split from; 0 for a whole one.
    first: u32,
    /// `None` while the batch is being finished outside the accumulator's lock.
    pub(super) bytes: Option<Bytes>,
    pub(super) records: u32,
    pub(super) completion: Completion,
    pub(super) opened: Instant,
    /// How often it was sent.
    pub(super) attempts: u32,
    /// The producer id, epoch and base sequence, if idempotent.
    pub(super) stamp: Option<ProducerStamp>,
    /// An attempt had an unknown outcome, so the batch may be in the log.
    pub(super) may_be_written: bool,
    /// It was rejected together with other batches, any of which may have caused the error.
    pub(super) is_suspect: bool,
    /// The last attempt's error.
    pub(super) last_failure: Option<String>,
    reservation: Reservation,
}

/// A sealed batch that still needs compression and its CRC. Both happen outside the accumulator's
/// lock.
pub(super) struct UnfinishedBatch {
    number: u64,
    builder: Box<BatchBuilder>,
    stamp: Option<ProducerStamp>,
}

impl OpenBatch {
    pub(super) fn with_record(
        number: u64,
        partition: &TopicPartition,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
        settings: &ProducerSettings,
        source: MemorySource<'_>,
    ) -> Result<(Self, Delivery), OpenError> {
        let mut builder = source.memory.builder(settings.compression);
        let size = size_after(&builder, timestamp, record);
        check_size(size, settings, source.memory).map_err(OpenError::Refused)?;
        let is_small = size.max(source.last_batch_bytes) <= SMALL_BATCH_BYTES;
        let reservation = source
            .take(size, settings)
            .map_err(OpenError::WantsMemory)?;
        let mut capacity = allocated(&reservation, size, settings);
        if is_small {
            capacity = capacity.min(SMALL_BATCH_BYTES);
        } else {
            // A reused buffer would grow beyond the reservation.
            *builder = BatchBuilder::new(settings.compression, 0);
        }
        builder.make_room(capacity);
        let mut open = Self {
            number,
            builder,
            completion: Completion::new(partition.clone()),
            opened: Instant::now(),
            reservation,
            due: settings.linger.is_zero(),
        };
        let delivery = open.append(record, timestamp).map_err(OpenError::Refused)?;
        Ok((open, delivery))
    }

    /// Bytes so far, uncompressed.
    pub(super) fn size(&self) -> usize {
        self.builder.size()
    }

    pub(super) fn size_after(&self, timestamp: Timestamp, record: &ProducerRecord<'_>) -> usize {
        size_after(&self.builder, timestamp, record)
    }

    /// Grows the reservation and the buffer to at least `size`, doubling where possible to amortize
    /// copies. `Err` has the bytes to wait for.
    pub(super) fn ensure_capacity(
        &mut self,
        size: usize,
        settings: &ProducerSettings,
        memory: &Memory,
        granted: &mut Option<Reservation>,
    ) -> Result<(), usize> {
        if size > self.reservation.bytes() {
            if let Some(granted) = granted.take() {
                self.reservation.absorb(granted);
            }
            let held = self.reservation.bytes();
            let doubled = (2 * held).min(settings.batch_bytes).max(size);
            let wanted = memory.rounded(size).saturating_sub(held);
            let more = memory
                .try_reserve(memory.rounded(doubled).saturating_sub(held))
                .or_else(|| memory.try_reserve(wanted))
                .ok_or(wanted)?;
            self.reservation.absorb(more);
        }
        if size > self.builder.capacity() {
            self.builder
                .make_room(allocated(&self.reservation, size, settings));
        }
        Ok(())
    }

    pub(super) fn append(
        &mut self,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
    ) -> Result<Delivery, ProduceError> {
        let index = self
            .builder
            .append(timestamp, record.key, record.value, record.headers)
            .map_err(|error| ProduceError::Unencodable {
                reason: error.to_string(),
            })?;
        Ok(self.delivery(index, timestamp))
    }

    /// Appends a record if `fits` accepts the new size and the buffer holds it. Returns the
    /// record's index. Leaves error reporting to [`append`](Self::append).
    #[inline(always)]
    pub(super) fn append_if(
        &mut self,
        record: &ProducerRecord<'_>,
        timestamp: Timestamp,
        fits: impl FnOnce(usize) -> bool,
    ) -> Option<i32> {
        let held = self.reservation.bytes().min(self.builder.capacity());
        let ProducerRecord {
            key,
            value,
            headers,
            ..
        } = *record;
        let fits = |size| size <= held && fits(size);
        let appended = self.builder.append_if(timestamp, key, value, headers, fits);
        appended.ok().flatten()
    }

    #[inline]
    pub(super) fn delivery(&self, index: i32, timestamp: Timestamp) -> Delivery {
        let index = u32::try_from(index).expect("offset deltas count from 0");
        Delivery::new(self.completion.outcome(), index, timestamp)
    }

    pub(super) fn records(&self) -> u32 {
        self.builder.record_count()
    }

    pub(super) fn seal(self, stamp: Option<ProducerStamp>) -> (SealedBatch, UnfinishedBatch) {
        let sealed = SealedBatch {
            number: self.number,
            first: 0,
            bytes: None,
            records: self.builder.record_count(),
            completion: self.completion,
            opened: self.opened,
            attempts: 0,
            stamp,
            may_be_written: false,
            is_suspect: false,
            last_failure: None,
            reservation: self.reservation,
        };
        let unfinished = UnfinishedBatch {
            number: self.number,
            builder: self.builder,
            stamp,
        };
        (sealed, unfinished)
    }
}

impl UnfinishedBatch {
    /// Compresses the records and computes the CRC.
    pub(super) fn finish(mut self, memory: &Memory) -> (u64, Bytes) {
        let is_small = self.builder.capacity() <= SMALL_BATCH_BYTES;
        let bytes = self.builder.finish(self.stamp);
        if is_small {
            memory.keep_builder(self.builder);
        }
        (self.number, bytes)
    }
}

impl SealedBatch {
    pub(super) fn is(&self, number: u64) -> bool {
        self.number == number
    }

    /// The sort key of batches and their split parts.
    pub(super) fn place(&self) -> (u64, u32) {
        (self.number, self.first)
    }

    /// A response has one result per partition, so a batch with an uncertain outcome must be its
    /// partition's only batch in the request.
    pub(super) fn must_be_sent_alone(&self) -> bool {
        self.may_be_written || self.is_suspect
    }

    /// Stores the finished bytes. Tries to grow the reservation if compression enlarged them.
    pub(super) fn set_bytes(&mut self, bytes: Bytes) {
        self.reservation.cover(bytes.len());
        self.bytes = Some(bytes);
    }

    /// Rewrites the producer id, epoch and sequence. The batch must be finished, and not in the log
    /// with its old stamp.
    pub(super) fn renumber(&mut self, stamp: ProducerStamp) {
        let mut bytes = BytesMut::from(&self.bytes.take().expect("the batch is finished")[..]);
        patch_producer(&mut bytes, stamp);
        self.bytes = Some(bytes.freeze());
        self.stamp = Some(stamp);
        self.may_be_written = false;
    }

    /// Releases the memory and completes the records' deliveries.
    pub(super) fn settle(self, result: Result<Written, ProduceError>) {
        drop(self.reservation);
        self.completion.settle(result);
    }

    /// The encoded batch. It must be finished.
    pub(super) fn finished(&self) -> &Bytes {
        self.bytes.as_ref().expect("only finished batches leave")
    }

    /// Splits a multi-record batch in half. Each delivery follows its record.
    pub(super) fn split(mut self) -> Vec<Self> {
        let bytes = self.finished();
        let (batch, _) = BatchView::parse(bytes).expect("this producer built it");
        let compression = batch.compression().expect("this producer built it");
        let mut scratch = Vec::new();
        let records = batch
            .records(&mut scratch, MAX_BATCH_BYTES)
            .expect("this producer built it");
        let half = self.records.div_ceil(2);
        let mut builders = [
            BatchBuilder::new(compression, bytes.len() / 2),
            BatchBuilder::new(compression, bytes.len() / 2),
        ];
        for (index, record) in (0..).zip(records) {
            let record = record.expect("this producer built it");
            let headers: Vec<Header<'_>> = record.headers.collect();
            builders[usize::from(index >= half)]
                .append(record.timestamp, record.key, record.value, &headers)
                .expect("half a batch is smaller than the batch");
        }
        let partition = self.completion.partition();
        // The original is not in the log, so the halves reuse its sequence range.
        let stamps = [0, half].map(|first| {
            self.stamp.map(|stamp| ProducerStamp {
                base_sequence: after(stamp.base_sequence, first),
                ..stamp
            })
        });
        let mut parts: Vec<Self> = builders
            .iter_mut()
            .zip([0, half])
            .zip(stamps)
            .filter(|((builder, _), _)| !builder.is_empty())
            .map(|((builder, first), stamp)| Self {
                number: self.number,
                first: self.first + first,
                records: builder.record_count(),
                bytes: Some(builder.finish(stamp)),
                completion: Completion::new(partition.clone()),
                opened: self.opened,
                attempts: 0,
                stamp,
                may_be_written: false,
                is_suspect: false,
                last_failure: None,
                reservation: self.reservation.split_off(0),
            })
            .collect();
        // Each part keeps as much of the reservation as it has of the bytes.
        let total: usize = parts.iter().map(|part| part.finished().len()).sum();
        let reserved = self.reservation.bytes();
        for part in &mut parts {
            let share = reserved
                .saturating_mul(part.finished().len())
                .div_ceil(total);
            part.reservation = self.reservation.split_off(share);
        }
        let first = self.first;
        self.completion.split(
            parts
                .iter()
                .map(|part| (part.first - first, &part.completion)),
        );
        parts
    }
}

fn size_after(builder: &BatchBuilder, timestamp: Timestamp, record: &ProducerRecord<'_>) -> usize {
    builder.estimated_size_after(timestamp, record.key, record.value, record.headers)
}

/// A record that can never be sent is rejected at once.
fn check_size(
    size: usize,
    settings: &ProducerSettings,
    memory: &Memory,
) -> Result<(), ProduceError> {
    for (setting, limit) in [
        ("max.request.size", settings.max_request_bytes),
        ("buffer.memory", memory.limit()),
    ] {
        if size > limit {
            return Err(ProduceError::RecordTooLarge {
                size,
                limit,
                setting,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::PartitionIndex;

    use super::*;
    use crate::config::ClientConfig;
    use crate::producer::memory::STEP_BYTES;

    const BATCH_BYTES: usize = 1 << 20;

    fn settings() -> ProducerSettings {
        let config = ClientConfig::new()
            .set("bootstrap.servers", "127.0.0.1:9")
            .set("batch.size", BATCH_BYTES);
        ProducerSettings::read(&config).unwrap()
    }

    fn open(memory: &Memory, last_batch_bytes: usize, value: &str) -> OpenBatch {
        let partition = TopicPartition::new("orders", PartitionIndex::new(0));
        let record = ProducerRecord::to("orders").value(value);
        let source = MemorySource {
            memory,
            granted: &mut None,
            last_batch_bytes,
        };
        let time = Timestamp::new(7);
        OpenBatch::with_record(0, &partition, &record, time, &settings(), source)
            .unwrap_or_else(|_| panic!("there is room"))
            .0
    }

    #[test]
    fn a_batch_never_allocates_more_than_it_has_reserved() {
        let (settings, memory) = (settings(), Memory::new(4 << 20));
        let value = "x".repeat(1000);
        let record = ProducerRecord::to("orders").value(&value);
        let time = Timestamp::new(7);
        let mut batch = open(&memory, 0, &value);
        assert_eq!(memory.in_use(), STEP_BYTES);
        let mut capacities = vec![batch.builder.capacity()];
        loop {
            let size = batch.size_after(time, &record);
            if size > BATCH_BYTES {
                break;
            }
            batch
                .ensure_capacity(size, &settings, &memory, &mut None)
                .unwrap();
            drop(batch.append(&record, time).unwrap());
            let capacity = batch.builder.capacity();
            assert!(capacity <= memory.in_use(), "{capacity} bytes");
            if capacities.last() != Some(&capacity) {
                capacities.push(capacity);
            }
        }
        let doubling: Vec<usize> = (0..7).map(|step| STEP_BYTES << step).collect();
        assert_eq!(capacities[0], SMALL_BATCH_BYTES);
        assert_eq!(capacities[1..], doubling);
    }

    #[test]
    fn only_a_small_buffer_is_kept_and_only_for_a_small_batch() {
        let memory = Memory::new(4 << 20);
        let finish = |batch: OpenBatch| batch.seal(None).1.finish(&memory).1;
        let first = finish(open(&memory, 0, "first"));
        let address = first.as_ptr();
        drop(first);
        let second = finish(open(&memory, 0, "second"));
        assert_eq!(second.as_ptr(), address);

        let copy = second.to_vec();
        drop(finish(open(&memory, 0, "third")));
        assert_eq!(second, copy, "a buffer in use is not reused");

        let large = open(&memory, BATCH_BYTES, "v");
        assert_eq!(large.builder.capacity(), BATCH_BYTES);
        drop(finish(large));
        assert_eq!(
            memory
                .builder(corelog_protocol::Compression::None)
                .capacity(),
            0
        );
    }

    #[test]
    fn a_batch_begins_with_what_the_last_one_took_if_there_is_capacity() {
        let memory = Memory::new(BATCH_BYTES + STEP_BYTES);
        let first = open(&memory, BATCH_BYTES, "v");
        assert_eq!(first.builder.capacity(), BATCH_BYTES);
        let second = open(&memory, BATCH_BYTES, "v");
        assert_eq!(second.builder.capacity(), STEP_BYTES);
        assert_eq!(memory.in_use(), memory.limit());
        drop((first, second));
        assert_eq!(memory.in_use(), 0);
    }
}
