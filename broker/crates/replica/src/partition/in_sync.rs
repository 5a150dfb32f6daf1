//! What a leader knows of its followers: how far each has come, who counts for the high watermark, and who is
//! to join or leave the in-sync set. No I/O; time comes in as an argument.
//!
//! 1. The high watermark is the lowest offset that reached the topic's durability, over the leader, the set that
//!    the controller has committed, and every follower that is joining. It stands still while the committed set
//!    is below the minimum.
//! 2. Nothing of a follower counts before its log was found to agree, in this epoch (KAFKA-13141).
//! 3. **Leaving:** who has not met the log end for too long is proposed for removal. It counts until the
//!    controller has committed that (KIP-497).
//! 4. **Joining:** who has met the log end as it was one round before holds the high watermark back: under load it
//!    would never meet it. It is proposed once it has all below that mark and below the leader's epoch, has
//!    flushed what transactions were told is flushed, and has deleted what the leader has.
//! 5. One change is under way at a time.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, Durability, LeaderEpoch, Offset};
use corelog_runtime::Instant;

use super::assignment::Assignment;
use super::canary::{Canary, is_planted};
pub(super) use super::echo::Echo;
use super::replication::{InSyncChange, Reached};

/// Many times what lies between two echoes of a stream that works.
const LONG_SILENCE: Duration = Duration::from_secs(3);

/// The followers of one leader in one epoch.
#[derive(Debug, Default)]
pub(super) struct InSync {
    /// In the order of the assignment.
    followers: Vec<Progress>,
    /// The leader's and the partition's, by the last assignment.
    epochs: Option<(LeaderEpoch, i32)>,
    /// [`Assignment::min_in_sync`]
    minimum: usize,
    /// The leader's.
    pub(super) durability: Durability,
    proposed: Option<InSyncChange>,
    /// Where followers are asked to start their logs.
    log_start: Option<Offset>,
    /// What a read has found wrong with the leader's log, until the next review.
    pub(super) damage: Option<String>,
}

#[derive(Debug)]
struct Progress {
    broker: BrokerId,
    /// It is in the committed set.
    is_member: bool,
    is_joining: bool,
    agreed: Option<Agreed>,
    /// The log end that it is to meet, and since when. Absent while it has everything.
    round: Option<(Offset, Instant)>,
    /// How long it took to meet the log end the last time.
    last_round: Option<Duration>,
    /// Its durable end, when it last agreed.
    known_end: Option<Offset>,
    /// Of the stream on which it follows in this epoch.
    echo: Option<Echo>,
    /// It has said that it cannot go on: nobody need wait to find that out.
    has_given_up: bool,
}

/// A follower whose log is a beginning of the leader's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Agreed {
    pub(super) broker_epoch: i64,
    pub(super) reached: Reached,
    /// The leader's, when it agreed.
    pub(super) dropped_tombstones_end: Offset,
}

/// Below these offsets all who count hold the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ends {
    /// At the topic's durability.
    pub(super) durable: Offset,
    pub(super) flushed: Offset,
}

/// Where the leader stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderMarks {
    pub(super) log_start: Offset,
    pub(super) epoch_start: Offset,
    pub(super) high_watermark: Offset,
    /// Below it lie the batches and markers that transactions of this epoch were told are flushed everywhere.
    pub(super) transactions_end: Offset,
    pub(super) log_end: Offset,
}

impl Ends {
    pub(super) const NONE: Self = Self::at(Offset::ZERO);
    pub(super) const ALL: Self = Self::at(Offset::new(i64::MAX));

    const fn at(end: Offset) -> Self {
        Self {
            durable: end,
            flushed: end,
        }
    }
}

