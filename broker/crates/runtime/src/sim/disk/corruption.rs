//! Silent corruption of durable data, injected by tests. No disk operation reports an error for it.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::super::image::Image;
use super::super::namespace::Entry;
use super::{SimulatedDisk, State};

/// A point-in-time copy of a directory tree.
#[derive(Clone)]
pub struct DirectorySnapshot {
    pub(super) root: PathBuf,
    /// In pre-order. Directories have no image.
    pub(super) entries: Vec<(PathBuf, Option<Image>)>,
    /// The mtime of each entry, which is 0 for a directory.
    pub(super) modified_ns: Vec<i64>,
}

impl SimulatedDisk {
    /// Calls `is_lost` with the path, position and bytes of each direct write. A lost write
    /// succeeds and extends its file, but leaves the old bytes. [`SimulatedDisk::clear_faults`]
    /// removes the hook.
    pub fn lose_writes(&self, is_lost: impl FnMut(&Path, u64, &[u8]) -> bool + 'static) {
        self.0.borrow_mut().is_write_lost = Some(Box::new(is_lost));
    }

    /// Overwrites bytes durably, without extending the file.
    pub fn overwrite(&self, path: &Path, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.borrow_mut().damage(path, |image| {
            let capacity = image.len().saturating_sub(position);
            if capacity > 0 {
                image.write(
                    position,
                    &bytes[..capacity.min(bytes.len() as u64) as usize],
                );
            }
        })
    }

    /// Truncates a file to at most `len` bytes, durably.
    pub fn shorten(&self, path: &Path, len: u64) -> io::Result<()> {
        let cut = |image: &mut Image| image.set_len(len.min(image.len()));
        self.0.borrow_mut().damage(path, cut)
    }

    /// Removes a file or directory tree, durably. Open files stay usable.
    pub fn lose(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.borrow_mut();
        let sequence = state.next_sequence();
        for (path, entry) in state.walk(path)?.into_iter().rev() {
            match entry {
                Entry::File(_) => state.namespace.remove_file(&path, sequence)?,
                Entry::Directory(_) if path.as_os_str().is_empty() => {}
                Entry::Directory(_) => state.namespace.remove_directory(&path, sequence)?,
            }
        }
        state.namespace.commit_all();
        Ok(())
    }

    /// Takes an atomic snapshot of a directory tree. The empty path means the whole disk.
    pub fn copy_folder(&self, path: &Path) -> io::Result<DirectorySnapshot> {
        let state = self.0.borrow();
        let image_of = |entry| match entry {
            Entry::File(inode) => Some(state.inodes[&inode].current.clone()),
            Entry::Directory(_) => None,
        };
        let modified_ns = |(_, entry): &(PathBuf, Entry)| match entry {
            Entry::File(inode) => state.inodes[inode].modified_ns,
            Entry::Directory(_) => 0,
        };
        let entries = state.walk(path)?.into_iter();
        Ok(DirectorySnapshot {
            root: path.to_path_buf(),
            modified_ns: entries.as_slice().iter().map(modified_ns).collect(),
            entries: entries.map(|(at, it)| (at, image_of(it))).collect(),
        })
    }

    /// Rolls a directory back to a snapshot, durably.
    pub fn restore(&self, copy: &DirectorySnapshot) -> io::Result<()> {
        match self.lose(&copy.root) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut state = self.0.borrow_mut();
        let sequence = state.next_sequence();
        for (path, image) in &copy.entries {
            let Some(image) = image else {
                state.namespace.create_directories(path, sequence)?;
                continue;
            };
            let inode = state.create_inode(path)?;
            let file = state.inode(inode);
            (file.current, file.durable) = (image.clone(), image.clone());
        }
        state.namespace.commit_all();
        Ok(())
    }

    /// The path and byte range of the latest write to any file that `matches` accepts.
    pub fn last_write(&self, matches: impl Fn(&Path) -> bool) -> Option<(PathBuf, Range<u64>)> {
        let state = self.0.borrow();
        let files = state.namespace.files().into_iter();
        let writes = files
            .filter(|(path, _)| matches(path))
            .filter_map(|(path, inode)| Some((path, state.inodes[&inode].last_write.clone()?)));
        let (path, (_, range)) = writes.max_by_key(|(_, (sequence, _))| *sequence)?;
        Some((path, range))
    }

