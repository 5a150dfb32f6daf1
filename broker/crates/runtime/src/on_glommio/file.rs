//! Single operations on a file that is opened with `O_DIRECT`.

#![expect(unsafe_code, reason = "memory and descriptors that glommio owns")]

use std::fs;
use std::io::{self, Write};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::ptr::NonNull;
use std::rc::Rc;

use glommio::GlommioError;
use glommio::io::{DmaBuffer, DmaFile, OpenOptions, ReadResult};
use rustix::fs::{FallocateFlags, fallocate};

use super::super::buffer::BLOCK;
use super::super::fs::OpenMode;
use super::blocking::{blocking, counted};
use super::gate::gated;

/// Repeated to fill the file of [`probe_iopoll`]. Copy tools would turn zeros into a hole.
const PROBE_TEXT: &[u8] =
    b"corelog-broker reads this block at every start, before any other file.\n";

pub(crate) struct File(DmaFile);

impl File {
    pub(crate) async fn open(path: &Path, mode: OpenMode) -> io::Result<Self> {
        open_direct(path, mode).await.map(Self)
    }

    /// glommio writes whole buffers only: a part of one is copied.
    pub(crate) async fn write(
        &self,
        buffer: Rc<Buffer>,
        part: Range<usize>,
        position: u64,
    ) -> io::Result<usize> {
        self.write_vectored(&[(buffer, part)], position).await
    }

    /// Copies the parts into one buffer, unless they are a whole one.
    pub(crate) async fn write_vectored(
        &self,
        parts: &[(Rc<Buffer>, Range<usize>)],
        position: u64,
    ) -> io::Result<usize> {
        let whole = match parts {
            [(buffer, part)] if *part == (0..buffer.memory.len()) => Rc::clone(&buffer.memory),
            _ => {
                let copy = Buffer::new(parts.iter().map(|(_, part)| part.len()).sum());
                let mut at = 0;
                for (buffer, part) in parts {
                    assert!(part.start <= part.end, "a range runs forward");
                    assert!(
                        part.end <= buffer.memory.len(),
                        "a part lies within the whole"
                    );
                    // SAFETY: the part lies within its buffer, and the copy is new and holds all parts.
                    unsafe {
                        copy.start
                            .add(at)
                            .copy_from_nonoverlapping(buffer.start.add(part.start), part.len())
                    };
                    at += part.len();
                }
                copy.memory
            }
        };
        gated(self.0.write_rc_at(whole, position))
            .await
            .map_err(to_io_error)
    }

    pub(crate) async fn read(&self, position: u64, len: usize) -> io::Result<ReadResult> {
        gated(self.0.read_at_aligned(position, len))
            .await
            .map_err(to_io_error)
    }

    pub(crate) async fn sync_data(&self) -> io::Result<()> {
        gated(self.0.fdatasync()).await.map_err(to_io_error)
    }

    /// Uses the blocking thread, because glommio allocates only from the start of a file.
    pub(crate) async fn allocate(
        &self,
        position: u64,
        len: u64,
        keeps_length: bool,
    ) -> io::Result<()> {
        let mut mode = FallocateFlags::empty();
        mode.set(FallocateFlags::KEEP_SIZE, keeps_length);
        let Ok(file) = self.as_fd().try_clone_to_owned() else {
            // No descriptor is left.
            return Ok(fallocate(self, mode, position, len)?);
        };
        blocking(move || Ok(fallocate(file, mode, position, len)?)).await
    }

    pub(crate) async fn truncate(&self, len: u64) -> io::Result<()> {
        counted(gated(self.0.truncate(len)))
            .await
            .map_err(to_io_error)
    }

    pub(crate) async fn close(self) -> io::Result<()> {
        gated(self.0.close()).await.map_err(to_io_error)
    }
}

impl AsFd for File {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the descriptor is open as long as the file.
        unsafe { BorrowedFd::borrow_raw(self.0.as_raw_fd()) }
    }
}

/// Aligned memory, which the kernel may have registered.
#[derive(Debug)]
pub(crate) struct Buffer {
    memory: Rc<DmaBuffer>,
    start: NonNull<u8>,
}

impl Buffer {
    pub(crate) fn new(len: usize) -> Self {
        let mut memory = glommio::allocate_dma_buffer(len);
        Self {
            start: NonNull::new(memory.as_mut_ptr()).expect("glommio's buffers exist"),
            memory: Rc::new(memory),
        }
    }

    pub(crate) fn start(&self) -> NonNull<u8> {
        self.start
    }

    /// Whether no write in flight uses the buffer.
    pub(crate) fn is_unshared(&self) -> bool {
        Rc::strong_count(&self.memory) == 1
    }
}

/// Opens a file that holds data before any other on this device. glommio reads from the first file
/// it opens to find out whether the device can be polled. On an empty file that read succeeds
/// without reaching the device, and every later read fails with EOPNOTSUPP.
pub(crate) async fn probe_iopoll(path: PathBuf) -> io::Result<()> {
    let probe = path.clone();
    blocking(move || {
        let block: Vec<u8> = PROBE_TEXT.iter().copied().cycle().take(BLOCK).collect();
        // Compare the contents: a hole has the right length, but reading it never reaches the
        // device.
        if fs::read(&probe).is_ok_and(|found| found == block) {
            return Ok(());
        }
        let mut file = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(probe)?;
        file.write_all(&block)?;
        file.sync_all()
    })
    .await?;
    let file = gated(DmaFile::open(&path)).await.map_err(to_io_error)?;
    gated(file.close()).await.map_err(to_io_error)
}

/// Unwraps the OS error, since glommio's message is meant for debugging.
fn to_io_error(error: GlommioError<()>) -> io::Error {
    match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => error.into(),
    }
}

/// Opens a file that may be renamed or unlinked concurrently. glommio looks up the file system by
/// path after opening, and panics if the path is gone, so it is given `/proc/self/fd/N`.
async fn open_direct(path: &Path, mode: OpenMode) -> io::Result<DmaFile> {
    let mut options = OpenOptions::new();
    options.read(true).write(mode != OpenMode::Read);
    let mut named = options.clone();
    match mode {
        OpenMode::Read | OpenMode::ReadWrite => {}
        OpenMode::CreateNew => {
            named.create_new(true);
        }
        OpenMode::CreateOrOpen => {
            named.create(true);
        }
    }
    let named = gated(named.buffered_open(path))
        .await
        .map_err(to_io_error)?;
    let lasting = format!("/proc/self/fd/{}", named.as_raw_fd());
    let direct = gated(options.dma_open(&lasting)).await.map_err(to_io_error);
    gated(named.close()).await.map_err(to_io_error)?;
    direct
}
