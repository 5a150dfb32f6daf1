//! Scans and validates a segment's batches, to find its valid end, rebuild its index or collect its
//! epochs.
//!
//! The batch CRC does not cover base offset, length, epoch or magic, so these are checked
//! separately: offsets increase, epochs never decrease, and lengths stay within the file.

use std::io;
use std::ops::Range;

use corelog_protocol::record::{
    Attributes, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchError, BatchHeader, BatchView,
    CRC_COVERS_FROM, EndMarker,
};
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::File;
use crc32c::crc32c_append;
use futures_util::future::LocalBoxFuture;
use zerocopy::FromBytes;

use super::first_crc::FirstCrc;
use super::index::SegmentIndex;

const WINDOW_BYTES: usize = 1 << 20;
/// After a trusted batch of at least this size, only the next header is read.
const LONG_BATCH: usize = 128 << 10;
const HEADER_WINDOW_BYTES: usize = 8 << 10;

/// The result of a scan.
#[derive(Debug)]
pub(crate) struct ScanResult {
    /// The position after the last good batch.
    pub(crate) position: u64,
    /// The offset after it.
    pub(crate) next_offset: Offset,
    /// Epochs that began in the walked part, with the offset they began at.
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// The last offset of the first batch.
    pub(crate) first_last_offset: Option<Offset>,
    /// The CRC of the segment's first batch, if the walk began there.
    pub(crate) first_crc: Option<FirstCrc>,
    /// An index of the walked part.
    pub(crate) index: SegmentIndex,
    /// Why the scan stopped early.
    pub(crate) stopped: Option<String>,
}

/// Where a scan starts and what it expects there.
pub(crate) struct ScanStart {
    pub(crate) position: u64,
    pub(crate) next_offset: Offset,
    pub(crate) epoch: Option<LeaderEpoch>,
    /// Whether offset gaps are errors, as they are in an uncompacted log.
    pub(crate) dense: bool,
}

/// The bytes to scan: a segment file, optionally followed by an in-memory end.
pub(crate) struct Source<'a> {
    /// `None` when no byte of it was written.
    pub(crate) file: Option<&'a File>,
    /// The bytes from `rest_at` on, whatever the file holds there.
    pub(crate) rest: &'a [u8],
    pub(crate) rest_at: u64,
    /// Sorted file ranges that are trusted. For a batch that overlaps one, only the header is
    /// checked.
    pub(crate) known: &'a [Range<u64>],
}

impl Source<'_> {
    /// Whether the batch overlaps a trusted range.
    fn knows(&self, position: u64, size: usize) -> bool {
        let after = self.known.partition_point(|part| part.end <= position);
        let part = self.known.get(after);
        part.is_some_and(|part| part.start < position + size as u64)
    }

    /// At most `length` bytes at `position`; none after the end.
    async fn read_at(&self, position: u64, length: usize) -> io::Result<Vec<u8>> {
        if let Some(into) = position.checked_sub(self.rest_at) {
            let from = usize::try_from(into).unwrap_or(usize::MAX);
            let rest = self.rest.get(from..).unwrap_or_default();
            return Ok(rest[..length.min(rest.len())].to_vec());
        }
        let Some(file) = self.file else {
            return Ok(Vec::new());
        };
        let in_file = usize::try_from(self.rest_at - position).unwrap_or(usize::MAX);
        let read = file.read_at(position, length.min(in_file)).await?;
        Ok(read.to_vec())
    }
}

/// A sliding read buffer over a segment.
struct Window<'a> {
    source: &'a Source<'a>,
    end: u64,
    start: u64,
    bytes: Vec<u8>,
    /// How much is read at a time.
    step: usize,
}

