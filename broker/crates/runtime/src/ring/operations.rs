//! An executor's operations in flight, and the memory and descriptors that they own.

#![expect(unsafe_code, reason = "the kernel is given addresses and descriptors")]

use std::any::Any;
use std::cell::RefCell;
use std::future::Future;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::{io, mem};

use slab::Slab;

use super::descriptor::Descriptor;
use super::epoll::Epoll;
use super::executor::{Executor, current};
use super::file_call::FileCall;
use super::uring::Uring;
use crate::io_engine::explain_ring_error;
use crate::time::Instant;
use crate::{ExecutorOptions, IoEngine};

/// How long [`Operations::enter`] may block.
#[derive(Clone, Copy)]
pub(super) enum Wait {
    No,
    Until(Instant),
    ForCompletion,
}

/// What a poll of a socket waits for.
#[derive(Clone, Copy)]
pub(super) enum Interest {
    Readable,
    Writable,
}

pub(super) struct Completion {
    pub(super) key: usize,
    /// A count, a descriptor or the events of poll(2); or the negated errno.
    pub(super) result: i32,
}

/// The resources that an operation keeps alive. They also determine the cleanup if its future is
/// dropped.
#[expect(dead_code, reason = "held for the kernel")]
pub(super) enum OwnedResources {
    Nothing,
    /// A socket poll may never complete, so it is cancelled.
    Socket(Arc<OwnedFd>),
    File(Arc<Descriptor>),
    FileAndMemory(Arc<Descriptor>, Rc<dyn Any>),
    /// An open returns a new descriptor, which must be closed.
    PathToOpen(Rc<dyn Any>),
}

pub(super) struct Operations {
    driver: RefCell<Driver>,
    slots: RefCell<Slab<Slot>>,
}

enum Driver {
    Uring(Uring),
    Epoll(Epoll),
}

struct Slot {
    state: State,
    waker: Waker,
    resources: OwnedResources,
}

enum State {
    /// A [`SocketPoll`] between two waits.
    Idle,
    InFlight,
    Abandoned,
    Completed(i32),
}

impl Slot {
    #[inline]
    fn poll(&mut self, context: &Context<'_>) -> Poll<io::Result<usize>> {
        let State::Completed(result) = self.state else {
            self.waker.clone_from(context.waker());
            return Poll::Pending;
        };
        self.state = State::Idle;
        Poll::Ready(usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result)))
    }
}

impl Operations {
    /// Without an `engine`, uses io_uring if it can. Writing to the eventfd `wake_fd` interrupts
    /// a wait.
    pub(super) fn new(
        engine: Option<IoEngine>,
        options: &ExecutorOptions,
        wake_fd: &Arc<OwnedFd>,
    ) -> io::Result<Self> {
        let uring = || Uring::new(options.ring_depth, options.cpu, wake_fd).map(Driver::Uring);
        let epoll = || Epoll::new(wake_fd).map(Driver::Epoll);
        let driver = match engine {
            Some(IoEngine::Epoll) => epoll(),
            Some(IoEngine::IoUring) => uring().map_err(|error| {
                let (cause, remedy) = explain_ring_error(&error);
                io::Error::new(error.kind(), format!("{cause} {remedy}"))
            }),
            None => uring().or_else(|error| {
                // The probe reports the other causes, but its one small ring may have fit.
                if error.kind() == io::ErrorKind::OutOfMemory {
                    let (cause, remedy) = explain_ring_error(&error);
                    tracing::warn!("{} falls back to epoll. {cause} {remedy}", options.name);
                }
                epoll()
            }),
        };
        Ok(Self {
            driver: RefCell::new(driver?),
            slots: RefCell::default(),
        })
    }

    pub(super) fn engine(&self) -> IoEngine {
        match *self.driver.borrow() {
            Driver::Uring(_) => IoEngine::IoUring,
            Driver::Epoll(_) => IoEngine::Epoll,
        }
    }

    /// Submits queued operations, and waits for a completion.
    pub(super) fn enter(&self, wait: Wait) {
        match &mut *self.driver.borrow_mut() {
            Driver::Uring(it) => it.enter(wait),
            Driver::Epoll(it) => it.enter(wait),
        }
    }

    /// Wakes the tasks of completed operations, and returns whether there were any.
    pub(super) fn wake_completed(&self) -> bool {
        let mut any = false;
        let end = |completion| {
            any = true;
            self.end(completion);
        };
        match &mut *self.driver.borrow_mut() {
            Driver::Uring(it) => it.take_completions(end),
            Driver::Epoll(it) => it.take_completions(end),
        }
        any
    }

