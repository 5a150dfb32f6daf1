//! The state of one log, as a state machine without I/O.
//!
//! Appends extend it ([`appends`]). Journal groups take its data and are written and fsynced
//! ([`LogState::take_into_group`], [`LogState::group_written`], [`LogState::group_flushed`]).
//! Write-outs move the data to segments ([`writes`]). Segments roll ([`rolls`]), and the log may be
//! truncated ([`truncations`]). Callers do the I/O, and hold no borrow of the state while they
//! wait.

mod appends;
mod committed;
mod copies;
mod epochs;
mod flush_limits;
mod positions;
mod roll_limits;
mod rolls;
mod segments;
#[cfg(test)]
mod tests;
mod truncations;
mod writes;

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::{Durability, LeaderEpoch, Offset};

use super::manifest::Gaps;
use super::start::PartitionStart;
use super::tail::{Tail, TailHint};
use crate::producers::Producers;
use crate::resources::{CacheSize, RingPin, Ticket};
use crate::segments::Segment;
use crate::transactions::Transactions;
use crate::{LogConfig, LogOptions};
pub(crate) use appends::{Appended, OffsetAssignment};
pub(crate) use positions::JournalPosition;
use positions::LogPositions;
use roll_limits::RollLimits;
pub(crate) use truncations::{TruncationLocation, TruncationPoint};
pub(crate) use writes::{LogSnapshot, NextWrite, Write, WriteOutMode};

/// The state of one log.
///
/// The order of the fields saves cache misses: see [`PartitionLog`](super::PartitionLog).
#[repr(C)]
pub(crate) struct LogState {
    // Every step of a produce or a fetch reads some of these.
    /// This field, the next two and `roll_limits` follow from `config`.
    durability: Durability,
    has_flush_limits: bool,
    is_compacted: bool,
    /// While this is false, `transactions` is empty and no producer has an open one.
    may_have_transactions: bool,
    /// Whether a high watermark has been set.
    is_replica: bool,
    deleted: bool,
    /// Whether the log is in the commit queue or deferred.
    is_queued: bool,
    /// Whether the log is in the queue of the page cache ring.
    awaits_copy: bool,
    high_watermark: Offset,
    positions: LogPositions,
    /// Counts the changes that a checkpoint must record.
    revision: u64,
    /// The written cursor at which `needs_write_out` measures the tail again.
    counted_next: u64,
    unflushed_bytes: u64,
    /// Set if the log was deferred before it joined the queue.
    ticket: Option<Ticket>,

    // Appends read these, and groups and fetches the tail.
    active: Rc<Segment>,
    /// A successor segment whose allocation failed. Its file may exist, and must be removed before
    /// the log grows past its base offset, or startup would load it.
    unused_segment: Option<Rc<Segment>>,
    /// The last of `epochs`, or [`epochs::NONE`].
    last_epoch: (LeaderEpoch, Offset),
    roll_limits: RollLimits,
    tail: Tail,
    producers: Producers,

    // The others are seldom read.
    transactions: Transactions,
    config: LogConfig,
    /// By base offset; the last one is active.
    segments: BTreeMap<Offset, Rc<Segment>>,
    /// Closed segments that are not yet trimmed.
    unfinished: Vec<Rc<Segment>>,
    /// See [`LogState::stagger_rolls`].
    roll_rank: u32,
    gaps: Gaps,
    epochs: Vec<(LeaderEpoch, Offset)>,
    dropped_tombstones_end: Offset,
    /// The revision and the state in the last checkpoint.
    checkpointed_revision: u64,
    checkpointed: PartitionStart,
    /// Counts truncations, each of which invalidates earlier cursors.
    truncations: u64,
    /// The journal holds every byte from this cursor on. A block that begins before it may not be
    /// rewritten until its bytes are in the journal again.
    backed_up_from: u64,
    /// A backup of the partial block below this cursor is being journaled.
    covering: Option<u64>,
    /// A write-out is in progress that pads the partial last block with zeros.
    padding: bool,
    appending: bool,
    /// The running append holds no memory yet, so this tail may be shrunk to free some.
    waits_for_memory: bool,
    /// Those who change the files of the directory, for whom its removal waits.
    pub(super) directory_users: crate::resources::TaskTracker,
}

