//! Reads a shard's page cache ring, the file that holds appends until they are journaled, and tells
//! whether acknowledged appends are missing from it.

use corelog_runtime::Storage;

use super::last_run::LastShard;
use crate::canary::{Canary, is_planted};
use crate::journal::ProgressFile;
use crate::journal::format::GroupHeader;
use crate::journal::ring_scan::ScannedRing;
use crate::options::{MAX_RING_BYTES, RING_GROWTH};
use crate::{Generation, RecoveryError, ShardFile};

/// A ring is read in pieces, which overlap by the largest copy.
const STEP_BYTES: usize = 16 << 20;
const PIECE_BYTES: usize = STEP_BYTES + MAX_RING_BYTES / 16;

pub(super) async fn read_ring(
    storage: &Storage,
    shard: &LastShard,
    generation: Generation,
) -> Result<ScannedRing, RecoveryError> {
    let expected = (shard.id.get(), generation.number, generation.salt);
    let is_current = |it: &GroupHeader| (it.shard, it.generation, it.salt) == expected;
    let mut ring = ScannedRing::default();
    for path in &shard.rings {
        for position in (0..(RING_GROWTH * MAX_RING_BYTES) as u64).step_by(STEP_BYTES) {
            // Through the page cache: a direct read would have to write the pages first.
            let piece = vec![(path.clone(), position, PIECE_BYTES)];
            let read = storage.read_parts(piece).await.remove(0);
            let (bytes, _) = read.map_err(RecoveryError::io("read", path))?;
            if !is_planted(Canary::RingNotRead) {
                ring.add(&bytes, is_current);
            }
            if bytes.len() < PIECE_BYTES {
                break;
            }
        }
    }
    Ok(ring)
}

/// Why the shard's partitions are suspect, given that the ring cannot have lost copies to a reboot.
pub(super) fn find_loss(ring: &ScannedRing, shard: &LastShard) -> Option<String> {
    let had_copies = shard
        .progress
        .as_ref()
        .is_some_and(ProgressFile::has_copies);
    let problem = match ring.first_missing() {
        Some(sequence) => format!("copy {sequence} is missing from"),
        None if had_copies && ring.is_empty() && !is_planted(Canary::RingNotRead) => {
            "all copies are missing from".to_owned()
        }
        None => return None,
    };
    let path = ShardFile::CACHE_RING.path(shard.id);
    Some(format!(
        "{problem} {}, which may have held its records",
        path.display()
    ))
}
