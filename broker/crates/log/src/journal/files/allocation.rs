//! Allocates the space of the journal's files.
//!
//! Startup allocates a small journal, which suffices if the disk fills before the shard gets load.
//! A file keeps its space across restarts. Allocation leaves a file's length unchanged, so that the
//! length shows how far the file was written.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{
    BLOCK, File, OpenMode, SpacePriority, is_full, is_out_of_descriptors, sleep,
};

use super::{INITIAL_FILE_BYTES, JournalFile, JournalFiles, OpenJournal};
use crate::paths::{JOURNAL_FOLDER, ShardFile};
use crate::resources::Resources;
use crate::{LogError, LogFailure};

/// One file must be writable while another is recycled.
const MIN_FILES: usize = 2;
/// Allocation is retried on a full disk, because another shard may be about to shrink its files.
const TRIES: usize = 100;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// A file system may count less than this for a file's own metadata.
const METADATA_BYTES: u64 = 1 << 20;

/// Opens the files of a new journal and those that an earlier run has added, as far as they fit on
/// the disk. Their groups belong to an earlier generation.
pub(super) async fn open_files(resources: &Resources) -> Result<Vec<JournalFile>, LogError> {
    let (storage, options) = (&resources.storage, &resources.options.journal);
    let initial_bytes = options.file_bytes.min(INITIAL_FILE_BYTES);
    let initial_files = MIN_FILES * (INITIAL_FILE_BYTES / initial_bytes) as usize;
    let (mut files, mut tries) = (Vec::new(), 0);
    while files.len() < options.files {
        let path = ShardFile::Journal(files.len()).path(resources.shard);
        if files.len() >= initial_files
            && !storage
                .exists(&path)
                .await
                .map_err(LogError::io("open", &path))?
        {
            break;
        }
        match open_file(resources, &path, initial_bytes).await {
            Ok(file) => files.push(file),
            Err(error) if !is_full(&error) => return Err(LogError::io("allocate", &path)(error)),
            Err(_) if files.len() >= MIN_FILES => break,
            Err(_) if tries < TRIES => {
                tries += 1;
                sleep(RETRY_BACKOFF).await;
            }
            Err(_) => {
                return Err(LogError::NoRoomForJournal {
                    file_bytes: initial_bytes,
                    files: MIN_FILES,
                    free_bytes: storage.free_space().map_or(0, |free| free.bytes),
                });
            }
        }
    }
    let dir = Path::new(JOURNAL_FOLDER);
    storage
        .sync_dir(dir)
        .await
        .map_err(LogError::io("sync", dir))?;
    Ok(files)
}

impl JournalFiles {
    /// Waits for load, and then gives all files their configured size.
    pub(super) async fn grow_under_load(&self, resources: &Resources) -> Result<(), LogFailure> {
        let (mut index, mut has_warned) = (0, false);
        while index < resources.options.journal.files && !resources.lifecycle.is_stopped() {
            if !self.has_load() {
                self.preparation_due.notified().await;
                continue;
            }
            let path = ShardFile::Journal(index).path(resources.shard);
            match self.grow(resources, index, &path).await {
                Ok(has_grown) => {
                    if has_grown {
                        // Older kernels change only the ctime when they allocate, and the next startup
                        // would take the file for a copy. A write changes the mtime too.
                        self.append_zeros(resources, index, BLOCK as u64).await?;
                    }
                    index += 1;
                }
                Err(error) if is_full(&error) || is_out_of_descriptors(&error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            shard = resources.shard.get(),
                            "the journal cannot grow to its configured size yet, so produces wait \
                             sooner for checkpoints: {error}"
                        );
                    }
                    resources.disk_space.pause().await;
                }
                Err(error) => return Err(LogFailure::new("allocation", &path, &error)),
            }
        }
        Ok(())
    }

    /// Gives file `index` its configured size, if as much space again stays free. Returns `false` if the
    /// file already had that size.
    async fn grow(&self, resources: &Resources, index: usize, path: &Path) -> io::Result<bool> {
        let storage = &resources.storage;
        let (open, capacity) = (self.files.borrow().get(index))
            .map(|it| (Rc::clone(&it.open), it.capacity))
            .unzip();
        let bytes = self.file_bytes - capacity.unwrap_or(0);
        if bytes == 0 {
            return Ok(false);
        }
        storage.admit(SpacePriority::Copy, bytes)?;
        // All shards may grow at this moment.
        let free = storage.free_space().map_or(u64::MAX, |it| it.bytes);
        if resources.disk.share_of(free as f64) < 2.0 * bytes as f64 {
            let cause = "the disk has too little free space";
            return Err(io::Error::new(io::ErrorKind::StorageFull, cause));
        }
        if let Some(open) = open {
            open.file.hold_space(self.file_bytes).await?;
            self.files.borrow_mut()[index].capacity = self.file_bytes;
        } else {
            let file = open_file(resources, path, self.file_bytes).await?;
            // A group's fsync does not make the name of its file durable.
            storage.sync_dir(Path::new(JOURNAL_FOLDER)).await?;
            self.files.borrow_mut().push(file);
        }
        self.wake();
        Ok(true)
    }
}

/// Opens or creates a file with space for at least `min_bytes`.
async fn open_file(resources: &Resources, path: &Path, min_bytes: u64) -> io::Result<JournalFile> {
    let storage = &resources.storage;
    let file = storage.open(path, OpenMode::CreateOrOpen).await?;
    let capacity = allocate(&file, min_bytes, resources.options.journal.file_bytes).await;
    let length = file.len().await?;
    match capacity {
        Ok(capacity) => Ok(JournalFile {
            open: Rc::new(OpenJournal {
                file,
                path: path.to_owned(),
            }),
            last_sequence: None,
            capacity,
            length: length - length % BLOCK as u64,
            is_extended_by_groups: false,
            synced_length: 0,
            flush_device: None,
        }),
        Err(error) => {
            file.close().await?;
            if length == 0 {
                // Release a partial allocation, which other shards may need.
                storage.remove_file(path).await?;
            }
            Err(error)
        }
    }
}

/// Returns the file's capacity: `max_bytes` if it already has that much space, or else its
/// length, but at least `min_bytes`.
async fn allocate(file: &File, min_bytes: u64, max_bytes: u64) -> io::Result<u64> {
    if file.has_holes().await? {
        // A tool that copied the directory has left out the zeros.
        file.truncate(0).await?;
    }
    let (length, allocated) = (file.len().await?, file.allocated_bytes()?);
    if length > max_bytes || allocated >= max_bytes + METADATA_BYTES {
        file.truncate(length.min(max_bytes)).await?;
    }
    let capacity = if allocated >= max_bytes {
        max_bytes
    } else {
        (length - length % BLOCK as u64).clamp(min_bytes, max_bytes)
    };
    if file.allocated_bytes()? < capacity {
        file.hold_space(capacity).await?;
    }
    Ok(capacity)
}
