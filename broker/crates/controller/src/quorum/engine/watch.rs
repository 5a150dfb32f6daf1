//! A single-threaded watch channel for openraft: one value, and receivers that track the last
//! version seen.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;

use corelog_runtime::Notify;
use openraft::rt::watch::{self, RecvError, SendError};

use super::RaftRuntime;

struct Watched<T> {
    value: RefCell<T>,
    version: Cell<u64>,
    senders: Cell<usize>,
    changed: Notify,
}

pub(in crate::quorum) struct Sender<T>(Rc<Watched<T>>);

pub(in crate::quorum) struct Receiver<T> {
    watched: Rc<Watched<T>>,
    seen: u64,
}

impl watch::Watch for RaftRuntime {
    type Sender<T> = Sender<T>;
    type Receiver<T> = Receiver<T>;
    type Ref<'a, T: 'a> = Ref<'a, T>;

    fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
        let watched = Rc::new(Watched {
            value: RefCell::new(value),
            version: Cell::new(0),
            senders: Cell::new(1),
            changed: Notify::new(),
        });
        (Sender(Rc::clone(&watched)), Receiver { watched, seen: 0 })
    }
}

impl<T> Watched<T> {
    fn start_early_heartbeats(&self) {
        self.version.set(self.version.get() + 1);
        self.changed.notify_waiters();
    }
}

impl<T> watch::WatchSender<RaftRuntime, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        let has_receivers = Rc::strong_count(&self.0) > self.0.senders.get();
        if !has_receivers {
            return Err(SendError(value));
        }
        self.0.value.replace(value);
        self.0.start_early_heartbeats();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = modify(&mut self.0.value.borrow_mut());
        if is_modified {
            self.0.start_early_heartbeats();
        }
        is_modified
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.0.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver {
            watched: Rc::clone(&self.0),
            seen: self.0.version.get(),
        }
    }
}

impl<T> watch::WatchReceiver<RaftRuntime, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        while self.seen == self.watched.version.get() {
            if self.watched.senders.get() == 0 {
                return Err(RecvError(()));
            }
            self.watched.changed.notified().await;
        }
        self.seen = self.watched.version.get();
        Ok(())
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        self.watched.value.borrow()
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.seen = self.watched.version.get();
        self.watched.value.borrow()
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.set(self.0.senders.get() + 1);
        Self(Rc::clone(&self.0))
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self {
            watched: Rc::clone(&self.watched),
            seen: self.seen,
        }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.senders.set(self.0.senders.get() - 1);
        if self.0.senders.get() == 0 {
            self.0.changed.notify_waiters();
        }
    }
}
