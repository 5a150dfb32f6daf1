//! The events of a log that the cluster simulation checks.

use std::path::Path;

use corelog_protocol::record::BatchView;
use corelog_protocol::{LeaderEpoch, Offset};

pub enum Sight {
    /// A log takes a batch, from a producer or from its leader.
    Batch(SeenBatch),
    /// A log ends earlier than it did.
    Cut,
}

corelog_runtime::witness!(Sight);

pub struct SeenBatch {
    /// The name of its partition's folder.
    pub folder: String,
    pub base_offset: Offset,
    pub leader_epoch: Option<LeaderEpoch>,
    pub crc: u32,
}

/// Shows a batch that goes to this segment, where it has that offset, and that epoch or its own.
pub(crate) fn show_batch(
    segment: &Path,
    batch: &BatchView<'_>,
    base_offset: Offset,
    epoch: Option<LeaderEpoch>,
) {
    if WITNESS.with_borrow(Option::is_some)
        && let Some(folder) = segment.parent().and_then(Path::file_name)
    {
        show(|| {
            Sight::Batch(SeenBatch {
                folder: folder.to_string_lossy().into_owned(),
                base_offset,
                leader_epoch: epoch.or(batch.partition_leader_epoch()),
                crc: batch.header().crc.get(),
            })
        });
    }
}
