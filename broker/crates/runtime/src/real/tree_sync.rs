//! Makes a directory tree durable, whichever program has written it.
//!
//! The kernel does not tell which files have unwritten pages, so all that may have some are
//! covered: by one syncfs(2) for each file system where that is reliable and fast, and otherwise by
//! parallel fsyncs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, Mode, accessat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::parallel_map::parallel_open;
use super::syncfs::{SYNCFS_FILES_MIN, sync_file_system_of};
use crate::fs::{at, is_full, is_out_of_descriptors};
use crate::probe::{Finding, Severity};

/// Writing this much for other programs is taken to cost as much as the fsync of one file. Most of
/// the files have nothing to write.
const DIRTY_BYTES_PER_FILE: u64 = 16 << 10;

/// See [`crate::Storage::sync_tree`]. This form blocks, and needs no executor.
pub fn sync_tree(root: &Path, dirs: &[&str], local_dirs: &[&str], since_ns: i64) -> io::Result<()> {
    let tree =
        Tree::walk(root, dirs, local_dirs, since_ns).map_err(|error| at("list", root, &error))?;
    if let Some(Finding { what, mend, .. }) = tree.unwritable.as_deref().map(explain_unwritable) {
        tracing::warn!("{what} {mend}");
    }
    for paths in tree.by_device.into_values() {
        let paths: Vec<_> = paths.files.into_iter().chain(paths.dirs).collect();
        let tolerated_bytes = paths.len() as u64 * DIRTY_BYTES_PER_FILE;
        // An error of syncfs may be old, or another program's. The fsyncs tell whether it is ours.
        let sync_together = |bytes| {
            let synced = paths
                .first()
                .map_or(Ok(true), |it| sync_file_system_of(it, bytes));
            synced.unwrap_or_else(|error| {
                tracing::warn!(
                    "a write to the file system of {} has failed: {error}; if its files were \
                     copied just now, check them with `corelog log verify`",
                    root.display()
                );
                false
            })
        };
        if paths.len() >= SYNCFS_FILES_MIN && sync_together(tolerated_bytes) {
            continue;
        }
        // One unreadable partition must not keep the others from being served.
        if let Some(error) = sync_each(&paths)?.as_ref().or(tree.unreadable.as_ref())
            && !sync_together(u64::MAX)
        {
            tracing::warn!("{error}: if it was copied just now, run `sync` to make it durable");
        }
    }
    Ok(())
}

/// Warns as [`sync_tree`] does if this user may not write a file in `dirs`, and fsyncs nothing.
pub fn probe_permissions(root: &Path, dirs: &[&str]) -> io::Result<Option<Finding>> {
    let tree = Tree::walk(root, dirs, &[], i64::MAX)?;
    Ok(tree.unwritable.as_deref().map(explain_unwritable))
}

fn explain_unwritable(path: &Path) -> Finding {
    Finding {
        severity: Severity::Warning,
        what: format!(
            "This user may not write {}, and a failed write stops a whole shard's writes.",
            path.display()
        ),
        mend: "The data directory and its files must belong to the broker's user.".to_owned(),
    }
}

#[derive(Default)]
struct Tree {
    by_device: BTreeMap<u64, Paths>,
    /// Why a part of the tree is left out.
    unreadable: Option<io::Error>,
    /// One of the paths that this user may not write, as after a run as root.
    unwritable: Option<PathBuf>,
}

#[derive(Default)]
struct Paths {
    files: Vec<PathBuf>,
    dirs: BTreeSet<PathBuf>,
}

impl Tree {
    fn walk(root: &Path, dirs: &[&str], local_dirs: &[&str], since_ns: i64) -> io::Result<Self> {
        let mut tree = Self::default();
        let root = fs::canonicalize(root)?;
        let mut top = Listing::read(&root, i64::MIN)?;
        let device = top.device;
        // Operators keep their own files here. A start fails at once for one of the broker's.
        top.unwritable = None;
        let is_among = |path: &Path, names: &[&str]| names.iter().any(|it| path.ends_with(it));
        top.links.retain(|it| is_among(it, dirs));
        top.dirs.retain(|it| {
            is_among(it, dirs) || (is_among(it, local_dirs) && device_of(it) == Some(device))
        });
        tree.add_ancestors(&root, device);
        // Symbolic links may form a cycle.
        let mut seen = BTreeSet::new();
        seen.insert(root.clone());
        let mut level = tree.add(root, top);
        while !level.is_empty() {
            level.retain(|it| seen.insert(it.clone()));
            let listings = parallel_open(&level, |it| Listing::read(it, since_ns));
            for (dir, listing) in std::mem::take(&mut level).into_iter().zip(listings) {
                match listing {
                    Ok(listing) => level.extend(tree.add(dir, listing)),
                    Err(error) => tree.leave_out(&dir, &error),
                }
            }
        }
        Ok(tree)
    }

