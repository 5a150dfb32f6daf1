//! Reads what the journals in `journal/set-aside-<generation>` hold of one partition that startup
//! could not recover.
//!
//! Unlike startup, this continues after a corrupt or missing journal write, and needs no
//! checkpoint.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{Excluded, Unbounded};
use std::path::{Path, PathBuf};

use anyhow::Context;
use corelog_collections::DynSort;
use corelog_log::ShardFile;
use corelog_log::inspect::startup::{EntryHeader, EntryKind, GroupHeader, ScannedRing};
use corelog_log::inspect::{Checkpoint, PartitionPlace, START_CHECKPOINT, saved_blocks};
use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_types::TopicPartition;

use super::UNREADABLE_REMEDY;
use crate::log::journal_file::JournalFile;
use crate::log::partial_block;
use crate::log::place::list;

/// An entry with the bytes that it carries.
pub(super) type Entry = (EntryHeader, Vec<u8>);

/// One partition in the run whose journals were set aside.
#[derive(Default)]
pub(crate) struct SetAside {
    pub(super) dir: PathBuf,
    /// Its last intact checkpoint.
    pub(super) place: Option<PartitionPlace>,
    /// An intact copy of the partial block at `place`.
    pub(crate) block: Option<Vec<u8>>,
    /// The appends, extents and rolls after `place`, in order. Some between them may be lost.
    pub(crate) entries: Vec<Entry>,
    pub(super) log_start: Offset,
}

/// One shard's journal, with only the entries of the partition.
#[derive(Default)]
struct Journal {
    /// Every group up to this one is known to have been written.
    written: u64,
    /// The partition in the shard's checkpoint.
    place: Option<PartitionPlace>,
    /// Whether each group is intact, and its usable entries.
    groups: BTreeMap<u64, (bool, Vec<Entry>)>,
    /// The ring's entries that are in no group.
    copies: Vec<Entry>,
}

impl SetAside {
    /// Returns nothing of the partition if the operator has removed `dir`.
    pub(crate) fn read(dir: &Path, id: TopicPartition) -> anyhow::Result<SetAside> {
        let mut found = SetAside {
            dir: dir.to_owned(),
            ..SetAside::default()
        };
        let exists = dir.try_exists();
        if !exists.with_context(|| format!("cannot look up {}", dir.display()))? {
            return Ok(found);
        }
        let files = list(dir)?;
        let Some(run) = run_of(dir, &files)? else {
            return Ok(found);
        };
        let mut journals: BTreeMap<u16, Journal> = BTreeMap::new();
        for path in with_extension(&files, "checkpoint") {
            let checkpoint = Checkpoint::decode(&read(path)?).ok();
            let Some(mut checkpoint) = checkpoint.filter(|it| (it.generation, it.salt) == run)
            else {
                continue;
            };
            let place = checkpoint.partitions.remove(&id);
            if let Some((shard, _)) = ShardFile::of(path) {
                let written = checkpoint.flushed_sequence.max(checkpoint.covered_sequence);
                let journal = journals.entry(shard.get()).or_default();
                (journal.written, journal.place) = (written, place);
            } else {
                found.place = place;
            }
        }
        let applied_at_start = found.place.as_ref().map_or(0, |it| it.applied_sequence);
        for path in &files {
            if let Some((shard, file @ ShardFile::Journal(_))) = ShardFile::of(path) {
                let journal = journals.entry(shard.get()).or_default();
                let applied =
                    (journal.place.as_ref()).map_or(applied_at_start, |it| it.applied_sequence);
                match file {
                    ShardFile::CACHE_RING => journal.add_copies(&read(path)?, run, id, applied),
                    _ => journal
                        .add_groups(path, run, id)
                        .map_err(unreadable(path))?,
                }
            }
        }
        let mut journals = Vec::from_iter(journals.into_values());
        match journals.iter().filter_map(Journal::rank).max() {
            Some(highest) => {
                journals.retain(|it| it.rank() == Some(highest));
                journals.truncate(1);
                found.place.clone_from(&journals[0].place);
            }
            // It may have moved between shards, whose entries then continue each other.
            None => journals.dyn_sort_by_key(|it| it.entries_after(0).next().map(start_of)),
        }
        found.log_start = found.place.as_ref().map_or(Offset::ZERO, |it| it.log_start);
        for path in with_extension(&files, "blocks") {
            if let Some(block) = saved_blocks(&read(path)?).and_then(|mut it| it.2.remove(&id)) {
                found.offer_block(block);
            }
        }
        let applied = found.place.as_ref().map_or(0, |it| it.applied_sequence);
        for journal in journals {
            found.add(journal, applied);
        }
        Ok(found)
    }

    /// The segment and the position at which the first entry should continue.
    pub(crate) fn start(&self) -> (Offset, u64) {
        let place = self.place.as_ref();
        place.map_or((Offset::ZERO, 0), |it| (it.segment_base, it.position))
    }

    fn offer_block(&mut self, mut bytes: Vec<u8>) {
        if let Some(place) = &self.place
            && partial_block::is_copy(&bytes, place)
        {
            bytes.truncate(partial_block::range(place.position).count());
            self.block = Some(bytes);
        }
    }

