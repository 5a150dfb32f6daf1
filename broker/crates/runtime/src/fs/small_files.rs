//! Batched operations on many small files, for startup and for creating large topics.
//!
//! Each batch is one round trip to the blocking thread. Reads run in parallel. Durability comes
//! from one syncfs(2) where that is fast, and from parallel fsyncs otherwise.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use corelog_collections::InsertAll;
use futures_util::future::join_all;

use super::{BLOCK, DirEntry, OpenMode, Root, Storage, at, is_full, temporary};
use crate::sim::SimulatedDisk;

/// A path, and the bytes to write at position 0.
pub type SmallFile = (PathBuf, Vec<u8>);
/// A path, a position, and the bytes from there to the end of the file.
pub type FileEnd = (PathBuf, u64, Vec<u8>);

/// A path, a position, and the maximum number of bytes to read.
pub type Part = (PathBuf, u64, usize);

/// The bytes read, which are fewer at the end of the file, and the file's length.
pub type PartRead = io::Result<(Vec<u8>, u64)>;

/// What happens to a file's old contents beyond the written bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrailingBytes {
    /// The file is truncated to the written bytes.
    Cut,
    /// The last written block is padded with zeros, and the rest is kept. With online discard,
    /// truncation can be as slow as an fsync.
    Kept,
}

impl Storage {
    /// Runs [`Storage::list`] on each directory.
    pub async fn list_folders(&self, dirs: Vec<PathBuf>) -> Vec<io::Result<Vec<DirEntry>>> {
        match &self.root {
            Root::Real(root) => root.list_folders(dirs).await,
            Root::Simulated(_) => join_all(dirs.iter().map(|dir| self.list(dir))).await,
        }
    }

    /// Checks that each directory can be renamed into `to`, and that its files are writable. It may
    /// be on another file system, or owned by another user.
    pub async fn check_movable(&self, dirs: Vec<PathBuf>, to: &Path) -> Vec<io::Result<()>> {
        match &self.root {
            Root::Real(root) => root.check_movable(dirs, to).await,
            Root::Simulated(_) => {
                let list = async |dir| self.list(dir).await.map(drop);
                join_all(dirs.iter().map(|dir| list(dir))).await
            }
        }
    }

    /// Reads parts of files.
    pub async fn read_parts(&self, parts: Vec<Part>) -> Vec<PartRead> {
        match &self.root {
            Root::Real(root) => root.read_parts(parts).await,
            Root::Simulated(disk) => {
                join_all(parts.into_iter().map(|part| read_part(disk, part))).await
            }
        }
    }

    /// Creates directories whose parents exist, and returns which of them are new. Each is durable
    /// once its parent is fsynced.
    pub async fn create_folders(&self, dirs: Vec<PathBuf>) -> io::Result<Vec<bool>> {
        match &self.root {
            Root::Real(root) => root.create_folders(dirs).await,
            Root::Simulated(disk) => {
                let mut new = Vec::new();
                for dir in dirs {
                    let exists = self.exists(&dir).await?;
                    if !exists {
                        let created = disk.create_dir_all(&dir).await;
                        created.map_err(|error| at("create directory", &dir, &error))?;
                    }
                    new.push(!exists);
                }
                Ok(new)
            }
        }
    }

    /// Overwrites small files in place from position 0. Not durable until [`Storage::sync_files`].
    pub async fn write_files(
        &self,
        files: Vec<SmallFile>,
        trailing: TrailingBytes,
    ) -> io::Result<()> {
        match &self.root {
            Root::Real(root) => {
                let write = || root.write_files(files.clone(), trailing);
                root.descriptors.retry_when_exhausted(write).await
            }
            Root::Simulated(disk) => {
                for (path, bytes) in files {
                    let written = write_in_place(disk, &path, bytes, trailing).await;
                    written.map_err(|error| at("write", &path, &error))?;
                }
                Ok(())
            }
        }
    }

    /// Replaces each file's contents from a position onwards, creating the file if needed. Not
    /// durable until [`Storage::sync_files`]; before that, a power loss may tear the block that
    /// contains the position.
    pub async fn write_ends(&self, ends: Vec<FileEnd>) -> io::Result<()> {
        match &self.root {
            Root::Real(root) => {
                let write = || root.write_ends(ends.clone());
                root.descriptors.retry_when_exhausted(write).await
            }
            Root::Simulated(disk) => {
                for (path, position, bytes) in ends {
                    let written = write_end(disk, &path, position, &bytes).await;
                    written.map_err(|error| at("write", &path, &error))?;
                }
                Ok(())
            }
        }
    }

