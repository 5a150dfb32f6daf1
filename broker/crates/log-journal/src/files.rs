//! The journal's files: preallocated, zero-filled once, written sequentially, and recycled once a
//! checkpoint covers them. They never grow, because an fsync after a size or extent change is five
//! times slower than one after an overwrite.
//!
//! Their space is allocated before the shard serves requests, so a full disk affects them later
//! only where the file system copies on write. Zero-filling continues in the background.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_log_core::paths::ShardFile;
use corelog_log_core::resources::{JOURNAL_BYTES, Resources};
use corelog_log_core::{JournalOptions, LogError, LogFailure};
use corelog_protocol::ShardId;
use corelog_runtime::{BLOCK, Device, File, Notify, OpenMode, Storage, is_full, sleep};

use super::zero_fill::fill_with_zeros;

/// One file must be writable while another is recycled.
const MIN_FILES: usize = 2;
/// The part of the free space that appends may use before a checkpoint has made progress.
const FREE_AT_ONCE: f64 = 0.3;
/// After its last log, a checkpoint leaves this many times the space that the previous one then took.
const ENDING_MARGIN: f64 = 2.5;
/// One slow ending may be a hiccup, so it takes no more than this from the next plan.
const MAX_PLAN_CUT: f64 = 0.15;
/// Allocation is retried on a full disk, because another shard may be about to shrink its files.
const TRIES: usize = 100;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The location assigned to a group.
pub(crate) struct JournalSlot {
    pub(crate) journal: Rc<OpenJournal>,
    pub(crate) position: u64,
    /// The previous file was full, so this group starts a new one.
    pub(crate) file_changed: bool,
}

/// An open journal file.
pub(crate) struct OpenJournal {
    pub(crate) file: File,
    pub(crate) path: PathBuf,
    /// A cache flush of this device is equivalent to an fsync of the file.
    pub(crate) flush_device: Option<Device>,
}

struct JournalFile {
    open: Rc<OpenJournal>,
    /// The last group in it; `None` while it is free.
    last_sequence: Option<u64>,
}

/// A file whose space is allocated.
struct Prepared {
    file: File,
    path: PathBuf,
    is_filled: bool,
}

/// The ring of files of one shard.
pub struct JournalFiles {
    file_bytes: u64,
    /// By index, until [`JournalFiles::prepare`] adds them.
    prepared: RefCell<BTreeMap<usize, Prepared>>,
    files: RefCell<Vec<JournalFile>>,
    active: Cell<usize>,
    position: Cell<u64>,
    capacity_freed: Notify,
    checkpoint: Cell<Option<CheckpointProgress>>,
    /// The part of the free space over which a checkpoint spreads its logs.
    planned_part: Cell<f64>,
    /// The number of files, including those that are not filled yet unless the disk is full.
    allocated_files: Cell<usize>,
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
pub struct CheckpointGuard<'a>(&'a JournalFiles);

