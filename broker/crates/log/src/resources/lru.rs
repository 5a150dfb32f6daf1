//! The order of use of cached values, whose total size has a limit.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) struct Lru<T> {
    limit: usize,
    /// Counts uses.
    clock: Cell<u64>,
    /// By last use, with the bytes counted for it.
    by_use: RefCell<BTreeMap<u64, (T, usize)>>,
    bytes: Cell<usize>,
}

/// Held by the owner of a cached value. Dropping it removes the value from its [`Lru`].
pub(crate) struct LruEntry {
    lru: Rc<dyn Remove>,
    last_use: u64,
}

/// An [`Lru`] whose type of values belongs to a higher layer than the owner's.
trait Remove {
    fn remove(&self, last_use: u64);
}

impl<T: 'static> Lru<T> {
    pub(crate) fn new(limit: usize) -> Rc<Self> {
        Rc::new(Self {
            limit,
            clock: Cell::new(0),
            by_use: RefCell::default(),
            bytes: Cell::new(0),
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Adds the most recently used value.
    pub(crate) fn push(self: &Rc<Self>, value: T, bytes: usize) -> LruEntry {
        let last_use = self.clock.get() + 1;
        self.clock.set(last_use);
        self.by_use.borrow_mut().insert(last_use, (value, bytes));
        self.bytes.update(|it| it + bytes);
        let lru = Rc::<Self>::clone(self);
        LruEntry { lru, last_use }
    }

    /// Takes the least recently used value if the limit is exceeded, but never the only one.
    pub(crate) fn pop_excess(&self) -> Option<T> {
        let mut by_use = self.by_use.borrow_mut();
        if self.bytes.get() <= self.limit || by_use.len() <= 1 {
            return None;
        }
        let (_, (value, bytes)) = by_use.pop_first()?;
        self.bytes.update(|it| it - bytes);
        Some(value)
    }
}

impl<T> Remove for Lru<T> {
    fn remove(&self, last_use: u64) {
        let removed = self.by_use.borrow_mut().remove(&last_use);
        if let Some((_, bytes)) = removed {
            self.bytes.update(|it| it - bytes);
        }
    }
}

impl Drop for LruEntry {
    fn drop(&mut self) {
        self.lru.remove(self.last_use);
    }
}
