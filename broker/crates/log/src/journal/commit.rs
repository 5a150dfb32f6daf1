//! Group commit. Appends to any partition that arrive while a group is being written form the next
//! group, and one fsync makes all written groups durable.
//!
//! One task forms groups and starts their writes, several at a time under load. A second task
//! fsyncs. An fsync covers exactly the contiguous prefix of groups whose writes had completed when
//! it was submitted. A log's positions advance in group order, so an acknowledged offset implies
//! all lower ones.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{AlignedBuffer, BLOCK, BufferSlice, Instant, now, timeout};
use corelog_types::DiskActivity;
use futures_util::future::join_all;

use super::disk_times::DiskTimes;
use super::files::{JournalFiles, JournalSlot};
use super::format::ENTRY_HEADER_BYTES;
use super::forming::{BypassWrite, FormingGroup, PartitionEntry};
use super::group::{GroupBuilder, GroupMetadata};
use super::page_cache_copies::PageCacheCopies;
use super::progress_file::ProgressFile;
use super::unflushed::UnsyncedFiles;
use crate::LogFailure;
use crate::canary::{Canary, is_planted};
use crate::resources::Resources;

/// The most concurrent group writes. Groups with a page cache copy may exceed it.
const GROUPS_IN_FLIGHT: usize = 4;
/// While a write is in flight, the next group starts only with this many bytes queued or if it can
/// be copied to the page cache. Otherwise it waits, to batch more.
const EAGER_BYTES: usize = 256 << 10;
/// How often a blocked shard checks whether other shards' fsyncs have completed.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The minimum interval between page cache copies once `GROUPS_IN_FLIGHT` is reached.
const PAGE_CACHE_COPY_INTERVAL: Duration = Duration::from_micros(500);

/// A group that was formed and is not yet fsynced.
struct Group {
    sequence: u64,
    /// When its write began.
    began: Instant,
    /// The group survives a process crash: it was written, or has a copy in the page cache.
    survives_process_crash: bool,
    is_written: bool,
    partitions: Vec<PartitionEntry>,
    files: UnsyncedFiles,
}

/// When the next group begins.
enum NextGroup {
    Now,
    In(Duration),
    /// After the next notification.
    Later,
}

/// Drains the [`CommitQueue`](crate::resources::CommitQueue) into the journal.
pub(crate) struct GroupCommitter {
    resources: Rc<Resources>,
    files: Rc<JournalFiles>,
    progress: Rc<ProgressFile>,
    /// The unsynced groups, with consecutive sequences.
    groups: RefCell<VecDeque<Group>>,
    /// The sequences of the groups that require an fsync.
    wanting_flush: RefCell<VecDeque<u64>>,
    page_cache_copies: PageCacheCopies,
    /// The number of group writes in flight.
    writing: Cell<usize>,
    last_began: Cell<Option<Instant>>,
    /// When the running fsync started.
    flush_began: Cell<Option<Instant>>,
    /// The last sequence up to which all groups survive a process crash.
    process_crash_safe: Cell<u64>,
    /// The last sequence up to which all groups are written.
    written: Cell<u64>,
    disk_times: DiskTimes,
}

impl GroupCommitter {
    pub(crate) async fn new(
        resources: &Rc<Resources>,
        files: &Rc<JournalFiles>,
        progress: Rc<ProgressFile>,
    ) -> Rc<GroupCommitter> {
        Rc::new(GroupCommitter {
            page_cache_copies: PageCacheCopies::open(&resources.storage, resources.shard).await,
            wanting_flush: RefCell::default(),
            process_crash_safe: Cell::new(0),
            resources: Rc::clone(resources),
            files: Rc::clone(files),
            progress,
            groups: RefCell::default(),
            writing: Cell::new(0),
            last_began: Cell::new(None),
            flush_began: Cell::new(None),
            written: Cell::new(0),
            disk_times: DiskTimes::default(),
        })
    }

    /// The age of the oldest write or fsync in flight, or zero.
    pub(crate) fn stalled_for(&self) -> Duration {
        let groups = self.groups.borrow();
        let unwritten = groups_after(&groups, self.written.get()).next();
        let began = unwritten.map(|group| group.began).into_iter();
        let oldest = began.chain(self.flush_began.get()).min();
        oldest.map_or(Duration::ZERO, |began| now() - began)
    }

