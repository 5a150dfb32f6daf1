//! Crash-safe file changes. Data is quarantined before it is removed, and a new file is complete
//! and fsynced before it is renamed into place.
//!
//! Each step is durable before the next begins. After a crash at any point, a rerun reaches the same
//! result:
//!
//! - The list of lost offsets is written before anything is quarantined. Otherwise a rerun would take
//!   the quarantine for that of a build that kept no list.
//! - Indexes and checksums are removed first. They are derived data, and would be wrong for the new
//!   segment.
//! - The transaction index cannot be derived: it shows which markers were lost. It is copied
//!   into the quarantine and stays until the segment is repaired and a new index replaces it.
//! - A segment to be replaced is hard-linked into the quarantine. The new one is renamed over it
//!   atomically, so one of the two always exists.
//! - A swap file is removed once the segment built from it is in place.
//! - The new indexes are written last.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use corelog_log::inspect::startup::QUARANTINE_DIR;
use corelog_log::inspect::{ABORTED_EXTENSION, CHECKSUMS_EXTENSION};
use corelog_log::quarantine_stem;
use corelog_protocol::Offset;

use super::disk::Disk;
use super::lost_offsets;
use crate::log::manifest::was_repaired;
use crate::log::place::{PartitionDirectory, SegmentFile};
use crate::log::survey::{Field, SegmentScan, indexes_of};
use crate::log::txn_index;

const INDEXES: [&str; 2] = ["index", "timeindex"];

/// Positions of these big-endian fields in a batch header.
const BASE_OFFSET_AT: u64 = 0;
const LEADER_EPOCH_AT: u64 = 12;

/// The quarantine directory for one partition's repair.
pub(super) struct Quarantine<'a> {
    pub(super) disk: Disk<'a>,
    folder: PathBuf,
    /// The partition's directory, if its lost offsets are listed there.
    listing: Option<PathBuf>,
}

