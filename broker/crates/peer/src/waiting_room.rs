use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::oneshot;
use futures_util::future::{Either, select};

/// Bounds the connections of which nobody knows yet whose they are. When it is full, the one that has waited longest
/// makes room: a node says who it is at once, so those who say nothing cannot keep it out.
#[derive(Default)]
pub struct WaitingRoom {
    places: Rc<RefCell<BTreeMap<u64, oneshot::Sender<()>>>>,
    next: Cell<u64>,
}

/// A place in a [`WaitingRoom`], given up on drop.
pub struct Place {
    places: Rc<RefCell<BTreeMap<u64, oneshot::Sender<()>>>>,
    number: u64,
    lost: oneshot::Receiver<()>,
}

impl WaitingRoom {
    /// Takes one of so many places.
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
    /// Awaits `future` for as long as the place is kept.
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
