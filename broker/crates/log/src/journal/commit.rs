//! Group commit. Appends to any partition that arrive while a group is being written form the next
//! group, and one fsync makes all written groups durable.
//!
//! One task forms groups and starts their writes, several at a time under load. A second task
//! fsyncs. An fsync covers exactly the contiguous prefix of groups whose writes had completed when
//! it was submitted. A log's positions advance in group order, so an acknowledged offset implies
//! all lower ones.

mod gaps;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_log_scheduler::{IoKind, MAX_COMMIT_DELAY, ShardDisk};
use corelog_runtime::{AppendBuffer, BLOCK, BufferSlice, Instant, now, timeout};
use corelog_types::DiskActivity;
use futures_util::future::{join_all, select};

use super::disk_times::DiskTimes;
use super::files::{JournalFiles, JournalSlot};
use super::forming::{BypassWrite, FormingGroup, GATHERED_GROUP_BYTES, PartitionEntry};
use super::gathering::{Gathering, wait_for_other_shards};
use super::group::{GroupBuilder, GroupMetadata};
use super::progress_file::ProgressFile;
use super::unflushed::UnsyncedFiles;
use crate::LogFailure;
use crate::canary::{Canary, is_planted};
use crate::resources::{Resources, RingPin};

/// The most concurrent group writes.
const GROUPS_IN_FLIGHT: usize = 4;
/// While a write is in flight, the next group starts only with this many bytes queued. Otherwise it
/// waits, to batch more.
const EAGER_BYTES: usize = 256 << 10;

/// A group that was formed and is not yet fsynced.
struct Group {
    sequence: u64,
    /// When it was ready to be written, and when its latest write went to the device.
    began: Instant,
    submitted: Instant,
    bytes: u64,
    /// Those of its bytes that went to the journal.
    journal_bytes: u64,
    wants_flush: bool,
    is_gathered: bool,
    is_written: bool,
    /// Released once this and all earlier groups are written.
    pins: Vec<RingPin>,
    partitions: Vec<PartitionEntry>,
    files: UnsyncedFiles,
}

/// When the next group begins.
enum NextGroup {
    Now {
        is_gathered: bool,
    },
    In(Duration),
    /// After the next notification.
    Later,
}

/// Drains the shard's `CommitQueue` into the journal.
pub(crate) struct GroupCommitter {
    resources: Rc<Resources>,
    files: Rc<JournalFiles>,
    progress: Rc<ProgressFile>,
    /// The unsynced groups, with consecutive sequences.
    groups: RefCell<VecDeque<Group>>,
    /// The sequences of the groups that require an fsync.
    wanting_flush: RefCell<VecDeque<u64>>,
    /// The sequence of the last group whose operations must not wait for [gaps].
    last_urgent: Cell<u64>,
    /// The number of group writes in flight.
    writing: Cell<usize>,
    /// When the last group began, and its size in the journal.
    last_group: Cell<Option<(Instant, u64)>>,
    /// When the scheduler lets the next group begin.
    turn: Cell<Option<Instant>>,
    /// Since when back-pressure, gathering or lingering has held the next group back.
    held_since: Cell<Option<Instant>>,
    gathering: Gathering,
    /// When the running fsync started.
    flush_began: Cell<Option<Instant>>,
    /// The last sequence up to which all groups are written.
    written: Cell<u64>,
    disk_times: DiskTimes,
}

impl GroupCommitter {
    pub(crate) fn new(
        resources: &Rc<Resources>,
        files: &Rc<JournalFiles>,
        progress: Rc<ProgressFile>,
    ) -> Rc<GroupCommitter> {
        Rc::new(GroupCommitter {
            wanting_flush: RefCell::default(),
            resources: Rc::clone(resources),
            files: Rc::clone(files),
            progress,
            groups: RefCell::default(),
            last_urgent: Cell::new(0),
            writing: Cell::new(0),
            last_group: Cell::new(None),
            turn: Cell::new(None),
            held_since: Cell::new(None),
            gathering: Gathering::default(),
            flush_began: Cell::new(None),
            written: Cell::new(0),
            disk_times: DiskTimes::default(),
        })
    }

    /// The age of the oldest write or fsync in flight, or zero.
    pub(crate) fn stalled_for(&self) -> Duration {
        let groups = self.groups.borrow();
        let unwritten = groups_after(&groups, self.written.get()).next();
        let began = unwritten.map(|group| group.submitted).into_iter();
        let oldest = began.chain(self.flush_began.get()).min();
        oldest.map_or(Duration::ZERO, |began| now() - began)
    }

