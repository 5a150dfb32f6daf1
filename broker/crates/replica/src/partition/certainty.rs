//! The leader lease, which stops a deposed leader from serving acks=1 produces, ListOffsets and
//! coordinator requests.
//!
//! The lease lasts [`LEASE`] from the time the leader sent a probe that was confirmed by either:
//!
//! - A majority of the controller quorum's voters, once this shard has applied everything in their
//!   logs. Electing another leader needs an entry on a majority, and any two majorities overlap.
//! - Every electable replica, on its replication stream and in this leader epoch. The next leader
//!   is one of them, and stops confirming before it takes over.
//!
//! So the next leader starts after that probe was sent. It then observes the *lease wait*, until
//! the old lease has expired on any clock. acks=all needs neither, because only the real ISR can
//! complete it, and nor do reads of committed records. They protect responses that rest on this
//! replica's state alone. Decision 26 has the rationale and a model.
//!
//! The next leader does acknowledge produces during the old lease. The latest offset is therefore
//! returned only if leadership was confirmed after the request arrived.
//!
//! A broker that reports a fault asks to be deposed, and gives up its leases immediately.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, ErrorCode, OffsetQuery};
use corelog_runtime::{Instant, now, sleep, sleep_until, spawn, timeout};
use corelog_types::{Freshness, LEASE, Refusal};
use futures_util::future::LocalBoxFuture;

use super::canary::{Canary, is_planted};
use super::echo::Echo;
use super::in_sync::InSync;
use super::replica::Tenure;
use super::reply::ProduceReply;
use super::request::{ListOffsetsCommand, ListOffsetsOutcome, OffsetQuestion};
use super::{Partition, PartitionAnswers, Shared, send};

/// Long enough to outlast a lease when one clock runs 5 % slow and the other 5 % fast.
const QUIET: Duration = Duration::from_millis(1110);
const _: () = assert!(QUIET.as_millis() * 95 >= LEASE.as_millis() * 105);

/// A lease usually expires because a heartbeat is late. From when the expiry is noticed, requests
/// wait this long for a renewal before they fail with NOT_LEADER_OR_FOLLOWER.
const GRACE: Duration = Duration::from_millis(500);
/// Waiters poll for confirmations from the voters. Those cover all partitions at once and are
/// rarely awaited, so they trigger no wake-up.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// The metadata that a replicated partition's lease depends on.
pub struct Terms<'a> {
    /// Shared by all partitions of the shard.
    pub freshness: &'a Rc<RefCell<Freshness>>,
    pub partition_epoch: i32,
    /// The other replicas that could be elected.
    pub rivals: Vec<BrokerId>,
    pub beginning: Beginning,
}

/// How the replica became leader, which determines whether the lease wait applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// It was already the leader.
    Earlier,
    /// No previous leader can hold a lease: leadership was transferred, or this is the first epoch.
    Undisputed,
    Elected,
}

