//! The simulated disk and its fault model.
//!
//! **Durability.** A write is visible to reads once it completes. It is durable once a `sync_data`
//! of its file completes that was *submitted after* the write completed; an fsync already in flight
//! does not cover it. The same holds for truncation and allocation. A created, renamed or removed
//! directory entry is durable once a `sync_dir` of its directory covers it in the same way. Syncing
//! a file or directory does not persist its own entry. `sync_together` covers its files and their
//! entries. With `set_flushes_as_one`, a `sync_data` also covers direct writes to other files, if
//! they only overwrite durable bytes.
//!
//! On **power loss**, each non-durable change, in flight or complete, is independently kept,
//! dropped, or (for a write) torn at 512-byte sectors. An extending write may keep its new length
//! without its data, or its data without the length. Each non-durable directory change is kept or
//! lost. On a **process crash**, completed changes stay visible but not durable, and those in
//! flight are kept, dropped or torn.
//!
//! Latencies are drawn from the seed, with occasional outliers, so concurrent operations complete
//! in any order. Bandwidth and IOPS are unlimited unless a test [sets them](SimulatedDisk::set_limits).
//! A write that fails by an injected fault may be partly applied. A failed fsync makes nothing
//! durable. Reads have no side effects and are never torn. Reads, opens and listings can
//! [fail for a while](SimulatedDisk::fail_reads) although no byte is damaged.
//!
//! A [**snapshot**](SimulatedDisk::volume_snapshot) holds what a power loss would leave at that
//! moment. A folder that is [copied back](SimulatedDisk::copy_back) is visible but not durable, and
//! the machine has not rebooted.
//!
//! Durable data is **corrupted** only when a test asks for it, with [`SimulatedDisk::flip_bit`],
//! [`overwrite`](SimulatedDisk::overwrite), [`shorten`](SimulatedDisk::shorten),
//! [`lose`](SimulatedDisk::lose), [`lose_writes`](SimulatedDisk::lose_writes) or
//! [`restore`](SimulatedDisk::restore).
//!
//! The disk can be **full**, out of bytes or inodes; an operation that needs more then fails
//! without effect. Freed space is reusable only once its release is durable. Before reporting
//! ENOSPC, the disk makes all completed changes durable, as real file systems do. After a reflink
//! copy of a file, the first overwrite of each block needs space too. A removed file keeps its
//! space while it is open.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_collections::InsertAll;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::super::backend::{self, Backend};
use super::super::buffer::BLOCK;
use super::super::sync::oneshot;
use super::image::{Change, Image};
use super::namespace::Namespace;

mod copies;
mod corruption;
mod inodes;
mod limits;
mod operations;
mod read_faults;

pub use copies::CopyTool;
pub use corruption::DirectorySnapshot;
use inodes::{Inode, Inodes, Usage};
use limits::Limits;
pub(crate) use operations::{SimulatedCachedFile, SimulatedFile};
pub use read_faults::ReadFault;
use read_faults::ReadFaultHook;

/// Bytes needed to create a directory.
const DIRECTORY: u64 = 4096;

/// The kind of operation passed to a fault hook.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Open,
    Read,
    Write,
    SyncData,
    Allocate,
    Truncate,
    SyncDirectory,
    SyncTogether,
    CreateDirectory,
    Rename,
    Remove,
    List,
}

impl Operation {
    /// The others change only the file system's cached metadata.
    #[doc(hidden)]
    pub fn uses_device(self) -> bool {
        matches!(
            self,
            Self::Read | Self::Write | Self::SyncData | Self::SyncDirectory | Self::SyncTogether
        )
    }
}

/// How an operation fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The device reports an error (EIO).
    Device,
    /// The file system is full (ENOSPC).
    NoSpace,
}

impl From<Fault> for io::Error {
    fn from(fault: Fault) -> Self {
        io::Error::from_raw_os_error(match fault {
            Fault::Device => libc::EIO,
            Fault::NoSpace => libc::ENOSPC,
        })
    }
}

/// Operations that completed without an error.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskCounters {
    pub reads: u64,
    pub writes: u64,
    pub bytes_written: u64,
    pub syncs: u64,
    pub directory_syncs: u64,
}

type FaultHook = Box<dyn FnMut(Operation, &Path) -> Option<Fault>>;

type WriteHook = Box<dyn FnMut(&Path, u64, &[u8]) -> bool>;

