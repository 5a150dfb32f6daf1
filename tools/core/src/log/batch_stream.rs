//! A streaming batch parser that computes each batch's CRC.
//!
//! It keeps only the header and any transaction marker, so a corrupt length cannot inflate its
//! memory use.

use std::fmt::{self, Display};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use corelog_protocol::record::{
    Attributes, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError, BatchHeader, BatchView,
    CRC_COVERS_FROM, EndMarker,
};
use corelog_protocol::{LeaderEpoch, Offset};
use crc32c::{crc32c, crc32c_append};
use zerocopy::transmute;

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
    /// The intact batch at the start of `within`, if there is one.
    pub(crate) fn intact_at(mut file: &File, within: Range<u64>) -> io::Result<Option<Batch>> {
        file.seek(SeekFrom::Start(within.start))?;
        let first = BatchStream::new(BufReader::new(file), within).next()?;
        Ok(first.filter(Batch::is_intact))
    }

    /// Reads all its bytes from its segment.
    pub(crate) fn read(&self, segment: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.size];
        File::open(segment)?.read_exact_at(&mut bytes, self.position)?;
        Ok(bytes)
    }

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

impl Display for FramingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}", self.reason, self.position)
    }
}

/// The batches in a part of a segment, up to the first bytes that are no batch.
pub(crate) struct BatchStream<R = SequentialFile> {
    source: R,
    /// The positions of the bytes that are left in `source`.
    left: Range<u64>,
    /// Set if the batches have ended before the part.
    pub(crate) broken: Option<FramingError>,
}

impl BatchStream {
    pub(crate) fn open(segment: &Path, part: Range<u64>) -> io::Result<BatchStream> {
        let file = SequentialFile::open(segment, part.clone())?;
        Ok(BatchStream::new(file, part))
    }
}

impl<R: BufRead> BatchStream<R> {
    /// `source` stands at the start of `part`.
    pub(crate) fn new(source: R, part: Range<u64>) -> Self {
        BatchStream {
            source,
            left: part,
            broken: None,
        }
    }

    /// The next batch, whether or not its CRC is right. Not to be called again after `None`.
    pub(crate) fn next(&mut self) -> io::Result<Option<Batch>> {
        let left = self.left.end.saturating_sub(self.left.start);
        let left = usize::try_from(left).unwrap_or(usize::MAX);
        let mut head = [0; BATCH_HEADER_BYTES];
        let seen = self.read(0..left.min(head.len()), |at, bytes| {
            head[at..at + bytes.len()].copy_from_slice(bytes);
        })?;
        match seen {
            0 => return Ok(None),
            BATCH_HEADER_BYTES => {}
            _ => return Ok(self.end_inside(BATCH_HEADER_BYTES, seen)),
        }
        let header: BatchHeader = transmute!(head);
        let size = match header.check(left) {
            Ok(size) => size,
            Err(BatchError::OffsetRange { .. }) if is_only_misplaced(&header) => {
                BATCH_PREFIX_BYTES + header.batch_length.get().unsigned_abs() as usize
            }
            Err(reason) => return Ok(self.end(reason)),
        };
        let is_control = Attributes::from_bits(header.attributes.get()).is_control();
        let mut control = (is_control && size <= LARGEST_MARKER).then(|| head.to_vec());
        let mut crc = crc32c(&head[CRC_COVERS_FROM..]);
        let seen = self.read(seen..size, |_, bytes| {
            crc = crc32c_append(crc, bytes);
            if let Some(control) = &mut control {
                control.extend_from_slice(bytes);
            }
        })?;
        if seen < size {
            return Ok(self.end_inside(size, seen));
        }
        let position = self.left.start;
        self.left.start += size as u64;
        let control = control.filter(|_| crc == header.crc.get());
        Ok(Some(Batch {
            position,
            size,
            header,
            crc,
            marker: control.and_then(marker_in),
        }))
    }

    /// Hands on these bytes of a batch in pieces, each with its position in the batch. Returns where
    /// they end, which is early if the source does.
    fn read(
        &mut self,
        part: Range<usize>,
        mut look: impl FnMut(usize, &[u8]),
    ) -> io::Result<usize> {
        let mut at = part.start;
        while at < part.end {
            let bytes = self.source.fill_buf()?;
            let length = bytes.len().min(part.end - at);
            if length == 0 {
                break;
            }
            look(at, &bytes[..length]);
            self.source.consume(length);
            at += length;
        }
        Ok(at)
    }

    fn end_inside(&mut self, needed: usize, available: usize) -> Option<Batch> {
        self.end(BatchError::Truncated { needed, available })
    }

    fn end(&mut self, reason: BatchError) -> Option<Batch> {
        let position = self.left.start;
        self.broken = Some(FramingError { position, reason });
        None
    }
}

fn marker_in(mut batch: Vec<u8>) -> Option<EndMarker> {
    // Ignore the base offset: it may be corrected later and does not affect the marker.
    batch[..size_of::<i64>()].fill(0);
    EndMarker::of(&BatchView::parse(&batch).ok()?.0)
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

    /// Reads `bytes`, `step` at a time, as a segment of `length` bytes.
    fn read(bytes: &[u8], length: usize, step: usize) -> (Vec<Batch>, Option<FramingError>) {
        let source = BufReader::with_capacity(step, bytes);
        let mut stream = BatchStream::new(source, 0..length as u64);
        let batches = std::iter::from_fn(|| stream.next().unwrap()).collect();
        (batches, stream.broken)
    }

    #[test]
    fn batches_are_found_however_the_bytes_are_cut() {
        let bytes = three_batches();
        for step in [1, 7, 60, 61, 62, 1000] {
            let (found, broken) = read(&bytes, bytes.len(), step);
            assert_eq!(broken, None);
            assert!(found.iter().all(Batch::is_intact));
            let offsets: Vec<_> = found.iter().map(|it| it.base_offset().get()).collect();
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
            let (found, _) = read(&bytes, bytes.len(), step);
            let found: Vec<_> = found.iter().map(|it| it.marker).collect();
            assert_eq!(found, [Some(marker), None, None, None, None, Some(marker)]);
        }
    }

    #[test]
    fn a_length_that_leaves_the_file_is_reported_and_needs_no_memory() {
        let mut bytes = three_batches();
        bytes[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
        let (found, broken) = read(&bytes, bytes.len(), 1000);
        assert!(found.is_empty());
        let broken = broken.unwrap();
        assert_eq!(broken.position, 0);
        assert!(matches!(broken.reason, BatchError::Truncated { .. }));
    }

    #[test]
    fn an_end_inside_a_batch_is_reported() {
        let bytes = three_batches();
        let (_, broken) = read(&bytes[..bytes.len() - 1], bytes.len(), 1000);
        assert!(broken.is_some());
    }
}
