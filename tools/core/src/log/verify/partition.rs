//! Verifies the segments of one partition, in order.

use std::io::{self, BufRead};
use std::ops::Range;
use std::path::Path;

use corelog_log::inspect::startup::{FIRST_DIRTY, log_file_name};
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchView};
use corelog_protocol::{LeaderEpoch, Offset};
use serde::Serialize;

use super::finding::{Finding, Findings, Severity};
use super::index::IndexCheck;
use super::journal::DurableState;
use super::progress::Progress;
use super::{aborted, epochs};
use crate::log::batch_search::{Search, are_zeros, find_batch};
use crate::log::batch_stream::{Batch, BatchStream, FramingError};
use crate::log::headers::{self, HeaderCheck, Headers};
use crate::log::manifest::{self, Hole};
use crate::log::partial_block;
use crate::log::place::{PartitionDirectory, SegmentFile};
use crate::log::sequential::SequentialFile;
use crate::log::swap::{SettledLog, Swap, SwapOutcome};
use crate::log::txn_index::{Transactions, TxnIndexCheck};

/// The most that a batch is decompressed to.
const LARGEST_DECOMPRESSED: usize = 256 << 20;
/// A batch beyond this is not read record for record.
const LARGEST_BATCH: usize = 256 << 20;
/// Leader epochs remembered to compare with `leader-epoch-checkpoint`.
const MOST_EPOCHS: usize = 1 << 20;

const KNOWN_HOLE: &str = "a repair or a cut into a gap left them out, here or at a leader";

/// Counts of the verified data.
#[derive(Debug, Default, Clone, Serialize)]
pub(super) struct Totals {
    pub(super) partitions: u64,
    pub(super) segments: u64,
    pub(super) bytes: u64,
    pub(super) batches: u64,
    pub(super) records: u64,
    /// Places where offsets are missing, as compaction leaves them.
    pub(super) gaps: u64,
}

/// Checks the segments of one partition.
pub(super) struct PartitionCheck<'a> {
    /// The partition's state according to the checkpoints and journals.
    pub(super) known: DurableState<'a>,
    pub(super) mend: String,
    /// False for a single file, which may or may not be the last segment.
    pub(super) is_whole_log: bool,
    pub(super) read_records: bool,
    pub(super) findings: &'a mut Findings,
    pub(super) totals: &'a mut Totals,
    pub(super) progress: &'a Progress,
    pub(super) next_offset: Option<Offset>,
    pub(super) epoch: Option<LeaderEpoch>,
    /// Every epoch met, with its first and its next offset.
    pub(super) epochs: Vec<(LeaderEpoch, Offset, Offset)>,
    /// The previous segment ends in corrupt bytes, so its end offset is unknown.
    pub(super) end_is_lost: bool,
    /// The segment before the one that is read.
    pub(super) previous: Option<SegmentFile>,
    /// No manifest lists its holes, and a repair may have left some.
    pub(super) was_repaired: bool,
    /// Findings about segments.
    pub(super) told: u64,
    /// Where the active segment's partial block starts, if a power loss tore it and startup
    /// restores it.
    pub(super) torn_from: Option<u64>,
    /// Only compaction leaves gaps inside a segment.
    pub(super) is_compacted: bool,
    /// Compacted by Corelog, whose cleaned segments keep the end offset of their sources.
    pub(super) is_compacted_by_us: bool,
    pub(super) transactions: Transactions,
    /// Whether any segment finding is corruption.
    pub(super) has_damaged_batches: bool,
}

