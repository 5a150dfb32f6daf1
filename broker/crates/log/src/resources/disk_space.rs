//! A shard's handling of a full disk.
//!
//! A full disk rejects only appends. Operations that free space (deleting a topic, advancing the
//! log start offset, a checkpoint) need a little themselves, so a reserve is always held, and is
//! refilled before appends may allocate. Appends resume automatically.
//!
//! Logs once when appends start being rejected, and once when they resume.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, FreeSpace, Notify, Storage, sleep};
use futures_util::future::select;

use super::{Lifecycle, TaskTracker};
use crate::LogFailure;
use crate::canary::{Canary, is_planted};

/// The minimum reserve for each of a checkpoint's files.
const MIN_FILE_RESERVE: u64 = 64 << 10;
/// A shard's minimum total reserve, across its four reserve files.
pub const MIN_RESERVED_BYTES: u64 = 4 * MIN_FILE_RESERVE;
/// The reserve per partition: for its saved partial block, and for its checkpoint entry.
const RESERVE_PER_PARTITION: [u64; 2] = [BLOCK as u64 + 64, 160];
/// The reserve grows in multiples of this.
const RESERVE_STEP: u64 = 256 << 10;
/// How often a full disk is checked for free space.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The free space at which appends resume: one produce of `max.message.bytes`.
const ENOUGH: u64 = 1 << 20;
/// Below this much free space, deleted segments are removed without delay.
const SCARCE_BYTES: u64 = 64 << 20;
const SCARCE_FILES: u64 = 1000;

/// A shard's view of free disk space.
pub(crate) struct DiskSpace {
    storage: Storage,
    shard: ShardId,
    lifecycle: Rc<Lifecycle>,
    tasks: TaskTracker,
    /// The file for which an append could not allocate, until there is space again.
    append_blocked_on: RefCell<Option<PathBuf>>,
    /// The file that a checkpoint could not write, until one succeeds.
    checkpoint_blocked_on: RefCell<Option<PathBuf>>,
    /// Appends rejected since startup.
    rejected: Cell<u64>,
    /// The target reserve for saved blocks and for the checkpoint, in bytes.
    reserve: Cell<[u64; 2]>,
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
            rejected: Cell::default(),
            reserve: Cell::default(),
            is_expedited: Cell::default(),
            expedited: Notify::new(),
        }
    }

    /// Whether appends were rejected and space has not recovered since.
    fn is_short(&self) -> bool {
        self.append_blocked_on.borrow().is_some()
    }

    /// Whether the disk is full or nearly so.
    pub(crate) fn is_scarce(&self) -> bool {
        let is_little = |free: FreeSpace| free.bytes < SCARCE_BYTES || free.files < SCARCE_FILES;
        self.is_short() || self.storage.free_space().is_ok_and(is_little)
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

    #[inline]
    pub(crate) fn is_checkpoint_blocked(&self) -> bool {
        self.checkpoint_blocked_on.borrow().is_some()
    }

    /// Appends rejected since startup because the disk was full.
    pub(crate) fn rejected(&self) -> u64 {
        self.rejected.get()
    }

    /// Whether there is space for a small file or a new segment.
    pub(crate) async fn has_free_space(&self) -> bool {
        self.storage.has_room(ENOUGH).await.unwrap_or(true)
    }

    /// Reserves the space that checkpoints need.
    ///
    /// # Errors
    /// An I/O error left the reserve in an unknown state. A full disk is not an error.
    pub(crate) async fn hold_reserve(&self) -> Result<(), LogFailure> {
        let bytes = self.reserve.get().map(|bytes| bytes.max(MIN_FILE_RESERVE));
        self.reserve.set(bytes);
        if is_planted(Canary::NoDiskReserve) {
            return Ok(());
        }
        let name = self.shard.to_string();
        let held = self.storage.hold_reserve(&name, bytes).await;
        held.map_err(failed_to_reserve)
    }

    /// Grows the reserve to cover a checkpoint of `logs` logs.
    pub(crate) fn reserve_for_logs(self: &Rc<Self>, logs: usize) {
        self.grow_reserve(RESERVE_PER_PARTITION.map(|bytes| logs as u64 * bytes));
    }

    /// Grows the reserve to 125% of the last checkpoint's size. Producer state may exceed the
    /// per-partition estimate.
    pub(crate) fn reserve_for_checkpoint(self: &Rc<Self>, bytes: u64) {
        self.grow_reserve([0, bytes + bytes / 4]);
    }

    fn grow_reserve(self: &Rc<Self>, needed: [u64; 2]) {
        let held = self.reserve.get();
        let grown = |index: usize| match needed[index] > held[index] {
            true => needed[index].next_multiple_of(RESERVE_STEP),
            false => held[index],
        };
        let grown = [grown(0), grown(1)];
        if grown == held {
            return;
        }
        self.reserve.set(grown);
        let disk_space = Rc::clone(self);
        self.tasks.spawn(async move {
            if let Err(failure) = disk_space.hold_reserve().await {
                disk_space.lifecycle.fail(failure);
            }
        });
    }

    /// Whether an append may allocate space, which requires a full reserve.
    pub(crate) async fn may_grow(&self) -> bool {
        let storage = &self.storage;
        // While the disk is full, `watch` retries the refill periodically.
        storage.has_reserve() || (!self.is_short() && storage.fill_reserve().await.unwrap_or(false))
    }

    /// Records that an append was rejected because `path` could not be allocated.
    pub(crate) fn on_append_rejected(self: &Rc<Self>, path: &Path) {
        self.rejected.set(self.rejected.get() + 1);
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
            select(
                pin!(sleep(POLL_INTERVAL)),
                pin!(self.lifecycle.wait_stopped()),
            )
            .await;
            if self.lifecycle.is_stopped() {
                return;
            }
            let rejected_before = rejected.replace(self.rejected.get());
            match self.has_enough().await {
                Ok(true) if rejected == rejected_before => {
                    self.append_blocked_on.take();
                    let shard = self.shard.get();
                    tracing::info!(
                        shard,
                        "there is space on the disk again: produces are accepted"
                    );
                    return;
                }
                Ok(_) => {}
                Err(failure) => return self.lifecycle.fail(failure),
            }
        }
    }

    async fn has_enough(&self) -> Result<bool, LogFailure> {
        let asked = async {
            let is_whole = self.storage.fill_reserve().await?;
            Ok(is_whole
                && self.checkpoint_blocked_on.borrow().is_none()
                && self.storage.has_room(ENOUGH).await?)
        };
        asked.await.map_err(failed_to_reserve)
    }

    /// A checkpoint found the disk full.
    pub(crate) fn on_checkpoint_disk_full(&self, path: PathBuf) {
        let before = self.checkpoint_blocked_on.replace(Some(path.clone()));
        if before.is_none() {
            tracing::error!(
                path = %path.display(),
                "no space left for a checkpoint: appends are rejected until there is"
            );
        }
    }

    pub(crate) fn on_checkpoint_written(&self) {
        if self.checkpoint_blocked_on.take().is_some() {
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
