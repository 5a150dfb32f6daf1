//! The output of a compaction: the retained batches, their index and the `.cleaned` file. The file
//! is only created once the output differs from its source.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_protocol::record::BatchView;
use corelog_runtime::{AlignedBuffer, BLOCK, File, OpenMode, SpacePriority, Storage, Task, spawn};

use super::Compaction;
use super::error::CleanerError;
use super::source::SegmentReader;
use crate::canary::{Canary, is_planted};
use crate::partition::PartitionLog;
use crate::segments::{Checksums, MAX_SEGMENT_BYTES, Segment, SegmentIndex, base_offset_of};

/// Space is preallocated in steps, because a write that extends a file costs three times as much.
const ALLOCATION_STEP: u64 = 16 << 20;

/// A finished `.cleaned` file, synced and of exact length.
pub(super) struct Cleaned {
    pub(super) path: PathBuf,
    pub(super) size: u64,
    pub(super) first_crc: Option<u32>,
    pub(super) index: SegmentIndex,
    pub(super) checksums: Checksums,
}

impl Cleaned {
    /// Without timestamps, the file's modification time is its age, which compaction must not renew.
    pub(super) async fn inherit_age(&self, sources: &[Rc<Segment>], storage: &Storage) {
        if !matches!(self.index.largest_timestamp(), Some(..0)) {
            return;
        }
        let mut newest = None;
        for source in sources {
            // An unknown time must not let records expire early.
            let Some(time) = source.last_append_ms(storage).await else {
                return;
            };
            newest = newest.max(Some(time));
        }
        if let Some(time) = newest
            && let Err(error) = storage.set_modified(&self.path, time).await
        {
            tracing::debug!(%error, "the cleaned segment keeps its later modification time");
        }
    }
}

/// A cleaned segment under construction. It has no file while it is identical to its first source.
pub(super) struct Output<'a> {
    compaction: &'a Compaction,
    log: &'a PartitionLog,
    first: &'a Segment,
    path: PathBuf,
    /// Upper bound of the output size.
    largest: u64,
    position: u64,
    first_crc: Option<u32>,
    index: SegmentIndex,
    checksums: Checksums,
    file: Option<Writer<'a>>,
}

impl<'a> Output<'a> {
    pub(super) fn new(
        compaction: &'a Compaction,
        log: &'a PartitionLog,
        first: &'a Segment,
        largest: u64,
        index_interval_bytes: u64,
    ) -> Output<'a> {
        Output {
            compaction,
            log,
            first,
            path: cleaned_path(first.path()),
            largest,
            position: 0,
            first_crc: None,
            index: SegmentIndex::new(first.base_offset(), index_interval_bytes),
            checksums: Checksums::new(0),
            file: None,
        }
    }

    fn storage(&self) -> &'a Storage {
        &self.compaction.resources.storage
    }

    /// Creates the file at the first difference, and copies the unchanged prefix of the first
    /// source.
    pub(super) async fn begin(&mut self) -> Result<(), CleanerError> {
        if self.file.is_some() {
            return Ok(());
        }
        let writer = Writer::create(self.compaction, self.log, self.path.clone(), self.largest);
        let mut writer = writer.await?;
        let copied = self.copy_prefix(&mut writer).await;
        self.file = Some(writer);
        copied
    }

    async fn copy_prefix(&self, writer: &mut Writer<'a>) -> Result<(), CleanerError> {
        let mut source = SegmentReader::open(self.compaction, self.first).await?;
        let mut left = self.position;
        while left > 0 {
            let read = source.next_bytes().await?;
            if self.compaction.is_over(self.log) {
                return Err(CleanerError::Ended);
            }
            let length = left.min(read.len() as u64);
            let bytes = &read[..usize::try_from(length).expect("part of a buffer")];
            writer.write(bytes).await?;
            left -= length;
        }
        Ok(())
    }

    /// Appends a retained batch.
    pub(super) async fn push(&mut self, batch: &BatchView<'_>) -> Result<(), CleanerError> {
        let size = batch.size_in_bytes();
        if self.position + size as u64 > MAX_SEGMENT_BYTES {
            let reason = "the cleaned data does not fit a segment";
            return Err(CleanerError::uncleanable(
                self.first.path(),
                self.position,
                reason,
            ));
        }
        let max_timestamp = batch.max_timestamp().get();
        self.index
            .observe(self.position, size, batch.last_offset(), max_timestamp);
        if let Some(file) = &mut self.file {
            file.write(batch.bytes()).await?;
        }
        self.first_crc.get_or_insert(batch.header().crc.get());
        self.position += size as u64;
        self.checksums.observe(self.position, batch.bytes());
        Ok(())
    }

    /// The CRC of the first retained batch.
    pub(super) fn first_crc(&self) -> Option<u32> {
        self.first_crc
    }

    /// Completes the file. Returns `None` if the source is unchanged.
    pub(super) async fn finish(&mut self) -> Result<Option<Cleaned>, CleanerError> {
        let Some(file) = &mut self.file else {
            return Ok(None);
        };
        file.finish(self.position).await?;
        self.index.close();
        Ok(Some(Cleaned {
            path: self.path.clone(),
            size: self.position,
            first_crc: self.first_crc,
            index: self.index.clone(),
            checksums: self.checksums.clone(),
        }))
    }

    /// Removes the partial output and returns the error to report.
    pub(super) async fn abandon(mut self, stop: CleanerError) -> CleanerError {
        let Some(file) = self.file.take() else {
            return stop;
        };
        file.abandon().await;
        remove(self.storage(), &self.path, stop).await
    }
}

