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

use rustix::fs::{OFlags, fcntl_setfl, fstatfs};

use super::super::buffer::BLOCK;
use super::super::fs::OpenMode;
use super::descriptor::Descriptor;
use super::file_call::{FileCall, Submission, Transfer};
use super::operations::{Operation, OwnedResources};
use super::{Buffer, blocking, inline_writes};

pub(crate) struct File {
    descriptor: Arc<Descriptor>,
    write_submission: Submission,
}

impl File {
    pub(crate) async fn open(path: &Path, mode: OpenMode) -> io::Result<Self> {
        let flags = match mode {
            OpenMode::Read => libc::O_RDONLY,
            OpenMode::ReadWrite => libc::O_RDWR,
            OpenMode::CreateNew => libc::O_RDWR | libc::O_CREAT | libc::O_EXCL,
            OpenMode::CreateOrOpen => libc::O_RDWR | libc::O_CREAT,
        };
        let c_path = Rc::new(CString::new(path.as_os_str().as_bytes())?);
        let open = FileCall::Open {
            path: c_path.as_ptr(),
            flags: flags | libc::O_CLOEXEC,
        };
        // SAFETY: the call refers only to the path, which the operation owns.
        let opened = unsafe { Operation::start(open, OwnedResources::PathToOpen(c_path)) }.await?;
        // SAFETY: the descriptor is newly opened and has no other owner.
        let file = unsafe { OwnedFd::from_raw_fd(opened as RawFd) };
        match fcntl_setfl(&file, OFlags::DIRECT) {
            // tmpfs rejects `O_DIRECT` before Linux 6.6, and does not need it.
            Err(rejected) if fstatfs(&file)?.f_type != libc::TMPFS_MAGIC => Err(rejected.into()),
            _ => Ok(Self {
                write_submission: match inline_writes::may_block(file.as_fd(), path) {
                    true => Submission::OnWorker,
                    false => Submission::Inline,
                },
                descriptor: Arc::new(Descriptor::new(file)),
            }),
        }
    }

    /// Writes part of a buffer, which must not change meanwhile. Returns the bytes written.
    pub(crate) async fn write(
        &self,
        buffer: Rc<Buffer>,
        part: Range<usize>,
        position: u64,
    ) -> io::Result<usize> {
        assert!(part.end <= buffer.len(), "a part lies within the whole");
        let start = buffer.start().as_ptr().wrapping_add(part.start);
        let write = FileCall::Write(
            self.transfer(start.cast_const(), part.len(), position),
            self.write_submission,
        );
        let resources = OwnedResources::FileAndMemory(Arc::clone(&self.descriptor), buffer);
        // SAFETY: the call refers only to the file and the buffer, which the operation owns.
        unsafe { Operation::start(write, resources) }.await
    }

    /// As [`File::write`], for parts of several buffers.
    pub(crate) async fn write_vectored(
        &self,
        parts: &[(Rc<Buffer>, Range<usize>)],
        position: u64,
    ) -> io::Result<usize> {
        let parts = parts.iter().map(|(buffer, part)| {
            assert!(part.end <= buffer.len(), "a part lies within the whole");
            let vector = libc::iovec {
                iov_base: buffer.start().as_ptr().wrapping_add(part.start).cast(),
                iov_len: part.len(),
            };
            (vector, Rc::clone(buffer))
        });
        let memory: Rc<(Vec<_>, Vec<_>)> = Rc::new(parts.unzip());
        let vectors = &memory.0;
        let write = FileCall::WriteVectored(
            self.transfer(vectors.as_ptr(), vectors.len(), position),
            self.write_submission,
        );
        let resources = OwnedResources::FileAndMemory(Arc::clone(&self.descriptor), memory);
        // SAFETY: the operation owns the file, the vectors and the buffers that they point to.
        unsafe { Operation::start(write, resources) }.await
    }

    /// Reads whole blocks, at least one.
    pub(crate) async fn read(&self, position: u64, len: usize) -> io::Result<ReadBytes> {
        debug_assert!(len.is_multiple_of(BLOCK), "a direct read has whole blocks");
        let buffer = Arc::new(Buffer::new(len));
        let read = FileCall::Read(self.transfer(buffer.start().as_ptr(), len, position));
        let memory = Rc::new(Arc::clone(&buffer));
        let resources = OwnedResources::FileAndMemory(Arc::clone(&self.descriptor), memory);
        // SAFETY: the operation owns the file and the buffer, and nothing else accesses the buffer.
        let len = unsafe { Operation::start(read, resources) }.await?;
        Ok(ReadBytes { buffer, len })
    }

    pub(crate) async fn sync_data(&self) -> io::Result<()> {
        // SAFETY: the call refers only to this file.
        unsafe { self.change(FileCall::SyncData(self.descriptor.as_raw_fd())) }.await
    }

    pub(crate) async fn allocate(
        &self,
        position: u64,
        len: u64,
        keeps_length: bool,
    ) -> io::Result<()> {
        let mode = if keeps_length {
            libc::FALLOC_FL_KEEP_SIZE
        } else {
            0
        };
        let fd = self.descriptor.as_raw_fd();
        let call = FileCall::Allocate {
            fd,
            position,
            len,
            mode,
        };
        // SAFETY: the call refers only to this file.
        unsafe { self.change(call) }.await
    }

    /// Uses the blocking thread, because io_uring has no ftruncate before Linux 6.9.
    pub(crate) async fn truncate(&self, len: u64) -> io::Result<()> {
        let file = Arc::clone(&self.descriptor);
        blocking(move || Ok(rustix::fs::ftruncate(&**file, len)?)).await
    }

    pub(crate) async fn close(self) -> io::Result<()> {
        let Some(file) = Arc::into_inner(self.descriptor) else {
            return Ok(()); // it is closed when the last abandoned operation ends
        };
        let close = FileCall::Close(file.into_inner().into_raw_fd());
        // SAFETY: we were the descriptor's only owner, and ownership passes to the operation.
        unsafe { Operation::start(close, OwnedResources::Nothing) }
            .await
            .map(drop)
    }

    /// # Safety
    /// `call` must refer to no memory, and to no descriptor but this file's.
    async unsafe fn change(&self, call: FileCall) -> io::Result<()> {
        // SAFETY: as the caller promises.
        unsafe { Operation::start(call, OwnedResources::File(Arc::clone(&self.descriptor))) }
            .await
            .map(drop)
    }

    fn transfer<P>(&self, start: P, count: usize, position: u64) -> Transfer<P> {
        Transfer {
            fd: self.descriptor.as_raw_fd(),
            start,
            count: u32::try_from(count).expect("a single I/O is bounded"),
            position,
        }
    }
}

impl AsFd for File {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

/// The result of one read.
#[derive(Clone)]
pub(crate) struct ReadBytes {
    buffer: Arc<Buffer>,
    len: usize,
}

impl AsRef<[u8]> for ReadBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Deref for ReadBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: the kernel has initialised `len` bytes, and the buffer is never written again.
        unsafe { std::slice::from_raw_parts(self.buffer.start().as_ptr(), self.len) }
    }
}
