//! Single operations on a file that is opened with `O_DIRECT`.

#![expect(unsafe_code, reason = "the kernel is given addresses and descriptors")]

use std::ffi::CString;
use std::io;
use std::ops::{Deref, Range};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use io_uring::opcode;
use io_uring::squeue::Entry;
use io_uring::types::{Fd, FsyncFlags};
use rustix::fs::{OFlags, fcntl_setfl, fstatfs};

use super::super::fs::OpenMode;
use super::operations::{Holds, Operation};
use super::{Buffer, blocking};

pub(crate) struct File(Arc<OwnedFd>);

impl File {
    pub(crate) async fn open(path: &Path, mode: OpenMode) -> io::Result<Self> {
        let flags = match mode {
            OpenMode::Read => libc::O_RDONLY,
            OpenMode::ReadWrite => libc::O_RDWR,
            OpenMode::CreateNew => libc::O_RDWR | libc::O_CREAT | libc::O_EXCL,
            OpenMode::CreateOrOpen => libc::O_RDWR | libc::O_CREAT,
        };
        let path = Rc::new(CString::new(path.as_os_str().as_bytes())?);
        let open = opcode::OpenAt::new(Fd(libc::AT_FDCWD), path.as_ptr());
        let open = open.flags(flags | libc::O_CLOEXEC).mode(0o666).build();
        // SAFETY: it names only the path.
        let opened = unsafe { Operation::start(open, Holds::PathToOpen(path)) }.await?;
        // SAFETY: the kernel has opened it for us.
        let file = unsafe { OwnedFd::from_raw_fd(opened as RawFd) };
        match fcntl_setfl(&file, OFlags::DIRECT) {
            // Before Linux 6.6 tmpfs refuses it, and there it changes nothing.
            Err(refused) if fstatfs(&file)?.f_type != libc::TMPFS_MAGIC => Err(refused.into()),
            _ => Ok(Self(Arc::new(file))),
        }
    }

    /// Writes a part of a buffer, which stays as it is meanwhile, and says how much was written.
    pub(crate) async fn write(
        &self,
        buffer: Rc<Buffer>,
        part: Range<usize>,
        position: u64,
    ) -> io::Result<usize> {
        assert!(part.end <= buffer.len(), "a part lies within the whole");
        let start = buffer.start().as_ptr().wrapping_add(part.start);
        let write = opcode::Write::new(self.fd(), start, length(part.len())).offset(position);
        let holds = Holds::FileAndMemory(Arc::clone(&self.0), buffer);
        // SAFETY: it names the file, and bytes within the buffer.
        unsafe { Operation::start(write.build(), holds) }.await
    }

    /// Reads whole blocks, at least one.
    pub(crate) async fn read(&self, position: u64, len: usize) -> io::Result<ReadBytes> {
        let buffer = Rc::new(Buffer::new(len));
        let read = opcode::Read::new(self.fd(), buffer.start().as_ptr(), length(len));
        let holds = Holds::FileAndMemory(Arc::clone(&self.0), buffer.clone());
        // SAFETY: it names the file and the buffer, which nobody else has.
        let len = unsafe { Operation::start(read.offset(position).build(), holds) }.await?;
        Ok(ReadBytes { buffer, len })
    }

    pub(crate) async fn sync_data(&self) -> io::Result<()> {
        let sync = opcode::Fsync::new(self.fd()).flags(FsyncFlags::DATASYNC);
        // SAFETY: it names only the file.
        unsafe { self.change(sync.build()) }.await
    }

    /// Reserves space from the file's start up to `end`.
    pub(crate) async fn allocate(&self, end: u64, keeps_length: bool) -> io::Result<()> {
        let mode = if keeps_length {
            libc::FALLOC_FL_KEEP_SIZE
        } else {
            0
        };
        let allocate = opcode::Fallocate::new(self.fd(), end).mode(mode);
        // SAFETY: it names only the file.
        unsafe { self.change(allocate.build()) }.await
    }

    /// The ring can do this only since Linux 6.9.
    pub(crate) async fn truncate(&self, len: u64) -> io::Result<()> {
        let file = Arc::clone(&self.0);
        blocking(move || Ok(rustix::fs::ftruncate(file, len)?)).await
    }

    pub(crate) async fn close(self) -> io::Result<()> {
        let Some(file) = Arc::into_inner(self.0) else {
            return Ok(()); // it is closed when the last abandoned operation ends
        };
        let close = opcode::Close::new(Fd(file.into_raw_fd())).build();
        // SAFETY: the descriptor was ours alone, and is the operation's now.
        unsafe { Operation::start(close, Holds::Nothing) }
            .await
            .map(drop)
    }

    /// # Safety
    /// The entry names nothing but this file.
    async unsafe fn change(&self, entry: Entry) -> io::Result<()> {
        // SAFETY: as the caller promises.
        unsafe { Operation::start(entry, Holds::File(Arc::clone(&self.0))) }
            .await
            .map(drop)
    }

    fn fd(&self) -> Fd {
        Fd(self.0.as_raw_fd())
    }
}

impl AsFd for File {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a single I/O is bounded")
}

/// What one read brought.
#[derive(Clone)]
pub(crate) struct ReadBytes {
    buffer: Rc<Buffer>,
    len: usize,
}

impl Deref for ReadBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: the kernel has written so many bytes of the buffer, and nobody writes to it again.
        unsafe { std::slice::from_raw_parts(self.buffer.start().as_ptr(), self.len) }
    }
}
