//! What a partition's log consists of, and how far it has come: a state machine without I/O.
//!
//! An append grows it ([`appends`]), groups of the journal take from it, are written and are flushed
//! ([`LogState::take_into_group`], [`LogState::group_written`], [`LogState::group_flushed`]), and a
//! write-out asks what its segments lack ([`writes`]). A full segment is followed by a new one ([`rolls`]). A cut takes back what was appended ([`cuts`]).
//! Whoever does the I/O calls these methods and holds no borrow of the state while it waits.

mod appends;
mod committed;
mod cuts;
mod epochs;
mod marks;
mod rolls;
mod segments;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::{Durability, LeaderEpoch, Offset};

use super::manifest::Gaps;
use super::start::PartitionStart;
use super::tail::Tail;
use crate::producers::Producers;
use crate::segments::Segment;
use crate::transactions::Transactions;
use crate::{LogConfig, LogOptions};
pub(crate) use appends::{Appended, Placing};
pub(crate) use cuts::{Cut, CutPlace};
pub(crate) use marks::Mark;
use marks::Marks;
pub(crate) use writes::{NextWrite, Reach, Standing, WHOLE_CHUNK_BYTES, Write};

/// The state of one log.
pub struct LogState {
    config: LogConfig,
    marks: Marks,
    /// By base offset; the last one is active.
    segments: BTreeMap<Offset, Rc<Segment>>,
    /// Closed segments that are not yet cut to their length.
    unfinished: Vec<Rc<Segment>>,
    /// The next segment, which the disk had no room for. Its file may be there: once the log has grown
    /// past its name, a start would take it for a segment of the log.
    unbegun: Option<Rc<Segment>>,
    gaps: Gaps,
    tail: Tail,
    epochs: Vec<(LeaderEpoch, Offset)>,
    high_watermark: Offset,
    /// Somebody tells it its high watermark.
    is_replica: bool,
    dropped_tombstones_end: Offset,
    producers: Producers,
    transactions: Transactions,
    /// How much the tail holds is counted again when the log is written up to here.
    counted_next: u64,
    /// Counts the changes that a checkpoint must record.
    revision: u64,
    /// How many the last one did, and what it says of the log.
    checkpointed_revision: u64,
    checkpointed: PartitionStart,
    /// How often the log was cut back: what was said of a cursor before means nothing afterwards.
    cuts: u64,
    /// The journal holds every byte from this cursor on. A block that begins before it may not be
    /// rewritten until its bytes are in the journal again.
    covered_from: u64,
    /// The old bytes of the begun block below this cursor are on their way to the journal.
    covering: Option<u64>,
    /// A write-out is bringing everything to the segment, the begun block padded with zeros.
    padding: bool,
    unflushed_bytes: u64,
    /// It stands in line for the next group.
    is_in_line: bool,
    appending: bool,
    /// The append under way has taken nothing yet, and may need what this very tail holds.
    waits_for_memory: bool,
    deleted: bool,
}

/// What opening found in a partition's folder.
pub(crate) struct Opened {
    pub(crate) config: LogConfig,
    pub(crate) start: PartitionStart,
    pub(crate) segments: BTreeMap<Offset, Rc<Segment>>,
    pub(crate) tail: Tail,
    pub(crate) producers: Producers,
    pub(crate) transactions: Transactions,
}

impl LogState {
    pub(super) fn new(opened: Opened) -> LogState {
        let start = opened.start;
        let cursor = opened.tail.end();
        let active = opened.segments.last_key_value();
        let active = active.expect("a log has a segment").1;
        LogState {
            config: opened.config,
            marks: Marks::new(Mark {
                group: start.applied_sequence,
                cursor,
                end_offset: start.next_offset,
                segment: Rc::clone(active),
                log_start: start.log_start,
            }),
            segments: opened.segments,
            unfinished: Vec::new(),
            unbegun: None,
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
            cuts: 0,
            covered_from: cursor,
            covering: None,
            padding: false,
            unflushed_bytes: 0,
            is_in_line: false,
            appending: false,
            waits_for_memory: false,
            deleted: false,
        }
    }

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    pub(super) fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    pub(crate) fn log_start(&self) -> Offset {
        self.marks.log_start()
    }

    pub(crate) fn log_end(&self) -> Offset {
        self.marks.log_end()
    }

    /// All offsets below have reached `level`.
    pub(crate) fn end_at(&self, level: Durability) -> Offset {
        self.marks.end_at(level)
    }

    pub(crate) fn tail(&self) -> &Tail {
        &self.tail
    }

    pub(crate) fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Looking for a producer remembers where it was found.
    pub(super) fn producers_mut(&mut self) -> &mut Producers {
        &mut self.producers
    }

    /// Forgets the producers last active before a time, and at most `at_that_time` of those active
    /// exactly then. Returns how many went.
    pub(super) fn forget_idle_producers(&mut self, before_ms: i64, at_that_time: usize) -> usize {
        let went = self.producers.forget_idle(before_ms, at_that_time);
        if went > 0 {
            // The next checkpoint is rid of them as well.
            self.revision += 1;
        }
        went
    }

    pub(crate) fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Takes what the batches tell of transactions that were unknown.
    pub(crate) fn learn_transactions(&mut self, transactions: Transactions) {
        self.transactions = transactions;
        self.include_in_checkpoint();
    }

