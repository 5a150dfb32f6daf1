//! Writes small files that can be rebuilt, and are too numerous to fsync individually.

use std::io;
use std::path::{Path, PathBuf};

use super::{OpenMode, Root, Storage, temporary};
use crate::sim::SimulatedDisk;

impl Storage {
    /// Replaces the files in order, without fsync. Readers see the old or the new contents, but a
    /// power loss may leave a file empty or torn.
    pub async fn write_caches(&self, files: Vec<(PathBuf, Vec<u8>)>) -> io::Result<()> {
        match &self.root {
            Root::Real(root) => root.write_caches(files).await,
            Root::Simulated(disk) => {
                for (path, bytes) in files {
                    write(disk, &path, &bytes).await?;
                }
                Ok(())
            }
        }
    }
}

async fn write(disk: &SimulatedDisk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = temporary(path);
    let file = disk.open(&temporary, OpenMode::CreateOrOpen).await?;
    file.truncate(0).await?;
    file.write_at(bytes, 0).await?;
    disk.rename(&temporary, path).await
}
