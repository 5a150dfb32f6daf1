//! Tells what a partition's produces wait for at this moment. `corelog top` samples it, so a produce
//! measures nothing itself.

use corelog_protocol::BrokerId;

use super::{Partition, log_offsets};

/// What a produce waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitCause {
    Shard,
    Memory,
    Disk,
    Follower(BrokerId),
    Quota,
    /// A transaction's coordinator, a leader transfer or the leader's lease.
    Other,
}

/// Takes a number of waiting produces. Followers that are equally far behind share it.
pub type CountWaits<'a> = dyn FnMut(WaitCause, f64) + 'a;

impl Partition {
    #[doc(hidden)]
    pub fn count_waits(&self, count: &mut CountWaits<'_>) {
        let (inner, replica) = (&self.inner, self.inner.replica.borrow());
        // A follower's writer waits too, but for no produce of this broker.
        if !replica.leads() {
            return;
        }
        if replica.earliest_deadline().is_some() {
            replica.count_waits(log_offsets(&inner.log, replica.durability()), count);
        }
        let is_appending = inner.appending_bytes.get() > 0;
        if !is_appending && inner.mailbox.is_empty() {
            return;
        }
        let (queued, parked) = inner.mailbox.counts();
        count(WaitCause::Other, parked as f64);
        let queued = (queued + usize::from(is_appending)) as f64;
        if inner.log.waits_for_memory() {
            count(WaitCause::Memory, queued);
        } else if inner.log.is_appending() {
            count(WaitCause::Disk, queued);
        } else if replica.waits_for_followers() {
            replica.count_replication_waits(queued, false, count);
        } else if !inner.takes_produces() || inner.check_lease().is_err() {
            count(WaitCause::Other, queued);
        } else {
            count(WaitCause::Shard, queued);
        }
    }
}
