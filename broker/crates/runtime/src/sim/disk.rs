//! The simulated disk, and what it may do to those who trust it.
//!
//! **Fault model.** A write changes what reads see when it completes, and reaches the platter for
//! certain when a `sync_data` of its file completes that was *submitted after* the write had completed.
//! A sync that was already under way does not cover it. The same holds for truncation and allocation. A
//! created, renamed or removed name is certain once a `sync_dir` of its directory covers it in the same
//! way; syncing a file does not save its name, and syncing a directory does not save the name of the
//! directory itself. A `sync_together` covers its files and their names. On a disk that *flushes as one*, a
//! `sync_data` also covers direct writes to other files, where they only replace bytes that are certain.
//!
//! When the **power goes**, each change that is not certain, in flight or complete, is independently
//! kept, dropped, or, if it is a write, torn at sectors of 512 bytes; a write may leave its growth of
//! the file behind without its bytes, or its bytes without the growth. Each uncovered change of names is
//! kept or lost. When the **process dies**, completed changes stay visible and uncertain, and those in
//! flight are kept, dropped or torn.
//!
//! Each operation takes a while drawn from the seed, so that operations under way together complete in
//! any order; now and then one takes very long. A write that fails by an injected fault may have
//! reached the disk in part. A failed sync makes nothing certain. Reads have no side effects and are
//! never torn.
//!
//! What was certain is damaged only where a test makes the disk **lie**: by [`SimulatedDisk::flip_bit`],
//! [`overwrite`](SimulatedDisk::overwrite), [`shorten`](SimulatedDisk::shorten), [`lose`](SimulatedDisk::lose),
//! [`lose_writes`](SimulatedDisk::lose_writes) and [`restore`](SimulatedDisk::restore).
//!
//! The disk may be **full**, of bytes or of files: then what needs more is refused whole. Space that a
//! power cut could bring back into use is not free; when it is all that is left, the disk makes
//! everything certain that is complete, as file systems do, and it is.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};

use super::super::backend::{self, Backend};
use super::super::sync::oneshot;
use super::image::{Change, Image};
use super::namespace::Namespace;

mod lies;
mod operations;

pub use lies::FolderCopy;
pub(crate) use operations::{SimulatedCachedFile, SimulatedFile};

/// What a new directory takes.
const DIRECTORY: u64 = 4096;

/// What a fault hook is asked about.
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

type Completion = Box<dyn FnOnce(&SimulatedDisk)>;

#[derive(Default, Clone)]
struct Inode {
    /// What reads see.
    current: Image,
    /// What the platter holds for certain.
    durable: Image,
    /// Completed changes that no sync has covered, oldest first, with their sequence.
    pending: Vec<(u64, Change)>,
    /// It is written through the page cache.
    is_cached: bool,
    /// The sequence of its last completed write, and the bytes that this covered.
    last_write: Option<(u64, Range<u64>)>,
}

struct State {
    random: StdRng,
    namespace: Namespace,
    inodes: BTreeMap<u64, Inode>,
    /// Changes that were submitted and have not completed, with the file they belong to.
    in_flight: BTreeMap<u64, (u64, Change)>,
    next_inode: u64,
    /// Grows with every completed change; a sync covers the changes below its own start.
    next_sequence: u64,
    /// Grows with every crash; handles and operations of an earlier life have no effect.
    life: u64,
    /// Grows with every power cut.
    boot: u32,
    /// Bytes, and files, that it has room for.
    capacity: Option<u64>,
    most_files: Option<u64>,
    syncs_together: bool,
    flushes_as_one: bool,
    counters: DiskCounters,
    hook: Option<FaultHook>,
    is_write_lost: Option<WriteHook>,
    /// While it is stalled: what would have completed meanwhile.
    stalled: Option<Vec<Completion>>,
}

/// A disk in memory. A clone is the same disk.
#[derive(Clone)]
pub struct SimulatedDisk(Rc<RefCell<State>>);

