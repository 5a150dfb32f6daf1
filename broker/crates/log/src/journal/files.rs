//! The journal's files: preallocated, written sequentially, and recycled once a checkpoint covers
//! them.
//!
//! A new journal is small, so that an idle broker needs little of its disk. When the shard gets load,
//! [allocation] enlarges the journal, and [zero_fill] writes zeros ahead of the commits. Groups use
//! only allocated space, so a full disk affects them only where the file system copies on write.

mod allocation;
mod zero_fill;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;

use corelog_runtime::{BLOCK, Device, File, Notify, Semaphore};
use futures_util::future::{LocalBoxFuture, join};

use crate::LogError;
use crate::resources::{JOURNAL_BYTES, Resources};

/// The space of a new file. The largest group must fit.
const INITIAL_FILE_BYTES: u64 = JOURNAL_BYTES as u64;
/// A shard has load once it has committed this many bytes since its start.
const LOAD_BYTES: u64 = INITIAL_FILE_BYTES / 4;
/// The part of the free space that appends may use before a checkpoint has made progress.
const FREE_AT_ONCE: f64 = 0.3;
/// After its last log, a checkpoint leaves this many times the space that the previous one then took.
const ENDING_MARGIN: f64 = 2.5;
/// One slow ending may be a hiccup, so it takes no more than this from the next plan.
const MAX_PLAN_CUT: f64 = 0.15;

/// The location assigned to a group.
pub(crate) struct JournalSlot {
    pub(crate) journal: Rc<OpenJournal>,
    pub(crate) position: u64,
    /// The previous file was full, so this group starts a new one.
    pub(crate) file_changed: bool,
    /// The write must begin with [`JournalFiles::wait_for_zeros`].
    pub(crate) extends_file: bool,
    /// For this write, a cache flush of this device is equivalent to an fsync of the file.
    pub(crate) flush_device: Option<Device>,
}

/// An open journal file.
pub(crate) struct OpenJournal {
    pub(crate) file: File,
    pub(crate) path: PathBuf,
}

struct JournalFile {
    open: Rc<OpenJournal>,
    /// The last group in it; `None` while it is free.
    last_sequence: Option<u64>,
    /// The allocated bytes, which groups may use.
    capacity: u64,
    /// The end of the zeros that were written, and of the slots that were assigned.
    length: u64,
    /// Groups have extended the file since it was last fsynced while free.
    is_extended_by_groups: bool,
    /// `flush_device` applies to writes that end within this length.
    synced_length: u64,
    flush_device: Option<Device>,
}

/// The ring of files of one shard.
pub(crate) struct JournalFiles {
    file_bytes: u64,
    /// By index.
    files: RefCell<Vec<JournalFile>>,
    active: Cell<usize>,
    position: Cell<u64>,
    capacity_freed: Notify,
    checkpoint: Cell<Option<CheckpointProgress>>,
    /// The part of the free space over which a checkpoint spreads its logs.
    planned_part: Cell<f64>,
    bytes_until_load: Cell<u64>,
    /// A bit for each of the last groups: it was small, and a request waited for its fsync.
    small_commits: Cell<u16>,
    /// A bit for each of the last groups: it also wrote to segments.
    bypassing_commits: Cell<u16>,
    /// The shard has got load, a file has grown or become free, or the logs have stopped.
    preparation_due: Notify,
    /// Held during a write of zeros.
    zero_write: Semaphore,
}

#[derive(Clone, Copy)]
struct CheckpointProgress {
    /// Free journal bytes when the checkpoint began.
    free_bytes: u64,
    steps: usize,
    done: usize,
    /// Free journal bytes at its last step.
    free_at_step: u64,
}

/// Held by a running checkpoint, to report its progress.
pub(crate) struct CheckpointGuard<'a>(&'a JournalFiles);

