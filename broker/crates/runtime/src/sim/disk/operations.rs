//! The simulated disk's operations, as `Storage` and `File` call them: submitted now, carried out after
//! a delay.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use rand::Rng;

use super::super::super::fs::{Device, DirEntry, FileTimes, FreeSpace, OpenMode};
use super::super::super::wall_clock::system_millis;
use super::super::image::Change;
use super::super::namespace::Entry;
use super::super::{heap, unmetered};
use super::{DIRECTORY, Operation, SimulatedDisk, trace};

/// A file that is open on a simulated disk.
pub(crate) struct SimulatedFile {
    disk: SimulatedDisk,
    inode: u64,
    generation: u64,
    path: PathBuf,
    _handle: Rc<(u64, u64)>,
}

impl SimulatedDisk {
    pub(crate) fn open<'a>(
        &'a self,
        path: &'a Path,
        mode: OpenMode,
    ) -> LocalBoxFuture<'a, io::Result<SimulatedFile>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            let now = system_millis();
            let (inode, generation) = self
                .operate(Operation::Open, path, move |state| {
                    let inode = match (state.namespace.file(&at), mode) {
                        (Ok(_), OpenMode::CreateNew) => {
                            return Err(io::Error::from_raw_os_error(libc::EEXIST));
                        }
                        (Err(error), OpenMode::CreateNew | OpenMode::CreateOrOpen)
                            if error.kind() == io::ErrorKind::NotFound =>
                        {
                            let inode = state.create_inode(&at)?;
                            state.inode(inode).times = FileTimes {
                                created_ms: now,
                                modified_ms: now,
                            };
                            inode
                        }
                        (found, _) => found?,
                    };
                    Ok((inode, state.generation))
                })
                .await?;
            Ok(SimulatedFile {
                disk: self.clone(),
                inode,
                generation,
                path: path.to_path_buf(),
                _handle: unmetered(|| self.0.borrow_mut().open_handle(inode, generation)),
            })
        })
    }

    pub(crate) fn create_dir_all<'a>(
        &'a self,
        path: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            self.operate(Operation::CreateDirectory, path, move |state| {
                if state.namespace.directory(&at).is_err() {
                    state.ensure_space(DIRECTORY)?;
                }
                let sequence = state.next_sequence();
                state.namespace.create_directories(&at, sequence)
            })
            .await
        })
    }

    pub(crate) fn sync_dir<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let directory = self.0.borrow().namespace.directory(path)?;
            let covered = self.0.borrow().next_sequence;
            self.operate(Operation::SyncDirectory, path, move |state| {
                state.namespace.commit(directory, covered);
                state.counters.directory_syncs += 1;
                Ok(())
            })
            .await
        })
    }

    pub(crate) fn sync_together<'a>(
        &'a self,
        files: &'a [&'a Path],
    ) -> LocalBoxFuture<'a, io::Result<bool>> {
        Box::pin(async move {
            let names_of = |path: &Path| path.parent().unwrap_or(Path::new("")).to_path_buf();
            let (inodes, directories, covered) = {
                let state = self.0.borrow();
                let namespace = &state.namespace;
                let inodes: io::Result<Vec<u64>> =
                    files.iter().map(|it| namespace.file(it)).collect();
                let directories = files.iter().map(|it| namespace.directory(&names_of(it)));
                match (inodes, directories.collect::<io::Result<Vec<u64>>>()) {
                    (Ok(inodes), Ok(directories)) if state.syncs_together => {
                        (inodes, directories, state.next_sequence)
                    }
                    _ => return Ok(false),
                }
            };
            self.operate(Operation::SyncTogether, Path::new(""), move |state| {
                for inode in inodes {
                    state.commit(inode, covered);
                }
                for directory in directories {
                    state.namespace.commit(directory, covered);
                }
                Ok(true)
            })
            .await
        })
    }

    pub(crate) fn rename<'a>(
        &'a self,
        from: &'a Path,
        to: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let (source, target) = (from.to_path_buf(), to.to_path_buf());
            self.operate(Operation::Rename, from, move |state| {
                let sequence = state.next_sequence();
                state.namespace.rename(&source, &target, sequence)
            })
            .await
        })
    }

    pub(crate) async fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let (first, second) = (one.to_path_buf(), other.to_path_buf());
        self.operate(Operation::Rename, one, move |state| {
            let sequence = state.next_sequence();
            state.namespace.exchange(&first, &second, sequence)
        })
        .await
    }

    pub(crate) fn remove_file<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            self.operate(Operation::Remove, path, move |state| {
                let sequence = state.next_sequence();
                state.namespace.remove_file(&at, sequence)
            })
            .await
        })
    }

    pub(crate) fn remove_dir<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            self.operate(Operation::Remove, path, move |state| {
                let sequence = state.next_sequence();
                state.namespace.remove_directory(&at, sequence)
            })
            .await
        })
    }

    pub(crate) fn list<'a>(
        &'a self,
        path: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<Vec<DirEntry>>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            self.operate(Operation::List, path, move |state| {
                let entries = state.namespace.list(&at)?;
                Ok(entries
                    .into_iter()
                    .map(|(name, entry)| match entry {
                        Entry::File(inode) => DirEntry {
                            name,
                            is_dir: false,
                            len: state.inode(inode).current.len(),
                        },
                        Entry::Directory(_) => DirEntry {
                            name,
                            is_dir: true,
                            len: 0,
                        },
                    })
                    .collect())
            })
            .await
        })
    }

    pub(crate) fn exists<'a>(&'a self, path: &'a Path) -> LocalBoxFuture<'a, io::Result<bool>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            self.operate(Operation::List, path, move |state| {
                match state.namespace.lookup(&at) {
                    Ok(_) => Ok(true),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
                    Err(error) => Err(error),
                }
            })
            .await
        })
    }

    pub(crate) fn file_times<'a>(
        &'a self,
        path: &'a Path,
    ) -> LocalBoxFuture<'a, io::Result<FileTimes>> {
        Box::pin(async move {
            let at = path.to_path_buf();
            self.operate(Operation::List, path, move |state| {
                let inode = state.namespace.file(&at)?;
                Ok(state.inode(inode).times)
            })
            .await
        })
    }

    pub(crate) async fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        let at = path.to_path_buf();
        self.operate(Operation::Open, path, move |state| {
            let inode = state.namespace.file(&at)?;
            state.inode(inode).times.modified_ms = modified_ms;
            Ok(())
        })
        .await
    }

    pub(crate) fn free_space(&self) -> FreeSpace {
        let mut state = self.0.borrow_mut();
        FreeSpace {
            bytes: state.capacity.map_or(u64::MAX, |capacity| {
                capacity.saturating_sub(state.usage().current)
            }),
            files: state.files_max.map_or(u64::MAX, |most| {
                most.saturating_sub(state.namespace.kept_files().len() as u64)
            }),
            total_bytes: state.capacity.unwrap_or(u64::MAX),
        }
    }
}

