//! Scans a log's segments to find the batches that a repair can keep.

mod order_checker;

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use corelog_log::inspect::IndexBuilder;
use corelog_protocol::{LeaderEpoch, Offset};

use self::order_checker::{BatchDecision, OrderChecker, ScannedBatch};
use super::batch_search::{Search, find_batch};
use super::batch_stream::{Batch, BatchStream};
use super::headers::{HeaderCheck, Headers};
use super::place::SegmentFile;
use super::verify::finding::{Findings, Severity};
use super::verify::index::IndexCheck;

/// Kafka's default. The topic's setting is not available offline.
const INDEX_INTERVAL_BYTES: u64 = 4096;
/// Limit on retained ranges and header corrections per segment. Data after the limit is given up.
const MOST_PARTS: usize = 1 << 16;

/// The scans of all segments, and the log's state after them.
#[derive(Debug)]
pub(crate) struct LogScan {
    pub(crate) segments: Vec<SegmentScan>,
    pub(crate) next_offset: Offset,
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// Some batch belongs to a transaction.
    pub(crate) has_transactions: bool,
}

/// One segment, read to its end.
#[derive(Debug, Default)]
pub(crate) struct SegmentScan {
    /// Why the rest of it could not be read.
    pub(crate) unreadable: Option<io::Error>,
    /// Whole batches that fit the log, in order.
    pub(crate) parts: Vec<Range<u64>>,
    /// The offsets of each of the `parts`. One that begins its segment begins at the base offset.
    pub(crate) offsets: Vec<Range<Offset>>,
    /// Header corrections for batches in `parts`.
    pub(crate) fixes: Vec<Fix>,
    /// Markers that were lost and are written again, in order. A repair fills it in.
    pub(crate) restored: Vec<Restored>,
    /// Whether the index files contradict the batches.
    pub(crate) index_is_wrong: bool,
    /// The result of checking the segment's header checksums.
    pub(crate) headers: Headers,
    /// The exclusive end offset of the retained batches.
    pub(crate) next_offset: Offset,
    /// The first bytes that are not kept, and what is wrong with them.
    first_problem: Option<(u64, String)>,
}

/// A header that is corrected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fix {
    /// Where the batch begins in its segment.
    pub(crate) position: u64,
    pub(crate) field: Field,
}

/// An abort marker that is written again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Restored {
    /// It is inserted before the part at this position, or after the last part.
    pub(crate) position: u64,
    pub(crate) offset: Offset,
    pub(crate) bytes: Vec<u8>,
}

/// A field outside the CRC, with its stored and its correct value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field {
    BaseOffset { from: i64, to: i64 },
    LeaderEpoch { from: i32, to: i32 },
}

impl SegmentScan {
    /// Whether the retained bytes are a prefix, so that truncation suffices.
    pub(crate) fn is_cut(&self) -> bool {
        match &self.parts[..] {
            [] => true,
            [part] => part.start == 0,
            _ => false,
        }
    }

