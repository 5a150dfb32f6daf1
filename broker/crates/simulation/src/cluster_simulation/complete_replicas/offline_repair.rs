//! Damages a stopped broker's log, and runs `corelog log repair --accept --apply` on it. The command
//! reads real files, so the simulated disk is copied out and back.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use corelog_log::inspect::{Checkpoint, SegmentManifest, base_offset_of};
use corelog_protocol::record::split_batches;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::sim::SimulatedDisk;
use corelog_runtime::unix_millis;
use corelog_types::TopicPartition;

use super::super::cluster::Cluster;
use super::super::log_verify::copy_disk;
use super::super::model::PartitionId;
use super::super::plan::Node;

const MARK: &str = "lost-offsets";
const QUARANTINE: &str = "quarantine";

/// What shows a broker that its log was repaired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trace {
    Mark,
    /// A released build wrote no mark, but left a directory in the quarantine.
    Quarantine,
    /// The operator has deleted that directory. The checkpoint says that tombstones were dropped.
    Checkpoint,
    /// It does not say so, as for a log that had only one segment.
    Nothing,
}

/// What is lost around an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Damage {
    Batch,
    Segment,
    OldestSegments,
    End,
}

pub(super) struct StoppedLog<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) node: Node,
    pub(super) id: PartitionId,
}

struct StoredBatch {
    segment: Offset,
    /// The position of its last byte.
    last_byte: u64,
    base_offset: Offset,
    next_offset: Offset,
    epoch: LeaderEpoch,
}

