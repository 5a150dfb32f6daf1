//! Detects partitions that the last run's checkpoints covered but do not list.
//!
//! A shard's checkpoint lists all of its open partitions. One that no checkpoint lists was normally
//! opened later or not at all: it is new or has its state in `start.checkpoint`, and the journal
//! holds the rest. But a checkpoint that wrongly omits a partition looks the same. Trusting it
//! would lose acknowledged records: their journal entries would count as covered, and their segment
//! data as unacknowledged.
//!
//! So an unlisted partition is suspect (not served, because it may have lost records) if it shows a
//! trace that only a checkpoint leaves:
//!
//! - an entry that is older than its shard's checkpoint, or entries of several shards;
//! - for a new partition, a `leader-epoch-checkpoint` together with a segment that is non-empty or
//!   does not start at 0 (Kafka writes that file for empty partitions too);
//! - for an older partition, a segment that the last run trimmed beyond the known end, or no segment
//!   at the log start offset.
//!
//! A crash alone leaves none of these, because appends write whole blocks.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_protocol::Offset;
use corelog_runtime::{BLOCK, Storage};
use corelog_types::TopicPartition;

use super::KnownTopics;
use super::copied_directory::predates_last_run;
use super::last_run::{LastRun, LastShard};
use super::owners::unlisted_owners;
use super::scan::ShardJournal;
use crate::canary::{Canary, is_planted};
use crate::journal::format::EntryKind;
use crate::partition::directory::{EPOCH_CHECKPOINT, PARTITION_METADATA, owner_named_in};
use crate::partition::{LOST_OFFSETS, OffsetRanges};
use crate::paths::DATA_FOLDER;
use crate::segments::base_offset_of;
use crate::{PartitionStart, RecoveryError, ShardFile};

/// The size limit for Kafka's text files in a partition directory.
const LARGEST_TEXT: u64 = 1 << 20;
/// Lines of `leader-epoch-checkpoint` before the first epoch: version and count.
const LINES_BEFORE_EPOCHS: usize = 2;
/// The `applied_sequence` of a state that `corelog log repair --accept` wrote.
const ACCEPTED_SEQUENCE: u64 = u64::MAX;