impl PartitionCheck<'_> {
    pub(super) fn run(&mut self, dir: &PartitionDirectory) {
        self.totals.partitions += 1;
        self.is_compacted_by_us = dir.path.join(FIRST_DIRTY).exists();
        self.was_repaired = self.known.place.is_some()
            && self.known.manifest.is_none()
            && manifest::was_repaired(dir);
        let closed_end = self.known.place.map(|place| place.segment_base);
        let log = SettledLog::of(dir, closed_end).unwrap_or_else(|error| {
            let what = format!("what compaction left in it cannot be read: {error}");
            self.findings.add(Finding::damage(&dir.path, what));
            SettledLog {
                segments: dir.segments.clone(),
                swaps: Vec::new(),
            }
        });
        for swap in &log.swaps {
            self.swap(swap);
        }
        self.check_place(dir, &log.segments);
        let changed = self.changed_begun_block(&log.segments);
        if self.known.has_saved_block {
            self.torn_from = changed.map(|(_, from)| from);
        }
        let last = log.segments.len().saturating_sub(1);
        for (number, segment) in log.segments.iter().enumerate() {
            self.segment(segment, number == last);
            self.previous = Some(segment.clone());
        }
        self.end(dir, log.segments.last());
        if let Some((active, from)) = changed.filter(|_| !self.has_damaged_batches) {
            let what = "its last block is not what the checkpoint says";
            let finding = match self.torn_from {
                Some(_) => {
                    Finding::note(&active.path, format!("{what}; the next start restores it"))
                }
                None => Finding::damage(&active.path, what),
            };
            self.findings
                .add(finding.at(from).with_remedy(&self.accept()));
        }
        if let Some(finding) = epochs::finding(&dir.path, &self.epochs, self.known) {
            self.findings.add(finding.with_remedy(&self.mend));
        }
    }

    /// The active segment and the start of its partial block, if that block lacks the checkpoint's
    /// CRC.
    fn changed_begun_block<'s>(
        &self,
        segments: &'s [SegmentFile],
    ) -> Option<(&'s SegmentFile, u64)> {
        let place = self.known.place?;
        let active = segments
            .iter()
            .find(|it| it.base_offset == place.segment_base)?;
        let block = partial_block::range(place.position);
        let crc = partial_block::crc(&active.path, place.position).ok()?;
        (!block.is_empty() && crc != place.block_crc).then_some((active, block.start))
    }

    /// Reports a pending swap file.
    fn swap(&mut self, swap: &Swap) {
        let path = &swap.file.path;
        let damaged = |problem: &str, rest: &str| {
            let what = format!("compaction wrote it to replace other segments: {problem}; {rest}");
            Finding::damage(path, what)
        };
        let finding = match &swap.fate {
            SwapOutcome::Completes { end } => {
                let what = format!(
                    "compaction wrote it to replace the segments below offset {end}; the next \
                     start does that"
                );
                Finding::note(path, what)
            }
            SwapOutcome::IsNotNeeded { problem } => damaged(problem, "they are all there"),
            SwapOutcome::IsTheSegment { problem } => damaged(problem, "not all of them are there"),
        };
        self.findings.add(finding.with_remedy(&self.mend));
    }

    /// Checks the segment files against the checkpoint.
    fn check_place(&mut self, dir: &PartitionDirectory, segments: &[SegmentFile]) {
        let Some(place) = self.known.place else {
            return;
        };
        let mut active = segments.iter();
        let active = active.find(|segment| segment.base_offset == place.segment_base);
        let held = active.map_or(0, |segment| segment.bytes);
        if held < place.position {
            let path = dir.path.join(log_file_name(place.segment_base));
            let what = format!(
                "it is shorter than the {} bytes that the checkpoint says it holds ({})",
                place.position,
                active.map_or("it is missing".to_owned(), |it| format!(
                    "{} bytes",
                    it.bytes
                ))
            );
            let finding = Finding::damage(&path, what).at(held);
            self.findings.add(finding.with_remedy(&self.accept()));
        }
        if let Some(listed) = self.known.manifest {
            for segment in manifest::foreign_segments(listed, segments) {
                let finding = Finding::damage(&segment.path, manifest::FOREIGN).at(0);
                self.findings.add(finding);
            }
        }
        // An active segment without records may have no file.
        let first = segments
            .first()
            .map_or(place.segment_base, |it| it.base_offset);
        if let Some(log_start) = self.known.log_start()
            && first > log_start
        {
            let what = format!("its first segment begins at offset {first}, and the log at ");
            let finding = if self.known.may_begin_later() {
                let rest = "by the checkpoint; what the journal said of it later is lost";
                Finding::note(&dir.path, format!("{what}{log_start} {rest}"))
            } else if self.is_known(Hole {
                from: log_start,
                to: first,
            }) {
                Finding::note(&dir.path, format!("{what}{log_start}: {KNOWN_HOLE}"))
            } else {
                Finding::damage(&dir.path, format!("{what}{log_start}"))
            };
            let finding = finding.of_offset(log_start.get());
            self.findings.add(finding.with_remedy(&self.accept()));
        }
    }

    /// Whether startup accepts the hole as legitimate.
    fn is_known(&self, hole: Hole) -> bool {
        match self.known.manifest {
            Some(manifest) => hole.loss(manifest, self.previous.as_ref()).is_none(),
            None => self.was_repaired,
        }
    }

    /// The command that accepts the data loss.
    fn accept(&self) -> String {
        self.mend.replace(" --apply", " --accept --apply")
    }

    /// Journal replay restores data after the checkpoint and torn blocks that have a saved copy, so
    /// errors there are only notes.
    fn severity(&self, segment: &SegmentFile, bytes: Range<u64>) -> Severity {
        let is_behind = self.known.place.is_some_and(|place| {
            (segment.base_offset, bytes.start) >= (place.segment_base, place.position)
        });
        match is_behind || self.is_torn(segment, bytes.end) || self.known.is_for_the_replay() {
            true => Severity::Note,
            false => Severity::Damage,
        }
    }

    /// Whether the bytes before `end` reach into a partial block that startup has yet to restore.
    fn is_torn(&self, segment: &SegmentFile, end: u64) -> bool {
        let is_active = self
            .known
            .place
            .is_some_and(|it| it.segment_base == segment.base_offset);
        is_active && self.torn_from.is_some_and(|from| end > from)
    }

    fn report_damage(&mut self, segment: &SegmentFile, position: u64, what: String) {
        self.report_damaged_range(
            segment,
            position..position + BATCH_HEADER_BYTES as u64,
            what,
        );
    }

    /// Reports a problem within `bytes`.
    fn report_damaged_range(&mut self, segment: &SegmentFile, bytes: Range<u64>, what: String) {
        self.told += 1;
        let position = bytes.start;
        let severity = self.severity(segment, bytes);
        self.has_damaged_batches |= severity == Severity::Damage;
        let mut finding = Finding::damage(&segment.path, what)
            .at(position)
            .with_severity(severity);
        if let Some(next) = self.next_offset {
            finding = finding.of_offset(next.get());
        }
        self.findings.add(finding.with_remedy(&self.mend));
    }

    pub(super) fn segment(&mut self, segment: &SegmentFile, is_last: bool) {
        self.totals.segments += 1;
        self.totals.bytes += segment.bytes;
        let base = segment.base_offset;
        match self.next_offset {
            Some(next) if base < next => {
                let what = format!("it begins at offset {base}, and the one before ends at {next}");
                self.report_damage(segment, 0, what);
            }
            Some(next) if base > next => {
                self.totals.gaps += 1;
                if !self.end_is_lost {
                    self.hole(&segment.path, next, base);
                }
            }
            _ => {}
        }
        self.next_offset = Some(base);
        self.end_is_lost = false;
        let reported = self.told;
        // A broker writes its indexes without an fsync.
        let torn = match self.known.is_brokers() {
            true => Severity::Note,
            false => Severity::Damage,
        };
        let mut index = IndexCheck::load(&segment.path, base, &self.mend, torn, self.findings);
        let mut headers = HeaderCheck::load(segment);
        let mut list = TxnIndexCheck::load(segment, self.known.place, true);
        let mut end = 0;
        let read = self.read_batches(segment, is_last, |check, batch| {
            headers.observe(batch);
            if !batch.is_out_of_range() && !check.is_torn(segment, batch.end()) {
                index.observe(batch, check.findings);
            }
            if batch.is_intact() && !batch.is_out_of_range() {
                list.observe(&mut check.transactions, batch);
            }
            end = batch.end();
        });
        if let Err(error) = read {
            self.report_damage(segment, end, format!("it cannot be read: {error}"));
            self.end_is_lost = true;
            return;
        }
        if !self.is_torn(segment, segment.bytes) {
            index.finish(end, self.findings);
        }
        self.txn_index(segment, list);
        match headers.finish() {
            Headers::AsWritten => {}
            Headers::Unreadable(problem) => {
                let severity = self.severity(segment, 0..0);
                let what = format!("it is {problem}");
                let finding = Finding::damage(&headers::path_of(&segment.path), what);
                let finding = finding.with_severity(severity);
                self.findings.add(finding.with_remedy(&self.mend));
            }
            // An earlier finding describes the same corruption in more detail.
            Headers::Changed { .. } if self.told > reported => {}
            Headers::Changed { from, to } => {
                let what = format!(
                    "the base offset, the leader epoch or the length of a batch between here and \
                     byte {to} is not what was written"
                );
                self.report_damage(segment, from, what);
            }
        }
    }

    fn txn_index(&mut self, segment: &SegmentFile, list: TxnIndexCheck) {
        // Corrupt batches, here or earlier, may have been markers. The transaction index next to a
        // swap belongs to the replaced segment and is removed with it.
        let is_moot = self.has_damaged_batches || segment.is_swap();
        if is_moot || self.torn_from.is_some() || self.known.is_for_the_replay() {
            return;
        }
        if let Some(finding) = aborted::finding(segment, list.finish(), self.known.place) {
            self.findings.add(finding.with_remedy(&self.mend));
        }
    }

    /// Checks each batch and hands it on. Continues after bytes that are no batch.
    fn read_batches(
        &mut self,
        segment: &SegmentFile,
        is_last: bool,
        mut each: impl FnMut(&mut Self, &Batch),
    ) -> io::Result<()> {
        let mut next = Some(0);
        while let Some(start) = next.filter(|it| *it < segment.bytes) {
            let mut batches = BatchStream::open(&segment.path, start..segment.bytes)?;
            while let Some(batch) = batches.next()? {
                self.batch(segment, &batch);
                each(self, &batch);
                self.progress.add(batch.size as u64);
            }
            next = (batches.broken).and_then(|broken| self.after(segment, &broken, is_last));
        }
        Ok(())
    }

    fn batch(&mut self, segment: &SegmentFile, batch: &Batch) {
        self.totals.batches += 1;
        self.totals.records += u64::from(batch.header.records_count.get().unsigned_abs());
        let (base, next) = (
            batch.base_offset(),
            self.next_offset.unwrap_or(Offset::ZERO),
        );
        if !batch.is_intact() {
            let what = format!(
                "the CRC of the batch of offsets {base} to {} is {:#010x}, its bytes give {:#010x}",
                batch.last_offset(),
                batch.header.crc.get(),
                batch.crc
            );
            self.report_damaged_range(segment, batch.position..batch.end(), what);
            // Its header may be what is damaged.
            self.end_is_lost = base != next;
            if base == next {
                self.next_offset = Some(batch.next_offset());
            }
            return;
        }
        let widest = i64::from(i32::MAX);
        let relative = batch.last_offset().get() - segment.base_offset.get();
        if batch.is_out_of_range() || relative > widest {
            let what = format!(
                "a batch begins at offset {}, and no index of its segment can name offsets beyond \
                 {widest} above the segment's first",
                batch.header.base_offset.get()
            );
            self.report_damage(segment, batch.position, what);
            self.end_is_lost = true;
            return;
        }
        self.end_is_lost = false;
        if base < next {
            let what =
                format!("a batch begins at offset {base}, and the one before ends at {next}");
            self.report_damage(segment, batch.position, what);
        }
        if base > next {
            self.totals.gaps += 1;
            self.is_compacted = true;
            if self.is_unknown_gap(segment, base) {
                let what = format!(
                    "a batch begins at offset {base}, the one before ends at {next}, and the checkpoint knows no gap there"
                );
                self.report_damage(segment, batch.position, what);
            }
        }
        self.epoch_of(segment, batch);
        if batch.attributes().compression().is_none() {
            let what = format!("codec {} is unknown", batch.attributes().codec_id());
            self.report_damage(segment, batch.position, what);
        } else if self.read_records {
            self.records(segment, batch);
        }
        self.check_cut(segment, batch);
        // Only later batches can show which of the two offsets is wrong. Continue from this batch,
        // so that one wrong offset is reported once.
        self.next_offset = Some(batch.next_offset());
    }

    /// Whether a gap within a segment that ends at `end` is one that a read would reject.
    fn is_unknown_gap(&self, segment: &SegmentFile, end: Offset) -> bool {
        let Some(listed) = self.known.manifest else {
            return false;
        };
        // A damaged batch before it explains the gap, and so does a compaction since the
        // checkpoint.
        let is_active = self
            .known
            .place
            .is_some_and(|it| segment.base_offset >= it.segment_base);
        let may_be_compacted =
            !is_active && (self.is_compacted_by_us || !manifest::lists(listed, segment));
        end > listed.gaps_end && !may_be_compacted && !self.has_damaged_batches
    }

    fn epoch_of(&mut self, segment: &SegmentFile, batch: &Batch) {
        let epoch = batch.epoch();
        if epoch < self.epoch {
            let name = |epoch: Option<LeaderEpoch>| epoch.map_or(-1, LeaderEpoch::get);
            let what = format!(
                "leader epoch {} follows epoch {}",
                name(epoch),
                name(self.epoch)
            );
            self.report_damage(segment, batch.position, what);
            // As with offsets, a wrong epoch is reported only once.
            self.epoch = epoch;
            return;
        }
        self.epoch = epoch;
        let Some(found) = epoch else { return };
        let has_capacity = self.epochs.len() < MOST_EPOCHS;
        match self.epochs.last_mut() {
            Some(last) if last.0 == found => last.2 = batch.next_offset(),
            Some(last) if last.0 > found => {}
            _ if has_capacity => {
                self.epochs
                    .push((found, batch.base_offset(), batch.next_offset()))
            }
            _ => {}
        }
    }

    /// The checkpointed position must be a batch boundary with a matching offset. The offset may be
    /// higher if the log was truncated into a gap.
    fn check_cut(&mut self, segment: &SegmentFile, batch: &Batch) {
        let Some(place) = self.known.place else {
            return;
        };
        if segment.base_offset != place.segment_base {
            return;
        }
        let what = if batch.position < place.position && place.position < batch.end() {
            format!(
                "the checkpoint says that {} bytes are whole, which ends inside a batch",
                place.position
            )
        } else if batch.end() == place.position && batch.next_offset() > place.next_offset {
            format!(
                "the checkpoint says that the log ends at offset {}, and the batches at {}",
                place.next_offset,
                batch.next_offset()
            )
        } else {
            return;
        };
        self.report_damage(segment, batch.position, what);
    }

    fn records(&mut self, segment: &SegmentFile, batch: &Batch) {
        if batch.size > LARGEST_BATCH {
            let what = format!(
                "the records of a batch of {} bytes were not read",
                batch.size
            );
            let finding = Finding::note(&segment.path, what).at(batch.position);
            self.findings.add(finding);
            return;
        }
        if let Err(problem) = read_records(&segment.path, batch) {
            let what = format!("the records of a batch cannot be read: {problem}");
            self.report_damage(segment, batch.position, what);
        }
    }

    /// Offsets are missing between two segments, or before where the checkpoint says the log
    /// continues.
    fn hole(&mut self, file: &Path, from: Offset, to: Offset) {
        if self.known.log_start().is_some_and(|start| to <= start) {
            return; // what lies before is about to be removed
        }
        let by_the_journal = "the journal says what belongs there";
        // Corelog's closed segments are contiguous, compacted or not.
        let closed_end = self
            .known
            .place
            .map_or(to, |place| to.min(place.segment_base));
        let hole = Hole {
            from,
            to: closed_end,
        };
        let loss = self
            .known
            .manifest
            .and_then(|it| hole.loss(it, self.previous.as_ref()));
        let (to, is_damage, why) = match self.known.place {
            Some(place) if from < place.segment_base => {
                let to = to.min(place.segment_base);
                if let Some(loss) = &loss {
                    (to, true, loss.as_str())
                } else if self.is_known(hole) {
                    (to, false, KNOWN_HOLE)
                } else if self.is_compacted && !self.is_compacted_by_us {
                    let why = "another broker compacted it, or a segment is not there";
                    (to, false, why)
                } else if self.is_compacted_by_us && only_ends_an_epoch(&place.epochs, from, to) {
                    let why =
                        "it was cut back into a gap for a new leader, or a segment is not there";
                    (to, false, why)
                } else {
                    let why = "a segment is not there, which only a backup can bring back";
                    (to, true, why)
                }
            }
            Some(_) => (to, false, by_the_journal),
            None if self.known.is_for_the_replay() => (to, false, by_the_journal),
            None => {
                let why = "compaction left nothing of them, or a segment is not there";
                (to, false, why)
            }
        };
        let what = format!("the offsets from {from} up to {to} are missing before it: {why}");
        let finding = match is_damage {
            true => Finding::damage(file, what),
            false => Finding::note(file, what),
        };
        self.findings
            .add(finding.of_offset(from.get()).with_remedy(&self.accept()));
    }

    /// The log continues where the checkpoint says, in a segment that may have no file yet.
    fn end(&mut self, dir: &PartitionDirectory, last: Option<&SegmentFile>) {
        let (Some(place), Some(last), Some(next)) = (self.known.place, last, self.next_offset)
        else {
            return;
        };
        let is_closed = last.base_offset < place.segment_base;
        if is_closed && place.position == 0 && next < place.segment_base && !self.end_is_lost {
            let path = dir.path.join(log_file_name(place.segment_base));
            self.hole(&path, next, place.segment_base);
        }
    }

    /// Classifies unparsable bytes, and returns the position of the next batch.
    fn after(
        &mut self,
        segment: &SegmentFile,
        broken: &FramingError,
        is_last: bool,
    ) -> Option<u64> {
        let FramingError { position, reason } = broken;
        let next = self.next_offset.unwrap_or(segment.base_offset);
        let left = segment.bytes - position;
        self.end_is_lost = true;
        let is_zero = || all_zero(&segment.path, *position..segment.bytes).unwrap_or(false);
        match find_batch(&segment.path, position + 1..segment.bytes, next) {
            Ok(Search::Batch(at)) => {
                let what = format!("{} bytes are no batch: {reason}", at - position);
                self.report_damage(segment, *position, what);
                return Some(at);
            }
            Ok(Search::GaveUp) => {
                let what = format!("{left} bytes are no batches, or too many: {reason}");
                self.report_damage(segment, *position, what);
            }
            Err(error) => {
                self.report_damage(segment, *position, format!("it cannot be read: {error}"))
            }
            Ok(Search::Nothing) if is_last && is_zero() => {
                let what = format!("{left} bytes at its end were allocated and never written");
                let finding = Finding::note(&segment.path, what).at(*position);
                self.findings.add(finding);
            }
            Ok(Search::Nothing) if is_last && self.is_whole_log => {
                let what = format!("{left} bytes at its end are torn: {reason}");
                self.report_damage(segment, *position, what);
            }
            Ok(Search::Nothing) => {
                let what = format!("its last {left} bytes are no batch: {reason}");
                self.report_damage(segment, *position, what);
            }
        }
        None
    }
}

