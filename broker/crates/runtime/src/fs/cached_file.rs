//! A file that is written through the page cache.

mod write_thread;

use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::super::real::CachedWrites;
use super::super::sim::SimulatedCachedFile;
use super::{Root, Storage, at};
use write_thread::WriteThread;

/// Writes survive a process crash as soon as the call returns, but a power loss may drop any part of
/// them.
pub struct CachedFile(Inner);

enum Inner {
    Real(std::fs::File),
    Simulated(SimulatedCachedFile),
}

impl Storage {
    /// Opens or creates a file of `len` bytes, with its blocks allocated.
    pub async fn open_cached(&self, path: &Path, len: usize) -> io::Result<CachedFile> {
        let opened = match &self.root {
            Root::Real(root) => root.open_cached(path, len).await.map(Inner::Real),
            Root::Simulated(disk) => disk.open_cached(path, len).await.map(Inner::Simulated),
        };
        opened
            .map(CachedFile)
            .map_err(|error| at("open", path, &error))
    }
}

impl CachedFile {
    /// Copies the bytes to the page cache, which takes about a microsecond for each block. It blocks
    /// the thread while the file system is frozen, or while the kernel throttles dirty pages.
    pub fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        match &self.0 {
            Inner::Real(file) => file.write_all_at(bytes, position),
            Inner::Simulated(file) => file.write_at(bytes, position),
        }
    }

    /// Starts the thread that makes this file's writes. It shares the caller's core.
    #[doc(hidden)]
    pub fn into_writer(self) -> io::Result<CachedWriter> {
        Ok(CachedWriter(match self.0 {
            Inner::Real(file) => {
                let mut writes = CachedWrites::default();
                Writer::Real(WriteThread::start(move |bytes, position| {
                    writes.add(position, bytes.len());
                    file.write_all_at(bytes, position)
                })?)
            }
            Inner::Simulated(file) => Writer::Simulated(Rc::new(file)),
        }))
    }
}

/// A [`CachedFile`] for an executor, which stops waiting for a write after a millisecond. Dropping
/// it waits for a delayed write.
pub struct CachedWriter(Writer);

enum Writer {
    Real(WriteThread),
    Simulated(Rc<SimulatedCachedFile>),
}

/// What has become of a write when [`CachedWriter::write_at`] returns.
#[must_use = "the bytes may not be written yet"]
pub enum CachedWrite {
    Ended(io::Result<()>),
    /// The future must resolve before the next write begins.
    Delayed(LocalBoxFuture<'static, io::Result<()>>),
}

impl CachedWriter {
    /// Writes the first `len` bytes of `buffer`. A delayed write takes the buffer, and leaves an empty
    /// one.
    pub fn write_at(&self, buffer: &mut Vec<u8>, len: usize, position: u64) -> CachedWrite {
        assert!(len <= buffer.len(), "a part lies within the whole");
        match &self.0 {
            Writer::Real(thread) => thread.write_at(buffer, len, position),
            Writer::Simulated(file) if file.delays_next_write() => {
                let (file, buffer) = (Rc::clone(file), std::mem::take(buffer));
                let write = async move { file.write_delayed(&buffer[..len], position).await };
                CachedWrite::Delayed(Box::pin(write))
            }
            Writer::Simulated(file) => CachedWrite::Ended(file.write_at(&buffer[..len], position)),
        }
    }
}

impl CachedWrite {
    /// Waits for the write, if it is delayed.
    pub async fn result(self) -> io::Result<()> {
        match self {
            Self::Ended(result) => result,
            Self::Delayed(write) => write.await,
        }
    }
}
