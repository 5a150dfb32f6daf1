//! The leader lease, which stops a deposed leader from serving acks=1 produces, ListOffsets and
//! coordinator requests.
//!
//! The lease lasts [`LEASE_DURATION`] from the time the leader sent a probe that was confirmed by either:
//!
//! - A majority of the controller quorum's voters, once this shard has applied everything in their
//!   logs. Electing another leader needs an entry on a majority, and any two majorities overlap.
//! - Every electable replica, on its replication stream and in this leader epoch. The next leader
//!   is one of them, and stops confirming before it takes over.
//!
//! So the next leader starts after that probe was sent. It then observes the *lease wait*, until
//! the old lease has expired on any clock. acks=all needs neither, because only the real ISR can
//! complete it, and nor do reads of committed records. They protect responses that rest on this
//! replica's state alone. Decision 26 has the rationale and a model. The lease's expiry also ends
//! a read that waits for a slow disk.
//!
//! The next leader does acknowledge produces during the old lease. The latest offset is therefore
//! returned only if leadership was confirmed after the request arrived.
//!
//! A broker that reports a fault asks to be deposed, and gives up its leases immediately.
//!
//! Transaction markers need no lease. A leader with followers always appends them, because its
//! successor may know of an open transaction.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, ErrorCode, OffsetQuery};
use corelog_runtime::{Instant, now, sleep, sleep_until, timeout};
use corelog_types::{ApiError, LEASE_DURATION, QuorumConfirmations};
use futures_util::future::LocalBoxFuture;

use super::canary::{Canary, is_planted};
use super::in_sync::IsrTracker;
use super::lease_probes::SharedLeaseProbes;
use super::replica::RoleGeneration;
use super::request::{ListOffsetsCommand, ListOffsetsOutcome, OffsetSpec};
use super::unknown_producers::refuse;
use super::{Partition, PartitionCompletions, PartitionInner, send_completions};

/// Long enough to outlast a lease when one clock runs 5 % slow and the other 5 % fast.
const LEASE_WAIT: Duration = Duration::from_millis(1110);
const _: () = assert!(LEASE_WAIT.as_millis() * 95 >= LEASE_DURATION.as_millis() * 105);

/// A lease usually expires because a heartbeat is late. From when the expiry is noticed, requests
/// wait this long for a renewal before they fail with NOT_LEADER_OR_FOLLOWER.
const GRACE_PERIOD: Duration = Duration::from_millis(500);
/// Waiters poll for confirmations from the voters. Those cover all partitions at once and are
/// rarely awaited, so they trigger no wake-up.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The metadata that a replicated partition's lease depends on.
pub struct LeaseInputs<'a> {
    /// Shared by all partitions of the shard.
    pub quorum_confirmations: &'a Rc<RefCell<QuorumConfirmations>>,
    pub partition_epoch: i32,
    /// The other replicas that could be elected.
    pub electable_replicas: Vec<BrokerId>,
    pub origin: LeadershipOrigin,
}

/// How the replica became leader, which determines whether the lease wait applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeadershipOrigin {
    /// It was already the leader.
    Continued,
    /// No previous leader can hold a lease: leadership was transferred, or this is the first epoch.
    Uncontested,
    Elected,
}

