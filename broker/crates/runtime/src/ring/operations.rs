//! The io_uring instance and its in-flight operations.

#![expect(unsafe_code, reason = "the kernel is given addresses and descriptors")]

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;
use std::{io, mem};

use io_uring::squeue::Entry;
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode};
use slab::Slab;

use super::executor::{Executor, current};
use crate::probe::explain_ring_error;

/// The `user_data` of completions that belong to no [`Operation`].
const WAKE_FD: u64 = u64::MAX;
const CANCEL: u64 = u64::MAX - 1;

/// One `io_uring_enter` posts at most about twenty completions, so after this many there may be
/// more. `IORING_SQ_TASKRUN` is no substitute, because it can stay set when there are none.
const COMPLETION_BATCH: usize = 16;

/// How long `io_uring_enter` may block.
#[derive(Clone, Copy)]
pub(super) enum Wait {
    No,
    Until(Instant),
    ForCompletion,
}

/// The resources that an operation keeps alive. They also determine the cleanup if its future is
/// dropped.
#[expect(dead_code, reason = "held for the kernel")]
pub(super) enum OwnedResources {
    Nothing,
    /// A socket poll may never complete, so it is cancelled.
    Socket(Arc<OwnedFd>),
    File(Arc<OwnedFd>),
    FileAndMemory(Arc<OwnedFd>, Rc<dyn Any>),
    /// An open returns a new descriptor, which must be closed.
    PathToOpen(Rc<dyn Any>),
}

pub(super) struct Operations {
    ring: RefCell<IoUring>,
    slots: RefCell<Slab<Slot>>,
    /// Entries not yet in the submission queue, in order.
    unsubmitted: RefCell<VecDeque<Entry>>,
    wake_fd: Arc<OwnedFd>,
    is_wake_fd_armed: Cell<bool>,
}

struct Slot {
    state: State,
    resources: OwnedResources,
}

enum State {
    InFlight(Waker),
    Abandoned,
    Completed(i32),
}

impl Operations {
    /// Creates a single-issuer ring. Writing to the eventfd `wake_fd` interrupts its waits.
    pub(super) fn new(
        entries: usize,
        cpu: Option<usize>,
        wake_fd: Arc<OwnedFd>,
    ) -> io::Result<Self> {
        let ring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_submit_all()
            .build(u32::try_from(entries).map_err(io::Error::other)?)
            .map_err(explain_ring_error)?;
        if let Some(cpu) = cpu {
            pin_io_workers(&ring, cpu);
        }
        Ok(Self {
            ring: RefCell::new(ring),
            slots: RefCell::default(),
            unsubmitted: RefCell::default(),
            wake_fd,
            is_wake_fd_armed: Cell::new(false),
        })
    }

    /// Submits queued entries, and lets the kernel post completions.
    pub(super) fn enter(&self, wait: Wait) {
        let mut ring = self.ring.borrow_mut();
        let mut unsubmitted = self.unsubmitted.borrow_mut();
        if !self.is_wake_fd_armed.replace(true) {
            // A multishot poll fires on every write, so the eventfd is never read.
            let poll = opcode::PollAdd::new(Fd(self.wake_fd.as_raw_fd()), libc::POLLIN as u32);
            unsubmitted.push_back(poll.multi(true).build().user_data(WAKE_FD));
        }
        let mut queue = ring.submission();
        while let Some(entry) = unsubmitted.front() {
            // SAFETY: the entry's slot owns its resources until completion; see `Operation::start`.
            if unsafe { queue.push(entry) }.is_err() {
                break;
            }
            unsubmitted.pop_front();
        }
        let count = queue.len() as u32;
        drop(queue);
        let left;
        let (least, arguments) = match if unsubmitted.is_empty() {
            wait
        } else {
            Wait::No
        } {
            Wait::No => (0, SubmitArgs::new()),
            Wait::ForCompletion => (1, SubmitArgs::new()),
            Wait::Until(deadline) => {
                left = Timespec::from(deadline.saturating_duration_since(Instant::now()));
                (1, SubmitArgs::new().timespec(&left))
            }
        };
        let flags = (EnterFlags::GETEVENTS | EnterFlags::EXT_ARG).bits();
        // SAFETY: `arguments` has the type that `EXT_ARG` requires, and outlives the call.
        let entered = unsafe {
            ring.submitter()
                .enter(count, least, flags, Some(&arguments))
        };
        if let Err(error) = entered {
            // Entries that were not submitted stay queued for the next call.
            let passing = [libc::ETIME, libc::EINTR, libc::EBUSY, libc::EAGAIN];
            let passes = error.raw_os_error().is_some_and(|it| passing.contains(&it));
            assert!(passes, "io_uring_enter: {error}");
        }
    }