/// The state loaded from a partition's directory.
pub(crate) struct LoadedLog {
    pub(crate) config: LogConfig,
    pub(crate) start: PartitionStart,
    pub(crate) segments: BTreeMap<Offset, Rc<Segment>>,
    pub(crate) tail: Tail,
    pub(crate) producers: Producers,
    pub(crate) transactions: Transactions,
}

impl LogState {
    /// Where the fields end that every batch needs.
    pub(super) const HOT_BYTES: usize =
        std::mem::offset_of!(LogState, tail.batches) + size_of::<std::collections::VecDeque<()>>();

    pub(super) fn new(opened: LoadedLog) -> LogState {
        let start = opened.start;
        let cursor = opened.tail.end();
        let active = opened.segments.last_key_value();
        let active = active.expect("a log has a segment").1;
        LogState {
            durability: opened.config.durability,
            has_flush_limits: flush_limits::has_any(&opened.config),
            is_compacted: opened.config.compaction.is_some(),
            may_have_transactions: !opened.transactions.is_empty()
                || opened.producers.open_transactions().first().is_some(),
            roll_limits: RollLimits::from(&opened.config),
            last_epoch: start.epochs.last().copied().unwrap_or(epochs::NONE),
            config: opened.config,
            positions: LogPositions::new(JournalPosition {
                group: start.applied_sequence,
                cursor,
                hint: TailHint::default(),
                end_offset: start.next_offset,
                segment: Rc::clone(active),
                log_start: start.log_start,
            }),
            active: Rc::clone(active),
            segments: opened.segments,
            unfinished: Vec::new(),
            unused_segment: None,
            roll_rank: 0,
            gaps: start
                .manifest
                .as_ref()
                .map(|it| it.gaps)
                .unwrap_or_default(),
            tail: opened.tail,
            epochs: start.epochs.clone(),
            high_watermark: start.high_watermark.min(start.next_offset),
            is_replica: false,
            dropped_tombstones_end: start.dropped_tombstones_end,
            producers: opened.producers,
            transactions: opened.transactions,
            counted_next: 0,
            revision: 0,
            checkpointed_revision: 0,
            checkpointed: start,
            truncations: 0,
            backed_up_from: cursor,
            covering: None,
            padding: false,
            unflushed_bytes: 0,
            is_queued: false,
            ticket: None,
            awaits_copy: false,
            appending: false,
            waits_for_memory: false,
            deleted: false,
            directory_users: Default::default(),
        }
    }

    pub(crate) fn config(&self) -> &LogConfig {
        &self.config
    }

    #[inline]
    pub(crate) fn durability(&self) -> Durability {
        self.durability
    }

    #[inline]
    pub(crate) fn is_compacted(&self) -> bool {
        self.is_compacted
    }

    #[inline]
    pub(crate) fn log_start(&self) -> Offset {
        self.positions.log_start()
    }

    #[inline]
    pub(crate) fn log_end(&self) -> Offset {
        self.positions.log_end()
    }

    /// All offsets below have reached `level`.
    #[inline]
    pub(crate) fn end_at(&self, level: Durability) -> Offset {
        self.positions.end_at(level)
    }

    #[inline]
    pub(crate) fn tail(&self) -> &Tail {
        &self.tail
    }

    /// Lets all whole blocks of the tail bypass the journal.
    #[inline]
    pub(crate) fn split_partial_block(&mut self) {
        self.tail.split_partial_block();
    }

    /// Only for eviction.
    pub(super) fn tail_mut(&mut self) -> &mut Tail {
        &mut self.tail
    }

    pub(crate) fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Lookups need `&mut` because they cache the last hit.
    pub(super) fn producers_mut(&mut self) -> &mut Producers {
        &mut self.producers
    }

