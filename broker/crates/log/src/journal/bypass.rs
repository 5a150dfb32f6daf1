//! Selects the batches of a log that go into a journal write (a group), and which of their bytes
//! bypass the journal and are written directly to the segment. An *extent* entry records their
//! location.
//!
//! Only full chunks bypass: those of large appends and, once a log has enough of them by the
//! [`BypassRule`], the small ones that many appends share. Consecutive small chunks take one write
//! and one extent.
//!
//! A chunk's first block may start with bytes that earlier groups
//! journaled, provided that the block has never been written to the segment. If the segment already
//! holds part of it, or a write-out may be padding it, the chunk goes through the journal.
//!
//! The threshold `journal.bypass.bytes` is multiplied by the number of waiting logs, up to 256 KiB,
//! or more on a disk with few IOPS. Small batches bypass once 256 KiB of them wait, or less if they
//! were deferred or gathered.

use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, MAX_IO};
use corelog_types::TopicPartition;

use super::extent_checksum::extent_checksum;
use super::format::{EntryHeader, EntryKind};
use super::forming::{BypassWrite, FormingGroup, GROUP_BYTES, PartitionEntry};
use super::invariants::{assert_entries, assert_extent};
use crate::canary::{Canary, is_planted};
use crate::partition::{
    Chunk, JournalPosition, LARGE_APPEND, LogState, MAX_CHUNK_BYTES, MIN_DEFERRED_EXTENT,
    PartitionLog, TailHint,
};
use crate::resources::Resources;
use crate::segments::Segment;

/// The bypass threshold of a log that was not deferred grows with the number of waiting logs, up to
/// this.
const CONTENDED_BYPASS_BYTES: u64 = 256 << 10;
/// These bytes take as many operations through the journal and a write-out as in an extent.
const MAX_BREAK_EVEN: u64 = 1 << 20;
/// An extent takes a write and a part of an fsync.
const OPERATIONS_PER_EXTENT: u64 = 2;
/// This many times more logs bypass than make IOPS and bandwidth run out together. Throughput is flat
/// around that point, because a journaled log's write-outs take operations too.
const BYPASS_PREFERENCE: f64 = 1.5;
/// A batch below the threshold goes into a group whatever its limit, and a group's memory is bounded.
pub(super) const MAX_THRESHOLD: usize = 2 << 20;

/// Chooses between the journal and an extent by what each costs the disk.
#[derive(Clone, Copy)]
pub(super) struct BypassRule {
    base: u64,
    waiting_logs: u64,
    /// The queued bytes for each waiting log.
    mean_bytes: u64,
    bytes_per_operation: u64,
    is_gathered: bool,
    /// What does not bypass must fit the journal.
    max: u64,
}

/// When the bytes of one log bypass the journal.
#[derive(Clone, Copy)]
struct Threshold {
    /// The fewest bytes that bypass.
    bytes: u64,
    includes_small_chunks: bool,
    /// The extent also has the new bytes of its first block, so the journal need not carry them.
    may_begin_in_block: bool,
}

impl BypassRule {
    pub(super) fn new(resources: &Resources, is_gathered: bool) -> Self {
        let waiting_logs = resources.commit_queue.waiting_logs() as u64;
        Self {
            base: resources.options.bypass_bytes,
            waiting_logs,
            mean_bytes: resources.commit_queue.queued_bytes() as u64 / waiting_logs.max(1),
            bytes_per_operation: resources.disk.scheduler().bytes_per_operation(),
            is_gathered,
            max: resources.options.journal.quarter_file().min(MAX_THRESHOLD) as u64,
        }
    }

