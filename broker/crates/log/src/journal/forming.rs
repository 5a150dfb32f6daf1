//! Forms the next journal write (a group) from the logs that have queued appends.

use std::ops::Range;
use std::rc::Rc;

use corelog_log_scheduler::SmallAppends;
use corelog_runtime::{BLOCK, BufferSlice};

use super::bypass::{BypassRule, MAX_THRESHOLD, take_from};
use super::format::{EntryHeader, EntryKind};
use super::group::GroupBuilder;
use crate::JournalOptions;
use crate::partition::{JournalPosition, LARGE_APPEND, MAX_CHUNK_BYTES, PartitionLog};
use crate::resources::{ControlEntry, JOURNAL_BYTES, Resources, RingPin};
use crate::segments::Segment;

/// A group is full at this size, including bypassing bytes.
pub(super) const GROUP_BYTES: usize = 4 << 20;
/// The same for a gathered group, and its limit of inline bytes.
pub(super) const GATHERED_GROUP_BYTES: usize = 8 << 20;
const GATHERED_INLINE_BYTES: usize = 3 << 20;
const _: () = assert!(GATHERED_INLINE_BYTES + MAX_THRESHOLD + 2 * MAX_CHUNK_BYTES < JOURNAL_BYTES);
/// A group reserves entries for no more logs, because it may take few of those that are queued.
const RESERVED_PARTITIONS: usize = 256;
/// Recovery reads and writes journaled bytes about this many times, and an extent's once.
const JOURNALED_RECOVERY_COST: u64 = 4;

/// A log with entries in a group, and its position after that group.
pub(super) struct PartitionEntry {
    pub(super) log: Rc<PartitionLog>,
    pub(super) journal_position: JournalPosition,
    pub(super) has_deferred_extents: bool,
}

/// A large chunk, or consecutive small ones, that go directly to their segment, in one write.
pub(super) struct BypassWrite {
    pub(super) log: Rc<PartitionLog>,
    pub(super) segment: Rc<Segment>,
    pub(super) chunks: Vec<BufferSlice>,
    pub(super) position: u64,
    pub(super) cursors: Range<u64>,
}

impl BypassWrite {
    pub(super) fn bytes(&self) -> u64 {
        self.cursors.end - self.cursors.start
    }

    /// What this counts towards `journal.checkpoint.bytes`. Recovery reads small batches in full, so
    /// a checkpoint must follow before they take it longer than a full journal would.
    pub(super) fn checkpoint_weight(&self, journal: &JournalOptions) -> u64 {
        if self.chunks[0].len() >= LARGE_APPEND {
            return self.bytes();
        }
        let capacity = journal.file_bytes * journal.files as u64 * JOURNALED_RECOVERY_COST;
        self.bytes()
            .saturating_mul((journal.checkpoint_bytes / capacity).max(1))
    }
}

pub(super) struct FormingGroup {
    pub(super) sequence: u64,
    pub(super) builder: GroupBuilder<BufferSlice>,
    pub(super) bypassing: Vec<BypassWrite>,
    pub(super) partitions: Vec<PartitionEntry>,
    pub(super) wants_flush: bool,
    /// The group has transactional records, or records of a topic with `sync` durability.
    pub(super) has_fsync_waiters: bool,
    /// No request waits for the group, and its device seeks. So its operations wait for gaps.
    pub(super) may_wait: bool,
    /// The group has records that were deferred.
    pub(super) has_deferred: bool,
    /// Keep the ring's copies of its records until it is written.
    pub(super) pins: Vec<RingPin>,
    pub(super) bytes: usize,
    pub(super) small_appends: SmallAppends,
    pub(super) bypass_rule: BypassRule,
    /// It takes no more entries, and is written even without any.
    is_ended: bool,
    max_bytes: usize,
    inline_limit: usize,
}

