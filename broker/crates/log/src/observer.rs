//! The events of a log that the cluster simulation checks.

use std::path::Path;

use corelog_protocol::record::BatchView;
use corelog_protocol::{LeaderEpoch, Offset};

pub enum ObservedEvent {
    /// A log takes a batch, from a producer or from its leader.
    Batch(ObservedBatch),
    /// A log ends earlier than it did.
    Truncated,
}

corelog_runtime::observer!(ObservedEvent);

pub struct ObservedBatch {
    /// The name of its partition's folder.
    pub folder: String,
    pub base_offset: Offset,
    pub leader_epoch: Option<LeaderEpoch>,
    pub crc: u32,
}

/// Shows a batch that goes to this segment, where it has that offset, and that epoch or its own.
pub(crate) fn emit_batch(
    segment: &Path,
    batch: &BatchView<'_>,
    base_offset: Offset,
    epoch: Option<LeaderEpoch>,
) {
    if OBSERVER.with_borrow(Option::is_some)
        && let Some(folder) = segment.parent().and_then(Path::file_name)
    {
        emit(|| {
            ObservedEvent::Batch(ObservedBatch {
                folder: folder.to_string_lossy().into_owned(),
                base_offset,
                leader_epoch: epoch.or(batch.partition_leader_epoch()),
                crc: batch.header().crc.get(),
            })
        });
    }
}
