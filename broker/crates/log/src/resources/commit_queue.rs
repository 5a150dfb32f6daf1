//! The queue of logs with changes to journal, and the journal's progress.
//!
//! A log is queued at most once. The committer drains the queue into a group, *places* the group
//! (assigns its journal position), writes it, and fsyncs it on request. A log that needs no disk for
//! its acknowledgements is [deferred](super::deferred_logs) before it joins the queue.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::{
    BufferSlice, CACHE_LINE, Instant, Notify, WaitFor, now, prefetch_bytes, sleep_until, spawn,
    timeout,
};
use corelog_types::TopicPartition;
use futures_util::future::{LocalBoxFuture, select};

use super::deferred_logs::{DeferredLog, DeferredLogs};
use super::{DeferralLimits, Lifecycle, Ticket};
use crate::LogFailure;

/// How often a deletion checks whether the journal is blocked on a full disk.
const DISK_FULL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A journal entry that does not come from a queued log.
pub(crate) enum ControlEntry {
    /// The partition is gone.
    Deleted(TopicPartition),
    /// A backup of bytes already in a segment, so that their block can be rewritten safely.
    Block {
        log: TopicPartition,
        segment_base: Offset,
        position: u64,
        bytes: BufferSlice,
    },
    /// Ends the group, which is written even if it is empty.
    EndOfGroup,
}

/// A `PartitionLog`, which this layer cannot name.
pub(crate) type QueuedLog = Weak<dyn Any>;

/// The start of a log, which holds what a batch needs of it.
pub(crate) const HOT_LOG_BYTES: usize = 8 * CACHE_LINE;

/// Takes the first log, and prefetches the next.
#[inline]
pub(super) fn pop_and_prefetch(queue: &mut VecDeque<QueuedLog>) -> Option<QueuedLog> {
    if let Some(next) = queue.get(1) {
        prefetch_bytes(next.as_ptr(), HOT_LOG_BYTES);
    }
    queue.pop_front()
}

pub(crate) struct CommitQueue {
    lifecycle: Rc<Lifecycle>,
    queue: RefCell<VecDeque<QueuedLog>>,
    /// Pending bytes of the queued logs. Overcounts deleted logs until the queue is empty.
    queued_bytes: Cell<usize>,
    deferred: RefCell<DeferredLogs>,
    /// Notified when a log is deferred while no other is.
    first_deferred: Notify,
    larger_ring_wanted: Notify,
    /// The queue may have a log that was deferred.
    has_released: Cell<bool>,
    control_entries: RefCell<VecDeque<ControlEntry>>,
    /// How many of them are no reason to begin a group.
    lingering_entries: Cell<usize>,
    work: Notify,
    /// Notified after each drain, once its group, if any, is allocated.
    drained: Notify,
    /// A group is formed but not yet allocated: given its slot in a journal file.
    is_allocating: Cell<bool>,
    /// The sequence of the last allocated group.
    last_allocated: Cell<u64>,
    flushed: WaitFor<u64>,
    /// An fsync was requested up to this group, regardless of topic durability.
    fsync_requested: Cell<u64>,
    /// The same without the requests of the timer and of paced work.
    fsync_awaited: Cell<u64>,
    /// The deadline of the next fsync. One timer task waits for it.
    flush_timer: Cell<Option<Instant>>,
    earlier_flush: Notify,
    flush_work: Notify,
}

impl CommitQueue {
    pub(super) fn new(lifecycle: &Rc<Lifecycle>, limits: DeferralLimits) -> CommitQueue {
        CommitQueue {
            lifecycle: Rc::clone(lifecycle),
            queue: RefCell::default(),
            queued_bytes: Cell::new(0),
            deferred: RefCell::new(DeferredLogs::new(limits)),
            first_deferred: Notify::new(),
            larger_ring_wanted: Notify::new(),
            has_released: Cell::new(false),
            control_entries: RefCell::default(),
            lingering_entries: Cell::new(0),
            work: Notify::new(),
            drained: Notify::new(),
            is_allocating: Cell::new(false),
            last_allocated: Cell::new(0),
            flushed: WaitFor::new(0),
            fsync_requested: Cell::new(0),
            fsync_awaited: Cell::new(0),
            flush_timer: Cell::new(None),
            earlier_flush: Notify::new(),
            flush_work: Notify::new(),
        }
    }

