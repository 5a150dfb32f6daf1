//! Repairs one partition directory.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anyhow::Context;
use corelog_datadir::folder_check::check_metadata;
use corelog_log::inspect::startup::{
    EPOCH_CHECKPOINT, FIRST_DIRTY, QUARANTINE_DIR, encode_epochs, log_file_name,
};
use corelog_log::inspect::{ABORTED_EXTENSION, Aborted, Checkpointed, PartitionPlace, Summary};
use corelog_log::{OffsetRanges, PARTITION_METADATA};
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TransactionOutcome};
use corelog_types::TopicPartition;

use super::checkpoints::Checkpoints;
use super::decisions::{self, Decision};
use super::journal_replay::replay;
use super::lost_offsets;
use super::lost_segments::first_loss;
use super::producers::remembered;
use super::quarantine::Quarantine;
use super::segment_plan::{RepairScope, SegmentRepair, plan_segment, problems};
use super::set_aside::SetAside;
use super::transactions::{EndMarkers, TransactionScanner, TxnIndex};
use super::{Step, UNREADABLE_REMEDY, Unrepaired, segments_of};
use crate::log::headers::{self, Headers};
use crate::log::manifest::{FOREIGN, foreign_segments};
use crate::log::place::{PartitionDirectory, SegmentFile};
use crate::log::small_file::{
    LARGEST_TEXT, epochs_contradicted, leader_epochs, read_bounded, topic_id,
};
use crate::log::survey::{LogScan, SegmentScan, survey};
use crate::log::swap::{SettledLog, Swap, SwapOutcome};
use crate::log::{partial_block, txn_index};

pub(super) struct Repair<'a> {
    pub(super) root: &'a Path,
    pub(super) folder: &'a PartitionDirectory,
    pub(super) quarantine: &'a Quarantine<'a>,
    /// `None` outside a Corelog data directory.
    pub(super) checkpoints: Option<&'a Checkpoints>,
    /// The partitions of `__transaction_state` in the same data directory, with `accept`.
    pub(super) transaction_state: &'a [PartitionDirectory],
    pub(super) accept: bool,
    pub(super) apply: bool,
    pub(super) steps: &'a mut Vec<Step>,
    pub(super) left: &'a mut Vec<Unrepaired>,
}

/// A log as it is when its segments are repaired.
#[derive(Default)]
struct RepairedLog {
    /// Base offset and length of its last segment.
    last: Option<(Offset, u64)>,
    transactions: Checkpointed,
    /// The log end before a repair's markers, and the first offset of each producer's transaction
    /// that is open there. `None` for a log without transactions.
    open: Option<(Offset, BTreeMap<ProducerId, Offset>)>,
    /// Markers for open transactions that may have lost theirs, written if the loss is accepted.
    endings: EndMarkers,
    /// A description of those transactions' outcomes.
    told: String,
    /// Which closed segments are missing or shortened.
    loss: Option<String>,
    /// The log start offset according to the checkpoints and journals.
    deleted_below: Offset,
    /// The offsets from there on that the log lacks.
    lost: OffsetRanges,
}

/// A backup's whole directory would replace the records that were written since.
const RESTORE: &str = "restore it from a backup (only the lost or damaged segments, and keep the \
                       files that they replace, which may have newer records)";

