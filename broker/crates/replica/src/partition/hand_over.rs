//! The leader's side of a leader transfer: it pauses produces until the successor has the whole
//! log, then offers the leadership to the controller. No acknowledged record is lost, at any
//! `acks`.
//!
//! The successor skips the lease wait, so making an offer suspends this leader's lease. The
//! suspension ends when the offer is rejected or the partition epoch changes. An offer that got no
//! response may still be accepted.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, LeaderEpoch};
use corelog_runtime::{Instant, now, timeout};
use corelog_types::LEASE;

use super::canary::{Canary, is_planted};
use super::replica::Tenure;
use super::{Partition, Shared};

/// How long produces are paused for the successor to catch up.
const CATCH_UP: Duration = Duration::from_millis(500);

/// Pauses appends until it is dropped.
pub struct Hold {
    shared: Rc<Shared>,
    tenure: Tenure,
    successor: BrokerId,
    since: Instant,
}

/// An offer to transfer leadership. The controller accepts it only at these epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
}

impl Partition {
    /// Pauses produces and waits, up to a timeout, until the successor has the whole log and all
    /// pending produces are acknowledged. Returns `None`, without pausing, if a transfer cannot
    /// succeed now.
    #[doc(hidden)]
    pub async fn hold_for(&self, successor: BrokerId) -> Option<Hold> {
        let shared = &self.shared;
        // The successor skips the lease wait, so this leader must have finished its own.
        shared.check_not_quiet().ok()?;
        let tenure = {
            let replica = shared.replica.borrow();
            replica.check_leads().ok()?;
            let followers = replica.in_sync()?;
            let is_heard = followers.confirmed_at(successor)?.elapsed() < LEASE;
            let is_ready = followers.is_member(successor) && followers.agreed(successor).is_some();
            (is_heard && is_ready).then(|| replica.tenure())?
        };
        shared.holds.set(shared.holds.get() + 1);
        let hold = Hold {
            shared: Rc::clone(shared),
            tenure,
            successor,
            since: now(),
        };
        // Produces still pending at the role change would fail, and resend records that are already
        // in the log.
        let is_settled = || hold.has_all() && !shared.replica.borrow().has_waiting_produces();
        let _ = timeout(CATCH_UP, shared.wait_until(tenure, is_settled)).await;
        Some(hold)
    }

    /// Withdraws an offer that the controller rejected. No duplicate of it may still be in flight.
    #[doc(hidden)]
    pub fn offer_refused(&self, offer: Offer) {
        if let Some(certainty) = &mut *self.shared.certainty.borrow_mut()
            && certainty.partition_epoch == offer.partition_epoch
        {
            certainty.offers = certainty.offers.saturating_sub(1);
        }
    }
}

impl Hold {
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Makes an offer, and suspends the lease while the controller may accept it. Returns `None` if
    /// the successor is behind or is no longer the `requested` one. The offer names no broker: the
    /// controller uses the successor recorded at that partition epoch.
    pub fn offer(&self, wished: BrokerId) -> Option<Offer> {
        (wished == self.successor).then_some(())?;
        let replica = self.shared.replica.borrow();
        replica.check_tenure(self.tenure).ok()?;
        self.has_all().then_some(())?;
        let mut certainty = self.shared.certainty.borrow_mut();
        let certainty = certainty.as_mut()?;
        certainty.offers = certainty.offers.saturating_add(1);
        Some(Offer {
            leader_epoch: replica.leader_epoch(),
            partition_epoch: certainty.partition_epoch,
        })
    }

    fn has_all(&self) -> bool {
        let Shared { log, replica, .. } = &*self.shared;
        let replica = replica.borrow();
        let followers = replica.in_sync();
        let has = followers.and_then(|it| it.durable_end_of(self.successor));
        !self.shared.is_writing.get() && has >= Some(log.log_end_offset())
            || is_planted(Canary::SuccessorNotAwaited)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.shared.holds.set(self.shared.holds.get() - 1);
        self.shared.waker.wake();
    }
}