    /// Adds `bytes` of pending data for a log, and queues it unless `is_queued`.
    #[inline]
    pub(crate) fn enter(&self, log: QueuedLog, bytes: usize, is_queued: bool) {
        self.queued_bytes.set(self.queued_bytes.get() + bytes);
        if !is_queued {
            self.queue.borrow_mut().push_back(log);
        }
        self.work.notify_waiters();
    }

    /// Keeps a log out of the queue for now.
    pub(crate) fn defer(&self, log: QueuedLog, may_extend: bool) -> Ticket {
        let mut deferred = self.deferred.borrow_mut();
        if deferred.len() == 0 {
            self.first_deferred.notify_waiters();
        }
        deferred.push(log, may_extend, now())
    }

    /// Adds `bytes` of pending data for a log that was deferred.
    pub(crate) fn add_deferred(
        &self,
        ticket: Ticket,
        bytes: usize,
        bytes_per_operation: impl FnOnce() -> u64,
    ) {
        if !self.deferred.borrow_mut().add(ticket, bytes) {
            self.queued_bytes.update(|queued| queued + bytes);
            self.release(ticket);
            self.work.notify_waiters();
        }
        if self.deferred.borrow().is_step_due() {
            self.deferred
                .borrow_mut()
                .limits
                .set_bytes_per_operation(bytes_per_operation());
            self.release_by(DeferredLogs::step);
        }
    }

    /// Queues a log if it is still deferred.
    pub(crate) fn release(&self, ticket: Ticket) {
        self.release_while(|deferred| deferred.release(ticket));
    }

    pub(crate) fn release_all(&self) {
        self.end_lingering();
        self.release_while(DeferredLogs::release_oldest);
    }

    #[inline]
    pub(crate) fn release_oldest(&self) {
        let mut oldest = self.deferred.borrow_mut().release_oldest();
        self.release_while(|_| oldest.take());
    }

    fn release_by(
        &self,
        rule: impl FnOnce(&mut DeferredLogs, Instant, &mut dyn FnMut(DeferredLog)),
    ) {
        let mut deferred = self.deferred.borrow_mut();
        rule(&mut deferred, now(), &mut |it| self.enter_released(it));
        if deferred.limits.wanted_ring_bytes > deferred.limits.ring_bytes {
            self.larger_ring_wanted.notify_waiters();
        }
    }

    #[inline]
    fn release_while(&self, mut next: impl FnMut(&mut DeferredLogs) -> Option<DeferredLog>) {
        let mut deferred = self.deferred.borrow_mut();
        while let Some(released) = next(&mut deferred) {
            self.enter_released(released);
        }
    }

    fn enter_released(&self, released: DeferredLog) {
        self.has_released.set(true);
        self.enter(released.log, released.bytes, false);
    }

