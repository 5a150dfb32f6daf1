//! Keeps a leader whose cluster was rolled back to a backup from invalidating objects that are the
//! only copy of later records.
//!
//! A leader's first upload invalidates the objects beyond the end offset in the metadata. Usually
//! its log has their records, or an unclean election has given them up. But if metadata and log
//! were both rolled back, those objects hold all that was written since. The object store's write
//! lease stops such a cluster sooner. These checks are for a cluster without one, and for a backup
//! that was taken after the lease's last renewal.

use corelog_metadata::RECOVERY_EPOCH_GAP;
use corelog_protocol::record::split_batches;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_remote::{ClusterPrefix, LogId, ObjectName};

use crate::cache::Priority;
use crate::failure::Failure;
use crate::leader::Leader;
use crate::recorded_ends::later_end;

impl Leader {
    /// Must succeed before the leader's first put, which begins at `from`. `forgotten_end` keeps
    /// what the snapshots have shown, so that a retry does not download them again.
    pub(crate) async fn check_history(
        &self,
        from: Offset,
        forgotten_end: &mut Option<Offset>,
    ) -> Result<(), Failure> {
        let last = self.with_list(|list| list.objects().last().map(|it| it.name));
        let Some(last) = last.await?.filter(|it| it.end_offset > from) else {
            return Ok(());
        };
        let (epoch, is_alone) = (last.leader_epoch, self.shard.image().brokers.len() == 1);
        let is_taken_over =
            Some(epoch) <= self.shard.image().remote.lease().taken_over_epoch && epoch < self.epoch;
        let is_ordinary = !may_have_gone_back(epoch, self.epoch, is_alone);
        match self.has_last_batch_of(last).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(Failure::Lost { .. }) if is_ordinary || is_taken_over => {
                // If all nodes return to a backup, their next election looks like any other.
                if !is_taken_over && self.snapshots_are_ahead(forgotten_end).await? {
                    return Err(Failure::LaterHistory { epoch });
                }
                tracing::warn!(
                    partition = self.name,
                    "the store's objects from offset {from} to {} are replaced: they are not recorded, and are unreadable or have records of leader epoch {epoch} that this log lacks, as after an unclean election or a takeover",
                    last.end_offset
                );
                Ok(())
            }
            Ok(false) => Err(Failure::LaterHistory { epoch }),
            Err(Failure::Lost { cause, .. }) => {
                // The next listing shows whether the object is gone.
                self.list.take();
                Err(Failure::DamagedUnrecorded(cause))
            }
            Err(failure) => Err(failure),
        }
    }

    async fn snapshots_are_ahead(
        &self,
        forgotten_end: &mut Option<Offset>,
    ) -> Result<bool, Failure> {
        let recorded = self.led()?.range.end;
        if *forgotten_end <= Some(recorded) {
            let _turn = self.shard.background_listings.acquire(1).await;
            let cluster = ClusterPrefix::new(&self.shard.image().cluster_id);
            let log = (LogId(self.log_id.get()), self.id.partition);
            let was_taken_over = self.shard.image().remote.lease().taken_over_epoch.is_some();
            *forgotten_end =
                later_end(self.objects()?, cluster, log, recorded, was_taken_over).await?;
        }
        // DeleteRecords may have moved the end meanwhile.
        Ok(*forgotten_end > Some(self.led()?.range.end))
    }

    /// Epochs would not tell, because a broker that has gone back uses the same ones again.
    pub(crate) async fn has_last_batch_of(&self, name: ObjectName) -> Result<bool, Failure> {
        let (log, end) = (self.led()?.log, name.end_offset);
        if log.log_end_offset() < end {
            return Ok(false);
        }
        let piece = self
            .read_piece(Offset::new(end.get() - 1), Priority::Urgent)
            .await?;
        let Some(stored) = split_batches(&piece.bytes).map_while(Result::ok).last() else {
            return Ok(false);
        };
        let from = stored.base_offset().max(log.log_start_offset());
        if from >= end {
            // The records were deleted meanwhile.
            return Ok(true);
        }
        let own = log.read_for_upload(from..end, 1.0).await?;
        Ok(own.starts_with(stored.bytes()))
    }
}

/// Whether the metadata may be older than an object of epoch `stored`. A single broker's backup
/// holds its metadata too, and `corelog cluster recover` leaves a gap in the epochs.
fn may_have_gone_back(stored: LeaderEpoch, own: LeaderEpoch, is_alone: bool) -> bool {
    // Half, because the forgotten history has raised the epoch too.
    is_alone || !(1..RECOVERY_EPOCH_GAP / 2).contains(&own.get().saturating_sub(stored.get()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ordinary_election_in_a_cluster_may_give_up_objects() {
        let at = |own, is_alone| {
            may_have_gone_back(LeaderEpoch::new(9), LeaderEpoch::new(own), is_alone)
        };
        assert!(!at(10, false) && !at(500, false));
        assert!(at(10, true) && at(9, false) && at(8, false));
        assert!(at(3 + RECOVERY_EPOCH_GAP, false));
    }
}