impl Window<'_> {
    /// The bytes from `position` on: `wanted` of them or more, fewer only where the segment ends.
    async fn get(&mut self, position: u64, wanted: usize) -> io::Result<&[u8]> {
        let known = self.start..=self.start + self.bytes.len() as u64;
        if known.contains(&position) {
            let used = usize::try_from(position - self.start).expect("inside the window");
            if self.bytes.len() - used < wanted {
                self.bytes.drain(..used);
                self.start = position;
            }
        } else {
            self.bytes.clear();
            self.start = position;
        }
        let used = usize::try_from(position - self.start).expect("inside the window");
        while self.bytes.len() - used < wanted {
            let at = self.start + self.bytes.len() as u64;
            let left = usize::try_from(self.end.saturating_sub(at)).unwrap_or(usize::MAX);
            let read = self.source.read_at(at, self.step.min(left)).await?;
            if read.is_empty() {
                break;
            }
            self.bytes.extend_from_slice(&read);
        }
        Ok(&self.bytes[used..])
    }
}

/// Walks the batches of a segment from one position to another. Memory is bounded, whatever
/// lengths the bytes claim.
pub(crate) async fn walk(
    source: &Source<'_>,
    segment_base: Offset,
    index_interval_bytes: u64,
    from: ScanStart,
    end: u64,
) -> io::Result<ScanResult> {
    walk_with(
        source,
        segment_base,
        index_interval_bytes,
        from,
        end,
        |_, _| {},
    )
    .await
}

/// Like [`walk`], and calls `look` with each valid batch's header and marker.
pub(crate) async fn walk_with(
    source: &Source<'_>,
    segment_base: Offset,
    index_interval_bytes: u64,
    from: ScanStart,
    end: u64,
    mut look: impl FnMut(&BatchHeader, Option<&EndMarker>),
) -> io::Result<ScanResult> {
    walk_dyn(
        source,
        segment_base,
        index_interval_bytes,
        from,
        end,
        &mut look,
    )
    .await
}

fn walk_dyn<'a>(
    source: &'a Source<'_>,
    segment_base: Offset,
    index_interval_bytes: u64,
    from: ScanStart,
    end: u64,
    look: &'a mut dyn FnMut(&BatchHeader, Option<&EndMarker>),
) -> LocalBoxFuture<'a, io::Result<ScanResult>> {
    Box::pin(async move {
        let mut walked = ScanResult {
            position: from.position,
            next_offset: from.next_offset,
            epochs: Vec::new(),
            first_last_offset: None,
            first_crc: None,
            index: SegmentIndex::new(segment_base, index_interval_bytes),
            stopped: None,
        };
        let mut epoch = from.epoch;
        let mut window = Window {
            source,
            end,
            start: from.position,
            bytes: Vec::new(),
            step: WINDOW_BYTES,
        };
        while walked.position < end {
            let left = usize::try_from(end - walked.position).unwrap_or(usize::MAX);
            let head = window.get(walked.position, BATCH_HEADER_BYTES).await?;
            let header = match check(head, left, walked.next_offset, epoch, from.dense) {
                Ok(header) => header,
                Err(reason) => {
                    walked.stopped = Some(format!("at byte {}: {reason}", walked.position));
                    break;
                }
            };
            let size = BATCH_PREFIX_BYTES + header.batch_length.get() as usize;
            let found = header.crc.get();
            let is_known = source.knows(walked.position, size);
            window.step = match is_known && size >= LONG_BATCH {
                true => HEADER_WINDOW_BYTES,
                false => WINDOW_BYTES,
            };
            let computed = match is_known {
                true => Some(found),
                false => checksum(&mut window, walked.position, size).await?,
            };
            if computed != Some(found) {
                let reason = match computed {
                    None => "the file ends inside the batch".to_owned(),
                    Some(computed) => BatchError::Crc { found, computed }.to_string(),
                };
                walked.stopped = Some(format!("at byte {}: {reason}", walked.position));
                break;
            }
            let base_offset = Offset::new(header.base_offset.get());
            let last_offset =
                Offset::new(base_offset.get() + i64::from(header.last_offset_delta.get()));
            let batch_epoch = LeaderEpoch::from_sentinel(header.partition_leader_epoch.get());
            if batch_epoch > epoch {
                epoch = batch_epoch;
                let began = epoch.map(|epoch| (epoch, base_offset));
                walked.epochs.extend(began);
            }
            let max_timestamp = header.max_timestamp.get();
            walked
                .index
                .observe(walked.position, size, last_offset, max_timestamp);
            walked.first_last_offset.get_or_insert(last_offset);
            if walked.position == 0 {
                walked.first_crc = Some(FirstCrc::of(found));
            }
            let is_control = Attributes::from_bits(header.attributes.get()).is_control();
            let marker = match is_control && size <= WINDOW_BYTES {
                true => BatchView::parse(window.get(walked.position, size).await?).ok(),
                false => None,
            };
            let marker = marker.and_then(|(batch, _)| EndMarker::of(&batch));
            look(&header, marker.as_ref());
            walked.next_offset = Offset::new(last_offset.get() + 1);
            walked.position += size as u64;
        }
        Ok(walked)
    })
}

