//! Checks `leader-epoch-checkpoint` against the batches.

use std::path::Path;

use corelog_log::inspect::PartitionPlace;
use corelog_log::inspect::startup::EPOCH_CHECKPOINT;
use corelog_protocol::{LeaderEpoch, Offset};

use super::finding::Finding;
use super::journal::DurableState;
use crate::log::small_file::{LARGEST_TEXT, epochs_contradicted, leader_epochs, read_bounded};

/// What is wrong with the file in `dir`. `batches` has each of their epochs, with its first and
/// its next offset.
pub(super) fn finding(
    dir: &Path,
    batches: &[(LeaderEpoch, Offset, Offset)],
    known: DurableState<'_>,
) -> Option<Finding> {
    let path = dir.join(EPOCH_CHECKPOINT);
    let entries = match read_bounded(&path, LARGEST_TEXT) {
        Ok(bytes) if bytes.iter().all(|byte| *byte == 0) => {
            return Some(torn(&path, "it is empty"));
        }
        Ok(bytes) => leader_epochs(&bytes),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        Err(error) => Err(format!("it cannot be read: {error}")),
    };
    let problem = match entries {
        Ok(entries) => epochs_contradicted(&entries, batches)?,
        Err(problem) if known.is_brokers() => return Some(torn(&path, &problem)),
        Err(problem) => return Some(Finding::damage(&path, problem)),
    };
    // The file is rarely written, while every truncation changes a follower's epochs.
    Some(
        match known.place.is_some_and(|place| agrees(place, batches)) {
            true => {
                let why =
                    "it is out of date, and the broker goes by its checkpoint, which is right";
                Finding::note(&path, format!("{problem}: {why}"))
            }
            false => Finding::damage(&path, problem),
        },
    )
}

/// The file is written without an fsync.
fn torn(path: &Path, problem: &str) -> Finding {
    let why = "a power cut can leave it so, and the broker has the epochs in its checkpoint";
    Finding::note(path, format!("{problem}: {why}"))
}

/// An epoch that had no batch at the checkpoint may have given way to a lower one since.
fn agrees(place: &PartitionPlace, batches: &[(LeaderEpoch, Offset, Offset)]) -> bool {
    let epochs = &place.epochs;
    let written = epochs.partition_point(|(_, first)| *first < place.next_offset);
    epochs_contradicted(&epochs[..written], batches).is_none()
}