/// Lease state. Exists only for partitions with more than one replica.
pub(super) struct LeaderLease {
    pub(super) quorum_confirmations: Rc<RefCell<QuorumConfirmations>>,
    pub(super) partition_epoch: i32,
    electable_replicas: Vec<BrokerId>,
    lease_wait_until: Option<Instant>,
    /// Leader transfer offers at this partition epoch that the controller has accepted or still
    /// may.
    pub(super) pending_transfers: u32,
    /// When the lease expired, and when that was first noticed.
    expiry: Option<(Option<Instant>, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseState {
    Valid,
    /// Expired, but still within [`GRACE_PERIOD`].
    InGracePeriod,
    Expired,
}

impl LeaderLease {
    fn lease_state(&mut self, followers: Option<&IsrTracker>, now: Instant) -> LeaseState {
        let until = self
            .confirmed_at(followers, now)
            .map(|at| at + LEASE_DURATION);
        if until > Some(now) {
            self.expiry = None;
            return LeaseState::Valid;
        }
        self.expiry.take_if(|(ended, _)| *ended != until);
        let (_, noticed) = *self.expiry.get_or_insert((until, now));
        match now < noticed + GRACE_PERIOD {
            true => LeaseState::InGracePeriod,
            false => LeaseState::Expired,
        }
    }

    /// The latest time at which no newer leader is known to have existed.
    fn confirmed_at(&self, followers: Option<&IsrTracker>, now: Instant) -> Option<Instant> {
        if self.pending_transfers > 0 {
            return None;
        }
        let by_electable = followers.and_then(|followers| {
            // A joining follower may already be in the ISR.
            let electable_replicas = self
                .electable_replicas
                .iter()
                .copied()
                .chain(followers.pending_isr_additions());
            let confirmed = electable_replicas.map(|electable| followers.confirmed_at(electable));
            confirmed.fold(Some(now), Option::min)
        });
        let quorum_confirmations = self.quorum_confirmations.borrow();
        let confirmed = by_electable.max(quorum_confirmations.confirmed_at());
        confirmed.filter(|at| quorum_confirmations.gives_lease(*at))
    }
}

/// Whether the voters alone give a lease to every leader on the shard that has offered no transfer.
pub fn quorum_gives_lease(confirmations: &QuorumConfirmations, now: Instant) -> bool {
    let is_valid = |at: Instant| confirmations.gives_lease(at) && now < at + LEASE_DURATION;
    confirmations.confirmed_at().is_some_and(is_valid)
}

impl Partition {
    /// Must be called with every [assignment](Partition::assign), without yielding in between.
    /// `None` means a single replica, which needs no lease.
    #[doc(hidden)]
    pub fn update_lease(&self, lease_inputs: Option<LeaseInputs<'_>>) {
        let mut leader_lease = self.inner.leader_lease.borrow_mut();
        let before = leader_lease.take();
        *leader_lease = lease_inputs.map(|lease_inputs| {
            let before = before.filter(|_| lease_inputs.origin == LeadershipOrigin::Continued);
            let lease_wait_until = match lease_inputs.origin {
                LeadershipOrigin::Elected if !is_planted(Canary::LeaseWaitSkipped) => {
                    Some(now() + LEASE_WAIT)
                }
                _ => before.as_ref().and_then(|it| it.lease_wait_until),
            };
            let same = before.filter(|it| it.partition_epoch == lease_inputs.partition_epoch);
            Box::new(LeaderLease {
                quorum_confirmations: Rc::clone(lease_inputs.quorum_confirmations),
                partition_epoch: lease_inputs.partition_epoch,
                electable_replicas: lease_inputs.electable_replicas,
                lease_wait_until,
                pending_transfers: same.as_ref().map_or(0, |it| it.pending_transfers),
                expiry: same.and_then(|it| it.expiry),
            })
        });
        drop(leader_lease);
        self.inner.resume_unless_offered();
    }

    /// Fails if the lease has expired.
    #[doc(hidden)]
    pub fn check_lease(&self) -> Result<(), ApiError> {
        self.inner.check_lease()
    }

    /// Like `Partition::list_offsets`, for a request that arrived at `asked`. A result that depends
    /// on the end of the log is returned only once leadership is confirmed as of that time, so it
    /// is never below an offset acknowledged before the request.
    #[doc(hidden)]
    pub fn list_confirmed_offsets(
        &self,
        command: ListOffsetsCommand,
        asked: Instant,
    ) -> LocalBoxFuture<'_, ListOffsetsOutcome> {
        Box::pin(async move {
            let depends_on_the_end = !matches!(
                command.query,
                OffsetSpec::EpochEnd(_) | OffsetSpec::Listed(OffsetQuery::Earliest)
            );
            let role_generation = self.inner.replica.borrow().role_generation();
            let outcome = self.list_offsets(command, asked).await;
            if depends_on_the_end
                && outcome.result.is_ok()
                && !is_planted(Canary::EndNotConfirmed)
                && let Err(rejection) = self.inner.confirm(role_generation, asked).await
            {
                return self.inner.rejected(rejection);
            }
            outcome
        })
    }

    pub(crate) fn reject_waiting_if_replaced(&self) {
        self.inner.reject_waiting_if_replaced();
    }

    /// Waits until the previous leader's lease has expired.
    #[doc(hidden)]
    pub async fn wait_for_previous_lease(&self) {
        if let Some(until) = self.inner.lease_wait_until() {
            sleep_until(until).await;
        }
    }
}

impl PartitionInner {
    /// On a follower, only the voters can confirm that its role is current.
    pub(super) fn lease_state(&self) -> LeaseState {
        match &mut *self.leader_lease.borrow_mut() {
            Some(leader_lease) if !is_planted(Canary::LeaseNeverExpires) => {
                leader_lease.lease_state(self.replica.borrow().isr_tracker(), now())
            }
            _ => LeaseState::Valid,
        }
    }

    pub(super) fn check_lease(&self) -> Result<(), ApiError> {
        match self.lease_state() {
            LeaseState::Valid => Ok(()),
            LeaseState::InGracePeriod | LeaseState::Expired => Err(self.lease_expired()),
        }
    }

    /// Fails if the lease has expired and this broker would not learn of a new leader.
    #[inline]
    pub(super) fn check_not_deposed(&self) -> Result<(), ApiError> {
        let is_outdated = |it: &LeaderLease| it.quorum_confirmations.borrow().is_outdated(now);
        let is_outdated = self
            .leader_lease
            .borrow()
            .as_deref()
            .is_some_and(is_outdated);
        match is_outdated {
            true => self.check_lease(),
            false => Ok(()),
        }
    }