    /// Queues deferred logs when they are old enough, until the logs stop.
    pub(crate) fn release_when_due(self: Rc<Self>) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            while !self.lifecycle.is_stopped() {
                let deadline = self.deferred.borrow().deadline(now());
                match deadline {
                    None => self.first_deferred.notified().await,
                    Some(deadline) if deadline <= now() => {
                        self.release_by(DeferredLogs::release_full)
                    }
                    Some(deadline) => {
                        let stopped = pin!(self.lifecycle.wait_stopped());
                        select(pin!(sleep_until(deadline)), stopped).await;
                    }
                }
            }
        })
    }

    /// The longest that a log is deferred without an extension.
    #[inline]
    pub(crate) fn max_deferral(&self) -> Duration {
        self.deferred.borrow().limits.usual_age()
    }

    /// Whether this deferral may have lasted longer than [`Self::max_deferral`].
    #[inline]
    pub(crate) fn was_extended(&self, ticket: Ticket) -> bool {
        self.deferred.borrow().was_extended(ticket)
    }

    /// The logs that are queued or deferred.
    #[inline]
    pub(crate) fn waiting_logs(&self) -> usize {
        self.queue_len() + self.deferred.borrow().len()
    }

    /// Adds a group without entries of any log, before the next that has some.
    pub(crate) fn skip_group(&self) {
        self.add(ControlEntry::EndOfGroup);
    }

    /// No log gets entries in a group up to this one any more.
    pub(crate) fn formed_or_skipped(&self) -> u64 {
        let entries = self.control_entries.borrow();
        let skipped = entries
            .iter()
            .filter(|it| matches!(it, ControlEntry::EndOfGroup));
        self.formed() + skipped.count() as u64
    }

    /// Puts the bytes that a segment's block already holds into the journal, durably. Waits up to
    /// `linger` for a group and an fsync that happen anyway.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn record_block(
        &self,
        block: ControlEntry,
        linger: Duration,
    ) -> Result<(), LogFailure> {
        self.lifecycle.check_running()?;
        self.add(block);
        if !linger.is_zero() {
            self.lingering_entries.update(|count| count + 1);
            let shared = async {
                self.drain_control_entries().await?;
                self.wait_flushed(self.formed()).await
            };
            if let Ok(recorded) = timeout(linger, shared).await {
                return recorded;
            }
            self.end_lingering();
        }
        self.drain_control_entries().await?;
        self.flush_formed().await
    }

    async fn drain_control_entries(&self) -> Result<(), LogFailure> {
        while self.has_control_entries() {
            self.next_drain().await?;
        }
        Ok(())
    }

    /// Journals a partition's deletion.
    ///
    /// Does not wait for the entry if `has_capacity` reports that a checkpoint is blocked on a full
    /// disk, since deleting the files is what frees space. This is safe because the metadata
    /// records the deletion; the entry only detects a metadata rollback.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn record_deletion(
        &self,
        log: TopicPartition,
        has_capacity: impl Fn() -> bool,
    ) -> Result<(), LogFailure> {
        self.lifecycle.check_running()?;
        self.add(ControlEntry::Deleted(log));
        while self.has_control_entries() && (self.is_allocating.get() || has_capacity()) {
            // Poll, because there is no notification here when a checkpoint finds the disk full.
            if let Ok(drained) = timeout(DISK_FULL_POLL_INTERVAL, self.next_drain()).await {
                drained?;
            }
        }
        // A group that is being allocated may have bypass writes to the partition's segments.
        self.flush_formed().await
    }

    /// Waits until the groups formed so far are fsynced. Under overload some group is always being
    /// allocated, so this waits for the current one only.
    async fn flush_formed(&self) -> Result<(), LogFailure> {
        let formed = self.formed();
        while self.last_allocated.get() < formed {
            self.next_drain().await?;
        }
        self.flush_allocated().await?;
        Ok(())
    }

    /// Lets the entries that wait for another group begin their own.
    pub(crate) fn end_lingering(&self) {
        if self.lingering_entries.replace(0) > 0 {
            self.work.notify_waiters();
        }
    }

    fn add(&self, note: ControlEntry) {
        self.control_entries.borrow_mut().push_back(note);
        self.work.notify_waiters();
    }

    /// Whether any control entry is in no group yet.
    fn has_control_entries(&self) -> bool {
        !self.control_entries.borrow().is_empty()
    }

    /// Waits until every allocated group is fsynced, and returns the last sequence.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn flush_allocated(&self) -> Result<u64, LogFailure> {
        let last_allocated = self.last_allocated.get();
        self.request_fsync_of(last_allocated);
        self.wait_flushed(last_allocated).await?;
        Ok(last_allocated)
    }

    /// Waits until everything appended before is fsynced.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn flush_all(&self) -> Result<(), LogFailure> {
        self.release_all();
        while self.has_work() || self.is_allocating.get() {
            self.next_drain().await?;
        }
        self.flush_allocated().await?;
        Ok(())
    }

    /// Waits for the next drain of the queue. It forms no group if all queued logs were deleted.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn next_drain(&self) -> Result<(), LogFailure> {
        self.lifecycle.check_running()?;
        self.drained.notified().await;
        Ok(())
    }

    /// Waits until this group is fsynced, and with it all before.
    ///
    /// # Errors
    /// The logs have stopped.
    pub(crate) async fn flush_through(&self, group: u64) -> Result<(), LogFailure> {
        self.fsync_awaited.update(|it| it.max(group));
        self.request_fsync_of(group);
        self.wait_flushed(group).await
    }

    async fn wait_flushed(&self, group: u64) -> Result<(), LogFailure> {
        select(
            self.flushed.reached(group),
            pin!(self.lifecycle.wait_stopped()),
        )
        .await;
        match self.lifecycle.failure() {
            None if self.flushed.current() >= group => Ok(()),
            failure => Err(failure.unwrap_or_else(LogFailure::closed)),
        }
    }

    /// Requests an fsync of what is queued or in groups, without waiting for it.
    pub(crate) fn request_fsync(&self) {
        self.fsync_awaited
            .update(|it| it.max(self.formed_or_queued()));
        self.request_fsync_of(self.formed_or_queued());
    }

    fn formed_or_queued(&self) -> u64 {
        self.formed() + u64::from(!self.queue.borrow().is_empty())
    }

    fn request_fsync_of(&self, group: u64) {
        self.fsync_requested
            .set(self.fsync_requested.get().max(group));
        self.flush_work.notify_waiters();
    }

    /// Requests an fsync at `deadline` at the latest.
    pub(crate) fn flush_by(self: &Rc<Self>, deadline: Instant) {
        if self.flush_timer.get().is_some_and(|set| set <= deadline) {
            return;
        }
        if self.flush_timer.replace(Some(deadline)).is_some() {
            self.earlier_flush.notify_waiters();
            return;
        }
        let commit_queue = Rc::clone(self);
        spawn(async move {
            while let Some(deadline) = commit_queue.flush_timer.get().filter(|it| *it > now()) {
                let earlier = commit_queue.earlier_flush.notified();
                select(pin!(sleep_until(deadline)), pin!(earlier)).await;
            }
            commit_queue.flush_timer.set(None);
            commit_queue.request_fsync_of(commit_queue.formed_or_queued());
        })
        .detach();
    }

    /// The sequence of the last allocated group.
    #[inline]
    pub(crate) fn last_allocated(&self) -> u64 {
        self.last_allocated.get()
    }

    /// The sequence of the last formed group, allocated or not.
    pub(crate) fn formed(&self) -> u64 {
        self.last_allocated.get() + u64::from(self.is_allocating.get())
    }

    #[inline]
    pub(crate) fn flushed(&self) -> u64 {
        self.flushed.current()
    }

    pub(super) fn wake_all(&self) {
        self.work.notify_waiters();
        self.first_deferred.notify_waiters();
        self.larger_ring_wanted.notify_waiters();
        self.drained.notify_waiters();
        self.flush_work.notify_waiters();
    }
}

