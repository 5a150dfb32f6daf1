//! An LRU cache that bounds a shard's open segment files.
//!
//! Files are opened on demand. At the limit, the least recently used idle file is closed; if all
//! are in use, the caller waits. The limit is strict because descriptors are budgeted at startup,
//! and an extra one could starve a connection or the journal. To avoid deadlock, no task holds a
//! file while waiting for another, except compaction, which uses at most half of them.
//!
//! A file may be closed and reopened before its fsync: fsync(2) applies to the file rather than the
//! descriptor, and direct writes report their own errors.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Deref;
use std::path::Path;
use std::rc::{Rc, Weak};

use corelog_runtime::{File, Notify, OpenMode, Semaphore, Storage};
use futures_util::future::LocalBoxFuture;

use crate::options::OPENED_AT_ONCE;

/// The minimum limit, so that a compaction leaves files for other tasks.
const LEAST: usize = 4;

/// The open segment files of one shard.
pub(crate) struct OpenFiles {
    limit: usize,
    /// The slots of files that are open or being opened. Those of dropped segments are pruned
    /// lazily.
    slots: RefCell<Vec<Weak<FileSlot>>>,
    /// Counts uses.
    clock: Cell<u64>,
    /// Serializes the wait for a slot.
    looking: Semaphore,
    opening: Semaphore,
    /// Notified when a slot may be free, or a file idle.
    released: Notify,
}

/// Where a segment keeps its file while it is open.
#[derive(Default)]
struct FileSlot {
    file: RefCell<Option<Rc<File>>>,
    last_use: Cell<u64>,
}

impl FileSlot {
    /// The file, unless it is closed or in use.
    fn take_unused(&self) -> Option<File> {
        let taken = self.file.take()?;
        match Rc::try_unwrap(taken) {
            Ok(file) => Some(file),
            Err(in_use) => {
                self.file.replace(Some(in_use));
                None
            }
        }
    }

    fn is_unused(&self) -> bool {
        self.file
            .borrow()
            .as_ref()
            .is_some_and(|file| Rc::strong_count(file) == 1)
    }
}

impl OpenFiles {
    pub(crate) fn new(limit: usize) -> Rc<OpenFiles> {
        Rc::new(OpenFiles {
            limit: limit.max(LEAST),
            slots: RefCell::default(),
            clock: Cell::new(0),
            looking: Semaphore::new(1),
            opening: Semaphore::new(OPENED_AT_ONCE),
            released: Notify::new(),
        })
    }

    /// Files that one task may hold at the same time.
    pub(crate) fn most_held_together(&self) -> usize {
        self.limit / 2
    }

    /// Files that are open now.
    pub(crate) fn open(&self) -> usize {
        let slots = self.slots.borrow();
        let open = |slot: &&Weak<FileSlot>| {
            slot.upgrade()
                .is_some_and(|slot| slot.file.borrow().is_some())
        };
        slots.iter().filter(open).count()
    }

    /// Takes all idle files, for the caller to close when descriptors run out.
    pub(crate) fn take_unused_files(&self) -> Vec<File> {
        let mut given_up = Vec::new();
        self.slots.borrow_mut().retain(|slot| {
            let unused = slot.upgrade().and_then(|slot| slot.take_unused());
            let stays = unused.is_none() && slot.strong_count() > 0;
            given_up.extend(unused);
            stays
        });
        self.released.notify_waiters();
        given_up
    }

    fn mark_used(&self, slot: &FileSlot) {
        self.clock.set(self.clock.get() + 1);
        slot.last_use.set(self.clock.get());
    }

    /// Admits a file that is about to be opened, and returns the evicted file to close, if any.
    /// Waits while all files are in use.
    async fn admit(&self, admitted: &Rc<FileSlot>) -> Option<File> {
        let _only_one = self.looking.acquire(1).await;
        loop {
            let released = self.released.notified();
            if let Some(closed) = self.admit_now(admitted) {
                return closed;
            }
            released.await;
        }
    }

    /// `None` while all files are in use.
    fn admit_now(&self, admitted: &Rc<FileSlot>) -> Option<Option<File>> {
        let mut slots = self.slots.borrow_mut();
        if slots.len() >= self.limit {
            slots.retain(|slot| slot.strong_count() > 0);
        }
        let mut closed = None;
        if slots.len() >= self.limit {
            let (index, slot) = slots
                .iter()
                .enumerate()
                .filter_map(|(index, slot)| Some((index, slot.upgrade()?)))
                .filter(|(_, slot)| slot.is_unused())
                .min_by_key(|(_, slot)| slot.last_use.get())?;
            closed = slot.take_unused();
            slots.swap_remove(index);
        }
        slots.push(Rc::downgrade(admitted));
        Some(closed)
    }

