//! Whether a leader is one still, and whether the one before may take itself for one.
//!
//! A leader is *certain* for [`LEASE`] from when it asked, if one of these answered:
//!
//! - A majority of the voters, and its shard has applied all that their logs held. Another leader would be an entry on
//!   a majority, and two majorities share a voter.
//! - Every *rival*, which is a replica that could be elected, on the stream and in this epoch. The next leader is one
//!   of them, and stops confirming before it leads.
//!
//! So the next leader begins after that question, and keeps *quiet* until the lease has run out by any clock. Neither
//! matters to acks=all, which only the true set can complete, or to committed records, which are never wrong. Both matter
//! to what is answered from this replica's word alone. Decision 26 has the reasons and a model.
//!
//! The next leader acknowledges records within that lease. So the end of the log is told only when the leader has been
//! confirmed after the request came.
//!
//! A broker that reports trouble has itself deposed, and gives its leases up at once.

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

/// Outlasts a lease where one clock runs 5 % slow and the other 5 % fast.
const QUIET: Duration = Duration::from_millis(1110);
const _: () = assert!(QUIET.as_millis() * 95 >= LEASE.as_millis() * 105);

/// Most doubts are a heartbeat that is late. For so long after one was noticed, clients are not sent away for it.
const GRACE: Duration = Duration::from_millis(500);
/// Confirmations by the voters wake nobody: they come for all partitions at once, and hardly ever does one wait.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// What the metadata says of the leadership of a partition that has several replicas.
pub struct Terms<'a> {
    /// The shard's.
    pub freshness: &'a Rc<RefCell<Freshness>>,
    pub partition_epoch: i32,
    /// The other replicas that could be elected.
    pub rivals: Vec<BrokerId>,
    pub beginning: Beginning,
}

/// How the replica has come to its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// It has led without a break.
    Earlier,
    /// Just now, and no leader before it can be certain: it was handed the lead, or there was none.
    Undisputed,
    Elected,
}

/// Kept by a replica that is one of several.
pub(super) struct Certainty {
    freshness: Rc<RefCell<Freshness>>,
    pub(super) partition_epoch: i32,
    rivals: Vec<BrokerId>,
    quiet_until: Option<Instant>,
    /// Hand-overs at this partition epoch that the controller may have made, or may yet make.
    pub(super) offers: u32,
    /// The end of a lease, and when it was first found to be over.
    doubt: Option<(Option<Instant>, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confidence {
    Certain,
    /// In doubt, and within the [`GRACE`].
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

    /// No later leader had begun at that time.
    fn confirmed_at(&self, followers: Option<&InSync>, now: Instant) -> Option<Instant> {
        if self.offers > 0 {
            return None;
        }
        let by_rivals = followers.and_then(|followers| {
            // One that is joining may be in the set by now.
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
    /// To be called with every [assignment](Partition::assign), before anything else runs. `None`: it has no other
    /// replica, and so no doubts.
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

    /// Refuses if another broker may lead by now.
    #[doc(hidden)]
    pub fn check_certain(&self) -> Result<(), Refusal> {
        self.shared.check_certain()
    }

    /// As [`Partition::check_certain`], but it waits for a young doubt to pass.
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

    /// Produces at acks=all would wait for their whole timeout at a leader that is cut off.
    pub(crate) fn refuse_waiting_if_replaced(&self) {
        if let Err(refusal) = self.shared.check_not_replaced() {
            let mut answers = PartitionAnswers::default();
            (self.shared.replica.borrow_mut()).refuse_waiting_produces(&refusal, &mut answers);
            send(&mut answers);
        }
    }

    /// Returns when no earlier leader is certain any more.
    #[doc(hidden)]
    pub async fn quiet_is_over(&self) {
        if let Some(until) = self.shared.quiet_until() {
            sleep_until(until).await;
        }
    }
}

impl Shared {
    /// A follower has only the voters to tell it that its role is still its own.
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

    /// Refuses if it has no lease, and its broker would not learn of another leader.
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
            // Apart, or every produce would carry the memory of this future.
            Box::pin(sleep(LOOK_AGAIN)).await;
            self.replica.borrow().check_tenure(tenure)?;
        }
        self.check_certain()
    }

    /// A refusal that rests on what this log lacks is final to the client, and the next leader may have that.
    pub(super) fn unless_in_doubt(&self, refusal: Refusal) -> Refusal {
        match refusal.code.is_retriable() {
            true => refusal,
            false => self.check_certain().err().unwrap_or(refusal),
        }
    }

    /// Refuses a produce for what the log knows of its producer. A gap in its sequence is fatal to a producer, and the
    /// next leader takes records within this one's lease: so that is told only when it is known to have led just now.
    /// Later produces do not wait for it.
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

    /// Returns when it is known that no later leader had begun at `time`. That takes a round trip to the rivals, or the
    /// next heartbeat to the voters if a rival is away, and a lease at most.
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

    /// Asks the rivals that have confirmed nothing since `time`, and returns the echo of one of them.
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

    /// No later leader had begun at that time.
    fn has_led_at(&self, time: Instant) -> bool {
        let (certainty, replica) = (self.certainty.borrow(), self.replica.borrow());
        let is_confirmed = |it: &Certainty| it.confirmed_at(replica.in_sync(), now()) >= Some(time);
        certainty.as_deref().is_none_or(is_confirmed) || is_planted(Canary::LeaderNeverDoubts)
    }

    /// For who is told where the log ends: the leader before may still name an earlier end.
    pub(super) fn check_not_quiet(&self) -> Result<(), Refusal> {
        match self.quiet_until() {
            None => Ok(()),
            Some(_) => Err(Refusal::new(
                ErrorCode::OffsetNotAvailable,
                "the leader is new, and the one before may not know of it yet: try again",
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
            true => "the partition is being handed over to another broker: try again",
            false => {
                "another broker may lead the partition by now: this one hears neither from most \
                 voters nor from all replicas that could be elected. `corelog cluster describe` \
                 shows who is missing"
            }
        };
        let not_leading = self.replica.borrow().check_leads().err();
        not_leading.unwrap_or_else(|| Refusal::new(ErrorCode::NotLeaderOrFollower, words))
    }
}
