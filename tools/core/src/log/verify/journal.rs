//! Verifies checkpoints, the backups of segments' partial last blocks, and the write-ahead
//! journals.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_collections::{DynSort, InsertAll};
use corelog_log::ShardFile;
use corelog_log::inspect::startup::{
    EntryKind, GroupHeader, Hole, ProgressFile, ScannedBody, ScannedGroup, ScannedRing, find_holes,
};
use corelog_log::inspect::{
    BLOCK, Checkpoint, PartitionPlace, START_CHECKPOINT, SegmentManifest, saved_blocks,
};
use corelog_protocol::{Offset, ShardId};
use corelog_types::TopicPartition;

use super::finding::{Finding, Findings};
use super::progress::Progress;
use crate::log::journal_file::{Group, JournalFile};
use crate::log::partial_block;
use crate::log::small_file::{LARGEST_CHECKPOINT, LARGEST_RING, read_bounded};

/// The state recorded in the journal directory.
#[derive(Debug, Default)]
pub(crate) struct JournalState {
    /// The checkpoint of the last startup, which all other files depend on.
    pub(crate) start: Option<Checkpoint>,
    /// Log positions from `start`, overridden by the shards' checkpoints.
    places: BTreeMap<TopicPartition, PartitionPlace>,
    /// Segment manifests, for partitions whose checkpoint has one.
    manifests: BTreeMap<TopicPartition, SegmentManifest>,
    /// Updates from journal groups that no checkpoint covers.
    updates: BTreeMap<TopicPartition, JournalUpdates>,
    /// The partitions that the shards' checkpoints name. Each has the shards that name its highest
    /// end, with their applied sequences: two, if a crash has interrupted its move between them.
    overlaid: BTreeMap<TopicPartition, BTreeMap<u16, u64>>,
    /// The partitions in any journal group, checkpointed or not.
    touched: BTreeSet<TopicPartition>,
    /// The partitions whose partial block has a copy in a journal or a saved-blocks file.
    saved_blocks: BTreeSet<TopicPartition>,
    /// An fsynced group is corrupt or missing, which could affect any partition.
    is_in_doubt: bool,
    /// A page cache ring has appends that no checkpoint covers.
    has_uncovered_copies: bool,
    shards: BTreeMap<u16, Shard>,
    /// A shard's journal or checkpoint that could not be read, and why.
    pub(crate) unreadable: Option<(PathBuf, String)>,
}

/// A partition's journaled changes since its checkpoint.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JournalUpdates {
    /// The newest log start.
    log_start: Offset,
    /// The log end with the newest append.
    next_offset: Offset,
    is_deleted: bool,
}

/// A partition's state according to checkpoints and journals. Empty by default, as for Kafka's
/// directories.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct DurableState<'a> {
    /// The checkpointed log position.
    pub(crate) place: Option<&'a PartitionPlace>,
    /// The closed segments that this checkpoint lists.
    pub(crate) manifest: Option<&'a SegmentManifest>,
    updates: Option<JournalUpdates>,
    journal_is_in_doubt: bool,
    /// Startup restores its partial block if a power loss tore it.
    pub(crate) has_saved_block: bool,
}

impl DurableState<'_> {
    /// Whether only the journals know the partition, so that replay will rewrite its segments
    /// regardless of their contents.
    pub(crate) fn is_for_the_replay(&self) -> bool {
        self.place.is_none() && (self.updates.is_some() || self.journal_is_in_doubt)
    }

    /// A checkpoint or a journal knows it, so startup does not take it over from its files.
    pub(crate) fn is_brokers(&self) -> bool {
        self.place.is_some() || self.is_for_the_replay()
    }

    /// The journals hold something of it that no checkpoint covers.
    pub(crate) fn is_behind_the_journal(&self) -> bool {
        self.updates.is_some()
    }

    /// Where the log begins.
    pub(crate) fn log_start(&self) -> Option<Offset> {
        let updates = self.updates.map(|updates| updates.log_start);
        self.place.map(|place| place.log_start).max(updates)
    }

    /// Whether a lost journal group may have advanced the log start offset.
    pub(crate) fn may_begin_later(&self) -> bool {
        self.journal_is_in_doubt
    }
}

#[derive(Debug, Default)]
struct Shard {
    has_checkpoint: bool,
    covered: u64,
    flushed: u64,
    groups: Vec<ScannedGroup>,
    files: Vec<PathBuf>,
    /// The progress file says that the ring has copies, and the shard has not stopped cleanly.
    needs_ring: bool,
    has_copies: bool,
    /// The first copy that the ring lacks before its newest.
    missing_copy: Option<u64>,
}

