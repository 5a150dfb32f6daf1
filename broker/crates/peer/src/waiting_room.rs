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
pub struct WaitingRoom {
    places: Rc<RefCell<BTreeMap<u64, oneshot::Sender<()>>>>,
    next: Cell<u64>,
}

/// A slot in [`PendingConnections`], released on drop.
pub struct Place {
    places: Rc<RefCell<BTreeMap<u64, oneshot::Sender<()>>>>,
    number: u64,
    lost: oneshot::Receiver<()>,
}

impl WaitingRoom {
    /// Takes a slot, evicting the oldest ones beyond `size`.
    pub fn enter(&self, size: usize) -> Place {
        let number = self.next.replace(self.next.get() + 1);
        let (keep, lost) = oneshot::channel();
        let mut places = self.places.borrow_mut();
        places.insert(number, keep);
        while places.len() > size {
            places.pop_first();
        }
        Place {
            places: Rc::clone(&self.places),
            number,
            lost,
        }
    }
}

impl Place {
    /// Awaits `future`. Returns `None` if the slot is evicted first.
    pub async fn during<T>(mut self, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), &mut self.lost).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.places.borrow_mut().remove(&self.number);
    }
}