    pub(crate) fn take_disk_activity(&self) -> DiskActivity {
        let groups = self.groups.borrow();
        let unwritten = groups_after(&groups, self.written.get()).next();
        let (write, fsync) = (unwritten.map(|it| it.submitted), self.flush_began.get());
        self.disk_times.take(&self.resources.stats(), write, fsync)
    }

    /// Starts the tasks that write and fsync groups.
    pub(crate) fn start(self: &Rc<Self>) {
        let tasks = &self.resources.tasks;
        tasks.spawn_unboxed(Rc::clone(self).form_groups());
        tasks.spawn_unboxed(Rc::clone(self).flush_groups());
    }

    /// Forms groups and starts their writes, until the logs stop.
    async fn form_groups(self: Rc<Self>) {
        let resources = &self.resources;
        let (commit_queue, lifecycle) = (&resources.commit_queue, &resources.lifecycle);
        let journal_options = &resources.options.journal;
        let mut spare = Some(GroupBuilder::new());
        while !lifecycle.is_stopped() {
            let is_gathered = match self.next_group() {
                NextGroup::Now { is_gathered } => is_gathered,
                NextGroup::In(time) => {
                    let (work, progress) = (
                        pin!(commit_queue.work()),
                        pin!(self.files.wait_for_capacity()),
                    );
                    let _timed_out = timeout(time, select(work, progress)).await;
                    continue;
                }
                NextGroup::Later => {
                    commit_queue.work().await;
                    continue;
                }
            };
            // Wait for journal space before forming the group. Only a checkpoint frees space, and
            // it would wait for the group's bypassing chunks.
            if !self.files.has_capacity(resources.memory.journal.budget()) {
                resources.checkpoints.request();
                self.wait_for_checkpoint().await;
                continue;
            }
            if self.files.checkpoint_backlog() >= 1.0 {
                self.wait_for_checkpoint().await;
                continue;
            }
            let builder = spare.take().unwrap_or_else(GroupBuilder::new);
            self.turn.set(None);
            if let Some(since) = self.held_since.take() {
                resources.disk.commit_waited(since.elapsed());
            }
            self.gathering.end();
            let mut group = FormingGroup::form(resources, is_gathered, builder);
            if !group.is_needed() {
                spare = Some(group.builder);
                commit_queue.drained_without_group();
                resources.copies.wake();
                continue;
            }
            commit_queue.begin_slot_allocation();
            let length = group.builder.encoded_bytes();
            let slot = self.files.allocate_slot(length, group.sequence);
            let slot = slot.expect("there was room for the largest group");
            let mut buffer = resources.memory.journal.append_buffer_wait(length).await;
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
            self.assert_is_next(&metadata);
            group.builder.encode(&metadata, &mut buffer);
            // A running checkpoint frees files, and then checks whether another is needed.
            if slot.file_changed && self.files.is_half_used() && !resources.checkpoints.is_running()
            {
                resources.checkpoints.request();
            }
            let bypassed: u64 = group.bypassing.iter().map(BypassWrite::bytes).sum();
            self.files
                .count_group(length, bypassed, group.has_fsync_waiters);
            resources.count(|stats| {
                stats.journal_groups += 1;
                stats.journal_bytes += length as u64;
                stats.bypass_bytes += bypassed;
            });
            let limit = journal_options.checkpoint_bytes;
            let weights = group.bypassing.iter();
            let weights = weights.map(|it| it.checkpoint_weight(journal_options));
            let weight = weights.fold(0, u64::saturating_add);
            resources.checkpoints.count_bypassed(weight, limit);
            if !group.wants_flush && !is_planted(Canary::AgeForgotten) {
                let waited = commit_queue.max_deferral() * u32::from(group.has_deferred);
                commit_queue.flush_by(now() + (journal_options.flush_age - waited));
            }
            spare = Some(self.begin_write(group, is_gathered, slot, buffer));
        }
    }

    /// Recovery trusts a header's sequences, and takes a group that they name for durable.
    fn assert_is_next(&self, header: &GroupMetadata) {
        let (flushed, written) = (header.flushed_sequence, header.written_sequence);
        assert!(
            flushed <= written,
            "a group is written before it is fsynced"
        );
        assert!(
            written < header.sequence,
            "a header names only earlier groups"
        );
        assert!(
            header.sequence == flushed + self.groups.borrow().len() as u64 + 1,
            "every earlier group is fsynced, or waits for it"
        );
    }

    /// Waits for journal space. Write-outs do not yield meanwhile.
    async fn wait_for_checkpoint(&self) {
        let backlog = &self.resources.checkpoints.backlog;
        backlog.set(1.0);
        self.files.wait_for_capacity().await;
        backlog.set(self.files.checkpoint_backlog());
    }