/// Verifies all files of a journal directory.
pub(super) fn check(
    dir: &Path,
    files: &[PathBuf],
    findings: &mut Findings,
    progress: &Progress,
) -> JournalState {
    let mut found = JournalState::default();
    let path = dir.join(START_CHECKPOINT);
    match read_checkpoint(&path) {
        Ok((start, manifests)) => {
            found.manifests = manifests;
            found.places = start.partitions.clone();
            found.start = Some(start);
        }
        Err(problem) => findings.add(Finding::damage(
            &path,
            format!("the checkpoint is {problem}; without it, a broker starts only if it has replicated partitions, and copies those again"),
        )),
    }
    // What a checkpoint covers must be known before the journals are read.
    let mut files: Vec<_> = files.iter().filter(|path| path.is_file()).collect();
    files.dyn_sort_by_key(|path| path.extension().is_none_or(|it| it != "checkpoint"));
    for path in files {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let checked = match ShardFile::of(path) {
            Some((shard, ShardFile::Checkpoint)) => found.overlay(shard.get(), path),
            Some((shard, ShardFile::CACHE_RING)) => found.ring(shard.get(), path, progress),
            Some((shard, ShardFile::Journal(_))) => found
                .journal(shard.get(), path, progress)
                .map_err(|error| format!("it cannot be read: {error}")),
            Some((_, ShardFile::SavedBlocks)) => found.blocks(path),
            None if name == START_CHECKPOINT
                || name == "start.identity"
                || name == "disk.failed" =>
            {
                Ok(())
            }
            None if ShardFile::progress_owner(path).is_some() => found.progress(path),
            None if name.ends_with(".blocks") => found.blocks(path),
            None => {
                let what = match name.ends_with(".tmp") {
                    true => "an operation that was cut short left it, and no broker reads it",
                    false => "no broker puts this file here",
                };
                findings.add(Finding::note(path, what));
                Ok(())
            }
        };
        if let Err(problem) = checked {
            if let Some((_, ShardFile::Journal(_) | ShardFile::Checkpoint)) = ShardFile::of(path) {
                found.unreadable = Some((path.clone(), problem.clone()));
            }
            findings.add(Finding::damage(path, problem));
        }
    }
    for (id, shard) in &mut found.shards {
        if let Some(problem) = shard.ring_problem() {
            let path = dir.join(ShardFile::CACHE_RING.name(ShardId::new(*id)));
            let what = format!(
                "{problem}. A power cut explains that; without a reboot, the next start makes the \
                 shard's partitions suspect"
            );
            findings.add(Finding::note(&path, what));
        }
        found.is_in_doubt |= shard.check(dir, findings);
    }
    // A shard's checkpoint includes a suspect partition only after it was replicated again.
    if let Some(start) = &mut found.start {
        start
            .suspects
            .retain(|it| !found.overlaid.contains_key(&it.topic_partition));
    }
    found
}

/// Reads a journal directory, discarding the findings.
pub(crate) fn read(dir: &Path, files: &[PathBuf]) -> JournalState {
    check(dir, files, &mut Findings::default(), &Progress::new(0))
}

fn read_checkpoint(
    path: &Path,
) -> Result<(Checkpoint, BTreeMap<TopicPartition, SegmentManifest>), String> {
    match read_bounded(path, LARGEST_CHECKPOINT) {
        Ok(bytes) => Ok((
            Checkpoint::decode(&bytes)?,
            SegmentManifest::decode(&bytes)?,
        )),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err("missing".to_owned()),
        Err(error) => Err(format!("unreadable ({error})")),
    }
}

impl JournalState {
    /// Whether startup would find something in the journals that is not in the segments.
    pub(crate) fn has_uncovered_groups(&self) -> bool {
        self.has_uncovered_copies
            || self.shards.values().any(|shard| {
                let mut groups = shard.groups.iter();
                shard.flushed > shard.covered || groups.any(|it| it.header.sequence > shard.covered)
            })
    }

