//! The leader's part in a planned move: it lets new produces wait until its successor has the whole log, and offers
//! the lead. So nothing is lost that was acknowledged, at any `acks`.
//!
//! From its offer on a leader is in [doubt](super::certainty), since the successor will not keep quiet. That ends with a
//! refusal, or with the partition epoch that the offer names: one that was never answered may still be taken.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, LeaderEpoch};
use corelog_runtime::{Instant, now, timeout};
use corelog_types::LEASE;

use super::canary::{Canary, is_planted};
use super::replica::Tenure;
use super::{Partition, Shared};

/// So long produces wait for the successor to catch up.
const CATCH_UP: Duration = Duration::from_millis(500);

/// While it lasts, nothing is appended.
pub struct Hold {
    shared: Rc<Shared>,
    tenure: Tenure,
    successor: BrokerId,
    since: Instant,
}

/// The controller takes it only at these epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
}

impl Partition {
    /// Lets produces wait, and returns when the successor has all that is in the log and everybody is answered, or
    /// when that has taken too long. `None`: it is not worth trying now, and nobody has waited.
    #[doc(hidden)]
    pub async fn hold_for(&self, successor: BrokerId) -> Option<Hold> {
        let shared = &self.shared;
        // The successor relies on this leader to have outlasted the lease of the one before.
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
        // Who still waits at the change of role is refused, and sends again what the log has.
        let is_settled = || hold.has_all() && !shared.replica.borrow().has_waiting_produces();
        let _ = timeout(CATCH_UP, shared.wait_until(tenure, is_settled)).await;
        Some(hold)
    }

    /// The controller has not taken this offer, and no copy of it is on its way.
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

    /// Gives the lead up for as long as the controller may take the offer. `None`: the successor lacks something,
    /// or is not the one that is `wished` by now. An offer names none: the controller takes that of the partition epoch.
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
