//! Moves a segment's index between memory and its files, and rebuilds it if they are wrong.

use std::io;
use std::path::PathBuf;

use corelog_protocol::Offset;
use corelog_protocol::record::{BatchHeader, EndMarker};
use corelog_runtime::{Permit, Storage};
use futures_util::future::LocalBoxFuture;

use super::Segment;
use crate::segments::{ScanStart, SegmentIndex, Source, walk, walk_with};

/// An index file is rejected, and rebuilt, beyond this size.
const MAX_INDEX_FILE_BYTES: u64 = 64 << 20;
/// Rebuilding the index of a segment up to this size is not logged.
const LONGEST_WITHOUT_INDEX: u64 = 64 << 10;

impl Segment {
    /// Whether the index can be reloaded from disk.
    pub(crate) fn may_evict_index(&self) -> bool {
        self.is_sealed() && !self.is_partly_in_memory.get()
    }

    /// The paths and contents of the index files.
    pub(crate) fn index_files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        self.files_of(&self.index.borrow())
    }

    pub(crate) fn files_of(&self, index: &SegmentIndex) -> Vec<(PathBuf, Vec<u8>)> {
        [
            ("index", index.encode_offsets()),
            ("timeindex", index.encode_times()),
        ]
        .map(|(extension, bytes)| (self.path.with_extension(extension), bytes))
        .into()
    }

    /// Writes the index files.
    pub(crate) fn write_indexes<'a>(
        &'a self,
        storage: &'a Storage,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            for (path, bytes) in self.index_files() {
                storage.replace_if_room(&path, &bytes).await?;
            }
            Ok(())
        })
    }

    /// Installs an index that covers the whole segment.
    pub(crate) fn set_index(&self, index: SegmentIndex) {
        *self.index.borrow_mut() = index;
        self.index_revision.set(self.index_revision.get() + 1);
        self.index_loaded.set(true);
        self.largest_timestamp_known.set(true);
    }

    /// Frees the index of a fully written segment. The next lookup reloads it.
    pub(crate) fn evict_index(&self) {
        self.index.borrow_mut().forget_entries();
        self.index_revision.set(self.index_revision.get() + 1);
        self.found_size.set(self.size.get());
        self.index_loaded.set(self.size.get() == 0);
    }

    /// Moves an active segment's index entries below a batch boundary to the index files. The
    /// segment's file must hold all bytes below `position`. Appends may go on meanwhile.
    pub(crate) async fn evict_index_below(
        &self,
        storage: &Storage,
        position: u64,
        next_offset: Offset,
    ) -> io::Result<()> {
        let revision = self.index_revision.get();
        let is_current = || self.has_whole_index() && self.index_revision.get() == revision;
        self.load_index(storage).await;
        if !is_current() {
            return Ok(());
        }
        let files = self.files_of(&self.index.borrow().clone().split_below(next_offset));
        storage.write_caches(files).await?;
        if is_current() && !self.is_sealed() {
            self.index.borrow_mut().split_below(next_offset);
            self.index_revision.set(revision + 1);
            self.found_size.set(position);
            self.index_loaded.set(position == 0);
        }
        Ok(())
    }

    /// Loads the index files and extends them by scanning to the end of the segment, or rebuilds
    /// them if they are missing or invalid. If the segment is unreadable, the index stays
    /// incomplete, which only slows lookups.
    pub(crate) async fn load_index(&self, storage: &Storage) {
        if !self.index_loaded.get() {
            self.load_missing_index(storage).await;
        }
    }

    fn load_missing_index<'a>(&'a self, storage: &'a Storage) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            // Concurrent callers wait here and then find the index loaded.
            let _permit = self.loading.acquire(1).await;
            if self.index_loaded.get() {
                return;
            }
            let revision = self.index_revision.get();
            let read = self.rebuild_index(storage).await;
            // If the segment was retired, the files may belong to its replacement.
            if self.retired.get() || revision != self.index_revision.get() {
                return;
            }
            match read {
                Ok(older) => {
                    self.index.borrow_mut().prepend(&older);
                    self.largest_timestamp_known.set(true);
                }
                Err(error) => {
                    tracing::warn!(path = %self.path.display(), "index not loaded: {error}");
                }
            }
            self.index_loaded.set(true);
        })
    }

    /// Blocks index loading while the file's contents are stale.
    pub(crate) async fn block_index_load(&self) -> Permit {
        self.loading.acquire(1).await
    }

    /// Whether the index is being loaded, or loading is blocked.
    pub(crate) fn is_index_load_blocked(&self) -> bool {
        self.loading.available() == 0
    }

    pub(crate) fn has_whole_index(&self) -> bool {
        self.index_loaded.get()
    }

    /// The largest timestamp of its records, if that is known without reading the index.
    pub(crate) fn known_largest_timestamp(&self) -> Option<Option<i64>> {
        let known = self.largest_timestamp_known.get();
        known.then(|| self.index.borrow().largest_timestamp())
    }

    async fn rebuild_index(&self, storage: &Storage) -> io::Result<SegmentIndex> {
        let read = |extension| {
            let path = self.path.with_extension(extension);
            async move { storage.read_file(&path, MAX_INDEX_FILE_BYTES).await }
        };
        let interval = self.index.borrow().interval_bytes();
        let end = self.found_size.get();
        let known = if end <= interval {
            None // it has no entry, and its files may not be there
        } else {
            match (read("index").await, read("timeindex").await) {
                (Ok(offsets), Ok(times)) => {
                    SegmentIndex::decode(self.base_offset, interval, end, &offsets, &times)
                }
                _ => None,
            }
        };
        let file = self.file(storage).await?;
        let source = Source {
            file: Some(&file),
            rest: &[],
            rest_at: end,
            known: &[],
        };
        if let Some(mut known) = known {
            let (entry, position) = known.last_entry().unzip();
            let from = self.walk_from(position.unwrap_or(0));
            let largest = known.largest_timestamp();
            let mut has_largest = largest.is_none();
            let mut look = |header: &BatchHeader, _: Option<&EndMarker>| {
                has_largest |= largest == Some(header.max_timestamp.get());
            };
            let base = self.base_offset;
            let after = walk_with(&source, base, interval, from, end, &mut look).await?;
            // Retention relies on the last time index entry, so verify it against a batch.
            if let Some((from, to)) = known.around_largest_timestamp(end)
                && Some(from) < position
            {
                walk_with(&source, base, interval, self.walk_from(from), to, look).await?;
            }
            // The last entry is valid if it points to a batch with that last offset.
            if has_largest && (entry.is_none() || after.first_last_offset == entry) {
                known.append(&after.index);
                if self.is_sealed() {
                    known.close();
                }
                return Ok(known);
            }
        }
        if end > LONGEST_WITHOUT_INDEX {
            let path = self.path.display();
            tracing::info!(%path, "the index is missing or wrong: rebuilding it");
        }
        let walked = walk(&source, self.base_offset, interval, self.walk_from(0), end).await?;
        if let Some(problem) = walked.stopped {
            tracing::warn!(path = %self.path.display(), "the index ends early: {problem}");
        }
        let mut index = walked.index;
        if self.is_sealed() {
            index.close();
        }
        Ok(index)
    }

    fn walk_from(&self, position: u64) -> ScanStart {
        ScanStart {
            position,
            next_offset: self.base_offset,
            epoch: None,
            dense: false,
        }
    }
}