impl StoppedLog<'_> {
    /// The offsets that its batches cover.
    pub(super) fn offsets(&self) -> BTreeSet<Offset> {
        let batches = self.batches().into_iter();
        let offsets = batches.flat_map(|it| it.base_offset.get()..it.next_offset.get());
        offsets.map(Offset::new).collect()
    }

    /// Returns false if the log has nothing there to lose in this way. Only [`Damage::End`] takes
    /// the last batch.
    pub(super) fn damage(&self, damage: Damage, offset: Offset) -> bool {
        let (disk, batches) = (self.disk(), self.batches());
        let Some((last, earlier)) = batches.split_last() else {
            return false;
        };
        let Some(hit) = earlier.iter().find(|it| it.next_offset > offset) else {
            return false;
        };
        let file = self
            .directory()
            .join(format!("{:020}.log", hit.segment.get()));
        match damage {
            Damage::Batch => disk.flip_bit(&file, hit.last_byte, 0).unwrap(),
            Damage::End => {
                disk.shorten(&file, hit.last_byte).unwrap();
                self.lose_segments(&|base| base > hit.segment);
            }
            _ if hit.segment == last.segment => return false,
            Damage::Segment if hit.segment == batches[0].segment => return false,
            Damage::Segment => self.lose_segments(&|base| base == hit.segment),
            Damage::OldestSegments => self.lose_segments(&|base| base <= hit.segment),
        }
        true
    }

    pub(super) fn repair(&self, trace: Trace) -> Result<(), String> {
        let (disk, copy) = (self.disk(), copy_disk(self.cluster, self.node));
        let (root, name) = (copy.path(), self.name());
        let quarantine = root.join(QUARANTINE);
        if quarantine.exists() {
            fs::remove_dir_all(&quarantine).unwrap();
        }
        corelog_cli_core::log::accept_loss(root, &name)
            .map_err(|error| format!("the repair of {name} fails: {error:#}"))?;
        disk.sync_file_system();
        disk.lose(&self.directory()).unwrap();
        for directory in [&self.directory(), Path::new("journal")] {
            self.copy_back(&root.join(directory), directory);
        }
        if matches!(trace, Trace::Mark | Trace::Quarantine) {
            // The command takes the name from the real clock.
            let kept = Path::new(QUARANTINE).join(format!("{name}-{}", unix_millis()));
            for entry in fs::read_dir(quarantine).into_iter().flatten() {
                self.copy_back(&entry.unwrap().path(), &kept);
            }
        }
        if trace != Trace::Mark {
            self.leave_as_released(trace);
        }
        Ok(())
    }

    /// Released builds wrote no mark, and took the log's start and epochs from what was left.
    fn leave_as_released(&self, trace: Trace) {
        let (disk, mark) = (self.disk(), self.directory().join(MARK));
        if disk.contents(&mark).is_some() {
            disk.lose(&mark).unwrap();
        }
        let mut epochs = Vec::from_iter(self.batches().iter().map(|it| (it.epoch, it.base_offset)));
        epochs.dedup_by_key(|it| it.0);
        // No release left such a gap without a trace, and startup takes it for corruption.
        let has_gap_between_segments =
            (self.batches().windows(2)).any(|it| it[0].next_offset < it[1].segment);
        let (topic_id, partition) = self.id;
        let id = TopicPartition {
            topic_id,
            partition,
        };
        let files = disk.files().into_iter().map(|it| it.0);
        let files = files.filter(|it| it.parent() == Some(Path::new("journal")));
        for file in files.filter(|it| it.extension().is_some_and(|it| it == "checkpoint")) {
            let bytes = disk.contents(&file).unwrap();
            let place = Checkpoint::decode(&bytes).unwrap().partitions.remove(&id);
            // Only a repair writes this sequence.
            if let Some(mut place) = place.filter(|it| it.applied_sequence == u64::MAX) {
                place.log_start = place.log_start.max(self.segments()[0].0);
                place.epochs.clone_from(&epochs);
                let dropped_end = match trace {
                    Trace::Nothing if !has_gap_between_segments => Offset::ZERO,
                    _ => place.segment_base,
                };
                let bytes =
                    Checkpoint::accept_with_dropped_tombstones(&bytes, id, &place, dropped_end);
                disk.put(&file, &bytes.unwrap()).unwrap();
            } else if trace != Trace::Nothing || has_gap_between_segments {
                disk.put(&file, &SegmentManifest::reset(&bytes, id).unwrap())
                    .unwrap();
            }
        }
    }

    fn copy_back(&self, from: &Path, to: &Path) {
        let entries = fs::read_dir(from).unwrap().map(|it| it.unwrap().path());
        for file in BTreeSet::from_iter(entries.filter(|it| it.is_file())) {
            let (path, bytes) = (to.join(file.file_name().unwrap()), fs::read(&file).unwrap());
            if self.disk().contents(&path).as_ref() != Some(&bytes) {
                self.disk().put(&path, &bytes).unwrap();
            }
        }
    }

    /// Removes the segments with their indexes.
    fn lose_segments(&self, is_lost: &dyn Fn(Offset) -> bool) {
        for file in self.files() {
            if base_of(&file.with_extension("log")).is_some_and(is_lost) {
                self.disk().lose(&file).unwrap();
            }
        }
    }

    fn batches(&self) -> Vec<StoredBatch> {
        let mut batches = Vec::new();
        for (segment, file) in self.segments() {
            let (bytes, mut end) = (self.disk().contents(&file).unwrap(), 0);
            for batch in split_batches(&bytes).map_while(Result::ok) {
                end += batch.size_in_bytes() as u64;
                batches.push(StoredBatch {
                    segment,
                    last_byte: end - 1,
                    base_offset: batch.base_offset(),
                    next_offset: batch.next_offset(),
                    epoch: batch.partition_leader_epoch().unwrap(),
                });
            }
        }
        batches
    }

    fn segments(&self) -> Vec<(Offset, PathBuf)> {
        let segments = self.files().filter_map(|it| Some((base_of(&it)?, it)));
        segments.collect()
    }

    fn files(&self) -> impl Iterator<Item = PathBuf> {
        let (files, directory) = (self.disk().files().into_iter(), self.directory());
        (files.map(|it| it.0)).filter(move |it| it.starts_with(&directory))
    }

    fn name(&self) -> String {
        self.cluster.model().name_of(self.id).to_owned()
    }

    fn directory(&self) -> PathBuf {
        Path::new("data").join(self.name())
    }

    fn disk(&self) -> SimulatedDisk {
        self.cluster.machine(self.node).disk()
    }
}

fn base_of(segment: &Path) -> Option<Offset> {
    base_offset_of(segment.file_name()?.to_str()?)
}