    fn next_group(&self) -> NextGroup {
        let Resources {
            commit_queue, disk, ..
        } = &*self.resources;
        let (writing, bytes) = (self.writing.get(), commit_queue.queued_bytes());
        let fsync = self.flush_began.get();
        // Writes that wait for gaps hold no group back.
        let is_eager = || bytes >= EAGER_BYTES || self.last_urgent.get() <= self.written.get();
        let may_write = writing == 0 || writing < GROUPS_IN_FLIGHT && is_eager();
        if !commit_queue.has_work()
            || !may_write
            || fsync.is_some_and(|it| disk.waits_for_fsync(it))
        {
            return NextGroup::Later;
        }
        let now = now();
        let is_gathered = disk.scheduler().gathers_commits();
        let mut start = self.after_backpressure().unwrap_or(now);
        if is_gathered && bytes < GATHERED_GROUP_BYTES {
            if !self.wanting_flush.borrow().is_empty() {
                return NextGroup::Later;
            }
            start = start.max(self.gathering.deadline(disk, bytes, now));
        }
        let mut patience = MAX_COMMIT_DELAY;
        if start > now || self.held_since.get().is_some() {
            patience = self.patience(now);
            start = start.min(now + patience);
        }
        // Waiting would not make a large group cheaper.
        if start <= now && bytes < EAGER_BYTES {
            let reserve = || disk.reserve_commit(patience, now);
            start = self.turn.get().unwrap_or_else(reserve);
            self.turn.set(Some(start));
        }
        if start <= now {
            return NextGroup::Now { is_gathered };
        }
        self.held_since.update(|since| since.or(Some(now)));
        NextGroup::In(start - now)
    }

    /// How much longer estimates may hold the next group back.
    #[cold]
    fn patience(&self, now: Instant) -> Duration {
        let since = self.held_since.get().unwrap_or(now);
        self.held_since.set(Some(since));
        match self
            .resources
            .disk
            .scheduler()
            .gathered_commits()
            .has_fsyncs()
        {
            // The device is not idle, and the shards are to begin their groups together.
            true => MAX_COMMIT_DELAY,
            false => MAX_COMMIT_DELAY.saturating_sub(now - since),
        }
    }

    /// When the next group may begin, if a checkpoint lags behind.
    fn after_backpressure(&self) -> Option<Instant> {
        let backlog = self.files.checkpoint_backlog();
        self.resources.checkpoints.backlog.set(backlog);
        // At 1, the group waits for the checkpoint's progress instead.
        let (began, bytes) = self
            .last_group
            .get()
            .filter(|_| backlog > 0.0 && backlog < 1.0)?;
        let cost = self.resources.disk.transfer_time(bytes);
        Some(began + ShardDisk::backpressure(backlog, cost))
    }

    /// Starts the group's write, and returns its builder for reuse.
    fn begin_write(
        self: &Rc<Self>,
        group: FormingGroup,
        is_gathered: bool,
        slot: JournalSlot,
        buffer: AppendBuffer,
    ) -> GroupBuilder<BufferSlice> {
        assert!(
            slot.position.is_multiple_of(BLOCK as u64),
            "a group begins at a block"
        );
        assert!(buffer.len().is_multiple_of(BLOCK), "a group is padded");
        assert!(
            slot.position + buffer.len() as u64 <= self.resources.options.journal.file_bytes,
            "a journal file never exceeds its configured size"
        );
        assert!(
            group.wants_flush || !group.has_fsync_waiters,
            "a group that a request waits for is fsynced at once"
        );
        assert!(self.writing.get() < GROUPS_IN_FLIGHT, "writes are bounded");
        let segments = group.bypassing.iter().map(|write| &write.segment);
        let files = UnsyncedFiles::new(&slot, segments);
        if slot.position == 0 {
            self.progress.record_through(group.sequence);
        }
        if group.wants_flush {
            self.wanting_flush.borrow_mut().push_back(group.sequence);
        }
        if !group.may_wait {
            self.last_urgent.set(group.sequence);
        }
        let began = now();
        let is_background = !group.partitions.is_empty()
            && (group.partitions.iter()).all(|it| it.log.is_catching_up.get());
        self.groups.borrow_mut().push_back(Group {
            sequence: group.sequence,
            began,
            submitted: began,
            bytes: buffer.len() as u64
                + group.bypassing.iter().map(BypassWrite::bytes).sum::<u64>(),
            is_gathered,
            journal_bytes: buffer.len() as u64,
            wants_flush: group.wants_flush,
            is_written: false,
            pins: group.pins,
            partitions: group.partitions,
            files,
        });
        self.writing.set(self.writing.get() + 1);
        self.last_group.set(Some((began, buffer.len() as u64)));
        let disk = &self.resources.disk;
        disk.commit_began(group.small_appends, is_background, began);
        let (commit, sequence, bypassing) = (Rc::clone(self), group.sequence, group.bypassing);
        self.resources.tasks.spawn_unboxed(async move {
            let scheduler = commit.resources.disk.scheduler();
            let _in_flight = is_gathered.then(|| scheduler.gathered_commits().begin_write());
            commit.write(sequence, slot, buffer, bypassing).await;
        });
        group.builder
    }

