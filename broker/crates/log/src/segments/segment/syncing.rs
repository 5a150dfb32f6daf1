//! Counts the changes to a segment's file, and fsyncs them.

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelog_runtime::{Device, Storage};

use super::Segment;

impl Segment {
    #[inline]
    pub(crate) fn mark_written(&self) {
        self.mark_changed();
    }

    #[inline]
    pub(super) fn mark_changed(&self) {
        self.changes.set(self.changes.get() + 1);
    }

    /// The number of changes to the file so far.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.get()
    }

    /// Whether an fsync has covered this many changes.
    pub(crate) fn has_synced(&self, changes: u64) -> bool {
        self.synced_changes.get() >= changes
    }

    fn mark_synced(&self, changes: u64) {
        let known = self.synced_changes.get();
        self.synced_changes.set(known.max(changes));
    }

    /// Fsyncs the file and its directory entry as needed. Returns the device if its whole cache was
    /// flushed by an fsync that started during this call.
    pub(crate) async fn sync(&self, storage: &Storage) -> io::Result<Option<Device>> {
        // Serialized, so that concurrent callers share one fsync.
        let _permit = self.syncing.acquire(1).await;
        let changes = self.changes.get();
        let mut flushed = None;
        if self.synced_changes.get() < changes {
            let file = self.file(storage).await?;
            file.sync_data().await?;
            self.mark_synced(changes);
            flushed = file.flushes();
        }
        if self.has_unsynced_name() {
            storage.sync_dir(self.dir()).await?;
            self.dir_unsynced.set(false);
        }
        Ok(flushed)
    }

    /// A segment created by an idle roll has no file until its first append.
    pub(crate) fn has_unsynced_name(&self) -> bool {
        self.dir_unsynced.get() && self.allocated.get() > 0
    }

    /// Syncs the segments and `other_files` in one operation, if at least `fewest` segments need it
    /// and that is supported and faster. Returns whether it did.
    pub(crate) async fn sync_together(
        segments: &[Rc<Segment>],
        other_files: &[&Path],
        fewest: usize,
        storage: &Storage,
    ) -> io::Result<bool> {
        let unsynced: Vec<(&Segment, u64)> = segments
            .iter()
            .map(|segment| (&**segment, segment.changes.get()))
            .filter(|(it, changes)| it.synced_changes.get() < *changes || it.has_unsynced_name())
            .collect();
        if unsynced.len() < fewest {
            return Ok(false);
        }
        let mut files: Vec<&Path> = unsynced.iter().map(|(it, _)| it.path()).collect();
        files.extend(other_files);
        let is_synced = storage.sync_together(&files).await?;
        if is_synced {
            for (segment, changes) in unsynced {
                segment.mark_synced(changes);
                segment.dir_unsynced.set(false);
            }
        }
        Ok(is_synced)
    }
}
