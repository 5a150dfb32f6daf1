//! Recovery at startup: loads the checkpoints and replays the previous run's journals.
//!
//! All journals are replayed before any shard opens a log, so the shard count may change between
//! runs. The first shard decides, and all shards [read and apply](replayers) the journals. Entries are
//! applied in write order. Each partition is rewritten from its checkpointed position, because
//! unsynced segment data cannot be trusted. Finally, one checkpoint of all partitions starts a new
//! generation, which invalidates the old journals.
//!
//! A partition that may have lost acknowledged records becomes *suspect*: its files are no longer
//! modified, and the relevant journals are preserved. All other partitions are served.

pub(crate) mod adoption;
mod checkpoint_digest;
mod copied_directory;
mod deleted;
mod departed;
pub(crate) mod journal_holes;
mod last_run;
mod log_start_checkpoint;
mod lost_checkpoints;
mod omitted;
mod owners;
mod partition_replay;
mod plan;
mod replay;
mod replayers;
mod ring;
mod rules;
mod scan;
mod segment_rewrite;
mod unreadable;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_protocol::TopicId;
use corelog_runtime::{Progress, Storage};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::checkpoint::format::{Checkpoint, start_checkpoint_path};
use super::{Generation, PartitionStart, RecoveryError};
use crate::canary::{Canary, is_planted};
use crate::journal::partial_blocks;
use crate::partition::Redundancy;
use crate::paths::{DATA_FOLDER, JOURNAL_FOLDER};
use crate::resources::failure_marker;
pub use checkpoint_digest::CheckpointDigest;
use copied_directory::record_identity;
pub use copied_directory::{
    is_journal_copied, predates_last_run_blocking, sync_data_directory,
    sync_data_directory_blocking,
};
use deleted::complete_deleted;
pub use departed::AbsenceReason;
use departed::finish_departures;
pub(crate) use departed::quarantine;
use last_run::{LastRun, LastShard, discard_journals, journal_quarantine_dir};
pub(crate) use log_start_checkpoint::write_log_start;
pub use log_start_checkpoint::{
    LOG_START_CHECKPOINT, LogStarts, encode_log_start, read_log_starts,
};
use lost_checkpoints::{record_generation, without_checkpoint};
use omitted::find_omitted;
use plan::{Outcome, ReplayPlan};
pub use replayers::{Replayer, Replayers};
pub use rules::RecoveryRules;
use scan::{ShardJournal, scan};
use unreadable::{retry_unreadable, with_journals_in};

/// What the metadata knows about partitions.
#[derive(Debug, Clone, Default)]
pub struct KnownTopics {
    /// Every partition this broker holds, with the name of its directory (`<topic>-<n>`).
    pub partitions: BTreeMap<TopicPartition, String>,
    /// Ids of topics known to be deleted: their partitions are not recovered.
    pub deleted: BTreeSet<TopicId>,
}

/// A partition that may have lost acknowledged records. It must not become leader, and nothing of
/// it was truncated. It stays suspect across restarts until its log is deleted or replaced, or, if
/// it was only unreadable, until a startup can read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspect {
    /// The partition.
    pub topic_partition: TopicPartition,
    /// A description of the problem.
    pub reason: String,
}

/// The result of recovery.
#[derive(Debug, Clone)]
pub struct Recovered {
    /// The generation of the run that begins.
    pub generation: Generation,
    /// The recovered state of each partition. One that is absent is new.
    pub partitions: BTreeMap<TopicPartition, PartitionStart>,
    /// Partitions that must not be opened, including those from earlier startups.
    pub suspects: Vec<Suspect>,
    /// A one-line summary for logging.
    pub report: String,
}

impl Recovered {
    /// Whether the partition was recovered or is suspect.
    #[doc(hidden)]
    pub fn knows(&self, id: TopicPartition) -> bool {
        let is_suspect = |suspect: &Suspect| suspect.topic_partition == id;
        self.partitions.contains_key(&id) || self.suspects.iter().any(is_suspect)
    }
}

/// Replays every journal into the segments and begins a new generation.
pub async fn recover(storage: &Storage, topics: &KnownTopics) -> Result<Recovered, RecoveryError> {
    recover_telling(storage, topics, &Progress::default()).await
}

/// Like [`recover`], and reports progress.
pub async fn recover_telling(
    storage: &Storage,
    topics: &KnownTopics,
    progress: &Progress,
) -> Result<Recovered, RecoveryError> {
    let synced = sync_data_directory(storage).await;
    synced.map_err(RecoveryError::io("sync", Path::new(".")))?;
    let (replicated, rules) = (BTreeSet::new(), RecoveryRules::ALONE);
    let alone = Replayers::default();
    recover_with_rules(
        storage,
        alone,
        topics,
        &replicated,
        &|_| None,
        progress,
        rules,
    )
    .await
}