    /// The threshold for a log with `pending` bytes in no group. It grows with the number of waiting
    /// logs, because a separate write and fsync must pay off against sharing the journal's.
    fn threshold(self, log: TopicPartition, pending: u64, was_deferred: bool) -> Threshold {
        let (bytes, backlog) = if self.is_gathered && self.bypasses_gathered(log, pending) {
            // The first chunk may be unable to bypass, and the others then still should.
            (self.base / 3, 0)
        } else {
            let backlog = match was_deferred {
                true => MIN_DEFERRED_EXTENT,
                false => CONTENDED_BYPASS_BYTES,
            };
            let extent_cost = OPERATIONS_PER_EXTENT * self.bytes_per_operation;
            let break_even = extent_cost.min(MAX_BREAK_EVEN);
            let most = backlog.max(self.base).max(break_even);
            let bytes = self.base.saturating_mul(self.waiting_logs).min(most);
            (bytes, bytes.max(backlog))
        };
        Threshold {
            bytes: bytes.min(self.max),
            includes_small_chunks: pending >= backlog,
            may_begin_in_block: false,
        }
    }

    /// The threshold after an extended deferral, which has collected all that it can.
    fn extended_threshold(self, pending: u64, resources: &Resources) -> Threshold {
        let least = resources.commit_queue.min_extended_extent();
        Threshold {
            // The first chunk may be unable to bypass, and the others then still should.
            bytes: (least / 2).min(self.max),
            includes_small_chunks: pending >= least,
            may_begin_in_block: resources.copies.has_level_7.get(),
        }
    }

    /// Whether a log's small chunks bypass in a gathered group. An extent takes operations and the
    /// journal takes bandwidth, so only a part of the logs bypass if both are short. They are always
    /// the same ones, so that the others' write-outs stay large.
    fn bypasses_gathered(self, log: TopicPartition, pending: u64) -> bool {
        // The mean varies less from group to group than one log's bytes.
        let bytes = self.mean_bytes.max(pending / 2);
        let extent_cost = OPERATIONS_PER_EXTENT * self.bytes_per_operation;
        let balanced_part = 2.0 * bytes as f64 / (extent_cost + bytes) as f64;
        let number = u32::from(log.topic_id.as_bytes()[0]) + log.partition.get().cast_unsigned();
        // Multiples of the golden ratio spread evenly.
        let rank = f64::from(number.wrapping_mul(0x9E37_79B9)) / f64::from(u32::MAX);
        bytes >= self.base / 2 && rank < BYPASS_PREFERENCE * balanced_part
    }
}

