//! One log segment: a `.log` file that is opened on demand, and its indexes.
//!
//! The file is preallocated in steps, so an append is acknowledged only after its disk space is
//! allocated. It is trimmed to its exact length once the segment is closed.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_protocol::record::{BatchHeader, EndMarker};
use corelog_runtime::{
    BLOCK, Device, File, MAX_IO, OpenMode, Permit, Semaphore, SpacePriority, Storage,
    prefetch_bytes, random_u64, unix_millis,
};
use futures_util::future::LocalBoxFuture;
use zerocopy::FromBytes;

use super::base_offsets::BaseOffsetCache;
use super::batch_scan::{ScanStart, Source, walk, walk_with};
use super::checksums::{self, Checksums};
use super::first_crc::FirstCrc;
use super::index::SegmentIndex;
use super::open_files::{FileGuard, OpenFiles, SegmentFile};
use super::write_times::WriteTimes;
use crate::transactions;

const SMALLEST_STEP: u64 = 64 << 10;
const LARGEST_STEP: u64 = 16 << 20;
/// Positions in Kafka's indexes are 32-bit and signed.
pub const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;
/// An index file is rejected, and rebuilt, beyond this size.
const MAX_INDEX_FILE_BYTES: u64 = 64 << 20;
/// Rebuilding the index of a segment up to this size is not logged.
const LONGEST_WITHOUT_INDEX: u64 = 64 << 10;

/// The extensions of a segment's sidecar files, which are deleted with it.
pub const SIDECAR_EXTENSIONS: [&str; 4] = [
    "index",
    "timeindex",
    checksums::EXTENSION,
    transactions::EXTENSION,
];

pub fn log_file_name(base_offset: Offset) -> String {
    format!("{:020}.log", base_offset.get())
}

/// The base offset in a file name such as `00000000000000000042.log`.
pub fn base_offset_of(file_name: &str) -> Option<Offset> {
    let digits = file_name.strip_suffix(".log")?;
    let all_digits = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    all_digits
        .then(|| digits.parse::<i64>().ok())
        .flatten()
        .and_then(Offset::from_sentinel)
}

/// Whether a segment file never received a batch: it is empty, or consists of whole blocks of
/// zeros.
pub async fn was_never_used(storage: &Storage, path: &Path, length: u64) -> io::Result<bool> {
    if !length.is_multiple_of(BLOCK as u64) {
        return Ok(false);
    }
    let mut position = 0;
    while position < length {
        let file = storage.open(path, OpenMode::Read).await?;
        let step = usize::try_from(length - position).unwrap_or(usize::MAX);
        let bytes = file.read_at(position, step.min(MAX_IO)).await?;
        file.close().await?;
        if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        position += bytes.len() as u64;
    }
    Ok(true)
}

/// A segment of one partition, shared by its tail, readers and write-outs.
#[repr(C)]
pub struct Segment {
    // Every append reads these, so they lie together.
    base_offset: Offset,
    /// Bytes appended, those still in memory included.
    size: Cell<u64>,
    /// The file's length, including preallocated space.
    allocated: Cell<u64>,
    /// When its first record was appended, in wall-clock milliseconds.
    pub(crate) first_append_ms: Cell<Option<i64>>,
    /// The file was loaded with preallocated space, which copying may have made sparse.
    may_have_holes: Cell<bool>,
    /// No more appends.
    sealed: Cell<bool>,
    /// The segment was removed from its log, so its path must not be opened or created.
    retired: Cell<bool>,
    /// The size from which the next step is allocated ahead.
    allocate_at: Cell<u32>,
    /// The maximum timestamp of the first batch, read lazily.
    first_timestamp: Cell<Option<i64>>,
    /// Empty while the `.checksums` file has them.
    pub checksums: RefCell<Checksums>,
    pub index: RefCell<SegmentIndex>,
    pub(crate) write_times: WriteTimes,

