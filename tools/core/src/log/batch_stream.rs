//! A streaming batch parser that computes each batch's CRC.
//!
//! It keeps only the header and any transaction marker, so a corrupt length cannot inflate its
//! memory use.

use std::io;
use std::ops::Range;
use std::path::Path;

use corelog_protocol::record::{
    Attributes, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError, BatchHeader, BatchView,
    CRC_COVERS_FROM, EndMarker,
};
use corelog_protocol::{LeaderEpoch, Offset};
use crc32c::crc32c_append;
use zerocopy::FromBytes;

use super::sequential::SequentialFile;

/// Maximum size of a control batch that is parsed as a marker.
const LARGEST_MARKER: usize = 4096;

/// A parsed batch. The CRC does not cover the base offset, which may have any value.
#[derive(Debug, Clone)]
pub(crate) struct Batch {
    pub(crate) position: u64,
    pub(crate) size: usize,
    pub(crate) header: BatchHeader,
    /// The computed CRC.
    pub(crate) crc: u32,
    /// The transaction marker, if the batch is intact and holds one.
    pub(crate) marker: Option<EndMarker>,
}

impl Batch {
    pub(crate) fn is_intact(&self) -> bool {
        self.crc == self.header.crc.get()
    }

    /// Whether the base offset is negative or the batch's offsets overflow.
    pub(crate) fn is_out_of_range(&self) -> bool {
        let count = i64::from(self.header.last_offset_delta.get()) + 1;
        let base = self.header.base_offset.get();
        base < 0 || base.checked_add(count).is_none()
    }

    /// The base offset, or `Offset::MAX` if it is out of range.
    pub(crate) fn base_offset(&self) -> Offset {
        Offset::try_from(self.header.base_offset.get()).unwrap_or(Offset::MAX)
    }

    pub(crate) fn last_offset(&self) -> Offset {
        let delta = i64::from(self.header.last_offset_delta.get());
        Offset::new(self.base_offset().get().saturating_add(delta))
    }

    pub(crate) fn next_offset(&self) -> Offset {
        Offset::new(self.last_offset().get().saturating_add(1))
    }

    pub(crate) fn epoch(&self) -> Option<LeaderEpoch> {
        LeaderEpoch::from_sentinel(self.header.partition_leader_epoch.get())
    }

    pub(crate) fn attributes(&self) -> Attributes {
        Attributes::from_bits(self.header.attributes.get())
    }

    pub(crate) fn end(&self) -> u64 {
        self.position + self.size as u64
    }
}

/// The position from which the bytes do not parse as batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FramingError {
    pub(crate) position: u64,
    pub(crate) reason: BatchError,
}

/// Finds the batches in the bytes fed to it.
pub(crate) struct BatchStream {
    /// Start position of the current batch.
    position: u64,
    end: u64,
    head: [u8; BATCH_HEADER_BYTES],
    /// Bytes of the current batch consumed so far.
    seen: usize,
    under_way: Option<Batch>,
    /// Its bytes so far, if it may be a marker.
    control: Vec<u8>,
}

impl BatchStream {
    /// `position` is that of the first byte fed; batches do not go beyond `end`.
    pub(crate) fn new(position: u64, end: u64) -> BatchStream {
        BatchStream {
            position,
            end,
            head: [0; BATCH_HEADER_BYTES],
            seen: 0,
            under_way: None,
            control: Vec::new(),
        }
    }

    /// Takes the next bytes and hands on every batch that ends in them.
    pub(crate) fn feed(
        &mut self,
        mut bytes: &[u8],
        mut each: impl FnMut(&Batch),
    ) -> Result<(), FramingError> {
        while !bytes.is_empty() {
            bytes = match self.under_way.take() {
                None => self.feed_head(bytes)?,
                Some(mut batch) => {
                    let left = batch.size - self.seen;
                    let (part, rest) = bytes.split_at(left.min(bytes.len()));
                    batch.crc = crc32c_append(batch.crc, part);
                    if !self.control.is_empty() {
                        self.control.extend_from_slice(part);
                    }
                    self.seen += part.len();
                    self.under_way = Some(batch);
                    rest
                }
            };
            if let Some(mut batch) = self.under_way.take_if(|batch| batch.size == self.seen) {
                if !self.control.is_empty() {
                    batch.marker = self.take_marker().filter(|_| batch.is_intact());
                }
                each(&batch);
                self.position = batch.end();
                self.seen = 0;
            }
        }
        Ok(())
    }

