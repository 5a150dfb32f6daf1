//! What a shard does while its disk is full. The runtime's `Storage` decides who gets space.
//!
//! The shard notes that the disk is full, which its broker reports, removes deleted files without
//! delay, and checks for space until appends can resume. It logs the beginning and the end once.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::{
    BLOCK, FreeSpace, Instant, Notify, ReserveNeeds, Semaphore, SpacePriority, Storage, is_full,
    now, sleep,
};
use futures_util::future::{LocalBoxFuture, select};

use super::{Lifecycle, TaskTracker};
use crate::LogFailure;
use crate::canary::{Canary, is_planted};

/// What a checkpoint writes per partition: its saved partial block, and its entry.
const CHECKPOINT_BYTES_PER_LOG: [u64; 2] = [BLOCK as u64 + 64, 160];
/// How often a full disk is checked for free space.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A shard's view of free disk space.
pub(crate) struct DiskSpace {
    storage: Storage,
    shard: ShardId,
    lifecycle: Rc<Lifecycle>,
    tasks: TaskTracker,
    /// The file that found the disk full, until there is space again.
    append_blocked_on: RefCell<Option<PathBuf>>,
    /// The file that a checkpoint could not write, until one succeeds.
    checkpoint_blocked_on: RefCell<Option<PathBuf>>,
    /// A write to allocated blocks found the disk full, and there has been no space since.
    overwrites_need_space: Cell<bool>,
    /// One of the last two holds, so even appends that allocate nothing may be rejected.
    restricts_appends: Cell<bool>,
    /// Appends rejected since startup.
    rejected: Cell<u64>,
    needs: Cell<ReserveNeeds>,
    /// Keeps this shard's many partitions from competing for the reserve's lock.
    probing: Semaphore,
    /// When the last probe for free space ended, and whether it found any.
    last_probe: Cell<Option<(Instant, bool)>>,
    /// Pending file deletions skip their delay.
    is_expedited: Cell<bool>,
    expedited: Notify,
}

impl DiskSpace {
    pub(super) fn new(
        storage: &Storage,
        shard: ShardId,
        lifecycle: &Rc<Lifecycle>,
        tasks: &TaskTracker,
    ) -> DiskSpace {
        DiskSpace {
            storage: storage.clone(),
            shard,
            lifecycle: Rc::clone(lifecycle),
            tasks: tasks.clone(),
            append_blocked_on: RefCell::default(),
            checkpoint_blocked_on: RefCell::default(),
            overwrites_need_space: Cell::default(),
            restricts_appends: Cell::default(),
            rejected: Cell::default(),
            needs: Cell::default(),
            probing: Semaphore::new(1),
            last_probe: Cell::default(),
            is_expedited: Cell::default(),
            expedited: Notify::new(),
        }
    }

    /// Whether the disk was found full, and space has not recovered since.
    fn is_short(&self) -> bool {
        self.append_blocked_on.borrow().is_some()
    }

    /// Whether the disk is full or nearly so.
    pub(crate) fn is_scarce(&self) -> bool {
        self.is_short() || self.storage.disk_use().is_scarce()
    }

    /// Whether users' records are, or would be, rejected. Probes only a disk that seems full.
    ///
    /// Retention asks this for each partition, and checkpoints wait for the lock that a probe takes.
    /// So a probe's result is reused for one [`POLL_INTERVAL`].
    pub(crate) async fn is_full(&self) -> bool {
        self.blocked_path().is_some() || (self.is_scarce() && !self.probe(POLL_INTERVAL).await)
    }

    /// The file that could not be allocated, while appends are being rejected.
    pub(crate) fn blocked_path(&self) -> Option<PathBuf> {
        let for_append = self.append_blocked_on.borrow().clone();
        for_append.or_else(|| self.blocked_checkpoint_path())
    }

    /// The file that a checkpoint could not write. Appends are rejected until one succeeds, because
    /// the journal cannot be recycled.
    pub(crate) fn blocked_checkpoint_path(&self) -> Option<PathBuf> {
        self.checkpoint_blocked_on.borrow().clone()
    }

    /// Whether [`DiskSpace::blocks_append`] may reject anything.
    #[inline]
    pub(crate) fn restricts_appends(&self) -> bool {
        self.restricts_appends.get()
    }

