//! The file operations, each as an io_uring entry and as the equivalent blocking system call.

#![expect(unsafe_code, reason = "the kernel is given addresses and descriptors")]

use std::io;
use std::os::fd::RawFd;

use io_uring::opcode;
use io_uring::squeue::{Entry, Flags};
use io_uring::types::{Fd, FsyncFlags};

/// Of a new file, before the umask.
const PERMISSIONS: libc::mode_t = 0o666;

/// It borrows its memory and descriptor from the operation's `OwnedResources`.
pub(super) enum FileCall {
    Open {
        path: *const libc::c_char,
        flags: i32,
    },
    Read(Transfer<*mut u8>),
    Write(Transfer<*const u8>, Submission),
    WriteVectored(Transfer<*const libc::iovec>, Submission),
    SyncData(RawFd),
    Allocate {
        fd: RawFd,
        position: u64,
        len: u64,
        mode: i32,
    },
    Close(RawFd),
}

pub(super) struct Transfer<Pointer> {
    pub(super) fd: RawFd,
    pub(super) start: Pointer,
    /// Of bytes, or of vectors.
    pub(super) count: u32,
    pub(super) position: u64,
}

/// Where io_uring begins a call.
#[derive(Clone, Copy)]
pub(super) enum Submission {
    Inline,
    OnWorker,
}

impl Submission {
    fn flags(self) -> Flags {
        match self {
            Self::Inline => Flags::empty(),
            Self::OnWorker => Flags::ASYNC,
        }
    }
}

// SAFETY: only the kernel dereferences the pointers, on whichever thread makes the call.
unsafe impl Send for FileCall {}

impl FileCall {
    #[inline]
    pub(super) fn into_entry(self) -> Entry {
        match self {
            Self::Open { path, flags } => opcode::OpenAt::new(Fd(libc::AT_FDCWD), path)
                .flags(flags)
                .mode(PERMISSIONS)
                .build(),
            Self::Read(it) => opcode::Read::new(Fd(it.fd), it.start, it.count)
                .offset(it.position)
                .build(),
            Self::Write(it, submission) => opcode::Write::new(Fd(it.fd), it.start, it.count)
                .offset(it.position)
                .build()
                .flags(submission.flags()),
            Self::WriteVectored(it, submission) => {
                opcode::Writev::new(Fd(it.fd), it.start, it.count)
                    .offset(it.position)
                    .build()
                    .flags(submission.flags())
            }
            Self::SyncData(fd) => opcode::Fsync::new(Fd(fd))
                .flags(FsyncFlags::DATASYNC)
                .build(),
            Self::Allocate {
                fd,
                position,
                len,
                mode,
            } => opcode::Fallocate::new(Fd(fd), len)
                .offset(position)
                .mode(mode)
                .build(),
            Self::Close(fd) => opcode::Close::new(Fd(fd)).build(),
        }
    }

    /// Blocks, and returns what io_uring would: a count or a descriptor, or the negated errno.
    ///
    /// # Safety
    /// The addresses and the descriptor must be valid until it returns.
    pub(super) unsafe fn run(self) -> i32 {
        // SAFETY: as the caller promises. Linux moves less than 2 GiB in a call, so counts fit.
        let result = unsafe {
            match self {
                Self::Open { path, flags } => libc::open(path, flags, PERMISSIONS),
                Self::Read(it) => {
                    libc::pread(it.fd, it.start.cast(), it.count as _, it.position as _) as i32
                }
                Self::Write(it, _) => {
                    libc::pwrite(it.fd, it.start.cast(), it.count as _, it.position as _) as i32
                }
                Self::WriteVectored(it, _) => {
                    libc::pwritev(it.fd, it.start, it.count as _, it.position as _) as i32
                }
                Self::SyncData(fd) => libc::fdatasync(fd),
                Self::Allocate {
                    fd,
                    position,
                    len,
                    mode,
                } => libc::fallocate(fd, mode, position as _, len as _),
                Self::Close(fd) => libc::close(fd),
            }
        };
        match result {
            0.. => result,
            _ => -io::Error::last_os_error()
                .raw_os_error()
                .unwrap_or(libc::EIO),
        }
    }
}
