//! Crash-safe file changes. Data is quarantined before it is removed, and a new file is complete
//! and fsynced before it is renamed into place.
//!
//! A repair is a list of [`RepairAction`]s, each durable on completion. After a crash at any point, a rerun
//! reaches the same result:
//!
//! - Indexes and checksums are removed first. They are derived data, and would be wrong for the new
//!   segment.
//! - The transaction index cannot be derived: it shows which markers were lost. It is hard-linked
//!   into the quarantine and stays until the segment is repaired and a new index replaces it.
//! - A segment to be replaced is hard-linked into the quarantine. The new one is renamed over it
//!   atomically, so one of the two always exists.
//! - A swap file is removed once the segment built from it is in place.
//! - The new indexes are written last.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use corelog_log::quarantine_stem;

use crate::log::place::SegmentFile;
use crate::log::survey::{Field, Fix, Restored, SegmentScan, indexes_of};
use crate::log::txn_index;

const INDEXES: [&str; 2] = ["index", "timeindex"];
/// Extensions of the files derived from a segment, which are removed before it changes.
const COMPANIONS: [&str; 3] = ["index", "timeindex", "checksums"];
/// Positions of these big-endian fields in a batch header.
const BASE_OFFSET_AT: u64 = 0;
const LEADER_EPOCH_AT: u64 = 12;

/// One step of a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RepairAction {
    /// Hard-links a file into the quarantine, if it exists.
    Keep(PathBuf),
    /// Moves a file to the quarantine, if it is there.
    Take(PathBuf),
    /// Copies a file's bytes from here on to the quarantine.
    KeepEnd(PathBuf, u64),
    /// Truncates the file here. The removed bytes are already quarantined.
    Cut(PathBuf, u64),
    /// Atomically replaces `to` with parts of `from`, correcting headers and inserting restored
    /// markers.
    Replace {
        from: PathBuf,
        to: PathBuf,
        parts: Vec<Range<u64>>,
        fixes: Vec<Fix>,
        restored: Vec<Restored>,
    },
    /// Removes a file that is already linked into the quarantine.
    Remove(PathBuf),
    /// Writes the indexes of a log anew.
    WriteIndexes(PathBuf, corelog_protocol::Offset),
}

/// Quarantines a segment and its companion files.
pub(super) fn take_out(segment: &SegmentFile) -> Vec<RepairAction> {
    let mut acts = without_companions(&segment.path);
    // The transaction index with a swap's base offset belongs to the original segment.
    if !segment.is_swap() {
        acts.push(RepairAction::Take(txn_index::path_of(segment)));
    }
    acts.push(RepairAction::Take(segment.path.clone()));
    acts
}

/// Truncates a segment at `position`.
pub(super) fn cut(segment: &SegmentFile, position: u64) -> Vec<RepairAction> {
    let mut acts = without_companions(&segment.path);
    acts.extend([
        RepairAction::Keep(txn_index::path_of(segment)),
        RepairAction::KeepEnd(segment.path.clone(), position),
        RepairAction::Cut(segment.path.clone(), position),
        RepairAction::WriteIndexes(segment.path.clone(), segment.base_offset),
    ]);
    acts
}

/// Replaces the segment `to` with parts of `from`, which is then removed if it is another file.
pub(super) fn keep_parts(from: &SegmentFile, to: &Path, found: &SegmentScan) -> Vec<RepairAction> {
    let list = txn_index::path_of(from);
    let mut acts = vec![
        RepairAction::Keep(from.path.clone()),
        RepairAction::Keep(list),
    ];
    if from.path != to {
        acts.push(RepairAction::Keep(to.to_owned()));
    }
    acts.extend(without_companions(to));
    acts.push(RepairAction::Replace {
        from: from.path.clone(),
        to: to.to_owned(),
        parts: found.parts.clone(),
        fixes: found.fixes.clone(),
        restored: found.restored.clone(),
    });
    if from.path != to {
        acts.push(RepairAction::Remove(from.path.clone()));
    }
    acts.push(RepairAction::WriteIndexes(to.to_owned(), from.base_offset));
    acts
}

/// Writes the indexes of a log anew and keeps the old ones.
pub(super) fn reindex(segment: &SegmentFile) -> Vec<RepairAction> {
    let keep = INDEXES.map(|it| RepairAction::Keep(segment.path.with_extension(it)));
    let write = RepairAction::WriteIndexes(segment.path.clone(), segment.base_offset);
    keep.into_iter().chain([write]).collect()
}

fn without_companions(log: &Path) -> Vec<RepairAction> {
    let take = COMPANIONS.map(|it| RepairAction::Take(log.with_extension(it)));
    take.to_vec()
}

