//! Completes the recovery of partitions whose last block an earlier startup could not read.
//!
//! Such a partition is listed as suspect, so that nothing changes its files and its journals are set
//! aside. But nothing is known to be lost, so every startup tries to replay those journals. The reason
//! in `start.checkpoint` marks the partition and names their directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_runtime::{Progress, Storage, is_full};
use corelog_types::TopicPartition;

use super::last_run::LastRun;
use super::plan::{Outcome, ReplayPlan};
use super::scan::scan;
use super::{KnownTopics, Replayers, Suspect};
use crate::RecoveryError;
use crate::canary::{Canary, is_planted};
use crate::journal::partial_blocks;
use crate::partition::Redundancy;
use crate::paths::DATA_FOLDER;

/// The start of such a partition's reason. It is stored, and must not change.
const UNREADABLE: &str = "startup could not read ";
/// What precedes the directory at the end of any suspect's reason. It is stored too.
const KEPT_IN: &str = "; its journals are kept in ";

pub(super) fn unreadable_reason(path: &Path, error: &io::Error) -> String {
    format!("{UNREADABLE}{}: {error}", path.display())
}

pub(super) fn is_unreadable(reason: &str) -> bool {
    reason.starts_with(UNREADABLE) && !is_planted(Canary::UnreadableTakenForCorrupt)
}

/// Adds the directory of its journals to a suspect's reason.
pub(super) fn with_journals_in(reason: &str, dir: &Path) -> String {
    format!("{reason}{KEPT_IN}{}", dir.display())
}

fn journals_named_in(reason: &str) -> Option<&Path> {
    Some(Path::new(reason.rsplit_once(KEPT_IN)?.1))
}

impl Suspect {
    /// Whether only a read has failed, so that the next startup may serve the partition.
    #[doc(hidden)]
    pub fn is_unreadable(&self) -> bool {
        is_unreadable(&self.reason) && self.journals().is_some()
    }

    /// Where its journals were set aside, within the data directory.
    #[doc(hidden)]
    pub fn journals(&self) -> Option<&Path> {
        journals_named_in(&self.reason)
    }
}

/// Adds the partitions to `outcome` that earlier startups could not read, and this one can. Those that
/// this startup has found unreadable must not name their journals yet.
pub(super) async fn retry_unreadable(
    storage: &Storage,
    replayers: &mut Replayers,
    topics: &KnownTopics,
    replicated: &BTreeSet<TopicPartition>,
    progress: &Progress,
    outcome: &mut Outcome,
) -> Result<(), RecoveryError> {
    let mut waiting: BTreeMap<PathBuf, KnownTopics> = BTreeMap::new();
    for (id, reason) in outcome.suspects.iter().filter(|it| is_unreadable(it.1)) {
        if let (Some(dir), Some(name)) = (journals_named_in(reason), topics.partitions.get(id)) {
            let topics = waiting.entry(dir.to_owned()).or_default();
            topics.partitions.insert(*id, name.clone());
        }
    }
    for (dir, topics) in waiting {
        match replay_set_aside(
            storage,
            replayers,
            &dir,
            topics.clone(),
            replicated,
            progress,
        )
        .await
        {
            Ok(replayed) => {
                for (id, start) in replayed.partitions {
                    tracing::info!(partition = %id, "replayed the journals in {}", dir.display());
                    outcome.suspects.remove(&id);
                    outcome.partitions.insert(id, start);
                }
                for (id, reason) in replayed.suspects {
                    outcome.suspects.insert(id, with_journals_in(&reason, &dir));
                }
                outcome.groups += replayed.groups;
                outcome.bytes += replayed.bytes;
            }
            Err(RecoveryError::Checkpoint { path, problem }) => {
                let reason = with_journals_in(&format!("{} is {problem}", path.display()), &dir);
                let ids = topics.partitions.into_keys();
                outcome.suspects.extend(ids.map(|id| (id, reason.clone())));
            }
            Err(error) if error.is_write_failure() && !lacks_space(&error) => return Err(error),
            Err(error) => tracing::error!(
                %error,
                "cannot replay the journals in {}; the next startup tries again",
                dir.display()
            ),
        }
    }
    Ok(())
}

/// Whether a write found the disk full. A failed fsync is final, whatever its cause.
pub(super) fn lacks_space(error: &RecoveryError) -> bool {
    matches!(error, RecoveryError::Io { operation, source, .. } if *operation != "sync" && is_full(source))
}

/// Replays the run in `dir` into the partitions of `topics`. The result has no other partitions.
async fn replay_set_aside(
    storage: &Storage,
    replayers: &mut Replayers,
    dir: &Path,
    mut topics: KnownTopics,
    replicated: &BTreeSet<TopicPartition>,
    progress: &Progress,
) -> Result<Outcome, RecoveryError> {
    // The machine may have rebooted since, so only what was fsynced is trusted.
    let distrusts_writes = true;
    let mut run = LastRun::load_set_aside(storage, dir).await?;
    let journals = scan(storage, replayers, &topics, &mut run, distrusts_writes).await?;
    let mut suspects = BTreeMap::new();
    for (id, name) in &topics.partitions {
        let path = Path::new(DATA_FOLDER).join(name);
        let exists = storage.exists(&path).await;
        if !exists.map_err(RecoveryError::io("stat", &path))? {
            suspects.insert(*id, format!("{} is missing", path.display()));
        } else if !journals.iter().any(|it| it.owned.contains(id)) {
            suspects.insert(*id, "a journal with its records is missing".to_owned());
        }
    }
    topics.partitions.retain(|id, _| !suspects.contains_key(id));
    for (_, start) in (run.partitions.iter_mut()).filter(|(id, _)| replicated.contains(id)) {
        start.redundancy = Redundancy::Replicated;
    }
    let plan = ReplayPlan::new(
        &topics,
        run.partitions,
        suspects,
        distrusts_writes,
        progress,
    );
    let backup = dir.join(partial_blocks::path().file_name().unwrap_or_default());
    let replayed = plan.run(storage, replayers, journals, run.generation, &backup);
    let mut outcome = replayed.await?;
    if run.is_all_committed {
        for start in outcome.partitions.values_mut() {
            start.high_watermark = start.next_offset;
        }
    }
    Ok(outcome)
}