impl InSync {
    /// Takes the set that the controller has committed. A proposal from before it can be made no more.
    pub(super) fn update(&mut self, assignment: &Assignment<'_>) {
        self.minimum = assignment.min_in_sync;
        let epochs = Some((assignment.leader_epoch, assignment.partition_epoch));
        if std::mem::replace(&mut self.epochs, epochs) == epochs {
            return;
        }
        self.proposed = None;
        let mut known = std::mem::take(&mut self.followers);
        for &broker in assignment
            .replicas
            .iter()
            .filter(|it| **it != assignment.broker)
        {
            let mut follower = match known.iter().position(|it| it.broker == broker) {
                Some(index) => known.swap_remove(index),
                None => Progress::new(broker),
            };
            let is_member = assignment.in_sync_replicas.contains(&broker);
            if follower.is_member != is_member {
                (follower.is_member, follower.is_joining) = (is_member, false);
                follower.last_round = None;
            }
            self.followers.push(follower);
        }
    }

    /// Notes what came of comparing a follower's log with the leader's. False if the broker has no replica.
    pub(super) fn compared(&mut self, broker: BrokerId, agreed: Option<Agreed>) -> bool {
        let Some(follower) = self.followers.iter_mut().find(|it| it.broker == broker) else {
            return false;
        };
        follower.agreed = agreed;
        if let Some(agreed) = agreed {
            follower.known_end = Some(agreed.reached.durable_end_offset);
            follower.has_given_up = false;
        }
        if !follower.counts() {
            (follower.round, follower.last_round) = (None, None);
        }
        true
    }

    /// A follower has named this epoch on the stream whose echo this is.
    pub(super) fn follows_on(&mut self, broker: BrokerId, echo: &Echo) {
        if let Some(follower) = self.followers.iter_mut().find(|it| it.broker == broker) {
            follower.echo = Some(Rc::clone(echo));
        }
    }

    /// No stream carries the partition to a follower any more. One that has given up leaves the set at once.
    pub(super) fn parted(&mut self, broker: BrokerId, has_given_up: bool, now: Instant) {
        self.compared(broker, None);
        if let Some(follower) = self.followers.iter_mut().find(|it| it.broker == broker) {
            // The silence that ended the stream counts, or each idle partition would wait for it anew.
            let heard = follower.echo.take().and_then(|it| it.get());
            if let Some(heard) =
                heard.filter(|at| follower.is_member && now.duration_since(*at) > LONG_SILENCE)
            {
                let (_, since) = follower.round.get_or_insert((Offset::ZERO, heard));
                *since = heard.min(*since);
            }
            follower.has_given_up |= has_given_up && follower.counts();
        }
    }

    /// At this time of the leader's clock, the follower had not gone on to a later epoch.
    pub(super) fn confirmed_at(&self, broker: BrokerId) -> Option<Instant> {
        self.echo_of(broker)?.get()
    }

    /// Of the stream on which it follows in this epoch.
    pub(super) fn echo_of(&self, broker: BrokerId) -> Option<&Echo> {
        self.follower(broker)?.echo.as_ref()
    }

    /// It is in the committed set.
    pub(super) fn is_member(&self, broker: BrokerId) -> bool {
        self.follower(broker).is_some_and(|it| it.is_member)
    }

    /// The high watermark waits for it.
    pub(super) fn counts(&self, broker: BrokerId) -> bool {
        self.follower(broker).is_some_and(Progress::counts)
    }

    /// A [review](InSync::review) will find nothing before the log grows or a follower speaks.
    pub(super) fn is_settled(&self) -> bool {
        let is_settled = |it: &Progress| match it.is_member {
            true => it.round.is_none(),
            false => it.agreed.is_none() && !it.is_joining,
        };
        self.proposed.is_none() && self.followers.iter().all(is_settled)
    }

    /// Of each follower: where its log was last known to end, and since when it has lacked what it is to meet.
    pub(super) fn lags(&self) -> impl Iterator<Item = (BrokerId, Option<Offset>, Option<Instant>)> {
        let lag = |it: &Progress| (it.broker, it.known_end, it.round.map(|(_, since)| since));
        self.followers.iter().map(lag)
    }

    fn follower(&self, broker: BrokerId) -> Option<&Progress> {
        self.followers.iter().find(|it| it.broker == broker)
    }

    pub(super) fn joining(&self) -> impl Iterator<Item = BrokerId> {
        let joining = self.followers.iter().filter(|it| it.is_joining);
        joining.map(|it| it.broker)
    }