    fn forget(&self, closed: &Rc<FileSlot>) {
        self.slots
            .borrow_mut()
            .retain(|slot| !std::ptr::eq(slot.as_ptr(), Rc::as_ptr(closed)));
        self.released.notify_waiters();
    }
}

/// The file of one segment: open or not.
pub(crate) struct SegmentFile {
    open_files: Rc<OpenFiles>,
    slot: Rc<FileSlot>,
    pub(super) opening: Semaphore,
}

/// A segment's file that stays open for as long as this is held.
#[derive(Clone)]
pub(crate) struct FileGuard {
    file: Rc<File>,
    open_files: Rc<OpenFiles>,
}

impl Deref for FileGuard {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for FileGuard {
    fn drop(&mut self) {
        // Waiters run after this drop has completed.
        self.open_files.released.notify_waiters();
    }
}

impl SegmentFile {
    pub(crate) fn new(open_files: &Rc<OpenFiles>) -> SegmentFile {
        SegmentFile {
            open_files: Rc::clone(open_files),
            slot: Rc::default(),
            opening: Semaphore::new(1),
        }
    }

    pub(crate) fn open_files(&self) -> &Rc<OpenFiles> {
        &self.open_files
    }

    /// The open file at `path`; opens it in this mode when it is not. It stays open while the
    /// caller holds it.
    pub(crate) async fn get(
        &self,
        storage: &Storage,
        path: &Path,
        mode: OpenMode,
    ) -> io::Result<FileGuard> {
        match self.if_open() {
            Some(file) => Ok(file),
            None => self.open_file(storage, path, mode).await,
        }
    }

    fn open_file<'a>(
        &'a self,
        storage: &'a Storage,
        path: &'a Path,
        mode: OpenMode,
    ) -> LocalBoxFuture<'a, io::Result<FileGuard>> {
        Box::pin(async move {
            let _permit = self.opening.acquire(1).await;
            if let Some(file) = self.if_open() {
                return Ok(file);
            }
            let mut admission = Admission {
                file: self,
                is_open: false,
            };
            if let Some(surplus) = self.open_files.admit(&self.slot).await
                && let Err(error) = surplus.close().await
            {
                tracing::warn!("cannot close a segment file: {error}");
            }
            let opening = self.open_files.opening.acquire(1).await;
            let file = Rc::new(storage.open(path, mode).await?);
            drop(opening);
            self.slot.file.replace(Some(Rc::clone(&file)));
            self.open_files.mark_used(&self.slot);
            admission.is_open = true;
            Ok(self.in_use(file))
        })
    }

    fn in_use(&self, file: Rc<File>) -> FileGuard {
        FileGuard {
            file,
            open_files: Rc::clone(&self.open_files),
        }
    }

    /// The file, unless it is closed.
    pub(crate) fn if_open(&self) -> Option<FileGuard> {
        let file = self.slot.file.borrow().clone()?;
        self.open_files.mark_used(&self.slot);
        Some(self.in_use(file))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.slot.file.borrow().is_some()
    }

    /// Closes the file unless it is in use.
    pub(crate) async fn close(&self) -> io::Result<()> {
        match self.take() {
            None => Ok(()),
            Some(file) => file.close().await,
        }
    }

    /// Takes ownership of the file, unless it is closed or in use.
    pub(crate) fn take(&self) -> Option<File> {
        let file = self.slot.take_unused()?;
        self.open_files.forget(&self.slot);
        Some(file)
    }
}

impl Drop for SegmentFile {
    fn drop(&mut self) {
        // The slot is free once this drop has completed.
        self.open_files.released.notify_waiters();
    }
}