    /// Wakes the tasks of completed operations, and returns whether there were any.
    pub(super) fn wake_completed(&self) -> bool {
        let mut count = self.take_completions();
        let any = count > 0;
        // This terminates, because no task runs to submit new operations.
        while count >= COMPLETION_BATCH {
            self.enter(Wait::No);
            count = self.take_completions();
        }
        any
    }

    fn take_completions(&self) -> usize {
        let mut count = 0;
        for ended in self.ring.borrow_mut().completion() {
            match ended.user_data() {
                WAKE_FD => self.is_wake_fd_armed.set(cqueue::more(ended.flags())),
                CANCEL => {}
                key => {
                    self.end(key as usize, ended.result());
                    count += 1;
                }
            }
        }
        count
    }

    fn end(&self, key: usize, result: i32) {
        let before = mem::replace(
            &mut self.slots.borrow_mut()[key].state,
            State::Completed(result),
        );
        match before {
            State::InFlight(waker) => waker.wake(),
            State::Abandoned => self.abandon(key),
            State::Completed(_) => unreachable!("an operation ends once"),
        }
    }

    fn abandon(&self, key: usize) {
        let mut slots = self.slots.borrow_mut();
        let slot = &mut slots[key];
        if let State::Completed(result) = slot.state {
            if matches!(slots.remove(key).resources, OwnedResources::PathToOpen(_)) && result >= 0 {
                // SAFETY: the descriptor is newly opened and has no other owner.
                drop(unsafe { OwnedFd::from_raw_fd(result) });
            }
            return;
        }
        slot.state = State::Abandoned;
        if let OwnedResources::Socket(_) = slot.resources {
            // An operation that reuses this key is submitted after the cancellation, so it is not
            // affected.
            let cancel = opcode::AsyncCancel::new(key as u64).build();
            self.unsubmitted
                .borrow_mut()
                .push_back(cancel.user_data(CANCEL));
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

/// Pins the ring's io-wq workers, which run its fsyncs, to its own core, so that they never wait
/// for another busy core.
fn pin_io_workers(ring: &IoUring, cpu: usize) {
    // SAFETY: an all-zero `cpu_set_t` is a valid empty set.
    let mut cpus: libc::cpu_set_t = unsafe { mem::zeroed() };
    // SAFETY: the thread was pinned with a set of this type, so `cpu` is in range.
    unsafe { libc::CPU_SET(cpu, &mut cpus) };
    // Best effort: affinity only affects performance.
    let _ = ring.submitter().register_iowq_aff(&cpus);
}

/// A future for the result of one io_uring operation.
pub(super) struct Operation {
    executor: Rc<Executor>,
    /// `None` once it has resolved.
    key: Option<usize>,
}

impl Operation {
    /// Queues an operation for submission at the next I/O poll.
    ///
    /// # Safety
    /// `resources` must keep every address and descriptor in `entry` valid. Memory that the kernel
    /// writes must not be accessed until the operation resolves.
    pub(super) unsafe fn start(entry: Entry, resources: OwnedResources) -> Self {
        let executor = current();
        let Operations {
            slots, unsubmitted, ..
        } = &executor.operations;
        let state = State::InFlight(Waker::noop().clone());
        let key = slots.borrow_mut().insert(Slot { state, resources });
        unsubmitted
            .borrow_mut()
            .push_back(entry.user_data(key as u64));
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
        match slots[key].state {
            State::InFlight(ref mut waker) => {
                waker.clone_from(context.waker());
                Poll::Pending
            }
            State::Completed(result) => {
                slots.remove(key);
                this.key = None;
                let count = usize::try_from(result);
                Poll::Ready(count.map_err(|_| io::Error::from_raw_os_error(-result)))
            }
            State::Abandoned => unreachable!("only one that was dropped is abandoned"),
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.executor.operations.abandon(key);
        }
    }
}
