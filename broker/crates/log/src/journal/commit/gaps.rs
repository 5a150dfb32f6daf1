//! On a device that seeks, journal writes that no request waits for issue one operation at a time.
//! The device's queue then stays short for reads and for other shards' commits.

use corelog_runtime::now;
use futures_util::future::LocalBoxFuture;

use super::{GroupCommitter, index_of};
use crate::LogFailure;
use crate::journal::unflushed::UnsyncedFiles;

impl GroupCommitter {
    /// Whether the groups that are not fsynced may wait for gaps.
    #[inline]
    pub(super) fn may_wait(&self) -> bool {
        self.last_urgent.get() <= self.resources.commit_queue.flushed() && !self.is_behind()
    }

    /// The limit on the age keeps the waits from delaying an fsync that `journal.flush.ms` demands.
    #[cold]
    fn is_behind(&self) -> bool {
        let commit_queue = &self.resources.commit_queue;
        let oldest = self.groups.borrow().front().map(|it| it.began.elapsed());
        commit_queue.queued_logs() > 0
            || commit_queue.is_fsync_awaited()
            || oldest.is_some_and(|age| age >= commit_queue.max_deferral())
            || self.resources.are_write_outs_urgent()
    }

    /// The operation that follows reserves the device itself.
    async fn wait_for_gap(&self) {
        self.resources
            .disk
            .wait_for_gap(0, || !self.may_wait())
            .await;
    }

    /// Waits for a gap for one of a group's writes. The wait must not pass for a slow disk.
    pub(super) fn wait_to_write(&self, sequence: u64) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.wait_for_gap().await;
            let mut groups = self.groups.borrow_mut();
            let index =
                index_of(&groups, sequence).expect("a group is not fsynced during its write");
            groups[index].submitted = now();
        })
    }

    /// Fsyncs the segments of the groups up to `written` one by one, and waits for a gap for the
    /// journal. The groups' own fsync covers the segments that this leaves.
    pub(super) fn sync_segments_in_gaps(
        &self,
        written: u64,
    ) -> LocalBoxFuture<'_, Result<(), LogFailure>> {
        let mut files = UnsyncedFiles::default();
        for group in self
            .groups
            .borrow()
            .iter()
            .take_while(|it| it.sequence <= written)
        {
            files.add(&group.files);
        }
        Box::pin(async move {
            let resources = &self.resources;
            for segment in files.segments() {
                self.wait_for_gap().await;
                if !self.may_wait() {
                    break;
                }
                // A checkpoint may have fsynced it, so the scheduler cannot learn from its time.
                let (began, operations) = (now(), 1 + u32::from(segment.has_unsynced_name()));
                resources.disk.reserve_seeks(operations, began);
                resources.disk.count(operations.into(), 0);
                self.flush_began.set(Some(began));
                let synced = segment.sync(&resources.storage).await;
                self.flush_began.set(None);
                synced.map_err(|error| LogFailure::new("sync", segment.path(), &error))?;
                self.disk_times.fsyncs.add(began.elapsed());
                let mut groups = self.groups.borrow_mut();
                let covered = groups.iter_mut().take_while(|it| it.sequence <= written);
                covered.for_each(|group| group.files.remove(segment));
            }
            self.wait_for_gap().await;
            resources.check_running()
        })
    }
}