/// The quarantine directory for one partition's repair.
pub(super) struct Quarantine {
    folder: PathBuf,
}

impl Quarantine {
    /// `root` is the data directory; the directory is made when the first file goes there.
    pub(super) fn new(root: &Path, partition: &str) -> Quarantine {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let millis = since.map_or(0, |since| since.as_millis());
        let name = format!("{}-{millis}", quarantine_stem(partition));
        Quarantine {
            folder: root.join("quarantine").join(name),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.folder
    }

    pub(super) fn perform(&self, acts: &[RepairAction]) -> anyhow::Result<()> {
        for act in acts {
            match act {
                RepairAction::Keep(file) => self.keep(file)?,
                RepairAction::Take(file) => self.take(file)?,
                RepairAction::KeepEnd(file, position) => self.keep_end(file, *position)?,
                RepairAction::Cut(file, position) => truncate(file, *position)?,
                RepairAction::Replace {
                    from,
                    to,
                    parts,
                    fixes,
                    restored,
                } => replace_by_parts(from, to, parts, fixes, restored)?,
                RepairAction::Remove(file) => {
                    let removed = fs::remove_file(file);
                    removed.with_context(|| format!("cannot remove {}", file.display()))?;
                    sync_parent(file)?;
                }
                RepairAction::WriteIndexes(log, base_offset) => write_indexes(&SegmentFile {
                    path: log.clone(),
                    base_offset: *base_offset,
                    bytes: length_of(log)?,
                })?,
            }
        }
        Ok(())
    }

    fn place(&self, name: &str) -> anyhow::Result<PathBuf> {
        fs::create_dir_all(&self.folder)
            .with_context(|| format!("cannot create {}", self.folder.display()))?;
        for dir in self.folder.ancestors().take(3) {
            sync(dir)?;
        }
        let place = self.folder.join(name);
        anyhow::ensure!(
            !place.exists(),
            "{} is there already, and a file in quarantine is never overwritten",
            place.display()
        );
        Ok(place)
    }

    fn place_of(&self, file: &Path) -> anyhow::Result<PathBuf> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        self.place(&name)
    }

    /// Moves a file, if it is there.
    fn take(&self, file: &Path) -> anyhow::Result<()> {
        if !exists(file)? {
            return Ok(());
        }
        let place = self.place_of(file)?;
        fs::rename(file, &place)
            .with_context(|| format!("cannot move {} to {}", file.display(), place.display()))?;
        sync(&self.folder)?;
        sync_parent(file)
    }

    /// Durably links or copies a file into the quarantine, if it exists. Replacing the original
    /// later does not affect the quarantined file.
    pub(super) fn keep(&self, file: &Path) -> anyhow::Result<()> {
        match exists(file)? {
            true => self.keep_as(file, &self.place_of(file)?),
            false => Ok(()),
        }
    }

    fn keep_as(&self, file: &Path, place: &Path) -> anyhow::Result<()> {
        // Not every file system supports hard links.
        if fs::hard_link(file, place).is_err() {
            let all = 0..length_of(file)?;
            copy_parts(file, std::slice::from_ref(&all), &[], &[], place)?;
        }
        sync(&self.folder)
    }

    /// As [`Quarantine::keep`], unless the quarantine has an earlier state of the file.
    pub(super) fn keep_once(&self, file: &Path) -> anyhow::Result<()> {
        match self
            .folder
            .join(file.file_name().unwrap_or_default())
            .exists()
        {
            true => Ok(()),
            false => self.keep(file),
        }
    }

    /// Replaces a transaction index, or removes it if `bytes` is empty. Quarantines the old file
    /// unless the segment's repair already did.
    pub(super) fn replace_list(&self, list: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        self.keep_once(list)?;
        match (bytes.is_empty(), exists(list)?) {
            (false, _) => replace(list, bytes),
            (true, true) => self.perform(&[RepairAction::Remove(list.to_owned())]),
            (true, false) => Ok(()),
        }
    }

    /// Atomically replaces a segment, which may be missing, by a copy with these bytes at these
    /// positions. Writing in place could tear a block that holds intact batches.
    pub(super) fn patch(&self, file: &Path, writes: &[(u64, &[u8])]) -> anyhow::Result<()> {
        let (temporary, is_there) = (temporary(file), exists(file)?);
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let name = format!("{name}.before-replay");
        if is_there && !exists(&self.folder.join(&name))? {
            self.keep_as(file, &self.place(&name)?)?;
        }
        let write = || -> io::Result<()> {
            let mut new = File::create(&temporary)?;
            // The broker must be able to append to it. Only root may give a file away.
            let dir = fs::metadata(file.parent().unwrap_or(file))?;
            let _ = fchown(&new, Some(dir.uid()), Some(dir.gid()));
            if is_there {
                io::copy(&mut File::open(file)?, &mut new)?;
            }
            for (position, bytes) in writes {
                new.write_all_at(bytes, *position)?;
            }
            new.sync_all()?;
            fs::rename(&temporary, file)
        };
        // A partial copy must not keep the disk full.
        let written = write().inspect_err(|_| drop(fs::remove_file(&temporary)));
        written.with_context(|| format!("cannot write a copy of {}", file.display()))?;
        sync_parent(file)
    }

