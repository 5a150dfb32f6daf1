//! Handles checkpoints that are missing, corrupt or stale.
//!
//! Without its checkpoint, a partition's expected contents are unknown. A broker whose partitions
//! have other replicas still starts: the partitions become suspect and are replicated from scratch.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use corelog_runtime::{SpacePriority, Storage};
use corelog_types::TopicPartition;

use super::last_run::{LastRun, QUARANTINE_PREFIX};
use super::scan::ShardJournal;
use super::{KnownTopics, RecoveryRules};
use crate::checkpoint::format::{Checkpoint, HEADER_BYTES, MAX_CHECKPOINT_BYTES, header};
use crate::journal::format::{GROUP_HEADER_BYTES, GroupHeader};
use crate::paths::JOURNAL_FOLDER;
use crate::reread::{evidence_in, read_evidence, read_with_retries};
use crate::{Generation, RecoveryError, ShardFile};

/// The file that records the newest generation. It is outside `journal/`, to detect a rollback of
/// that whole directory.
const NEWEST_GENERATION: &str = "generation";

fn describe(number: u64) -> String {
    format!("{number} {:08x}\n", crc32c::crc32c(&number.to_le_bytes()))
}

/// Records a generation whose `start.checkpoint` is durable. Best effort.
pub(super) async fn record_generation(storage: &Storage, number: u64, rules: RecoveryRules) {
    let path = Path::new(NEWEST_GENERATION);
    let noted = match rules.has_replicas {
        true => {
            storage
                .replace_with_space(SpacePriority::Metadata, path, describe(number).as_bytes())
                .await
        }
        // A file left over from journals that were moved away would look like a later generation.
        false if number == 1 => storage.remove_if_there(path).await,
        false => Ok(()),
    };
    if let Err(error) = noted {
        tracing::warn!(%error, "cannot write the generation file");
    }
}

/// Returns `None` if the file is missing or corrupt.
async fn noted_generation(storage: &Storage) -> Result<Option<u64>, RecoveryError> {
    let path = Path::new(NEWEST_GENERATION);
    let bytes = read_evidence(storage, path, 64).await;
    let bytes = bytes.map_err(RecoveryError::io("read", path))?;
    let text = String::from_utf8_lossy(&bytes);
    let number = text.split_once(' ').and_then(|it| it.0.parse::<u64>().ok());
    Ok(number.filter(|number| text == describe(*number)))
}

/// The highest generation above `known`, in the generation file or in any of `files`.
pub(super) async fn later_generation(
    storage: &Storage,
    files: &[PathBuf],
    known: u64,
) -> Result<Option<u64>, RecoveryError> {
    let length = HEADER_BYTES.max(GROUP_HEADER_BYTES);
    let files = files.iter().filter(|path| ShardFile::of(path).is_some());
    let parts = files.clone().map(|path| (path.clone(), 0, length));
    let heads = read_with_retries(storage, parts.collect()).await;
    let mut newest = known.max(noted_generation(storage).await?.unwrap_or(0));
    for (path, head) in files.zip(heads) {
        let head = evidence_in(path, head).map_err(RecoveryError::io("read", path))?;
        let number = match ShardFile::of(path) {
            Some((_, ShardFile::Journal(_))) => GroupHeader::decode(&head).map(|it| it.generation),
            // The header is protected only by the CRC of the whole file.
            Some((_, ShardFile::Checkpoint))
                if header(&head).is_some_and(|(_, it)| it.number > newest) =>
            {
                let bytes = storage.read_file(path, MAX_CHECKPOINT_BYTES).await;
                let bytes = bytes.map_err(RecoveryError::io("read", path))?;
                let whole = Checkpoint::decode(&bytes).ok();
                whole.map(|it| it.generation.number)
            }
            _ => None,
        };
        newest = newest.max(number.unwrap_or(0));
    }
    Ok((newest > known).then_some(newest))
}

/// A substitute for the generation of a lost `start.checkpoint`, which no file or directory of
/// preserved journals uses.
pub(super) async fn unused_generation(
    storage: &Storage,
    files: &[PathBuf],
) -> Result<Generation, RecoveryError> {
    let dir = Path::new(JOURNAL_FOLDER);
    let entries = storage.list(dir).await;
    let entries = entries.map_err(RecoveryError::io("list", dir))?;
    let quarantined = entries.iter().filter_map(|entry| {
        let number = entry.name.strip_prefix(QUARANTINE_PREFIX)?;
        number.parse::<u64>().ok()
    });
    let used = quarantined.chain(later_generation(storage, files, 0).await?);
    Ok(Generation {
        number: used.max().unwrap_or(0) + 1,
        salt: 0,
    })
}

/// Whether the corrupt checkpoint at `path` is from a run before `current`, and so is not needed. A
/// single bit flip cannot change both the number and the salt.
pub(super) async fn is_outdated(
    storage: &Storage,
    path: &Path,
    current: Generation,
) -> Result<bool, RecoveryError> {
    let part = (path.to_owned(), 0, HEADER_BYTES);
    let head = storage.read_parts(vec![part]).await.remove(0);
    let (head, _) = head.map_err(RecoveryError::io("read", path))?;
    Ok(header(&head).is_some_and(|(_, it)| it.number < current.number && it.salt != current.salt))
}

/// The partitions that a lost checkpoint may have named, each with the reason why it is suspect.
pub(super) fn without_checkpoint(
    topics: &KnownTopics,
    last_run: &LastRun,
    journals: &[ShardJournal],
) -> BTreeMap<TopicPartition, String> {
    let mut suspects = BTreeMap::new();
    for journal in journals {
        if let Some(reason) = &journal.shard.lost_checkpoint {
            suspects.extend(
                journal
                    .possible_partitions
                    .keys()
                    .map(|id| (*id, reason.clone())),
            );
        }
    }
    if let Some(reason) = &last_run.lost_start {
        suspects.extend(topics.partitions.keys().map(|id| (*id, reason.clone())));
    }
    suspects
}