    async fn write(
        &self,
        sequence: u64,
        slot: JournalSlot,
        buffer: AppendBuffer,
        bypassing: Vec<BypassWrite>,
    ) {
        // Report a failure immediately, but wait for all writes, because their buffers are in use.
        let journal_write = async {
            if slot.extends_file {
                self.files.wait_for_zeros().await;
            }
            if self.may_wait() {
                self.wait_to_write(sequence).await;
            }
            let bytes = buffer.len() as u64;
            let (file, disk_space) = (&slot.journal.file, &self.resources.disk_space);
            let write = || file.write_append_buffer_at(&buffer, slot.position);
            let mut written = self
                .resources
                .disk
                .run(IoKind::Commit, bytes, write())
                .await;
            if let Err(error) = written {
                written =
                    Box::pin(disk_space.retry_overwrite(error, file.path(), bytes, write)).await;
            }
            drop(buffer);
            if let Err(error) = written {
                let failure = LogFailure::new("write", &slot.journal.path, &error);
                self.resources.fail(failure);
            }
        };
        let segment_writes = join_all(bypassing.iter().map(|write| async {
            let written = self.write_to_segment(sequence, write).await;
            write.log.bypass_ended(&write.cursors, written.is_ok());
            if let Err(failure) = written {
                self.resources.fail(failure);
            }
        }));
        futures_util::join!(journal_write, segment_writes);
        if self.resources.check_running().is_err() {
            return;
        }
        self.progress.written(self.mark_written(sequence)).await;
        if self.resources.check_running().is_err() {
            return;
        }
        self.writing.set(self.writing.get() - 1);
        self.advance_written();
        self.resources.commit_queue.group_written();
    }

    async fn write_to_segment(&self, sequence: u64, write: &BypassWrite) -> Result<(), LogFailure> {
        let failed = |error| LogFailure::new("write", write.segment.path(), &error);
        let file = write.segment.file(&self.resources.storage).await;
        let file = file.map_err(failed)?;
        if self.may_wait() {
            self.wait_to_write(sequence).await;
        }
        let io = async {
            match &write.chunks[..] {
                [only] => file.write_slice_at(only.clone(), write.position).await,
                chunks => file.write_slices_at(chunks, write.position).await,
            }
        };
        let written = self
            .resources
            .disk
            .run(IoKind::Commit, write.bytes(), io)
            .await;
        if let Err(error) = written {
            let again = || file.write_slices_at(&write.chunks, write.position);
            let disk_space = &self.resources.disk_space;
            let written = disk_space.retry_overwrite(error, file.path(), write.bytes(), again);
            Box::pin(written).await.map_err(failed)?;
        }
        write.segment.mark_written();
        if is_planted(Canary::FlushedTooEarly) {
            drop(file);
            let synced = write.segment.sync(&self.resources.storage).await;
            synced.map_err(failed)?;
        }
        Ok(())
    }

    /// Marks a group as written. Writes complete in any order, so this returns the last group of the
    /// contiguous prefix.
    fn mark_written(&self, sequence: u64) -> u64 {
        let mut groups = self.groups.borrow_mut();
        let group = index_of(&groups, sequence).and_then(|index| groups.get_mut(index));
        let group = group.expect("a group is not fsynced during its write");
        assert!(!group.is_written, "a group is written once");
        group.is_written = true;
        self.disk_times.writes.add(group.submitted.elapsed());
        let prefix = groups_after(&groups, self.written.get()).take_while(|it| it.is_written);
        self.written.get() + prefix.count() as u64
    }

