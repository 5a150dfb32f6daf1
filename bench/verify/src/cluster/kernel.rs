//! The system calls that the standard library lacks.

#![expect(unsafe_code, reason = "each call takes numbers alone")]

use std::io;
use std::process::Child;

use libc::c_int;

fn checked(result: c_int) -> io::Result<()> {
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The child must not have been reaped, so that its pid cannot have been reused.
pub(crate) fn signal(child: &Child, signal: c_int) -> io::Result<()> {
    signal_process(child.id(), signal)
}

/// The process must not have been reaped either.
pub(super) fn signal_process(id: u32, signal: c_int) -> io::Result<()> {
    let id = libc::pid_t::try_from(id).map_err(io::Error::other)?;
    // SAFETY: kill(2) touches no memory of ours.
    checked(unsafe { libc::kill(id, signal) })
}

/// Has this process killed when the thread ends that started it, even if it is paused then.
pub(crate) fn die_with_parent() -> io::Result<()> {
    // SAFETY: with this option prctl(2) takes one number.
    checked(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong) })
}

/// Gives this thread and its future children a private mount namespace.
pub(super) fn unshare_mounts() -> io::Result<()> {
    // SAFETY: unshare(2) touches no memory of ours, and with this flag no file descriptor.
    checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })
}