    fn keep_end(&self, file: &Path, position: u64) -> anyhow::Result<()> {
        let end = position..length_of(file)?;
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let place = self.place(&format!("{name}.from-byte-{position}"))?;
        copy_parts(file, std::slice::from_ref(&end), &[], &[], &place)?;
        sync(&self.folder)
    }
}

/// Replaces a small file atomically.
pub(super) fn replace(file: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let temporary = temporary(file);
    let write = || -> io::Result<()> {
        let mut new = File::create(&temporary)?;
        new.write_all(bytes)?;
        new.sync_all()?;
        fs::rename(&temporary, file)
    };
    write().with_context(|| format!("cannot write {}", file.display()))?;
    sync_parent(file)
}

fn replace_by_parts(
    from: &Path,
    to: &Path,
    parts: &[Range<u64>],
    fixes: &[Fix],
    restored: &[Restored],
) -> anyhow::Result<()> {
    let temporary = temporary(to);
    copy_parts(from, parts, fixes, restored, &temporary)?;
    fs::rename(&temporary, to).with_context(|| format!("cannot replace {}", to.display()))?;
    sync_parent(to)
}

fn truncate(file: &Path, length: u64) -> anyhow::Result<()> {
    let cut = || -> io::Result<()> {
        let file = File::options().write(true).open(file)?;
        file.set_len(length)?;
        file.sync_all()
    };
    cut().with_context(|| format!("cannot cut {}", file.display()))
}

fn write_indexes(segment: &SegmentFile) -> anyhow::Result<()> {
    let (offsets, times) =
        indexes_of(segment).with_context(|| format!("cannot read {}", segment.path.display()))?;
    for (extension, bytes) in INDEXES.into_iter().zip([offsets, times]) {
        replace(&segment.path.with_extension(extension), &bytes)?;
    }
    Ok(())
}

/// Makes a file of parts of another one, durably.
fn copy_parts(
    from: &Path,
    parts: &[Range<u64>],
    fixes: &[Fix],
    restored: &[Restored],
    to: &Path,
) -> anyhow::Result<()> {
    let copy = || -> io::Result<()> {
        let source = File::open(from)?;
        let mut target = File::create(to)?;
        let mut bytes = vec![0; 4 << 20];
        let mut written = 0;
        let mut fixes = fixes.iter().peekable();
        let mut restored = restored.iter().peekable();
        for part in parts {
            while let Some(marker) = restored.next_if(|it| it.position <= part.start) {
                target.write_all(&marker.bytes)?;
                written += marker.bytes.len() as u64;
            }
            let mut position = part.start;
            while position < part.end {
                let left = usize::try_from(part.end - position).unwrap_or(usize::MAX);
                let step = left.min(bytes.len());
                source.read_exact_at(&mut bytes[..step], position)?;
                target.write_all(&bytes[..step])?;
                position += step as u64;
            }
            while let Some(fix) = fixes.next_if(|fix| part.contains(&fix.position)) {
                put_right(&target, written + fix.position - part.start, fix.field)?;
            }
            written += part.end - part.start;
        }
        restored.try_for_each(|marker| target.write_all(&marker.bytes))?;
        target.sync_all()
    };
    copy().with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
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

fn temporary(file: &Path) -> PathBuf {
    let mut temporary = file.as_os_str().to_owned();
    temporary.push(".tmp");
    PathBuf::from(temporary)
}

fn exists(file: &Path) -> anyhow::Result<bool> {
    let exists = file.try_exists();
    exists.with_context(|| format!("cannot look up {}", file.display()))
}

fn length_of(file: &Path) -> anyhow::Result<u64> {
    let metadata = fs::metadata(file);
    Ok(metadata
        .with_context(|| format!("cannot read {}", file.display()))?
        .len())
}

fn sync_parent(file: &Path) -> anyhow::Result<()> {
    sync(file.parent().unwrap_or(file))
}

fn sync(dir: &Path) -> anyhow::Result<()> {
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.with_context(|| format!("cannot sync {}", dir.display()))
}
