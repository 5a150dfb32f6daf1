//! Makes the files that group commits wrote durable with as few device flushes as possible.
//!
//! A disk performs one cache flush at a time, so the journal's fsync is skipped when a segment's
//! fsync also covers it.
//!
//! The journal still needs its own fsync if the segment had nothing to fsync or lies on another
//! device, if the journal's file has blocks that were never written, on ext4 with `data=journal` or
//! `fast_commit`, and on all other file systems. On XFS, `cp` may share the journal's blocks with a
//! copy at any time, and the next write is then not in place.

use std::path::Path;
use std::rc::Rc;

use corelog_runtime::{Device, Storage};
use futures_util::future::{join, join_all};

use super::files::{JournalSlot, OpenJournal};
use crate::LogFailure;
use crate::canary::{Canary, is_planted};
use crate::paths::DATA_FOLDER;
use crate::segments::Segment;

const MIN_SYNCED_TOGETHER: usize = 3;

/// A set of files that need an fsync.
#[derive(Default)]
pub(super) struct UnsyncedFiles {
    /// Each with the device whose cache flush makes all of these writes durable.
    journals: Vec<(Rc<OpenJournal>, Option<Device>)>,
    /// Segments that received bypassing chunks.
    segments: Vec<Rc<Segment>>,
}

impl UnsyncedFiles {
    pub(super) fn new<'a>(
        slot: &JournalSlot,
        segments: impl Iterator<Item = &'a Rc<Segment>>,
    ) -> Self {
        let mut files = Self::default();
        files
            .journals
            .push((Rc::clone(&slot.journal), slot.flush_device));
        add_new(&mut files.segments, segments);
        files
    }

    /// The segments that need an fsync.
    pub(super) fn segments(&self) -> &[Rc<Segment>] {
        &self.segments
    }

    /// The journal files that need an fsync, beyond the first.
    pub(super) fn further_journals(&self) -> usize {
        self.journals.len().saturating_sub(1)
    }

    /// Leaves out a segment that was fsynced after the writes.
    pub(super) fn remove(&mut self, segment: &Rc<Segment>) {
        self.segments.retain(|it| !Rc::ptr_eq(it, segment));
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (journal, device) in &other.journals {
            match self
                .journals
                .iter_mut()
                .find(|it| Rc::ptr_eq(&it.0, journal))
            {
                Some((_, known)) => *known = known.and(*device),
                None => self.journals.push((Rc::clone(journal), *device)),
            }
        }
        add_new(&mut self.segments, &other.segments);
    }

    /// Makes all completed writes durable. A gathered group has many small extents, whose segments
    /// are synced together, and with the journal.
    pub(super) async fn sync(
        &self,
        storage: &Storage,
        is_gathered: bool,
    ) -> Result<(), LogFailure> {
        if is_gathered {
            let journals: Vec<_> = self.journals.iter().map(|it| it.0.path.as_path()).collect();
            let together =
                Segment::sync_together(&self.segments, &journals, MIN_SYNCED_TOGETHER, storage);
            let failed = |error| LogFailure::new("sync", Path::new(DATA_FOLDER), &error);
            if together.await.map_err(failed)? {
                return Ok(());
            }
        }
        let on_their_own = self.sync_journals(|device| device.is_none());
        let (synced, flushed) = join(on_their_own, self.sync_segments(storage)).await;
        let flushed = synced.and(flushed)?;
        let skips_fsync =
            is_planted(Canary::JournalFsyncSkipped) || is_planted(Canary::FlushedTooEarly);
        if skips_fsync && !flushed.is_empty() {
            return Ok(());
        }
        // A segment skips its fsync if an earlier one covered it, and that one may have started
        // before the journal write completed.
        self.sync_journals(|device| device.is_some() && !flushed.contains(&device))
            .await
    }

    async fn sync_segments(&self, storage: &Storage) -> Result<Vec<Option<Device>>, LogFailure> {
        let syncs = self.segments.iter().map(|segment| async move {
            let synced = segment.sync(storage).await;
            synced.map_err(|error| LogFailure::new("sync", segment.path(), &error))
        });
        join_all(syncs).await.into_iter().collect()
    }

    /// Fsyncs the journal files whose `is_saved_by` device matches `chooses`.
    async fn sync_journals(
        &self,
        chooses: impl Fn(Option<Device>) -> bool,
    ) -> Result<(), LogFailure> {
        let chosen = self.journals.iter().filter(|(_, device)| chooses(*device));
        let syncs = chosen.map(|(journal, _)| async move {
            let synced = journal.file.sync_data().await;
            synced.map_err(|error| LogFailure::new("sync", &journal.path, &error))
        });
        join_all(syncs).await.into_iter().collect()
    }
}

fn add_new<'a, T: 'a>(known: &mut Vec<Rc<T>>, more: impl IntoIterator<Item = &'a Rc<T>>) {
    for one in more {
        if !known.iter().any(|known| Rc::ptr_eq(known, one)) {
            known.push(Rc::clone(one));
        }
    }
}
