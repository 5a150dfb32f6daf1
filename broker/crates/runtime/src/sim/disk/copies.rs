//! An operator's snapshots of the volume, and the programs that copy a folder back onto it.
//! Also the two operations with which a start notices a copy and makes it durable.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_collections::InsertAll;
use rand::Rng;

use super::super::image::Change;
use super::super::namespace::Entry;
use super::{DirectorySnapshot, Operation, SimulatedDisk};
use crate::fs::FileStamp;

/// The time from the last write of a file to its copy.
const COPY_DELAY_NS: i64 = 60_000_000_000;

/// How a copy treats the files that it finds. All remove those that the source lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyTool {
    /// As `rm -r` and `cp -a`: every file and directory is a new one.
    Fresh,
    /// As `rsync -a --checksum --delete`: only the files that differ are new ones.
    Changed,
    /// As `cp -a` onto the folder: every file is overwritten, and keeps its inode.
    InPlace,
}

impl SimulatedDisk {
    /// What a power loss would leave of a directory tree now. The machine may be running, and
    /// notices nothing. The empty path means the whole disk.
    #[doc(hidden)]
    pub fn volume_snapshot(&self, path: &Path) -> io::Result<DirectorySnapshot> {
        let mut state = self.0.borrow_mut();
        let volume = Self::new(state.random.next_u64());
        {
            let mut copy = volume.0.borrow_mut();
            copy.namespace = state.namespace.clone();
            copy.inodes = state.inodes.clone();
            copy.in_flight = state.in_flight.clone();
        }
        volume.power_cut();
        volume.copy_folder(path)
    }

