//! An executor's io_uring, for both files and the readiness of sockets.
//!
//! With `IORING_SETUP_DEFER_TASKRUN`, the kernel does its completion work inside `io_uring_enter`
//! and never interrupts a task.

#![expect(unsafe_code, reason = "the kernel is given addresses and descriptors")]

use std::collections::VecDeque;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::{io, mem};

use io_uring::squeue::Entry;
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode};

use super::file_call::FileCall;
use super::idle_wait::IdleWait;
use super::operations::{Completion, Interest, Wait};
use crate::io_engine::create_ring;
use crate::time::real_now;

/// The `user_data` of completions that belong to no operation.
const WAKE_FD: u64 = u64::MAX;
const CANCEL: u64 = u64::MAX - 1;
/// Set in the `user_data` of a file operation, beside its key.
const FILE_CALL: u64 = 1 << 62;

/// One `io_uring_enter` posts at most about twenty completions, so after this many there may be
/// more. `IORING_SQ_TASKRUN` is no substitute, because it can stay set when there are none.
const COMPLETION_BATCH: usize = 16;

/// The kernel allows four workers for each CPU. On a small machine, a checkpoint's fsyncs would take
/// them all, and hold up the journal's writes.
const IO_WORKERS_MIN: u32 = 32;

pub(super) struct Uring {
    ring: IoUring,
    /// Entries not yet in the submission queue, in order.
    unsubmitted: VecDeque<Entry>,
    calls_in_flight: usize,
    wake_fd: Arc<OwnedFd>,
    is_wake_fd_armed: bool,
    /// Only where the kernel lacks `NO_IOWAIT`.
    idle: Option<IdleWait>,
}

impl Uring {
    /// Writing to the eventfd `wake_fd` interrupts its waits.
    pub(super) fn new(
        entries: usize,
        cpu: Option<usize>,
        wake_fd: &Arc<OwnedFd>,
    ) -> io::Result<Self> {
        let mut ring = create_ring(u32::try_from(entries).map_err(io::Error::other)?)?;
        if let Some(cpu) = cpu {
            pin_io_workers(&ring, cpu);
        }
        // Best effort: the limit only affects latency.
        let _ = raise_worker_limit(&ring);
        let idle = match ring.params().is_feature_no_iowait() {
            true => None,
            false => Some(IdleWait::new(&mut ring)?),
        };
        Ok(Self {
            ring,
            unsubmitted: VecDeque::new(),
            calls_in_flight: 0,
            wake_fd: Arc::clone(wake_fd),
            is_wake_fd_armed: false,
            idle,
        })
    }

    /// # Safety
    /// The call's addresses and descriptor must be valid until its completion has been taken.
    pub(super) unsafe fn start_call(&mut self, key: usize, call: FileCall) {
        self.calls_in_flight += 1;
        let entry = call.into_entry().user_data(key as u64 | FILE_CALL);
        self.unsubmitted.push_back(entry);
    }

    /// # Safety
    /// The socket must be open until the poll's completion has been taken.
    pub(super) unsafe fn start_poll(&mut self, key: usize, socket: RawFd, interest: Interest) {
        let events = match interest {
            Interest::Readable => libc::POLLIN,
            Interest::Writable => libc::POLLOUT,
        };
        let poll = opcode::PollAdd::new(Fd(socket), events as u32).build();
        self.unsubmitted.push_back(poll.user_data(key as u64));
    }

    /// A poll that reuses this key is submitted after the cancellation, so it is not affected.
    pub(super) fn cancel_poll(&mut self, key: usize) {
        let cancel = opcode::AsyncCancel::new(key as u64).build();
        self.unsubmitted.push_back(cancel.user_data(CANCEL));
    }

    /// Submits queued entries, and lets the kernel post completions.
    pub(super) fn enter(&mut self, wait: Wait) {
        let deadline = match wait {
            Wait::No => return self.enter_ring(wait),
            Wait::Until(deadline) => Some(deadline),
            Wait::ForCompletion => None,
        };
        let is_idle = self
            .idle
            .as_mut()
            .is_some_and(|it| it.count_wait(real_now()));
        if !is_idle || self.calls_in_flight > 0 {
            return self.enter_ring(wait);
        }
        self.enter_ring(Wait::No);
        let is_submitted = self.unsubmitted.is_empty() && self.ring.submission().is_empty();
        if is_submitted && let Some(idle) = &self.idle {
            idle.wait(&mut self.ring, &self.wake_fd, deadline);
            self.enter_ring(Wait::No);
        }
    }

