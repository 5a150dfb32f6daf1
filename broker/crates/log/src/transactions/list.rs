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

/// The transaction index of one segment.
pub(crate) struct AbortedList {
    path: PathBuf,
    /// The first entries, which only the file holds.
    forgotten: Cell<Summary>,
    /// The remaining entries, in memory.
    held: RefCell<Vec<Aborted>>,
    /// The first entries, which the file holds.
    filed: Cell<Summary>,
    /// The file does not match `persisted` and must be rewritten.
    is_misfiled: Cell<bool>,
    /// The index was removed from its log, and its path may have been reused.
    retired: Cell<bool>,
    loading: Semaphore,
    /// When it was last used, on the clock of `LoadedIndexes`.
    pub(crate) used: Cell<u64>,
}

/// Entries to append to an index file.
pub(crate) struct Unfiled {
    pub(crate) list: Rc<AbortedList>,
    /// The file position of `bytes`. The file is truncated after them.
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    /// The file's summary after the write.
    pub(crate) summary: Summary,
}

impl AbortedList {
    /// The index of the segment at this path, whose file is expected to match `persisted`.
    pub(crate) fn new(segment: &Path, filed: Summary) -> Rc<AbortedList> {
        Rc::new(AbortedList {
            path: segment.with_extension(EXTENSION),
            forgotten: Cell::new(filed),
            held: RefCell::default(),
            filed: Cell::new(filed),
            is_misfiled: Cell::new(false),
            retired: Cell::new(false),
            loading: Semaphore::new(1),
            used: Cell::new(0),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The number of entries, including evicted ones.
    pub(crate) fn len(&self) -> u64 {
        u64::from(self.forgotten.get().entries) + self.held.borrow().len() as u64
    }

    pub(super) fn push(&self, aborted: Aborted) {
        self.held.borrow_mut().push(aborted);
    }

    pub(super) fn retire(&self) {
        self.retired.set(true);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.get()
    }

    /// Whether any entry may overlap `from..until`.
    pub(super) fn may_overlap(&self, from: Offset, until: Offset) -> bool {
        let (forgotten, held) = (self.forgotten.get(), self.held.borrow());
        let since = match (forgotten.entries, held.first()) {
            (0, None) => return false,
            (0, Some(first)) => first.first_offset.min(first.last_stable_offset),
            _ => forgotten.since,
        };
        let last = held
            .last()
            .map_or(forgotten.last_offset, |it| it.last_offset);
        since < until && last >= from
    }

    /// The summary of the evicted entries, if any has its marker at or after `from`.
    pub(crate) fn forgotten_from(&self, from: Offset) -> Option<Summary> {
        let forgotten = self.forgotten.get();
        (forgotten.entries > 0 && forgotten.last_offset >= from).then_some(forgotten)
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
        self.forgotten.take();
    }

    /// Restores the evicted entries from a scan of the batches, and marks the file as invalid.
    pub(crate) fn rebuilt(&self, entries: Vec<Aborted>) {
        self.loaded(entries);
        self.filed.take();
        self.is_misfiled.set(true);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.held.borrow().capacity() * size_of::<Aborted>()
    }

    /// Evicts the persisted entries.
    pub(crate) fn forget(&self) {
        if self.loading.available() > 0 {
            let unfiled = self.held.borrow()[self.held_and_filed()..].to_vec();
            self.held.replace(unfiled);
            self.forgotten.set(self.filed.get());
        }
    }

    fn held_and_filed(&self) -> usize {
        (self.filed.get().entries - self.forgotten.get().entries) as usize
    }

    /// Calls `look` for each unpersisted entry with a marker below `end`. Returns the summary
    /// including them.
    fn each_unfiled(&self, end: Offset, mut look: impl FnMut(&Aborted)) -> Summary {
        let (mut summary, held) = (self.filed.get(), self.held.borrow());
        let unfiled = held[self.held_and_filed()..].iter();
        for aborted in unfiled.take_while(|it| it.last_offset < end) {
            summary.push(aborted);
            look(aborted);
        }
        summary
    }

    /// The summary of the entries with markers below `end`. The file holds no later ones.
    pub(super) fn summary_before(&self, end: Offset) -> Summary {
        self.each_unfiled(end, |_| {})
    }

    /// The write that persists the entries with markers below `end`, if one is needed.
    pub(crate) fn unfiled(self: &Rc<Self>, end: Offset) -> Option<Unfiled> {
        let mut bytes = Vec::new();
        let summary = self.each_unfiled(end, |aborted| bytes.extend(aborted.encode()));
        (!bytes.is_empty() || self.is_misfiled.get()).then(|| Unfiled {
            list: Rc::clone(self),
            position: self.filed.get().bytes(),
            bytes,
            summary,
        })
    }

    /// Records that the file durably matches `summary`.
    pub(crate) fn is_filed(&self, summary: Summary) {
        self.filed.set(summary);
        self.is_misfiled.set(false);
    }
}