/// Like [`recover_telling`], and drops the partitions that have left this broker. `absence` is
/// called for each partition of the last run that is not in `topics`, and returns `None` if it
/// cannot explain why. The `replicated` partitions have replicas on other brokers. The caller has
/// made the data directory durable, with `sync_data_directory`.
pub fn recover_with_rules<'a>(
    storage: &'a Storage,
    mut replayers: Replayers,
    topics: &'a KnownTopics,
    replicated: &'a BTreeSet<TopicPartition>,
    absence: &'a dyn Fn(TopicPartition) -> Option<AbsenceReason>,
    progress: &'a Progress,
    rules: RecoveryRules,
) -> LocalBoxFuture<'a, Result<Recovered, RecoveryError>> {
    Box::pin(async move {
        let recovered = replay_journals(
            storage,
            &mut replayers,
            topics,
            replicated,
            absence,
            progress,
            rules,
        )
        .await;
        if recovered
            .as_ref()
            .is_err_and(RecoveryError::is_write_failure)
        {
            failure_marker::leave(storage).await;
        }
        recovered
    })
}

async fn replay_journals(
    storage: &Storage,
    replayers: &mut Replayers,
    topics: &KnownTopics,
    replicated: &BTreeSet<TopicPartition>,
    absence: &dyn Fn(TopicPartition) -> Option<AbsenceReason>,
    progress: &Progress,
    rules: RecoveryRules,
) -> Result<Recovered, RecoveryError> {
    progress.begin("reading the journals", 0);
    for dir in [Path::new(JOURNAL_FOLDER), Path::new(DATA_FOLDER)] {
        let created = storage.create_dir_all(dir).await;
        created.map_err(RecoveryError::io("create", dir))?;
    }
    let root = Path::new("");
    let synced = storage.sync_dir(root).await;
    synced.map_err(RecoveryError::io("sync", Path::new(".")))?;
    let mut last_run = LastRun::load(storage, rules).await?;
    let mark = Path::new(JOURNAL_FOLDER);
    let disk_failed = failure_marker::exists(storage).await;
    let disk_failed = disk_failed.map_err(RecoveryError::io("stat", mark))?;
    let journals = scan(storage, replayers, topics, &mut last_run, disk_failed).await?;
    let deleted = &topics.deleted;
    complete_deleted(
        storage,
        replayers,
        deleted,
        &mut last_run,
        &journals,
        disk_failed,
    )
    .await?;
    last_run
        .suspects
        .retain(|id, _| !topics.deleted.contains(&id.topic_id));
    let mut omitted = find_omitted(storage, topics, &last_run, &journals).await?;
    omitted.extend(without_checkpoint(topics, &last_run, &journals));
    let mut unknown = unknown_partitions(topics, &last_run, &journals);
    let departed = finish_departures(storage, unknown.clone(), absence).await?;
    unknown.retain(|id| !departed.contains(id) && !last_run.suspects.contains_key(id));
    last_run.suspects.retain(|id, _| !departed.contains(id));
    // Keep the journals of a dropped topic: they hold records that its directory lacks.
    let touched = journals.iter().flat_map(|it| &it.touched);
    let is_dropped = |id: &TopicPartition| {
        departed.contains(id) && matches!(absence(*id), Some(AbsenceReason::TopicGone))
    };
    let dropped: BTreeSet<_> = touched.copied().filter(is_dropped).insert_all();
    let evidence: Vec<ShardCoverage> = journals.iter().map(ShardCoverage::of).collect();

    let mut partitions = std::mem::take(&mut last_run.partitions);
    for (_, start) in (partitions.iter_mut()).filter(|(id, _)| replicated.contains(id)) {
        start.redundancy = Redundancy::Replicated;
    }
    let old_suspects = std::mem::take(&mut last_run.suspects);
    let mut suspects = old_suspects.clone();
    suspects.extend(omitted.clone());
    let plan = ReplayPlan::new(topics, partitions, suspects, disk_failed, progress);
    let backup = partial_blocks::path();
    let replayed = plan.run(storage, replayers, journals, last_run.generation, &backup);
    let mut outcome = replayed.await?;
    if last_run.is_all_committed {
        for start in outcome.partitions.values_mut() {
            start.high_watermark = start.next_offset;
        }
    }
    retry_unreadable(
        storage,
        replayers,
        topics,
        replicated,
        progress,
        &mut outcome,
    )
    .await?;

    // Preserve journals before the new generation invalidates them.
    let is_new = |id: &TopicPartition| !old_suspects.contains_key(id);
    let new_suspects: BTreeSet<_> = outcome.suspects.keys().copied().filter(is_new).insert_all();
    let discards_journals = rules.is_redundant
        && !new_suspects.is_empty()
        && unknown.is_empty()
        && dropped.is_empty()
        && storage.disk_use().is_high();
    if !new_suspects.is_empty() || !unknown.is_empty() || !dropped.is_empty() {
        let dir = journal_quarantine_dir(last_run.generation);
        for id in new_suspects.iter().filter(|_| !discards_journals) {
            let reason = outcome.suspects.entry(*id).or_default();
            *reason = with_journals_in(reason, &dir);
        }
        let about = new_suspects
            .union(&unknown)
            .chain(&dropped)
            .copied()
            .insert_all();
        let shards: Vec<LastShard> = evidence
            .into_iter()
            .filter(|evidence| {
                // Any checkpoint may be the one that omitted a partition.
                let may_omit = !omitted.is_empty() && evidence.shard.has_checkpoint();
                may_omit || last_run.lost_start.is_some() || evidence.is_about(&about)
            })
            .map(|evidence| evidence.shard)
            .collect();
        last_run.quarantine(storage, &shards).await?;
        report_unknown_topics(&unknown.union(&dropped).copied().insert_all(), &dir);
        for id in unknown {
            // If the metadata is restored, the unreplayed segments must not be taken as complete.
            let reason = "an earlier start found metadata that does not know its topic";
            outcome.suspects.insert(id, with_journals_in(reason, &dir));
        }
    }
    let generation = last_run.generation.next(storage.boot());
    begin_generation(storage, generation, &outcome, rules).await?;
    record_generation(storage, generation.number, rules).await;
    if discards_journals {
        discard_journals(storage, last_run.generation).await?;
    }
    if disk_failed {
        let removed = failure_marker::remove(storage).await;
        removed.map_err(RecoveryError::io("remove a mark in", mark))?;
    }
    record_identity(storage, generation).await?;
    Ok(Recovered {
        generation,
        report: format!(
            "generation {}: {} partitions, {} journal groups replayed ({} bytes), {} suspect",
            generation.number,
            outcome.partitions.len(),
            outcome.groups,
            outcome.bytes,
            outcome.suspects.len()
        ),
        partitions: outcome.partitions,
        suspects: outcome
            .suspects
            .into_iter()
            .map(|(topic_partition, reason)| Suspect {
                topic_partition,
                reason,
            })
            .collect(),
    })
}

