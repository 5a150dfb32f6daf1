//! Runs one compaction of one log: the I/O around [`Round`].

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::BatchView;
use corelog_protocol::{Offset, Timestamp};
use corelog_runtime::{Charge, expiry_millis, unix_millis, yield_now};
use futures_util::future::LocalBoxFuture;

use super::Compaction;
use super::cleaned::Output;
use super::error::CleanerError;
use super::header_check::HeaderCheck;
use super::last_batches::LastBatches;
use super::limits::max_map_bytes;
use super::offset_map::OffsetMap;
use super::plan::{ClosedSegment, GroupLimits, groups};
use super::rewrite::{Outcome, Round};
use super::scratch::ScratchMemory;
use super::source::SegmentReader;
use super::swap::swap;
use crate::canary::{Canary, is_planted};
use crate::options::CompactionConfig;
use crate::partition::{PartitionLog, first_dirty};
use crate::producers::SequenceRange;
use crate::segments::{FirstCrc, Segment};

/// Bytes of records processed before yielding to the shard's other tasks.
const YIELD_BYTES: usize = 64 << 10;
/// The offset map is not shrunk below this size; compaction waits for the memory instead.
const SMALLEST_MAP: usize = 256 << 10;
/// The most source segments merged into one. All are open at the same time.
const LARGEST_GROUP: usize = 64;

/// The inputs of one compaction.
pub(super) struct Job<'a> {
    pub(super) compaction: &'a Compaction,
    pub(super) log: &'a PartitionLog,
    pub(super) config: CompactionConfig,
    /// The cleanable segments, starting with the log's first.
    pub(super) segments: Vec<Rc<Segment>>,
    pub(super) closed: Vec<ClosedSegment>,
    pub(super) first_dirty: Offset,
    /// The log's truncation count when the job was planned.
    pub(super) truncations: u64,
}