impl CheckpointGuard<'_> {
    pub fn step(&self) {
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
    pub fn backlog(&self) -> f64 {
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
    /// Allocates all files and prepares the first. [`JournalFiles::prepare`] adds the others in the
    /// background.
    pub async fn open(resources: &Resources, dir: &Path) -> Result<JournalFiles, LogError> {
        let (storage, options) = (&resources.storage, &resources.options.journal);
        let files = JournalFiles {
            file_bytes: options.file_bytes,
            prepared: RefCell::default(),
            files: RefCell::new(Vec::new()),
            active: Cell::new(0),
            position: Cell::new(0),
            capacity_freed: Notify::new(),
            checkpoint: Cell::new(None),
            planned_part: Cell::new(1.0 - FREE_AT_ONCE),
            allocated_files: Cell::new(0),
        };
        files
            .allocate_files(storage, dir, resources.shard, options)
            .await?;
        if !files.prepare(resources, 0).await? {
            return Err(files.no_room(storage));
        }
        Ok(files)
    }

    /// Allocates as many of the configured files as fit on the disk.
    async fn allocate_files(
        &self,
        storage: &Storage,
        dir: &Path,
        shard: ShardId,
        options: &JournalOptions,
    ) -> Result<(), LogError> {
        let mut tries = 0;
        let mut index = 0;
        while index < options.files {
            let path = dir.join(ShardFile::Journal(index).name(shard));
            match open_preallocated(storage, &path, self.file_bytes).await {
                Ok(prepared) => {
                    self.prepared.borrow_mut().insert(index, prepared);
                    index += 1;
                }
                Err(error) if error.kind() != io::ErrorKind::StorageFull => {
                    return Err(LogError::io("allocate", &path)(error));
                }
                Err(_) if index >= MIN_FILES => {
                    tracing::warn!(
                        shard = shard.get(),
                        files = index,
                        "the disk has no space for all of journal.files={}: appends wait sooner for \
                         checkpoints",
                        options.files
                    );
                    break;
                }
                Err(_) if tries < TRIES => {
                    tries += 1;
                    sleep(RETRY_BACKOFF).await;
                }
                Err(_) => return Err(self.no_room(storage)),
            }
        }
        self.allocated_files.set(index);
        let synced = storage.sync_dir(dir).await;
        synced.map_err(LogError::io("sync", dir))
    }

    fn no_room(&self, storage: &Storage) -> LogError {
        LogError::NoRoomForJournal {
            file_bytes: self.file_bytes,
            files: MIN_FILES,
            free_bytes: storage.free_space().map_or(0, |free| free.bytes),
        }
    }

    /// Adds file `index` to the ring if it was allocated, and zero-fills it if it is new. An
    /// existing file of the right size is reused as it is: its groups belong to an earlier
    /// generation. Returns `false` if the disk is full, and may then be called again.
    pub async fn prepare(&self, resources: &Resources, index: usize) -> Result<bool, LogFailure> {
        let prepared = self.prepared.borrow_mut().remove(&index);
        let Some(Prepared {
            file,
            path,
            is_filled,
        }) = prepared
        else {
            return Ok(true);
        };
        if !is_filled {
            let filled = fill_with_zeros(resources, &file, index).await;
            if filled.as_ref().is_err_and(is_full) {
                let prepared = Prepared {
                    file,
                    path,
                    is_filled,
                };
                self.prepared.borrow_mut().insert(index, prepared);
                self.allocated_files.set(self.files.borrow().len());
                return Ok(false);
            }
            filled.map_err(|error| LogFailure::new("write", &path, &error))?;
        }
        // The previous run may have crashed between zero-filling the file and its fsync.
        if !is_filled || file.flushes().is_some() {
            let synced = file.sync_data().await;
            synced.map_err(|error| LogFailure::new("sync", &path, &error))?;
        }
        self.files.borrow_mut().push(JournalFile {
            open: Rc::new(OpenJournal {
                flush_device: file.is_saved_by(),
                file,
                path,
            }),
            last_sequence: None,
        });
        self.allocated_files
            .set(self.files.borrow().len() + self.prepared.borrow().len());
        self.capacity_freed.notify_waiters();
        Ok(true)
    }

    /// Whether there is space for a group of `length` bytes, capped at the file size.
    pub(crate) fn has_capacity(&self, length: usize) -> bool {
        let length = (length as u64).min(self.file_bytes);
        let files = self.files.borrow();
        self.position.get() + length <= self.file_bytes
            || (0..files.len())
                .any(|index| index != self.active.get() && files[index].last_sequence.is_none())
    }

    pub fn begin_checkpoint(&self, steps: usize) -> CheckpointGuard<'_> {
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
        let full = self.files_in_use().max(1) as u64 - 1;
        let others = self.allocated_files.get() as u64 - 1;
        let unused = (others - full) * self.file_bytes + self.file_bytes - self.position.get();
        unused.saturating_sub(self.file_bytes.min(JOURNAL_BYTES as u64))
    }

    /// Assigns the next group its location. Returns `None` if no file is free.
    pub(crate) fn allocate_slot(&self, length: usize, sequence: u64) -> Option<JournalSlot> {
        assert!(length.is_multiple_of(BLOCK), "a group is whole blocks");
        let length = length as u64;
        assert!(length <= self.file_bytes, "a group fits an empty file");
        let mut files = self.files.borrow_mut();
        let mut index = self.active.get();
        let previous = files[index].last_sequence.unwrap_or(0);
        assert!(
            sequence == previous + 1,
            "groups count from 1, without gaps"
        );
        let mut position = self.position.get();
        let file_changed = position + length > self.file_bytes;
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
        chosen.last_sequence = Some(sequence);
        self.active.set(index);
        self.position.set(position + length);
        Some(JournalSlot {
            journal: Rc::clone(&chosen.open),
            position,
            file_changed,
        })
    }

    /// Frees the files whose groups are all at or below `through`, but for the active one.
    pub fn recycle(&self, through: u64) {
        let mut files = self.files.borrow_mut();
        for (index, file) in files.iter_mut().enumerate() {
            if index != self.active.get() && file.last_sequence.is_some_and(|last| last <= through)
            {
                file.last_sequence = None;
            }
        }
        drop(files);
        self.capacity_freed.notify_waiters();
    }

    /// Wakes the tasks that wait for space, so that they notice that the logs have stopped.
    pub fn wake(&self) {
        self.capacity_freed.notify_waiters();
    }

    /// Resolves when a file may have become free, or a checkpoint has made progress.
    pub(crate) async fn wait_for_capacity(&self) {
        self.capacity_freed.notified().await;
    }

    /// Whether half of the files are full, which triggers a checkpoint. Larger checkpoints are more
    /// efficient, but appends need the other half in the meantime.
    pub fn is_half_used(&self) -> bool {
        self.files_in_use() > self.allocated_files.get() / 2
    }

    /// Files that hold groups no checkpoint covers, the active one included.
    pub fn files_in_use(&self) -> usize {
        self.files
            .borrow()
            .iter()
            .filter(|file| file.last_sequence.is_some())
            .count()
    }
}

/// Opens a file of `bytes` bytes, creating or resizing it as needed. A sparse file, as left by
/// copying the directory, is allocated and zero-filled again.
async fn open_preallocated(storage: &Storage, path: &Path, bytes: u64) -> io::Result<Prepared> {
    let file = storage.open(path, OpenMode::CreateOrOpen).await?;
    let found = file.len().await?;
    let is_filled = found >= bytes && !file.has_holes().await?;
    let sized = match is_filled {
        true if found == bytes => Ok(()),
        true => file.truncate(bytes).await,
        // Keep the file length: after a crash, it shows how far zero-filling got.
        false => file.hold_space(bytes).await,
    };
    if let Err(error) = sized {
        file.close().await?;
        if found == 0 {
            // Release a partial allocation, which other shards may need.
            storage.remove_file(path).await?;
        }
        return Err(error);
    }
    Ok(Prepared {
        file,
        path: path.to_owned(),
        is_filled,
    })
}
