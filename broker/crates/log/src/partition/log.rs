//! `PartitionLog`: the interface to one partition's log.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};

use corelog_protocol::{Durability, Offset};
use corelog_runtime::{
    Instant, Notify, Phase, Semaphore, TurnHook, at_end_of_turn, now, prefetch_bytes,
};
use corelog_types::TopicPartition;

use super::OpenLogs;
use super::append_timer::TimedAppend;
use super::catch_up::CatchUp;
use super::compaction_state::CompactionState;
use super::completeness::Completeness;
use super::consumer_positions::{ConsumerPositions, NO_CONSUMER};
use super::corruption::Corruption;
use super::disk_read::ReadAheads;
use super::read_sizes::ReadSizes;
use super::state::{LoadedLog, LogState};
use crate::producers::Producers;
use crate::resources::{HOT_LOG_BYTES, Resources};
use crate::segments::{Segment, Segments};
use crate::{LogConfig, LogFailure};

/// The log of one partition.
// A request for many partitions passes over their logs several times, and each pass misses every
// cache line that it reads. So the fields that one pass reads lie together, here and in `LogState`.
// The first line begins with the counts of the `Rc`.
#[repr(C)]
pub struct PartitionLog {
    // Every pass reads some of these.
    pub(crate) resources: Rc<Resources>,
    /// See [`PartitionLog::on_change`].
    change_hook: Cell<Option<Weak<dyn TurnHook>>>,
    /// See [`PartitionLog::request_fsync`].
    pub(super) fsync_requested_until: Cell<Offset>,
    /// The position of the consumer that read last, or [`NO_CONSUMER`]. It is not in `consumers`.
    pub(super) last_consumer: Cell<Offset>,
    pub(super) is_open: Cell<bool>,
    /// Whether anything changed since `changed()` last resolved.
    has_changed: Cell<bool>,
    /// Whether `flush_deadline` is set.
    has_flush_deadline: Cell<bool>,
    /// See [`PartitionLog::set_catching_up`].
    pub(crate) is_catching_up: Cell<bool>,
    /// See [`PartitionLog::set_being_added`].
    pub(super) is_being_added: Cell<bool>,

    // Appends and groups read these.
    /// For the commit queue and the cache.
    pub(super) this: Weak<PartitionLog>,
    id: TopicPartition,
    pub(crate) read_sizes: ReadSizes,
    pub(super) timed_append: Cell<Option<TimedAppend>>,
    state: RefCell<LogState>,

    // The others are seldom read.
    dir: PathBuf,
    pub(crate) shard_segments: Rc<Segments>,
    /// The shard's open logs, including this one.
    pub(crate) open_logs: Weak<OpenLogs>,
    pub(super) consumers: RefCell<ConsumerPositions>,
    changed: Notify,
    /// When `flush.ms` ends for data that is in no journal group yet.
    flush_deadline: Cell<Option<Instant>>,
    /// Held while this partition's bytes are written out.
    pub(crate) writing: Semaphore,
    /// Wakes a write-out that waits for a bypass write in flight.
    pub(super) bypasses: Notify,
    pub(crate) read_aheads: ReadAheads,
    pub(super) catch_up: CatchUp,
    /// Held while the segment list is changed, except by appends.
    pub(crate) segments_lock: Semaphore,
    /// See [`PartitionLog::lock_txn_indexes`].
    pub(super) txn_index_lock: Semaphore,
    #[doc(hidden)]
    pub compaction: CompactionState,
    /// See `PartitionLog::report_corruption`.
    #[doc(hidden)]
    pub corruption: Corruption,
    #[doc(hidden)]
    pub completeness: Completeness,
}

const _: () =
    assert!(std::mem::offset_of!(PartitionLog, state) + LogState::HOT_BYTES < HOT_LOG_BYTES);

