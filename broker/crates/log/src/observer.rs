//! The events of a log that the cluster simulation checks.

use std::path::Path;

use corelog_protocol::record::BatchView;
use corelog_protocol::{LeaderEpoch, Offset};

pub enum ObservedEvent {
    /// A batch was appended, by a producer or by replication.
    Batch(ObservedBatch),
    /// A log was truncated.
    Truncated,
}

corelog_runtime::observer!(ObservedEvent);

pub struct ObservedBatch {
    /// The name of the partition's directory.
    pub folder: String,
    pub base_offset: Offset,
    pub leader_epoch: Option<LeaderEpoch>,
    pub crc: u32,
}

/// Reports a batch appended to `segment` at `base_offset`. `epoch` overrides its leader epoch.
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
