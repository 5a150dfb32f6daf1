//! A segment's transaction index: the aborted transactions whose markers it contains, in marker
//! order.
//!
//! ```text
//! |<---------- persisted ---------->|
//! |<---- evicted ---->|<------------ held ------------>|
//! ```
//!
//! New entries are held in memory until a checkpoint appends them to the file. Persisted entries
//! may be evicted, and are reloaded on demand.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{Permit, Semaphore};

use super::{Aborted, EXTENSION, Summary};
use crate::resources::LruEntry;

/// The transaction index of one segment.
pub(crate) struct TransactionIndex {
    path: PathBuf,
    /// The first entries, which only the file holds.
    evicted: Cell<Summary>,
    /// The remaining entries, in memory.
    held: RefCell<Vec<Aborted>>,
    /// The first entries, which the file holds.
    persisted: Cell<Summary>,
    /// The file does not match `persisted` and must be rewritten.
    is_file_invalid: Cell<bool>,
    /// The index was removed from its log, and its path may have been reused.
    retired: Cell<bool>,
    loading: Semaphore,
    /// Its entry in the `IndexCache`.
    pub(crate) entry: Cell<Option<LruEntry>>,
}

/// Entries to append to an index file.
pub(crate) struct PendingIndexWrite {
    pub(crate) list: Rc<TransactionIndex>,
    /// The file position of `bytes`. The file is truncated after them.
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    /// The file's summary after the write.
    pub(crate) summary: Summary,
}

impl TransactionIndex {
    /// The index of the segment at this path, whose file is expected to match `persisted`.
    pub(crate) fn new(segment: &Path, persisted: Summary) -> Rc<TransactionIndex> {
        Rc::new(TransactionIndex {
            path: segment.with_extension(EXTENSION),
            evicted: Cell::new(persisted),
            held: RefCell::default(),
            persisted: Cell::new(persisted),
            is_file_invalid: Cell::new(false),
            retired: Cell::new(false),
            loading: Semaphore::new(1),
            entry: Cell::new(None),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The number of entries, including evicted ones.
    pub(crate) fn len(&self) -> u64 {
        u64::from(self.evicted.get().entries) + self.held.borrow().len() as u64
    }

    pub(super) fn push(&self, aborted: Aborted) {
        self.held.borrow_mut().push(aborted);
    }

    pub(super) fn forbid_reopening(&self) {
        self.retired.set(true);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.get()
    }

    /// Whether any entry may overlap `from..until`.
    pub(super) fn may_overlap(&self, from: Offset, until: Offset) -> bool {
        let (evicted, held) = (self.evicted.get(), self.held.borrow());
        let since = match (evicted.entries, held.first()) {
            (0, None) => return false,
            (0, Some(first)) => first.first_offset.min(first.last_stable_offset),
            _ => evicted.since,
        };
        let last = held.last().map_or(evicted.last_offset, |it| it.last_offset);
        since < until && last >= from
    }

    /// The summary of the evicted entries, if any has its marker at or after `from`.
    pub(crate) fn evicted_from(&self, from: Offset) -> Option<Summary> {
        let evicted = self.evicted.get();
        (evicted.entries > 0 && evicted.last_offset >= from).then_some(evicted)
    }

    /// Collects the in-memory entries that overlap `from..until`.
    pub(crate) fn collect(&self, from: Offset, until: Offset, into: &mut Vec<Aborted>) {
        let held = self.held.borrow();
        let first = held.partition_point(|it| it.last_offset < from);
        for aborted in &held[first..] {
            if aborted.first_offset < until {
                into.push(*aborted);
            }
            if aborted.last_stable_offset >= until {
                break;
            }
        }
    }

    /// Blocks eviction and other loads while the permit is held.
    pub(crate) async fn begin_loading(&self) -> Permit {
        self.loading.acquire(1).await
    }

    /// Restores the evicted entries from the file.
    pub(crate) fn loaded(&self, mut entries: Vec<Aborted>) {
        entries.append(&mut self.held.borrow_mut());
        self.held.replace(entries);
        self.evicted.take();
    }

    /// Restores the evicted entries from a scan of the batches, and marks the file as invalid.
    pub(crate) fn rebuilt(&self, entries: Vec<Aborted>) {
        self.loaded(entries);
        self.persisted.take();
        self.is_file_invalid.set(true);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.held.borrow().capacity() * size_of::<Aborted>()
    }

    /// Evicts the persisted entries.
    pub(crate) fn forget(&self) {
        if self.loading.available() > 0 {
            let unpersisted = self.held.borrow()[self.cached_and_persisted()..].to_vec();
            self.held.replace(unpersisted);
            self.evicted.set(self.persisted.get());
        }
    }

    fn cached_and_persisted(&self) -> usize {
        (self.persisted.get().entries - self.evicted.get().entries) as usize
    }

    /// Calls `look` for each unpersisted entry with a marker below `end`. Returns the summary
    /// including them.
    fn each_unpersisted(&self, end: Offset, mut look: impl FnMut(&Aborted)) -> Summary {
        let (mut summary, held) = (self.persisted.get(), self.held.borrow());
        let unpersisted = held[self.cached_and_persisted()..].iter();
        for aborted in unpersisted.take_while(|it| it.last_offset < end) {
            summary.push(aborted);
            look(aborted);
        }
        summary
    }

    /// The summary of the entries with markers below `end`. The file holds no later ones.
    pub(super) fn summary_before(&self, end: Offset) -> Summary {
        self.each_unpersisted(end, |_| {})
    }

    /// The write that persists the entries with markers below `end`, if one is needed.
    pub(crate) fn unpersisted(self: &Rc<Self>, end: Offset) -> Option<PendingIndexWrite> {
        let mut bytes = Vec::new();
        let summary = self.each_unpersisted(end, |aborted| bytes.extend(aborted.encode()));
        (!bytes.is_empty() || self.is_file_invalid.get()).then(|| PendingIndexWrite {
            list: Rc::clone(self),
            position: self.persisted.get().bytes(),
            bytes,
            summary,
        })
    }

    /// Records that the file durably matches `summary`.
    pub(crate) fn mark_persisted(&self, summary: Summary) {
        self.persisted.set(summary);
        self.is_file_invalid.set(false);
    }
}
