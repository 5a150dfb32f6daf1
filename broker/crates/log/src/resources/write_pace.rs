//! Paces write-outs, the background writes from memory to segments: each commit lets about as many
//! bytes be written to segments as it has put into the journal. So write-outs keep up with any
//! load, fall between commits, and need no estimate of the device. See
//! `broker/docs/disk_scheduler.md`.
//!
//! Write-outs reserve consecutive ranges of one stream of bytes, and a write starts when the stream
//! is allowed up to its position.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use corelog_log_scheduler::ShardDisk;
use corelog_runtime::{BLOCK, Instant, Notify, now, timeout};

use super::Resources;

/// Write-outs may be faster than the journal by this part of all committed bytes.
const SURPLUS: f64 = 1.0 / 16.0;
/// A commit's bytes are spread over about this many commits. The large one after a hiccup would
/// otherwise prolong it.
const SPREAD_COMMITS: u64 = 32;
/// A commit allows at most this many times what it needs itself.
const MAX_CATCH_UP: f64 = 1.25;
/// The least pace of all shards together, so that queued write-outs end under a light load too.
const MIN_BYTES_PER_SECOND: f64 = (4 << 20) as f64;
/// A write is about as large as a commit, within these bounds.
const MIN_WRITE_BYTES: u64 = 256 << 10;
pub(crate) const MAX_WRITE_BYTES: usize = 1 << 20;
/// Write-outs speed up while tails take this range of the shard's memory.
const MEMORY_BACKLOG: Range<f64> = 0.625..0.875;
/// A wait is split, to notice that it has become urgent.
const LONGEST_WAIT: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct WritePace {
    allowed: Cell<u64>,
    reserved: Cell<u64>,
    /// When `allowed` last grew, and by how much the last commit raised it.
    raised_at: Cell<Option<Instant>>,
    last_commit: Cell<u64>,
    /// Bytes of earlier commits that later ones will allow.
    owed: Cell<u64>,
    /// The sequence of the last group that has ended.
    last_group: Cell<u64>,
    /// About the shortest of the journal's recent fsyncs.
    operation_time: Cell<Option<Duration>>,
    /// The lowest position that a task waits for.
    awaited: Cell<Option<u64>>,
    raised: Notify,
}

impl WritePace {
    fn raise(&self, bytes: u64, disk: &ShardDisk) {
        let now = now();
        let since = self.raised_at.replace(Some(now)).unwrap_or(now);
        let least =
            (now - since).min(2 * LONGEST_WAIT).as_secs_f64() * disk.share_of(MIN_BYTES_PER_SECOND);
        // What nobody has used must not add up to a burst.
        let kept = self
            .allowed
            .get()
            .min(self.reserved.get() + MIN_WRITE_BYTES);
        self.allow(kept + bytes.max(least as u64));
    }

    fn allow(&self, position: u64) {
        self.allowed.set(position);
        if self.awaited.get().is_some_and(|it| it <= position) {
            self.wake();
        }
    }

    fn wake(&self) {
        self.awaited.set(None);
        self.raised.notify_waiters();
    }
}

/// One write-out's range of the stream. What it leaves goes to the next.
pub(crate) struct WriteTurn<'a> {
    resources: &'a Resources,
    range: Range<u64>,
}

impl WriteTurn<'_> {
    /// Waits until the next write may start, or `is_awaited`. Returns the most bytes that it should
    /// have.
    pub(crate) async fn next_write(&self, is_awaited: impl Fn() -> bool) -> usize {
        let resources = self.resources;
        let position = || if is_awaited() { 0 } else { self.range.start };
        resources.wait_for_position(position).await;
        resources.wait_for_gap(1).await;
        if resources.are_write_outs_urgent() {
            return MAX_WRITE_BYTES;
        }
        // Where an operation is slow, a smaller write would hardly be shorter.
        let step = (resources.write_pace.last_commit.get())
            .max(MIN_WRITE_BYTES)
            .max(2 * resources.operation_bytes())
            .min(MAX_WRITE_BYTES as u64);
        // Equal parts leave no small rest.
        let left = self.range.end - self.range.start;
        match (left + step / 2) / step {
            0 | 1 => MAX_WRITE_BYTES,
            parts => MAX_WRITE_BYTES.min(((left / parts) as usize).next_multiple_of(BLOCK)),
        }
    }

    /// Whether what a write of `bytes` has left is not worth another operation.
    pub(crate) fn has_small_rest(&self, bytes: usize) -> bool {
        bytes > MAX_WRITE_BYTES / 2
            && (1..MIN_WRITE_BYTES).contains(&(self.range.end - self.range.start))
            && !self.resources.are_write_outs_urgent()
    }

    pub(crate) fn wrote(&mut self, bytes: usize) {
        self.range.start = self.range.end.min(self.range.start + bytes as u64);
    }
}

impl Drop for WriteTurn<'_> {
    fn drop(&mut self) {
        let pace = &self.resources.write_pace;
        pace.allow(pace.allowed.get() + (self.range.end - self.range.start));
    }
}

