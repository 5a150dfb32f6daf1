//! How an idle executor waits on kernels that lack `IORING_ENTER_NO_IOWAIT`, before Linux 6.15.
//!
//! They count every wait in `io_uring_enter` as iowait, even one for sockets. So an executor that
//! seldom waits does so in poll(2), at the price of a few more system calls. A busy one makes none.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

use io_uring::IoUring;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};

use crate::time::{Instant, real_now};

/// An executor is busy if it waits this often within `WINDOW`.
const BUSY_WAITS: u32 = 64;
const WINDOW: Duration = Duration::from_millis(64);

pub(super) struct IdleWait {
    /// The ring's eventfd, which is enabled only during a wait. Deferred completions make the ring's
    /// own descriptor readable, but from Linux 6.3 on do not wake a thread that polls it.
    completions: OwnedFd,
    window_start: Instant,
    waits: u32,
    is_idle: bool,
}

impl IdleWait {
    pub(super) fn new(ring: &mut IoUring) -> io::Result<Self> {
        let completions = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        ring.completion().disable_eventfd();
        ring.submitter().register_eventfd(completions.as_raw_fd())?;
        Ok(Self {
            completions,
            window_start: real_now(),
            waits: 0,
            is_idle: true,
        })
    }

    /// Counts a wait, and returns whether the executor is idle.
    pub(super) fn count_wait(&mut self, now: Instant) -> bool {
        self.waits += 1;
        let has_passed = now.duration_since(self.window_start) >= WINDOW;
        if has_passed || self.waits == BUSY_WAITS {
            (self.is_idle, self.window_start, self.waits) = (has_passed, now, 0);
        }
        self.is_idle
    }

    /// Blocks until the ring has work, `wake_fd` is written or `deadline` passes. May return early.
    pub(super) fn wait(&self, ring: &mut IoUring, wake_fd: &OwnedFd, deadline: Option<Instant>) {
        ring.completion().enable_eventfd();
        // Either the kernel sees the flag, or poll(2) finds the ring readable.
        fence(Ordering::SeqCst);
        #[expect(unsafe_code, reason = "the ring lends only a raw descriptor")]
        // SAFETY: the ring outlives this function.
        let ring_fd = unsafe { BorrowedFd::borrow_raw(ring.as_raw_fd()) };
        let mut polled = [
            PollFd::new(&ring_fd, PollFlags::IN),
            PollFd::new(&self.completions, PollFlags::IN),
            // The ring polls it too, but one eventfd signals another only after an RCU grace period.
            PollFd::new(wake_fd, PollFlags::IN),
        ];
        let left = deadline.map(|it| it.duration_since(real_now()));
        let left = left.and_then(|it| Timespec::try_from(it).ok());
        // After a signal, the executor waits again.
        let _ = poll(&mut polled, left.as_ref());
        ring.completion().disable_eventfd();
        for counter in polled[1..].iter().filter(|it| !it.revents().is_empty()) {
            // If it is not reset, the next wait only returns early.
            let _ = rustix::io::read(counter, &mut [0_u8; 8]);
        }
    }
}
