//! Forwards requests to one other shard, in order and with a limit on those in flight.
//!
//! A request occupies a slot from when it is sent until its response arrives, which bounds the load
//! on the mesh and on the other shard. Like a partition's mailbox, a forwarder fixes the order
//! immediately and never waits. When full it still queues requests, but the submitting connection
//! must stop reading until there is capacity.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use corelog_runtime::{MeshPort, Notify, remote, spawn};
use corelog_telemetry::metrics::ShardMetrics;

use crate::threads::message::ShardMessage;

pub(crate) struct Forwarder {
    mesh: Rc<MeshPort<ShardMessage>>,
    metrics: Rc<ShardMetrics>,
    to: usize,
    capacity: usize,
    /// Requests sent that have no response yet.
    in_flight: Cell<usize>,
    /// Requests not yet sent, because no slot was free or the mesh queue was full.
    backlog: RefCell<VecDeque<ShardMessage>>,
    is_draining: Cell<bool>,
    slot_freed: Notify,
    closed: Cell<bool>,
}

impl Forwarder {
    pub(crate) fn new(
        mesh: Rc<MeshPort<ShardMessage>>,
        metrics: Rc<ShardMetrics>,
        to: usize,
        capacity: usize,
    ) -> Rc<Self> {
        assert!(capacity > 0, "a forwarder needs at least one slot");
        Rc::new(Self {
            mesh,
            metrics,
            to,
            capacity,
            in_flight: Cell::new(0),
            backlog: RefCell::new(VecDeque::new()),
            is_draining: Cell::new(false),
            slot_freed: Notify::new(),
            closed: Cell::new(false),
        })
    }

    /// Submits a request. Its order within this forwarder is fixed when this returns.
    pub(crate) fn send<T: Send + 'static>(
        self: &Rc<Self>,
        request: impl FnOnce(remote::ReplySender<T>) -> ShardMessage,
    ) -> Forwarded<T> {
        let (reply, response) = remote::channel();
        self.backlog.borrow_mut().push_back(request(reply));
        self.dispatch();
        Forwarded {
            forwarder: Rc::clone(self),
            response: Some(response),
        }
    }

    /// Delays the next requests until the current task has yielded, so that they arrive together.
    pub(crate) fn cork(self: &Rc<Self>) {
        if !self.is_draining.get() && !self.is_closed() {
            self.start_drain_task();
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.in_flight.get() + self.backlog.borrow().len() >= self.capacity
    }

    pub(crate) async fn wait_for_capacity(&self) {
        while self.is_full() {
            self.slot_freed.notified().await;
        }
    }

    /// Called before the executor stops. Dropped requests then no longer spawn a task to await
    /// their response.
    pub(crate) fn close(&self) {
        self.closed.set(true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Sends queued requests, in order, while slots are free.
    fn dispatch(self: &Rc<Self>) {
        if self.is_draining.get() {
            return;
        }
        while let Some(message) = self.next_to_send() {
            if let Err(full) = self.mesh.try_send(self.to, message) {
                self.backlog.borrow_mut().push_front(full.0);
                self.in_flight.set(self.in_flight.get() - 1);
                self.start_drain_task();
                return;
            }
            self.metrics.mesh_messages.increment();
        }
    }

    fn next_to_send(&self) -> Option<ShardMessage> {
        if self.in_flight.get() >= self.capacity {
            return None;
        }
        let message = self.backlog.borrow_mut().pop_front()?;
        self.in_flight.set(self.in_flight.get() + 1);
        Some(message)
    }

    /// Spawns a task that waits for mesh capacity, because `send` must not block.
    fn start_drain_task(self: &Rc<Self>) {
        self.is_draining.set(true);
        let forwarder = Rc::clone(self);
        spawn(async move {
            while let Some(message) = forwarder.next_to_send() {
                forwarder.metrics.mesh_messages.increment();
                forwarder.mesh.send(forwarder.to, message).await;
            }
            forwarder.is_draining.set(false);
        })
        .detach();
    }

    fn release_slot(self: &Rc<Self>) {
        debug_assert!(
            self.in_flight.get() <= self.capacity,
            "requests in flight are bounded"
        );
        let was_full = self.is_full();
        self.in_flight.set(self.in_flight.get().saturating_sub(1));
        self.dispatch();
        if was_full && !self.is_full() {
            self.slot_freed.notify_waiters();
        }
    }
}

/// Resolves to the response from another shard, or `None` if that shard has stopped.
pub(crate) struct Forwarded<T: Send + 'static> {
    forwarder: Rc<Forwarder>,
    response: Option<remote::ReplyReceiver<T>>,
}

impl<T: Send + 'static> Future for Forwarded<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let Some(response) = &mut self.response else {
            return Poll::Ready(None);
        };
        match Pin::new(response).poll(context) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(response) => {
                self.response = None;
                self.forwarder.release_slot();
                Poll::Ready(response.ok())
            }
        }
    }
}

/// A closing connection abandons its requests, but the other shard still executes them. The slot is
/// freed only when the response arrives.
impl<T: Send + 'static> Drop for Forwarded<T> {
    fn drop(&mut self) {
        if let Some(response) = self.response.take()
            && !self.forwarder.closed.get()
        {
            let forwarder = Rc::clone(&self.forwarder);
            spawn(async move {
                drop(response.await);
                forwarder.release_slot();
            })
            .detach();
        }
    }
}