    pub(crate) fn known(&self, id: TopicPartition) -> DurableState<'_> {
        DurableState {
            place: self.places.get(&id),
            manifest: self.manifests.get(&id),
            updates: self.updates.get(&id).copied(),
            journal_is_in_doubt: self.is_in_doubt,
            has_saved_block: self.touched.contains(&id) && self.saved_blocks.contains(&id),
        }
    }

    /// The non-empty partitions, each with a phrase naming the evidence.
    pub(super) fn partitions_with_records(&self) -> Vec<(TopicPartition, String)> {
        let ids: BTreeSet<_> = self.places.keys().chain(self.updates.keys()).insert_all();
        let with_records = ids.into_iter().filter_map(|&id| {
            let known = self.known(id);
            let checkpointed = known.place.map(|it| (it.next_offset, "the checkpoint"));
            let journaled = known.updates.map(|it| (it.next_offset, "the journal"));
            let (end, witness) = checkpointed.max(journaled)?;
            let is_deleted = known.updates.is_some_and(|it| it.is_deleted);
            (!is_deleted && Some(end) > known.log_start()).then(|| {
                (
                    id,
                    format!("{witness} says that its log ends at offset {end}"),
                )
            })
        });
        with_records.collect()
    }

    /// Whether startup looks into the partition's directory for signs of a checkpoint that is lost.
    pub(super) fn may_leave_out(&self, id: TopicPartition) -> bool {
        let Some(start) = &self.start else {
            return false;
        };
        let is_suspect = start.suspects.iter().any(|it| it.topic_partition == id);
        // A run that ended before its first checkpoint is fully described by its journals.
        let may_lag = self.shards.values().any(|it| it.has_checkpoint)
            || self.shards.values().all(|it| it.files.is_empty());
        !is_suspect
            && !self.overlaid.contains_key(&id)
            && !self.touched.contains(&id)
            && (may_lag || !self.places.contains_key(&id))
    }

    fn is_current(&self, generation: u64, salt: u64) -> bool {
        let start = self.start.as_ref();
        start.is_some_and(|start| (start.generation, start.salt) == (generation, salt))
    }

    fn is_of(&self, shard: u16, group: &GroupHeader) -> bool {
        group.shard == shard && self.is_current(group.generation, group.salt)
    }

    fn blocks(&mut self, path: &Path) -> Result<(), String> {
        let bytes = read_bounded(path, LARGEST_CHECKPOINT).map_err(|error| error.to_string())?;
        let (generation, salt, blocks) = saved_blocks(&bytes).ok_or("it is damaged")?;
        if self.is_current(generation, salt) {
            for (id, block) in blocks {
                self.record_saved(id, &block);
            }
        }
        Ok(())
    }

    /// The record is never fsynced, so an invalid one is no damage.
    fn progress(&mut self, path: &Path) -> Result<(), String> {
        let bytes = read_bounded(path, LARGEST_CHECKPOINT).map_err(|error| error.to_string())?;
        if let Some(record) = GroupHeader::decode(&bytes)
            && self.is_current(record.generation, record.salt)
        {
            let known = self.shards.entry(record.shard).or_default();
            known.flushed = known.flushed.max(record.flushed_sequence);
            known.needs_ring =
                ProgressFile::has_copies(&record) && ProgressFile::last_group(&record).is_none();
        }
        Ok(())
    }

    fn record_saved(&mut self, id: TopicPartition, bytes: &[u8]) {
        if self
            .places
            .get(&id)
            .is_some_and(|place| partial_block::is_copy(bytes, place))
        {
            self.saved_blocks.insert(id);
        }
    }

    fn overlay(&mut self, shard: u16, path: &Path) -> Result<(), String> {
        let (overlay, mut manifests) =
            read_checkpoint(path).map_err(|problem| format!("the checkpoint is {problem}"))?;
        if self.is_current(overlay.generation, overlay.salt) {
            let known = self.shards.entry(shard).or_default();
            known.has_checkpoint = true;
            known.covered = overlay.covered_sequence;
            known.flushed = known.flushed.max(overlay.flushed_sequence);
            for (id, place) in overlay.partitions {
                let owners = self.overlaid.entry(id).or_default();
                let other = self.places.get(&id).filter(|_| !owners.is_empty());
                let other = other.map(|it| (it.next_offset, it.log_start));
                match other.map(|(end, _)| end.cmp(&place.next_offset)) {
                    Some(Ordering::Greater) => continue,
                    Some(Ordering::Less) => owners.clear(),
                    _ => {}
                }
                owners.insert(shard, place.applied_sequence);
                if other < Some((place.next_offset, place.log_start)) {
                    self.manifests.remove(&id);
                    self.manifests.extend(manifests.remove_entry(&id));
                    self.places.insert(id, place);
                }
            }
        }
        Ok(())
    }

    /// Applies the appends in a page cache ring. It is never fsynced, so an invalid copy is no damage.
    fn ring(&mut self, shard: u16, path: &Path, progress: &Progress) -> Result<(), String> {
        let bytes = read_bounded(path, LARGEST_RING).map_err(|error| error.to_string())?;
        progress.add(bytes.len() as u64);
        let mut ring = ScannedRing::default();
        ring.add(&bytes, |copy| self.is_of(shard, copy));
        let known = self.shards.entry(shard).or_default();
        (known.has_copies, known.missing_copy) = (!ring.is_empty(), ring.first_missing());
        for copy in ring.appends() {
            let id = copy.entry.topic_partition;
            let is_covered = match self.overlaid.get(&id) {
                Some(owners) => owners.get(&shard).is_none_or(|it| copy.first_group <= *it),
                // A later checkpoint would name the partition unless it was deleted.
                None => copy.written_sequence < known.covered,
            };
            if !is_covered {
                self.touched.insert(id);
                self.has_uncovered_copies = true;
                let update = self.updates.entry(id).or_default();
                update.next_offset = update.next_offset.max(copy.entry.next_offset);
            }
        }
        Ok(())
    }

    /// Collects the groups of this generation.
    fn journal(&mut self, shard: u16, path: &Path, progress: &Progress) -> io::Result<()> {
        let mut file = JournalFile::open(path)?;
        let known = self.shards.entry(shard).or_default();
        known.files.push(path.to_owned());
        let covered = known.covered;
        while let Some(group) = file.next(|it| self.is_of(shard, it))? {
            self.apply(&group, group.header.sequence <= covered);
            let known = self.shards.entry(shard).or_default();
            known.flushed = known.flushed.max(group.header.flushed_sequence);
            known.groups.push(ScannedGroup {
                header: group.header,
                body: match group.is_intact {
                    true => ScannedBody::Intact,
                    false => ScannedBody::Damaged {
                        named: BTreeSet::new(),
                        all_named: false,
                    },
                },
                file: known.files.len() - 1,
                position: group.position,
            });
        }
        progress.add(file.length);
        Ok(())
    }

    /// Applies a group's readable entries.
    fn apply(&mut self, group: &Group, is_covered: bool) {
        for (entry, bytes) in group.entries().map_while(Result::ok) {
            let id = entry.topic_partition;
            self.touched.insert(id);
            if entry.position.is_multiple_of(BLOCK as u64) {
                self.record_saved(id, bytes);
            }
            let applied = match self.overlaid.get(&id) {
                Some(owners) => owners.get(&group.header.shard).copied(),
                None => Some(self.places.get(&id).map_or(0, |it| it.applied_sequence)),
            };
            // Without it, the partition has moved to another shard.
            let Some(applied) = applied.filter(|_| !is_covered) else {
                continue;
            };
            let update = self.updates.entry(id).or_default();
            update.log_start = update.log_start.max(entry.log_start);
            // A partition's checkpoint may be ahead of its shard's after it was truncated or left
            // the shard.
            let is_append = matches!(entry.kind, EntryKind::Append | EntryKind::Extent);
            if is_append && group.header.sequence > applied {
                update.next_offset = update.next_offset.max(entry.next_offset);
            }
            update.is_deleted |= entry.kind == EntryKind::Delete;
        }
    }
}

