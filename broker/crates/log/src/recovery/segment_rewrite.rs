//! Segment I/O for replay: writing, verifying and trimming.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_protocol::record::{BatchHeader, EndMarker};
use corelog_runtime::{
    BLOCK, BufferPool, DirEntry, File, FileEnd, OpenMode, SmallFile, SpacePriority, Storage,
    TrailingBytes, is_full,
};

use crate::RecoveryError;
use crate::paths::DATA_FOLDER;
use crate::segments::{
    ScanResult, ScanStart, SegmentIndex, Source, base_offset_of, checksums, log_file_name,
    walk_with,
};

/// Bytes of one write.
pub(super) const WRITE_BYTES: usize = 1 << 20;
const MAX_INDEX_FILE_BYTES: u64 = 64 << 20;
const INDEX_INTERVAL_BYTES: u64 = 4096;
/// Segments up to this size that are entirely in memory are written in one batch with others.
const SHORT_SEGMENT: usize = 64 << 10;

/// The storage and buffers that replay uses.
pub(super) struct Disk<'a> {
    pub(super) storage: &'a Storage,
    pub(super) pool: BufferPool,
    /// The disk failed in the last run and may have lost completed writes, so extents are fully
    /// verified too.
    pub(super) has_failed: bool,
}

impl<'a> Disk<'a> {
    pub(super) fn new(storage: &'a Storage, has_failed: bool) -> Disk<'a> {
        Disk {
            storage,
            pool: BufferPool::new(4 * WRITE_BYTES),
            has_failed,
        }
    }

    /// Whether blocks are read first, and written only if they differ. A file system that copies on
    /// write needs space for an overwrite, and most replayed blocks are in their segments already.
    fn avoids_overwrites(&self) -> bool {
        !self.has_failed && self.storage.disk_use().is_scarce()
    }
}

/// The buffered end of a segment, which is not known to be in its file.
pub(super) struct SegmentTail {
    /// Block-aligned position of the first of them.
    pub(super) at: u64,
    pub(super) bytes: Vec<u8>,
    /// Extents after the checkpointed position that are known to be in the file.
    pub(super) extents: Vec<Range<u64>>,
}

impl SegmentTail {
    pub(super) fn end(&self) -> u64 {
        self.at + self.bytes.len() as u64
    }
}

/// The writes and fsyncs that must complete before replayed partitions are checkpointed.
#[derive(Default)]
pub(super) struct Unsynced {
    /// To be written, then synced.
    files: Vec<SmallFile>,
    /// Like `files`, but without truncating the rest of the file.
    beginnings: Vec<SmallFile>,
    /// Written, to be synced.
    written: Vec<PathBuf>,
    /// Index files, written if there is space.
    caches: Vec<SmallFile>,
    /// Transaction index entries, appended at the checkpointed length if there is space.
    lists: Vec<FileEnd>,
    bytes: usize,
}

impl Unsynced {
    fn write(&mut self, path: PathBuf, bytes: Vec<u8>, trailing: TrailingBytes) {
        self.bytes += bytes.len();
        match trailing {
            TrailingBytes::Cut => self.files.push((path, bytes)),
            TrailingBytes::Kept => self.beginnings.push((path, bytes)),
        }
    }

    /// Queues `entries` to be written at `position` of a transaction index.
    pub(super) fn extend_txn_index(&mut self, path: PathBuf, position: u64, entries: Vec<u8>) {
        self.bytes += entries.len();
        self.lists.push((path, position, entries));
    }

    pub(super) fn extend(&mut self, other: Unsynced) {
        self.bytes += other.bytes;
        self.files.extend(other.files);
        self.beginnings.extend(other.beginnings);
        self.written.extend(other.written);
        self.caches.extend(other.caches);
        self.lists.extend(other.lists);
    }

    /// Bytes that wait to be written.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Performs the remaining writes, and fsyncs the files and their directory entries.
    pub(super) async fn persist(self, storage: &Storage) -> Result<(), RecoveryError> {
        let (mut paths, data) = (self.written, Path::new(DATA_FOLDER));
        for (files, trailing) in [
            (self.files, TrailingBytes::Cut),
            (self.beginnings, TrailingBytes::Kept),
        ] {
            paths.extend(files.iter().map(|(path, _)| path.clone()));
            let write = || storage.write_files(files.clone(), trailing);
            let written = storage.with_space(SpacePriority::Metadata, 0, write).await;
            written.map_err(RecoveryError::io("write to", data))?;
        }
        if !self.lists.is_empty() {
            let lists: Vec<_> = self.lists.iter().map(|(path, ..)| path.clone()).collect();
            match storage.write_ends(self.lists).await {
                // They will not match the checkpoint, and are rebuilt when the log is opened.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
                written => {
                    written.map_err(RecoveryError::io("write to", data))?;
                    paths.extend(lists);
                }
            }
        }
        let caches: Vec<_> = self.caches.iter().map(|(path, _)| path.clone()).collect();
        match storage.write_files(self.caches, TrailingBytes::Cut).await {
            // Remove the possibly stale files. They are rebuilt on demand.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                for path in caches {
                    let removed = storage.remove_if_there(&path).await;
                    removed.map_err(RecoveryError::io("remove", &path))?;
                }
            }
            written => {
                written.map_err(RecoveryError::io("write to", data))?;
                paths.extend(caches);
            }
        }
        if paths.is_empty() {
            return Ok(());
        }
        let synced = storage.sync_files(&paths).await;
        synced.map_err(RecoveryError::io("sync", data))
    }
}