/// Lease state. Exists only for partitions with more than one replica.
pub(super) struct Certainty {
    freshness: Rc<RefCell<Freshness>>,
    pub(super) partition_epoch: i32,
    rivals: Vec<BrokerId>,
    quiet_until: Option<Instant>,
    /// Leader transfer offers at this partition epoch that the controller has accepted or still
    /// may.
    pub(super) offers: u32,
    /// When the lease expired, and when that was first noticed.
    doubt: Option<(Option<Instant>, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confidence {
    Certain,
    /// Expired, but still within [`GRACE`].
    Wavering,
    InDoubt,
}

impl Certainty {
    fn confidence(&mut self, followers: Option<&InSync>, now: Instant) -> Confidence {
        let until = self.confirmed_at(followers, now).map(|at| at + LEASE);
        if until > Some(now) {
            self.doubt = None;
            return Confidence::Certain;
        }
        self.doubt.take_if(|(ended, _)| *ended != until);
        let (_, noticed) = *self.doubt.get_or_insert((until, now));
        match now < noticed + GRACE {
            true => Confidence::Wavering,
            false => Confidence::InDoubt,
        }
    }

    /// The latest time at which no newer leader is known to have existed.
    fn confirmed_at(&self, followers: Option<&InSync>, now: Instant) -> Option<Instant> {
        if self.offers > 0 {
            return None;
        }
        let by_rivals = followers.and_then(|followers| {
            // A joining follower may already be in the ISR.
            let rivals = self.rivals.iter().copied().chain(followers.joining());
            let confirmed = rivals.map(|rival| followers.confirmed_at(rival));
            confirmed.fold(Some(now), Option::min)
        });
        let freshness = self.freshness.borrow();
        let confirmed = by_rivals.max(freshness.as_of());
        confirmed.filter(|at| freshness.gives_lease(*at))
    }
}

impl Partition {
    /// Must be called with every [assignment](Partition::assign), without yielding in between.
    /// `None` means a single replica, which needs no lease.
    #[doc(hidden)]
    pub fn take_terms(&self, terms: Option<Terms<'_>>) {
        let mut certainty = self.shared.certainty.borrow_mut();
        let before = certainty.take();
        *certainty = terms.map(|terms| {
            let before = before.filter(|_| terms.beginning == Beginning::Earlier);
            let quiet_until = match terms.beginning {
                Beginning::Elected if !is_planted(Canary::NewLeaderNotQuiet) => Some(now() + QUIET),
                _ => before.as_ref().and_then(|it| it.quiet_until),
            };
            let same = before.filter(|it| it.partition_epoch == terms.partition_epoch);
            Box::new(Certainty {
                freshness: Rc::clone(terms.freshness),
                partition_epoch: terms.partition_epoch,
                rivals: terms.rivals,
                quiet_until,
                offers: same.as_ref().map_or(0, |it| it.offers),
                doubt: same.and_then(|it| it.doubt),
            })
        });
    }

    /// Fails if the lease has expired.
    #[doc(hidden)]
    pub fn check_certain(&self) -> Result<(), Refusal> {
        self.shared.check_certain()
    }

    /// Like [`Partition::check_certain`], but waits for a renewal during the grace period.
    #[doc(hidden)]
    pub async fn certain(&self) -> Result<(), Refusal> {
        self.shared.certain().await
    }

    /// As `Partition::list_offsets`, for a request that came at `asked`. An answer that depends on where the log ends
    /// is given only if no later leader had begun by then: it is never below what was acknowledged before the request.
    #[doc(hidden)]
    pub fn list_confirmed_offsets(
        &self,
        command: ListOffsetsCommand,
        asked: Instant,
    ) -> LocalBoxFuture<'_, ListOffsetsOutcome> {
        Box::pin(async move {
            let depends_on_the_end = !matches!(
                command.query,
                OffsetQuestion::EpochEnd(_) | OffsetQuestion::Listed(OffsetQuery::Earliest)
            );
            let tenure = self.shared.replica.borrow().tenure();
            let outcome = self.list_offsets(command).await;
            if depends_on_the_end
                && outcome.result.is_ok()
                && !is_planted(Canary::EndNotConfirmed)
                && let Err(refusal) = self.shared.confirm(tenure, asked).await
            {
                return self.shared.refused(refusal);
            }
            outcome
        })
    }

    /// Fails pending produces if this leader has probably been replaced. On an isolated leader,
    /// acks=all produces would otherwise wait for their full timeout.
    pub(crate) fn refuse_waiting_if_replaced(&self) {
        if let Err(refusal) = self.shared.check_not_replaced() {
            let mut answers = PartitionAnswers::default();
            (self.shared.replica.borrow_mut()).refuse_waiting_produces(&refusal, &mut answers);
            send(&mut answers);
        }
    }

    /// Waits until the previous leader's lease has expired.
    #[doc(hidden)]
    pub async fn quiet_is_over(&self) {
        if let Some(until) = self.shared.quiet_until() {
            sleep_until(until).await;
        }
    }
}

impl Shared {
    /// On a follower, only the voters can confirm that its role is current.
    pub(super) fn confidence(&self) -> Confidence {
        match &mut *self.certainty.borrow_mut() {
            Some(certainty) if !is_planted(Canary::LeaderNeverDoubts) => {
                certainty.confidence(self.replica.borrow().in_sync(), now())
            }
            _ => Confidence::Certain,
        }
    }

    pub(super) fn check_certain(&self) -> Result<(), Refusal> {
        match self.confidence() {
            Confidence::Certain => Ok(()),
            Confidence::Wavering | Confidence::InDoubt => Err(self.in_doubt()),
        }
    }

    /// Fails if the lease has expired and this broker would not learn of a new leader.
    pub(super) fn check_not_replaced(&self) -> Result<(), Refusal> {
        let is_outdated = |it: &Certainty| it.freshness.borrow().is_outdated(now);
        let is_outdated = self.certainty.borrow().as_deref().is_some_and(is_outdated);
        match is_outdated {
            true => self.check_certain(),
            false => Ok(()),
        }
    }