/// Parses a batch header and validates its length, offset and epoch.
fn check(
    head: &[u8],
    left: usize,
    next_offset: Offset,
    epoch: Option<LeaderEpoch>,
    dense: bool,
) -> Result<BatchHeader, String> {
    let Ok((header, _)) = BatchHeader::ref_from_prefix(head) else {
        let error = BatchError::Truncated {
            needed: BATCH_HEADER_BYTES,
            available: head.len(),
        };
        return Err(error.to_string());
    };
    header.check(left).map_err(|error| error.to_string())?;
    let base = Offset::new(header.base_offset.get());
    if base < next_offset || (dense && base > next_offset) {
        return Err(format!(
            "the batch has base offset {base} where {next_offset} was expected"
        ));
    }
    let found = LeaderEpoch::from_sentinel(header.partition_leader_epoch.get());
    if found < epoch {
        let name = |epoch: Option<LeaderEpoch>| epoch.map_or(-1, LeaderEpoch::get);
        return Err(format!(
            "leader epoch {} after {}, but epochs must not decrease",
            name(found),
            name(epoch)
        ));
    }
    Ok(header.clone())
}

/// Computes a batch's CRC. Returns `None` if the file ends inside it.
async fn checksum(window: &mut Window<'_>, position: u64, size: usize) -> io::Result<Option<u32>> {
    let (mut crc, mut done) = (0, CRC_COVERS_FROM);
    while done < size {
        let bytes = window.get(position + done as u64, 1).await?;
        if bytes.is_empty() {
            return Ok(None);
        }
        let part = &bytes[..bytes.len().min(size - done)];
        crc = crc32c_append(crc, part);
        done += part.len();
    }
    Ok(Some(crc))
}

/// Searches every position in `within` for a batch with a valid CRC, regardless of its offsets.
pub(crate) fn find_batch(
    file: &File,
    within: Range<u64>,
) -> LocalBoxFuture<'_, io::Result<Option<u64>>> {
    Box::pin(async move {
        let source = Source {
            file: Some(file),
            rest: &[],
            rest_at: within.end,
            known: &[],
        };
        let mut start = within.start;
        while start + BATCH_HEADER_BYTES as u64 <= within.end {
            let left = usize::try_from(within.end - start).unwrap_or(usize::MAX);
            let bytes = source.read_at(start, WINDOW_BYTES.min(left)).await?;
            if bytes.len() < BATCH_HEADER_BYTES {
                break;
            }
            let heads = bytes.len() - BATCH_HEADER_BYTES + 1;
            for at in 0..heads {
                let position = start + at as u64;
                let left = usize::try_from(within.end - position).unwrap_or(usize::MAX);
                let Some(header) = plausible(&bytes[at..], left) else {
                    continue;
                };
                let mut window = Window {
                    source: &source,
                    end: within.end,
                    start: position,
                    bytes: Vec::new(),
                    step: WINDOW_BYTES,
                };
                let size = BATCH_PREFIX_BYTES + header.batch_length.get() as usize;
                let found = header.crc.get();
                if checksum(&mut window, position, size).await? == Some(found) {
                    return Ok(Some(position));
                }
            }
            start += heads as u64;
        }
        Ok(None)
    })
}

/// Parses a header if all of its fields are plausible.
fn plausible(bytes: &[u8], left: usize) -> Option<&BatchHeader> {
    /// Attribute bits above bit 6 are unused.
    const UNUSED: i16 = !0x7f;
    let (header, _) = BatchHeader::ref_from_prefix(bytes).ok()?;
    let is_plausible = header.check(left).is_ok() && header.attributes.get() & UNUSED == 0;
    is_plausible.then_some(header)
}