    /// The bytes that a write really stores: the old ones if the write is lost.
    pub(super) fn bytes_kept(
        &self,
        (path, inode): (&Path, u64),
        position: u64,
        bytes: &[u8],
    ) -> Rc<[u8]> {
        // Taken out during the call, so that the hook may corrupt the disk.
        let Some(mut is_lost) = self.0.borrow_mut().is_write_lost.take() else {
            return bytes.into();
        };
        let was_lost = is_lost(path, position, bytes);
        let mut state = self.0.borrow_mut();
        state.is_write_lost.get_or_insert(is_lost);
        if !was_lost {
            return bytes.into();
        }
        let mut old = state.inode(inode).current.read(position, bytes.len());
        old.resize(bytes.len(), 0);
        old.into()
    }
}

impl DirectorySnapshot {
    /// The snapshot of a subdirectory, or `None` if it did not exist.
    pub fn part(&self, dir: &Path) -> Option<Self> {
        let entries = self.entries.iter().zip(&self.modified_ns);
        let within = entries.filter(|((path, _), _)| path.starts_with(dir));
        let (entries, modified_ns): (Vec<_>, _) = within.map(|(it, ns)| (it.clone(), *ns)).unzip();
        (!entries.is_empty()).then(|| Self {
            root: dir.to_path_buf(),
            entries,
            modified_ns,
        })
    }
}

impl State {
    /// Applies `change` and makes the whole file durable, so that a power loss cannot undo the
    /// corruption.
    fn damage(&mut self, path: &Path, change: impl FnOnce(&mut Image)) -> io::Result<()> {
        let inode = self.namespace.file(path)?;
        let file = self.inode(inode);
        change(&mut file.current);
        file.pending.clear();
        file.durable = file.current.clone();
        Ok(())
    }

    /// The tree at `path`, in pre-order.
    pub(super) fn walk(&self, path: &Path) -> io::Result<Vec<(PathBuf, Entry)>> {
        let entry = self.namespace.lookup(path)?;
        let mut entries = vec![(path.to_path_buf(), entry)];
        if matches!(entry, Entry::Directory(_)) {
            for (name, _) in self.namespace.list(path)? {
                entries.extend(self.walk(&path.join(name))?);
            }
        }
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::{OpenMode, Simulator};

    fn disk_with(files: &[&str]) -> SimulatedDisk {
        let disk = SimulatedDisk::new(0);
        for name in files {
            disk.put(Path::new(name), b"old").unwrap();
        }
        disk
    }

    #[test]
    fn damage_outlives_a_power_cut() {
        let disk = disk_with(&["cut", "changed", "gone/inner/file"]);
        disk.shorten(Path::new("cut"), 1).unwrap();
        disk.overwrite(Path::new("changed"), 2, b"xyz").unwrap();
        disk.lose(Path::new("gone")).unwrap();
        disk.power_cut();
        assert_eq!(disk.files(), [("changed".into(), 3), ("cut".into(), 1)]);
        assert_eq!(disk.contents(Path::new("changed")).unwrap(), b"olx");
    }

    #[test]
    fn a_directory_goes_back_and_its_neighbour_does_not() {
        let disk = disk_with(&["one/file", "other/file"]);
        let copy = disk.copy_folder(Path::new("")).unwrap();
        for name in ["one/file", "one/later", "other/file"] {
            disk.put(Path::new(name), b"newer").unwrap();
        }
        disk.restore(&copy.part(Path::new("one")).unwrap()).unwrap();
        disk.power_cut();
        let expected = [("one/file".into(), 3), ("other/file".into(), 5)];
        assert_eq!(disk.files(), expected);
    }

    #[test]
    fn a_lost_write_succeeds_and_leaves_the_old_bytes() {
        let (disk, path) = (disk_with(&["file"]), Path::new("file"));
        disk.lose_writes(|_, _, _| true);
        let writer = disk.clone();
        Simulator::new(0).run(async move {
            let file = writer.open(path, OpenMode::CreateOrOpen).await.unwrap();
            file.write_at(b"newer", 0).await.unwrap();
            file.sync_data().await.unwrap();
        });
        assert_eq!(disk.contents(path).unwrap(), b"old\0\0");
        assert_eq!(disk.last_write(|_| true), Some((path.into(), 0..5)));
    }
}