/// Adds as much of a log's pending data to `group` as fits. Returns `false` if some remains.
pub(super) fn take_from(
    resources: &Resources,
    log: &Rc<PartitionLog>,
    group: &mut FormingGroup,
) -> bool {
    let mut borrowed = log.state_mut();
    let state = &mut *borrowed;
    let id = log.id();
    let log_end = state.tail().end();
    let (first_entry, first_bypassing) = (group.builder.entry_count(), group.bypassing.len());
    let mut journal_position = state.journaled().clone();
    let (pending, was_deferred) = (
        log_end - journal_position.cursor(),
        state.ticket().is_some(),
    );
    let was_extended = (state.ticket()).is_some_and(|it| resources.commit_queue.was_extended(it));
    let threshold = match was_extended {
        true => group.bypass_rule.extended_threshold(pending, resources),
        false => group.bypass_rule.threshold(id, pending, was_deferred),
    };
    if threshold.includes_small_chunks {
        state.split_partial_block();
    }
    let first_offset = journal_position.end_offset();
    if group.may_wait {
        group.may_wait =
            pending > 0 && state.uncopied().is_empty() && state.config().flush_interval.is_none();
    }
    let mut takes_bytes = false;
    while journal_position.cursor() < log_end {
        // A group takes all that has a copy, also beyond a roll.
        let copied = state
            .uncopied()
            .start
            .saturating_sub(journal_position.cursor());
        if takes_bytes && copied == 0 && group.is_full() {
            break;
        }
        let capacity = group.inline_capacity().max(copied as usize);
        let group_slice = next_slice(state, &journal_position, capacity, threshold);
        push_roll(id, &mut journal_position, &group_slice.segment, group);
        push_entries(log, state, &journal_position, &group_slice, group);
        group.bytes += usize::try_from(group_slice.end - journal_position.cursor())
            .expect("bounded by memory");
        journal_position.take_up_to(group_slice.end, group_slice.next_offset);
        journal_position.hint = group_slice.next_hint;
        takes_bytes = true;
    }
    let takes_all = journal_position.cursor() == log_end;
    state.set_queued(!takes_all);
    log.apply_flush_deadline(state.log_end(), takes_all);
    if takes_bytes && log.awaits_flush_from(state, first_offset) {
        (group.has_fsync_waiters, group.may_wait) = (true, false);
        if pending < MIN_DEFERRED_EXTENT {
            let bypassing = group.bypassing[first_bypassing..].iter();
            group.small_appends.bypassed += bypassing.map(BypassWrite::bytes).sum::<u64>();
            group.small_appends.bytes += pending;
        }
    }
    group.has_deferred |= was_deferred;
    // An extension uses time of the flush age, and no later fsync must find thousands of segments.
    group.wants_flush |= group.has_fsync_waiters || was_extended;
    let has_moved = takes_all && push_roll_and_log_start(id, state, &mut journal_position, group);
    // Under overload no group takes all of a log, and retention must not wait for one that does.
    if !takes_all && state.requested_log_start() < journal_position.end_offset() {
        push_log_start(id, state, &mut journal_position, group);
    }
    assert_entries(
        state.journaled().into(),
        group.builder.entries_from(first_entry),
        (&journal_position).into(),
        takes_all.then(|| state.active().size()),
    );
    if takes_bytes || has_moved {
        journal_position.end_with(group.sequence);
        let bypassing = &group.bypassing[first_bypassing..];
        let pin = state.take_into_group(
            journal_position.clone(),
            bypassing.iter().map(|write| write.cursors.clone()),
        );
        if !is_planted(Canary::RingFreedEarly) {
            group.pins.extend(pin);
        }
        group.partitions.push(PartitionEntry {
            log: Rc::clone(log),
            journal_position,
            has_deferred_extents: was_deferred && !bypassing.is_empty(),
        });
    }
    takes_all
}

/// Adds a roll entry, unless `segment` is already the journal's current segment for this log.
fn push_roll(
    id: TopicPartition,
    journal_position: &mut JournalPosition,
    segment: &Rc<Segment>,
    group: &mut FormingGroup,
) {
    if Rc::ptr_eq(journal_position.segment(), segment) {
        return;
    }
    let closed = journal_position.roll_to(segment);
    let roll = EntryHeader {
        segment_base: closed.base_offset(),
        position: closed.size(),
        next_offset: segment.base_offset(),
        log_start: journal_position.log_start(),
        ..EntryHeader::of(EntryKind::Roll, id)
    };
    group.builder.push(roll, None);
}

/// Adds entries for a pending roll or log start offset change, after all of the log's data. Returns
/// whether there were any.
fn push_roll_and_log_start(
    id: TopicPartition,
    state: &LogState,
    journal_position: &mut JournalPosition,
    group: &mut FormingGroup,
) -> bool {
    let is_rolled = !Rc::ptr_eq(journal_position.segment(), state.active());
    push_roll(id, journal_position, state.active(), group);
    push_log_start(id, state, journal_position, group) || is_rolled
}

/// Adds an entry for a pending log start offset change. Returns whether there was one.
fn push_log_start(
    id: TopicPartition,
    state: &LogState,
    journal_position: &mut JournalPosition,
    group: &mut FormingGroup,
) -> bool {
    let starts_later = journal_position.log_start() < state.requested_log_start();
    if starts_later {
        journal_position.start_at(state.requested_log_start());
        let log_start = EntryHeader {
            log_start: journal_position.log_start(),
            ..EntryHeader::of(EntryKind::LogStart, id)
        };
        group.builder.push(log_start, None);
        (group.wants_flush, group.may_wait) = (true, false);
    }
    starts_later
}

