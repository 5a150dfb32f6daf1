//! The aborted transactions whose markers lie in one segment, in the order of the markers.
//!
//! ```text
//! |<------------ filed ------------>|
//! |<--- forgotten --->|<------------ held ------------>|
//! ```
//!
//! New entries are held in memory until a checkpoint has appended them to the file. What is filed may be
//! forgotten, and is loaded again when a reader needs it.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{Permit, Semaphore};

use super::{Aborted, EXTENSION, Summary};

/// The list of one segment.
pub(crate) struct AbortedList {
    path: PathBuf,
    /// The first entries, which only the file holds.
    forgotten: Cell<Summary>,
    /// Those behind them.
    held: RefCell<Vec<Aborted>>,
    /// The first entries, which the file holds.
    filed: Cell<Summary>,
    /// The file holds something else than those.
    is_misfiled: Cell<bool>,
    /// It left its log: the name of its file may be another's now.
    retired: Cell<bool>,
    loading: Semaphore,
    /// When it was last used, on the clock of `LoadedIndexes`.
    pub(crate) used: Cell<u64>,
}

/// What the file of a list lacks.
pub(crate) struct Unfiled {
    pub(crate) list: Rc<AbortedList>,
    /// Where in the file the bytes belong. It ends behind them.
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    /// What the file holds then.
    pub(crate) summary: Summary,
}

impl AbortedList {
    /// Of the segment with this path. Its file is said to hold `filed`.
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

    /// Entries, wherever they are.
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

    /// It may name a transaction with something from `from` up to `until`.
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

    /// The entries that only the file holds, if a marker of theirs lies at `from` or behind it.
    pub(crate) fn forgotten_from(&self, from: Offset) -> Option<Summary> {
        let forgotten = self.forgotten.get();
        (forgotten.entries > 0 && forgotten.last_offset >= from).then_some(forgotten)
    }

    /// Adds those of the held entries that have something from `from` up to `until`.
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

    /// Nothing is forgotten, and nobody else loads it, as long as this is held.
    pub(crate) async fn begin_loading(&self) -> Permit {
        self.loading.acquire(1).await
    }

    /// Takes the forgotten entries back, as the file holds them.
    pub(crate) fn loaded(&self, mut entries: Vec<Aborted>) {
        entries.append(&mut self.held.borrow_mut());
        self.held.replace(entries);
        self.forgotten.take();
    }

    /// Takes the forgotten entries back, as the batches tell them: the file is wrong.
    pub(crate) fn rebuilt(&self, entries: Vec<Aborted>) {
        self.loaded(entries);
        self.filed.take();
        self.is_misfiled.set(true);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.held.borrow().capacity() * size_of::<Aborted>()
    }

    /// Gives back the memory of what the file holds.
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

    /// Looks at the entries that the file lacks, as far as their markers lie below `end`. Returns what it
    /// would hold with them.
    fn each_unfiled(&self, end: Offset, mut look: impl FnMut(&Aborted)) -> Summary {
        let (mut summary, held) = (self.filed.get(), self.held.borrow());
        let unfiled = held[self.held_and_filed()..].iter();
        for aborted in unfiled.take_while(|it| it.last_offset < end) {
            summary.push(aborted);
            look(aborted);
        }
        summary
    }

    /// Of the entries whose markers lie below `end`. The file holds no others.
    pub(super) fn summary_before(&self, end: Offset) -> Summary {
        self.each_unfiled(end, |_| {})
    }

    /// What the file lacks of the entries whose markers lie below `end`.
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

    /// The file holds this now, durably.
    pub(crate) fn is_filed(&self, summary: Summary) {
        self.filed.set(summary);
        self.is_misfiled.set(false);
    }
}
