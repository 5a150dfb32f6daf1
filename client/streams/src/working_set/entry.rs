//! A value in a working set.
//!
//! Values are in an `Rc` so that an operator can lend one downstream without keeping the store
//! borrowed: an operator there may read the same store. A task's operators form no cycle, so every
//! loan has ended when the value next changes.

use std::rc::Rc;

use crate::Change;
use crate::time::NO_TIME;

pub(crate) struct Entry<V> {
    /// `None` if the key is known to be absent.
    pub(crate) value: Option<Rc<V>>,
    pub(crate) time: i64,
    /// The estimated memory of the value.
    pub(super) bytes: u32,
    pub(super) changed: bool,
    /// The committed store may have the key, so a deletion needs a tombstone.
    pub(super) stored: bool,
}

impl<V> Entry<V> {
    pub(super) fn absent() -> Self {
        Self {
            value: None,
            time: NO_TIME,
            bytes: 0,
            changed: false,
            stored: false,
        }
    }

    pub(crate) fn row(&self) -> Option<Row<V>> {
        Some(Row {
            value: self.value.clone()?,
            time: self.time,
        })
    }

    /// Replaces the value, reusing its allocation.
    pub(crate) fn set(&mut self, value: Option<V>, time: i64) {
        match (self.value.as_mut().and_then(Rc::get_mut), value) {
            (Some(place), Some(value)) => *place = value,
            (_, value) => self.value = value.map(Rc::new),
        }
        self.time = time;
    }
}

pub(crate) fn unshared<V>(value: &mut Rc<V>) -> &mut V {
    Rc::get_mut(value).expect("no value is on loan while it changes")
}

/// A value on loan, with its time.
pub(crate) struct Row<V> {
    pub(crate) value: Rc<V>,
    pub(crate) time: i64,
}

/// A change of an entry, on loan.
pub(crate) struct Update<V> {
    pub(crate) old: Option<Rc<V>>,
    pub(crate) new: Option<Rc<V>>,
    pub(crate) time: i64,
}

pub(crate) type Updates<K, V> = Vec<(K, Update<V>)>;

impl<V> Update<V> {
    pub(crate) fn new(old: Option<Rc<V>>, entry: &Entry<V>) -> Self {
        Self {
            old,
            new: entry.value.clone(),
            time: entry.time,
        }
    }

    pub(crate) fn change(&self) -> Change<&V> {
        Change::new(self.old.as_deref(), self.new.as_deref())
    }
}