/// Consecutive batches of one segment that go into a group.
struct GroupSlice {
    segment: Rc<Segment>,
    /// The log end offset before and after the batches.
    base_offset: Offset,
    next_offset: Offset,
    has_gaps: bool,
    /// The cursor after the last batch.
    end: u64,
    /// The index of the chunk in which the batches begin, and where the next slice begins.
    first_chunk: usize,
    next_hint: TailHint,
    /// Set if whole chunks go directly to the segment.
    bypasses: Option<Threshold>,
}

/// Whether a group that starts at cursor `at` may write `chunk` directly to its segment: the chunk
/// is full, and at most a part of its first block was journaled before.
fn may_bypass(state: &LogState, chunk: &Chunk, at: u64, threshold: Threshold) -> bool {
    let has_only_new = chunk.start >= at;
    let has_one_partial_block = chunk.start + BLOCK as u64 > at;
    let first_block_is_unwritten = chunk.written_out == 0 && !state.is_padding();
    chunk.has_nominal_size()
        && (chunk.len() >= LARGE_APPEND || threshold.includes_small_chunks)
        && (has_only_new || has_one_partial_block && first_block_is_unwritten)
}

/// The cursor at which a bypassing chunk's extent starts. The journal carries the bytes before it.
fn bypass_start(chunk: &Chunk, at: u64, threshold: Threshold) -> u64 {
    if chunk.start >= at || threshold.may_begin_in_block {
        chunk.start.max(at)
    } else {
        chunk.start + BLOCK as u64
    }
}

/// Selects whole batches, at least one, for a group with `capacity` inline bytes left.
fn next_slice(
    state: &LogState,
    after: &JournalPosition,
    capacity: usize,
    threshold: Threshold,
) -> GroupSlice {
    let (tail, at) = (state.tail(), after.cursor());
    let first = tail
        .chunk_near(after.hint, at)
        .expect("there are bytes behind the cursor");
    let segment = tail.chunks[first].segment.clone();
    let from = tail.batch_starting_at(after.hint, at);
    // The index after the last batch, and the bytes that would bypass.
    let choose = |bypassing: bool| {
        let mut chunks = tail
            .chunks
            .range(first..)
            .take_while(|chunk| Rc::ptr_eq(&chunk.segment, &segment))
            .peekable();
        let (mut chosen, mut bypassed_by_chosen) = (from, 0);
        let (mut bypassed, mut segment_end) = (0, at);
        for (index, batch) in (from..).zip(tail.batches.range(from..)) {
            while let Some(chunk) = chunks.next_if(|chunk| chunk.end() <= batch.end()) {
                segment_end = chunk.end();
                if bypassing && may_bypass(state, chunk, at, threshold) {
                    bypassed += chunk.end() - bypass_start(chunk, at, threshold);
                }
            }
            if chunks.peek().is_none() && segment_end < batch.end() {
                break; // the batch belongs to the next segment
            }
            let taken = batch.end() - at;
            let inline_bytes = taken - bypassed;
            let group_bytes = GROUP_BYTES as u64;
            if chosen == from || (inline_bytes <= capacity as u64 && taken <= group_bytes) {
                (chosen, bypassed_by_chosen) = (index + 1, bypassed);
            } else if inline_bytes > (capacity + MAX_CHUNK_BYTES) as u64 || taken > group_bytes {
                break;
            }
        }
        (chosen, bypassed_by_chosen)
    };
    let may_reach_threshold = tail.end() - at >= threshold.bytes;
    let bypassing = may_reach_threshold.then(|| choose(true));
    let bypassing = bypassing.filter(|(_, bypassed)| *bypassed >= threshold.bytes);
    let (end_index, _) = bypassing.unwrap_or_else(|| choose(false));
    let last = &tail.batches[end_index - 1];
    GroupSlice {
        segment,
        base_offset: tail.batches[from].previous_end_offset(),
        next_offset: last.next_offset,
        has_gaps: tail.batches.range(from..end_index).any(|it| it.gap > 0),
        end: last.end(),
        first_chunk: first,
        next_hint: tail.hint(first, end_index, last.end()),
        bypasses: bypassing.map(|_| threshold),
    }
}