/// Whether a shard has shut down cleanly although a partition with a directory is in no shard's
/// checkpoint. The journals must then be read, since only they may show that it was omitted.
pub(super) async fn may_omit_any(
    storage: &Storage,
    topics: &KnownTopics,
    last_run: &LastRun,
) -> Result<bool, RecoveryError> {
    if !last_run.shards.iter().any(LastShard::is_all_covered) {
        return Ok(false);
    }
    for (id, dir) in &topics.partitions {
        if last_run.listed_by.contains_key(id) || last_run.suspects.contains_key(id) {
            continue;
        }
        let dir = Path::new(DATA_FOLDER).join(dir);
        let exists = storage.exists(&dir).await;
        if exists.map_err(RecoveryError::io("stat", &dir))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Finds the omitted partitions, each with the reason why it is suspect.
pub(super) async fn find_omitted(
    storage: &Storage,
    topics: &KnownTopics,
    last_run: &LastRun,
    journals: &[ShardJournal],
) -> Result<BTreeMap<TopicPartition, String>, RecoveryError> {
    let mut omitted = BTreeMap::new();
    if is_planted(Canary::OmittedIgnored) {
        return Ok(omitted);
    }
    // If the run ended before its first checkpoint, its journals are complete and replay is enough.
    let has_checkpoints = journals.iter().any(|it| it.shard.has_checkpoint());
    let has_journals = journals.iter().any(|it| !it.shard.journals.is_empty());
    let may_lag = has_checkpoints || !has_journals;
    let copied_ends = copied_ends(last_run, journals);
    let (owners, mut covering) = (unlisted_owners(last_run, journals), BTreeMap::new());
    for journal in journals {
        let earlier = journal.touched_before_checkpoint().into_iter();
        covering.extend(earlier.map(|id| (id, journal.shard.id)));
    }
    for (&id, dir) in &topics.partitions {
        if last_run.listed_by.contains_key(&id) || last_run.suspects.contains_key(&id) {
            continue;
        }
        if owners.get(&id).is_some_and(Option::is_none) {
            let reason = match covering.get(&id) {
                Some(shard) => format!(
                    "{} covers records of it and does not name it",
                    ShardFile::Checkpoint.path(*shard).display()
                ),
                None => "several shards have journaled it, and no checkpoint names it".to_owned(),
            };
            omitted.insert(id, reason);
            continue;
        }
        if journals.iter().any(|it| it.journal.touched.contains(&id)) {
            continue; // the replay finds out whether anything is missing
        }
        let dir = Path::new(DATA_FOLDER).join(dir);
        let trace = match last_run.partitions.get(&id) {
            None => has_epochs(storage, id, &dir).await?,
            Some(start) if may_lag => {
                let checkpointed = [(start.segment_base, start.position)];
                let ends = copied_ends
                    .get(&id)
                    .map_or(&checkpointed[..], Vec::as_slice);
                changed_since_checkpoint(storage, start, ends, &dir).await?
            }
            Some(_) => None,
        };
        if let Some(trace) = trace {
            let reason = format!("no checkpoint names it, and one did once: {trace}");
            omitted.insert(id, reason);
        }
    }
    Ok(omitted)
}

/// How far the rings continue the partitions' segments, by base offset. An interrupted recovery may have
/// replayed them, and left a segment with that length.
fn copied_ends(
    last_run: &LastRun,
    journals: &[ShardJournal],
) -> BTreeMap<TopicPartition, Vec<(Offset, u64)>> {
    let mut ends = BTreeMap::new();
    for copy in journals.iter().flat_map(|it| it.ring.appends()) {
        let (entry, id) = (copy.entry, copy.entry.topic_partition);
        if let Some(start) = last_run.partitions.get(&id) {
            let segments = ends
                .entry(id)
                .or_insert_with(|| vec![(start.segment_base, start.position)]);
            let last = segments.len() - 1;
            match entry.kind {
                _ if (entry.segment_base, entry.position) != segments[last] => {}
                EntryKind::Roll => segments.push((entry.next_offset, 0)),
                _ => segments[last].1 += u64::from(entry.length),
            }
        }
    }
    ends
}

/// The directory is this partition's, and a checkpoint has written its leader epochs there.
async fn has_epochs(
    storage: &Storage,
    id: TopicPartition,
    dir: &Path,
) -> Result<Option<String>, RecoveryError> {
    let path = dir.join(EPOCH_CHECKPOINT);
    let epochs = read_text(storage, &path).await?;
    if epochs.lines().nth(LINES_BEFORE_EPOCHS).is_none() {
        return Ok(None);
    }
    // Epochs prove nothing in another broker's directory that awaits adoption.
    let owner = read_text(storage, &dir.join(PARTITION_METADATA)).await?;
    if owner_named_in(&owner) != id.topic_id.to_string() {
        return Ok(None);
    }
    let entries = storage.list(dir).await;
    let entries = entries.map_err(RecoveryError::io("list", dir))?;
    let is_begun = entries.iter().any(|entry| {
        base_offset_of(&entry.name).is_some_and(|base| base > Offset::ZERO || entry.len > 0)
    });
    Ok(is_begun.then(|| format!("there is {}", path.display())))
}

/// The file's text, empty if there is none.
async fn read_text(storage: &Storage, path: &Path) -> Result<String, RecoveryError> {
    match storage.read_file(path, LARGEST_TEXT).await {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(RecoveryError::io("read", path)(error)),
    }
}

/// Looks for signs that a checkpoint later than `start` trimmed or deleted segments. The segments
/// from that of `start` on are known to reach to `ends`.
async fn changed_since_checkpoint(
    storage: &Storage,
    start: &PartitionStart,
    ends: &[(Offset, u64)],
    dir: &Path,
) -> Result<Option<String>, RecoveryError> {
    let entries = match storage.list(dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        listed => listed.map_err(RecoveryError::io("list", dir))?,
    };
    let mut first = None;
    for entry in entries {
        let Some(base) = base_offset_of(&entry.name) else {
            continue;
        };
        first.get_or_insert(base);
        if base < start.segment_base {
            continue;
        }
        let known = ends.iter().find(|it| it.0 == base).map_or(0, |it| it.1);
        if entry.len > known && !entry.len.is_multiple_of(BLOCK as u64) {
            let path = dir.join(&entry.name);
            // A crash during a truncation leaves such a file until the partition is next opened.
            let is_left_over = predates_last_run(storage, &path).await;
            if is_left_over.map_err(RecoveryError::io("stat", &path))? {
                continue;
            }
            let (path, length) = (path.display(), entry.len);
            return Ok(Some(format!("{path} was trimmed to {length} bytes")));
        }
    }
    let log_start = start.log_start;
    let Some(first) = first.filter(|first| *first > log_start) else {
        return Ok(None);
    };
    // A repair keeps the log start offset when the oldest segments are lost, and lists their offsets.
    let listed = read_text(storage, &dir.join(LOST_OFFSETS)).await?;
    // After an earlier repair without a list it writes none, so that the whole log is searched.
    if listed.is_empty() && start.applied_sequence == ACCEPTED_SEQUENCE {
        return Ok(None);
    }
    let lost = OffsetRanges::decode(listed.as_bytes()).unwrap_or_default();
    let is_gone = lost.first_within(log_start..first) != Some(log_start..first);
    let dir = dir.display();
    Ok(is_gone.then(|| format!("the segment of offset {log_start} was removed from {dir}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_runtime::Simulator;

    use super::*;
    use crate::segments::log_file_name;

    #[test]
    fn only_a_repair_excuses_a_missing_first_segment() {
        for (applied_sequence, list, is_suspect) in [
            (0, None, true),
            (0, Some("0\n1\n0 400\n"), false),
            (ACCEPTED_SEQUENCE, None, false),
            (ACCEPTED_SEQUENCE, Some("0\n1\n0 200\n"), true),
        ] {
            let mut simulator = Simulator::new(1);
            let storage = Storage::simulated(simulator.disk());
            simulator.run(async {
                let (dir, first) = (Path::new("topic-0"), Offset::new(400));
                storage.create_dir_all(dir).await.unwrap();
                let segment = dir.join(log_file_name(first));
                storage.replace_file(&segment, &[0; BLOCK]).await.unwrap();
                if let Some(list) = list {
                    let path = dir.join(LOST_OFFSETS);
                    storage.replace_file(&path, list.as_bytes()).await.unwrap();
                }
                let mut start = PartitionStart::empty();
                (start.applied_sequence, start.segment_base) = (applied_sequence, first);
                let trace = changed_since_checkpoint(&storage, &start, &[], dir).await;
                assert_eq!(trace.unwrap().is_some(), is_suspect, "{list:?}");
            });
        }
    }
}