/// The size of the page cache ring, which bounds deferrals.
impl CommitQueue {
    pub(crate) fn ring_bytes(&self) -> usize {
        self.deferred.borrow().limits.ring_bytes as usize
    }

    pub(crate) fn set_ring_bytes(&self, bytes: usize) {
        self.deferred.borrow_mut().limits.ring_bytes = bytes as u64;
    }

    pub(crate) fn set_max_ring_bytes(&self, bytes: usize) {
        let limits = &mut self.deferred.borrow_mut().limits;
        limits.max_ring_bytes = bytes as u64;
        limits.wanted_ring_bytes = limits.wanted_ring_bytes.min(bytes as u64);
    }

    /// Waits until deferrals want the ring to grow. Returns `false` once the logs have stopped.
    pub(crate) async fn wants_larger_ring(&self) -> bool {
        while !self.lifecycle.is_stopped() {
            let limits = self.deferred.borrow().limits;
            if limits.wanted_ring_bytes > limits.ring_bytes {
                return true;
            }
            self.larger_ring_wanted.notified().await;
        }
        false
    }
}

/// The committer's side of the queue.
impl CommitQueue {
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        !self.queue.borrow().is_empty()
            || self.control_entries.borrow().len() > self.lingering_entries.get()
    }

    #[inline]
    pub(crate) fn queue_len(&self) -> usize {
        self.queue.borrow().len()
    }

    #[inline]
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes.get()
    }

    #[inline]
    pub(crate) fn next_control_entry(&self) -> Option<ControlEntry> {
        self.lingering_entries.set(0);
        self.control_entries.borrow_mut().pop_front()
    }

    #[inline]
    pub(crate) fn pop_queued(&self) -> Option<QueuedLog> {
        pop_and_prefetch(&mut self.queue.borrow_mut())
    }

    /// The number of logs in the queue.
    #[inline]
    pub(crate) fn queued_logs(&self) -> usize {
        self.queue.borrow().len()
    }

    /// Requeues a log whose data did not all fit the group.
    #[inline]
    pub(crate) fn requeue(&self, log: QueuedLog) {
        self.queue.borrow_mut().push_back(log);
    }

    /// Puts back a log that must be the first of the next group.
    #[inline]
    pub(crate) fn unpop(&self, log: QueuedLog) {
        self.queue.borrow_mut().push_front(log);
    }

    /// Records that a group took `bytes` from the queue.
    #[inline]
    pub(crate) fn took(&self, bytes: usize) {
        let left = match self.queue.borrow().is_empty() {
            true => 0,
            false => self.queued_bytes.get().saturating_sub(bytes),
        };
        self.queued_bytes.set(left);
        self.has_released.update(|it| it && self.queue_len() > 0);
    }

    /// The fewest bytes that bypass the journal after an extended deferral.
    pub(crate) fn min_extended_extent(&self) -> u64 {
        self.deferred.borrow().limits.min_extent_bytes
    }

    /// About this many bytes of deferred logs are released together.
    pub(crate) fn step_bytes(&self) -> usize {
        self.deferred.borrow().limits.step_bytes as usize
    }

    /// Whether the next group may take a log that was deferred.
    #[inline]
    pub(crate) fn has_released(&self) -> bool {
        self.has_released.get()
    }

    /// Records a drain that produced no entries.
    #[inline]
    pub(crate) fn drained_without_group(&self) {
        self.drained.notify_waiters();
    }

    /// Records that a group is formed and about to be allocated.
    #[inline]
    pub(crate) fn begin_slot_allocation(&self) {
        assert!(
            !self.is_allocating.get(),
            "one group is allocated at a time"
        );
        self.is_allocating.set(true);
    }

    /// Records that `group` is allocated.
    #[inline]
    pub(crate) fn mark_slot_allocated(&self, group: u64) {
        assert!(self.is_allocating.get(), "the group was formed");
        assert!(
            group == self.last_allocated.get() + 1,
            "sequences are consecutive"
        );
        self.is_allocating.set(false);
        self.last_allocated.set(group);
        self.drained.notify_waiters();
    }

    /// Resolves when there may be work for a new group.
    pub(crate) async fn work(&self) {
        self.work.notified().await;
    }

    /// A group was written: the next may begin, and this one may be fsynced.
    #[inline]
    pub(crate) fn group_written(&self) {
        self.work.notify_waiters();
        self.flush_work.notify_waiters();
    }

    /// Whether a requested fsync is outstanding.
    #[inline]
    pub(crate) fn is_fsync_requested(&self) -> bool {
        self.fsync_requested.get() > self.flushed()
    }

    /// Whether an fsync is outstanding that a log has requested.
    pub(crate) fn is_fsync_awaited(&self) -> bool {
        self.fsync_awaited.get() > self.flushed()
    }

    pub(crate) async fn flush_work(&self) {
        self.flush_work.notified().await;
    }

    /// Records that all groups up to `group` are fsynced.
    #[inline]
    pub(crate) fn mark_flushed(&self, group: u64) {
        assert!(
            group <= self.last_allocated.get(),
            "only allocated groups are fsynced"
        );
        assert!(group > self.flushed(), "an fsync covers a new group");
        self.flushed.advance(group);
        self.work.notify_waiters();
    }
}