    pub(super) fn agreed(&self, broker: BrokerId) -> Option<&Agreed> {
        self.followers
            .iter()
            .find(|it| it.broker == broker)?
            .agreed
            .as_ref()
    }

    /// How far a follower has the log at the leader's durability.
    pub(super) fn durable_end_of(&self, broker: BrokerId) -> Option<Offset> {
        Some(durable_end(self.agreed(broker)?.reached, self.durability))
    }

    /// Only what this follower has flushed counts, so it has to be asked to flush.
    pub(super) fn needs_flush_of(&self, follower: &Agreed) -> bool {
        counts_only_flushed(follower.reached, self.durability)
    }

    /// Notes how far a follower has come. False if its log was not found to agree.
    pub(super) fn reached(
        &mut self,
        broker: BrokerId,
        reached: Reached,
        log_end: Offset,
        now: Instant,
    ) -> bool {
        let follower = self.followers.iter_mut().find(|it| it.broker == broker);
        let Some(follower) = follower else {
            return false;
        };
        let Some(agreed) = &mut follower.agreed else {
            return false;
        };
        agreed.reached = reached;
        follower.known_end = Some(reached.durable_end_offset);
        follower.chase(log_end, self.durability, now);
        true
    }

    /// How far the followers let the high watermark rise.
    pub(super) fn ends(&self) -> Ends {
        if self.shortage().is_some() {
            return Ends::NONE;
        }
        self.counted()
            .fold(Ends::ALL, |all, reached| match reached {
                None => Ends::NONE,
                Some(reached) if is_planted(Canary::CountBeforeDurable) => {
                    Ends::at(all.durable.min(reached.log_end_offset))
                }
                Some(reached) => Ends {
                    durable: all.durable.min(durable_end(reached, self.durability)),
                    flushed: all.flushed.min(reached.flushed_end_offset),
                },
            })
    }

    /// The size of the committed set and the minimum, if it is below that.
    pub(super) fn shortage(&self) -> Option<(usize, usize)> {
        let size = 1 + self.followers.iter().filter(|it| it.is_member).count();
        (size < self.minimum && !is_planted(Canary::MinimumIgnored)).then_some((size, self.minimum))
    }

    /// Has followers start their logs at a committed offset. True if that is news.
    pub(super) fn ask_for_log_start(&mut self, start: Offset) -> bool {
        let is_news = self.log_start < Some(start);
        self.log_start = self.log_start.max(Some(start));
        is_news
    }

    /// Where followers are to start their logs, if the leader's starts at `own`.
    pub(super) fn log_start_for_followers(&self, own: Offset) -> Offset {
        self.log_start.map_or(own, |asked| asked.max(own))
    }

    /// How much of what was asked for all who count have deleted.
    pub(super) fn confirmed_log_start(&self) -> Offset {
        (self.log_start).map_or(Offset::ZERO, |asked| asked.min(self.lowest_log_start()))
    }

    /// Of all who count. Zero below the minimum, where one that has left may lead next.
    pub(super) fn lowest_log_start(&self) -> Offset {
        if self.shortage().is_some() {
            return Offset::ZERO;
        }
        let starts = self.counted().map(|it| it.map(|it| it.log_start_offset));
        starts
            .fold(Some(Offset::new(i64::MAX)), Option::min)
            .unwrap_or(Offset::ZERO)
    }

