//! Copies of the newest groups in the page cache, so that nobody who wants records to survive the death of
//! the process waits for the disk.
//!
//! A small group is copied before it is written, and counts as written from then on. A start finds it in
//! either place: the copies stand in a journal file like the others. Its first place is taken anew when no
//! group is on its way to the journal, so what it held is there; until then copies follow each other.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, CachedFile, Instant, Storage, now};

use crate::ShardFile;

/// Larger groups have less to win, and copying them takes longer.
const LARGEST_GROUP: usize = 16 << 10;
const FILE_BYTES: usize = 256 << 10;
/// Some file systems let a copy wait for what they write themselves, and nothing else runs meanwhile.
const SLOW: Duration = Duration::from_millis(1);
/// A slow one is followed by a rest of so many times its length.
const REST: u32 = 100;

pub(super) struct EarlyCopies {
    /// `None` where there is no room for it.
    file: Option<CachedFile>,
    end: Cell<usize>,
    rests_until: Cell<Option<Instant>>,
    has_failed: Cell<bool>,
}

impl EarlyCopies {
    pub(super) async fn open(storage: &Storage, shard: ShardId) -> EarlyCopies {
        let path = ShardFile::EARLY_COPIES.path(shard);
        let opened = async {
            let file = storage.open_cached(&path, FILE_BYTES).await?;
            storage.sync_dir(path.parent().unwrap_or(&path)).await?;
            Ok(file)
        };
        let opened = opened.await.inspect_err(|error| report(shard, error));
        EarlyCopies {
            file: opened.ok(),
            end: Cell::new(0),
            rests_until: Cell::new(None),
            has_failed: Cell::new(false),
        }
    }

    /// A group of so many bytes may be copied now.
    pub(super) fn have_room(&self, bytes: usize) -> bool {
        bytes <= LARGEST_GROUP
            && self.end.get() + bytes <= FILE_BYTES
            && self.file.is_some()
            && !self.has_failed.get()
            && self.rests_until.get().is_none_or(|until| until <= now())
    }

    /// No group is on its way to the journal.
    pub(super) fn begin_anew(&self) {
        self.end.set(0);
    }

    /// Copies an encoded group, if there is room for it.
    pub(super) fn take(&self, group: &[u8], shard: ShardId) -> bool {
        let Some(file) = self.file.as_ref().filter(|_| self.have_room(group.len())) else {
            return false;
        };
        let (began, at) = (now(), self.end.get());
        if let Err(error) = file.write_at(group, at as u64) {
            self.has_failed.set(true);
            report(shard, &error);
            return false;
        }
        self.end.set(at + group.len().next_multiple_of(BLOCK));
        let ended = now();
        let took = ended - began;
        self.rests_until
            .set((took >= SLOW).then(|| ended + took * REST));
        true
    }
}

fn report(shard: ShardId, error: &io::Error) {
    tracing::warn!(
        shard = shard.get(),
        "records of topics at `written` are acknowledged later, after the disk's write: {error}"
    );
}