impl PartitionLog {
    /// `first_dirty` is the offset below which the log is compacted.
    pub(crate) fn new(
        resources: &Rc<Resources>,
        shard_segments: &Rc<Segments>,
        open_logs: &Rc<OpenLogs>,
        id: TopicPartition,
        dir: PathBuf,
        opened: LoadedLog,
        first_dirty: Offset,
    ) -> Rc<PartitionLog> {
        Rc::new_cyclic(|this| PartitionLog {
            id,
            dir,
            resources: Rc::clone(resources),
            shard_segments: Rc::clone(shard_segments),
            open_logs: Rc::downgrade(open_logs),
            is_open: Cell::new(false),
            this: this.clone(),
            last_consumer: Cell::new(NO_CONSUMER),
            has_flush_deadline: Cell::new(false),
            consumers: RefCell::default(),
            state: RefCell::new(LogState::new(opened).stagger_rolls(id.partition)),
            changed: Notify::new(),
            has_changed: Cell::new(false),
            change_hook: Cell::default(),
            fsync_requested_until: Cell::new(Offset::ZERO),
            flush_deadline: Cell::new(None),
            writing: Semaphore::new(1),
            bypasses: Notify::new(),
            read_aheads: ReadAheads::default(),
            read_sizes: ReadSizes::default(),
            catch_up: CatchUp::default(),
            is_catching_up: Cell::new(false),
            is_being_added: Cell::new(false),
            timed_append: Cell::default(),
            segments_lock: Semaphore::new(1),
            txn_index_lock: Semaphore::new(1),
            compaction: CompactionState::new(first_dirty),
            corruption: Corruption::default(),
            completeness: Completeness::default(),
        })
    }