    /// Advances the positions over the contiguous prefix of written groups.
    fn advance_written(&self) {
        let before = self.written.get();
        {
            let mut groups = self.groups.borrow_mut();
            let next = index_of(&groups, before + 1).map_or(0, |it| it.min(groups.len()));
            for group in groups.range_mut(next..).take_while(|it| it.is_written) {
                let previous = self.written.replace(group.sequence);
                assert!(
                    group.sequence == previous + 1,
                    "the written groups have no gap"
                );
                group.pins = Vec::new();
            }
        }
        let groups = self.groups.borrow();
        for group in groups_after(&groups, before).take_while(|it| it.is_written) {
            for entry in &group.partitions {
                entry.log.group_written(&entry.journal_position);
                if entry.has_deferred_extents {
                    entry.log.deferred_extents_written();
                }
            }
        }
        let written = groups_after(&groups, before).take_while(|it| it.is_written);
        self.allow_write_outs(written.filter(|it| !it.wants_flush));
        self.resources.copies.wake();
    }

    /// A group's write-outs begin when it has ended, so that they do not delay its fsync.
    fn allow_write_outs<'a>(&self, ended: impl Iterator<Item = &'a Group>) {
        let (mut last, mut journaled, mut all) = (None, 0, 0);
        for group in ended {
            last = Some(group.sequence);
            journaled += group.journal_bytes;
            all += group.bytes;
        }
        if let Some(last) = last {
            self.resources
                .commits_ended(last, journaled, all - journaled);
        }
    }

    /// Fsyncs written groups when a topic, a checkpoint or a timer requires it, until the logs
    /// stop.
    async fn flush_groups(self: Rc<Self>) {
        let resources = &self.resources;
        let (commit_queue, lifecycle) = (&resources.commit_queue, &resources.lifecycle);
        while !lifecycle.is_stopped() {
            let written = self.written.get();
            if written <= commit_queue.flushed() || !self.wants_flush(written) {
                commit_queue.flush_work().await;
                continue;
            }
            if self.may_wait()
                && let Err(failure) = self.sync_segments_in_gaps(written).await
            {
                self.resources.fail(failure);
                return;
            }
            let started = now();
            self.flush_began.set(Some(started));
            resources.disk.fsync_began();
            if !is_planted(Canary::FlushRemoved)
                && let Err(failure) = self.sync_through(written).await
            {
                self.resources.fail(failure);
                return;
            }
            if lifecycle.is_stopped() {
                return;
            }
            let took = now() - started;
            self.progress.flushed(written).await;
            if lifecycle.is_stopped() {
                return;
            }
            self.flush_began.set(None);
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
            // The fsyncs of many segments must not pass for one slow operation.
            let one_by_one = flushed.iter().filter(|it| !it.is_gathered);
            let segments = one_by_one.map(|it| it.files.segments().len() as u32);
            resources.count_fsync(took / segments.fold(1, u32::max));
            assert!(
                commit_queue.flushed() + flushed.len() as u64 == written,
                "an fsync covers all groups since the previous one"
            );
            let mut wanting = self.wanting_flush.borrow_mut();
            let through = wanting.partition_point(|group| *group <= written);
            wanting.drain(..through);
            drop(wanting);
            self.allow_write_outs(flushed.iter().filter(|it| it.wants_flush));
            for entry in flushed.into_iter().flat_map(|group| group.partitions) {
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
            || self.resources.disk.is_fsync_due(self.max_unflushed_bytes())
    }

    fn max_unflushed_bytes(&self) -> u64 {
        self.resources.options.journal.checkpoint_bytes
    }

    /// Fsyncs all files written by the groups up to `written`.
    async fn sync_through(&self, written: u64) -> Result<(), LogFailure> {
        let (mut files, mut bytes, mut is_gathered) = (UnsyncedFiles::default(), 0, false);
        for group in self.groups.borrow().iter() {
            if group.sequence <= written {
                assert!(
                    group.is_written,
                    "an fsync begins after the writes that it covers"
                );
                files.add(&group.files);
                bytes += group.bytes;
                is_gathered |= group.is_gathered;
            }
        }
        let Resources { disk, storage, .. } = &*self.resources;
        if is_gathered && !files.segments().is_empty() {
            wait_for_other_shards(disk).await;
        }
        let _in_flight = is_gathered.then(|| disk.scheduler().gathered_commits().begin_fsync());
        disk.reserve_seeks(files.further_journals() as u32, now());
        let sync = async {
            // Each segment has metadata to write, and so has a new one's directory.
            let segments = files.segments().iter();
            let operations = segments
                .map(|it| 1 + u64::from(it.has_unsynced_name()))
                .sum();
            let synced = files.sync(storage, is_gathered).await;
            disk.count(operations, 0);
            synced
        };
        disk.run(IoKind::Fsync, bytes, sync).await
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