type Observer = Box<dyn FnMut(Operation, &Path, usize)>;

type Completion = Box<dyn FnOnce(&SimulatedDisk)>;

struct State {
    random: StdRng,
    namespace: Namespace,
    inodes: Inodes,
    /// Changes that were submitted and have not completed, with the file they belong to.
    in_flight: BTreeMap<u64, (u64, Change)>,
    /// The inode and generation of each handle that may still be open.
    handles: Vec<Weak<(u64, u64)>>,
    next_inode: u64,
    /// Incremented for every completed change. An fsync covers the changes numbered below the value
    /// at its submission.
    next_sequence: u64,
    /// Incremented on every crash, which invalidates earlier handles and operations.
    generation: u64,
    /// Incremented on every power loss.
    boot: u32,
    /// The clock of file stamps. Only a crash or a copy advances it.
    stamp_ns: i64,
    /// The time of the last copy on that clock.
    copied_ns: i64,
    /// Limits on bytes and on inodes.
    capacity: Option<u64>,
    files_max: Option<u64>,
    syncs_together: bool,
    flushes_as_one: bool,
    counters: DiskCounters,
    bytes_read: u64,
    hook: Option<FaultHook>,
    read_hook: Option<ReadFaultHook>,
    is_write_lost: Option<WriteHook>,
    /// `Some` during a stall, with the deferred completions.
    stalled: Option<Vec<Completion>>,
    /// Added to the latency of each fsync, and of each other operation.
    sync_delay: Duration,
    io_delay: Duration,
    has_outliers: bool,
    /// The percentage of writes to the page cache that are delayed, and their extra delay.
    cached_delays: (u64, Duration),
    limits: Option<Limits>,
    access_time: Duration,
    observer: Option<Observer>,
    is_discarded: fn(&Path) -> bool,
}

/// An in-memory disk. Clones share it.
#[derive(Clone)]
pub struct SimulatedDisk(Rc<RefCell<State>>);