pub(super) async fn open_for_writing(
    disk: &Disk<'_>,
    dir: &Path,
    path: &Path,
) -> Result<File, RecoveryError> {
    let created = disk.storage.create_dir_all(dir).await;
    created.map_err(RecoveryError::io("create", dir))?;
    let opened = disk.storage.open(path, OpenMode::CreateOrOpen).await;
    opened.map_err(RecoveryError::io("open", path))
}

/// Writes bytes from a block position on, the last block padded with zeros.
pub(super) async fn write_padded(
    disk: &Disk<'_>,
    file: &File,
    path: &Path,
    bytes: &[u8],
    position: u64,
) -> Result<(), RecoveryError> {
    debug_assert!(
        position.is_multiple_of(BLOCK as u64),
        "direct writes are aligned"
    );
    let positions = (position..).step_by(WRITE_BYTES);
    for (step, position) in bytes.chunks(WRITE_BYTES).zip(positions) {
        let written = async {
            if !disk.avoids_overwrites() {
                match write_blocks(disk, file, step, position).await {
                    Err(error) if is_full(&error) => {}
                    written => return written,
                }
            }
            write_differences(disk, file, step, position).await
        };
        written.await.map_err(RecoveryError::io("write", path))?;
    }
    Ok(())
}

/// Writes the blocks that the file lacks, with space from the reserve if necessary.
async fn write_differences(
    disk: &Disk<'_>,
    file: &File,
    bytes: &[u8],
    position: u64,
) -> io::Result<()> {
    // Writing a block that cannot be read may mend it.
    let found = file
        .read_at(position, bytes.len().next_multiple_of(BLOCK))
        .await;
    let mut found = found.as_deref().unwrap_or_default().chunks(BLOCK);
    let is_equal = |block| {
        let padding = found.next().and_then(|it| it.strip_prefix(block));
        padding.is_some_and(|it| it.iter().all(|byte| *byte == 0))
    };
    let are_equal: Vec<bool> = bytes.chunks(BLOCK).map(is_equal).collect();
    let mut start = 0;
    for run in are_equal.chunk_by(|a, b| a == b) {
        let end = bytes.len().min(start + run.len() * BLOCK);
        if !run[0] {
            let write = || write_blocks(disk, file, &bytes[start..end], position + start as u64);
            let needed = (end - start) as u64;
            disk.storage
                .with_space(SpacePriority::Metadata, needed, write)
                .await?;
        }
        start = end;
    }
    Ok(())
}

async fn write_blocks(disk: &Disk<'_>, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    let mut buffer = disk
        .pool
        .aligned_wait(bytes.len().next_multiple_of(BLOCK))
        .await;
    buffer[..bytes.len()].copy_from_slice(bytes);
    buffer[bytes.len()..].fill(0);
    file.write_buffer_at(&buffer, position).await
}

/// Verifies a replayed segment, reading its end from memory, and calls `look` for each valid batch.
pub(super) async fn read_back(
    disk: &Disk<'_>,
    dir: &Path,
    base: Offset,
    from: ScanStart,
    rest: &SegmentTail,
    look: impl FnMut(&BatchHeader, Option<&EndMarker>),
) -> Result<ScanResult, RecoveryError> {
    let path = dir.join(log_file_name(base));
    let file = match from.position < rest.at {
        true => match disk.storage.open(&path, OpenMode::Read).await {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(RecoveryError::io("open", &path)(error)),
        },
        false => None, // all of it is in memory
    };
    let source = Source {
        file: file.as_ref(),
        rest: &rest.bytes,
        rest_at: rest.at,
        known: match disk.has_failed {
            true => &[],
            false => &rest.extents,
        },
    };
    let walked = walk_with(&source, base, INDEX_INTERVAL_BYTES, from, rest.end(), look).await;
    let walked = walked.map_err(RecoveryError::io("read", &path))?;
    if let Some(file) = file {
        let closed = file.close().await;
        closed.map_err(RecoveryError::io("close", &path))?;
    }
    Ok(walked)
}

