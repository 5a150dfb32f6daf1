//! The indexes of closed segments that are in memory: at most so many bytes of a shard.
//!
//! An index is read when a lookup needs it. At the bound, the one that was used the longest ago is
//! forgotten; the next lookup there reads it again from its files. The index of the segment that a log
//! appends to stays in memory until its partition rests (see `checkpoint`). Lists of aborted transactions
//! count for the same bound.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use corelog_runtime::Storage;

use super::segment::Segment;
use crate::transactions::AbortedList;

pub(crate) struct LoadedIndexes {
    storage: Storage,
    limit: usize,
    /// Counts uses, from 1.
    clock: Cell<u64>,
    /// By last use, with the bytes counted for it.
    by_use: RefCell<BTreeMap<u64, (Loaded, usize)>>,
    bytes: Cell<usize>,
}

impl LoadedIndexes {
    pub(super) fn new(storage: &Storage, limit: usize) -> LoadedIndexes {
        LoadedIndexes {
            storage: storage.clone(),
            limit,
            clock: Cell::new(0),
            by_use: RefCell::default(),
            bytes: Cell::new(0),
        }
    }

    /// Bytes of the indexes counted here.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Has a segment's index in memory, for a lookup.
    pub(crate) async fn load(&self, segment: &Rc<Segment>) {
        segment.load_index(&self.storage).await;
        self.note_use(segment);
    }

    /// The largest timestamp of a segment's records. Reads its index the first time.
    pub(crate) async fn largest_timestamp(&self, segment: &Rc<Segment>) -> Option<i64> {
        if let Some(known) = segment.known_largest_timestamp() {
            return known;
        }
        self.load(segment).await;
        segment.index.borrow().largest_timestamp()
    }

    /// Notes that a closed segment's index was used, or has just been written to its files, and
    /// forgets others beyond the bound. One that is not in its file yet is not among them: whoever read
    /// its index again would find what the file held before.
    pub(crate) fn note_use(&self, segment: &Rc<Segment>) {
        if !segment.may_forget_index() {
            return;
        }
        let bytes = segment.index.borrow().memory_bytes();
        let loaded = Loaded::Index(Rc::downgrade(segment));
        self.note(loaded, &segment.index_used, bytes);
    }

    /// The same for a list of aborted transactions. What its file lacks is never forgotten.
    pub(crate) fn note_list(&self, list: &Rc<AbortedList>) {
        let loaded = Loaded::List(Rc::downgrade(list));
        self.note(loaded, &list.used, list.memory_bytes());
    }

    fn note(&self, loaded: Loaded, used: &Cell<u64>, bytes: usize) {
        self.clock.set(self.clock.get() + 1);
        let last_use = used.replace(self.clock.get());
        let mut by_use = self.by_use.borrow_mut();
        let counted = by_use.remove(&last_use).map_or(0, |(_, bytes)| bytes);
        self.bytes.set(self.bytes.get() - counted + bytes);
        by_use.insert(self.clock.get(), (loaded, bytes));
        while self.bytes.get() > self.limit
            && by_use.len() > 1
            && let Some((_, (loaded, bytes))) = by_use.pop_first()
        {
            self.bytes.set(self.bytes.get() - bytes);
            loaded.forget();
        }
    }
}

enum Loaded {
    Index(Weak<Segment>),
    List(Weak<AbortedList>),
}

impl Loaded {
    fn forget(self) {
        match self {
            Loaded::Index(segment) => {
                // It may have been cut back since, and take appends again.
                if let Some(segment) = segment.upgrade().filter(|it| it.may_forget_index()) {
                    segment.forget_index();
                }
            }
            Loaded::List(list) => {
                if let Some(list) = list.upgrade() {
                    list.forget();
                }
            }
        }
    }
}