impl SimulatedDisk {
    pub fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(State {
            // A separate random stream, so that disk activity does not shift the tasks' random
            // numbers.
            random: StdRng::seed_from_u64(seed ^ 0xD15C_D15C_D15C_D15C),
            namespace: Namespace::new(),
            inodes: Inodes::default(),
            in_flight: BTreeMap::new(),
            handles: Vec::new(),
            next_inode: 1,
            next_sequence: 1,
            generation: 0,
            boot: 1,
            stamp_ns: 0,
            copied_ns: 0,
            capacity: None,
            files_max: None,
            syncs_together: true,
            flushes_as_one: false,
            counters: DiskCounters::default(),
            bytes_read: 0,
            hook: None,
            read_hook: None,
            is_write_lost: None,
            stalled: None,
            sync_delay: Duration::ZERO,
            io_delay: Duration::ZERO,
            has_outliers: true,
            cached_delays: (0, Duration::ZERO),
            limits: None,
            access_time: Duration::ZERO,
            observer: None,
            is_discarded: |_| false,
        })))
    }

    /// Calls `hook` before each operation, which fails if the hook returns a fault.
    pub fn set_fault_hook(&self, hook: impl FnMut(Operation, &Path) -> Option<Fault> + 'static) {
        self.0.borrow_mut().hook = Some(Box::new(hook));
    }

    /// Tells `observer` of each operation and its bytes when it is submitted, except for writes to
    /// the page cache. The observer must not use the disk.
    #[doc(hidden)]
    pub fn observe(&self, observer: impl FnMut(Operation, &Path, usize) + 'static) {
        self.0.borrow_mut().observer = Some(Box::new(observer));
    }

    /// Makes writes to these files change only their length, so that a test can write gigabytes
    /// that it never reads.
    #[doc(hidden)]
    pub fn discard_writes(&self, is_discarded: fn(&Path) -> bool) {
        self.0.borrow_mut().is_discarded = is_discarded;
    }

    /// Fails the `nth` following operation of this kind, counting from 1.
    pub fn fail_nth(&self, operation: Operation, nth: u64, fault: Fault) {
        let mut seen = 0;
        self.set_fault_hook(move |asked, _| {
            seen += u64::from(asked == operation);
            (asked == operation && seen == nth).then_some(fault)
        });
    }

    pub fn clear_faults(&self) {
        let mut state = self.0.borrow_mut();
        (state.hook, state.read_hook, state.is_write_lost) = (None, None, None);
    }

    /// Adds `sync` to every fsync submitted from now on, and `other` to every other operation.
    #[doc(hidden)]
    pub fn set_delays(&self, sync: Duration, other: Duration) {
        let mut state = self.0.borrow_mut();
        (state.sync_delay, state.io_delay) = (sync, other);
    }

    /// Whether one operation in 50 takes 20 times as long, as it does by default.
    #[doc(hidden)]
    pub fn set_has_outliers(&self, has_outliers: bool) {
        self.0.borrow_mut().has_outliers = has_outliers;
    }

    /// Makes this share of the writes to the page cache wait for `delay`, and then for the disk. With
    /// all of them, a [stall](SimulatedDisk::stall) is a frozen file system.
    #[doc(hidden)]
    pub fn delay_cached_writes(&self, percent: u64, delay: Duration) {
        self.0.borrow_mut().cached_delays = (percent, delay);
    }

    /// The bytes that count against the capacity.
    #[doc(hidden)]
    pub fn used_bytes(&self) -> u64 {
        self.0.borrow_mut().usage().current
    }

    /// Makes all operations hang until `resume`.
    pub fn stall(&self) {
        self.0.borrow_mut().stalled.get_or_insert_default();
    }

    /// Ends a stall, and completes the deferred operations.
    pub fn resume(&self) {
        let waited = self.0.borrow_mut().stalled.take();
        waited
            .into_iter()
            .flatten()
            .for_each(|complete| complete(self));
    }

    /// Bytes that all files together may hold, each rounded up to 4 KiB; `None` is no limit.
    pub fn set_capacity(&self, capacity: Option<u64>) {
        self.0.borrow_mut().capacity = capacity;
    }

    /// Leaves only `bytes` free, as if another program filled the disk. `None` removes the limit.
    pub fn leave_room(&self, bytes: Option<u64>) {
        let mut state = self.0.borrow_mut();
        state.make_durable();
        state.capacity = bytes.map(|bytes| state.usage().held + bytes);
    }

    /// Shares the written blocks of all files with a copy, as `cp -a` does on XFS. The copy's part of
    /// the capacity grows with each block that is overwritten.
    #[doc(hidden)]
    pub fn reflink_all(&self) {
        for (_, file) in self.0.borrow_mut().inodes.iter_mut() {
            file.shared_blocks = (0..file.current.filled().div_ceil(BLOCK as u64)).insert_all();
        }
    }

    /// Leaves only `files` inodes free. `None` removes the limit.
    pub fn leave_files(&self, files: Option<u64>) {
        let mut state = self.0.borrow_mut();
        state.make_durable();
        state.files_max = files.map(|files| state.namespace.kept_files().len() as u64 + files);
    }

    /// Sets whether `sync_together` is supported, as on most file systems.
    pub fn set_syncs_together(&self, syncs_together: bool) {
        self.0.borrow_mut().syncs_together = syncs_together;
    }

    /// Whether a sync flushes the cache of the whole device: see the fault model.
    pub fn set_flushes_as_one(&self, flushes_as_one: bool) {
        self.0.borrow_mut().flushes_as_one = flushes_as_one;
    }

    /// Flips one bit, durably.
    pub fn flip_bit(&self, path: &Path, position: u64, bit: u8) -> io::Result<()> {
        let mut state = self.0.borrow_mut();
        let inode = state.namespace.file(path)?;
        let file = state.inode(inode);
        file.current.flip_bit(position, bit);
        if position < file.durable.len() {
            file.durable.flip_bit(position, bit);
        }
        Ok(())
    }

    /// What a reader would see of a file.
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        let mut state = self.0.borrow_mut();
        let inode = state.namespace.file(path).ok()?;
        let image = &state.inode(inode).current;
        Some(image.read(0, usize::try_from(image.len()).ok()?))
    }

    /// The file's durable contents, whether or not its directory entry is durable.
    pub fn durable_contents(&self, path: &Path) -> Option<Vec<u8>> {
        let mut state = self.0.borrow_mut();
        let inode = state.namespace.file(path).ok()?;
        let image = &state.inode(inode).durable;
        Some(image.read(0, usize::try_from(image.len()).ok()?))
    }

    /// Every file with its length, sorted by path.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let mut state = self.0.borrow_mut();
        let files = state.namespace.files();
        files
            .into_iter()
            .map(|(path, inode)| (path, state.inode(inode).current.len()))
            .collect()
    }

    /// Creates a hard link, durably.
    pub fn link(&self, path: &Path, other: &Path) -> io::Result<()> {
        let mut state = self.0.borrow_mut();
        let sequence = state.next_sequence();
        let inode = state.namespace.file(path)?;
        state.namespace.link_file(other, inode, sequence)?;
        state.namespace.commit_all();
        Ok(())
    }

    /// Creates a fixture file and its parent directories, instantly and durably.
    pub fn put(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.borrow_mut();
        let sequence = state.next_sequence();
        if let Some(parent) = path.parent() {
            state.namespace.create_directories(parent, sequence)?;
        }
        let inode = match state.namespace.file(path) {
            Ok(inode) => inode,
            Err(_) => state.create_inode(path)?,
        };
        state.namespace.commit_all();
        let file = state.inode(inode);
        file.pending.clear();
        file.durable = Image::default();
        file.durable.write(0, bytes);
        file.current = file.durable.clone();
        Ok(())
    }

    /// Returns a function that restores the disk's current state, including non-durable changes.
    /// Take and restore snapshots only while the machine is stopped.
    pub fn snapshot(&self) -> impl Fn() + use<> {
        let (disk, state) = (self.clone(), self.0.borrow());
        let then = (state.namespace.clone(), state.inodes.clone(), state.boot);
        move || {
            let state = &mut *disk.0.borrow_mut();
            (state.namespace, state.inodes, state.boot) = then.clone();
        }
    }

    pub fn counters(&self) -> DiskCounters {
        self.0.borrow().counters
    }

    /// The bytes that completed reads have asked for.
    #[doc(hidden)]
    pub fn bytes_read(&self) -> u64 {
        self.0.borrow().bytes_read
    }

    /// Simulates a power loss; see the fault model.
    pub fn power_cut(&self) {
        let mut state = self.0.borrow_mut();
        let State {
            random,
            inodes,
            in_flight,
            namespace,
            ..
        } = &mut *state;
        let mut uncertain: BTreeMap<u64, Vec<Change>> = BTreeMap::new();
        for (inode, change) in std::mem::take(in_flight).into_values() {
            // Changes in flight may be persisted in any order.
            let changes = uncertain.entry(inode).or_default();
            let index = random.next_u64() as usize % (changes.len() + 1);
            changes.insert(index, change);
        }
        for (id, inode) in inodes.iter_mut() {
            for (_, change) in std::mem::take(&mut inode.pending) {
                change.apply_damaged(&mut inode.durable, random);
            }
            for change in uncertain.remove(&id).unwrap_or_default() {
                change.apply_damaged(&mut inode.durable, random);
            }
            inode.current = inode.durable.clone();
        }
        namespace.power_cut(random);
        inodes.retain(|id| namespace.links(id) > 0);
        state.generation += 1;
        state.stamp_ns += 1;
        state.boot += 1;
    }

    /// Simulates a process crash without a reboot; see the fault model.
    pub fn process_death(&self) {
        let mut state = self.0.borrow_mut();
        for (id, change) in std::mem::take(&mut state.in_flight).into_values() {
            let sequence = state.next_sequence();
            let State { random, inodes, .. } = &mut *state;
            let inode = inodes.get_mut(id);
            let before = inode.current.clone();
            change.apply_damaged(&mut inode.current, random);
            if inode.current.len() != before.len() {
                inode
                    .pending
                    .push((sequence, Change::SetLen(inode.current.len())));
            }
            if let Change::Write { position, bytes } = &change {
                let kept = inode.current.read(*position, bytes.len());
                let bytes = kept.into();
                inode.pending.push((
                    sequence,
                    Change::Write {
                        position: *position,
                        bytes,
                    },
                ));
            }
        }
        state.generation += 1;
        state.stamp_ns += 1;
    }

    pub(crate) fn boot(&self) -> u32 {
        self.0.borrow().boot
    }

    /// Invalidates all open handles.
    pub(super) fn detach_handles(&self) {
        self.0.borrow_mut().generation += 1;
    }

    fn fault(&self, operation: Operation, path: &Path) -> Option<Fault> {
        // Taken out during the call, so that the hook may inspect the disk.
        let mut hook = self.0.borrow_mut().hook.take()?;
        let fault = hook(operation, path);
        let mut state = self.0.borrow_mut();
        if state.hook.is_none() {
            state.hook = Some(hook);
        }
        fault
    }

    /// Runs an operation after its latency, even if the caller has dropped the future.
    async fn operate<T: 'static>(
        &self,
        operation: Operation,
        path: &Path,
        action: impl FnOnce(&mut State) -> io::Result<T> + 'static,
    ) -> io::Result<T> {
        self.transfer(operation, path, 0, action).await
    }

    /// Like [`SimulatedDisk::operate`], for an operation that moves `bytes`.
    async fn transfer<T: 'static>(
        &self,
        operation: Operation,
        path: &Path,
        bytes: usize,
        action: impl FnOnce(&mut State) -> io::Result<T> + 'static,
    ) -> io::Result<T> {
        trace(operation as u64, path.as_os_str().as_encoded_bytes());
        let error = self.fault(operation, path).map(io::Error::from);
        if let Some(error) = error.or_else(|| self.read_error(operation, path)) {
            return self
                .complete_later(operation, path, bytes, move |_| Err(error))
                .await;
        }
        self.complete_later(operation, path, bytes, action).await
    }

    async fn complete_later<T: 'static>(
        &self,
        operation: Operation,
        path: &Path,
        bytes: usize,
        action: impl FnOnce(&mut State) -> io::Result<T> + 'static,
    ) -> io::Result<T> {
        let Backend::Simulated(core) = backend::expect_current() else {
            panic!("a simulated disk works only inside a simulation");
        };
        let (sender, completed) = oneshot::channel();
        let (delay, generation) = {
            let mut state = self.0.borrow_mut();
            if let Some(observer) = &mut state.observer {
                observer(operation, path, bytes);
            }
            let mut delay = state.delay(operation);
            if operation.uses_device() {
                let now = Duration::from_nanos(core.now().as_nanos());
                let queued = state.limits.as_mut().map(|it| it.submit(bytes, now));
                delay += queued.unwrap_or_default() + state.access_time;
            }
            (delay, state.generation)
        };
        let complete = move |disk: &Self| {
            let mut state = disk.0.borrow_mut();
            if state.generation == generation {
                let result = action(&mut state);
                drop(state);
                // The caller may have dropped the future.
                let _ = sender.send(result);
            }
        };
        let disk = self.clone();
        core.run_at(core.now() + delay, move || {
            if let Some(waiting) = &mut disk.0.borrow_mut().stalled {
                return waiting.push(Box::new(complete));
            }
            complete(&disk);
        });
        completed
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the simulated machine crashed")))
    }
}

