//! Writes small files that can be rebuilt, and are too numerous to fsync individually.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::Directory;
use crate::engine::blocking;
use crate::fs::{at, temporary};

impl Directory {
    pub(crate) async fn write_caches(&self, files: Vec<(PathBuf, Vec<u8>)>) -> io::Result<()> {
        let files = files.into_iter();
        let files: Vec<_> = files
            .map(|(path, bytes)| (self.path(&path), bytes))
            .collect();
        blocking(move || {
            for (path, bytes) in files {
                write(&path, &bytes).map_err(|error| at("replace", &path, &error))?;
            }
            Ok(())
        })
        .await
    }
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = temporary(path);
    let written = fs::write(&temporary, bytes).and_then(|()| fs::rename(&temporary, path));
    if written.is_err() {
        // Free the space taken by the partial file.
        let _ = fs::remove_file(&temporary);
    }
    written
}