impl Repair<'_> {
    pub(super) fn run(&mut self) -> anyhow::Result<()> {
        let id = match owner_of(self.folder) {
            Ok(id) => id.or_else(|| assigned_to(self.root, &self.folder.name())),
            Err(error) => {
                self.leave_unreadable(&self.folder.path.join(PARTITION_METADATA), &error);
                return Ok(());
            }
        };
        let journals = id.and_then(|id| Some((id, self.checkpoints?.suspect(id)?.journals()?)));
        let Some((id, dir)) = journals else {
            return self.repair_files(id, Offset::ZERO);
        };
        let replayed = SetAside::read(&self.root.join(dir), id).and_then(|journals| {
            let steps = replay(&journals, &self.folder.path, self.quarantine, self.apply)?;
            Ok((steps, journals.log_start))
        });
        let (steps, log_start) = match replayed {
            Ok(replayed) => replayed,
            Err(error) => {
                self.leave(&self.folder.path, format!("{error:#}"));
                return Ok(());
            }
        };
        self.steps.extend(steps);
        let folder = PartitionDirectory::read(&self.folder.path)?;
        let mut repair = Repair {
            folder: &folder,
            steps: &mut *self.steps,
            left: &mut *self.left,
            ..*self
        };
        repair.repair_files(Some(id), log_start)
    }

    fn repair_files(
        &mut self,
        id: Option<TopicPartition>,
        deleted_below: Offset,
    ) -> anyhow::Result<()> {
        let checkpoints = self.checkpoints;
        let known = id.and_then(|id| Some(checkpoints?.known(id)));
        let known = known.unwrap_or_default();
        let place = known.place;
        let suspicion = id.and_then(|id| checkpoints?.suspicion(id));
        if let Some(reason) = suspicion
            && !self.accept
        {
            let why = format!(
                "it is suspect ({reason}): {RESTORE}, or serve what its {} hold: {}",
                segments_of(self.folder),
                self.accept_command()
            );
            self.leave(&self.folder.path, why);
            return Ok(());
        }
        if self.accept
            && suspicion.is_none()
            && (place.is_some() || known.is_for_the_replay())
            && checkpoints.is_some_and(Checkpoints::are_behind)
        {
            let why = "the journals hold more than the segments: start the broker and stop it, so \
                       that they are replayed, and look again"
                .to_owned();
            self.leave(&self.folder.path, why);
            return Ok(());
        }
        let is_empty = self.folder.segments.is_empty() && self.folder.swaps.is_empty();
        let had_records = place.is_some_and(|it| Some(it.next_offset) > known.log_start());
        if is_empty && suspicion.is_none() && !had_records {
            return Ok(());
        }
        let log = SettledLog::of(self.folder, place.map(|place| place.segment_base));
        let log = match log {
            Ok(log) => log,
            Err(error) => {
                let why = format!("what compaction left in it cannot be read: {error}");
                self.leave(&self.folder.path, why);
                return Ok(());
            }
        };
        // A repair resets the manifest, after which foreign segments would be undetectable.
        if let Some(listed) = known.manifest {
            let foreign = foreign_segments(listed, &log.segments);
            for segment in &foreign {
                self.leave(&segment.path, FOREIGN.to_owned());
            }
            if !foreign.is_empty() {
                return Ok(());
            }
        }
        let mut standing = survey(log.segments.iter());
        let mut scans = log.segments.iter().zip(&standing.segments);
        let unreadable = scans.find_map(|(segment, it)| Some((segment, it.unreadable.as_ref()?)));
        if let Some((segment, error)) = unreadable.filter(|_| self.accept) {
            self.leave_unreadable(&segment.path, error);
            return Ok(());
        }
        let loss = first_loss(self.folder, known, &log.segments, &standing.segments);
        if let Some(loss) = loss.as_ref().filter(|_| !self.accept) {
            let why = format!(
                "{loss}; {RESTORE}, or serve what is left: {}",
                self.accept_command()
            );
            self.leave(&self.folder.path, why);
            return Ok(());
        }
        let has_list = |segment| txn_index::path_of(segment).exists();
        let has_transactions = standing.has_transactions || log.segments.iter().any(has_list);
        if self.accept && has_transactions && self.decisions_are_in_the_journal() {
            let why = "the journals hold decisions about transactions that the segments lack: start the \
                       broker and stop it, so that they are replayed, and look again";
            self.leave(&self.folder.path, why.to_owned());
            return Ok(());
        }
        let checkpointed = place.filter(|_| self.accept);
        let checkpointed = checkpointed
            .and_then(|it| decisions::Checkpointed::read(self.folder, it, suspicion.is_some()));
        for swap in &log.swaps {
            self.swap(swap)?;
        }
        let accept = self.accept;
        let freedom = |base: Offset| match place {
            _ if accept => RepairScope::Full,
            Some(place) if base >= place.segment_base => RepairScope::IndexesOnly,
            Some(_) => RepairScope::Closed,
            None if known.is_for_the_replay() => RepairScope::IndexesOnly,
            None => RepairScope::Full,
        };
        let mut closed = log.segments.iter().zip(&standing.segments);
        let changes_closed = closed.any(|(segment, found)| {
            place.is_some_and(|it| segment.base_offset < it.segment_base)
                && found.unreadable.is_none()
                && !found.is_whole(segment.bytes)
        });
        let deleted_below = deleted_below.max(known.log_start().unwrap_or_default());
        let repaired_end = match place {
            Some(place) if !accept => place.segment_base,
            _ => standing.next_offset,
        };
        let lost = lost_offsets::find(deleted_below..repaired_end, &log.segments, &standing);
        let mut scans = log.segments.iter().zip(&standing.segments);
        let is_damaged = scans.any(|(segment, found)| !found.is_whole(segment.bytes));
        let gives_up =
            changes_closed || accept && (is_damaged || loss.is_some() || suspicion.is_some());
        if gives_up && self.apply && !lost.is_empty() {
            self.quarantine.list_lost(lost.iter())?;
        }
        if let (Some(id), Some(checkpoints), true) = (id, checkpoints, changes_closed && self.apply)
        {
            // Do this first, so that startup after an interrupted repair does not mistake a
            // repaired segment for a corrupt one.
            checkpoints.reset_manifest(id, self.quarantine)?;
        }
        let mut follower = (has_transactions && (accept || !known.is_for_the_replay()))
            .then(|| TransactionScanner::new(place, !accept, lost.clone()));
        let mut repaired =
            self.segments(&log.segments, &mut standing, freedom, follower.as_mut())?;
        // The gaps of an earlier repair are no news.
        if (is_damaged || loss.is_some())
            && let Some(what) = follower.as_ref().and_then(|it| it.describe_unended())
        {
            self.step(&self.folder.path, what);
        }
        if let Some(follower) = follower.as_mut().filter(|_| accept) {
            let end = standing.next_offset;
            (repaired.endings, repaired.told) =
                self.end_open(follower, checkpointed.as_ref(), end)?;
        }
        repaired.loss = loss;
        repaired.deleted_below = deleted_below;
        repaired.lost = lost;
        // Do not derive leader epochs from corrupt headers.
        let are_believed = are_headers_believed(&standing);
        let are_ours_to_write = place.is_none() && !known.is_for_the_replay() && are_believed;
        if self.accept || are_ours_to_write {
            self.epochs((&standing.epochs, standing.next_offset))?;
        }
        if self.accept
            && let (Some(id), Some(checkpoints)) = (id, checkpoints)
        {
            let kept = log.segments.iter();
            let kept = kept.map(|segment| (segment.base_offset, segment.path.as_path()));
            let kept: Vec<_> = kept.filter(|(_, path)| path.exists()).collect();
            let standing = (&standing, &kept[..]);
            self.accept((id, place), checkpoints, standing, repaired)?;
        }
        Ok(())
    }

    fn decisions_are_in_the_journal(&self) -> bool {
        // The repaired partition's journal entries are discarded.
        let others = self
            .transaction_state
            .iter()
            .filter(|it| it.name() != self.folder.name());
        others
            .map(owner_of)
            .any(|owner| match (owner, self.checkpoints) {
                (Ok(Some(id)), Some(checkpoints)) => checkpoints.known(id).is_behind_the_journal(),
                (Err(_), Some(checkpoints)) => checkpoints.are_behind(),
                _ => false,
            })
    }

    /// Builds markers with the recorded outcomes for the transactions open at `end`, and a
    /// description of them.
    fn end_open(
        &self,
        follower: &mut TransactionScanner<'_>,
        checkpointed: Option<&decisions::Checkpointed>,
        end: Offset,
    ) -> anyhow::Result<(EndMarkers, String)> {
        use TransactionOutcome::{Abort, Commit};
        let open = follower.open_transactions();
        let recorded = decisions::recorded(self.transaction_state, &self.folder.name(), &open);
        let recorded = recorded.context("cannot read __transaction_state")?;
        let (mut outcomes, mut reported) = (Vec::new(), String::new());
        for (open, recorded) in open.iter().zip(recorded) {
            let decision = checkpointed.map(|it| it.decision(open, end));
            let decision = decision.filter(|it| *it != Decision::Unknown);
            let (outcome, verb, why) = match decision.unwrap_or(recorded) {
                Decision::Made(Commit) => (Some(Commit), "commit", ", as it was decided"),
                Decision::Made(Abort) => (Some(Abort), "abort", ", as it was decided"),
                Decision::Pending => (None, "leave", " open for its coordinator to end"),
                Decision::Unknown => (
                    Some(Abort),
                    "abort",
                    ", whose decision is not in this data folder (it is on another broker, or was compacted away): \
                     if it was committed, its other partitions show it and this one does not, unless \
                     another replica still has its marker",
                ),
            };
            let (id, first) = (open.producer_id, open.first_offset);
            reported.push_str(&format!(
                "; {verb} the transaction of producer {id} from offset {first}{why}"
            ));
            outcomes.extend(outcome.map(|outcome| (id, outcome)));
        }
        Ok((follower.end_open(end, &outcomes), reported))
    }

    /// Repairs the segments and their transaction indexes. A log without transactions needs no
    /// `follower`.
    fn segments(
        &mut self,
        segments: &[SegmentFile],
        standing: &mut LogScan,
        freedom: impl Fn(Offset) -> RepairScope,
        mut follower: Option<&mut TransactionScanner<'_>>,
    ) -> anyhow::Result<RepairedLog> {
        let mut repaired = RepairedLog::default();
        for (n, (segment, found)) in segments.iter().zip(&mut standing.segments).enumerate() {
            let (base, end) = (segment.base_offset, segments.get(n + 1));
            let end = end.map(|next| next.base_offset);
            let list = follower.as_mut().map(|it| it.segment(segment, found, end));
            let list = list.transpose();
            let list = list.with_context(|| format!("cannot read {}", segment.path.display()))?;
            let Some(length) = self.segment(segment, found, freedom(base))? else {
                continue;
            };
            repaired.last = Some((base, length));
            let is_whole = found.is_whole(segment.bytes);
            let is_left = found.unreadable.is_some()
                || (freedom(base) == RepairScope::IndexesOnly && !is_whole)
                // The next startup removes the list of the segment that it replaces.
                || (segment.is_swap() && is_whole);
            if let Some(list) = list.filter(|_| !is_left) {
                self.list(segment, &list)?;
                if list.summary.entries > 0 {
                    repaired.transactions.lists.insert(base, list.summary);
                }
            }
        }
        if let Some(follower) = follower {
            repaired.transactions.end = standing.next_offset;
            repaired.open = Some(follower.open_before_markers(standing.next_offset));
        }
        Ok(repaired)
    }

    /// Repairs the transaction index of an intact or already repaired segment.
    fn list(&mut self, segment: &SegmentFile, list: &TxnIndex) -> anyhow::Result<()> {
        let path = txn_index::path_of(segment);
        if let Some(problem) = &list.problem
            && self.step(&path, format!("write it anew from the batches: {problem}"))
        {
            let bytes: Vec<u8> = list.entries.iter().flat_map(Aborted::encode).collect();
            self.quarantine.replace_list(&path, &bytes)?;
        }
        Ok(())
    }

    /// Handles a swap file left by compaction.
    fn swap(&mut self, swap: &Swap) -> anyhow::Result<()> {
        let SwapOutcome::IsNotNeeded { problem } = &swap.fate else {
            return Ok(());
        };
        let what = format!(
            "move it to {}: {problem}, and the segments it was to replace are all there",
            self.quarantine.path().display()
        );
        if self.step(&swap.file.path, what) {
            self.quarantine.take_out(&swap.file)?;
        }
        Ok(())
    }

    fn leave(&mut self, file: &Path, why: String) {
        self.left.push(Unrepaired {
            file: file.to_owned(),
            why,
        });
    }

    fn leave_unreadable(&mut self, file: &Path, error: &io::Error) {
        self.leave(
            file,
            format!("it cannot be read: {error}; {UNREADABLE_REMEDY}"),
        );
    }

    fn step(&mut self, file: &Path, what: String) -> bool {
        self.steps.push(Step {
            file: file.to_owned(),
            what,
        });
        self.apply
    }

    fn accept_command(&self) -> String {
        format!(
            "corelog log repair {} --partition {} --accept --apply",
            self.root.display(),
            self.folder.name()
        )
    }

    /// Repairs one segment and returns its length afterwards; `None` when it is gone.
    fn segment(
        &mut self,
        segment: &SegmentFile,
        found: &SegmentScan,
        freedom: RepairScope,
    ) -> anyhow::Result<Option<u64>> {
        if let Some(error) = &found.unreadable {
            self.leave_unreadable(&segment.path, error);
            return Ok(Some(segment.bytes));
        }
        if found.is_whole(segment.bytes) {
            if found.index_is_wrong {
                let what = "write its indexes anew".to_owned();
                if self.step(&segment.path, what) {
                    self.quarantine.reindex(segment)?;
                }
            }
            self.headers(segment, &found.headers)?;
            return Ok(Some(segment.bytes));
        }
        if freedom == RepairScope::IndexesOnly {
            let why = format!(
                "{}: what a broker acknowledged there, its checkpoint and its journal know. \
                 Start it: it mends what it can, and names the partition if it cannot",
                problems(found)
            );
            self.leave(&segment.path, why);
            return Ok(Some(segment.bytes));
        }
        let (what, repair) = plan_segment(segment, found, freedom, self.quarantine.path());
        if self.step(&segment.path, what) {
            match repair {
                SegmentRepair::TakeOut => self.quarantine.take_out(segment)?,
                SegmentRepair::CutAt(position) => self.quarantine.cut(segment, position)?,
                SegmentRepair::KeepParts => self.quarantine.keep_parts(segment, found)?,
            }
        }
        let is_gone = found.is_lost() && freedom == RepairScope::Closed;
        Ok((!is_gone).then(|| found.repaired_bytes()))
    }

    /// Handles the header checksums of an otherwise intact segment.
    fn headers(&mut self, segment: &SegmentFile, headers: &Headers) -> anyhow::Result<()> {
        let checksums = headers::path_of(&segment.path);
        match headers {
            Headers::AsWritten => {}
            Headers::Unreadable(problem) => {
                let what = format!(
                    "move it to {}: it is {problem}",
                    self.quarantine.path().display()
                );
                if self.step(&checksums, what) {
                    self.quarantine.take(&checksums)?;
                }
            }
            Headers::Changed { from, to } => {
                let why = format!(
                    "the base offset, the leader epoch or the length of a batch between bytes \
                     {from} and {to} is not what was written, and nothing tells which. A \
                     running broker repairs it from another replica. If the partition has none, \
                     {RESTORE}, or take what it says by moving {} elsewhere and running: {}",
                    checksums.display(),
                    self.accept_command()
                );
                self.leave(&segment.path, why);
            }
        }
        Ok(())
    }

    /// Repairs a `leader-epoch-checkpoint` that contradicts the batches.
    fn epochs(
        &mut self,
        (found, next_offset): (&[(LeaderEpoch, Offset)], Offset),
    ) -> anyhow::Result<()> {
        let path = self.folder.path.join(EPOCH_CHECKPOINT);
        let Ok(bytes) = read_bounded(&path, LARGEST_TEXT) else {
            return Ok(());
        };
        let known = leader_epochs(&bytes);
        let agrees = known.is_ok_and(|known| epochs_agree(&known, found, next_offset));
        if !agrees && self.step(&path, "write it anew from the batches".to_owned()) {
            self.quarantine.keep(&path)?;
            self.quarantine
                .disk
                .replace(&path, encode_epochs(found).as_bytes())?;
        }
        Ok(())
    }

    /// Makes the next startup serve the segments' current contents.
    fn accept(
        &mut self,
        (id, known): (TopicPartition, Option<&PartitionPlace>),
        checkpoints: &Checkpoints,
        (standing, kept): (&LogScan, &[(Offset, &Path)]),
        mut repaired: RepairedLog,
    ) -> anyhow::Result<()> {
        let (segment_base, position) = repaired.last.unwrap_or((Offset::ZERO, 0));
        let path_of = |base: Offset| self.folder.path.join(log_file_name(base));
        if checkpoints.suspicion(id).is_none() && repaired.loss.is_none() {
            // Nothing to do if no checkpoint has the partition (the broker adopts its files), or if
            // the checkpoint already matches.
            let Some(known) = known else { return Ok(()) };
            // The broker serves no batch that contradicts these epochs, and only another replica
            // could repair it.
            let takes_epochs = !epochs_agree(&known.epochs, &standing.epochs, standing.next_offset)
                && are_headers_believed(standing)
                && is_only_replica(self.root, id);
            // A log that was truncated into an offset gap ends after its last batch.
            if (segment_base, position) == (known.segment_base, known.position)
                && !takes_epochs
                && standing.next_offset <= known.next_offset
                && (partial_block::range(position).is_empty()
                    || partial_block::crc(&path_of(segment_base), position)
                        .is_ok_and(|crc| crc == known.block_crc))
            {
                return Ok(());
            }
        }
        let first = self.folder.segments.first();
        let first = first.map_or(Offset::ZERO, |segment| segment.base_offset);
        let log_start = first.max(repaired.deleted_below).min(standing.next_offset);
        let loss = repaired.loss.as_ref().map(|it| format!(", although {it}"));
        let what = format!(
            "serve it with what its segments hold, offsets {log_start} up to, but not including, \
             {}{}{}",
            standing.next_offset,
            loss.unwrap_or_default(),
            repaired.told
        );
        if !self.step(&self.folder.path, what) {
            return Ok(());
        }
        // Followers would take a later start for a deletion, so lost segments stay a gap.
        let log_start = match is_only_replica(self.root, id) {
            true => log_start,
            false => log_start.min(repaired.deleted_below),
        };
        let (end, of_markers) = (standing.next_offset, path_of(standing.next_offset));
        let (mut kept, mut stands) = (kept.to_vec(), (segment_base, position, end));
        let endings = &repaired.endings;
        if endings.count > 0 {
            // The other replicas may have other batches at the offsets of these markers.
            let next_offset = Offset::new(end.get() + endings.count);
            self.quarantine.list_lost(Some(end..next_offset))?;
            self.write_markers(&of_markers, end, endings)?;
            kept.retain(|(base, _)| *base < end);
            kept.push((end, &of_markers));
            stands = (end, endings.markers.len() as u64, next_offset);
            repaired.transactions.end = next_offset;
            if !endings.entries.is_empty() {
                repaired
                    .transactions
                    .lists
                    .insert(end, Summary::of(&endings.entries));
            }
        }
        let (segment_base, position, next_offset) = stands;
        let (records_end, open) = repaired.open.unwrap_or((end, BTreeMap::new()));
        let producers = remembered(&kept, known, records_end, &open)?;
        let active = path_of(segment_base);
        let block_crc = partial_block::crc(&active, position);
        let known_epochs = known.map_or(&[][..], |it| &it.epochs);
        let place = PartitionPlace {
            // No journal entry may be replayed into this log.
            applied_sequence: u64::MAX,
            segment_base,
            position,
            next_offset,
            log_start,
            block_crc: block_crc.with_context(|| format!("cannot read {}", active.display()))?,
            epochs: lost_offsets::epochs(&standing.epochs, known_epochs, &repaired.lost),
            producers: producers.with_transactions(repaired.transactions),
        };
        let is_compacted = self.folder.path.join(FIRST_DIRTY).exists();
        checkpoints.accept(id, &place, is_compacted, self.quarantine)
    }

    /// Writes the markers atomically as a new segment, which a rerun after an interruption reads
    /// like any other.
    fn write_markers(&self, path: &Path, base: Offset, endings: &EndMarkers) -> anyhow::Result<()> {
        self.quarantine.disk.replace(path, &endings.markers)?;
        // The segment had no batch, and this repair may have quarantined its indexes already.
        self.quarantine.write_indexes(path, base)?;
        let list: Vec<u8> = endings.entries.iter().flat_map(Aborted::encode).collect();
        (self.quarantine).replace_list(&path.with_extension(ABORTED_EXTENSION), &list)
    }
}

