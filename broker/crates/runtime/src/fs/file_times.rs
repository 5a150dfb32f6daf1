//! When a file was created and last written.

use std::io;
use std::path::Path;

use super::{Root, Storage, at};

/// Wall-clock milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileTimes {
    /// `modified_ms` if that is earlier, as in a copy, or the file system has no creation times.
    pub created_ms: i64,
    /// The last write, allocation or truncation.
    pub modified_ms: i64,
}

impl Storage {
    /// Reads a file's times.
    #[doc(hidden)]
    pub async fn file_times(&self, path: &Path) -> io::Result<FileTimes> {
        let times = match &self.root {
            Root::Real(root) => root.file_times(path).await,
            Root::Simulated(disk) => disk.file_times(path).await,
        };
        let mut times = times.map_err(|error| at("stat", path, &error))?;
        times.created_ms = times.created_ms.min(times.modified_ms);
        Ok(times)
    }

    /// Sets a file's modification time. A power loss may undo it.
    #[doc(hidden)]
    pub async fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        match &self.root {
            Root::Real(root) => root.set_modified(path, modified_ms).await,
            Root::Simulated(disk) => disk.set_modified(path, modified_ms).await,
        }
        .map_err(|error| at("set the time of", path, &error))
    }
}