fn trace(place: u64, bytes: &[u8]) {
    if let Some(Backend::Simulated(core)) = backend::current() {
        core.note_bytes(place, bytes);
    }
}

impl State {
    fn next_sequence(&mut self) -> u64 {
        self.next_sequence += 1;
        self.next_sequence - 1
    }

    fn inode(&mut self, inode: u64) -> &mut Inode {
        self.inodes.get_mut(inode)
    }

    fn create_inode(&mut self, path: &Path) -> io::Result<u64> {
        let is_full = |state: &Self| {
            let most = state.files_max;
            most.is_some_and(|most| state.namespace.kept_files().len() as u64 >= most)
        };
        if is_full(self) {
            self.make_durable();
            if is_full(self) {
                return Err(Fault::NoSpace.into());
            }
        }
        let inode = self.next_inode;
        let sequence = self.next_sequence();
        self.namespace.link_file(path, inode, sequence)?;
        self.next_inode += 1;
        self.inodes.create(inode);
        self.stamp(inode);
        Ok(inode)
    }

    fn stamp(&mut self, inode: u64) {
        let now = self.stamp_ns;
        let file = self.inode(inode);
        (file.changed_ns, file.modified_ns) = (now, now);
    }

    fn finish_change(&mut self, id: u64, change: Change, fault: Option<Fault>) -> io::Result<()> {
        let sequence = self.next_sequence();
        let file = &self.inode(id).current;
        let growth = change.space_after(file).saturating_sub(file.space());
        self.unshare(id, &change)?;
        self.ensure_space(growth)?;
        self.stamp(id);
        let State { random, inodes, .. } = self;
        let inode = inodes.get_mut(id);
        match fault {
            None => {
                if let Change::Write { position, bytes } = &change {
                    inode.last_write = Some((sequence, *position..position + bytes.len() as u64));
                }
                change.apply(&mut inode.current);
                inode.pending.push((sequence, change));
                Ok(())
            }
            Some(Fault::NoSpace) => Err(Fault::NoSpace.into()),
            Some(fault @ Fault::Device) => {
                if let Change::Write { position, bytes } = &change {
                    change.apply_damaged(&mut inode.current, random);
                    let bytes = inode.current.read(*position, bytes.len()).into();
                    let position = *position;
                    inode
                        .pending
                        .push((sequence, Change::Write { position, bytes }));
                }
                Err(fault.into())
            }
        }
    }

