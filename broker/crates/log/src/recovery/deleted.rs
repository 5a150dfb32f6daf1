//! Replays the journals into the directories of deleted topics that are still in `data`, so that the
//! files which stay for `file.delete.delay.ms` have all acknowledged records.
//!
//! This replay is separate, because nothing that it finds may make a partition suspect or enter a
//! checkpoint.

use std::collections::BTreeSet;
use std::path::Path;

use corelog_protocol::{PartitionIndex, TopicId};
use corelog_runtime::{Progress, Storage};
use corelog_types::TopicPartition;

use super::last_run::LastRun;
use super::omitted::find_omitted;
use super::plan::ReplayPlan;
use super::scan::{ShardJournal, scan};
use super::unreadable::lacks_space;
use super::{KnownTopics, LOG_START_CHECKPOINT, Replayers, read_log_starts, write_log_start};
use crate::RecoveryError;
use crate::directories::{directories_of, needs_space};
use crate::journal::partial_blocks;
use crate::paths::DATA_FOLDER;

/// Fails only if the disk does.
pub(super) async fn complete_deleted(
    storage: &Storage,
    replayers: &mut Replayers,
    deleted: &BTreeSet<TopicId>,
    run: &mut LastRun,
    journals: &[ShardJournal],
    disk_failed: bool,
) -> Result<(), RecoveryError> {
    let touched = journals.iter().flat_map(|it| &it.touched);
    let mut mentioned = touched.chain(run.partitions.keys());
    if !mentioned.any(|id| deleted.contains(&id.topic_id)) || needs_space(storage) {
        return Ok(());
    }
    let mut topics = KnownTopics::default();
    // The removal that follows recovery reports an error.
    for (topic_id, name) in directories_of(storage, deleted).await.unwrap_or_default() {
        let index = name.rsplit('-').next().and_then(|it| it.parse().ok());
        if let Some(partition) = index.and_then(PartitionIndex::from_sentinel) {
            topics.partitions.insert(
                TopicPartition {
                    topic_id,
                    partition,
                },
                name,
            );
        }
    }
    if topics.partitions.is_empty() {
        return Ok(());
    }
    match replay(storage, replayers, &topics, run, disk_failed).await {
        Err(error) if !error.is_write_failure() || lacks_space(&error) => {
            tracing::warn!(%error, "the files of deleted topics may lack their last records");
            Ok(())
        }
        replayed => replayed,
    }
}

async fn replay(
    storage: &Storage,
    replayers: &mut Replayers,
    topics: &KnownTopics,
    run: &mut LastRun,
    disk_failed: bool,
) -> Result<(), RecoveryError> {
    let journals = scan(storage, replayers, topics, run, disk_failed).await?;
    // Checkpoints omit a log once its deletion has completed its files.
    let mut skipped = find_omitted(storage, topics, run, &journals).await?;
    skipped.extend(run.suspects.clone());
    let (partitions, backup) = (run.partitions.clone(), partial_blocks::path());
    let plan = ReplayPlan::new(
        topics,
        partitions,
        skipped,
        disk_failed,
        &Progress::default(),
    );
    let replayed = plan.run(storage, replayers, journals, run.generation, &backup);
    let replayed = replayed.await?.partitions;
    for (id, name) in &topics.partitions {
        let dir = Path::new(DATA_FOLDER).join(name);
        let known = read_log_starts(storage, &dir.join(LOG_START_CHECKPOINT)).await;
        if let Some(start) = replayed.get(id).or(run.partitions.get(id))
            && known.unwrap_or_default().get(name) < Some(&start.log_start)
        {
            let written = write_log_start(storage, &dir, start.log_start).await;
            written.map_err(RecoveryError::io("write to", &dir))?;
        }
    }
    Ok(())
}