/// A buffered file, whose writes complete immediately unless a test delays them.
pub(crate) struct SimulatedCachedFile(SimulatedFile);

impl SimulatedDisk {
    pub(crate) async fn open_cached(
        &self,
        path: &Path,
        len: usize,
    ) -> io::Result<SimulatedCachedFile> {
        let file = self.open(path, OpenMode::CreateOrOpen).await?;
        file.allocate(0, len as u64).await?;
        file.sync_data().await?;
        self.0.borrow_mut().inode(file.inode).is_cached = true;
        Ok(SimulatedCachedFile(file))
    }
}

impl SimulatedCachedFile {
    pub(crate) fn delays_next_write(&self) -> bool {
        let mut state = self.0.disk.0.borrow_mut();
        let (percent, _) = state.cached_delays;
        percent > 0 && state.random.next_u64() % 100 < percent
    }

    pub(crate) async fn write_delayed(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let (_, delay) = self.0.disk.0.borrow().cached_delays;
        crate::sleep(delay).await;
        self.0.write_at(bytes, position).await
    }

    pub(crate) fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let SimulatedFile { disk, inode, .. } = &self.0;
        self.0.check_generation()?;
        let fault = disk.fault(Operation::Write, &self.0.path);
        trace(position, bytes);
        unmetered(|| {
            let change = self.0.discarded(bytes, position).unwrap_or_else(|| {
                let bytes = bytes.into();
                Change::Write { position, bytes }
            });
            disk.0.borrow_mut().finish_change(*inode, change, fault)
        })
    }
}