    /// Looks who is to join or to leave, and returns the change that is under way: the same one again, until the
    /// controller has answered. A follower may take `lag_max` to meet the log end. `is_live` says whether a
    /// broker is unfenced, under that broker epoch.
    pub(super) fn review(
        &mut self,
        leader: LeaderMarks,
        now: Instant,
        lag_max: Duration,
        is_live: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<&InSyncChange> {
        let (leader_epoch, partition_epoch) = self.epochs?;
        let log_start = self.log_start_for_followers(leader.log_start);
        // Nobody knows where the transactions of earlier leaders end.
        let flushed_end = leader.transactions_end.max(leader.epoch_start);
        let (mut joining, mut leaving) = (Vec::new(), Vec::new());
        for follower in &mut self.followers {
            let broker = follower.broker;
            follower.chase(leader.log_end, self.durability, now);
            let lags =
                (follower.round).is_some_and(|(_, since)| now.duration_since(since) > lag_max);
            if follower.is_member {
                leaving.extend((lags || follower.has_given_up).then_some(broker));
                continue;
            }
            let mut proposed = self.proposed.iter().flat_map(|it| &it.joining);
            if proposed.any(|(it, _)| *it == broker) {
                continue;
            }
            let keeps_up = !lags && follower.last_round.is_some_and(|took| took <= lag_max);
            let keeps_up = keeps_up || is_planted(Canary::JoinBelowHighWatermark);
            let live = follower
                .agreed
                .filter(|it| keeps_up && is_live(broker, it.broker_epoch));
            follower.is_joining = live.is_some();
            let is_complete = |it: &Agreed| {
                durable_end(it.reached, self.durability)
                    >= leader.high_watermark.max(leader.epoch_start)
                    && it.reached.flushed_end_offset >= flushed_end
                    && it.reached.log_start_offset >= log_start
                    || is_planted(Canary::JoinBelowHighWatermark)
            };
            joining.extend(live.filter(is_complete).map(|it| (broker, it.broker_epoch)));
        }
        if self.proposed.is_none() && joining.len() + leaving.len() > 0 {
            self.proposed = Some(InSyncChange {
                leader_epoch,
                partition_epoch,
                joining,
                leaving,
            });
        }
        self.proposed.as_ref()
    }

    /// The controller has not made this change, and never will.
    pub(super) fn refused(&mut self, change: &InSyncChange) {
        self.proposed.take_if(|proposed| proposed == change);
    }

    /// How far each has come who counts.
    fn counted(&self) -> impl Iterator<Item = Option<Reached>> {
        let is_leaving = |broker| self.proposed.iter().any(|it| it.leaving.contains(&broker));
        let is_let_go = move |broker| is_planted(Canary::ShrinkNotAwaited) && is_leaving(broker);
        let counted = self
            .followers
            .iter()
            .filter(move |it| it.counts() && !is_let_go(it.broker));
        counted.map(|it| it.agreed.map(|agreed| agreed.reached))
    }
}

impl Progress {
    fn new(broker: BrokerId) -> Self {
        Self {
            broker,
            is_member: false,
            is_joining: false,
            agreed: None,
            round: None,
            last_round: None,
            known_end: None,
            echo: None,
            has_given_up: false,
        }
    }

    fn counts(&self) -> bool {
        self.is_member || self.is_joining
    }

    /// Ends its round if it has met that log end, and begins the next if the log has grown. Time counts only
    /// while it lacks something, so the followers of an idle partition need not say a word. What it has is what is
    /// durable: one whose disk stalls holds everybody up as much as one that hears nothing.
    fn chase(&mut self, log_end: Offset, durability: Durability, now: Instant) {
        let has = self.agreed.map(|it| durable_end(it.reached, durability));
        if has >= Some(log_end) {
            (self.round, self.last_round) = (None, Some(Duration::ZERO));
            return;
        }
        if let Some((_, since)) = self.round.take_if(|(end, _)| has >= Some(*end)) {
            self.last_round = Some(now.duration_since(since));
        }
        self.round.get_or_insert((log_end, now));
    }
}

/// A follower tells what is durable by the setting that it knows, which may be weaker than the leader's.
fn durable_end(reached: Reached, durability: Durability) -> Offset {
    match counts_only_flushed(reached, durability) {
        true => reached.durable_end_offset.min(reached.flushed_end_offset),
        false => reached.durable_end_offset,
    }
}

/// A follower at `memory` does not tell what it has written.
fn counts_only_flushed(reached: Reached, durability: Durability) -> bool {
    match durability {
        Durability::Sync => true,
        Durability::Written => reached.is_at_memory,
        Durability::Memory => false,
    }
}

#[cfg(test)]
mod tests;
