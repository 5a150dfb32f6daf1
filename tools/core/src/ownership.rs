//! Gives the files that root creates in a broker's directory to the broker's user.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, SystemTime};

use crate::output;

const ROOT: u32 = 0;
/// File systems round the time of a change down, by this much at most.
const TIME_RESOLUTION: Duration = Duration::from_secs(2);

/// When dropped, gives the directory's owner all that root has written there since [`Self::new`].
///
/// Older files are left alone, because a broker takes a `chown` of them for a copied directory.
#[derive(Debug)]
pub struct OwnerGuard {
    directory: PathBuf,
    owner: Metadata,
    since: SystemTime,
}

impl OwnerGuard {
    /// `None` unless this process is root's, and the directory is another user's. A directory that
    /// does not exist yet belongs to its parent's owner.
    #[must_use]
    pub fn new(directory: &Path) -> Option<Self> {
        let directory = directory
            .canonicalize()
            .or_else(|_| absolute(directory))
            .ok()?;
        let owner = directory.ancestors().find_map(|it| it.metadata().ok())?;
        let is_root = fs::metadata("/proc/self").ok()?.uid() == ROOT;
        (is_root && owner.uid() != ROOT).then(|| Self {
            directory,
            owner,
            since: SystemTime::now() - TIME_RESOLUTION,
        })
    }

    fn give(&self, path: &Path) -> io::Result<()> {
        let give_all = || -> io::Result<()> {
            let file = path.symlink_metadata()?;
            if file.uid() == ROOT && file.modified()? >= self.since {
                lchown(path, Some(self.owner.uid()), Some(self.owner.gid()))?;
            }
            if file.is_dir() {
                // Go by the descriptor: the owner could replace the directory by a symbolic link.
                let directory = File::open(path)?;
                let opened = directory.metadata()?;
                if (opened.dev(), opened.ino()) == (file.dev(), file.ino()) {
                    fs::read_dir(format!("/proc/self/fd/{}", directory.as_raw_fd()))?
                        .try_for_each(|entry| self.give(&entry?.path()))?;
                }
            }
            Ok(())
        };
        match give_all() {
            // Running brokers delete files in their object store.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done,
        }
    }
}

impl Drop for OwnerGuard {
    fn drop(&mut self) {
        if let Err(error) = self.give(&self.directory) {
            let (directory, user) = (self.directory.display(), self.owner.uid());
            output::print_stderr(format!(
                "warning: cannot give the new files to the broker's user: {error}; run \
                 `chown -R {user} {directory}`"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_new_files_inside_the_directory_go_to_its_owner() -> io::Result<()> {
        let top = tempfile::tempdir()?;
        let path = |name: &str| top.path().join(name);
        let owner = |name: &str| path(name).metadata().map(|it| it.uid());
        let me = owner("")?;
        // Only root may give a directory away.
        let broker = if me == ROOT { 999 } else { me };
        fs::create_dir(path("data"))?;
        lchown(path("data"), Some(broker), None)?;
        File::create(path("data/old"))?.set_modified(SystemTime::UNIX_EPOCH)?;
        symlink(top.path(), path("data/link"))?;

        let guard = OwnerGuard::new(&path("data"));
        fs::create_dir(path("data/quarantine"))?;
        File::create(path("data/quarantine/new"))?;
        File::create(path("outside"))?;
        drop(guard);

        assert_eq!(owner("data/quarantine")?, broker);
        assert_eq!(owner("data/quarantine/new")?, broker);
        assert_eq!([owner("data/old")?, owner("outside")?], [me, me]);
        Ok(())
    }
}