impl FormingGroup {
    /// Drains control entries and queued logs until the group is full. `builder` must be empty.
    pub(super) fn form(
        resources: &Resources,
        is_gathered: bool,
        builder: GroupBuilder<BufferSlice>,
    ) -> FormingGroup {
        assert!(builder.is_empty(), "a group starts empty");
        let (commit_queue, journal) = (&resources.commit_queue, &resources.options.journal);
        if commit_queue.has_released() {
            // An append that a group takes without a copy would wait for the group's write.
            resources.copies.copy_now();
        }
        let (max_bytes, inline_limit) = match is_gathered {
            true => (
                GATHERED_GROUP_BYTES,
                GATHERED_INLINE_BYTES.min(journal.quarter_file()),
            ),
            // A step of released logs is larger where an operation costs as much as a usual group.
            false
                if commit_queue.has_released()
                    && commit_queue.step_bytes() > journal.group_inline_bytes() =>
            {
                (
                    GROUP_BYTES,
                    GATHERED_INLINE_BYTES.min(journal.quarter_file()),
                )
            }
            false => (GROUP_BYTES, journal.group_inline_bytes()),
        };
        let mut group = FormingGroup {
            sequence: commit_queue.last_allocated() + 1,
            builder,
            bypassing: Vec::new(),
            partitions: Vec::with_capacity(commit_queue.queued_logs().min(RESERVED_PARTITIONS)),
            wants_flush: false,
            has_fsync_waiters: false,
            may_wait: resources.disk.seek_time().is_some(),
            has_deferred: false,
            pins: Vec::new(),
            bytes: 0,
            small_appends: SmallAppends::default(),
            bypass_rule: BypassRule::new(resources, is_gathered),
            is_ended: false,
            max_bytes,
            inline_limit,
        };
        while !group.is_full()
            && let Some(note) = commit_queue.next_control_entry()
        {
            group.push_control_entry(note);
        }
        while !group.is_full()
            && let Some(queued) = commit_queue.pop_queued()
        {
            // The log may have been deleted while it was queued.
            let log = queued.upgrade().map(Rc::downcast::<PartitionLog>);
            let log = log.map(|it| it.expect("only logs are queued"));
            let Some(log) = log.filter(|log| log.is_open()) else {
                continue;
            };
            // A log's copies are smaller than a gathered group, so an empty group can take them.
            if log.state().copied_bytes() > group.inline_capacity() as u64
                && !group.builder.is_empty()
            {
                commit_queue.unpop(queued);
                break;
            }
            if !take_from(resources, &log, &mut group) {
                // Requeue at the back, so that one busy log cannot fill every group.
                commit_queue.requeue(queued);
            }
        }
        commit_queue.took(group.bytes);
        group
    }

    fn push_control_entry(&mut self, note: ControlEntry) {
        self.may_wait &= matches!(note, ControlEntry::Block { .. });
        let (header, bytes) = match note {
            ControlEntry::EndOfGroup => {
                self.is_ended = true;
                return;
            }
            ControlEntry::Deleted(log) => (EntryHeader::of(EntryKind::Delete, log), None),
            ControlEntry::Block {
                log,
                segment_base,
                position,
                bytes,
            } => {
                assert!(
                    position.is_multiple_of(BLOCK as u64),
                    "a block is saved from its start"
                );
                assert!(bytes.len() < BLOCK, "only a partial block is rewritten");
                let header = EntryHeader {
                    segment_base,
                    position,
                    length: u32::try_from(bytes.len()).expect("less than a block"),
                    ..EntryHeader::of(EntryKind::Block, log)
                };
                (header, Some(bytes))
            }
        };
        // Whoever saves a block asks for its fsync when that is needed.
        self.wants_flush |= header.kind != EntryKind::Block;
        self.builder.push(header, bytes);
    }

    /// The remaining capacity for inline bytes.
    pub(super) fn inline_capacity(&self) -> usize {
        self.inline_limit.saturating_sub(self.builder.body_length())
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_ended || self.bytes >= self.max_bytes || self.inline_capacity() == 0
    }

    pub(super) fn is_needed(&self) -> bool {
        self.is_ended || !self.builder.is_empty()
    }
}