    // The others are seldom read.
    path: PathBuf,
    file: SegmentFile,
    /// This segment's fraction of `segment.jitter.ms`, in units of 2^-32.
    jitter: u32,
    /// `None` if it was found on disk without a manifest.
    pub first_crc: Cell<Option<FirstCrc>>,
    /// The number of modifications of the file, and how many of them are fsynced.
    changes: Cell<u64>,
    synced_changes: Cell<u64>,
    /// The directory entry is not known to be durable.
    dir_unsynced: Cell<bool>,
    syncing: Semaphore,
    allocating: Semaphore,
    /// The scrub has looked for batches without checksums.
    pub are_checksums_examined: Cell<bool>,
    pub base_offsets: BaseOffsetCache,
    /// When the index was last used, on the clock of `IndexCache`.
    pub(crate) index_used: Cell<u64>,
    /// The valid bytes it had when it was found on disk.
    found_size: Cell<u64>,
    /// It was closed, and its last bytes were not written out yet.
    is_partly_in_memory: Cell<bool>,
    /// The index covers the segment from its start; `false` until an old segment's index was read.
    index_loaded: Cell<bool>,
    /// The index's maximum timestamp covers the whole segment. Stays true after eviction.
    largest_timestamp_known: Cell<bool>,
    /// Incremented when the index is evicted or reset, to invalidate concurrent loads.
    index_revision: Cell<u64>,
    loading: Semaphore,
}

impl Segment {
    /// A segment that does not exist yet.
    pub fn create(
        open_files: &Rc<OpenFiles>,
        dir: &Path,
        base_offset: Offset,
        index_interval_bytes: u64,
    ) -> Segment {
        Segment {
            base_offset,
            path: dir.join(log_file_name(base_offset)),
            file: SegmentFile::new(open_files),
            size: Cell::new(0),
            found_size: Cell::new(0),
            allocated: Cell::new(0),
            may_have_holes: Cell::new(false),
            first_append_ms: Cell::new(None),
            write_times: WriteTimes::default(),
            jitter: (random_u64() >> 32) as u32,
            first_timestamp: Cell::new(None),
            first_crc: Cell::new(None),
            sealed: Cell::new(false),
            retired: Cell::new(false),
            changes: Cell::new(0),
            synced_changes: Cell::new(0),
            dir_unsynced: Cell::new(true),
            allocate_at: Cell::new(u32::MAX),
            allocating: Semaphore::new(1),
            syncing: Semaphore::new(1),
            checksums: RefCell::new(Checksums::new(0)),
            are_checksums_examined: Cell::new(false),
            base_offsets: BaseOffsetCache::default(),
            index: RefCell::new(SegmentIndex::new(base_offset, index_interval_bytes)),
            index_used: Cell::new(0),
            is_partly_in_memory: Cell::new(false),
            index_loaded: Cell::new(true),
            largest_timestamp_known: Cell::new(true),
            index_revision: Cell::new(0),
            loading: Semaphore::new(1),
        }
    }

    /// A segment found on disk, whose valid bytes end at `size`.
    pub fn existing(
        open_files: &Rc<OpenFiles>,
        dir: &Path,
        base_offset: Offset,
        index_interval_bytes: u64,
        size: u64,
        allocated: u64,
        sealed: bool,
    ) -> Segment {
        let segment = Segment::create(open_files, dir, base_offset, index_interval_bytes);
        segment.size.set(size);
        segment.found_size.set(size);
        *segment.checksums.borrow_mut() = Checksums::new(size);
        segment.allocated.set(allocated);
        segment.may_have_holes.set(allocated > size);
        segment.sealed.set(sealed);
        // An empty file may be left from a crash before its directory entry was fsynced.
        segment.dir_unsynced.set(size == 0);
        segment.index_loaded.set(size == 0);
        segment.largest_timestamp_known.set(size == 0);
        segment
    }

