//! Whether a log gets disk space for an append, and at which priority.

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelog_config::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::record::split_batches;
use corelog_runtime::{BLOCK, MIN_RESERVE_BYTES, SpacePriority};
use futures_util::future::LocalBoxFuture;

use super::PartitionLog;
use crate::canary::{Canary, is_planted};
use crate::segments::Segment;
use crate::{AppendError, LogFailure};

/// A smaller segment would cost more in index files than its compaction frees.
const MIN_ROLLED_BYTES: u64 = 8 * BLOCK as u64;
/// A new segment begins with the size of the previous one divided by this.
const FIRST_STEP_DIVISOR: u64 = 4;

/// The priority of the partition with this directory.
pub(crate) fn space_priority_of(dir: &Path) -> SpacePriority {
    let name = dir.file_name().and_then(|it| it.to_str());
    match name.and_then(|it| it.rsplit_once('-')) {
        Some((OFFSETS_TOPIC | TRANSACTIONS_TOPIC, _)) => SpacePriority::Coordinators,
        _ => SpacePriority::Records,
    }
}

impl PartitionLog {
    /// Sets whether a reassignment is still copying this replica. Such a copy is the first to get
    /// no more disk space.
    #[doc(hidden)]
    pub fn set_being_added(&self, is_being_added: bool) {
        self.is_being_added.set(is_being_added);
    }

    /// Whether users' records are, or would be, rejected for a full disk.
    #[doc(hidden)]
    pub async fn is_disk_full(&self) -> bool {
        self.resources.disk_space.is_full().await
    }

    /// On a full disk, closes the active segment of a compacted log once that is half of the log,
    /// so that compaction can free its space.
    #[doc(hidden)]
    pub fn roll_for_compaction(&self) {
        let active_bytes = self.active_segment().size();
        if self.resources.disk_space.blocked_path().is_some()
            && self.state().config().compaction.is_some()
            && active_bytes >= MIN_ROLLED_BYTES
            && active_bytes > self.size_bytes() / 2
        {
            self.roll_idle();
        }
    }

    pub(super) fn space_priority(&self, batches: &[u8]) -> SpacePriority {
        if self.is_being_added.get() {
            // A coordinator's log is small, and its new replica is needed.
            return match space_priority_of(self.dir()) {
                SpacePriority::Records => SpacePriority::Copy,
                _ => SpacePriority::Records,
            };
        }
        match split_batches(batches).all(|it| it.is_ok_and(|it| it.attributes().is_control())) {
            true => SpacePriority::Coordinators,
            false => space_priority_of(self.dir()),
        }
    }

    /// Rejects an append after a failure, and while a full disk keeps the journal from taking it.
    #[inline]
    pub(super) fn check_writable(&self, batches: &[u8]) -> Result<(), AppendError> {
        match self.is_writable() {
            true => Ok(()),
            false => self.check_restrictions(batches),
        }
    }

    #[inline]
    pub(super) fn is_writable(&self) -> bool {
        let resources = &self.resources;
        !resources.lifecycle.is_stopped() && !resources.disk_space.restricts_appends()
    }

    #[cold]
    fn check_restrictions(&self, batches: &[u8]) -> Result<(), AppendError> {
        self.resources.check_running()?;
        let priority = self.space_priority(batches);
        match self.resources.disk_space.blocks_append(priority) {
            Some(path) => Err(self.reject_for_space(&path, batches.len(), priority)),
            None => Ok(()),
        }
    }

    /// Allocates disk space for `bytes` more in `segment`.
    pub(super) async fn preallocate(
        &self,
        segment: &Rc<Segment>,
        bytes: usize,
        priority: impl FnOnce() -> Result<SpacePriority, AppendError>,
    ) -> Result<(), AppendError> {
        match segment.has_preallocated(segment.size() + bytes as u64) {
            true => Ok(()),
            false => self.allocate(segment, bytes, priority()?).await,
        }
    }

    fn allocate<'a>(
        &'a self,
        segment: &'a Rc<Segment>,
        bytes: usize,
        priority: SpacePriority,
    ) -> LocalBoxFuture<'a, Result<(), AppendError>> {
        Box::pin(async move {
            let (storage, disk_space) = (&self.resources.storage, &self.resources.disk_space);
            let _in_use = match is_planted(Canary::DeletedLogLeavesSegment) {
                true => None,
                false => Some(self.use_directory().ok_or(AppendError::Deleted)?),
            };
            let end = segment.size() + bytes as u64;
            // A new segment will probably grow as its predecessor did.
            let expected = self.active_segment().size() / FIRST_STEP_DIVISOR;
            let limit = self.state().roll_bytes();
            let _pending = self.resources.progress.track_pending_append();
            self.grow_reserve(end).await;
            let allocated = segment.preallocate(storage, priority, end, expected, limit);
            let Err(error) = allocated.await else {
                if !storage.has_reserve() {
                    disk_space.on_full(segment.path());
                }
                return Ok(());
            };
            if error.kind() == io::ErrorKind::StorageFull {
                return Err(self.reject_for_space(segment.path(), bytes, priority));
            }
            if self.state().is_deleted() {
                return Err(AppendError::Deleted);
            }
            let failure = LogFailure::new("allocation", segment.path(), &error);
            self.resources.fail(failure.clone());
            Err(failure.into())
        })
    }

    /// Fills the reserve for a segment that grows to `end`.
    async fn grow_reserve(&self, end: u64) {
        let disk_space = &self.resources.disk_space;
        if end > MIN_RESERVE_BYTES && self.state().config().compaction.is_some() {
            // The disk may be full before the next checkpoint, and the reserve cannot grow then.
            disk_space.update_needs(|it| it.compaction_bytes = it.compaction_bytes.max(end));
        }
        disk_space.refill_reserve().await;
    }

    /// Allocates the next step of `segment` in the background, so that no append waits for it.
    #[cold]
    pub(super) fn allocate_ahead(&self, segment: &Rc<Segment>) {
        let Some(log) = self.this.upgrade() else {
            return;
        };
        let (segment, end) = (Rc::clone(segment), segment.allocated_bytes() + 1);
        self.resources.tasks.spawn(async move {
            // Whoever shortens or removes the file takes this lock first.
            let _writing = log.writing.acquire(1).await;
            let (resources, limit) = (&log.resources, log.state().roll_bytes());
            // A truncation counts as appending, and an append allocates for itself.
            if log.is_going_away()
                || log.state().is_appending()
                || log.is_being_added.get()
                || segment.is_sealed()
                || segment.is_retired()
                || segment.allocated_bytes() + 1 != end
                || end > limit
                || resources.disk_space.is_scarce()
            {
                return;
            }
            log.grow_reserve(end).await;
            let allocated =
                segment.preallocate(&resources.storage, SpacePriority::Records, end, 0, limit);
            // The append that needs the space reports a full disk.
            if let Err(error) = allocated.await
                && error.kind() != io::ErrorKind::StorageFull
                && !segment.is_retired()
            {
                resources.fail(LogFailure::new("allocation", segment.path(), &error));
            }
        });
    }

    fn reject_for_space(&self, path: &Path, bytes: usize, priority: SpacePriority) -> AppendError {
        let disk_space = &self.resources.disk_space;
        match priority {
            // The disk may still take records, so the broker does not report it as full.
            SpacePriority::Copy => disk_space.expedite_deletions(),
            _ => disk_space.on_append_rejected(path),
        }
        AppendError::DiskFull {
            path: path.to_owned(),
            bytes: bytes as u64,
        }
    }
}