    pub(crate) fn kept_bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.end - part.start).sum()
    }

    /// Its length when it is repaired.
    pub(crate) fn repaired_bytes(&self) -> u64 {
        let markers = self.restored.iter().map(|it| it.bytes.len() as u64);
        self.kept_bytes() + markers.sum::<u64>()
    }

    /// Nothing is left of it.
    pub(crate) fn is_lost(&self) -> bool {
        self.repaired_bytes() == 0
    }

    pub(crate) fn first_lost(&self) -> u64 {
        match self.parts.first() {
            Some(part) if part.start == 0 => part.end,
            _ => 0,
        }
    }

    /// Whether all `bytes` are retained without corrections.
    pub(crate) fn is_whole(&self, bytes: u64) -> bool {
        self.unreadable.is_none() && self.kept_bytes() == bytes && self.fixes.is_empty()
    }

    /// Whether bytes are dropped or corrected, which explains a header checksum mismatch.
    pub(crate) fn is_repaired(&self) -> bool {
        self.first_problem.is_some() || !self.fixes.is_empty()
    }

    /// What is wrong with the first bytes that are not kept.
    pub(crate) fn problem(&self) -> &str {
        let problem = self.first_problem.as_ref();
        problem.map_or("", |(_, problem)| problem)
    }

    fn note(&mut self, position: u64, problem: String) {
        let is_first = self
            .first_problem
            .as_ref()
            .is_none_or(|first| position < first.0);
        if is_first {
            self.first_problem = Some((position, problem));
        }
    }

    fn is_full(&self) -> bool {
        self.parts.len().max(self.fixes.len()) >= MOST_PARTS
    }

    /// Retains a batch, if there is capacity to track it.
    fn keep(
        &mut self,
        seen: &ScannedBatch,
        base_offset: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> bool {
        if self.is_full() {
            let problem = format!(
                "more than {MOST_PARTS} pieces, from byte {} on",
                seen.position
            );
            self.note(seen.position, problem);
            return false;
        }
        let mut fix = |field| {
            self.fixes.push(Fix {
                position: seen.position,
                field,
            });
        };
        if base_offset.get() != seen.base_offset {
            fix(Field::BaseOffset {
                from: seen.base_offset,
                to: base_offset.get(),
            });
        }
        if epoch != LeaderEpoch::from_sentinel(seen.epoch) {
            fix(Field::LeaderEpoch {
                from: seen.epoch,
                to: LeaderEpoch::to_sentinel(epoch),
            });
        }
        let end = seen.position + seen.size as u64;
        let next = base_offset.get() + i64::from(seen.last_offset_delta) + 1;
        self.next_offset = Offset::new(next);
        match self.parts.last_mut().zip(self.offsets.last_mut()) {
            Some((last, offsets)) if last.end == seen.position => {
                (last.end, offsets.end) = (end, self.next_offset);
            }
            _ => {
                let first = match seen.position {
                    0 => seen.segment_base,
                    _ => base_offset,
                };
                self.parts.push(seen.position..end);
                self.offsets.push(first..self.next_offset);
            }
        }
        true
    }
}

/// Reads segments that follow each other.
pub(crate) fn survey<'a>(segments: impl Iterator<Item = &'a SegmentFile>) -> LogScan {
    let mut surveyor = LogScanner {
        order_checker: OrderChecker::new(),
        log: LogScan {
            segments: Vec::new(),
            next_offset: Offset::ZERO,
            epochs: Vec::new(),
            has_transactions: false,
        },
        ended_at: None,
    };
    let mut last_base = Offset::ZERO;
    for segment in segments {
        last_base = segment.base_offset;
        surveyor.log.segments.push(SegmentScan::default());
        let number = surveyor.log.segments.len() - 1;
        if let Err(error) = surveyor.segment(number, segment) {
            surveyor.log.segments[number].unreadable = Some(error);
        }
    }
    surveyor.order_checker.end();
    surveyor.settle();
    // The last segment may be empty.
    surveyor.log.next_offset = surveyor.log.next_offset.max(last_base);
    surveyor.log
}

struct LogScanner {
    order_checker: OrderChecker,
    log: LogScan,
    /// Segment and end position of the last intact batch. `None` if bytes after it are lost.
    ended_at: Option<(usize, u64)>,
}

impl LogScanner {
    fn segment(&mut self, number: usize, segment: &SegmentFile) -> io::Result<()> {
        let mut findings = Findings::default();
        let mut check = IndexCheck::load(
            &segment.path,
            segment.base_offset,
            "",
            Severity::Damage,
            &mut findings,
        );
        let mut headers = HeaderCheck::load(segment);
        let file = File::open(&segment.path)?;
        // The end position of the last intact batch, and lower bounds for the offset after the last
        // two.
        let mut end = 0;
        let mut ends = [segment.base_offset; 2];
        let mut start = 0;
        while start < segment.bytes && !self.log.segments[number].is_full() {
            let lost = self.stretch(number, segment, start, &file, |batch| {
                if !batch.is_out_of_range() {
                    check.observe(batch, &mut findings);
                }
                headers.observe(batch);
                end = batch.end();
                ends = [ends[1], batch.next_offset()];
            })?;
            let Some((position, problem)) = lost else {
                break;
            };
            self.log.segments[number].note(position, problem);
            self.ended_at = None;
            let behind = position + 1..segment.bytes;
            match find_batch(&segment.path, behind, ends[0].min(ends[1]))? {
                Search::Batch(position) => start = position,
                Search::Nothing | Search::GaveUp => break,
            }
        }
        if end == segment.bytes && (end == 0 || self.ended_at.is_some()) {
            // An empty segment is no break between its neighbours.
            self.ended_at = self.ended_at.map(|_| (number + 1, 0));
        } else {
            self.ended_at = None;
        }
        check.finish(end, &mut findings);
        self.log.segments[number].index_is_wrong = findings.damages > 0;
        self.log.segments[number].headers = headers.finish();
        Ok(())
    }

