//! Which offsets a log may lack. Only DeleteRecords, retention and the store move its start, and
//! only compaction leaves gaps. A repair excuses nothing that another replica still has.

use std::collections::BTreeSet;
use std::ops::Range;

use corelog_protocol::{LeaderEpoch, Offset};

use super::super::plan::{Node, id_of};
use super::{Model, PartitionId, ensure};

/// What `corelog log repair` has done to one partition.
#[derive(Default)]
pub(crate) struct Repairs {
    /// The repaired replicas, until they are found complete.
    pub(crate) incomplete: BTreeSet<Node>,
    /// The offsets that no replica has any more.
    pub(crate) given_up: BTreeSet<Offset>,
    /// The offsets that a replica lacks without a sign of it, until the scrub has healed them.
    pub(crate) unnoticed: BTreeSet<Offset>,
    /// A replica may have derived its leader epochs from batches with a hole between them.
    pub(crate) has_rebuilt_epochs: bool,
    /// An abort marker was written anew from the transaction index, which lacks its time.
    pub(crate) has_rebuilt_markers: bool,
}

impl Repairs {
    fn account_for(&self, offsets: Range<Offset>) -> bool {
        let mut offsets = (offsets.start.get()..offsets.end.get()).map(Offset::new);
        offsets.all(|it| self.given_up.contains(&it) || self.unnoticed.contains(&it))
    }
}

impl Model {
    pub(crate) fn repairs(&mut self, id: PartitionId) -> &mut Repairs {
        &mut self.partitions.0.get_mut(&id).unwrap().repairs
    }

    /// Whether a consumer may get no record at these offsets.
    pub(crate) fn may_skip(&self, id: PartitionId, offsets: Range<Offset>) -> bool {
        let partition = &self.partitions.0[&id];
        partition.is_compacted || partition.repairs.account_for(offsets)
    }

    /// Checks an acknowledged DeleteRecords. The start that a leader has reported binds every
    /// electable replica.
    pub(crate) fn deleted(&mut self, id: PartitionId, below: Offset) -> Result<(), String> {
        self.count("deletions of records");
        let partition = &self.partitions.0[&id];
        let (start, _) = partition.history.shown_by(LeaderEpoch::new(i32::MAX));
        ensure!(
            start >= below
                || partition.remote.is_some()
                || partition.expires_on_full_disks
                || !partition.is_lossless(),
            "a deletion is acknowledged early: {} starts at {start}, not at {below}",
            partition.name
        );
        Ok(())
    }

    /// Checks that there is a reason for a replica to begin at `start`.
    pub(crate) fn check_start(
        &self,
        id: PartitionId,
        node: Node,
        start: Offset,
    ) -> Result<(), String> {
        let partition = &self.partitions.0[&id];
        let stored_below = partition.remote.map_or(Offset::ZERO, |it| it.end);
        let allowed = partition.deletable_below.max(stored_below);
        let mut skipped = (allowed.get()..start.get()).map(Offset::new);
        ensure!(
            skipped.all(|it| partition.repairs.given_up.contains(&it)),
            "a log starts late without a reason: broker {} has {} from {start} on, and only offsets below {allowed} were deleted or uploaded",
            id_of(node),
            partition.name
        );
        Ok(())
    }
}