    /// Evicts producers last active before `before_ms`, and up to `at_that_time` of those last
    /// active exactly then. Returns how many.
    pub(super) fn evict_idle_producers(&mut self, before_ms: i64, at_that_time: usize) -> usize {
        let went = self.producers.evict_idle(before_ms, at_that_time);
        if went > 0 {
            // Drop them from the next checkpoint too.
            self.revision += 1;
        }
        went
    }

    pub(crate) fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// `None` only if the log has no transactions. That saves reading their state.
    #[inline]
    pub(crate) fn any_transactions(&self) -> Option<&Transactions> {
        debug_assert!(
            self.may_have_transactions
                || self.transactions.is_empty()
                    && self.producers.open_transactions().first().is_none()
        );
        self.may_have_transactions.then_some(&self.transactions)
    }

    /// Replaces unknown transaction state by the state recovered from the batches.
    pub(crate) fn set_recovered_transactions(&mut self, transactions: Transactions) {
        self.transactions = transactions;
        self.may_have_transactions = true;
        self.include_in_checkpoint();
    }

    /// Marks the log as changed, so that the next checkpoint processes it.
    pub(crate) fn include_in_checkpoint(&mut self) {
        self.revision += 1;
    }

    /// Whether data at or after `offset` requires an fsync: the topic is `sync`, or the data is
    /// transactional. A power loss must not drop one partition's part of a transaction that others
    /// show as committed.
    #[inline]
    pub(crate) fn awaits_flush_from(&self, offset: Offset) -> bool {
        self.durability == Durability::Sync
            || self.any_transactions().is_some_and(|it| it.end() > offset)
    }

    /// The number of truncations so far.
    #[inline]
    pub(crate) fn truncations(&self) -> u64 {
        self.truncations
    }