impl Resources {
    /// Counts the groups up to `sequence`, for which no request waits any more.
    pub(crate) fn commits_ended(&self, sequence: u64, journal_bytes: u64, bypassed_bytes: u64) {
        let pace = &self.write_pace;
        pace.last_group.update(|last| last.max(sequence));
        self.write_outs.count_journaled(journal_bytes);
        let backlog = self.write_out_backlog();
        if backlog >= 1.0 {
            return pace.wake();
        }
        let needed = journal_bytes as f64 + (journal_bytes + bypassed_bytes) as f64 * SURPLUS;
        let owed = pace.owed.get() + needed as u64;
        let paid = (owed / SPREAD_COMMITS).min((needed * MAX_CATCH_UP) as u64);
        pace.owed.set(owed - paid);
        let bytes = (paid as f64 / (1.0 - backlog).max(SURPLUS)) as u64;
        pace.last_commit.set(bytes);
        pace.raise(bytes, &self.disk);
    }

    /// Waits until the write-outs that have begun have had their turns.
    pub(crate) async fn wait_for_write_out(&self) {
        self.wait_for_position(|| self.write_pace.reserved.get())
            .await;
    }

    /// Waits for the turn of `count` small writes and fsyncs, which take the place of write-outs.
    pub(crate) async fn wait_for_operations(&self, count: u64) {
        let bytes = count * self.operation_bytes();
        let mut turn = self.reserve_write_out(bytes);
        self.wait_for_position(|| turn.range.start).await;
        turn.range.start = turn.range.end;
        // Commits come between the operations of a series, so it ends later than reserved.
        let spare = u32::from(count > 1);
        self.wait_for_gap(count as u32 + spare).await;
        self.disk.count(count, 0);
    }

    /// See [`ShardDisk::wait_for_gap`].
    pub(crate) async fn wait_for_gap(&self, operations: u32) {
        let is_urgent = || self.are_write_outs_urgent();
        self.disk.wait_for_gap(operations, is_urgent).await;
    }

    pub(crate) fn count_fsync(&self, took: Duration) {
        let shortest = |known: Duration| took.min(known + known / 64 + Duration::from_micros(1));
        let time = &self.write_pace.operation_time;
        time.update(|known| Some(known.map_or(took, shortest)));
    }

    /// How long the device takes for a small operation, or zero before the first fsync.
    pub(crate) fn operation_time(&self) -> Duration {
        self.write_pace.operation_time.get().unwrap_or_default()
    }

    /// The bytes that take the device about as long as an operation.
    pub(crate) fn operation_bytes(&self) -> u64 {
        let (disk, most) = (&self.disk, MAX_WRITE_BYTES as u64);
        let part = self
            .operation_time()
            .div_duration_f64(disk.transfer_time(most));
        let bytes = (part * most as f64) as u64;
        bytes.max(disk.scheduler().bytes_per_operation()).min(most)
    }

    pub(crate) fn reserve_write_out(&self, bytes: u64) -> WriteTurn<'_> {
        let start = self.write_pace.reserved.get();
        self.write_pace.reserved.set(start + bytes);
        WriteTurn {
            resources: self,
            range: start..start + bytes,
        }
    }

    async fn wait_for_position(&self, position: impl Fn() -> u64) {
        let pace = &self.write_pace;
        while pace.allowed.get() < position() {
            if self.are_write_outs_urgent() {
                return pace.allow(pace.reserved.get());
            }
            let lowest = pace.awaited.get().unwrap_or(u64::MAX).min(position());
            pace.awaited.set(Some(lowest));
            let _timed_out = timeout(LONGEST_WAIT, pace.raised.notified()).await;
            if pace
                .raised_at
                .get()
                .is_none_or(|it| it.elapsed() >= LONGEST_WAIT)
            {
                pace.raise(0, &self.disk);
            }
        }
    }

    /// Whether write-outs and checkpoints run as fast as they can: something waits for them, or
    /// there is no producer whom they could delay.
    pub(crate) fn are_write_outs_urgent(&self) -> bool {
        self.write_outs.has_memory_pressure()
            || self.checkpoints.is_awaited()
            || self.write_out_backlog() >= 1.0
            || self.lifecycle.is_closing()
            || self.lifecycle.is_stopped()
            || !self.has_producers()
    }

    /// Whether work that frees disk space had better wait for its turn.
    pub(crate) fn may_free_space_slowly(&self) -> bool {
        self.has_producers() && !self.disk_space.is_scarce() && !self.storage.disk_use().is_high()
    }

    /// Also true while the shard's producers wait for a device that stands still.
    pub(crate) fn has_producers(&self) -> bool {
        self.disk.has_producers()
            || self.commit_queue.waiting_logs() > 0
            || self.write_pace.last_group.get() < self.commit_queue.formed()
    }

    /// Reaches 1 before appends are slowed down or wait for memory.
    fn write_out_backlog(&self) -> f64 {
        self.memory_backlog()
            .max(2.0 * self.checkpoints.backlog.get())
    }

    pub(crate) fn memory_backlog(&self) -> f64 {
        let memory = &self.memory;
        let held = memory
            .tails
            .in_share()
            .saturating_sub(memory.cache.tail_bytes());
        let part = held as f64 / memory.tails.budget() as f64;
        ((part - MEMORY_BACKLOG.start) / (MEMORY_BACKLOG.end - MEMORY_BACKLOG.start)).max(0.0)
    }
}
