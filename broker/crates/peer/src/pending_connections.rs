//! Limits the connections that have not identified themselves.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::oneshot;
use futures_util::future::{Either, select};

/// Evicts the oldest connection when full. A real node identifies itself at once, so silent
/// connections cannot lock it out.
#[derive(Default)]
pub struct PendingConnections {
    slots: Rc<RefCell<BTreeMap<u64, oneshot::Sender<()>>>>,
    next: Cell<u64>,
}

/// A slot in [`PendingConnections`], released on drop.
pub struct PendingSlot {
    slots: Rc<RefCell<BTreeMap<u64, oneshot::Sender<()>>>>,
    number: u64,
    lost: oneshot::Receiver<()>,
}

impl PendingConnections {
    /// Takes a slot if fewer than `size` are taken.
    pub fn try_enter(&self, size: usize) -> Option<PendingSlot> {
        let has_room = self.slots.borrow().len() < size;
        has_room.then(|| self.enter(size))
    }

    /// Takes a slot, evicting the oldest ones beyond `size`.
    pub fn enter(&self, size: usize) -> PendingSlot {
        let number = self.next.replace(self.next.get() + 1);
        let (keep, lost) = oneshot::channel();
        let mut slots = self.slots.borrow_mut();
        slots.insert(number, keep);
        while slots.len() > size {
            slots.pop_first();
        }
        PendingSlot {
            slots: Rc::clone(&self.slots),
            number,
            lost,
        }
    }
}

impl PendingSlot {
    /// Awaits `future`. Returns `None` if the slot is evicted first.
    pub async fn during<T>(mut self, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), &mut self.lost).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }
}

impl Drop for PendingSlot {
    fn drop(&mut self) {
        self.slots.borrow_mut().remove(&self.number);
    }
}
