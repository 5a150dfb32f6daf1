//! Operations on files that another program, such as `cp`, may have copied: detecting that a file
//! is a copy, and fsyncing it.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::{Root, Storage, at};

/// What stat(2) tells of a file's identity. Times are nanoseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileStamp {
    /// The inode's number, which a new file may get again.
    pub inode: u64,
    /// The ctime, which no copy preserves.
    pub changed_ns: i64,
    /// The mtime. A write sets both times, and a copy may then set this one back.
    pub modified_ns: i64,
}

impl FileStamp {
    #[doc(hidden)]
    pub fn of(found: &Metadata) -> Self {
        let nanos = |seconds: i64, rest| seconds.saturating_mul(1_000_000_000).saturating_add(rest);
        Self {
            inode: found.ino(),
            changed_ns: nanos(found.ctime(), found.ctime_nsec()),
            modified_ns: nanos(found.mtime(), found.mtime_nsec()),
        }
    }
}

impl Storage {
    /// Reads a file's inode number and times.
    #[doc(hidden)]
    pub async fn file_stamp(&self, path: &Path) -> io::Result<FileStamp> {
        match &self.root {
            Root::Real(root) => root.file_stamp(path).await,
            Root::Simulated(disk) => disk.file_stamp(path).await,
        }
        .map_err(|error| at("stat", path, &error))
    }

    /// Makes the root durable, with the path to it, the files directly in it, and everything in its
    /// subdirectories `dirs` and `local_dirs`. Missing ones are skipped, and so are `local_dirs` that
    /// are symbolic links or mount points. What has a ctime before `since_ns` may be skipped too. As
    /// with [`super::File::sync_data`], an error must not be retried.
    #[doc(hidden)]
    pub async fn sync_tree(
        &self,
        dirs: &'static [&'static str],
        local_dirs: &'static [&'static str],
        since_ns: i64,
    ) -> io::Result<()> {
        match &self.root {
            Root::Real(root) => root.sync_tree(dirs, local_dirs, since_ns).await,
            Root::Simulated(disk) => {
                let dirs: Vec<&Path> = dirs.iter().chain(local_dirs).map(Path::new).collect();
                disk.sync_tree(&dirs).await
            }
        }
    }
}