    /// Gives the file its own copy of the shared blocks that `change` overwrites.
    fn unshare(&mut self, id: u64, change: &Change) -> io::Result<()> {
        let Change::Write { position, .. } = change else {
            return Ok(());
        };
        let blocks = position / BLOCK as u64..change.len_after(0).div_ceil(BLOCK as u64);
        let bytes = (self.inode(id).shared_blocks.range(blocks.clone()).count() * BLOCK) as u64;
        if bytes > 0 {
            self.ensure_space(bytes)?;
            self.capacity = self.capacity.map(|it| it - bytes);
            self.inode(id)
                .shared_blocks
                .retain(|it| !blocks.contains(it));
        }
        Ok(())
    }

    /// Makes the file's changes with a sequence number below `covered` durable.
    fn commit(&mut self, inode: u64, covered: u64) {
        let file = self.inode(inode);
        for (sequence, change) in std::mem::take(&mut file.pending) {
            if sequence < covered {
                change.apply(&mut file.durable);
            } else {
                file.pending.push((sequence, change));
            }
        }
    }

    /// Makes in-place overwrites below `covered` durable in all files, as a device cache flush
    /// does.
    fn flush_device(&mut self, covered: u64) {
        for (_, file) in self.inodes.iter_mut().filter(|(_, file)| !file.is_cached) {
            let pending = file.pending.iter();
            let saved =
                pending.take_while(|(at, it)| *at < covered && it.is_in_place(&file.durable));
            for (_, change) in file.pending.drain(..saved.count()) {
                change.apply(&mut file.durable);
            }
        }
    }