    fn feed_head<'a>(&mut self, bytes: &'a [u8]) -> Result<&'a [u8], FramingError> {
        let missing = BATCH_HEADER_BYTES - self.seen;
        let (part, rest) = bytes.split_at(missing.min(bytes.len()));
        self.head[self.seen..self.seen + part.len()].copy_from_slice(part);
        self.seen += part.len();
        if self.seen == BATCH_HEADER_BYTES {
            let header = BatchHeader::read_from_bytes(&self.head)
                .expect("a header has as many bytes as a header");
            let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
            let size = match header.check(left) {
                Err(BatchError::OffsetRange { .. }) if is_only_misplaced(&header) => {
                    BATCH_PREFIX_BYTES + header.batch_length.get().unsigned_abs() as usize
                }
                other => other.map_err(|reason| self.broken(reason))?,
            };
            let is_control = Attributes::from_bits(header.attributes.get()).is_control();
            if is_control && size <= LARGEST_MARKER {
                self.control.extend_from_slice(&self.head);
            }
            self.under_way = Some(Batch {
                position: self.position,
                size,
                header,
                crc: crc32c_append(0, &self.head[CRC_COVERS_FROM..]),
                marker: None,
            });
        }
        Ok(rest)
    }

    fn take_marker(&mut self) -> Option<EndMarker> {
        // Ignore the base offset: it may be corrected later and does not affect the marker.
        self.control[..size_of::<i64>()].fill(0);
        let parsed = BatchView::parse(&self.control).ok();
        let marker = parsed.and_then(|(batch, _)| EndMarker::of(&batch));
        self.control.clear();
        marker
    }

    /// Ends the stream. Fails in the middle of a batch.
    pub(crate) fn finish(&self) -> Result<(), FramingError> {
        match &self.under_way {
            _ if self.seen == 0 => Ok(()),
            batch => Err(self.broken(BatchError::Truncated {
                needed: batch
                    .as_ref()
                    .map_or(BATCH_HEADER_BYTES, |batch| batch.size),
                available: self.seen,
            })),
        }
    }

    fn broken(&self, reason: BatchError) -> FramingError {
        FramingError {
            position: self.position,
            reason,
        }
    }
}

/// Calls `look` for each batch in `part`, stopping at the first framing error.
pub(crate) fn each_batch(
    path: &Path,
    part: Range<u64>,
    mut look: impl FnMut(&Batch),
) -> io::Result<()> {
    let mut stream = BatchStream::new(part.start, part.end);
    let mut pieces = SequentialFile::open(path, part)?;
    while let Some(piece) = pieces.next()? {
        let fed = stream.feed(&piece, &mut look);
        pieces.done(piece);
        if fed.is_err() {
            break;
        }
    }
    Ok(())
}

/// Whether the header would be valid with another base offset.
fn is_only_misplaced(header: &BatchHeader) -> bool {
    let mut placed = header.clone();
    placed.base_offset.set(0);
    placed.check(usize::MAX).is_ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::record::{BatchBuilder, patch_base_offset};
    use corelog_protocol::{Compression, ProducerEpoch, ProducerId, Timestamp, TransactionOutcome};

    use super::*;

    fn three_batches() -> Vec<u8> {
        let mut all = Vec::new();
        for base in [0, 1, 2] {
            let mut builder = BatchBuilder::new(Compression::None, 1024);
            let value = vec![7; 100 * (base as usize + 1)];
            builder
                .append(Timestamp::new(1), None, Some(&value), &[])
                .unwrap();
            let mut bytes = builder.finish(None).to_vec();
            patch_base_offset(&mut bytes, Offset::new(base), LeaderEpoch::new(1));
            all.extend(bytes);
        }
        all
    }

    #[test]
    fn batches_are_found_however_the_bytes_are_cut() {
        let bytes = three_batches();
        for step in [1, 7, 60, 61, 62, 1000] {
            let mut stream = BatchStream::new(0, bytes.len() as u64);
            let mut found = Vec::new();
            for part in bytes.chunks(step) {
                stream
                    .feed(part, |batch| {
                        assert!(batch.is_intact());
                        found.push((batch.position, batch.base_offset().get()));
                    })
                    .unwrap();
            }
            stream.finish().unwrap();
            let offsets: Vec<_> = found.iter().map(|(_, offset)| *offset).collect();
            assert_eq!(offsets, [0, 1, 2], "step {step}");
        }
    }

    #[test]
    fn a_marker_is_read_however_the_bytes_are_cut_and_only_if_it_is_intact() {
        let marker = EndMarker {
            producer_id: ProducerId::new(7),
            producer_epoch: ProducerEpoch::new(2),
            outcome: TransactionOutcome::Abort,
            coordinator_epoch: 5,
        };
        let whole = marker.batch(Timestamp::new(1));
        let mut damaged = whole.to_vec();
        damaged[69] ^= 1;
        let bytes = [&whole[..], &damaged, &three_batches(), &whole].concat();
        for step in [1, 61, 70, 1000] {
            let mut stream = BatchStream::new(0, bytes.len() as u64);
            let mut found = Vec::new();
            for part in bytes.chunks(step) {
                stream.feed(part, |batch| found.push(batch.marker)).unwrap();
            }
            assert_eq!(found, [Some(marker), None, None, None, None, Some(marker)]);
        }
    }

    #[test]
    fn a_length_that_leaves_the_file_is_reported_and_needs_no_memory() {
        let mut bytes = three_batches();
        bytes[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
        let mut stream = BatchStream::new(0, bytes.len() as u64);
        let broken = stream.feed(&bytes, |_| panic!("no batch")).unwrap_err();
        assert_eq!(broken.position, 0);
        assert!(matches!(broken.reason, BatchError::Truncated { .. }));
    }

    #[test]
    fn an_end_inside_a_batch_is_reported() {
        let bytes = three_batches();
        let mut stream = BatchStream::new(0, bytes.len() as u64);
        stream.feed(&bytes[..bytes.len() - 1], |_| ()).unwrap();
        assert!(stream.finish().is_err());
    }
}