impl SimulatedDisk {
    pub fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(State {
            // Not the executor's own stream: what the disk draws must not shift what tasks draw.
            random: StdRng::seed_from_u64(seed ^ 0xD15C_D15C_D15C_D15C),
            namespace: Namespace::new(),
            inodes: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            next_inode: 1,
            next_sequence: 1,
            life: 0,
            boot: 1,
            capacity: None,
            most_files: None,
            syncs_together: true,
            flushes_as_one: false,
            counters: DiskCounters::default(),
            hook: None,
            is_write_lost: None,
            stalled: None,
        })))
    }

    /// Asks `hook` before each operation; a fault it returns is how that operation ends.
    pub fn set_fault_hook(&self, hook: impl FnMut(Operation, &Path) -> Option<Fault> + 'static) {
        self.0.borrow_mut().hook = Some(Box::new(hook));
    }

    /// Lets the `nth` operation of this kind from now on fail, counted from 1.
    pub fn fail_nth(&self, operation: Operation, nth: u64, fault: Fault) {
        let mut seen = 0;
        self.set_fault_hook(move |asked, _| {
            seen += u64::from(asked == operation);
            (asked == operation && seen == nth).then_some(fault)
        });
    }

    pub fn clear_faults(&self) {
        let mut state = self.0.borrow_mut();
        (state.hook, state.is_write_lost) = (None, None);
    }

    /// No operation completes from now on, and none fails.
    pub fn stall(&self) {
        self.0.borrow_mut().stalled.get_or_insert_default();
    }

    /// Ends a stall: what has waited completes.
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

    /// Someone else takes all room but for so many bytes; `None` gives everything back.
    pub fn leave_room(&self, bytes: Option<u64>) {
        let mut state = self.0.borrow_mut();
        state.make_certain();
        state.capacity = bytes.map(|bytes| state.used() + bytes);
    }

    /// So many files more can be made, whatever room there is for their bytes; `None` is no limit.
    pub fn leave_files(&self, files: Option<u64>) {
        let mut state = self.0.borrow_mut();
        state.make_certain();
        state.most_files = files.map(|files| state.namespace.kept_files().len() as u64 + files);
    }

    /// Whether files can be synced together, as on most file systems.
    pub fn set_syncs_together(&self, syncs_together: bool) {
        self.0.borrow_mut().syncs_together = syncs_together;
    }

    /// Whether a sync flushes the cache of the whole device: see the fault model.
    pub fn set_flushes_as_one(&self, flushes_as_one: bool) {
        self.0.borrow_mut().flushes_as_one = flushes_as_one;
    }

    /// Damages one bit, on the platter too.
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

    /// What would be left of a file for certain if the power went now, were its name to survive.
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

    /// Gives a file another name, durably, as an operator does with `ln`.
    pub fn link(&self, path: &Path, other: &Path) -> io::Result<()> {
        let mut state = self.0.borrow_mut();
        let sequence = state.next_sequence();
        let inode = state.namespace.file(path)?;
        state.namespace.link_file(other, inode, sequence)?;
        state.namespace.commit_all();
        Ok(())
    }

    /// Puts a file on the platter at once, with the directories above it: a fixture.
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

    /// Returns a function that makes the disk what it is now, with all that is uncertain. Both are for a machine
    /// that has stopped.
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

    /// The power goes: see the fault model.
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
            // Any of those in flight may reach the platter before any other.
            let changes = uncertain.entry(inode).or_default();
            let index = random.next_u64() as usize % (changes.len() + 1);
            changes.insert(index, change);
        }
        for (id, inode) in inodes.iter_mut() {
            for (_, change) in std::mem::take(&mut inode.pending) {
                change.apply_damaged(&mut inode.durable, random);
            }
            for change in uncertain.remove(id).unwrap_or_default() {
                change.apply_damaged(&mut inode.durable, random);
            }
            inode.current = inode.durable.clone();
        }
        namespace.power_cut(random);
        let reachable: Vec<u64> = namespace
            .files()
            .into_iter()
            .map(|(_, inode)| inode)
            .collect();
        inodes.retain(|id, _| reachable.contains(id));
        state.life += 1;
        state.boot += 1;
    }

    /// The process dies and the machine lives on: see the fault model.
    pub fn process_death(&self) {
        let mut state = self.0.borrow_mut();
        for (id, change) in std::mem::take(&mut state.in_flight).into_values() {
            let sequence = state.next_sequence();
            let State { random, inodes, .. } = &mut *state;
            let inode = inodes.get_mut(&id).expect("an open file keeps its inode");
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
        state.life += 1;
    }

    pub(crate) fn boot(&self) -> u32 {
        self.0.borrow().boot
    }

    /// Cuts off the handles of the life that ends.
    pub(super) fn detach_handles(&self) {
        self.0.borrow_mut().life += 1;
    }

    fn fault(&self, operation: Operation, path: &Path) -> Option<Fault> {
        // Taken out meanwhile, so that a hook may look at the disk.
        let mut hook = self.0.borrow_mut().hook.take()?;
        let fault = hook(operation, path);
        let mut state = self.0.borrow_mut();
        if state.hook.is_none() {
            state.hook = Some(hook);
        }
        fault
    }

    /// Carries out an operation after its delay, whether or not its caller still waits then.
    async fn operate<T: 'static>(
        &self,
        operation: Operation,
        path: &Path,
        action: impl FnOnce(&mut State) -> io::Result<T> + 'static,
    ) -> io::Result<T> {
        trace(operation as u64, path.as_os_str().as_encoded_bytes());
        if let Some(fault) = self.fault(operation, path) {
            return self
                .complete_later(operation, move |_| Err(fault.into()))
                .await;
        }
        self.complete_later(operation, action).await
    }

    async fn complete_later<T: 'static>(
        &self,
        operation: Operation,
        action: impl FnOnce(&mut State) -> io::Result<T> + 'static,
    ) -> io::Result<T> {
        let Backend::Simulated(core) = backend::expect_current() else {
            panic!("a simulated disk works only inside a simulation");
        };
        let (sender, completed) = oneshot::channel();
        let (delay, life) = {
            let mut state = self.0.borrow_mut();
            (state.delay(operation), state.life)
        };
        let complete = move |disk: &Self| {
            let mut state = disk.0.borrow_mut();
            if state.life == life {
                let result = action(&mut state);
                drop(state);
                // The caller may have lost interest.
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
            .unwrap_or_else(|_| Err(io::Error::other("the machine crashed")))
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
        self.inodes
            .get_mut(&inode)
            .expect("an inode lives as long as the disk's life")
    }

    fn create_inode(&mut self, path: &Path) -> io::Result<u64> {
        let is_full = |state: &Self| {
            let most = state.most_files;
            most.is_some_and(|most| state.namespace.kept_files().len() as u64 >= most)
        };
        if is_full(self) {
            self.make_certain();
            if is_full(self) {
                return Err(Fault::NoSpace.into());
            }
        }
        let inode = self.next_inode;
        let sequence = self.next_sequence();
        self.namespace.link_file(path, inode, sequence)?;
        self.next_inode += 1;
        self.inodes.insert(inode, Inode::default());
        Ok(inode)
    }

    fn finish_change(&mut self, id: u64, change: Change, fault: Option<Fault>) -> io::Result<()> {
        let sequence = self.next_sequence();
        let file = &self.inode(id).current;
        let growth = change.space_after(file).saturating_sub(file.space());
        self.find_room(growth)?;
        let State { random, inodes, .. } = self;
        let inode = inodes.get_mut(&id).expect("an open file keeps its inode");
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

    /// Makes the changes of a file durable that were complete before `covered`.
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

    /// Makes the writes durable that were complete before `covered` and need no more than the device's flush.
    fn flush_device(&mut self, covered: u64) {
        for file in self.inodes.values_mut().filter(|file| !file.is_cached) {
            let pending = file.pending.iter();
            let saved =
                pending.take_while(|(at, it)| *at < covered && it.is_in_place(&file.durable));
            for (_, change) in file.pending.drain(..saved.count()) {
                change.apply(&mut file.durable);
            }
        }
    }

    /// Refuses what would need more than there is.
    fn find_room(&mut self, bytes: u64) -> io::Result<()> {
        let Some(capacity) = self.capacity.filter(|_| bytes > 0) else {
            return Ok(());
        };
        if self.used() + bytes > capacity {
            self.make_certain();
            if self.used() + bytes > capacity {
                return Err(Fault::NoSpace.into());
            }
        }
        Ok(())
    }

    /// Bytes in use, those included that a power cut would bring back.
    fn used(&self) -> u64 {
        let kept = self.namespace.kept_files();
        let files = kept.iter().filter_map(|inode| self.inodes.get(inode));
        files
            .map(|file| file.current.space().max(file.durable.space()))
            .sum()
    }

    /// The same, once what is complete is certain.
    fn used_now(&self) -> u64 {
        let files = self.namespace.files();
        let files = files.iter().filter_map(|(_, inode)| self.inodes.get(inode));
        files.map(|file| file.current.space()).sum()
    }

    /// Makes every change certain that is complete.
    fn make_certain(&mut self) {
        self.namespace.commit_all();
        for file in self.inodes.values_mut() {
            for (_, change) in std::mem::take(&mut file.pending) {
                change.apply(&mut file.durable);
            }
        }
    }

    fn delay(&mut self, operation: Operation) -> Duration {
        let (least, spread) = match operation {
            Operation::Write | Operation::Allocate | Operation::Truncate => (20, 300),
            Operation::SyncData | Operation::SyncDirectory | Operation::SyncTogether => (80, 1_000),
            _ => (10, 150),
        };
        let micros = least + self.random.next_u64() % spread;
        let slow = self.random.next_u32().is_multiple_of(50);
        Duration::from_micros(if slow { micros * 20 } else { micros })
    }
}
