//! Truncations without proof that the records were never committed.
//!
//! A leader that is elected from the ISR holds all that was committed, so what a follower cuts for it never was. A
//! leader that was elected uncleanly, or by comparing logs after crashes, may lack committed records of earlier epochs.
//! Before a follower cuts such records, it copies them to the quarantine.

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::Refusal;

use super::follower::Mending;
use super::leader_epochs::LeaderEpochs;
use super::{Partition, Shared};

/// More is not copied: the replica's whole folder is moved instead, which needs no room and no time.
const COPIED_BYTES_MAX: u64 = 64 << 20;

impl Partition {
    /// The leader may lack committed records of the epochs before this one. To be called with every
    /// [assignment](Partition::assign), before anything else runs.
    #[doc(hidden)]
    pub fn set_unproven_before(&self, epoch: Option<LeaderEpoch>) {
        self.shared.unproven_before.set(epoch);
    }
}

impl Shared {
    /// Returns when the records that `mending` removes without proof are durably in the quarantine.
    ///
    /// # Errors
    /// They could not be copied: the log stays whole, and is set aside.
    pub(super) async fn quarantine_before(&self, mending: Mending) -> Result<(), Refusal> {
        let unproven_before = self.unproven_before.get();
        let from = self.with_leader_epochs(|log| first_unproven(mending, log, unproven_before?));
        let Some(from) = from else {
            return Ok(());
        };
        let (tenure, end) = (self.replica.borrow().tenure(), self.log.log_end_offset());
        let found = format!(
            "this replica holds records from offset {from} to {end} that its leader lacks, and that may \
             have been acknowledged"
        );
        match self.log.copy_to_quarantine(from, COPIED_BYTES_MAX).await {
            Ok(path) => {
                let partition = self.log.folder().file_name().unwrap_or_default();
                tracing::error!(
                    partition = %partition.display(),
                    path = %path.display(),
                    "{found}. They are cut from its log, and kept at this path in the data folder: read them with \
                     `corelog log dump`, produce again what is missed, then remove the folder"
                );
                Ok(())
            }
            Err(error) => {
                // It may lead by now, or its topic may be deleted.
                self.replica.borrow().check_tenure(tenure)?;
                self.replica.borrow_mut().follower()?;
                Err(self.set_aside(&format!("{found}. They cannot be copied: {error}")))
            }
        }
    }
}

/// From where on `mending` removes records that may have been committed, if it does.
fn first_unproven(
    mending: Mending,
    log: LeaderEpochs<'_>,
    unproven_before: LeaderEpoch,
) -> Option<Offset> {
    let from = match mending {
        Mending::Nothing | Mending::SetAside(_) => return None,
        Mending::CutTo(end) => end,
        // What lies below the leader's log start was deleted on purpose.
        Mending::StartAnewAt(start) => start.max(log.log_start),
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
        for (mending, expected) in [
            (Mending::CutTo(at(49)), Some(49)),
            (Mending::CutTo(at(50)), None),
            (Mending::CutTo(at(80)), None),
            (Mending::StartAnewAt(at(0)), Some(10)),
            (Mending::StartAnewAt(at(30)), Some(30)),
            (Mending::StartAnewAt(at(90)), None),
            (Mending::Nothing, None),
        ] {
            let found = first_unproven(mending, log, epoch(5));
            assert_eq!(found, expected.map(at), "{mending:?}");
        }
    }
}