    fn insert(&self, state: State, resources: OwnedResources) -> usize {
        self.slots.borrow_mut().insert(Slot {
            state,
            waker: Waker::noop().clone(),
            resources,
        })
    }

    fn end(&self, Completion { key, result }: Completion) {
        let mut slots = self.slots.borrow_mut();
        let slot = &mut slots[key];
        match mem::replace(&mut slot.state, State::Completed(result)) {
            // Waking only queues a task.
            State::InFlight => slot.waker.wake_by_ref(),
            State::Abandoned => {
                drop(slots);
                self.abandon(key);
            }
            State::Idle | State::Completed(_) => unreachable!("an operation ends once"),
        }
    }

    fn abandon(&self, key: usize) {
        let mut slots = self.slots.borrow_mut();
        let slot = &mut slots[key];
        if !matches!(slot.state, State::InFlight) {
            let ended = slots.remove(key);
            drop(slots);
            if let (State::Completed(descriptor @ 0..), OwnedResources::PathToOpen(_)) =
                (&ended.state, &ended.resources)
            {
                // SAFETY: the descriptor is newly opened and has no other owner.
                drop(unsafe { OwnedFd::from_raw_fd(*descriptor) });
            }
            return;
        }
        slot.state = State::Abandoned;
        if let OwnedResources::Socket(socket) = &slot.resources {
            match &mut *self.driver.borrow_mut() {
                Driver::Uring(it) => it.cancel_poll(key),
                Driver::Epoll(it) => it.cancel_poll(key, socket),
            }
        }
    }

    /// Waits for all abandoned operations to complete.
    pub(super) fn finish(&self) {
        let is_abandoned = |(_, slot): (usize, &Slot)| matches!(slot.state, State::Abandoned);
        while self.slots.borrow().iter().any(is_abandoned) {
            self.enter(Wait::ForCompletion);
            self.wake_completed();
        }
    }
}

impl Drop for Operations {
    /// Drains operations that were abandoned after the executor shut down.
    fn drop(&mut self) {
        self.finish();
    }
}

/// A future for the result of one operation.
pub(super) struct Operation {
    executor: Rc<Executor>,
    /// `None` once it has resolved.
    key: Option<usize>,
}

impl Operation {
    /// Queues an operation for submission at the next I/O poll.
    ///
    /// # Safety
    /// `resources` must keep every address and descriptor in `call` valid. Memory that the kernel
    /// writes must not be accessed until the operation resolves.
    pub(super) unsafe fn start(call: FileCall, resources: OwnedResources) -> Self {
        let executor = current();
        let key = executor.operations.insert(State::InFlight, resources);
        // SAFETY: the slot keeps `resources` until the completion has been taken.
        unsafe {
            match &mut *executor.operations.driver.borrow_mut() {
                Driver::Uring(it) => it.start_call(key, call),
                Driver::Epoll(it) => it.start_call(key, call),
            }
        }
        let key = Some(key);
        Self { executor, key }
    }
}

impl Future for Operation {
    type Output = io::Result<usize>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let key = this.key.expect("it has not resolved yet");
        let mut slots = this.executor.operations.slots.borrow_mut();
        let result = ready!(slots[key].poll(context));
        slots.remove(key);
        this.key = None;
        Poll::Ready(result)
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.executor.operations.abandon(key);
        }
    }
}

/// Waits for the readiness of one direction of a socket, any number of times.
pub(super) struct SocketPoll {
    executor: Rc<Executor>,
    key: usize,
    socket: RawFd,
    interest: Interest,
}

impl SocketPoll {
    pub(super) fn new(socket: Arc<OwnedFd>, interest: Interest) -> Self {
        let (executor, descriptor) = (current(), socket.as_raw_fd());
        let resources = OwnedResources::Socket(socket);
        Self {
            key: executor.operations.insert(State::Idle, resources),
            executor,
            socket: descriptor,
            interest,
        }
    }

    /// Begins a wait, or continues it. Returns the events of poll(2).
    #[inline]
    pub(super) fn poll(&self, context: &Context<'_>) -> Poll<io::Result<usize>> {
        let operations = &self.executor.operations;
        let slot = &mut operations.slots.borrow_mut()[self.key];
        if matches!(slot.state, State::Idle) {
            slot.state = State::InFlight;
            // SAFETY: the slot keeps the socket open until the completion has been taken.
            unsafe {
                match &mut *operations.driver.borrow_mut() {
                    Driver::Uring(it) => it.start_poll(self.key, self.socket, self.interest),
                    Driver::Epoll(it) => it.start_poll(self.key, self.socket, self.interest),
                }
            }
        }
        slot.poll(context)
    }
}

impl Drop for SocketPoll {
    fn drop(&mut self) {
        self.executor.operations.abandon(self.key);
    }
}
