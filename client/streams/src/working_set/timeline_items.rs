//! One key's items in a [`TimelineSet`](super::TimelineSet). A commit visits only those from the
//! earliest change on, so a key with many items costs no more for each record.

use std::rc::Rc;

use smallvec::SmallVec;

use super::backing::Resize;
use super::cache::Content;
use super::{Entry, Owner, StateError};
use crate::Window;

pub(super) struct Timeline<V, O> {
    /// Sorted by time and tiebreak. All have a value. Many keys have only one.
    pub(super) items: SmallVec<Item<V, O>, 1>,
    /// Committed items that were removed since.
    pub(super) removed: Vec<Item<V, O>>,
    bytes: usize,
    /// No item before this time has changed.
    changed_from: i64,
}

impl<V, O> Content for Timeline<V, O> {
    fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<V, O> Timeline<V, O> {
    pub(super) fn new(items: Vec<Item<V, O>>) -> Self {
        Self {
            bytes: items.iter().map(|item| item.entry.bytes()).sum(),
            items: items.into(),
            removed: Vec::new(),
            changed_from: i64::MAX,
        }
    }

    pub(super) fn note_change(&mut self, index: usize, resize: Resize) {
        self.bytes = self.bytes + resize.after - resize.before;
        self.changed_from = self.changed_from.min(self.items[index].time);
    }

    /// The removed items first.
    pub(super) fn changed(&self) -> impl Iterator<Item = &Item<V, O>> {
        let later = &self.items[self.count_before(self.changed_from)..];
        self.removed
            .iter()
            .chain(later)
            .filter(|item| item.entry.changed)
    }

    pub(super) fn write_changes(
        &mut self,
        mut write: impl FnMut(&mut Item<V, O>) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        std::mem::take(&mut self.removed)
            .iter_mut()
            .try_for_each(&mut write)?;
        let first = self.count_before(self.changed_from);
        for item in self.items[first..].iter_mut().filter(|it| it.entry.changed) {
            self.bytes -= item.entry.bytes();
            write(item)?;
            self.bytes += item.entry.bytes();
        }
        self.changed_from = i64::MAX;
        Ok(())
    }

    pub(super) fn expire_before(&mut self, time: i64) {
        let expired = self.count_before(time);
        if expired == 0 {
            return;
        }
        for item in self.items.drain(..expired) {
            self.bytes -= item.entry.bytes();
        }
        if self.items.capacity() > 4 * self.items.len() {
            self.items.shrink_to_fit();
        }
    }

    fn count_before(&self, time: i64) -> usize {
        self.items.partition_point(|item| item.time < time)
    }
}

/// The tiebreak of an item that neither queries nor updates show.
pub(crate) const NO_WINDOW: i64 = i64::MAX;

pub(crate) struct Item<V, O = Rc<V>> {
    /// A window's end, or a record's time.
    pub(crate) time: i64,
    /// A window's start, or a record's number among those of its key and time.
    pub(crate) tiebreak: i64,
    pub(crate) entry: Entry<V, O>,
}

impl<V, O: Owner<V>> Item<V, O> {
    pub(crate) fn value(&self) -> &V {
        self.entry.get().expect("an item in a timeline has a value")
    }

    pub(crate) fn window(&self) -> Window {
        Window::of_millis(self.tiebreak, self.time)
    }

    pub(crate) fn order(&self) -> (i64, i64) {
        (self.time, self.tiebreak)
    }
}