    /// Fails with ENOSPC unless `bytes` more fit.
    fn ensure_space(&mut self, bytes: u64) -> io::Result<()> {
        let Some(capacity) = self.capacity.filter(|_| bytes > 0) else {
            return Ok(());
        };
        if self.usage().held + bytes > capacity {
            self.make_durable();
            if self.usage().held + bytes > capacity {
                return Err(Fault::NoSpace.into());
            }
        }
        Ok(())
    }

    /// The file counts as open until the result is dropped.
    fn open_handle(&mut self, inode: u64, generation: u64) -> Rc<(u64, u64)> {
        if self.handles.len() == self.handles.capacity() {
            self.handles.retain(|it| it.strong_count() > 0);
        }
        // It may have been removed since the open completed.
        self.inodes.count_again(inode);
        let handle = Rc::new((inode, generation));
        self.handles.push(Rc::downgrade(&handle));
        handle
    }

    fn usage(&mut self) -> Usage {
        self.inodes.usage(&mut self.namespace, |inode| {
            let mut handles = self.handles.iter().filter_map(Weak::upgrade);
            handles.any(|it| *it == (inode, self.generation))
        })
    }

    /// Makes all completed changes durable.
    fn make_durable(&mut self) {
        self.namespace.commit_all();
        self.inodes.commit_all();
    }

    fn delay(&mut self, operation: Operation) -> Duration {
        let (least, spread, added) = match operation {
            Operation::Write | Operation::Allocate | Operation::Truncate => {
                (20, 300, self.io_delay)
            }
            Operation::SyncData | Operation::SyncDirectory | Operation::SyncTogether => {
                (80, 1_000, self.sync_delay)
            }
            _ => (10, 150, self.io_delay),
        };
        let micros = least + self.random.next_u64() % spread;
        let slow = self.random.next_u32().is_multiple_of(50) && self.has_outliers;
        added + Duration::from_micros(if slow { micros * 20 } else { micros })
    }
}