/// Removes a `.cleaned` file that was abandoned because of `stop`, and returns the error to report.
///
/// If removal fails, the log becomes uncleanable: startup discards a `.swap` file as incomplete
/// while a `.cleaned` file with a lower offset exists.
pub(super) async fn remove(storage: &Storage, path: &Path, stop: CleanerError) -> CleanerError {
    match storage.remove_file(path).await {
        Ok(()) => stop,
        Err(error) if error.kind() == io::ErrorKind::NotFound => stop,
        Err(error) => {
            let reason = format!("cannot remove an abandoned file: {error}");
            CleanerError::uncleanable(path, 0, reason)
        }
    }
}

/// `00000000000000000042.log.cleaned`
fn cleaned_path(log: &Path) -> PathBuf {
    let mut name = log.as_os_str().to_owned();
    name.push(".cleaned");
    PathBuf::from(name)
}

/// A double-buffered sequential writer of whole blocks.
struct Writer<'a> {
    compaction: &'a Compaction,
    log: &'a PartitionLog,
    path: PathBuf,
    file: Rc<File>,
    largest: u64,
    allocated: u64,
    /// File position of the buffered bytes.
    position: u64,
    gathered: usize,
    buffer: AlignedBuffer,
    spare: Option<AlignedBuffer>,
    writing: Option<Task<(io::Result<()>, AlignedBuffer)>>,
}

