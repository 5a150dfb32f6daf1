//! The files that groups were written to, and how they become durable with the fewest flushes.
//!
//! A disk does one flush at a time. So where a segment's flush saves the journal as well, the journal gets none
//! of its own.

use std::rc::Rc;

use corelog_runtime::{Device, Storage};
use futures_util::future::{join, join_all};

use super::files::OpenJournal;
use crate::LogFailure;
use crate::canary::{Canary, is_planted};
use crate::segments::Segment;

/// Each file is here once.
#[derive(Default)]
pub(super) struct Unflushed {
    journals: Vec<Rc<OpenJournal>>,
    /// Those that got chunks without the journal.
    segments: Vec<Rc<Segment>>,
}

impl Unflushed {
    pub(super) fn new<'a>(
        journal: &Rc<OpenJournal>,
        segments: impl Iterator<Item = &'a Rc<Segment>>,
    ) -> Self {
        let mut files = Self::default();
        add_new(&mut files.journals, [journal]);
        add_new(&mut files.segments, segments);
        files
    }

    pub(super) fn add(&mut self, other: &Self) {
        add_new(&mut self.journals, &other.journals);
        add_new(&mut self.segments, &other.segments);
    }

    /// Makes the writes durable that have ended.
    pub(super) async fn sync(&self, storage: &Storage) -> Result<(), LogFailure> {
        let on_their_own = self.sync_journals(|device| device.is_none());
        let (synced, flushed) = join(on_their_own, self.sync_segments(storage)).await;
        let flushed = synced.and(flushed)?;
        let cheats = is_planted(Canary::JournalRidesAlong) || is_planted(Canary::FlushedTooEarly);
        if cheats && !flushed.is_empty() {
            return Ok(());
        }
        // A segment flushes nothing if an earlier sync covered it, which may have begun before the journal's
        // write ended.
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

    /// Syncs the journals that are chosen by the device whose flush would save them.
    async fn sync_journals(
        &self,
        chooses: impl Fn(Option<Device>) -> bool,
    ) -> Result<(), LogFailure> {
        let chosen = self.journals.iter().filter(|it| chooses(it.is_saved_by));
        let syncs = chosen.map(|journal| async move {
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