    fn add(&mut self, journal: Journal, applied: u64) {
        let mut unbroken = journal.written;
        for (sequence, (is_intact, entries)) in journal.groups {
            if sequence > unbroken && (sequence > unbroken + 1 || !is_intact) {
                break; // the torn end, after which nothing was acknowledged
            }
            unbroken = unbroken.max(sequence);
            for (entry, bytes) in entries {
                if entry.kind == EntryKind::Block {
                    self.offer_block(bytes);
                } else if sequence > applied {
                    self.log_start = self.log_start.max(entry.log_start);
                    self.push((entry, bytes));
                }
            }
        }
        for copy in journal.copies {
            let end = self.entries.last().map_or(self.start(), |it| end_of(&it.0));
            if start_of(&copy.0) == end {
                self.push(copy);
            }
        }
    }

    fn push(&mut self, (entry, bytes): Entry) {
        if !matches!(
            entry.kind,
            EntryKind::Append | EntryKind::Extent | EntryKind::Roll
        ) {
            return;
        }
        // The log was truncated by a checkpoint that is lost.
        let is_replaced = |(earlier, _): &Entry| start_of(earlier) >= start_of(&entry);
        while self.entries.last().is_some_and(is_replaced) {
            self.entries.pop();
        }
        self.entries.push((entry, bytes));
    }
}

impl Journal {
    /// As in recovery, the partition belongs to the shard for which this is highest.
    fn rank(&self) -> Option<(Offset, bool, Offset)> {
        let place = self.place.as_ref()?;
        let goes_on = self.entries_after(place.applied_sequence).next().is_some();
        Some((place.next_offset, goes_on, place.log_start))
    }

    fn entries_after(&self, applied: u64) -> impl Iterator<Item = &EntryHeader> {
        let groups = self.groups.range((Excluded(applied), Unbounded));
        let groups = groups.flat_map(|(_, (_, entries))| entries);
        groups.chain(&self.copies).map(|it| &it.0)
    }

    fn add_groups(&mut self, path: &Path, run: (u64, u64), id: TopicPartition) -> io::Result<()> {
        let mut file = JournalFile::open(path)?;
        while let Some(group) = file.next(|it| (it.generation, it.salt) == run)? {
            let (header, is_intact) = (group.header, group.is_intact);
            let entries = (group.entries().map_while(Result::ok))
                .filter(|(entry, _)| entry.topic_partition == id)
                .filter(|(entry, bytes)| is_intact || is_unharmed(entry, bytes))
                .map(|(entry, bytes)| (entry, bytes.to_vec()));
            // Earlier builds wrote some groups twice.
            if is_intact || !self.groups.contains_key(&header.sequence) {
                let found = (is_intact, entries.collect());
                self.groups.insert(header.sequence, found);
            }
            let written = header.flushed_sequence.max(header.written_sequence);
            self.written = self.written.max(written);
        }
        Ok(())
    }

    fn add_copies(&mut self, bytes: &[u8], run: (u64, u64), id: TopicPartition, applied: u64) {
        let mut ring = ScannedRing::default();
        ring.add(bytes, |it| (it.generation, it.salt) == run);
        let copies = ring.appends();
        let copies = copies.filter(|it| it.entry.topic_partition == id && it.first_group > applied);
        self.copies = copies.map(|it| (it.entry, it.bytes.to_vec())).collect();
        self.written = self.written.max(ring.written_sequence());
    }
}

/// The segment and the position at which an entry begins.
pub(super) fn start_of(entry: &EntryHeader) -> (Offset, u64) {
    (entry.segment_base, entry.position)
}

/// Where the entry after this one begins.
pub(super) fn end_of(entry: &EntryHeader) -> (Offset, u64) {
    match entry.kind {
        EntryKind::Roll => (entry.next_offset, 0),
        _ => (entry.segment_base, entry.position + u64::from(entry.length)),
    }
}

/// Whether an entry of a corrupt group can be used. Its header has a CRC of its own, and confirms
/// the fields that the CRCs of its batches leave out.
fn is_unharmed(entry: &EntryHeader, bytes: &[u8]) -> bool {
    let end = split_batches(bytes).try_fold(entry.base_offset, |next, batch| {
        let batch = batch.ok()?;
        let is_intact = batch.verify_crc().is_ok()
            && batch.base_offset() == next
            && batch.partition_leader_epoch() == Some(entry.leader_epoch);
        is_intact.then(|| batch.next_offset())
    });
    entry.kind != EntryKind::Append || end == Some(entry.next_offset)
}

/// The generation and the salt of the run that was set aside in `dir`.
fn run_of(dir: &Path, files: &[PathBuf]) -> anyhow::Result<Option<(u64, u64)>> {
    let name = dir.to_string_lossy();
    let Some(named) = name
        .rsplit('-')
        .next()
        .and_then(|it| it.parse::<u64>().ok())
    else {
        return Ok(None);
    };
    let start = dir.join(START_CHECKPOINT);
    if files.contains(&start)
        && let Ok(start) = Checkpoint::decode(&read(&start)?)
        && start.generation == named
    {
        return Ok(Some((start.generation, start.salt)));
    }
    // A startup without that checkpoint has named the directory after the next generation.
    let mut newest = None;
    for path in with_extension(files, "journal") {
        let first = GroupHeader::decode(&read(path)?);
        newest = newest.max(first.map(|it| (it.generation, it.salt)));
    }
    Ok(newest.filter(|(generation, _)| *generation >= named.saturating_sub(1)))
}

fn with_extension<'a>(files: &'a [PathBuf], name: &'a str) -> impl Iterator<Item = &'a PathBuf> {
    let has_it = move |path: &&PathBuf| path.extension().is_some_and(|it| it == name);
    files.iter().filter(has_it)
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(path).map_err(unreadable(path))
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> anyhow::Error {
    let path = path.display();
    move |error| anyhow::anyhow!("cannot read {path}: {error}; {UNREADABLE_REMEDY}")
}