    fn enter_ring(&mut self, wait: Wait) {
        let (ring, unsubmitted) = (&mut self.ring, &mut self.unsubmitted);
        if !mem::replace(&mut self.is_wake_fd_armed, true) {
            // A multishot poll fires on every write, so the eventfd need not be read.
            let poll = opcode::PollAdd::new(Fd(self.wake_fd.as_raw_fd()), libc::POLLIN as u32);
            unsubmitted.push_back(poll.multi(true).build().user_data(WAKE_FD));
        }
        let mut queue = ring.submission();
        while let Some(entry) = unsubmitted.front() {
            // SAFETY: as the callers of `start_call` and `start_poll` promise.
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
                left = Timespec::from(deadline.duration_since(real_now()));
                (1, SubmitArgs::new().timespec(&left))
            }
        };
        let mut flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG;
        // Otherwise the kernel counts a wait for sockets as iowait.
        if self.calls_in_flight == 0 && self.idle.is_none() {
            flags |= EnterFlags::NO_IOWAIT;
        }
        // SAFETY: `arguments` has the type that `EXT_ARG` requires, and outlives the call.
        let entered = unsafe {
            ring.submitter()
                .enter(count, least, flags.bits(), Some(&arguments))
        };
        if let Err(error) = entered {
            // Entries that were not submitted stay queued for the next call.
            let passing = [libc::ETIME, libc::EINTR, libc::EBUSY, libc::EAGAIN];
            let passes = error.raw_os_error().is_some_and(|it| passing.contains(&it));
            assert!(passes, "io_uring_enter: {error}");
        }
    }

    pub(super) fn take_completions(&mut self, mut take: impl FnMut(Completion)) {
        // This terminates, because no task runs to submit new operations.
        while self.take_posted(&mut take) >= COMPLETION_BATCH {
            self.enter(Wait::No);
        }
    }

    fn take_posted(&mut self, mut take: impl FnMut(Completion)) -> usize {
        let mut count = 0;
        for ended in self.ring.completion() {
            match ended.user_data() {
                WAKE_FD => self.is_wake_fd_armed = cqueue::more(ended.flags()),
                CANCEL => {}
                data => {
                    self.calls_in_flight -= usize::from(data & FILE_CALL != 0);
                    let (key, result) = ((data & !FILE_CALL) as usize, ended.result());
                    take(Completion { key, result });
                    count += 1;
                }
            }
        }
        count
    }
}

/// The first of the two limits is that for files. A zero only asks for the current one.
fn raise_worker_limit(ring: &IoUring) -> io::Result<()> {
    let (submitter, mut limits) = (ring.submitter(), [0; 2]);
    submitter.register_iowq_max_workers(&mut limits)?;
    submitter.register_iowq_max_workers(&mut [limits[0].max(IO_WORKERS_MIN), 0])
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;
    use std::thread;
    use std::time::Duration;

    use rustix::event::{EventfdFlags, eventfd};

    use super::super::executor::unpark;
    use super::*;

    /// A ring as on Linux 6.1. `None` where the tests run on epoll.
    fn old_ring() -> Option<Uring> {
        create_ring(8).ok()?;
        let wake_fd = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).unwrap();
        let mut uring = Uring::new(8, None, &Arc::new(wake_fd)).unwrap();
        uring
            .idle
            .get_or_insert_with(|| IdleWait::new(&mut uring.ring).unwrap());
        Some(uring)
    }

    #[test]
    fn an_idle_wait_ends_for_a_socket_another_thread_and_its_deadline() {
        let Some(mut uring) = old_ring() else { return };
        let (mut socket, mut peer) = UnixStream::pair().unwrap();
        let wake_fd = Arc::clone(&uring.wake_fd);
        let limit = real_now() + Duration::from_secs(30);
        for key in 0..8 {
            // SAFETY: the socket stays open until the completion has been taken.
            unsafe { uring.start_poll(key, socket.as_raw_fd(), Interest::Readable) };
            let (soon, mut waits) = (real_now() + Duration::from_millis(5), 0);
            while real_now() < soon {
                uring.enter(Wait::Until(soon));
                uring.take_completions(|_| panic!("nothing was sent"));
                waits += 1;
            }
            assert!(waits < 10, "it spins");
            thread::scope(|scope| {
                scope.spawn(|| unpark(&wake_fd));
                uring.enter(Wait::Until(limit));
                uring.take_completions(|_| panic!("nothing was sent"));
                scope.spawn(|| peer.write_all(b"x").unwrap());
                let mut completed = None;
                while completed != Some(key) {
                    uring.enter(Wait::Until(limit));
                    assert!(real_now() < limit, "a wake-up was lost");
                    uring.take_completions(|it| completed = Some(it.key));
                }
            });
            socket.read_exact(&mut [0]).unwrap();
        }
    }

    #[test]
    fn only_an_executor_that_seldom_waits_is_idle() {
        let Some(mut idle) = old_ring().and_then(|it| it.idle) else {
            return;
        };
        let mut now = real_now();
        for (micros, waits, expected) in [(100, 128, false), (100_000, 1, true), (5_000, 99, true)]
        {
            let mut is_idle = !expected;
            for _ in 0..waits {
                now += Duration::from_micros(micros);
                is_idle = idle.count_wait(now);
            }
            assert_eq!(is_idle, expected, "every {micros} µs");
        }
    }
}