    /// The file for whose sake an append is rejected, even if its segment has the space.
    pub(crate) fn blocks_append(&self, priority: SpacePriority) -> Option<PathBuf> {
        match self.overwrites_need_space.get() && !self.storage.has_reserve_for(priority) {
            true => self.blocked_path(),
            false => self.blocked_checkpoint_path(),
        }
    }

    fn update_restriction(&self) {
        let is_blocked = self.checkpoint_blocked_on.borrow().is_some();
        self.restricts_appends
            .set(is_blocked || self.overwrites_need_space.get());
    }

    /// Appends rejected since startup because the disk was full.
    pub(crate) fn rejected(&self) -> u64 {
        self.rejected.get()
    }

    /// Whether there is space for a small file or a new segment.
    pub(crate) fn has_free_space(&self) -> LocalBoxFuture<'_, bool> {
        self.probe(Duration::ZERO)
    }

    /// Whether there is free space, by a probe that is younger than `max_age`.
    fn probe(&self, max_age: Duration) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            let _permit = self.probing.acquire(1).await;
            if let Some((ended, has_room)) = self.last_probe.get()
                && ended.elapsed() < max_age
            {
                return has_room;
            }
            let has_room = self.storage.has_room_for_records().await.unwrap_or(true);
            self.last_probe.set(Some((now(), has_room)));
            has_room
        })
    }

    async fn has_ample_space(&self) -> bool {
        !self.is_scarce() && self.has_free_space().await
    }

    /// Allocates the broker's reserve, unless another thread has.
    ///
    /// # Errors
    /// An I/O error left the reserve in an unknown state. A full disk is not an error.
    pub(crate) async fn hold_reserve(&self) -> Result<(), LogFailure> {
        self.report_needs();
        self.storage.grow_reserve().await.map_err(failed_to_reserve)
    }

    /// Grows the reserve to cover a checkpoint of `logs` logs.
    pub(crate) fn reserve_for_logs(self: &Rc<Self>, logs: usize) {
        self.update_needs(|needs| {
            let files = needs.checkpoint_bytes.iter_mut();
            for (bytes, per_log) in files.zip(CHECKPOINT_BYTES_PER_LOG) {
                *bytes = (logs as u64 * per_log).max(*bytes);
            }
        });
    }

    /// Changes what this shard needs of the reserve, which then grows in the background.
    pub(crate) fn update_needs(self: &Rc<Self>, change: impl FnOnce(&mut ReserveNeeds)) {
        let mut needs = self.needs.get();
        change(&mut needs);
        if self.needs.replace(needs) == needs || !self.report_needs() {
            return;
        }
        let disk_space = Rc::clone(self);
        self.tasks.spawn(async move {
            if let Err(error) = disk_space.storage.grow_reserve().await {
                disk_space.lifecycle.fail(failed_to_reserve(error));
            }
        });
    }

    /// Returns whether the reserve must grow.
    fn report_needs(&self) -> bool {
        !is_planted(Canary::NoDiskReserve)
            && (self.storage).set_reserve_needs(&self.shard.to_string(), self.needs.get())
    }

    /// Gives free space to an incomplete reserve. While the disk is full, `watch` does that.
    pub(crate) async fn refill_reserve(&self) {
        if self.storage.has_reserve() {
            return;
        }
        let _permit = self.probing.acquire(1).await;
        if !self.is_short()
            && let Err(error) = self.storage.fill_reserve().await
        {
            self.lifecycle.fail(failed_to_reserve(error));
        }
    }

    /// Handles the `error` of a write to blocks that the file already has. A file system that copies
    /// on write needs space for it: btrfs always, and XFS after a reflink copy.
    ///
    /// On a full disk this repeats `write` with space from the reserve, and after that waits for
    /// free space. Users' records are rejected from then on, since they would use up the reserve.
    pub(crate) async fn retry_overwrite<F: Future<Output = io::Result<()>>>(
        self: &Rc<Self>,
        mut error: io::Error,
        path: &Path,
        bytes: u64,
        write: impl Fn() -> F,
    ) -> io::Result<()> {
        if is_full(&error) && self.has_ample_space().await {
            // Space was freed just now, or the error is the device's, as of a thin volume.
            match write().await {
                Err(again) if !self.has_ample_space().await => error = again,
                written => return written,
            }
        }
        while is_full(&error) && !self.lifecycle.is_stopped() {
            if self.lifecycle.close_timed_out() {
                let failure = LogFailure::new("write", path, &error);
                tracing::warn!("the next start replays the journal, because {failure}");
                self.lifecycle.give_up(failure);
                break;
            }
            self.overwrites_need_space.set(true);
            self.update_restriction();
            self.on_full(path);
            let written = (self.storage).with_space(SpacePriority::Metadata, bytes, &write);
            match written.await {
                Err(again) if is_full(&again) => error = again,
                written => return written,
            }
            self.pause().await;
        }
        Err(error)
    }

    /// Records that an append was rejected because `path` could not be allocated.
    pub(crate) fn on_append_rejected(self: &Rc<Self>, path: &Path) {
        self.rejected.set(self.rejected.get() + 1);
        self.on_full(path);
    }

    /// Records that `path` got no space, or only from the reserve.
    pub(crate) fn on_full(self: &Rc<Self>, path: &Path) {
        self.expedite_deletions();
        let before = self.append_blocked_on.replace(Some(path.to_owned()));
        if before.is_some() {
            return;
        }
        let shard = self.shard.get();
        match self.storage.free_space() {
            Ok(FreeSpace { bytes, files, .. }) => tracing::warn!(
                shard,
                free_bytes = bytes,
                free_files = files,
                path = %path.display(),
                "no space left on the disk: produces are refused until there is, reads and deletions \
                 go on; delete topics or records, or make room"
            ),
            Err(error) => tracing::warn!(shard, "no space left on the disk: {error}"),
        }
        let disk_space = Rc::clone(self);
        self.tasks.spawn(async move { disk_space.watch().await });
    }

    /// Clears the disk-full state once there is space and no append was rejected for one interval.
    async fn watch(&self) {
        let mut rejected = None;
        loop {
            self.pause().await;
            if self.lifecycle.is_stopped() {
                return;
            }
            let rejected_before = rejected.replace(self.rejected.get());
            match self.storage.has_room_for_records().await {
                Ok(true) => self.overwrites_need_space.set(false),
                Ok(false) => continue,
                Err(error) => return self.lifecycle.fail(failed_to_reserve(error)),
            }
            self.update_restriction();
            if rejected == rejected_before && !self.restricts_appends() {
                self.append_blocked_on.take();
                let shard = self.shard.get();
                tracing::info!(
                    shard,
                    "there is space on the disk again: produces are accepted"
                );
                return;
            }
        }
    }

    /// Waits until the next check for space is due, or the logs stop.
    pub(crate) async fn pause(&self) {
        let stopped = pin!(self.lifecycle.wait_stopped());
        select(pin!(sleep(POLL_INTERVAL)), stopped).await;
    }

    /// A checkpoint found the disk full.
    pub(crate) fn on_checkpoint_disk_full(&self, path: PathBuf) {
        let before = self.checkpoint_blocked_on.replace(Some(path.clone()));
        self.update_restriction();
        if before.is_none() {
            tracing::error!(
                path = %path.display(),
                "no space left for a checkpoint: appends are rejected until there is free disk \
                 space"
            );
        }
    }

    pub(crate) fn on_checkpoint_written(&self) {
        if self.checkpoint_blocked_on.take().is_some() {
            self.update_restriction();
            tracing::info!("there is space for checkpoints again: appends are accepted");
        }
    }

    /// Makes pending file deletions skip their delay, because the disk is full.
    pub(crate) fn expedite_deletions(&self) {
        self.is_expedited.set(true);
        self.expedited.notify_waiters();
    }

    /// Whether pending file deletions skip their delay.
    pub(crate) fn is_expedited(&self) -> bool {
        self.is_expedited.get()
    }

    /// Called when no deletion is pending.
    pub(crate) fn end_expediting(&self) {
        self.is_expedited.set(false);
    }

    /// Resolves the next time an operation finds the disk full.
    pub(crate) async fn expedited(&self) {
        self.expedited.notified().await;
    }
}

fn failed_to_reserve(error: io::Error) -> LogFailure {
    LogFailure::new("allocation", Path::new("the reserve"), &error)
}