    /// Fails pending produces if this leader has probably been replaced. On an isolated leader,
    /// acks=all produces would otherwise wait for their full timeout.
    pub(super) fn reject_waiting_if_replaced(&self) {
        if let Err(rejection) = self.check_not_deposed() {
            let mut completions = PartitionCompletions::default();
            (self.replica.borrow_mut()).reject_waiting_produces(&rejection, &mut completions);
            send_completions(&mut completions);
            if self.is_writing.get() {
                // An append that hangs on the disk would hold these until their timeout.
                for produce in self.mailbox.take_all() {
                    refuse(self, produce, rejection.clone());
                }
            }
        }
    }

    pub(super) async fn wait_for_lease(&self) -> Result<(), ApiError> {
        let role_generation = self.replica.borrow().role_generation();
        loop {
            match self.lease_state() {
                LeaseState::Valid => return Ok(()),
                LeaseState::Expired => return Err(self.lease_expired()),
                LeaseState::InGracePeriod => self.replica.borrow().check_leads()?,
            }
            // Boxed, so that this rare wait does not enlarge every produce's future.
            Box::pin(sleep(POLL_INTERVAL)).await;
            self.replica
                .borrow()
                .check_role_generation(role_generation)?;
        }
    }

    /// Replaces a non-retriable error with NOT_LEADER_OR_FOLLOWER if the lease has expired. The
    /// error may be due to records that this log lacks and the new leader has.
    pub(super) fn unless_lease_expired(&self, rejection: ApiError) -> ApiError {
        match rejection.code.is_retriable() {
            true => rejection,
            false => self.check_lease().err().unwrap_or(rejection),
        }
    }

    /// Waits for confirmation that no newer leader existed at `time`. This takes a round trip to
    /// the electable replicas, or the next heartbeat to the voters if one is down, and at most one
    /// lease.
    pub(super) async fn confirm(
        &self,
        role_generation: RoleGeneration,
        time: Instant,
    ) -> Result<(), ApiError> {
        loop {
            self.replica
                .borrow()
                .check_role_generation(role_generation)?;
            self.check_lease()?;
            if self.has_led_at(time) {
                return Ok(());
            }
            match self.request_echoes(time) {
                Some(echo) => drop(timeout(POLL_INTERVAL, echo.acknowledged()).await),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Requests an echo from each electable replica that has not confirmed since `time`. Returns
    /// one of them to wait on.
    fn request_echoes(&self, time: Instant) -> Option<SharedLeaseProbes> {
        let (leader_lease, replica) = (self.leader_lease.borrow(), self.replica.borrow());
        let followers = replica.isr_tracker()?;
        let electable_replicas = leader_lease.as_ref()?.electable_replicas.iter().copied();
        let echoes = electable_replicas
            .chain(followers.pending_isr_additions())
            .filter_map(|it| followers.echo_of(it));
        let mut awaited = None;
        for echo in echoes.filter(|it| it.get() < Some(time)) {
            echo.request(time);
            awaited = Some(echo);
        }
        awaited.cloned()
    }

    /// Whether leadership has been confirmed at or after `time`.
    pub(super) fn has_led_at(&self, time: Instant) -> bool {
        let (leader_lease, replica) = (self.leader_lease.borrow(), self.replica.borrow());
        let is_confirmed =
            |it: &LeaderLease| it.confirmed_at(replica.isr_tracker(), now()) >= Some(time);
        leader_lease.as_deref().is_none_or(is_confirmed) || is_planted(Canary::LeaseNeverExpires)
    }

    /// Fails with OFFSET_NOT_AVAILABLE during the lease wait, while the previous leader may still
    /// return a lower latest offset.
    pub(super) fn check_lease_wait_over(&self) -> Result<(), ApiError> {
        match self.lease_wait_until() {
            None => Ok(()),
            Some(_) => Err(ApiError::new(
                ErrorCode::OffsetNotAvailable,
                "the leader is new, and the previous leader's lease (its right to serve the \
                 partition) may not have expired yet: try again",
            )),
        }
    }

    fn lease_wait_until(&self) -> Option<Instant> {
        let until = self.leader_lease.borrow().as_ref()?.lease_wait_until;
        until.filter(|until| now() < *until)
    }

    pub(super) fn lease_expired(&self) -> ApiError {
        let message = match self.is_offered() {
            true => "a leader transfer is in progress for the partition: try again",
            false => {
                "the leader lease has expired: this broker reaches neither a majority of the \
                 voters nor all electable replicas. `corelog cluster describe` shows which are \
                 missing"
            }
        };
        let not_leading = self.replica.borrow().check_leads().err();
        not_leading.unwrap_or_else(|| ApiError::new(ErrorCode::NotLeaderOrFollower, message))
    }
}