/// A follower truncates at an epoch's start offset. If that is in a gap, its segment ends before
/// the next one begins.
fn only_ends_an_epoch(epochs: &[(LeaderEpoch, Offset)], from: Offset, to: Offset) -> bool {
    let next = epochs.iter().find(|(_, first)| *first >= from);
    next.is_some_and(|(_, first)| *first == to)
}

fn read_records(path: &Path, batch: &Batch) -> Result<(), String> {
    let bytes = batch.read(path).map_err(|error| error.to_string())?;
    let (view, _) = BatchView::parse(&bytes).map_err(|error| error.to_string())?;
    let mut scratch = Vec::new();
    let records = view.records(&mut scratch, LARGEST_DECOMPRESSED);
    let mut count = 0;
    for record in records.map_err(|error| error.to_string())? {
        record.map_err(|error| error.to_string())?;
        count += 1;
    }
    if count == view.record_count() {
        Ok(())
    } else {
        let said = view.record_count();
        Err(format!(
            "the batch's header declares {said} records, but it holds {count}"
        ))
    }
}

fn all_zero(path: &Path, part: Range<u64>) -> io::Result<bool> {
    let mut file = SequentialFile::open(path, part)?;
    loop {
        match file.fill_buf()? {
            [] => return Ok(true),
            bytes if !are_zeros(bytes) => return Ok(false),
            bytes => {
                let length = bytes.len();
                file.consume(length);
            }
        }
    }
}
