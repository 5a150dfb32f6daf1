//! Quarantines truncated records that may have been committed.
//!
//! A leader elected from the ISR has every committed record, so its followers truncate only
//! uncommitted ones. A leader elected uncleanly, or by comparing logs after crashes, may lack
//! committed records of earlier epochs. A follower copies such records to the quarantine before
//! truncating them.

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::ApiError;

use super::follower::RepairAction;
use super::leader_epochs::LeaderEpochs;
use super::{Partition, PartitionInner};

/// Above this size the replica's whole directory is moved instead, which is instant and needs no
/// free space.
const COPIED_BYTES_MAX: u64 = 64 << 20;

impl Partition {
    /// Records that the leader may lack committed records from before `epoch`. Must be called with
    /// every [assignment](Partition::assign), without yielding in between.
    #[doc(hidden)]
    pub fn set_unproven_before(&self, epoch: Option<LeaderEpoch>) {
        self.inner.unproven_before.set(epoch);
    }
}

impl PartitionInner {
    /// Durably copies the possibly committed records that `action` would remove to the quarantine.
    ///
    /// # Errors
    /// The copy failed. The log is left intact, to be quarantined as a whole.
    pub(super) async fn quarantine_before(&self, action: RepairAction) -> Result<(), ApiError> {
        let leader_epoch = self.replica.borrow().leader_epoch();
        if matches!(action, RepairAction::ResetTo(_))
            && self.log.completeness.needed_in.get() == Some(leader_epoch)
        {
            return Err(self.request_quarantine(
                "this replica is too far behind to catch up, and holds records that its leader has lost",
            ));
        }
        let unproven_before = self.unproven_before.get();
        let from = self.with_leader_epochs(|log| first_unproven(action, log, unproven_before?));
        let Some(from) = from else {
            return Ok(());
        };
        let (role_generation, end) = (
            self.replica.borrow().role_generation(),
            self.log.log_end_offset(),
        );
        let found = format!(
            "this replica holds records from offset {from} to {end} that its leader lacks, and that may \
             have been acknowledged"
        );
        match self.log.copy_to_quarantine(from, COPIED_BYTES_MAX).await {
            Ok(path) => {
                let partition = self.log.dir().file_name().unwrap_or_default();
                tracing::error!(
                    partition = %partition.display(),
                    path = %path.display(),
                    "{found}. They are truncated from its log, and kept at this path in the data \
                     directory: read them with `corelog log dump`, produce the missing ones \
                     again, then remove the directory"
                );
                Ok(())
            }
            Err(error) => {
                // Meanwhile the replica may have become leader, or the topic may have been deleted.
                self.replica
                    .borrow()
                    .check_role_generation(role_generation)?;
                self.replica.borrow_mut().follower()?;
                Err(self.request_quarantine(&format!("{found}. They cannot be copied: {error}")))
            }
        }
    }
}

/// The first offset that `action` removes and that may have been committed, if any.
fn first_unproven(
    action: RepairAction,
    log: LeaderEpochs<'_>,
    unproven_before: LeaderEpoch,
) -> Option<Offset> {
    let from = match action {
        RepairAction::Nothing | RepairAction::Quarantine(_) => return None,
        RepairAction::TruncateTo(end) => end,
        // Records below the leader's log start offset were deleted on purpose.
        RepairAction::ResetTo(start) => start.max(log.log_start),
    };
    (from < log.log_end && log.at(from) < Some(unproven_before)).then_some(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_of_earlier_epochs_that_the_leader_has_not_deleted_lack_proof() {
        let (at, epoch) = (Offset::new, LeaderEpoch::new);
        let log = LeaderEpochs {
            written: &[(epoch(1), at(0)), (epoch(5), at(50))],
            current: epoch(7),
            log_start: at(10),
            log_end: at(80),
        };
        for (action, expected) in [
            (RepairAction::TruncateTo(at(49)), Some(49)),
            (RepairAction::TruncateTo(at(50)), None),
            (RepairAction::TruncateTo(at(80)), None),
            (RepairAction::ResetTo(at(0)), Some(10)),
            (RepairAction::ResetTo(at(30)), Some(30)),
            (RepairAction::ResetTo(at(90)), None),
            (RepairAction::Nothing, None),
        ] {
            let found = first_unproven(action, log, epoch(5));
            assert_eq!(found, expected.map(at), "{action:?}");
        }
    }
}