impl CheckpointGuard<'_> {
    pub(crate) fn step(&self) {
        self.0.checkpoint.update(|progress| {
            progress.map(|it| CheckpointProgress {
                done: it.done + 1,
                free_at_step: self.0.free_bytes(),
                ..it
            })
        });
        self.0.capacity_freed.notify_waiters();
    }

    /// How far the checkpoint lags behind appends, from 0 to 1.
    pub(crate) fn backlog(&self) -> f64 {
        self.0.checkpoint_backlog()
    }
}

impl Drop for CheckpointGuard<'_> {
    fn drop(&mut self) {
        if let Some(progress) = self.0.checkpoint.take() {
            let ending = progress.free_at_step.saturating_sub(self.0.free_bytes());
            let margin = ENDING_MARGIN * ending as f64 / progress.free_bytes.max(1) as f64;
            let wanted = 1.0 - margin.clamp(FREE_AT_ONCE, 1.0);
            self.0
                .planned_part
                .update(|part| wanted.max(part - MAX_PLAN_CUT));
        }
        self.0.capacity_freed.notify_waiters();
    }
}

impl JournalFiles {
    /// Opens the files, with enough space and zeros for the first commits.
    pub(crate) fn open(
        resources: &Resources,
    ) -> LocalBoxFuture<'_, Result<JournalFiles, LogError>> {
        Box::pin(async move {
            let files = JournalFiles {
                file_bytes: resources.options.journal.file_bytes,
                files: RefCell::new(allocation::open_files(resources).await?),
                active: Cell::new(0),
                position: Cell::new(0),
                capacity_freed: Notify::new(),
                checkpoint: Cell::new(None),
                planned_part: Cell::new(1.0 - FREE_AT_ONCE),
                bytes_until_load: Cell::new(LOAD_BYTES),
                small_commits: Cell::new(0),
                bypassing_commits: Cell::new(0),
                preparation_due: Notify::new(),
                zero_write: Semaphore::new(1),
            };
            files.fill_first_bytes(resources).await?;
            Ok(files)
        })
    }

    /// Allocates and zero-fills the rest of the journal when the shard gets load. Runs until the
    /// logs stop.
    pub(crate) fn prepare(self: Rc<Self>, resources: Rc<Resources>) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            let fail = |failure| resources.fail(failure);
            let grow = async { self.grow_under_load(&resources).await.unwrap_or_else(fail) };
            let fill = async { self.fill_under_load(&resources).await.unwrap_or_else(fail) };
            join(grow, fill).await;
        })
    }

    /// Counts a group that writes `length` bytes to the journal, and `bypassed` to segments.
    pub(crate) fn count_group(&self, length: usize, bypassed: u64, has_fsync_waiters: bool) {
        let is_small = has_fsync_waiters && length <= zero_fill::SMALL_GROUP_BYTES;
        self.small_commits
            .update(|it| (it << 1) | u16::from(is_small));
        self.bypassing_commits
            .update(|it| (it << 1) | u16::from(bypassed > 0));
        if !self.has_load() {
            self.bytes_until_load
                .update(|it| it.saturating_sub(length as u64 + bypassed));
            if self.has_load() {
                self.preparation_due.notify_waiters();
            }
        }
    }

    fn has_load(&self) -> bool {
        self.bytes_until_load.get() == 0
    }

    /// Whether there is space for a group of `length` bytes, capped at the file size.
    pub(crate) fn has_capacity(&self, length: usize) -> bool {
        let length = (length as u64).min(self.file_bytes);
        let files = self.files.borrow();
        self.position.get() + length <= files[self.active.get()].capacity
            || (0..files.len())
                .any(|index| index != self.active.get() && files[index].last_sequence.is_none())
    }

    pub(crate) fn begin_checkpoint(&self, steps: usize) -> CheckpointGuard<'_> {
        self.checkpoint.set(Some(CheckpointProgress {
            free_bytes: self.free_bytes(),
            steps,
            done: 0,
            free_at_step: self.free_bytes(),
        }));
        CheckpointGuard(self)
    }

    /// How far the running checkpoint lags behind appends: 0 while they have used no more space than
    /// was planned for its progress, and 1 at all that its progress allows. It frees files only at its
    /// end, so with all space available at once they would fill the journal early and then stall.
    pub(crate) fn checkpoint_backlog(&self) -> f64 {
        self.checkpoint.get().map_or(0.0, |checkpoint| {
            let left = checkpoint.steps.saturating_sub(checkpoint.done) as f64;
            let done = 1.0 - left / checkpoint.steps.max(1) as f64;
            let planned = self.planned_part.get() * done;
            let allowed = FREE_AT_ONCE + (1.0 - FREE_AT_ONCE) * done;
            let used = checkpoint.free_bytes.saturating_sub(self.free_bytes());
            let used = used as f64 / checkpoint.free_bytes.max(1) as f64;
            (used - planned).max(0.0) / (allowed - planned)
        })
    }

    /// What commits can still use. They stop where the largest group would not fit.
    fn free_bytes(&self) -> u64 {
        let (files, active) = (self.files.borrow(), self.active.get());
        let usable =
            (0..files.len()).filter(|&it| it == active || files[it].last_sequence.is_none());
        let unused = usable.map(|it| files[it].capacity).sum::<u64>() - self.position.get();
        unused.saturating_sub(self.file_bytes.min(JOURNAL_BYTES as u64))
    }

    /// Assigns the next group its location. Returns `None` if no file is free.
    pub(crate) fn allocate_slot(&self, length: usize, sequence: u64) -> Option<JournalSlot> {
        assert!(length.is_multiple_of(BLOCK), "a group is whole blocks");
        let length = length as u64;
        let mut files = self.files.borrow_mut();
        let mut index = self.active.get();
        let previous = files[index].last_sequence.unwrap_or(0);
        assert!(
            sequence == previous + 1,
            "groups count from 1, without gaps"
        );
        let mut position = self.position.get();
        let file_changed = position + length > files[index].capacity;
        if file_changed {
            index = (0..files.len())
                .map(|step| (index + 1 + step) % files.len())
                .find(|&candidate| files[candidate].last_sequence.is_none())?;
            position = 0;
        }
        let chosen = &mut files[index];
        assert!(
            (position == 0) == chosen.last_sequence.is_none(),
            "a file is written from its front, and only once a checkpoint has freed it"
        );
        let end = position + length;
        assert!(end <= chosen.capacity, "a group lies in allocated space");
        let extends_file = end > chosen.length;
        if extends_file {
            (chosen.length, chosen.is_extended_by_groups) = (end, true);
        }
        chosen.last_sequence = Some(sequence);
        self.active.set(index);
        self.position.set(end);
        Some(JournalSlot {
            journal: Rc::clone(&chosen.open),
            position,
            file_changed,
            extends_file,
            flush_device: chosen.flush_device.filter(|_| end <= chosen.synced_length),
        })
    }

    /// Frees the files whose groups are all at or below `through`, but for the active one.
    pub(crate) fn recycle(&self, through: u64) {
        let mut files = self.files.borrow_mut();
        for (index, file) in files.iter_mut().enumerate() {
            if index != self.active.get() && file.last_sequence.is_some_and(|last| last <= through)
            {
                file.last_sequence = None;
            }
        }
        drop(files);
        self.wake();
    }

    /// Wakes the tasks that wait for space, because there may be some or the logs have stopped.
    pub(crate) fn wake(&self) {
        self.preparation_due.notify_waiters();
        self.capacity_freed.notify_waiters();
    }

    /// Resolves when a file may have become free, or a checkpoint has made progress.
    pub(crate) async fn wait_for_capacity(&self) {
        self.capacity_freed.notified().await;
    }

    /// Whether half of the files are full, which triggers a checkpoint. Larger checkpoints are more
    /// efficient, but appends need the other half in the meantime.
    pub(crate) fn is_half_used(&self) -> bool {
        self.files_in_use() > self.files.borrow().len() / 2
    }

    /// Files that hold groups no checkpoint covers, the active one included.
    pub(crate) fn files_in_use(&self) -> usize {
        self.files
            .borrow()
            .iter()
            .filter(|file| file.last_sequence.is_some())
            .count()
    }
}