    /// The segment that follows this one in its directory; it does not exist yet.
    pub fn next_segment(&self, base_offset: Offset, index_interval_bytes: u64) -> Segment {
        let dir = self.dir();
        Segment::create(
            self.file.open_files(),
            dir,
            base_offset,
            index_interval_bytes,
        )
    }

    /// Prefetches what an append reads.
    #[inline]
    pub(crate) fn prefetch(&self) {
        prefetch_bytes(
            std::ptr::from_ref(self),
            std::mem::offset_of!(Segment, path),
        );
    }

    fn dir(&self) -> &Path {
        self.path
            .parent()
            .expect("a segment lies in its partition's directory")
    }

    #[inline]
    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    #[inline]
    pub fn path(&self) -> &Path {
        &self.path
    }

    #[inline]
    pub fn size(&self) -> u64 {
        self.size.get()
    }

    pub fn is_sealed(&self) -> bool {
        self.sealed.get()
    }

    /// Closes it for appends. Its last bytes may be in memory until [`Segment::written_out`].
    pub(crate) fn seal(&self) {
        self.sealed.set(true);
        self.are_checksums_examined.set(false);
        self.is_partly_in_memory.set(true);
        self.index.borrow_mut().close();
    }

    /// All of the closed segment is in its file.
    pub fn written_out(&self) {
        self.is_partly_in_memory.set(false);
    }

    /// Whether the index can be reloaded from disk.
    pub(crate) fn may_evict_index(&self) -> bool {
        self.is_sealed() && !self.is_partly_in_memory.get()
    }

    /// Records the next batch, which begins with `header`.
    #[inline]
    pub(crate) fn track_batch(
        &self,
        header: &[u8],
        size: usize,
        last_offset: Offset,
        max_timestamp: i64,
    ) {
        let position = self.size.get();
        let end = position + size as u64;
        self.index
            .borrow_mut()
            .observe(position, size, last_offset, max_timestamp);
        self.checksums.borrow_mut().observe(end, header);
        self.size.set(end);
        let last_append = &self.write_times.last_append_ms;
        if max_timestamp < 0 || last_append.get().is_some() {
            last_append.set(Some(unix_millis()));
        }
        if position == 0 {
            let header = BatchHeader::ref_from_prefix(header).ok();
            self.first_crc
                .set(header.map(|(it, _)| FirstCrc::of(it.crc.get())));
        }
    }

    /// Checks the CRC of the intact batch at the start of the file against the one that was written
    /// there.
    #[inline]
    pub fn check_first_crc(&self, found: u32) -> Result<(), String> {
        self.first_crc.get().map_or(Ok(()), |it| it.check(found))
    }

    /// Returns the open file, opening it if needed and creating it unless the segment is closed. A
    /// retired segment is never reopened, because its path may have been reused.
    pub async fn file(&self, storage: &Storage) -> io::Result<FileGuard> {
        if self.retired.get() {
            return self
                .file
                .if_open()
                .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the segment was deleted"));
        }
        let mode = if self.sealed.get() {
            OpenMode::ReadWrite
        } else {
            OpenMode::CreateOrOpen
        };
        self.file.get(storage, &self.path, mode).await
    }

    #[inline]
    pub fn is_retired(&self) -> bool {
        self.retired.get()
    }

    /// Marks the segment as removed from its log. Readers continue while its file is open.
    pub(crate) fn forbid_reopening(&self) {
        self.retired.set(true);
    }

    /// `segment.ms` for this segment: up to `jitter` less, and never less than half.
    #[inline]
    pub(crate) fn largest_age(&self, age: Duration, jitter: Duration) -> Duration {
        if jitter.is_zero() {
            return age;
        }
        let share = f64::from(self.jitter) / (f64::from(u32::MAX) + 1.0);
        age.saturating_sub(jitter.min(age / 2).mul_f64(share))
    }

    /// Closes the file unless it is in use.
    pub async fn close(&self) -> io::Result<()> {
        self.file.close().await
    }

    /// The file of a segment that was retired, unless it is closed or it is in use.
    pub fn take_file(&self) -> Option<File> {
        self.file.take()
    }

