//! A bounded channel for openraft. Unlike `runtime::queue`, it has weak senders and returns the
//! item of a failed send.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use corelog_runtime::Notify;
use openraft::rt::{self, SendError, TryRecvError};

use super::RaftRuntime;

struct Queue<T> {
    items: RefCell<VecDeque<T>>,
    capacity: usize,
    has_senders: Cell<bool>,
    has_receiver: Cell<bool>,
    filled: Notify,
    drained: Notify,
}

/// Shared by all senders. Closes the queue when the last one is dropped.
struct SharedSender<T>(Rc<Queue<T>>);

pub(in crate::quorum) struct Sender<T>(Rc<SharedSender<T>>);
pub(in crate::quorum) struct WeakSender<T>(Weak<SharedSender<T>>);
pub(in crate::quorum) struct Receiver<T>(Rc<Queue<T>>);

impl rt::Mpsc for RaftRuntime {
    type Sender<T> = Sender<T>;
    type Receiver<T> = Receiver<T>;
    type WeakSender<T> = WeakSender<T>;

    fn channel<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let queue = Rc::new(Queue {
            items: RefCell::default(),
            capacity,
            has_senders: Cell::new(true),
            has_receiver: Cell::new(true),
            filled: Notify::new(),
            drained: Notify::new(),
        });
        (
            Sender(Rc::new(SharedSender(Rc::clone(&queue)))),
            Receiver(queue),
        )
    }
}

impl<T> rt::MpscSender<RaftRuntime, T> for Sender<T> {
    async fn send(&self, item: T) -> Result<(), SendError<T>> {
        let queue = &self.0.0;
        // Dropping the receiver empties the queue, which ends this loop.
        while queue.items.borrow().len() >= queue.capacity {
            queue.drained.notified().await;
        }
        if !queue.has_receiver.get() {
            return Err(SendError(item));
        }
        queue.items.borrow_mut().push_back(item);
        queue.filled.notify_waiters();
        Ok(())
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Rc::downgrade(&self.0))
    }
}

impl<T> rt::MpscWeakSender<RaftRuntime, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}

impl<T> rt::MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        loop {
            match self.try_recv() {
                Ok(item) => return Some(item),
                Err(TryRecvError::Disconnected) => return None,
                Err(TryRecvError::Empty) => self.0.filled.notified().await,
            }
        }
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        let item = self.0.items.borrow_mut().pop_front();
        match item {
            Some(item) => {
                self.0.drained.notify_waiters();
                Ok(item)
            }
            None if self.0.has_senders.get() => Err(TryRecvError::Empty),
            None => Err(TryRecvError::Disconnected),
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        Self(Weak::clone(&self.0))
    }
}

impl<T> Drop for SharedSender<T> {
    fn drop(&mut self) {
        self.0.has_senders.set(false);
        self.0.filled.notify_waiters();
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.has_receiver.set(false);
        // Drop the queued requests, so that their senders stop waiting for responses.
        drop(self.0.items.take());
        self.0.drained.notify_waiters();
    }
}