/// `None` if the directory's `partition.metadata` is missing or corrupt.
pub(crate) fn owner_of(dir: &PartitionDirectory) -> io::Result<Option<TopicPartition>> {
    use io::ErrorKind::{InvalidData, NotFound};
    let text = match read_bounded(&dir.path.join(PARTITION_METADATA), LARGEST_TEXT) {
        Err(error) if matches!(error.kind(), NotFound | InvalidData) => return Ok(None),
        text => text?,
    };
    let name = dir.name();
    Ok(name.rsplit_once('-').and_then(|(_, rest)| {
        // In quarantine, a time and a cause follow the index.
        let index = match dir.path.parent()?.ends_with(QUARANTINE_DIR) {
            true => rest.split('.').next()?,
            false => rest,
        };
        Some(TopicPartition {
            topic_id: topic_id(&text)?,
            partition: PartitionIndex::try_from(index.parse::<i32>().ok()?).ok()?,
        })
    }))
}

/// The partition for which a broker opens the directory `name`, if that names no topic.
fn assigned_to(root: &Path, name: &str) -> Option<TopicPartition> {
    let mut here = check_metadata(root).ok()??.here.into_iter();
    here.find_map(|(id, folder)| (folder == name).then_some(id))
}

fn is_only_replica(root: &Path, id: TopicPartition) -> bool {
    matches!(check_metadata(root), Ok(Some(assignment)) if !assignment.replicated.contains(&id))
}

fn are_headers_believed(log: &LogScan) -> bool {
    let mut scans = log.segments.iter();
    scans.all(|it| !matches!(it.headers, Headers::Changed { .. }) || it.is_repaired())
}

/// Whether `known` fits the epochs `found` in batches that end at `next_offset`.
fn epochs_agree(
    known: &[(LeaderEpoch, Offset)],
    found: &[(LeaderEpoch, Offset)],
    next_offset: Offset,
) -> bool {
    let ends = found.iter().skip(1).map(|(_, first)| *first);
    let batches = found.iter().zip(ends.chain([next_offset]));
    let batches = Vec::from_iter(batches.map(|(&(epoch, first), next)| (epoch, first, next)));
    epochs_contradicted(known, &batches).is_none()
}