    pub(crate) fn take_disk_activity(&self) -> DiskActivity {
        let groups = self.groups.borrow();
        let unwritten = groups_after(&groups, self.written.get()).next();
        let (write, fsync) = (unwritten.map(|it| it.began), self.flush_began.get());
        self.disk_times.take(&self.resources.stats(), write, fsync)
    }

    /// Forms groups and starts their writes, until the logs stop.
    pub(crate) async fn form_groups(self: Rc<Self>) {
        let resources = &self.resources;
        let (commit_queue, lifecycle) = (&resources.commit_queue, &resources.lifecycle);
        let journal_options = &resources.options.journal;
        let mut spare = Some(GroupBuilder::new());
        while !lifecycle.is_stopped() {
            match self.next_group() {
                NextGroup::Now => {}
                NextGroup::In(time) => {
                    let _timed_out = timeout(time, commit_queue.work()).await;
                    continue;
                }
                NextGroup::Later => {
                    commit_queue.work().await;
                    continue;
                }
            }
            // Wait for journal space before forming the group. Only a checkpoint frees space, and
            // it would wait for the group's bypassing chunks.
            if !self.files.has_capacity(resources.memory.journal.budget()) {
                resources.checkpoints.request();
                self.wait_for_checkpoint().await;
                continue;
            }
            if self.files.is_throttled() {
                self.wait_for_checkpoint().await;
                continue;
            }
            let builder = spare.take().unwrap_or_else(GroupBuilder::new);
            let file_bytes = journal_options.file_bytes;
            let mut group = FormingGroup::form(commit_queue, file_bytes, builder);
            if group.builder.is_empty() {
                spare = Some(group.builder);
                commit_queue.drained_without_group();
                continue;
            }
            commit_queue.begin_slot_allocation();
            let length = group.builder.encoded_bytes();
            let slot = self.files.allocate_slot(length, group.sequence);
            let slot = slot.expect("there was room for the largest group");
            let mut buffer = resources.memory.journal.aligned_wait(length).await;
            let metadata = GroupMetadata {
                shard: resources.shard.get(),
                generation: resources.generation,
                sequence: group.sequence,
                flushed_sequence: commit_queue.flushed(),
                written_sequence: self.written.get(),
            };
            if lifecycle.is_stopped() {
                return;
            }
            commit_queue.mark_slot_allocated(group.sequence);
            group.builder.encode(&metadata, &mut buffer);
            // A running checkpoint frees files, and then checks whether another is needed.
            if slot.file_changed && self.files.is_half_used() && !resources.checkpoints.is_running()
            {
                resources.checkpoints.request();
            }
            let bypassed: u64 = group.bypassing.iter().map(BypassWrite::bytes).sum();
            resources.count(|stats| {
                stats.journal_groups += 1;
                stats.journal_bytes += length as u64;
                stats.bypass_bytes += bypassed;
            });
            resources
                .read_ahead_throttle
                .note_append(resources.appended_bytes());
            let limit = journal_options.checkpoint_bytes;
            let weights = group.bypassing.iter();
            let weights = weights.map(|it| it.checkpoint_weight(journal_options));
            let weight = weights.fold(0, u64::saturating_add);
            resources.checkpoints.count_bypassed(weight, limit);
            if !group.wants_flush && !is_planted(Canary::AgeForgotten) {
                commit_queue.flush_by(now() + journal_options.flush_age);
            }
            spare = Some(self.begin_write(group, slot, buffer));
        }
    }

    /// Waits for journal space. Write-outs run unthrottled meanwhile.
    async fn wait_for_checkpoint(&self) {
        let blocks_appends = &self.resources.checkpoints.blocks_appends;
        blocks_appends.set(true);
        self.files.wait_for_capacity().await;
        blocks_appends.set(false);
    }

