//! One log segment: a `.log` file that is opened on demand, and its indexes.

mod allocation;
mod index_files;
mod syncing;

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_protocol::record::BatchHeader;
use corelog_runtime::{
    BLOCK, File, MAX_IO, OpenMode, Semaphore, Storage, prefetch_bytes, random_u64, unix_millis,
};
use zerocopy::FromBytes;

use super::base_offsets::BaseOffsetCache;
use super::checksums::{self, Checksums};
use super::first_crc::FirstCrc;
use super::index::SegmentIndex;
use super::open_files::{FileGuard, OpenFiles, SegmentFile};
use super::ranges::SegmentRanges;
use super::write_times::WriteTimes;
use crate::resources::LruEntry;
use crate::transactions;

/// Positions in Kafka's indexes are 32-bit and signed.
pub(crate) const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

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
pub(crate) async fn was_never_used(
    storage: &Storage,
    path: &Path,
    length: u64,
) -> io::Result<bool> {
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
pub(crate) struct Segment {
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
    pub(crate) checksums: RefCell<Checksums>,
    pub(crate) index: RefCell<SegmentIndex>,
    pub(crate) write_times: WriteTimes,

    // The others are seldom read.
    path: PathBuf,
    file: SegmentFile,
    /// This segment's fraction of `segment.jitter.ms`, in units of 2^-32.
    jitter: u32,
    /// `None` if it was found on disk without a manifest.
    pub(crate) first_crc: Cell<Option<FirstCrc>>,
    /// The number of modifications of the file, and how many of them are fsynced.
    changes: Cell<u64>,
    synced_changes: Cell<u64>,
    /// An allocation has begun since the file was trimmed. If it ran out of space, even one that a smaller
    /// one made up for, ext4 has left the file longer than `allocated`.
    may_be_longer: Cell<bool>,
    /// The directory entry is not known to be durable.
    dir_unsynced: Cell<bool>,
    syncing: Semaphore,
    allocating: Semaphore,
    /// The scrub has looked for batches without checksums.
    pub(crate) are_checksums_examined: Cell<bool>,
    pub(crate) base_offsets: BaseOffsetCache,
    /// The index's entry in the `IndexCache`.
    pub(super) index_entry: Cell<Option<LruEntry>>,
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
    ranges: RefCell<Option<Rc<SegmentRanges>>>,
}

impl Segment {
    /// A segment that does not exist yet.
    pub(crate) fn create(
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
            may_be_longer: Cell::new(false),
            dir_unsynced: Cell::new(true),
            allocate_at: Cell::new(u32::MAX),
            allocating: Semaphore::new(1),
            syncing: Semaphore::new(1),
            checksums: RefCell::new(Checksums::new(0)),
            are_checksums_examined: Cell::new(false),
            base_offsets: BaseOffsetCache::default(),
            index: RefCell::new(SegmentIndex::new(base_offset, index_interval_bytes)),
            index_entry: Cell::new(None),
            is_partly_in_memory: Cell::new(false),
            index_loaded: Cell::new(true),
            largest_timestamp_known: Cell::new(true),
            index_revision: Cell::new(0),
            loading: Semaphore::new(1),
            ranges: RefCell::default(),
        }
    }

    /// A segment found on disk, whose valid bytes end at `size`.
    pub(crate) fn existing(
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
    pub(crate) fn next_segment(&self, base_offset: Offset, index_interval_bytes: u64) -> Segment {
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
    pub(crate) fn base_offset(&self) -> Offset {
        self.base_offset
    }

    #[inline]
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    #[inline]
    pub(crate) fn size(&self) -> u64 {
        self.size.get()
    }

    pub(crate) fn is_sealed(&self) -> bool {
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
    pub(crate) fn written_out(&self) {
        self.is_partly_in_memory.set(false);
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
    pub(crate) fn check_first_crc(&self, found: u32) -> Result<(), String> {
        self.first_crc.get().map_or(Ok(()), |it| it.check(found))
    }

    /// Returns the open file, opening it if needed and creating it unless the segment is closed. A
    /// retired segment is never reopened, because its path may have been reused.
    pub(crate) async fn file(&self, storage: &Storage) -> io::Result<FileGuard> {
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
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.get()
    }

    /// Marks the segment as removed from its log. Readers continue while its file is open.
    pub(crate) fn forbid_reopening(&self) {
        self.retired.set(true);
        self.forget_ranges();
    }

    /// Waits for those who have begun to open the file, which may create it.
    pub(crate) async fn wait_for_opening(&self) {
        drop(self.file.opening.acquire(1).await);
    }

    /// The cached ranges of the file as it is now.
    pub(crate) fn ranges(&self) -> Rc<SegmentRanges> {
        match self.is_retired() {
            true => Rc::default(),
            false => Rc::clone(self.ranges.borrow_mut().get_or_insert_default()),
        }
    }

    /// Makes later reads go to the disk, whatever the reads in progress bring.
    pub(crate) fn forget_ranges(&self) {
        if let Some(ranges) = self.ranges.take() {
            ranges.evict_all();
        }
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
    pub(crate) async fn close(&self) -> io::Result<()> {
        self.file.close().await
    }

    /// The file of a segment that was retired, unless it is closed or it is in use.
    pub(crate) fn take_file(&self) -> Option<File> {
        self.file.take()
    }

    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        self.file.is_open()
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
        self.forget_ranges();
        self.size.set(size);
        self.sealed.set(false);
        if size == 0 {
            self.first_timestamp.set(None);
            self.first_append_ms.set(None);
        }
    }

    /// The largest timestamp of the first batch, which lies in the file; read once.
    pub(crate) async fn first_timestamp(&self, storage: &Storage) -> Option<i64> {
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
    pub(crate) fn created_at_ms(&self) -> Option<i64> {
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
    pub(crate) fn was_appended_to(&self) -> bool {
        self.first_append_ms.get().is_some()
    }

    /// The path and contents of a closed segment's checksums file, if any of the segment was
    /// appended since it was opened.
    pub(crate) fn checksums_file(&self) -> Option<(PathBuf, Vec<u8>)> {
        let checksums = self.checksums.borrow();
        let path = self.path.with_extension(checksums::EXTENSION);
        (!checksums.is_empty()).then(|| (path, checksums.encode(self.base_offset)))
    }

    pub(crate) fn may_lack_checksums(&self) -> bool {
        !self.are_checksums_examined.get() && self.checksums.borrow().covered_from() > 0
    }

    /// Frees a closed segment's checksums. Reads need them until their file is written.
    pub(crate) fn release_checksums(&self) {
        if self.is_sealed() {
            self.checksums.replace(Checksums::new(self.size.get()));
        }
    }
}
