//! Page cache copies of the newest groups, so that `written` durability does not wait for the disk.
//!
//! A small group is copied before its direct write and counts as written from then on. The copies
//! are in an ordinary journal file, so recovery finds the group in either place. Copies are
//! appended until no journal write is in flight; then they are all redundant, and the file is
//! reused from its start.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, CachedFile, Instant, Storage, now};

use crate::ShardFile;

/// Larger groups gain less and take longer to copy.
const LARGEST_GROUP: usize = 16 << 10;
const FILE_BYTES: usize = 256 << 10;
/// A copy that takes this long is slow. Some file systems block it behind their own writes, which
/// stalls the shard.
const SLOW: Duration = Duration::from_millis(1);
/// After a slow copy, copying is suspended for this multiple of its duration.
const BACKOFF_FACTOR: u32 = 100;

pub(super) struct PageCacheCopies {
    /// `None` if the file could not be created, for example on a full disk.
    file: Option<CachedFile>,
    end: Cell<usize>,
    backoff_until: Cell<Option<Instant>>,
    has_failed: Cell<bool>,
}

impl PageCacheCopies {
    pub(super) async fn open(storage: &Storage, shard: ShardId) -> PageCacheCopies {
        let path = ShardFile::EARLY_COPIES.path(shard);
        let opened = async {
            let file = storage.open_cached(&path, FILE_BYTES).await?;
            storage.sync_dir(path.parent().unwrap_or(&path)).await?;
            Ok(file)
        };
        let opened = opened.await.inspect_err(|error| report(shard, error));
        PageCacheCopies {
            file: opened.ok(),
            end: Cell::new(0),
            backoff_until: Cell::new(None),
            has_failed: Cell::new(false),
        }
    }

    /// Whether a group of this size can be copied now.
    pub(super) fn has_capacity_for(&self, bytes: usize) -> bool {
        bytes <= LARGEST_GROUP
            && self.end.get() + bytes <= FILE_BYTES
            && self.file.is_some()
            && !self.has_failed.get()
            && self.backoff_until.get().is_none_or(|until| until <= now())
    }

    pub(super) fn is_half_free(&self) -> bool {
        self.end.get() <= FILE_BYTES / 2
    }

    /// Reuses the file from its start. No journal write may be in flight.
    pub(super) fn reset(&self) {
        self.end.set(0);
    }

    /// Copies an encoded group if possible. Returns whether it did.
    pub(super) fn try_write(&self, group: &[u8], shard: ShardId) -> bool {
        let Some(file) = self
            .file
            .as_ref()
            .filter(|_| self.has_capacity_for(group.len()))
        else {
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
        self.backoff_until
            .set((took >= SLOW).then(|| ended + took * BACKOFF_FACTOR));
        true
    }
}

fn report(shard: ShardId, error: &io::Error) {
    tracing::warn!(
        shard = shard.get(),
        "records of topics at `written` are acknowledged later, after the disk's write: {error}"
    );
}