    fn next_group(&self) -> NextGroup {
        let commit_queue = &self.resources.commit_queue;
        if !commit_queue.has_work() {
            return NextGroup::Later;
        }
        let (writing, bytes) = (self.writing.get(), commit_queue.queued_bytes());
        let is_paused_for_fsync = self.is_paused_for_fsync();
        if writing == 0 && !is_paused_for_fsync {
            return NextGroup::Now;
        }
        let headers = BLOCK + commit_queue.queue_len() * 2 * ENTRY_HEADER_BYTES;
        if commit_queue.has_written_durability()
            && self.page_cache_copies.has_capacity_for(bytes + headers)
        {
            // Writes may queue behind a background fsync, which is usually short.
            if self.flush_began.get().is_some() && self.page_cache_copies.is_half_free() {
                return NextGroup::Now;
            }
            let since = self.last_began.get().map(|began| now() - began);
            return match since.and_then(|since| PAGE_CACHE_COPY_INTERVAL.checked_sub(since)) {
                Some(left) if writing >= GROUPS_IN_FLIGHT => NextGroup::In(left),
                _ => NextGroup::Now,
            };
        }
        if is_paused_for_fsync {
            // Poll: another shard's fsync completes without notifying this one.
            return NextGroup::In(POLL_INTERVAL);
        }
        match writing < GROUPS_IN_FLIGHT && bytes >= EAGER_BYTES {
            true => NextGroup::Now,
            false => NextGroup::Later,
        }
    }

    /// Starts the group's write, and returns its builder for reuse.
    fn begin_write(
        self: &Rc<Self>,
        group: FormingGroup,
        slot: JournalSlot,
        buffer: AlignedBuffer,
    ) -> GroupBuilder<BufferSlice> {
        let segments = group.bypassing.iter().map(|write| &write.segment);
        let files = UnsyncedFiles::new(&slot.journal, segments);
        if slot.position == 0 {
            self.progress.record_through(group.sequence);
        }
        let is_copied = group.has_written_durability
            && group.bypassing.is_empty()
            // The start of a recycled file may hold an older group whose length would make recovery
            // skip the next ones.
            && slot.position > 0
            && self.page_cache_copies.try_write(&buffer, self.resources.shard);
        if group.wants_flush {
            self.wanting_flush.borrow_mut().push_back(group.sequence);
        }
        let began = now();
        self.groups.borrow_mut().push_back(Group {
            sequence: group.sequence,
            began,
            survives_process_crash: is_copied,
            is_written: false,
            partitions: group.partitions,
            files,
        });
        self.writing.set(self.writing.get() + 1);
        self.last_began.set(Some(began));
        let (commit, sequence, bypassing) = (Rc::clone(self), group.sequence, group.bypassing);
        self.resources.tasks.spawn(async move {
            commit.write(sequence, slot, buffer, bypassing).await;
        });
        if is_copied {
            self.notify_written();
        }
        group.builder
    }

    async fn write(
        &self,
        sequence: u64,
        slot: JournalSlot,
        buffer: AlignedBuffer,
        bypassing: Vec<BypassWrite>,
    ) {
        let bytes = buffer.len() as u64 + bypassing.iter().map(BypassWrite::bytes).sum::<u64>();
        // Report a failure immediately, but wait for all writes, because their buffers are in use.
        let journal_write = async {
            if let (Err(error), _) = slot.journal.file.write_at(buffer, slot.position).await {
                let failure = LogFailure::new("write", &slot.journal.path, &error);
                self.resources.fail(failure);
            }
        };
        let segment_writes = join_all(bypassing.iter().map(|write| async {
            let written = self.write_to_segment(write).await;
            write.log.bypass_ended(&write.cursors, written.is_ok());
            if let Err(failure) = written {
                self.resources.fail(failure);
            }
        }));
        futures_util::join!(journal_write, segment_writes);
        if self.resources.check_running().is_err() {
            return;
        }
        self.writing.set(self.writing.get() - 1);
        self.resources.options.pace.wrote(bytes);
        if self.writing.get() == 0 {
            self.page_cache_copies.reset();
        }
        self.written(sequence);
        self.resources.commit_queue.group_written();
    }

    async fn write_to_segment(&self, write: &BypassWrite) -> Result<(), LogFailure> {
        let failed = |error| LogFailure::new("write", write.segment.path(), &error);
        let file = write.segment.file(&self.resources.storage).await;
        let file = file.map_err(failed)?;
        let written = match &write.chunks[..] {
            [only] => file.write_slice_at(only.clone(), write.position).await,
            chunks => file.write_slices_at(chunks, write.position).await,
        };
        written.map_err(failed)?;
        write.segment.mark_written();
        if is_planted(Canary::FlushedTooEarly) {
            drop(file);
            let synced = write.segment.sync(&self.resources.storage).await;
            synced.map_err(failed)?;
        }
        Ok(())
    }

