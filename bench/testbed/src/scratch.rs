//! A run's temporary directory on the file system under test, for the broker's data and the
//! ceilings' files.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use corelog_telemetry::printable::Printable;

/// Minimum free space for a run. It covers one slice, the broker's journal, and the ceilings'
/// zero-filled and slice-sized files.
pub const FREE_SPACE_NEEDED: u64 = 4 << 30;

/// A temporary directory; deleted on drop.
pub struct Scratch {
    folder: tempfile::TempDir,
}

impl Scratch {
    /// Creates the directory under `parent`, if there is enough free space.
    pub fn create(parent: &Path) -> Result<Self> {
        ensure_free_space(free_space(parent)?, parent)?;
        let folder = tempfile::Builder::new()
            .prefix(".corelog-bench-")
            .tempdir_in(parent)
            .with_context(|| format!("cannot create a directory in {}", parent.display()))?;
        Ok(Self { folder })
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Keeps the directory of a failed run and prints its path, unless the run was interrupted.
    pub fn keep_as_evidence(self) {
        let is_empty = fs::read_dir(self.path()).is_ok_and(|mut files| files.next().is_none());
        if !is_empty && !crate::interrupt::requested() {
            let dir = self.folder.keep();
            eprintln!(
                "corelog-bench: the brokers' files and logs stay in {}",
                Printable(dir.display())
            );
        }
    }

    /// A path inside the directory.
    pub fn join(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Creates a file for direct I/O, or empties an old one of that name.
    pub fn direct_file(&self, name: &str) -> Result<Arc<OwnedFd>> {
        let path = self.join(name);
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .custom_flags(libc::O_DIRECT)
            .open(&path)
            .with_context(|| {
                format!(
                    "cannot open {} for direct I/O: does its file system support O_DIRECT?",
                    path.display()
                )
            })?;
        Ok(Arc::new(OwnedFd::from(file)))
    }

    /// Waits until the file system has nothing left to write, such as the
    /// removal of a large file, so that it does not disturb what comes next.
    pub fn settle(&self) -> Result<()> {
        let dir = fs::File::open(self.path()).context("cannot open the run's directory")?;
        rustix::fs::syncfs(dir).context("cannot sync the file system")
    }

    pub fn remove_file(&self, name: &str) -> Result<()> {
        match fs::remove_file(self.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(error).with_context(|| format!("cannot remove {}", self.join(name).display()))
            }
            _ => Ok(()),
        }
    }
}

fn ensure_free_space(free: u64, dir: &Path) -> Result<()> {
    let gib = |bytes: u64| bytes as f64 / (1u64 << 30) as f64;
    ensure!(
        free >= FREE_SPACE_NEEDED,
        "{} has {:.1} GiB free, a run needs {:.0}: name another file system with --data-dir",
        dir.display(),
        gib(free),
        gib(FREE_SPACE_NEEDED),
    );
    Ok(())
}

/// Bytes that a user may still write to the file system of `dir`.
pub fn free_space(dir: &Path) -> Result<u64> {
    let found = rustix::fs::statvfs(dir)
        .with_context(|| format!("cannot tell the free space of {}", dir.display()))?;
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn the_directory_goes_with_its_owner() {
        let parent = tempfile::tempdir().unwrap();
        let folder = tempfile::Builder::new().tempdir_in(parent.path()).unwrap();
        let scratch = Scratch { folder };
        fs::write(scratch.join("file"), b"bytes").unwrap();
        scratch.remove_file("file").unwrap();
        scratch.remove_file("file").unwrap();
        fs::write(scratch.join("other"), b"bytes").unwrap();
        let path = scratch.path().to_owned();
        drop(scratch);
        assert!(!path.exists());
    }

    #[test]
    fn a_run_is_rejected_where_there_is_too_little_space() {
        let dir = Path::new("/data");
        assert!(ensure_free_space(FREE_SPACE_NEEDED, dir).is_ok());
        let error = ensure_free_space(FREE_SPACE_NEEDED - 1, dir).unwrap_err();
        assert!(
            error.to_string().contains("/data has 4.0 GiB free"),
            "{error}"
        );
        assert!(error.to_string().contains("--data-dir"), "{error}");
    }

    #[test]
    fn the_free_space_of_a_directory_that_does_not_exist_is_an_error() {
        assert!(free_space(Path::new("/")).unwrap() > 0);
        let error = free_space(Path::new("/does/not/exist")).unwrap_err();
        assert!(error.to_string().contains("/does/not/exist"), "{error}");
    }
}