/// Writes a segment's end, or queues it if the segment is short. `trailing` keeps the rest of the
/// file for the active segment, and truncates it for a closed one.
pub(super) async fn write_end(
    disk: &Disk<'_>,
    dir: &Path,
    base: Offset,
    rest: SegmentTail,
    trailing: TrailingBytes,
    unsynced: &mut Unsynced,
) -> Result<(), RecoveryError> {
    let path = dir.join(log_file_name(base));
    if rest.end() == 0 {
        let exists = disk.storage.exists(&path).await;
        if !exists.map_err(RecoveryError::io("stat", &path))? {
            return Ok(()); // the first append creates the file
        }
    }
    if rest.at == 0 && rest.bytes.len() <= SHORT_SEGMENT && !disk.avoids_overwrites() {
        unsynced.write(path, rest.bytes, trailing);
        return Ok(());
    }
    let file = open_for_writing(disk, dir, &path).await?;
    write_padded(disk, &file, &path, &rest.bytes, rest.at).await?;
    if trailing == TrailingBytes::Cut {
        let truncate = || file.truncate(rest.end());
        let truncated = disk
            .storage
            .with_space(SpacePriority::Metadata, 0, truncate);
        truncated
            .await
            .map_err(RecoveryError::io("truncate", &path))?;
    }
    let closed = file.close().await;
    closed.map_err(RecoveryError::io("close", &path))?;
    unsynced.written.push(path);
    Ok(())
}

/// Queues a segment's index files if the whole segment was replayed and they are not empty. If
/// replay started at `from`, valid files are kept and later extended on load; invalid ones are
/// removed, to be rebuilt. `names` lists the directory.
pub(super) async fn reconcile_indexes(
    disk: &Disk<'_>,
    dir: &Path,
    names: &BTreeSet<OsString>,
    base: Offset,
    from: u64,
    index: &SegmentIndex,
    unsynced: &mut Unsynced,
) -> Result<(), RecoveryError> {
    let log = dir.join(log_file_name(base));
    let paths = ["index", "timeindex"].map(|extension| log.with_extension(extension));
    let there: Vec<&PathBuf> = paths
        .iter()
        .filter(|path| path.file_name().is_some_and(|name| names.contains(name)))
        .collect();
    if from == 0 {
        let contents = [index.encode_offsets(), index.encode_times()];
        if contents.iter().any(|bytes| !bytes.is_empty()) {
            for (path, bytes) in paths.into_iter().zip(contents) {
                unsynced.caches.push((path, bytes));
            }
            return Ok(());
        }
    } else if there.len() == paths.len() {
        let read = |path| disk.storage.read_file(path, MAX_INDEX_FILE_BYTES);
        let known = match (read(&paths[0]).await, read(&paths[1]).await) {
            (Ok(offsets), Ok(times)) => {
                SegmentIndex::decode(base, INDEX_INTERVAL_BYTES, from, &offsets, &times)
            }
            _ => None,
        };
        if known.is_some() {
            return Ok(());
        }
    }
    for path in there {
        let removed = disk.storage.remove_file(path).await;
        removed.map_err(RecoveryError::io("remove", path))?;
    }
    Ok(())
}

/// Removes the checksums of replayed segments, and segments after `first` that the journal does not
/// mention, which were created for unacknowledged appends. `entries` lists the directory, which is
/// created if missing. Returns the remaining file names.
pub(super) async fn remove_leftovers(
    disk: &Disk<'_>,
    dir: &Path,
    entries: io::Result<Vec<DirEntry>>,
    first: Offset,
    segments: &BTreeMap<Offset, SegmentTail>,
) -> Result<BTreeSet<OsString>, RecoveryError> {
    let entries = match entries {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let created = disk.storage.create_dir_all(dir).await;
            created.map_err(RecoveryError::io("create", dir))?;
            return Ok(BTreeSet::new());
        }
        entries => entries.map_err(RecoveryError::io("list", dir))?,
    };
    let mut left = BTreeSet::new();
    for entry in entries {
        let is_unjournaled = base_offset_of(&entry.name)
            .is_some_and(|base| base > first && !segments.contains_key(&base));
        let checksums = entry.name.strip_suffix(checksums::EXTENSION);
        let outdated = checksums
            .and_then(|stem| base_offset_of(&format!("{stem}log")))
            .is_some_and(|base| segments.contains_key(&base));
        if is_unjournaled || outdated {
            let path = dir.join(&entry.name);
            let removed = disk.storage.remove_file(&path).await;
            removed.map_err(RecoveryError::io("remove", &path))?;
        } else {
            left.insert(entry.name.into());
        }
    }
    Ok(left)
}