    /// Prefetches what a batch needs of the log itself. It reads nothing.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch(&self) {
        prefetch_bytes(std::ptr::from_ref(self), HOT_LOG_BYTES);
    }

    /// Prefetches what an append reaches through the log's pointers.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch_append(&self) {
        let state = self.state();
        state.active().prefetch();
        state.tail().prefetch_end();
    }

    /// Whether it is among the shard's open logs.
    #[doc(hidden)]
    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open.get()
    }

    /// Whether the log is deleted, or the shard's logs are closing or have failed.
    #[doc(hidden)]
    pub fn is_going_away(&self) -> bool {
        let lifecycle = &self.resources.lifecycle;
        lifecycle.is_closing() || lifecycle.is_stopped() || self.state().is_deleted()
    }

    /// Which partition this is.
    #[inline]
    pub fn id(&self) -> TopicPartition {
        self.id
    }

    #[doc(hidden)]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Never held across an `.await`.
    #[inline]
    pub(crate) fn state(&self) -> Ref<'_, LogState> {
        self.state.borrow()
    }

    /// Never held across an `.await`.
    #[inline]
    pub(crate) fn state_mut(&self) -> RefMut<'_, LogState> {
        self.state.borrow_mut()
    }

    /// The log start offset.
    #[inline]
    pub fn log_start_offset(&self) -> Offset {
        self.state().log_start()
    }

    /// The offset after the last record appended.
    #[inline]
    pub fn log_end_offset(&self) -> Offset {
        self.state().log_end()
    }

    /// All offsets below have reached `level`.
    #[inline]
    pub fn end_offset_at(&self, level: Durability) -> Offset {
        self.state().end_at(level)
    }

    /// All offsets below may be acknowledged at `level`: they have reached it, and fewer than
    /// [`LogConfig::flush_records`] of them lack an fsync.
    #[doc(hidden)]
    #[inline]
    pub fn durable_end_offset(&self, level: Durability) -> Offset {
        self.state().durable_end(level)
    }

    /// Resolves once an offset has advanced or the log directory has stopped since the previous
    /// call resolved.
    pub async fn changed(&self) {
        while !self.has_changed.replace(false) {
            self.changed.notified().await;
        }
    }

    /// Runs `hook` at the end of each turn in which [`PartitionLog::changed`] would resolve.
    #[doc(hidden)]
    pub fn on_change(&self, hook: Weak<dyn TurnHook>) {
        self.change_hook.set(Some(hook));
    }

    #[inline]
    pub(crate) fn notify_changed(&self) {
        let hook = self.change_hook.take();
        let upgraded = hook.as_ref().and_then(Weak::upgrade);
        self.change_hook.set(hook);
        if let Some(hook) = upgraded {
            at_end_of_turn(Phase::Complete, hook);
        }
        // Nobody begins to wait while the flag is set.
        if !self.has_changed.replace(true) {
            self.changed.notify_waiters();
        }
    }

    /// Wakes all waiters after the shard's logs have stopped.
    pub(crate) fn wake_all(&self) {
        self.notify_changed();
        self.bypasses.notify_waiters();
    }

    /// Bytes of all segments, those still in memory included.
    pub fn size_bytes(&self) -> u64 {
        let state = self.state();
        let segments = state.segments().values();
        segments.map(|segment| segment.size()).sum()
    }

    /// Calls `look` with the log's producer state.
    #[doc(hidden)]
    pub fn with_producers<T>(&self, look: impl FnOnce(&mut Producers) -> T) -> T {
        look(self.state_mut().producers_mut())
    }

    /// Like [`PartitionLog::set_config`], with all settings.
    #[doc(hidden)]
    pub fn reconfigure(&self, config: LogConfig) {
        let raised = config.durability == Durability::Sync;
        self.state_mut().set_config(config);
        self.end_deferral();
        if raised {
            self.resources.commit_queue.request_fsync();
        } else if self.state().is_at_record_limit() {
            self.request_fsync();
        }
        self.notify_changed();
    }

    /// Requests an fsync of everything appended so far, regardless of the topic's durability.
    /// `changed()` resolves when it completes.
    #[doc(hidden)]
    pub fn request_fsync(&self) {
        self.fsync_requested_until.set(self.log_end_offset());
        self.end_deferral();
        self.resources.commit_queue.request_fsync();
    }

    /// Requests an fsync of everything appended so far at `deadline` at the latest.
    #[inline]
    pub(super) fn flush_by(&self, deadline: Instant) {
        self.has_flush_deadline.set(true);
        self.flush_deadline
            .update(|it| Some(it.map_or(deadline, |it| it.min(deadline))));
        self.resources.commit_queue.flush_by(deadline);
    }

    /// Passes the deadline on to the group that is taking data, since the journal's timer covers
    /// only the groups up to the next.
    #[inline]
    pub(crate) fn apply_flush_deadline(&self, log_end: Offset, takes_all: bool) {
        if !self.has_flush_deadline.take() {
            return;
        }
        match self.flush_deadline.take() {
            Some(deadline) if deadline <= now() => self.fsync_requested_until.set(log_end),
            Some(deadline) if takes_all => self.resources.commit_queue.flush_by(deadline),
            Some(deadline) => self.flush_by(deadline),
            None => {}
        }
    }

    /// Whether data at or after `offset` requires an fsync. A requested fsync may span several
    /// groups.
    #[inline]
    pub(crate) fn awaits_flush_from(&self, state: &LogState, offset: Offset) -> bool {
        state.awaits_flush_from(offset) || offset < self.fsync_requested_until.get()
    }

    /// Clamps the requested fsync offset after a truncation.
    pub(crate) fn clamp_requested_fsync(&self) {
        let log_end = self.log_end_offset();
        self.fsync_requested_until
            .update(|asked| asked.min(log_end));
    }

    /// Waits until all of the log's pending journal entries are fsynced. Concurrent appends can
    /// delay this without bound.
    ///
    /// # Errors
    /// The logs have stopped.
    #[doc(hidden)]
    pub async fn flush(&self) -> Result<(), LogFailure> {
        self.flush_until(|_| false).await
    }

    /// Like [`flush`](Self::flush), but waits for no later appends.
    pub(crate) async fn flush_appended(&self) -> Result<(), LogFailure> {
        let end = self.log_end_offset();
        self.flush_until(|state| !self.is_open() || state.journaled().end_offset() >= end)
            .await
    }

    /// Like [`flush`](Self::flush), but waits for no further entries once `is_journaled` holds.
    pub(crate) async fn flush_until(
        &self,
        is_journaled: impl Fn(&LogState) -> bool,
    ) -> Result<(), LogFailure> {
        let commit_queue = &self.resources.commit_queue;
        while self.state().is_queued() && !is_journaled(&self.state()) {
            self.end_deferral();
            commit_queue.next_drain().await?;
        }
        let last_group = self.state().journaled().group();
        commit_queue.flush_through(last_group).await
    }

    pub(crate) fn mark_deleted(&self) {
        self.state_mut().delete();
        self.notify_changed();
    }

    /// Called when the bypass write of these chunks has completed or failed.
    #[inline]
    pub(crate) fn bypass_ended(&self, cursors: &Range<u64>, is_written: bool) {
        self.state_mut().bypass_ended(cursors, is_written);
        self.bypasses.notify_waiters();
    }

    pub(crate) fn active_segment(&self) -> Rc<Segment> {
        Rc::clone(self.state().active())
    }

    pub(crate) async fn close_files(&self) {
        let segments: Vec<_> = self.state().segments().values().cloned().collect();
        for segment in segments {
            if let Err(error) = segment.close().await {
                tracing::warn!(path = %segment.path().display(), "close failed: {error}");
            }
        }
    }

    #[doc(hidden)]
    pub fn has_config(&self, config: &LogConfig) -> bool {
        self.state().config() == config
    }
}