impl<'a> Quarantine<'a> {
    /// `root` is the data directory, and `is_ours` if it is Corelog's. The directory is made when
    /// the first file goes there.
    pub(super) fn new(
        disk: Disk<'a>,
        root: &Path,
        is_ours: bool,
        partition: &PartitionDirectory,
    ) -> Self {
        // A list would hide the gaps that an earlier repair has left without one. If there is none,
        // not even an empty one, the broker searches the whole log.
        let has_unlisted_repair = was_repaired(partition) && !lost_offsets::exists(&partition.path);
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let millis = since.map_or(0, |since| since.as_millis());
        let name = format!("{}-{millis}", quarantine_stem(&partition.name()));
        Quarantine {
            disk,
            folder: root.join(QUARANTINE_DIR).join(name),
            listing: (is_ours && !has_unlisted_repair).then(|| partition.path.clone()),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.folder
    }

    /// Adds to the partition's lost offsets, if they are listed.
    pub(super) fn list_lost(
        &self,
        offsets: impl IntoIterator<Item = Range<Offset>>,
    ) -> anyhow::Result<()> {
        match &self.listing {
            Some(dir) => lost_offsets::add(self.disk, dir, offsets),
            None => Ok(()),
        }
    }

    /// Quarantines a segment and its companion files.
    pub(super) fn take_out(&self, segment: &SegmentFile) -> anyhow::Result<()> {
        self.take_derived(&segment.path)?;
        // The transaction index with a swap's base offset belongs to the original segment.
        if !segment.is_swap() {
            self.take(&txn_index::path_of(segment))?;
        }
        self.take(&segment.path)
    }

    /// Truncates a segment at `position`.
    pub(super) fn cut(&self, segment: &SegmentFile, position: u64) -> anyhow::Result<()> {
        let log = &segment.path;
        self.take_derived(log)?;
        self.keep(&txn_index::path_of(segment))?;
        let end = self.place(log, &format!(".from-byte-{position}"))?;
        self.copy(log, position, &end)?;
        let cut = self.disk.truncate(log, position);
        cut.with_context(|| format!("cannot cut {}", log.display()))?;
        self.write_indexes(log, segment.base_offset)
    }

    /// Replaces a segment by the parts that stay. A swap takes the name of the log that it was to
    /// replace.
    pub(super) fn keep_parts(&self, from: &SegmentFile, found: &SegmentScan) -> anyhow::Result<()> {
        let log = match from.is_swap() {
            true => from.path.with_extension(""),
            false => from.path.clone(),
        };
        self.keep(&from.path)?;
        self.keep(&txn_index::path_of(from))?;
        if from.is_swap() {
            self.keep(&log)?;
        }
        self.take_derived(&log)?;
        (self.disk).replace_with(&log, &|new| write_parts(&from.path, found, new))?;
        if from.is_swap() {
            self.disk.remove(&from.path)?;
        }
        self.write_indexes(&log, from.base_offset)
    }

    /// Writes the indexes of a segment anew and keeps the old ones.
    pub(super) fn reindex(&self, segment: &SegmentFile) -> anyhow::Result<()> {
        for extension in INDEXES {
            self.keep(&segment.path.with_extension(extension))?;
        }
        self.write_indexes(&segment.path, segment.base_offset)
    }

    pub(super) fn write_indexes(&self, log: &Path, base_offset: Offset) -> anyhow::Result<()> {
        let indexes = indexes_of(log, base_offset);
        let (offsets, times) = indexes.with_context(|| format!("cannot read {}", log.display()))?;
        for (extension, bytes) in INDEXES.into_iter().zip([offsets, times]) {
            self.disk.replace(&log.with_extension(extension), &bytes)?;
        }
        Ok(())
    }

    /// Replaces a transaction index, or removes it if `bytes` is empty. Quarantines the old file
    /// unless the segment's repair already did.
    pub(super) fn replace_list(&self, list: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        self.keep_once(list, "")?;
        match (bytes.is_empty(), exists(list)?) {
            (false, _) => self.disk.replace(list, bytes),
            (true, true) => self.disk.remove(list),
            (true, false) => Ok(()),
        }
    }

    /// Atomically replaces a segment, which may be missing, by a copy with these bytes at these
    /// positions. Writing in place could tear a block that holds intact batches.
    pub(super) fn patch(&self, file: &Path, writes: &[(u64, &[u8])]) -> anyhow::Result<()> {
        let is_there = exists(file)?;
        self.keep_once(file, ".before-replay")?;
        self.disk.replace_with(file, &|new| {
            // The broker must be able to append to it. Only root may give a file away.
            let dir = fs::metadata(file.parent().unwrap_or(file))?;
            let _ = fchown(&new, Some(dir.uid()), Some(dir.gid()));
            if is_there {
                io::copy(&mut File::open(file)?, new)?;
            }
            (writes.iter()).try_for_each(|(position, bytes)| new.write_all_at(bytes, *position))
        })
    }

    /// Moves a file here, if it exists.
    pub(super) fn take(&self, file: &Path) -> anyhow::Result<()> {
        if !exists(file)? {
            return Ok(());
        }
        let place = self.place(file, "")?;
        let moved = self.disk.rename(file, &place);
        moved.with_context(|| format!("cannot move {} to {}", file.display(), place.display()))?;
        self.disk.sync_dir(&self.folder)?;
        self.disk.sync_parent(file)
    }

    /// Takes the files that are derived from a segment, before it changes.
    fn take_derived(&self, log: &Path) -> anyhow::Result<()> {
        let mut extensions = INDEXES.into_iter().chain([CHECKSUMS_EXTENSION]);
        extensions.try_for_each(|it| self.take(&log.with_extension(it)))
    }

    /// Durably links or copies a file here, if it exists. Replacing the original later does not
    /// affect the quarantined file.
    pub(super) fn keep(&self, file: &Path) -> anyhow::Result<()> {
        self.keep_as(file, "")
    }

    /// As [`Quarantine::keep`], with `suffix` after its name, unless an earlier state is here.
    pub(super) fn keep_once(&self, file: &Path, suffix: &str) -> anyhow::Result<()> {
        match exists(&self.path_of(file, suffix))? {
            true => Ok(()),
            false => self.keep_as(file, suffix),
        }
    }

    fn keep_as(&self, file: &Path, suffix: &str) -> anyhow::Result<()> {
        if !exists(file)? {
            return Ok(());
        }
        let place = self.place(file, suffix)?;
        // A transaction index may stay in service, and the broker appends to it.
        let may_change = file.extension().is_some_and(|it| it == ABORTED_EXTENSION);
        // Not every file system supports hard links.
        match !may_change && self.disk.link(file, &place).is_ok() {
            true => self.disk.sync_dir(&self.folder),
            false => self.copy(file, 0, &place),
        }
    }

    /// Durably copies a file's bytes from `position` on.
    fn copy(&self, file: &Path, position: u64, place: &Path) -> anyhow::Result<()> {
        let copied = self.disk.write(place, &|new| {
            let source = File::open(file)?;
            copy_part(&source, position..source.metadata()?.len(), new)
        });
        copied.with_context(|| format!("cannot copy {} to {}", file.display(), place.display()))?;
        self.disk.sync_dir(&self.folder)
    }

    /// A free path for `file`, in a directory that is durable.
    fn place(&self, file: &Path, suffix: &str) -> anyhow::Result<PathBuf> {
        if self
            .listing
            .as_deref()
            .is_some_and(|it| !lost_offsets::exists(it))
        {
            self.list_lost(None)?;
        }
        self.disk.create_dir_all(&self.folder)?;
        for dir in self.folder.ancestors().take(3) {
            self.disk.sync_dir(dir)?;
        }
        let place = self.path_of(file, suffix);
        anyhow::ensure!(
            !place.exists(),
            "{} is there already, and a file in quarantine is never overwritten",
            place.display()
        );
        Ok(place)
    }

    fn path_of(&self, file: &Path, suffix: &str) -> PathBuf {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        self.folder.join(format!("{name}{suffix}"))
    }
}

/// Writes the parts of a segment that stay, with corrected headers and restored markers.
fn write_parts(segment: &Path, found: &SegmentScan, target: &mut File) -> io::Result<()> {
    let source = File::open(segment)?;
    let mut fixes = found.fixes.iter().peekable();
    let mut restored = found.restored.iter().peekable();
    for part in &found.parts {
        while let Some(marker) = restored.next_if(|it| it.position <= part.start) {
            target.write_all(&marker.bytes)?;
        }
        let start = target.stream_position()?;
        copy_part(&source, part.clone(), target)?;
        while let Some(fix) = fixes.next_if(|fix| part.contains(&fix.position)) {
            put_right(target, start + fix.position - part.start, fix.field)?;
        }
    }
    restored.try_for_each(|marker| target.write_all(&marker.bytes))
}

fn copy_part(mut source: &File, part: Range<u64>, target: &mut File) -> io::Result<()> {
    let length = part.end - part.start;
    source.seek(SeekFrom::Start(part.start))?;
    match io::copy(&mut source.take(length), target)? == length {
        true => Ok(()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn put_right(file: &File, batch: u64, field: Field) -> io::Result<()> {
    match field {
        Field::BaseOffset { to, .. } => {
            file.write_all_at(&to.to_be_bytes(), batch + BASE_OFFSET_AT)
        }
        Field::LeaderEpoch { to, .. } => {
            file.write_all_at(&to.to_be_bytes(), batch + LEADER_EPOCH_AT)
        }
    }
}

fn exists(file: &Path) -> anyhow::Result<bool> {
    let exists = file.try_exists();
    exists.with_context(|| format!("cannot look up {}", file.display()))
}