    /// Adds a directory and its files, and returns its subdirectories.
    fn add(&mut self, dir: PathBuf, mut listing: Listing) -> Vec<PathBuf> {
        let paths = self.by_device.entry(listing.device).or_default();
        paths.dirs.extend(listing.has_changed.then_some(dir));
        paths.files.append(&mut listing.files);
        self.unwritable = self.unwritable.take().or(listing.unwritable);
        for link in listing.links {
            match fs::canonicalize(&link).and_then(|it| Ok((fs::metadata(&it)?, it))) {
                Ok((found, target)) if found.is_dir() => {
                    self.add_ancestors(&target, found.dev());
                    listing.dirs.push(target);
                }
                Ok((found, target)) if found.is_file() => {
                    self.add_ancestors(&target, found.dev());
                    let paths = self.by_device.entry(found.dev()).or_default();
                    paths.files.push(target);
                }
                Ok(_) => {}
                Err(error) => self.leave_out(&link, &error),
            }
        }
        listing.dirs
    }

    /// Adds the directories whose entries lead to `path` within its file system, except those that
    /// this user may only pass through.
    fn add_ancestors(&mut self, path: &Path, device: u64) {
        let ancestors = path.ancestors().skip(1);
        for dir in ancestors.take_while(|it| device_of(it) == Some(device)) {
            if !fs::File::open(dir).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied) {
                let paths = self.by_device.entry(device).or_default();
                paths.dirs.insert(dir.to_owned());
            }
        }
    }

    fn leave_out(&mut self, path: &Path, error: &io::Error) {
        if error.kind() != ErrorKind::NotFound {
            self.unreadable = Some(at("list", path, error));
        }
        if error.kind() == ErrorKind::PermissionDenied {
            self.unwritable = Some(path.to_owned());
        }
    }
}

/// A directory's entries. Pipes and the like are left out, because opening one may block.
#[derive(Default)]
struct Listing {
    device: u64,
    has_changed: bool,
    /// Only those that have changed.
    files: Vec<PathBuf>,
    dirs: Vec<PathBuf>,
    links: Vec<PathBuf>,
    unwritable: Option<PathBuf>,
}

impl Listing {
    fn read(dir: &Path, since_ns: i64) -> io::Result<Self> {
        let is_old = |it: &fs::Metadata| it.ctime() < since_ns / 1_000_000_000;
        let user = geteuid().as_raw();
        let is_own = |it: &fs::Metadata| it.uid() == user && it.mode() & Mode::WUSR.bits() != 0;
        let found = fs::metadata(dir)?;
        let mut listing = Self {
            device: found.dev(),
            has_changed: !is_old(&found),
            unwritable: (!is_own(&found) && is_write_denied(dir)).then(|| dir.to_owned()),
            ..Self::default()
        };
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            if kind.is_file() {
                let found = entry.metadata();
                if !found.as_ref().is_ok_and(is_old) {
                    listing.files.push(entry.path());
                }
                if !found.as_ref().is_ok_and(is_own) && is_write_denied(&entry.path()) {
                    listing.unwritable = Some(entry.path());
                }
            } else if kind.is_dir() && entry.file_name() != "lost+found" {
                listing.dirs.push(entry.path());
            } else if kind.is_symlink() {
                listing.links.push(entry.path());
            }
        }
        Ok(listing)
    }
}

fn is_write_denied(path: &Path) -> bool {
    accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) == Err(Errno::ACCESS)
}

fn device_of(path: &Path) -> Option<u64> {
    Some(fs::metadata(path).ok()?.dev())
}