    /// Reads batches from `start`. Returns the position and cause of the first unparsable bytes.
    fn stretch(
        &mut self,
        number: usize,
        segment: &SegmentFile,
        start: u64,
        file: &File,
        mut each: impl FnMut(&Batch),
    ) -> io::Result<Option<(u64, String)>> {
        let mut batches = BatchStream::open(&segment.path, start..segment.bytes)?;
        while let Some(batch) = batches.next()? {
            if batch.is_intact() {
                self.hear(number, segment, &batch);
                self.settle();
                each(&batch);
                continue;
            }
            let problem = format!("a batch with a wrong CRC at byte {}", batch.position);
            let next = Batch::intact_at(file, batch.end()..segment.bytes).unwrap_or(None);
            if batch.end() < segment.bytes && next.is_none_or(|it| it.is_out_of_range()) {
                // The length may be the corrupt field, and span intact batches.
                return Ok(Some((batch.position, problem)));
            }
            self.log.segments[number].note(batch.position, problem);
            self.ended_at = None;
        }
        Ok(batches.broken.map(|it| (it.position, it.to_string())))
    }

    fn hear(&mut self, number: usize, segment: &SegmentFile, batch: &Batch) {
        self.log.has_transactions |= batch.attributes().is_transactional();
        self.order_checker.hear(ScannedBatch {
            segment: number,
            segment_base: segment.base_offset,
            position: batch.position,
            size: batch.size,
            base_offset: batch.header.base_offset.get(),
            last_offset_delta: batch.header.last_offset_delta.get(),
            epoch: batch.header.partition_leader_epoch.get(),
            follows: self.ended_at == Some((number, batch.position)),
        });
        self.ended_at = Some((number, batch.end()));
    }

    /// Applies the decisions made so far.
    fn settle(&mut self) {
        while let Some((seen, verdict)) = self.order_checker.next() {
            let survey = &mut self.log.segments[seen.segment];
            match verdict {
                BatchDecision::Stays { base_offset, epoch } => {
                    if !survey.keep(&seen, base_offset, epoch) {
                        continue;
                    }
                    self.log.next_offset = survey.next_offset;
                    if epoch > self.log.epochs.last().map(|(epoch, _)| *epoch) {
                        let began = epoch.map(|epoch| (epoch, base_offset));
                        self.log.epochs.extend(began);
                    }
                }
                BatchDecision::Goes(problem) => {
                    let problem = format!("a batch with {problem} at byte {}", seen.position);
                    survey.note(seen.position, problem);
                }
            }
        }
    }
}

/// The bytes of `.index` and `.timeindex` of a segment whose batches are whole.
pub(crate) fn indexes_of(segment: &Path, base_offset: Offset) -> io::Result<(Vec<u8>, Vec<u8>)> {
    let mut index = IndexBuilder::new(base_offset, INDEX_INTERVAL_BYTES);
    let mut batches = BatchStream::open(segment, 0..segment.metadata()?.len())?;
    while let Some(batch) = batches.next()? {
        let position = u32::try_from(batch.position).unwrap_or(u32::MAX);
        let time = batch.header.max_timestamp.get();
        index.observe(position, batch.size, batch.last_offset(), time);
    }
    Ok(index.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_segment_in_too_many_pieces_the_first_ones_are_kept() {
        let mut survey = SegmentScan::default();
        let mut keep = |n: usize| {
            let seen = ScannedBatch {
                segment: 0,
                segment_base: Offset::ZERO,
                position: 200 * n as u64,
                size: 100,
                base_offset: n as i64,
                last_offset_delta: 0,
                epoch: -1,
                follows: false,
            };
            survey.keep(&seen, Offset::new(n as i64), None)
        };
        assert!((0..MOST_PARTS).all(&mut keep));
        assert!(!keep(MOST_PARTS));
        assert_eq!(survey.kept_bytes(), 100 * MOST_PARTS as u64);
        assert!(survey.problem().contains("more than 65536 pieces"));
    }
}