impl Shard {
    /// The copies that the ring lacks, if any.
    fn ring_problem(&self) -> Option<String> {
        match self.missing_copy {
            Some(copy) => Some(format!("copy {copy} is missing or damaged")),
            None => {
                (self.needs_ring && !self.has_copies).then(|| "all copies are missing".to_owned())
            }
        }
    }

    /// Returns whether any group after the checkpoint, up to the last fsynced one, is missing or
    /// corrupt.
    fn check(&mut self, dir: &Path, findings: &mut Findings) -> bool {
        const REMEDY: &str = "start the broker: it serves every partition that is in no doubt, and \
                            names the others";
        // Among groups with the same sequence number, prefer the intact one.
        let groups = &mut self.groups;
        groups.dyn_sort_by_key(|group| (group.header.sequence, !group.is_intact()));
        groups.dedup_by_key(|group| group.header.sequence);
        let holes = find_holes(groups, self.covered, self.flushed, "", |_| String::new());
        for &Hole { first, last, .. } in &holes {
            // The damaged group, or the one after the missing ones.
            let group = groups.get(groups.partition_point(|it| it.header.sequence < first));
            let group = group.filter(|it| it.header.sequence <= self.flushed);
            let damaged = group.filter(|it| it.header.sequence == first);
            let problem = match damaged {
                Some(_) => format!("group {first} is damaged"),
                None if first == last => format!("group {first} is missing"),
                None => format!("groups {first} to {last} are missing"),
            };
            let what = format!("{problem}, although flushed and not yet in the segments");
            let file = self.files.get(group.map_or(0, |it| it.file));
            let finding = Finding {
                position: damaged.map(|it| it.position),
                ..Finding::damage(file.map_or(dir, PathBuf::as_path), what)
            };
            findings.add(finding.with_remedy(REMEDY));
        }
        !holes.is_empty()
    }
}