    /// Marks a group as written. Writes complete in any order; positions advance only over the
    /// contiguous prefix.
    fn written(&self, sequence: u64) {
        {
            let mut groups = self.groups.borrow_mut();
            let group = index_of(&groups, sequence).and_then(|index| groups.get_mut(index));
            if let Some(group) = group {
                (group.survives_process_crash, group.is_written) = (true, true);
                self.disk_times.writes.add(group.began.elapsed());
            }
            for group in groups_after(&groups, self.written.get()).take_while(|it| it.is_written) {
                self.written.set(group.sequence);
            }
        }
        self.progress.written(self.written.get());
        self.notify_written();
    }

    fn notify_written(&self) {
        let groups = self.groups.borrow();
        for group in groups_after(&groups, self.process_crash_safe.get())
            .take_while(|it| it.survives_process_crash)
        {
            self.process_crash_safe.set(group.sequence);
            for entry in &group.partitions {
                entry.log.group_written(&entry.journal_position);
            }
        }
    }

    /// Fsyncs written groups when a topic, a checkpoint or a timer requires it, until the logs
    /// stop.
    pub(crate) async fn flush_groups(self: Rc<Self>) {
        let resources = &self.resources;
        let (commit_queue, lifecycle) = (&resources.commit_queue, &resources.lifecycle);
        while !lifecycle.is_stopped() {
            let written = self.written.get();
            if written <= commit_queue.flushed() || !self.wants_flush(written) {
                commit_queue.flush_work().await;
                continue;
            }
            let started = now();
            self.flush_began.set(Some(started));
            let flush = resources.options.pace.begin_flush(started);
            if !is_planted(Canary::FlushRemoved)
                && let Err(failure) = self.sync_through(written).await
            {
                self.resources.fail(failure);
                return;
            }
            if lifecycle.is_stopped() {
                return;
            }
            self.progress.flushed(written);
            self.flush_began.set(None);
            let took = now() - started;
            drop(flush);
            self.disk_times.fsyncs.add(took);
            self.resources.flush_times.observe(took);
            let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.resources.count(|stats| {
                stats.journal_flushes += 1;
                stats.journal_flush_micros += micros;
                stats.journal_flush_max_micros = stats.journal_flush_max_micros.max(micros);
            });
            let flushed: Vec<Group> = {
                let mut groups = self.groups.borrow_mut();
                let through = groups.partition_point(|group| group.sequence <= written);
                groups.drain(..through).collect()
            };
            let mut wanting = self.wanting_flush.borrow_mut();
            let through = wanting.partition_point(|group| *group <= written);
            wanting.drain(..through);
            drop(wanting);
            for entry in flushed.iter().flat_map(|group| &group.partitions) {
                entry.log.group_flushed(&entry.journal_position);
            }
            commit_queue.mark_flushed(written);
            // A checkpoint is cheap right after an fsync.
            resources
                .checkpoints
                .count_bypassed(0, self.max_unflushed_bytes() / 2);
        }
    }

    fn wants_flush(&self, written: u64) -> bool {
        let first = self.wanting_flush.borrow().front().copied();
        self.resources.commit_queue.is_fsync_requested()
            || first.is_some_and(|group| group <= written)
            || self
                .resources
                .options
                .pace
                .is_due(self.max_unflushed_bytes())
    }

    fn max_unflushed_bytes(&self) -> u64 {
        self.resources.options.journal.checkpoint_bytes
    }

    /// Whether writes are blocked so that a slow fsync can finish.
    fn is_paused_for_fsync(&self) -> bool {
        self.resources.options.pace.pauses_writes(now())
    }

    /// Fsyncs all files written by the groups up to `written`.
    async fn sync_through(&self, written: u64) -> Result<(), LogFailure> {
        let mut files = UnsyncedFiles::default();
        for group in self.groups.borrow().iter() {
            if group.sequence <= written {
                files.add(&group.files);
            }
        }
        files.sync(&self.resources.storage).await
    }
}

fn index_of(groups: &VecDeque<Group>, sequence: u64) -> Option<usize> {
    let index = sequence.checked_sub(groups.front()?.sequence)?;
    usize::try_from(index).ok()
}

/// The groups after `sequence`.
fn groups_after(groups: &VecDeque<Group>, sequence: u64) -> impl Iterator<Item = &Group> {
    let next = index_of(groups, sequence + 1).unwrap_or(0);
    groups.range(next.min(groups.len())..)
}