impl<'a> Writer<'a> {
    async fn create(
        compaction: &'a Compaction,
        log: &'a PartitionLog,
        path: PathBuf,
        largest: u64,
    ) -> Result<Writer<'a>, CleanerError> {
        let buffer = memory(compaction, compaction.step_bytes()).await?;
        let opened = compaction
            .resources
            .storage
            .open(&path, OpenMode::CreateOrOpen)
            .await;
        let file = opened.map_err(|error| CleanerError::failed("create", &path, &error))?;
        Ok(Writer {
            compaction,
            log,
            path,
            file: Rc::new(file),
            largest: largest.next_multiple_of(BLOCK as u64),
            allocated: 0,
            position: 0,
            gathered: 0,
            buffer,
            spare: None,
            writing: None,
        })
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), CleanerError> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let capacity = (self.buffer.len() - self.gathered).min(rest.len());
            let (now, later) = rest.split_at(capacity);
            self.buffer[self.gathered..self.gathered + capacity].copy_from_slice(now);
            self.gathered += capacity;
            rest = later;
            if self.gathered == self.buffer.len() {
                self.start_write().await?;
            }
        }
        Ok(())
    }

    /// Waits for the previous write, then submits the buffered bytes.
    async fn start_write(&mut self) -> Result<(), CleanerError> {
        self.end_write().await?;
        let end = self.position + self.buffer.len() as u64;
        if end > self.allocated {
            let target = (self.allocated + ALLOCATION_STEP)
                .min(self.largest)
                .max(end);
            let (storage, needed) = (&self.compaction.resources.storage, self.allocated..end);
            let reached =
                storage.preallocate(&self.file, SpacePriority::Compaction, needed, target);
            self.allocated = (reached.await)
                .map_err(|error| CleanerError::failed("allocation", &self.path, &error))?;
        }
        let next = self.next_buffer().await?;
        let full = std::mem::replace(&mut self.buffer, next);
        let (file, position) = (Rc::clone(&self.file), self.position);
        self.writing = Some(spawn(async move { file.write_at(full, position).await }));
        self.position = end;
        self.gathered = 0;
        Ok(())
    }

    /// The buffer to fill while the other one is written.
    async fn next_buffer(&mut self) -> Result<AlignedBuffer, CleanerError> {
        let bytes = self.compaction.step_bytes();
        match self.spare.take() {
            Some(spare) if spare.len() == bytes => Ok(spare),
            other => {
                drop(other);
                memory(self.compaction, bytes).await
            }
        }
    }

    async fn end_write(&mut self) -> Result<(), CleanerError> {
        let Some(writing) = self.writing.take() else {
            return Ok(());
        };
        let (written, buffer) = writing.await;
        let bytes = buffer.len() as u64;
        self.spare = Some(buffer);
        written.map_err(|error| CleanerError::failed("write", &self.path, &error))?;
        let resources = &self.compaction.resources;
        resources.count(|stats| stats.compaction_written_bytes += bytes);
        let is_over = || self.compaction.is_over(self.log);
        self.compaction.spend(bytes, is_over).await;
        Ok(())
    }

    /// Writes the remainder, truncates the file to `size` and fsyncs it.
    async fn finish(&mut self, size: u64) -> Result<(), CleanerError> {
        assert_eq!(self.position + self.gathered as u64, size);
        if self.gathered > 0 {
            let padded = self.gathered.next_multiple_of(BLOCK);
            self.buffer[self.gathered..padded].fill(0);
            self.buffer.truncate(padded);
            self.start_write().await?;
        }
        self.end_write().await?;
        let (storage, truncate) = (&self.compaction.resources.storage, || {
            self.file.truncate(size)
        });
        let truncated = storage
            .with_space(SpacePriority::Compaction, 0, truncate)
            .await;
        truncated.map_err(|error| CleanerError::failed("truncate", &self.path, &error))?;
        if !is_planted(Canary::SourcesRemovedBeforeSwap) {
            let synced = self.file.sync_data().await;
            synced.map_err(|error| CleanerError::failed("sync", &self.path, &error))?;
        }
        Ok(())
    }

    async fn abandon(mut self) {
        // The file is being discarded, so the error does not matter.
        let _ = self.end_write().await;
        self.close().await;
    }

    async fn close(self) {
        if let Ok(file) = Rc::try_unwrap(self.file)
            && let Err(error) = file.close().await
        {
            tracing::warn!(path = %self.path.display(), "close failed: {error}");
        }
    }
}

async fn memory(compaction: &Compaction, bytes: usize) -> Result<AlignedBuffer, CleanerError> {
    let memory = &compaction.resources.memory;
    let charge = memory.charge_compaction(bytes).await;
    Ok(memory
        .compaction
        .aligned_from(charge.ok_or(CleanerError::Ended)?))
}

/// The base offset in a name such as `00000000000000000042.log.swap`.
pub(super) fn base_of(name: &str, suffix: &str) -> Option<Offset> {
    base_offset_of(name.strip_suffix(suffix)?)
}
