//! The system calls with which a repair changes files. It makes no others.
//!
//! The runtime's `Storage` needs direct I/O and has no hard links, and a repair must work on any
//! copy of a directory. So these calls use `std::fs` and tell an observer, through which the tests
//! repeat each one on the runtime's simulated disk and cut its power.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;

/// What has just happened to a path. Only an fsync makes anything durable.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(test), expect(dead_code, reason = "only tests observe"))]
pub(super) enum Change<'a> {
    /// It was created as a directory, with its ancestors.
    DirectoryCreated,
    DirectorySynced,
    /// It was created or emptied, and then written.
    Written,
    Truncated(u64),
    Synced,
    LinkedAs(&'a Path),
    RenamedTo(&'a Path),
    Removed,
}

/// The file system, with the observer of its changes.
#[derive(Clone, Copy)]
pub(super) struct Disk<'a>(pub(super) &'a dyn Fn(&Path, Change<'_>));

impl Disk<'_> {
    pub(super) const UNOBSERVED: Disk<'static> = Disk(&|_, _| ());

    pub(super) fn create_dir_all(self, dir: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        self.0(dir, Change::DirectoryCreated);
        Ok(())
    }

    pub(super) fn sync_dir(self, dir: &Path) -> anyhow::Result<()> {
        let synced = File::open(dir).and_then(|dir| dir.sync_all());
        synced.with_context(|| format!("cannot sync {}", dir.display()))?;
        self.0(dir, Change::DirectorySynced);
        Ok(())
    }

    pub(super) fn sync_parent(self, path: &Path) -> anyhow::Result<()> {
        self.sync_dir(path.parent().unwrap_or(path))
    }

    /// Creates a file, has `fill` write it, and fsyncs it.
    pub(super) fn write(
        self,
        path: &Path,
        fill: &dyn Fn(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut file = File::create(path)?;
        fill(&mut file)?;
        self.0(path, Change::Written);
        self.sync(&file, path)
    }

    /// Truncates a file, and fsyncs it.
    pub(super) fn truncate(self, path: &Path, length: u64) -> io::Result<()> {
        let file = File::options().write(true).open(path)?;
        file.set_len(length)?;
        self.0(path, Change::Truncated(length));
        self.sync(&file, path)
    }

    fn sync(self, file: &File, path: &Path) -> io::Result<()> {
        file.sync_all().inspect(|()| self.0(path, Change::Synced))
    }

    pub(super) fn link(self, path: &Path, link: &Path) -> io::Result<()> {
        fs::hard_link(path, link).inspect(|()| self.0(path, Change::LinkedAs(link)))
    }

    pub(super) fn rename(self, path: &Path, to: &Path) -> io::Result<()> {
        fs::rename(path, to).inspect(|()| self.0(path, Change::RenamedTo(to)))
    }

    /// Removes a file durably.
    pub(super) fn remove(self, path: &Path) -> anyhow::Result<()> {
        fs::remove_file(path).with_context(|| format!("cannot remove {}", path.display()))?;
        self.0(path, Change::Removed);
        self.sync_parent(path)
    }

    /// Replaces a small file atomically and durably.
    pub(super) fn replace(self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        self.replace_with(path, &|new| new.write_all(bytes))
    }

    /// Like [`Disk::replace`], with what `fill` writes.
    pub(super) fn replace_with(
        self,
        path: &Path,
        fill: &dyn Fn(&mut File) -> io::Result<()>,
    ) -> anyhow::Result<()> {
        let mut temporary = PathBuf::from(path);
        temporary.as_mut_os_string().push(".tmp");
        let written = self.write(&temporary, fill);
        if let Err(error) = written.and_then(|()| self.rename(&temporary, path)) {
            // A partial copy must not keep the disk full.
            let _ = self.remove(&temporary);
            return Err(error).with_context(|| format!("cannot write {}", path.display()));
        }
        self.sync_parent(path)
    }
}