/// Fsyncs each path. If one cannot be opened, returns the reason.
fn sync_each(paths: &[PathBuf]) -> io::Result<Option<io::Error>> {
    let results = parallel_open(paths, |path| Ok(fs::File::open(path)?.sync_all()));
    let mut unreadable = None;
    for (path, result) in paths.iter().zip(results) {
        match result {
            Ok(Ok(())) => {}
            // A file that is mounted into the tree, such as a secret, may not support fsync.
            Ok(Err(error)) if error.kind() == ErrorKind::InvalidInput => {}
            // This may be left from a write of the last run, and a broker must start on a full disk.
            Ok(Err(error)) if is_full(&error) => tracing::warn!(
                "{}: if it was copied just now, make room and copy it again",
                at("sync", path, &error)
            ),
            Ok(Err(error)) => return Err(at("sync", path, &error)),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) if is_out_of_descriptors(&error) => return Err(at("open", path, &error)),
            Err(error) => unreadable = Some(at("open", path, &error)),
        }
    }
    Ok(unreadable)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::{PermissionsExt, symlink};

    use rustix::fs::mkfifoat;

    use super::*;

    #[test]
    fn a_file_or_directory_that_may_not_be_written_is_named() {
        // Another user may not be able to enter `TMPDIR`.
        let scratch = tempfile::tempdir_in("/tmp").unwrap();
        let root = scratch.path().canonicalize().unwrap();
        let set_mode = |path: &str, mode| {
            fs::set_permissions(root.join(path), fs::Permissions::from_mode(mode)).unwrap();
        };
        let probe_without_root = || {
            let probe = || {
                #[expect(unsafe_code, reason = "rustix lacks this call")]
                // SAFETY: the call takes no pointers. It changes only this thread, and only root's.
                let _ = unsafe { libc::setfsuid(65_534) };
                probe_permissions(&root, &["data"]).unwrap()
            };
            std::thread::scope(|it| it.spawn(probe).join().unwrap())
        };
        fs::create_dir_all(root.join("data/t-0")).unwrap();
        for file in ["data/t-0/log", "notes"] {
            fs::write(root.join(file), "bytes").unwrap();
        }
        for dir in ["", "data", "data/t-0"] {
            set_mode(dir, 0o755);
        }
        set_mode("notes", 0o444);
        assert_eq!(probe_without_root(), None);
        for (path, mode) in [("data/t-0/log", 0o444), ("data/t-0", 0o555), ("data", 0)] {
            set_mode(path, mode);
            let expected = explain_unwritable(&root.join(path));
            assert_eq!(probe_without_root(), Some(expected));
            set_mode(path, 0o755);
        }
    }

    #[test]
    fn a_tree_includes_its_ancestors_and_the_targets_of_its_links() {
        let scratch = tempfile::tempdir().unwrap();
        let base = scratch.path().canonicalize().unwrap();
        let files = [
            "a/root/data/t-0/log",
            "a/root/file",
            "a/root/remote/object",
            "b/c/journal",
        ];
        for file in files
            .iter()
            .chain(&["a/root/other/file", "a/file", "b/file"])
        {
            fs::create_dir_all(base.join(file).parent().unwrap()).unwrap();
            fs::write(base.join(file), "bytes").unwrap();
        }
        let root = base.join("a/root");
        symlink(base.join("b/c"), root.join("journal")).unwrap();
        symlink(base.join("b"), root.join("linked")).unwrap();
        symlink("..", root.join("data/t-0/cycle")).unwrap();
        symlink("nowhere", root.join("data/dangling")).unwrap();
        mkfifoat(CWD, root.join("data/pipe"), Mode::RWXU).unwrap();

        let (dirs, local_dirs) = (["data", "journal", "missing"], ["remote", "linked"]);
        let tree = Tree::walk(&root, &dirs, &local_dirs, i64::MIN).unwrap();
        assert!(tree.unreadable.is_none());
        let mut found = tree.by_device.into_values().next().unwrap();
        found.files.sort();
        assert_eq!(found.files, files.map(|it| base.join(it)));
        for file in found.files {
            let mut above = file.ancestors().skip(1).filter(|it| it.starts_with(&base));
            assert!(
                above.all(|it| found.dirs.contains(it)),
                "{}",
                file.display()
            );
        }
        sync_tree(&root, &dirs, &local_dirs, i64::MIN).unwrap();
    }

    #[test]
    fn the_ctime_decides_which_files_are_skipped() {
        let scratch = tempfile::tempdir().unwrap();
        fs::create_dir(scratch.path().join("data")).unwrap();
        let copy = fs::File::create(scratch.path().join("data/copy")).unwrap();
        copy.set_modified(std::time::UNIX_EPOCH).unwrap();
        let changed = copy.metadata().unwrap().ctime();
        for (since, files) in [(changed, 1), (changed + 1, 0)] {
            let tree = Tree::walk(scratch.path(), &["data"], &[], since * 1_000_000_000).unwrap();
            let found = tree.by_device.into_values().next().unwrap();
            assert_eq!(found.files.len(), files);
        }
    }
}
