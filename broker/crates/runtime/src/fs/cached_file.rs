//! A file that is written through the page cache.

use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::super::sim::SimulatedCachedFile;
use super::{Root, Storage, at};

/// Writes do not wait for the disk. They survive a process crash as soon as the call returns, but a
/// power loss may drop any part of them.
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
    /// Copies the bytes to the page cache, which takes about a microsecond for each block.
    pub fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        match &self.0 {
            Inner::Real(file) => file.write_all_at(bytes, position),
            Inner::Simulated(file) => file.write_at(bytes, position),
        }
    }
}