/// Adds entries for the bytes from `journal_position` to the end of the slice, all in one segment: extents for
/// chunks that bypass the journal, inline appends for the rest.
fn push_entries(
    log: &Rc<PartitionLog>,
    state: &LogState,
    journal_position: &JournalPosition,
    group_slice: &GroupSlice,
    group: &mut FormingGroup,
) {
    let tail = state.tail();
    let range = journal_position.cursor()..group_slice.end;
    let first = group_slice.first_chunk;
    let position_of = |cursor: u64| {
        let chunk = &tail.chunks[first];
        chunk.position + (cursor - chunk.start)
    };
    let length_of =
        |range: &Range<u64>| usize::try_from(range.end - range.start).expect("bounded by memory");
    let epoch = state.epoch_at(group_slice.base_offset);
    let entry = |kind, range: &Range<u64>, data_crc| EntryHeader {
        kind,
        topic_partition: log.id(),
        leader_epoch: epoch,
        segment_base: group_slice.segment.base_offset(),
        position: position_of(range.start),
        length: u32::try_from(length_of(range)).expect("a group is bounded"),
        has_gaps: group_slice.has_gaps && !is_planted(Canary::GapsNotFlagged),
        base_offset: group_slice.base_offset,
        next_offset: group_slice.next_offset,
        log_start: journal_position.log_start(),
        data_crc,
    };
    let push_inline = |range: Range<u64>, group: &mut FormingGroup| {
        if !range.is_empty() {
            let header = entry(EntryKind::Append, &range, 0);
            let slices = tail.slices_from(first, range.start, range.end);
            let begins_with_batch = range.start == journal_position.cursor();
            group.builder.push_append(header, slices, begins_with_batch);
        }
    };
    let mut carried_to = range.start;
    if let Some(threshold) = group_slice.bypasses {
        let whole = tail.chunks.range(first..);
        let whole = whole.take_while(|chunk| chunk.end() <= range.end);
        let mut chunks = whole
            .filter(|chunk| may_bypass(state, chunk, range.start, threshold))
            .peekable();
        while let Some(chunk) = chunks.next() {
            let mut write = BypassWrite {
                log: Rc::clone(log),
                segment: Rc::clone(&group_slice.segment),
                chunks: vec![chunk.slice(0, chunk.len())],
                position: chunk.position,
                cursors: chunk.start..chunk.end(),
            };
            while let Some(next) = chunks.next_if(|next| {
                chunk.len().max(next.len()) < LARGE_APPEND
                    && next.start == write.cursors.end
                    && next.end() - chunk.start <= MAX_IO as u64
            }) {
                write.chunks.push(next.slice(0, next.len()));
                write.cursors.end = next.end();
            }
            let extent = bypass_start(chunk, range.start, threshold)..write.cursors.end;
            // The journal carries all of a lone one-block chunk that began in an earlier group.
            if extent.is_empty() {
                continue;
            }
            push_inline(carried_to..extent.start, group);
            carried_to = extent.end;
            let first_block = extent.start - position_of(extent.start) % BLOCK as u64;
            let data_crc = extent_checksum(tail, &(first_block..extent.end));
            let header = entry(EntryKind::Extent, &extent, data_crc);
            let bytes: usize = write.chunks.iter().map(|it| it.len()).sum();
            assert_extent(&header, write.position..write.position + bytes as u64);
            group.builder.push(header, None);
            group.bypassing.push(write);
        }
    }
    push_inline(carried_to..range.end, group);
}