    #[inline]
    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted
    }

    /// Marks the log as deleted. Nothing more is journaled for it.
    pub(super) fn delete(&mut self) {
        self.deleted = true;
        self.is_queued = false;
    }

    pub(crate) fn is_appending(&self) -> bool {
        self.appending
    }

    /// Sets whether an append or a truncation is running.
    pub(crate) fn set_appending(&mut self, appending: bool) {
        (self.appending, self.waits_for_memory) = (appending, false);
    }

    pub(crate) fn waits_for_memory(&self) -> bool {
        self.waits_for_memory
    }

    pub(crate) fn set_waits_for_memory(&mut self, waits: bool) {
        self.waits_for_memory = waits;
    }

    /// Marks the log as queued. Returns whether it already was.
    pub(super) fn enqueue_commit(&mut self) -> bool {
        std::mem::replace(&mut self.is_queued, true)
    }

    pub(super) fn defer(&mut self, ticket: Ticket) {
        (self.is_queued, self.ticket) = (true, Some(ticket));
    }

    #[inline]
    pub(crate) fn ticket(&self) -> Option<Ticket> {
        self.ticket
    }

    /// Whether the log has changes that are not yet in a journal group.
    pub(crate) fn is_queued(&self) -> bool {
        self.is_queued
    }

    /// The position up to which the log is in journal groups.
    #[inline]
    pub(crate) fn journaled(&self) -> &JournalPosition {
        self.positions.journaled()
    }

    pub(super) fn request_log_start(&mut self, log_start: Offset) {
        self.positions.request_log_start(log_start);
    }

    #[inline]
    pub(crate) fn requested_log_start(&self) -> Offset {
        self.positions.requested_log_start()
    }

    /// Records that a group took the data up to `to`. `bypassing` yields the cursors of the
    /// chunks that it writes directly to the segment. Returns the pin of the data's copies in the
    /// ring, for the group to hold until it is written.
    #[inline]
    pub(crate) fn take_into_group(
        &mut self,
        to: JournalPosition,
        bypassing: impl Iterator<Item = Range<u64>>,
    ) -> Option<RingPin> {
        for cursors in bypassing {
            self.tail.set_write_in_flight(&cursors);
        }
        self.positions.take_into_group(to)
    }

    /// The log stays queued if the group could not take all of its data.
    #[inline]
    pub(crate) fn set_queued(&mut self, is_queued: bool) {
        self.is_queued = is_queued;
        self.ticket.take_if(|_| !is_queued);
    }

    /// Records that a bypass write completed or failed.
    #[inline]
    pub(super) fn bypass_ended(&mut self, cursors: &Range<u64>, is_written: bool) {
        self.tail.finish_bypass_write(cursors, is_written);
    }

    /// Records that the journal is written up to `to`.
    pub(super) fn group_written(&mut self, to: &JournalPosition) {
        self.positions.write_group(to);
        self.producers.written(to.end_offset);
        self.revision += 1;
    }

    /// Records that the journal is fsynced up to `to`. Returns whether the log start offset
    /// advanced.
    pub(super) fn group_flushed(&mut self, to: &JournalPosition) -> bool {
        if to.end_offset == self.log_end() {
            self.unflushed_bytes = 0;
        }
        if self.may_have_transactions {
            self.transactions.flushed(to.end_offset);
        }
        let starts_later = self.positions.flush_group(to);
        self.raise_durable_limit();
        starts_later
    }

    /// Whether the tail is large enough for a write-out. Measuring visits many chunks and this runs
    /// for every group, so it is skipped until enough was written to change the result.
    pub(super) fn needs_write_out(&mut self, options: &LogOptions) -> bool {
        let written = self.positions.written().cursor;
        if written < self.counted_next {
            return false;
        }
        let dirty = self.tail.dirty_bytes(written);
        let cached = (self.tail.cached_bytes() as u64).min(options.cache_bytes_per_partition);
        let held = cached + self.tail.uncached_bytes() as u64;
        let more_dirty = options.write_out_bytes.saturating_sub(dirty);
        let more_held = options.held_bytes().saturating_sub(held);
        let more = more_dirty.min(more_held);
        // A log that is due waits for its turn, and the end of its write-out resets this.
        self.counted_next = written
            + if more == 0 {
                options.write_out_bytes
            } else {
                more
            };
        more == 0
    }

    /// The log changed since the last checkpoint.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.checkpointed_revision < self.revision || self.has_unfinished_segments()
    }

    /// The log's state in the last checkpoint.
    pub(crate) fn checkpointed(&self) -> &PartitionStart {
        &self.checkpointed
    }

    /// Records that the checkpoint with this snapshot is durable.
    pub(crate) fn checkpoint_written(&mut self, log_snapshot: LogSnapshot) {
        self.checkpointed_revision = log_snapshot.revision;
        self.checkpointed = log_snapshot.start;
    }

    /// Counts the chunks that may now be evicted as cached.
    pub(super) fn cache_written(&mut self, size: &Rc<CacheSize>) {
        let end = self.tail.evictable_end(self.needed_from());
        self.tail
            .cache_up_to(end, size, self.positions.written().group);
    }

    /// If nothing is dirty, counts all but the partial last block as cached.
    pub(super) fn cache_idle_tail(&mut self, size: &Rc<CacheSize>) {
        let written = self.positions.written();
        if (!self.appending || self.waits_for_memory)
            && written.cursor == self.tail.end()
            && let Some(end) = self.tail.compact()
        {
            self.tail.cache_up_to(end, size, written.group);
        }
    }

    /// The cursor from which bytes must stay in memory even if the segment has them. That is
    /// everything not yet written to the journal, plus the last block of a segment whose roll is
    /// not yet journaled: a checkpoint would need that block's CRC.
    fn needed_from(&self) -> u64 {
        let written = self.positions.written();
        let is_roll_unjournaled =
            written.segment.is_sealed() && written.segment.base_offset() != written.end_offset;
        written
            .cursor
            .saturating_sub(u64::from(is_roll_unjournaled))
    }

    /// The number of transactions that are open in this log.
    pub(crate) fn open_transactions(&self) -> usize {
        self.producers.open_transactions().len()
    }
}
