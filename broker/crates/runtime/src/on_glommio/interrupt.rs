//! Wakes an executor that parked before running its first task.
//!
//! glommio 0.9 can park with runnable tasks (see `watchdog`). If that happens in the very first
//! round, the watchdog task has not run yet. A signal interrupts the wait in the kernel, and the
//! next round runs the tasks.

#![expect(unsafe_code, reason = "signals to a thread are system calls")]

use std::os::unix::thread::JoinHandleExt;
use std::ptr;
use std::sync::Once;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

/// How long a new executor may take to run its first task before it is signalled.
const FIRST_POLL_TIMEOUT: Duration = Duration::from_millis(20);

/// Ignored by default, and otherwise only used for out-of-band socket data.
const SIGNAL: libc::c_int = libc::SIGURG;

extern "C" fn nothing(_signal: libc::c_int) {}

/// Signals the thread until it sends its first message; `None` if it exits without one.
pub(crate) fn interrupt_until<W, T>(message: &Receiver<W>, thread: &JoinHandle<T>) -> Option<W> {
    loop {
        match message.recv_timeout(FIRST_POLL_TIMEOUT) {
            Err(RecvTimeoutError::Timeout) => interrupt(thread),
            message => return message.ok(),
        }
    }
}

/// Interrupts the thread's wait for completions. Its other system calls are restarted by the kernel.
fn interrupt<T>(thread: &JoinHandle<T>) {
    static HANDLER: Once = Once::new();
    HANDLER.call_once(install_handler);
    // SAFETY: the handle was not joined, so the thread's id is valid even if it has ended.
    unsafe { libc::pthread_kill(thread.as_pthread_t(), SIGNAL) };
}

/// Installs a no-op handler unless there is one, because an ignored signal interrupts nothing.
fn install_handler() {
    // SAFETY: all fields of a signal action may be zero; the kernel fills it in.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers are null or valid for the call.
    unsafe { libc::sigaction(SIGNAL, ptr::null(), &mut action) };
    if action.sa_sigaction != libc::SIG_DFL && action.sa_sigaction != libc::SIG_IGN {
        return;
    }
    action.sa_sigaction = nothing as extern "C" fn(libc::c_int) as libc::sighandler_t;
    action.sa_flags = libc::SA_RESTART;
    // SAFETY: the handler does nothing, which is safe at any moment.
    unsafe { libc::sigaction(SIGNAL, &action, ptr::null_mut()) };
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_signal_ends_a_wait_in_the_kernel() {
        // SAFETY: pause(2) only waits for a signal that is handled.
        let thread = std::thread::spawn(|| unsafe { libc::pause() });
        let deadline = Instant::now() + Duration::from_secs(20);
        // A signal that arrives before the wait is lost, so repeat it.
        while !thread.is_finished() && Instant::now() < deadline {
            interrupt(&thread);
            std::thread::yield_now();
        }
        assert!(thread.is_finished(), "the signal has no handler");
    }
}
