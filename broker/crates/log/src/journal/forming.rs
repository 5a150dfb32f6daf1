//! Forms a journal group from the commit queue.

use std::ops::Range;
use std::rc::Rc;

use corelog_runtime::BufferSlice;

use super::bypass::take_from;
use super::format::{EntryHeader, EntryKind};
use super::group::GroupBuilder;
use crate::JournalOptions;
use crate::partition::{JournalPosition, LARGE_APPEND, PartitionLog};
use crate::resources::{CommitQueue, ControlEntry};
use crate::segments::Segment;

/// A group is full at this size, including bypassing bytes.
pub(super) const GROUP_BYTES: usize = 4 << 20;
/// A group is also full at this many inline bytes, or at a quarter of a journal file.
const GROUP_INLINE_BYTES: usize = 768 << 10;

/// A log with entries in a group, and its position after that group.
pub(super) struct PartitionEntry {
    pub(super) log: Rc<PartitionLog>,
    pub(super) journal_position: JournalPosition,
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
    /// a checkpoint must follow them as soon as if the journal had carried them.
    pub(super) fn checkpoint_weight(&self, journal: &JournalOptions) -> u64 {
        if self.chunks[0].len() >= LARGE_APPEND {
            return self.bytes();
        }
        let capacity = journal.file_bytes * journal.files as u64;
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
    /// The group has records of a topic with `written` durability.
    pub(super) has_written_durability: bool,
    pub(super) bytes: usize,
    /// The queue length when the group was started.
    pub(super) queued_logs: usize,
    inline_limit: usize,
}

impl FormingGroup {
    /// Drains control entries and queued logs until the group is full. `builder` must be empty.
    pub(super) fn form(
        commit_queue: &CommitQueue,
        journal_file_bytes: u64,
        builder: GroupBuilder<BufferSlice>,
    ) -> FormingGroup {
        debug_assert!(builder.is_empty(), "a group starts empty");
        let quarter = usize::try_from(journal_file_bytes / 4).unwrap_or(usize::MAX);
        let mut group = FormingGroup {
            sequence: commit_queue.last_allocated() + 1,
            builder,
            bypassing: Vec::new(),
            partitions: Vec::new(),
            wants_flush: false,
            has_fsync_waiters: false,
            has_written_durability: false,
            bytes: 0,
            queued_logs: commit_queue.queue_len(),
            inline_limit: GROUP_INLINE_BYTES.min(quarter),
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
            if let Some(log) = log.map(|it| it.expect("only logs are queued"))
                && log.is_open()
                && !take_from(&log, &mut group)
            {
                // Requeue at the back, so that one busy log cannot fill every group.
                commit_queue.requeue(queued);
            }
        }
        commit_queue.took(group.bytes);
        group
    }

    fn push_control_entry(&mut self, note: ControlEntry) {
        let (header, bytes) = match note {
            ControlEntry::Deleted(log) => (EntryHeader::of(EntryKind::Delete, log), None),
            ControlEntry::Block {
                log,
                segment_base,
                position,
                bytes,
            } => {
                let header = EntryHeader {
                    segment_base,
                    position,
                    length: u32::try_from(bytes.len()).expect("less than a block"),
                    ..EntryHeader::of(EntryKind::Block, log)
                };
                (header, Some(bytes))
            }
        };
        self.builder.push(header, bytes);
        self.wants_flush = true;
    }

    /// The remaining capacity for inline bytes.
    pub(super) fn inline_capacity(&self) -> usize {
        self.inline_limit.saturating_sub(self.builder.body_length())
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= GROUP_BYTES || self.builder.body_length() >= self.inline_limit
    }
}