impl SimulatedFile {
    fn check_generation(&self) -> io::Result<()> {
        if self.disk.0.borrow().generation == self.generation {
            return Ok(());
        }
        Err(io::Error::other("the file was opened before the crash"))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn len(&self) -> io::Result<u64> {
        self.check_generation()?;
        Ok(self.disk.0.borrow_mut().inode(self.inode).current.len())
    }

    pub(crate) fn allocated_bytes(&self) -> io::Result<u64> {
        self.check_generation()?;
        Ok(self.disk.0.borrow_mut().inode(self.inode).current.space())
    }

    pub(crate) fn flushes(&self) -> Option<Device> {
        self.disk.0.borrow().flushes_as_one.then_some(Device(0))
    }

    pub(crate) fn is_written_in_place(&self) -> bool {
        let mut state = self.disk.0.borrow_mut();
        let image = &state.inode(self.inode).current;
        image.filled() == image.len()
    }

    pub(crate) fn links(&self) -> io::Result<u64> {
        self.check_generation()?;
        Ok(self.disk.0.borrow().namespace.links(self.inode))
    }

    pub(crate) fn read_at(
        &self,
        position: u64,
        len: usize,
    ) -> LocalBoxFuture<'_, io::Result<Vec<u8>>> {
        Box::pin(async move {
            self.check_generation()?;
            let inode = self.inode;
            let reader = heap::current();
            self.disk
                .transfer(Operation::Read, &self.path, len, move |state| {
                    state.counters.reads += 1;
                    state.bytes_read += len as u64;
                    let file = &state.inode(inode).current;
                    Ok(heap::metered(reader, || file.read(position, len)))
                })
                .await
        })
    }

    pub(crate) async fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let written = bytes.len() as u64;
        trace(position, bytes);
        self.check_generation()?;
        let change = self.discarded(bytes, position).unwrap_or_else(|| {
            let file = (self.path(), self.inode);
            let bytes = unmetered(|| self.disk.bytes_kept(file, position, bytes));
            Change::Write { position, bytes }
        });
        self.change(Operation::Write, change).await?;
        let counters = &mut self.disk.0.borrow_mut().counters;
        counters.writes += 1;
        counters.bytes_written += written;
        Ok(())
    }

    fn discarded(&self, bytes: &[u8], position: u64) -> Option<Change> {
        let (is_discarded, len) = (self.disk.0.borrow().is_discarded, bytes.len());
        is_discarded(&self.path).then_some(Change::Discarded { position, len })
    }

    pub(crate) async fn allocate(&self, position: u64, len: u64) -> io::Result<()> {
        let end = position
            .checked_add(len)
            .ok_or(io::ErrorKind::FileTooLarge)?;
        self.change(Operation::Allocate, Change::ExtendTo(end))
            .await
    }

    pub(crate) async fn hold_space(&self, end: u64) -> io::Result<()> {
        self.change(Operation::Allocate, Change::HoldTo(end)).await
    }

    pub(crate) async fn truncate(&self, len: u64) -> io::Result<()> {
        self.change(Operation::Truncate, Change::SetLen(len)).await
    }

    fn change(&self, operation: Operation, change: Change) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.check_generation()?;
            let inode = self.inode;
            let fault = self.disk.fault(operation, &self.path);
            let bytes = match &change {
                Change::Write { bytes, .. } => bytes.len(),
                Change::Discarded { len, .. } => *len,
                _ => 0,
            };
            let id = {
                let mut state = self.disk.0.borrow_mut();
                state.inode(inode).times.modified_ms = system_millis();
                let id = state.next_sequence();
                state.in_flight.insert(id, (inode, change));
                id
            };
            self.disk
                .complete_later(operation, &self.path, bytes, move |state| {
                    let (_, change) = state
                        .in_flight
                        .remove(&id)
                        .expect("it is removed once, here");
                    state.finish_change(inode, change, fault)
                })
                .await
        })
    }

    pub(crate) fn sync_data(&self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.check_generation()?;
            let inode = self.inode;
            let covered = self.disk.0.borrow().next_sequence;
            self.disk
                .operate(Operation::SyncData, &self.path, move |state| {
                    state.commit(inode, covered);
                    if state.flushes_as_one {
                        state.flush_device(covered);
                    }
                    state.counters.syncs += 1;
                    Ok(())
                })
                .await
        })
    }
}
