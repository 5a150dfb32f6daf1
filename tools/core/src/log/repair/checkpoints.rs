//! The checkpoints of a data directory, as a repair reads and changes them.

use std::path::{Path, PathBuf};

use anyhow::Context;
use corelog_log::Suspect;
use corelog_log::inspect::{
    Checkpoint, JOURNAL_FOLDER, PartitionPlace, ReplicaMarks, START_CHECKPOINT, SegmentManifest,
};
use corelog_protocol::Offset;
use corelog_types::TopicPartition;

use super::UNREADABLE_REMEDY;
use super::quarantine::Quarantine;
use crate::log::small_file::{LARGEST_CHECKPOINT, read_bounded};
use crate::log::verify::journal::{self, DurableState, JournalState};

/// `start.checkpoint` and the shards' of the same generation.
pub(super) struct Checkpoints {
    files: Vec<(PathBuf, Vec<u8>, Checkpoint)>,
    journal: JournalState,
}

impl Checkpoints {
    pub(super) fn load(root: &Path, journal_files: &[PathBuf]) -> anyhow::Result<Checkpoints> {
        let path = root.join(JOURNAL_FOLDER).join(START_CHECKPOINT);
        let start = read(&path)?.2;
        let mut files = Vec::new();
        for path in journal_files {
            if path.extension().is_some_and(|it| it == "checkpoint") {
                let file = read(path)?;
                let generation = |it: &Checkpoint| (it.generation, it.salt);
                if generation(&file.2) == generation(&start) {
                    files.push(file);
                }
            }
        }
        let journal = journal::read(&root.join(JOURNAL_FOLDER), journal_files);
        if let Some((path, problem)) = &journal.unreadable {
            anyhow::bail!("{}: {problem}; {UNREADABLE_REMEDY}", path.display());
        }
        anyhow::ensure!(journal.start.is_some(), "cannot read {}", path.display());
        Ok(Checkpoints { files, journal })
    }

    /// The journals hold groups that no checkpoint covers.
    pub(super) fn are_behind(&self) -> bool {
        self.journal.has_uncovered_groups()
    }

    /// The partition's state according to the checkpoints and journals.
    pub(super) fn known(&self, id: TopicPartition) -> DurableState<'_> {
        self.journal.known(id)
    }

    pub(super) fn suspect(&self, id: TopicPartition) -> Option<&Suspect> {
        let mut suspects = self.journal.start.iter().flat_map(|it| &it.suspects);
        suspects.find(|suspect| suspect.topic_partition == id)
    }

    pub(super) fn suspicion(&self, id: TopicPartition) -> Option<&str> {
        self.suspect(id).map(|suspect| suspect.reason.as_str())
    }

    /// Makes the next startup open the partition at `place`. Keeps copies of the changed files.
    pub(super) fn accept(
        &self,
        id: TopicPartition,
        place: &PartitionPlace,
        is_compacted: bool,
        quarantine: &Quarantine<'_>,
    ) -> anyhow::Result<()> {
        // A follower that ends below this offset discards its log, with what only it still has.
        let marks = self
            .files
            .iter()
            .filter_map(|(_, bytes, _)| ReplicaMarks::decode(bytes).ok()?.remove(&id));
        let mut dropped_end =
            marks.fold(Offset::ZERO, |end, it| end.max(it.dropped_tombstones_end));
        if is_compacted && (self.suspect(id).is_some() || self.known(id).place.is_none()) {
            // Its last checkpoint may be lost.
            dropped_end = place.segment_base;
        }
        let dropped_end = dropped_end.min(place.segment_base);
        self.rewrite(id, quarantine, |bytes| {
            Checkpoint::accept_with_dropped_tombstones(bytes, id, place, dropped_end)
        })
    }

    /// Makes the next startup accept the partition's closed segments as they are.
    pub(super) fn reset_manifest(
        &self,
        id: TopicPartition,
        quarantine: &Quarantine<'_>,
    ) -> anyhow::Result<()> {
        self.rewrite(id, quarantine, |bytes| SegmentManifest::forget(bytes, id))
    }

    fn rewrite(
        &self,
        id: TopicPartition,
        quarantine: &Quarantine<'_>,
        change: impl Fn(&[u8]) -> Result<Vec<u8>, String>,
    ) -> anyhow::Result<()> {
        for (path, ..) in &self.files {
            // Reread the file: repairing another partition may have changed it.
            let (_, bytes, checkpoint) = read(path)?;
            let is_start = path.file_name().is_some_and(|it| it == START_CHECKPOINT);
            if !is_start && !checkpoint.partitions.contains_key(&id) {
                continue;
            }
            let changed = change(&bytes)
                .map_err(|problem| anyhow::anyhow!("{} is {problem}", path.display()))?;
            quarantine.keep_once(path, "")?;
            quarantine.disk.replace(path, &changed)?;
        }
        Ok(())
    }
}

fn read(path: &Path) -> anyhow::Result<(PathBuf, Vec<u8>, Checkpoint)> {
    let bytes = read_bounded(path, LARGEST_CHECKPOINT)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let checkpoint = Checkpoint::decode(&bytes).map_err(|problem| {
        anyhow::anyhow!(
            "the checkpoint {} is {problem}; restore it from a backup of the data directory. \
             Copy the directory first: a backup's checkpoint discards all newer records, which \
             `corelog log dump --records COPY` then still shows",
            path.display()
        )
    })?;
    Ok((path.to_owned(), bytes, checkpoint))
}