    /// The next checkpoint looks at it, even if nothing is appended.
    pub(crate) fn include_in_checkpoint(&mut self) {
        self.revision += 1;
    }

    /// Somebody waits for the flush of what lies at `offset` or behind it: the topic is `sync`, or it belongs
    /// to a transaction. A power cut must not take one partition's part of what others show as committed.
    pub(crate) fn awaits_flush_from(&self, offset: Offset) -> bool {
        self.config.durability == Durability::Sync || self.transactions.end() > offset
    }

    /// How often the log was cut back.
    pub(crate) fn cuts(&self) -> u64 {
        self.cuts
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted
    }

    /// Nothing of it is recorded any more.
    pub(super) fn delete(&mut self) {
        self.deleted = true;
        self.is_in_line = false;
    }

    pub(crate) fn is_appending(&self) -> bool {
        self.appending
    }

    /// An append, or a cut, is under way.
    pub(crate) fn set_appending(&mut self, appending: bool) {
        (self.appending, self.waits_for_memory) = (appending, false);
    }

    pub(super) fn set_waits_for_memory(&mut self, waits: bool) {
        self.waits_for_memory = waits;
    }

    /// Has the log stand in line for the next group; `true` if it does already.
    pub(super) fn enter_line(&mut self) -> bool {
        std::mem::replace(&mut self.is_in_line, true)
    }

    /// It stands in line: something of it is in no group yet.
    pub(crate) fn is_in_line(&self) -> bool {
        self.is_in_line
    }

    /// What the groups of the journal say of the log.
    pub(crate) fn grouped(&self) -> &Mark {
        self.marks.grouped()
    }

    pub(super) fn ask_for_log_start(&mut self, log_start: Offset) {
        self.marks.ask_for_log_start(log_start);
    }

    pub(crate) fn log_start_asked(&self) -> Offset {
        self.marks.log_start_asked()
    }

    /// A group took what lies below `to`; the chunks that begin at these cursors go straight to their
    /// segment with it.
    pub(crate) fn take_into_group(&mut self, to: Mark, bypassing: impl Iterator<Item = u64>) {
        for start in bypassing {
            self.tail.set_on_its_way(start);
        }
        self.marks.take_into_group(to);
    }

    /// The group had no room for all, or it had.
    pub(crate) fn set_in_line(&mut self, is_in_line: bool) {
        self.is_in_line = is_in_line;
    }

    /// A chunk that went straight to its segment reached it, or failed to.
    pub(super) fn bypass_ended(&mut self, start: u64, is_written: bool) {
        self.tail.way_ended(start, is_written);
    }

    /// The group that says this of the log was written, and all before it.
    pub(super) fn group_written(&mut self, to: &Mark) {
        self.marks.write_group(to);
        self.producers.written(to.end_offset);
        self.revision += 1;
    }

    /// The group that says this of the log was flushed, and all before it. Whether the log starts later
    /// now.
    pub(super) fn group_flushed(&mut self, to: &Mark) -> bool {
        if to.end_offset == self.log_end() {
            self.unflushed_bytes = 0;
        }
        self.transactions.flushed(to.end_offset);
        self.marks.flush_group(to)
    }

    /// The tail holds so much that it is to be written out. Counting goes through all of its chunks,
    /// and groups come by the thousand: it is done when enough was written to change the answer.
    pub(super) fn holds_much(&mut self, options: &LogOptions) -> bool {
        let written = self.marks.written().cursor;
        if written < self.counted_next {
            return false;
        }
        let dirty = self.tail.dirty_bytes(written);
        let held = self.tail.capacity() as u64;
        let more_dirty = options.write_out_bytes.saturating_sub(dirty);
        let more_held = options.held_bytes().saturating_sub(held);
        self.counted_next = written + more_dirty.min(more_held);
        more_dirty == 0 || more_held == 0
    }

    /// The log changed since the last checkpoint.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.checkpointed_revision < self.revision || !self.unfinished.is_empty()
    }

    /// What the last checkpoint says of the log.
    pub(crate) fn checkpointed(&self) -> &PartitionStart {
        &self.checkpointed
    }

    /// A checkpoint that says this of the log is durable.
    pub(super) fn checkpoint_written(&mut self, standing: Standing) {
        self.checkpointed_revision = standing.revision;
        self.checkpointed = standing.start;
    }

    /// Gives memory back: the cache beyond `keep` bytes, and everything but the last begun block
    /// when nothing is waiting to be written.
    pub(super) fn release_memory(&mut self, keep: usize) {
        self.tail.trim(keep, self.needed_from());
        let written = self.marks.written().cursor;
        if keep == 0 && (!self.appending || self.waits_for_memory) && written == self.tail.end() {
            self.tail.shrink();
        }
    }

    /// The cursor from which on bytes must stay in memory, be they in their segment or not. What was not
    /// written must; and so must the last block of a segment that was closed as long as no group says so,
    /// for a checkpoint would name a place inside that block.
    fn needed_from(&self) -> u64 {
        let written = self.marks.written();
        let is_closed_unsaid =
            written.segment.is_sealed() && written.segment.base_offset() != written.end_offset;
        written.cursor.saturating_sub(u64::from(is_closed_unsaid))
    }
}