    #[inline]
    pub fn is_open(&self) -> bool {
        self.file.is_open()
    }

    /// Whether disk space is allocated up to `end`.
    pub(crate) fn has_preallocated(&self, end: u64) -> bool {
        end <= self.allocated.get() && !self.may_have_holes.get()
    }

    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.allocated.get()
    }

    /// Returns true once for each step, when most of it is used.
    #[inline]
    pub(crate) fn take_allocation_due(&self) -> bool {
        let is_due = self.size.get() >= u64::from(self.allocate_at.get());
        if is_due {
            self.allocate_at.set(u32::MAX);
        }
        is_due
    }

    /// Allocates disk space up to at least `end`, for a segment that is `expected` to grow by that
    /// many bytes, and not beyond `limit`.
    pub(crate) async fn preallocate(
        &self,
        storage: &Storage,
        priority: SpacePriority,
        end: u64,
        expected: u64,
        limit: u64,
    ) -> io::Result<()> {
        let _only_one = self.allocating.acquire(1).await;
        let allocated = self.allocated.get();
        // If the file is long enough, only fill its holes. Otherwise each crash would add a step.
        let step = match end > allocated {
            true => allocated.max(expected).clamp(SMALLEST_STEP, LARGEST_STEP),
            false => 0,
        };
        let exact = end.max(allocated).next_multiple_of(BLOCK as u64);
        let target = (allocated + step)
            .min(limit)
            .next_multiple_of(BLOCK as u64)
            .max(exact);
        if exact > allocated {
            // Before the file is created.
            storage.admit(priority, exact - allocated)?;
        }
        let file = self.file(storage).await?;
        let start = match self.may_have_holes.get() && file.has_holes().await? {
            true => self.size.get() / BLOCK as u64 * BLOCK as u64,
            false => allocated,
        };
        if start < exact {
            let reached = storage.preallocate(&file, priority, start..exact, target);
            let reached = reached.await?;
            self.allocated.set(reached);
            if step > SMALLEST_STEP {
                // With one to three eighths left, so that logs that fill together allocate apart.
                let eighth = (reached - start) / 8;
                let left = eighth + ((2 * eighth * u64::from(self.jitter)) >> u32::BITS);
                self.allocate_at
                    .set(u32::try_from(reached - left).unwrap_or(u32::MAX));
            }
        }
        self.may_have_holes.set(false);
        self.mark_changed();
        Ok(())
    }

    #[inline]
    pub fn mark_written(&self) {
        self.mark_changed();
    }

    #[inline]
    fn mark_changed(&self) {
        self.changes.set(self.changes.get() + 1);
    }

    /// The number of changes to the file so far.
    pub fn changes(&self) -> u64 {
        self.changes.get()
    }

    /// Whether an fsync has covered this many changes.
    pub fn has_synced(&self, changes: u64) -> bool {
        self.synced_changes.get() >= changes
    }

    fn mark_synced(&self, changes: u64) {
        let known = self.synced_changes.get();
        self.synced_changes.set(known.max(changes));
    }

    /// Fsyncs the file and its directory entry as needed. Returns the device if its whole cache was
    /// flushed by an fsync that started during this call.
    pub async fn sync(&self, storage: &Storage) -> io::Result<Option<Device>> {
        // Serialized, so that concurrent callers share one fsync.
        let _permit = self.syncing.acquire(1).await;
        let changes = self.changes.get();
        let mut flushed = None;
        if self.synced_changes.get() < changes {
            let file = self.file(storage).await?;
            file.sync_data().await?;
            self.mark_synced(changes);
            flushed = file.flushes();
        }
        if self.has_unsynced_name() {
            storage.sync_dir(self.dir()).await?;
            self.dir_unsynced.set(false);
        }
        Ok(flushed)
    }

    /// A segment created by an idle roll has no file until its first append.
    pub fn has_unsynced_name(&self) -> bool {
        self.dir_unsynced.get() && self.allocated.get() > 0
    }

    /// Syncs the segments and `other_files` in one operation, if at least `fewest` segments need it
    /// and that is supported and faster. Returns whether it did.
    pub async fn sync_together(
        segments: &[Rc<Segment>],
        other_files: &[&Path],
        fewest: usize,
        storage: &Storage,
    ) -> io::Result<bool> {
        let unsynced: Vec<(&Segment, u64)> = segments
            .iter()
            .map(|segment| (&**segment, segment.changes.get()))
            .filter(|(it, changes)| it.synced_changes.get() < *changes || it.has_unsynced_name())
            .collect();
        if unsynced.len() < fewest {
            return Ok(false);
        }
        let mut files: Vec<&Path> = unsynced.iter().map(|(it, _)| it.path()).collect();
        files.extend(other_files);
        let is_synced = storage.sync_together(&files).await?;
        if is_synced {
            for (segment, changes) in unsynced {
                segment.mark_synced(changes);
                segment.dir_unsynced.set(false);
            }
        }
        Ok(is_synced)
    }

    /// The file is longer than the bytes appended.
    pub fn has_preallocated_space(&self) -> bool {
        self.allocated.get() > self.size.get()
    }

    /// Trims the file to the bytes appended.
    pub async fn cut(&self, storage: &Storage) -> io::Result<()> {
        if self.has_preallocated_space() {
            let file = self.file(storage).await?;
            file.truncate(self.size.get()).await?;
            self.allocated.set(self.size.get());
            self.mark_changed();
        }
        Ok(())
    }

    /// Truncates the in-memory state to `size` and makes the segment active again. Resets its index
    /// and checksums, whose files must already be removed.
    pub(crate) fn reopen_at(&self, size: u64) {
        let interval = self.index.borrow().interval_bytes();
        *self.index.borrow_mut() = SegmentIndex::new(self.base_offset, interval);
        self.index_loaded.set(size == 0);
        self.largest_timestamp_known.set(size == 0);
        self.index_revision.set(self.index_revision.get() + 1);
        self.found_size.set(size);
        *self.checksums.borrow_mut() = Checksums::new(size);
        self.are_checksums_examined.set(false);
        self.base_offsets.clear();
        self.size.set(size);
        self.sealed.set(false);
        if size == 0 {
            self.first_timestamp.set(None);
            self.first_append_ms.set(None);
        }
    }

    /// Frees the whole blocks after the segment's end. Truncating inside a block would make the
    /// file system rewrite it.
    pub(crate) async fn release_unused_blocks(&self, storage: &Storage) -> io::Result<()> {
        let kept = self.size.get().next_multiple_of(BLOCK as u64);
        if self.allocated.get() > kept {
            let file = self.file(storage).await?;
            let truncate = || file.truncate(kept);
            storage
                .with_space(SpacePriority::Metadata, 0, truncate)
                .await?;
            self.allocated.set(kept);
            self.mark_changed();
        }
        Ok(())
    }

    /// The largest timestamp of the first batch, which lies in the file; read once.
    pub async fn first_timestamp(&self, storage: &Storage) -> Option<i64> {
        if let Some(known) = self.first_timestamp.get() {
            return Some(known);
        }
        let revision = self.index_revision.get();
        let file = self.file(storage).await.ok()?;
        let bytes = file.read_at(0, size_of::<BatchHeader>()).await.ok()?;
        // Not the base timestamp: compaction may have put the delete horizon there.
        let header = BatchHeader::ref_from_bytes(&bytes).ok()?;
        let timestamp = header.max_timestamp.get();
        if timestamp < 0 {
            self.load_write_times(storage).await?;
        }
        // A truncation during the read may have removed the batch.
        if self.index_revision.get() == revision {
            self.first_timestamp.set(Some(timestamp));
        }
        Some(timestamp)
    }

    /// The segment's creation time in wall-clock milliseconds, if known. For a loaded segment this
    /// is its first batch's timestamp, once read, or else the file's creation time.
    pub fn created_at_ms(&self) -> Option<i64> {
        match self.first_timestamp.get() {
            Some(..0) => self.write_times.created_ms.get(),
            first => first.or(self.first_append_ms.get()),
        }
    }

    /// Whether the segment was loaded with data and its first timestamp has not been read.
    pub(crate) fn has_unknown_age(&self) -> bool {
        self.found_size.get() > 0 && self.first_timestamp.get().is_none()
    }

    /// Batches were appended since the segment was opened.
    pub fn was_appended_to(&self) -> bool {
        self.first_append_ms.get().is_some()
    }

    /// The paths and contents of the index files.
    pub fn index_files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        self.files_of(&self.index.borrow())
    }

    pub fn files_of(&self, index: &SegmentIndex) -> Vec<(PathBuf, Vec<u8>)> {
        [
            ("index", index.encode_offsets()),
            ("timeindex", index.encode_times()),
        ]
        .map(|(extension, bytes)| (self.path.with_extension(extension), bytes))
        .into()
    }

    /// Writes the index files.
    pub fn write_indexes<'a>(&'a self, storage: &'a Storage) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            for (path, bytes) in self.index_files() {
                storage.replace_if_room(&path, &bytes).await?;
            }
            Ok(())
        })
    }

    /// The path and contents of a closed segment's checksums file, if any of the segment was
    /// appended since it was opened.
    pub fn checksums_file(&self) -> Option<(PathBuf, Vec<u8>)> {
        let checksums = self.checksums.borrow();
        let path = self.path.with_extension(checksums::EXTENSION);
        (!checksums.is_empty()).then(|| (path, checksums.encode(self.base_offset)))
    }

    pub fn may_lack_checksums(&self) -> bool {
        !self.are_checksums_examined.get() && self.checksums.borrow().covered_from() > 0
    }

    /// Frees a closed segment's checksums. Reads need them until their file is written.
    pub fn release_checksums(&self) {
        if self.is_sealed() {
            self.checksums.replace(Checksums::new(self.size.get()));
        }
    }

    /// Installs an index that covers the whole segment.
    pub fn set_index(&self, index: SegmentIndex) {
        *self.index.borrow_mut() = index;
        self.index_revision.set(self.index_revision.get() + 1);
        self.index_loaded.set(true);
        self.largest_timestamp_known.set(true);
    }

    /// Frees the index of a fully written segment. The next lookup reloads it.
    pub fn evict_index(&self) {
        self.index.borrow_mut().forget_entries();
        self.index_revision.set(self.index_revision.get() + 1);
        self.found_size.set(self.size.get());
        self.index_loaded.set(self.size.get() == 0);
    }

    /// Moves an active segment's index entries below a batch boundary to the index files. The
    /// segment's file must hold all bytes below `position`. Appends may go on meanwhile.
    pub async fn evict_index_below(
        &self,
        storage: &Storage,
        position: u64,
        next_offset: Offset,
    ) -> io::Result<()> {
        let revision = self.index_revision.get();
        let is_current = || self.has_whole_index() && self.index_revision.get() == revision;
        self.load_index(storage).await;
        if !is_current() {
            return Ok(());
        }
        let files = self.files_of(&self.index.borrow().clone().split_below(next_offset));
        storage.write_caches(files).await?;
        if is_current() && !self.is_sealed() {
            self.index.borrow_mut().split_below(next_offset);
            self.index_revision.set(revision + 1);
            self.found_size.set(position);
            self.index_loaded.set(position == 0);
        }
        Ok(())
    }

    /// Loads the index files and extends them by scanning to the end of the segment, or rebuilds
    /// them if they are missing or invalid. If the segment is unreadable, the index stays
    /// incomplete, which only slows lookups.
    pub async fn load_index(&self, storage: &Storage) {
        if !self.index_loaded.get() {
            self.load_missing_index(storage).await;
        }
    }

    fn load_missing_index<'a>(&'a self, storage: &'a Storage) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            // Concurrent callers wait here and then find the index loaded.
            let _permit = self.loading.acquire(1).await;
            if self.index_loaded.get() {
                return;
            }
            let revision = self.index_revision.get();
            let read = self.rebuild_index(storage).await;
            // If the segment was retired, the files may belong to its replacement.
            if self.retired.get() || revision != self.index_revision.get() {
                return;
            }
            match read {
                Ok(older) => {
                    self.index.borrow_mut().prepend(&older);
                    self.largest_timestamp_known.set(true);
                }
                Err(error) => {
                    tracing::warn!(path = %self.path.display(), "index not loaded: {error}");
                }
            }
            self.index_loaded.set(true);
        })
    }

    /// Blocks index loading while the file's contents are stale.
    pub(crate) async fn block_index_load(&self) -> Permit {
        self.loading.acquire(1).await
    }

    /// Whether the index is being loaded, or loading is blocked.
    pub fn is_index_load_blocked(&self) -> bool {
        self.loading.available() == 0
    }

    pub fn has_whole_index(&self) -> bool {
        self.index_loaded.get()
    }

    /// The largest timestamp of its records, if that is known without reading the index.
    pub(crate) fn known_largest_timestamp(&self) -> Option<Option<i64>> {
        let known = self.largest_timestamp_known.get();
        known.then(|| self.index.borrow().largest_timestamp())
    }

    async fn rebuild_index(&self, storage: &Storage) -> io::Result<SegmentIndex> {
        let read = |extension| {
            let path = self.path.with_extension(extension);
            async move { storage.read_file(&path, MAX_INDEX_FILE_BYTES).await }
        };
        let interval = self.index.borrow().interval_bytes();
        let end = self.found_size.get();
        let known = if end <= interval {
            None // it has no entry, and its files may not be there
        } else {
            match (read("index").await, read("timeindex").await) {
                (Ok(offsets), Ok(times)) => {
                    SegmentIndex::decode(self.base_offset, interval, end, &offsets, &times)
                }
                _ => None,
            }
        };
        let file = self.file(storage).await?;
        let source = Source {
            file: Some(&file),
            rest: &[],
            rest_at: end,
            known: &[],
        };
        if let Some(mut known) = known {
            let (entry, position) = known.last_entry().unzip();
            let from = self.walk_from(position.unwrap_or(0));
            let largest = known.largest_timestamp();
            let mut has_largest = largest.is_none();
            let mut look = |header: &BatchHeader, _: Option<&EndMarker>| {
                has_largest |= largest == Some(header.max_timestamp.get());
            };
            let base = self.base_offset;
            let after = walk_with(&source, base, interval, from, end, &mut look).await?;
            // Retention relies on the last time index entry, so verify it against a batch.
            if let Some((from, to)) = known.around_largest_timestamp(end)
                && Some(from) < position
            {
                walk_with(&source, base, interval, self.walk_from(from), to, look).await?;
            }
            // The last entry is valid if it points to a batch with that last offset.
            if has_largest && (entry.is_none() || after.first_last_offset == entry) {
                known.append(&after.index);
                if self.is_sealed() {
                    known.close();
                }
                return Ok(known);
            }
        }
        if end > LONGEST_WITHOUT_INDEX {
            let path = self.path.display();
            tracing::info!(%path, "the index is missing or wrong: rebuilding it");
        }
        let walked = walk(&source, self.base_offset, interval, self.walk_from(0), end).await?;
        if let Some(problem) = walked.stopped {
            tracing::warn!(path = %self.path.display(), "the index ends early: {problem}");
        }
        let mut index = walked.index;
        if self.is_sealed() {
            index.close();
        }
        Ok(index)
    }

    fn walk_from(&self, position: u64) -> ScanStart {
        ScanStart {
            position,
            next_offset: self.base_offset,
            epoch: None,
            dense: false,
        }
    }
}