impl<'a> Job<'a> {
    /// Compacts up to where the offset map, built from the first dirty offset, is full.
    pub(super) fn run(self) -> LocalBoxFuture<'a, Result<(), CleanerError>> {
        Box::pin(self.run_unboxed())
    }

    async fn run_unboxed(self) -> Result<(), CleanerError> {
        let end = self.closed.last().map_or(self.first_dirty, |last| last.end);
        let (map, _charge) = self.take_map(end).await?;
        let now = Timestamp::new(expiry_millis());
        // A delete horizon is stored, so it counts from the latest that the time may be.
        let uncertainty = Duration::from_millis(unix_millis().abs_diff(now.get()));
        let retention = self.config.delete_retention.saturating_add(uncertainty);
        let last_batches = self.last_batches(end);
        let mut round = Round::new(map, last_batches, self.first_dirty, now, retention);
        let mut yield_budget = YieldBudget::default();
        let mut scratch = ScratchMemory::take(&self.compaction.resources.memory).await?;
        self.collect_keys(&mut round, end, &mut scratch, &mut yield_budget)
            .await?;
        // A drop raises the end of dropped tombstones, which must stay within what is compacted.
        if self.log.compaction.keeps_tombstones.get()
            || self.log.dropped_tombstones_end() >= round.end()
        {
            round.keep_tombstones();
        }
        let fill = round.map().fill_percent();
        self.compaction.map_fill_percent.set(fill);
        if is_planted(Canary::FirstDirtyBeforeSwap) {
            self.remember(&round).await?;
        }
        let reached = self.closed.iter().take_while(|it| it.base < round.end());
        let reached = reached.count();
        let limits = {
            let state = self.log.state();
            let open_files = &self.compaction.shard_segments.open_files;
            GroupLimits {
                bytes: state.segment_limit(),
                index_bytes: state.config().segment_index_bytes,
                segments: LARGEST_GROUP.min(open_files.most_held_together()),
            }
        };
        for group in groups(&self.closed[..reached], limits) {
            self.rewrite(&mut round, group, &mut scratch, &mut yield_budget)
                .await?;
        }
        self.remember(&round).await
    }

    /// The last batch of each producer in the log's producer state.
    fn last_batches(&self, end: Offset) -> LastBatches {
        let mut last_batches = LastBatches::default();
        for producer in self.log.state().producers().iter() {
            let last_record = producer.runs().last().map(SequenceRange::last_offset);
            last_batches.remember((producer.id(), producer.epoch()), last_record, end);
        }
        last_batches
    }

    /// Gives the round the aborted transactions that overlap a segment. Their markers may be in any
    /// later segment, including the active one.
    async fn find_aborted(
        &self,
        round: &mut Round,
        closed: &ClosedSegment,
    ) -> Result<(), CleanerError> {
        let aborted = self.log.aborted_within(closed.base, closed.end).await;
        let aborted = aborted.map_err(CleanerError::from_txn_index_error)?;
        let aborted = aborted.iter();
        round.expect_aborted(aborted.map(|it| (it.producer_id, it.first_offset..=it.last_offset)));
        Ok(())
    }

    /// Aborts the round if the clean section holds a transaction that an earlier compaction
    /// skipped: its superseded records would outlive their tombstones. The next round treats the
    /// whole log as dirty.
    async fn check_clean_part(
        &self,
        round: &Round,
        batch: &BatchView<'_>,
    ) -> Result<(), CleanerError> {
        let is_first = batch.is_transactional() && !round.met_transactions();
        if !is_first || batch.base_offset() >= self.first_dirty {
            return Ok(());
        }
        let (storage, dir) = (&self.compaction.resources.storage, self.log.dir());
        let _no_truncation = self.log.segments_lock.acquire(1).await;
        if !first_dirty::leaves_transactions_out(storage, dir).await {
            return Ok(());
        }
        let forgotten = first_dirty::forget(storage, dir).await;
        forgotten.map_err(|error| CleanerError::failed("remove", dir, &error))?;
        self.log.compaction.set_first_dirty(Offset::ZERO);
        Err(CleanerError::Ended)
    }

    /// Allocates an offset map for all dirty offsets, limited by the configuration and by free
    /// memory.
    async fn take_map(&self, end: Offset) -> Result<(OffsetMap, Charge), CleanerError> {
        let memory = &self.compaction.resources.memory;
        let options = &self.compaction.resources.options.compaction;
        let offsets = u64::try_from(end.distance_from(self.first_dirty)).unwrap_or(0);
        let wanted = OffsetMap::bytes_for(offsets, options.map_load_factor);
        let allowed = options.map_bytes.min(max_map_bytes(memory));
        let mut bytes = usize::try_from(wanted).unwrap_or(usize::MAX).min(allowed);
        // Prefer a smaller map to waiting for memory: it only costs more rounds.
        let charge = loop {
            memory.cache.make_room(bytes);
            match memory.compaction.charge(bytes) {
                Ok(charge) => break charge,
                Err(_) if bytes > SMALLEST_MAP => bytes /= 2,
                Err(_) => {
                    let charge = memory.charge_compaction(bytes).await;
                    break charge.ok_or(CleanerError::Ended)?;
                }
            }
        };
        let hasher = self.compaction.hasher;
        Ok((
            OffsetMap::new(bytes, options.map_load_factor, hasher),
            charge,
        ))
    }

    /// The first pass: the newest offset of every key in the dirty section.
    async fn collect_keys(
        &self,
        round: &mut Round,
        end: Offset,
        scratch: &mut ScratchMemory<'_>,
        yield_budget: &mut YieldBudget,
    ) -> Result<(), CleanerError> {
        for (segment, closed) in self.segments.iter().zip(&self.closed) {
            if closed.end <= self.first_dirty {
                continue;
            }
            self.find_aborted(round, closed).await?;
            // Read from the start: a corrupt index could hide keys, which would then outlive their
            // tombstones.
            let mut source = SegmentReader::open(self.compaction, segment).await?;
            let mut headers = HeaderCheck::open(self.log, segment).await;
            let mut follows = closed.base;
            while let Some(run) = source.next().await? {
                let mut rest = &run.bytes[..];
                while !rest.is_empty() {
                    let position = run.position + (run.bytes.len() - rest.len()) as u64;
                    let (batch, after) = self.read_batch(segment, position, rest, &mut follows)?;
                    headers.observe(position, &batch)?;
                    let noted = scratch
                        .with(round, &batch, |round, limit| {
                            round.scan_batch(&batch, limit)
                        })
                        .await?
                        .map_err(|error| {
                            CleanerError::uncleanable(segment.path(), position, error)
                        })?;
                    if !noted {
                        return Ok(());
                    }
                    rest = after;
                    yield_budget.took(batch.size_in_bytes()).await;
                }
                scratch.shrink_to_default(round);
                self.step(run.bytes.len()).await?;
            }
            self.check_end(segment, follows, closed.end)?;
        }
        round.noted_all(end);
        Ok(())
    }

    /// The second pass: merges a group of adjacent segments into one.
    async fn rewrite(
        &self,
        round: &mut Round,
        group: Range<usize>,
        scratch: &mut ScratchMemory<'_>,
        yield_budget: &mut YieldBudget,
    ) -> Result<(), CleanerError> {
        let sources = &self.segments[group.clone()];
        if sources.iter().all(|source| source.size() == 0) {
            return Ok(());
        }
        let largest = sources.iter().map(|source| source.size()).sum();
        let interval = self.log.state().config().index_interval_bytes;
        let mut output = Output::new(self.compaction, self.log, &sources[0], largest, interval);
        let finished = async {
            self.fill(round, group, &mut output, scratch, yield_budget)
                .await?;
            if let Some(crc) = output.first_crc() {
                self.compaction
                    .persist_first_crc(self.log, &sources[0], crc)
                    .await?;
            }
            let dropped = round.dropped_tombstones_end();
            self.compaction
                .persist_dropped_tombstones(self.log, dropped)
                .await?;
            output.finish().await
        };
        match finished.await {
            Ok(Some(cleaned)) => {
                let storage = &self.compaction.resources.storage;
                cleaned.inherit_age(sources, storage).await;
                let swapped = swap(self.compaction, self.log, sources, cleaned).await;
                // Segment deletion was blocked during the swap.
                self.log.retire_below_log_start();
                swapped
            }
            Ok(None) => Ok(()),
            Err(stop) => Err(output.abandon(stop).await),
        }
    }

    async fn fill(
        &self,
        round: &mut Round,
        group: Range<usize>,
        output: &mut Output<'_>,
        scratch: &mut ScratchMemory<'_>,
        yield_budget: &mut YieldBudget,
    ) -> Result<(), CleanerError> {
        let (sources, closed) = (&self.segments[group.clone()], &self.closed[group]);
        // An imported log may have empty segments at the end of the group.
        let last = sources.iter().rposition(|source| source.size() > 0);
        if sources.len() > 1 {
            output.begin().await?;
        }
        let mut out = Vec::new();
        for (n, segment) in sources.iter().enumerate() {
            self.find_aborted(round, &closed[n]).await?;
            let mut source = SegmentReader::open(self.compaction, segment).await?;
            let mut headers = HeaderCheck::open(self.log, segment).await;
            let mut follows = closed[n].base;
            while let Some(run) = source.next().await? {
                let mut rest = &run.bytes[..];
                while !rest.is_empty() {
                    let position = run.position + (run.bytes.len() - rest.len()) as u64;
                    let (batch, after) = self.read_batch(segment, position, rest, &mut follows)?;
                    headers.observe(position, &batch)?;
                    self.check_clean_part(round, &batch).await?;
                    let ends = position + batch.size_in_bytes() as u64 == segment.size();
                    let is_boundary = (ends && Some(n) == last)
                        || self.log.state().begins_later_epoch(batch.base_offset());
                    let outcome = scratch
                        .with(round, &batch, |round, limit| {
                            out.clear();
                            round.rewrite(&batch, is_boundary, limit, &mut out)
                        })
                        .await?
                        .map_err(|error| {
                            CleanerError::uncleanable(segment.path(), position, error)
                        })?;
                    match outcome {
                        Outcome::Unchanged => output.push(&batch).await?,
                        Outcome::Gone => output.begin().await?,
                        Outcome::Rewritten => {
                            output.begin().await?;
                            let (rewritten, _) = BatchView::parse(&out)
                                .map_err(|error| self.not_a_batch(segment, position, &error))?;
                            output.push(&rewritten).await?;
                        }
                    }
                    rest = after;
                    yield_budget.took(batch.size_in_bytes()).await;
                }
                if scratch.shrink_to_default(round) {
                    out = Vec::new();
                }
                self.step(run.bytes.len()).await?;
            }
            self.check_end(segment, follows, closed[n].end)?;
        }
        Ok(())
    }

    /// Parses and verifies the first batch of `bytes`, and returns it with the remaining bytes.
    /// `follows` is the end offset of the previous batch, and is advanced.
    fn read_batch<'b>(
        &self,
        segment: &Segment,
        position: u64,
        bytes: &'b [u8],
        follows: &mut Offset,
    ) -> Result<(BatchView<'b>, &'b [u8]), CleanerError> {
        let damaged = |reason: String| CleanerError::damaged(segment.path(), position, reason);
        let read = BatchView::parse(bytes).and_then(|read| read.0.verify_crc().map(|()| read));
        let (batch, rest) = read.map_err(|error| damaged(error.to_string()))?;
        let checked = self.log.state().check_header(batch.header(), *follows);
        checked.map_err(damaged)?;
        if position == 0
            && let Some(known) = segment.first_crc.get()
        {
            let found = batch.header().crc.get();
            known.check(found).map_err(damaged)?;
            // After a crash during a swap, only the file shows which of the two CRCs applies.
            segment.first_crc.set(Some(FirstCrc::of(found)));
        }
        *follows = batch.next_offset();
        Ok((batch, rest))
    }

    /// Checks that a segment ending at offset `end` may be followed by the one at `next`. Merging
    /// them would hide missing offsets.
    fn check_end(&self, segment: &Segment, end: Offset, next: Offset) -> Result<(), CleanerError> {
        let checked = match end > next {
            true => Err(format!(
                "the segment ends at offset {end}, and so overlaps the next segment"
            )),
            false => self.log.state().check_gap_before_segment(end, next),
        };
        checked.map_err(|reason| CleanerError::damaged(segment.path(), segment.size(), reason))
    }

    fn not_a_batch(
        &self,
        segment: &Segment,
        position: u64,
        error: &dyn std::error::Error,
    ) -> CleanerError {
        let reason = format!("the filtered batch is invalid: {error}");
        CleanerError::uncleanable(segment.path(), position, reason)
    }

    /// Accounts for bytes read and throttles. Fails if the compaction must be aborted.
    async fn step(&self, bytes: usize) -> Result<(), CleanerError> {
        let compaction = self.compaction;
        let resources = &compaction.resources;
        resources.count(|stats| stats.compaction_read_bytes += bytes as u64);
        let is_over = || {
            compaction.is_over(self.log)
                || self.log.state().truncations() != self.truncations
                || (resources.memory).blocks_a_waiter(resources.memory.compaction.in_share())
        };
        compaction.spend(bytes as u64, is_over).await;
        match is_over() {
            true => Err(CleanerError::Ended),
            false => Ok(()),
        }
    }

    async fn remember(&self, round: &Round) -> Result<(), CleanerError> {
        let (storage, dir) = (&self.compaction.resources.storage, self.log.dir());
        let end = round.end();
        let _no_truncation = self.log.segments_lock.acquire(1).await;
        if self.log.state().truncations() != self.truncations {
            return Err(CleanerError::Ended);
        }
        let written = first_dirty::write(storage, dir, end, round.met_transactions()).await;
        written.map_err(|error| CleanerError::failed("write", dir, &error))?;
        self.log.compaction.set_first_dirty(end);
        Ok(())
    }
}

/// Yields to other tasks after every `YIELD_BYTES`.
#[derive(Default)]
struct YieldBudget {
    bytes: usize,
}

impl YieldBudget {
    async fn took(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= YIELD_BYTES {
            self.bytes = 0;
            yield_now().await;
        }
    }
}