    /// Makes a directory equal to a snapshot, with no fsync and no remount. The process must be
    /// stopped.
    #[doc(hidden)]
    pub fn copy_back(&self, snapshot: &DirectorySnapshot, tool: CopyTool) -> io::Result<()> {
        let state = &mut *self.0.borrow_mut();
        state.stamp_ns += COPY_DELAY_NS;
        state.copied_ns = state.stamp_ns;
        let sequence = state.next_sequence();
        let sources = snapshot.entries.iter();
        let sources: BTreeMap<_, _> = sources
            .map(|(path, image)| (path, image.as_ref()))
            .insert_all();
        let found = match state.walk(&snapshot.root) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            found => found?,
        };
        for (path, entry) in found.into_iter().rev() {
            let source = sources.get(&path).filter(|_| tool != CopyTool::Fresh);
            match (entry, source) {
                (Entry::File(inode), Some(Some(image)))
                    if tool == CopyTool::InPlace
                        || state.inodes[&inode].current.has_bytes_of(image) => {}
                (Entry::File(_), _) => state.namespace.remove_file(&path, sequence)?,
                (Entry::Directory(_), Some(None)) => {}
                (Entry::Directory(_), _) if path.as_os_str().is_empty() => {}
                (Entry::Directory(_), _) => state.namespace.remove_directory(&path, sequence)?,
            }
        }
        for ((path, image), modified_ns) in snapshot.entries.iter().zip(&snapshot.modified_ns) {
            let Some(image) = image else {
                state.namespace.create_directories(path, sequence)?;
                continue;
            };
            let inode = match state.namespace.file(path) {
                Ok(_) if tool == CopyTool::Changed => continue,
                Ok(inode) => inode,
                Err(_) => state.create_inode(path)?,
            };
            state.finish_change(inode, Change::CopyOf(Box::new(image.clone())), None)?;
            // All three tools preserve the mtime.
            state.inode(inode).modified_ns = *modified_ns;
        }
        // What the next process writes is newer than the copied files.
        state.stamp_ns += 1;
        Ok(())
    }

    /// Makes all completed changes durable, as `sync -f` does.
    #[doc(hidden)]
    pub fn sync_file_system(&self) {
        self.0.borrow_mut().make_durable();
    }

    /// Fsyncs the root directory with its files, and the trees at those of `dirs` that exist.
    pub(crate) async fn sync_tree(&self, dirs: &[&Path]) -> io::Result<()> {
        let root = Path::new("");
        let mut entries = self.0.borrow().walk(root)?;
        entries.retain(|(path, entry)| {
            let is_of_root = match entry {
                Entry::File(_) => path.parent() == Some(root),
                Entry::Directory(_) => path == root,
            };
            is_of_root || dirs.iter().any(|dir| path.starts_with(dir))
        });
        let covered = self.0.borrow().next_sequence;
        self.operate(Operation::SyncTogether, root, move |state| {
            for (_, entry) in entries {
                match entry {
                    Entry::File(inode) => state.commit(inode, covered),
                    Entry::Directory(directory) => state.namespace.commit(directory, covered),
                }
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn file_stamp(&self, path: &Path) -> io::Result<FileStamp> {
        let at = path.to_path_buf();
        self.operate(Operation::List, path, move |state| {
            if let Ok(inode) = state.namespace.directory(&at) {
                // The last copy has set back the mtime of every directory.
                return Ok(FileStamp {
                    inode,
                    changed_ns: state.copied_ns,
                    modified_ns: state.copied_ns - COPY_DELAY_NS,
                });
            }
            let inode = state.namespace.file(&at)?;
            let file = state.inode(inode);
            Ok(FileStamp {
                inode,
                changed_ns: file.changed_ns,
                modified_ns: file.modified_ns,
            })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const FILE: &str = "folder/file";

    fn disk_with_a_copy(seed: u64) -> SimulatedDisk {
        let (source, disk) = (SimulatedDisk::new(seed), SimulatedDisk::new(seed));
        source.put(Path::new(FILE), b"old").unwrap();
        let folder = source.copy_folder(Path::new("folder")).unwrap();
        disk.copy_back(&folder, CopyTool::Fresh).unwrap();
        disk
    }

    fn is_intact(disk: &SimulatedDisk) -> bool {
        disk.contents(Path::new(FILE))
            .is_some_and(|it| it == b"old")
    }

    #[test]
    fn a_copy_is_durable_only_after_a_sync() {
        let survives = |seed, is_synced| {
            let disk = disk_with_a_copy(seed);
            if is_synced {
                disk.sync_file_system();
            }
            disk.power_cut();
            is_intact(&disk)
        };
        assert!((0..20).all(|seed| survives(seed, true)));
        assert!(!(0..20).all(|seed| survives(seed, false)));
    }

    #[test]
    fn a_snapshot_lacks_changes_without_a_reboot() {
        let survives = |seed| {
            let disk = disk_with_a_copy(seed);
            let boot = disk.boot();
            let snapshot = disk.volume_snapshot(Path::new("")).unwrap();
            assert!(is_intact(&disk));
            disk.copy_back(&snapshot, CopyTool::Fresh).unwrap();
            assert_eq!(disk.boot(), boot);
            is_intact(&disk)
        };
        assert!(!(0..20).all(survives));
    }

    #[test]
    fn the_tool_decides_which_inodes_stay() {
        for (tool, expected) in [
            (CopyTool::Fresh, [false, false]),
            (CopyTool::Changed, [true, false]),
            (CopyTool::InPlace, [true, true]),
        ] {
            let disk = disk_with_a_copy(0);
            disk.put(Path::new("same"), b"same").unwrap();
            let snapshot = disk.copy_folder(Path::new("")).unwrap();
            for name in [FILE, "later/file"] {
                disk.put(Path::new(name), b"new").unwrap();
            }
            let inode = |name: &str| disk.0.borrow().namespace.file(Path::new(name)).unwrap();
            let before = ["same", FILE].map(|name| (name, inode(name)));
            disk.copy_back(&snapshot, tool).unwrap();
            assert_eq!(before.map(|(name, old)| inode(name) == old), expected);
            assert!(is_intact(&disk));
            assert_eq!(disk.files().len(), 2);
        }
    }
}