/// Releases the slot if opening fails or is cancelled.
struct Admission<'a> {
    file: &'a SegmentFile,
    is_open: bool,
}

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        if !self.is_open {
            self.file.open_files.forget(&self.file.slot);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::path::PathBuf;
    use std::pin::pin;

    use corelog_runtime::testing::launch_for_test;
    use corelog_runtime::{Simulator, yield_now};
    use futures_util::FutureExt;
    use futures_util::future::{join, join_all};

    use super::*;

    const CREATE: OpenMode = OpenMode::CreateOrOpen;

    fn path(number: usize) -> PathBuf {
        PathBuf::from(format!("{number}.log"))
    }

    /// Whether each file is open.
    fn open(files: &[SegmentFile]) -> Vec<bool> {
        let is_open = |file: &SegmentFile| file.slot.file.borrow().is_some();
        files.iter().map(is_open).collect()
    }

    fn files(open_files: &Rc<OpenFiles>, count: usize) -> Vec<SegmentFile> {
        (0..count).map(|_| SegmentFile::new(open_files)).collect()
    }

    #[test]
    fn the_file_used_the_longest_ago_is_closed_at_the_limit() {
        let mut simulator = Simulator::new(1);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let open_files = OpenFiles::new(LEAST);
            let files = files(&open_files, 5);
            let get = |number: usize| {
                let (file, storage) = (&files[number], &storage);
                async move { drop(file.get(storage, &path(number), CREATE).await.unwrap()) }
            };
            for number in [0, 1, 2, 3, 0, 4] {
                get(number).await;
            }
            assert_eq!(open(&files), [true, false, true, true, true]);
            get(1).await;
            assert_eq!(
                open(&files),
                [true, true, false, true, true],
                "opened again"
            );
        });
    }

    #[test]
    fn while_all_files_are_in_use_another_one_waits_for_the_first_that_is_not() {
        let mut simulator = Simulator::new(2);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let open_files = OpenFiles::new(LEAST);
            let files = files(&open_files, 6);
            let mut held = Vec::new();
            for (number, file) in files[..LEAST].iter().enumerate() {
                held.push(file.get(&storage, &path(number), CREATE).await.unwrap());
            }
            let (fifth, sixth) = (path(4), path(5));
            let mut waiting = pin!(join(
                files[4].get(&storage, &fifth, CREATE),
                files[5].get(&storage, &sixth, CREATE),
            ));
            assert!(waiting.as_mut().now_or_never().is_none());
            yield_now().await;
            assert!(waiting.as_mut().now_or_never().is_none());
            assert_eq!(open(&files), [true, true, true, true, false, false]);
            files[2].close().await.unwrap();
            assert!(files[2].is_open(), "it is in use");
            held.drain(2..);
            let (fifth, sixth) = waiting.await;
            drop((fifth.unwrap(), sixth.unwrap()));
            assert_eq!(open(&files), [true, true, false, false, true, true]);
        });
    }

    #[test]
    fn unused_files_are_closed_on_demand() {
        let mut simulator = Simulator::new(4);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let open_files = OpenFiles::new(LEAST);
            let files = files(&open_files, 3);
            let held = files[0].get(&storage, &path(0), CREATE).await.unwrap();
            for (number, file) in files.iter().enumerate().skip(1) {
                drop(file.get(&storage, &path(number), CREATE).await.unwrap());
            }
            assert_eq!(open_files.take_unused_files().len(), 2);
            assert_eq!(open(&files), [true, false, false]);
            drop(held);
            let again = files[1].get(&storage, &path(1), CREATE).await;
            assert!(again.is_ok());
        });
    }

    #[test]
    fn a_file_that_does_not_open_takes_no_place() {
        let mut simulator = Simulator::new(3);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let open_files = OpenFiles::new(LEAST);
            let files = files(&open_files, 2);
            let nowhere = path(0).join("below-a-file");
            assert!(files[0].get(&storage, &nowhere, CREATE).await.is_err());
            assert_eq!(open_files.slots.borrow().len(), 0);
            files[1].get(&storage, &path(1), CREATE).await.unwrap();
            drop(files);
            for _ in 0..LEAST {
                let slot = Rc::default();
                assert!(open_files.admit(&slot).await.is_none(), "nor a dropped one");
            }
        });
    }

    /// Descriptors of this process for files below `dir`.
    fn descriptors(dir: &Path) -> usize {
        std::fs::read_dir("/proc/self/fd")
            .unwrap()
            .filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok())
            .filter(|target| target.starts_with(dir))
            .filter(|target| target.extension().is_some_and(|it| it == "log"))
            .count()
    }

    #[test]
    fn a_thousand_segments_hold_no_more_descriptors_than_the_limit() {
        const LIMIT: usize = 64;
        // Beside the test binary: the system's temporary directory may be memory, without direct
        // I/O.
        let binary = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir_in(binary.parent().unwrap()).unwrap();
        let root = dir.path().to_owned();
        launch_for_test(|| async move {
            let storage = Storage::real(root.clone()).await.unwrap();
            let open_files = OpenFiles::new(LIMIT);
            let files: Vec<_> = (0..1000).map(|_| SegmentFile::new(&open_files)).collect();
            let uses = || {
                files.iter().enumerate().map(|(number, file)| {
                    let (storage, path) = (&storage, path(number));
                    let root = &root;
                    async move {
                        let _in_use = file.get(storage, &path, CREATE).await.unwrap();
                        yield_now().await;
                        let held = descriptors(root);
                        assert!(held <= LIMIT + OPENED_AT_ONCE, "file {number}: {held}");
                    }
                })
            };
            for round in 0..2 {
                for (number, used) in uses().enumerate() {
                    used.await;
                    let held = descriptors(&root);
                    assert!(held <= LIMIT, "round {round}, file {number}: {held}");
                }
            }
            join_all(uses().chain(uses())).await;
            assert!(descriptors(&root) <= LIMIT);
        })
        .join()
        .unwrap();
    }
}