    /// Makes the files and their directory entries durable. As with [`super::File::sync_data`], an
    /// error must not be retried.
    pub async fn sync_files(&self, files: &[PathBuf]) -> io::Result<()> {
        match &self.root {
            Root::Real(root) => {
                let paths = || {
                    files
                        .iter()
                        .map(PathBuf::as_path)
                        .chain(parent_directories(files))
                };
                root.descriptors
                    .retry_when_exhausted(|| root.sync_all(paths()))
                    .await
            }
            Root::Simulated(disk) => {
                let together: Vec<&Path> = files.iter().map(PathBuf::as_path).collect();
                if disk.sync_together(&together).await? {
                    return Ok(());
                }
                for file in files {
                    let open = disk.open(file, OpenMode::Read).await?;
                    open.sync_data().await?;
                }
                sync_parent_directories(disk, files).await
            }
        }
    }

    /// Replaces each file atomically, like [`Storage::replace_file`]. The directories must exist.
    /// After an error, some files may have been replaced.
    pub async fn replace_files(&self, files: Vec<SmallFile>) -> io::Result<()> {
        let (paths, contents): (Vec<PathBuf>, Vec<Vec<u8>>) = files.into_iter().unzip();
        let temporaries: Vec<PathBuf> = paths.iter().map(|path| temporary(path)).collect();
        let files = temporaries.iter().cloned().zip(contents).collect();
        if let Err(error) = self.write_files(files, TrailingBytes::Cut).await {
            if is_full(&error) {
                // Free the space taken by the partial files.
                for temporary in &temporaries {
                    let _ = self.remove_file(temporary).await;
                }
            }
            return Err(error);
        }
        self.sync_files(&temporaries).await?;
        match &self.root {
            Root::Real(root) => {
                let renamed = temporaries.into_iter().zip(paths.clone()).collect();
                root.rename_files(renamed).await?;
                let sync = || root.sync_all(parent_directories(&paths));
                root.descriptors.retry_when_exhausted(sync).await
            }
            Root::Simulated(disk) => {
                for (from, to) in temporaries.iter().zip(&paths) {
                    disk.rename(from, to).await?;
                }
                sync_parent_directories(disk, &paths).await
            }
        }
    }
}

fn parent_directories(files: &[PathBuf]) -> BTreeSet<&Path> {
    files.iter().filter_map(|file| file.parent()).insert_all()
}

async fn read_part(disk: &SimulatedDisk, (path, position, len): Part) -> PartRead {
    let file = disk.open(&path, OpenMode::Read).await?;
    Ok((file.read_at(position, len).await?, file.len()?))
}

/// Mirrors the real back end.
async fn write_in_place(
    disk: &SimulatedDisk,
    path: &Path,
    mut bytes: Vec<u8>,
    trailing: TrailingBytes,
) -> io::Result<()> {
    let file = disk.open(path, OpenMode::CreateOrOpen).await?;
    let length = bytes.len();
    if file.len()? > 0 {
        bytes.resize(length.next_multiple_of(BLOCK), 0);
    }
    file.write_at(&bytes, 0).await?;
    if trailing == TrailingBytes::Cut && file.len()? > length as u64 {
        file.truncate(length as u64).await?;
    }
    Ok(())
}

async fn write_end(
    disk: &SimulatedDisk,
    path: &Path,
    position: u64,
    bytes: &[u8],
) -> io::Result<()> {
    let file = disk.open(path, OpenMode::CreateOrOpen).await?;
    if !bytes.is_empty() {
        file.write_at(bytes, position).await?;
    }
    let end = position + bytes.len() as u64;
    if file.len()? != end {
        file.truncate(end).await?;
    }
    Ok(())
}

async fn sync_parent_directories(disk: &SimulatedDisk, files: &[PathBuf]) -> io::Result<()> {
    for dir in parent_directories(files) {
        disk.sync_dir(dir).await?;
    }
    Ok(())
}