    pub(super) async fn certain(&self) -> Result<(), Refusal> {
        let tenure = self.replica.borrow().tenure();
        while self.confidence() == Confidence::Wavering {
            self.replica.borrow().check_leads()?;
            // Boxed, so that this rare wait does not enlarge every produce's future.
            Box::pin(sleep(LOOK_AGAIN)).await;
            self.replica.borrow().check_tenure(tenure)?;
        }
        self.check_certain()
    }

    /// Replaces a non-retriable error with NOT_LEADER_OR_FOLLOWER if the lease has expired. The
    /// error may be due to records that this log lacks and the new leader has.
    pub(super) fn unless_in_doubt(&self, refusal: Refusal) -> Refusal {
        match refusal.code.is_retriable() {
            true => refusal,
            false => self.check_certain().err().unwrap_or(refusal),
        }
    }

    /// Rejects a produce because of its producer state.
    ///
    /// OUT_OF_ORDER_SEQUENCE_NUMBER is fatal to a producer, and a new leader may have accepted the
    /// missing batches during this lease. That error is therefore sent only after a fresh
    /// leadership confirmation, from a separate task so that later produces are not delayed.
    pub(super) fn refuse_producer(self: &Rc<Self>, reply: ProduceReply, refusal: Refusal) {
        let (refusal, asked) = (self.unless_in_doubt(refusal), now());
        if refusal.code != ErrorCode::OutOfOrderSequenceNumber || self.has_led_at(asked) {
            return self.refuse(reply, refusal);
        }
        let (shared, tenure) = (Rc::clone(self), self.replica.borrow().tenure());
        spawn(async move {
            let doubt = shared.confirm(tenure, asked).await.err();
            shared.refuse(reply, doubt.unwrap_or(refusal));
        })
        .detach();
    }

    /// Waits for confirmation that no newer leader existed at `time`. This takes a round trip to
    /// the electable replicas, or the next heartbeat to the voters if one is down, and at most one
    /// lease.
    async fn confirm(&self, tenure: Tenure, time: Instant) -> Result<(), Refusal> {
        loop {
            self.replica.borrow().check_tenure(tenure)?;
            self.check_certain()?;
            if self.has_led_at(time) {
                return Ok(());
            }
            match self.request_echoes(time) {
                Some(echo) => drop(timeout(LOOK_AGAIN, echo.heard()).await),
                None => sleep(LOOK_AGAIN).await,
            }
        }
    }

    /// Requests an echo from each electable replica that has not confirmed since `time`. Returns
    /// one of them to wait on.
    fn request_echoes(&self, time: Instant) -> Option<Echo> {
        let (certainty, replica) = (self.certainty.borrow(), self.replica.borrow());
        let followers = replica.in_sync()?;
        let rivals = certainty.as_ref()?.rivals.iter().copied();
        let echoes = rivals
            .chain(followers.joining())
            .filter_map(|it| followers.echo_of(it));
        let mut awaited = None;
        for echo in echoes.filter(|it| it.get() < Some(time)) {
            echo.request(time);
            awaited = Some(echo);
        }
        awaited.cloned()
    }

    /// Whether leadership has been confirmed at or after `time`.
    fn has_led_at(&self, time: Instant) -> bool {
        let (certainty, replica) = (self.certainty.borrow(), self.replica.borrow());
        let is_confirmed = |it: &Certainty| it.confirmed_at(replica.in_sync(), now()) >= Some(time);
        certainty.as_deref().is_none_or(is_confirmed) || is_planted(Canary::LeaderNeverDoubts)
    }

    /// Fails with OFFSET_NOT_AVAILABLE during the lease wait, while the previous leader may still
    /// return a lower latest offset.
    pub(super) fn check_not_quiet(&self) -> Result<(), Refusal> {
        match self.quiet_until() {
            None => Ok(()),
            Some(_) => Err(Refusal::new(
                ErrorCode::OffsetNotAvailable,
                "the leader is new, and the previous leader's lease may not have expired yet: try \
                 again",
            )),
        }
    }

    fn quiet_until(&self) -> Option<Instant> {
        let until = self.certainty.borrow().as_ref()?.quiet_until;
        until.filter(|until| now() < *until)
    }

    pub(super) fn in_doubt(&self) -> Refusal {
        let is_offered = (self.certainty.borrow().as_ref()).is_some_and(|it| it.offers > 0);
        let words = match is_offered {
            true => "a leader transfer is in progress for the partition: try again",
            false => {
                "the leader lease has expired: this broker reaches neither a majority of the \
                 voters nor all electable replicas. `corelog cluster describe` shows which are \
                 missing"
            }
        };
        let not_leading = self.replica.borrow().check_leads().err();
        not_leading.unwrap_or_else(|| Refusal::new(ErrorCode::NotLeaderOrFollower, words))
    }
}