/// Partitions in checkpoints or journals that the metadata neither assigns here nor marks as
/// deleted. They were moved, or the metadata was lost or rolled back.
fn unknown_partitions(
    topics: &KnownTopics,
    last_run: &LastRun,
    journals: &[ShardJournal],
) -> BTreeSet<TopicPartition> {
    let touched = journals.iter().flat_map(|it| &it.touched);
    let mentioned = last_run.partitions.keys().chain(touched);
    mentioned
        .chain(last_run.suspects.keys())
        .filter(|id| !topics.partitions.contains_key(id) && !topics.deleted.contains(&id.topic_id))
        .copied()
        .insert_all()
}

fn report_unknown_topics(unknown: &BTreeSet<TopicPartition>, dir: &Path) {
    let topics: BTreeSet<TopicId> = unknown.iter().map(|id| id.topic_id).insert_all();
    for topic_id in topics {
        tracing::error!(
            %topic_id,
            set_aside = %dir.display(),
            "the journal holds records of a topic that the metadata does not know; they are not \
             served: move its directories from `data` to `quarantine` unless they are there, read \
             each with `corelog log dump --records DIRECTORY`, then \
             recreate the topic and write its records again"
        );
    }
}

/// A shard's files and the partitions that they cover.
struct ShardCoverage {
    shard: LastShard,
    touched: BTreeSet<TopicPartition>,
    /// Groups are corrupt or missing, so any partition may be affected.
    has_holes: bool,
}

impl ShardCoverage {
    fn of(journal: &ShardJournal) -> ShardCoverage {
        ShardCoverage {
            shard: journal.shard.clone(),
            touched: journal.touched.clone(),
            has_holes: journal.has_losses(),
        }
    }

    fn is_about(&self, partitions: &BTreeSet<TopicPartition>) -> bool {
        let known = |id| self.touched.contains(id) || self.shard.overlay.contains(id);
        self.has_holes || partitions.iter().any(known)
    }
}

/// Writes `start.checkpoint`, which invalidates the existing journals and shard checkpoints. Their
/// files are kept, because a shard could not create new ones on a full disk.
async fn begin_generation(
    storage: &Storage,
    generation: Generation,
    outcome: &Outcome,
    rules: RecoveryRules,
) -> Result<(), RecoveryError> {
    let mut suspects = outcome.suspects.clone();
    if is_planted(Canary::SuspectsForgotten) {
        suspects.clear();
    }
    let checkpoint = Checkpoint {
        generation,
        covered_sequence: 0,
        flushed_sequence: 0,
        partitions: outcome.partitions.clone(),
        suspects,
        has_manifests: rules.keeps_manifests,
    };
    let path = start_checkpoint_path();
    let written = storage.replace_file(&path, &checkpoint.encode()).await;
    written.map_err(RecoveryError::io("write", &path))
}
