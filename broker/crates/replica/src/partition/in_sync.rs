//! ISR tracking on the leader: follower offsets, the high watermark, and ISR shrinks and
//! expansions. No I/O; the caller passes in the time.
//!
//! 1. The high watermark is the lowest durable end offset of the leader, the committed ISR and all
//!    joining followers. It does not advance while the committed ISR is below
//!    `min.insync.replicas`.
//! 2. A follower's offsets count only after its divergence check has passed in this epoch
//!    (KAFKA-13141).
//! 3. **Shrink:** a follower that has not caught up to the log end offset for too long is proposed
//!    for removal. It counts until the controller commits the change (KIP-497).
//! 4. **Expand:** a follower that has reached the log end offset of one round ago is *joining*, and
//!    holds back the high watermark; under load it would never reach it otherwise. It is proposed
//!    once it has reached the high watermark and the epoch's start offset, has fsynced all
//!    acknowledged transactional data, and has caught up with the leader's log start offset.
//! 5. At most one change is in flight.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{BrokerId, Durability, LeaderEpoch, Offset};
use corelog_runtime::Instant;

use super::assignment::Assignment;
use super::canary::{Canary, is_planted};
pub(super) use super::lease_probes::SharedLeaseProbes;
use super::replication::{FollowerOffsets, IsrChange};

/// Far longer than the interval between echoes on a healthy stream.
const LONG_SILENCE: Duration = Duration::from_secs(3);

/// A leader's view of its followers during one leader epoch.
#[derive(Debug, Default)]
pub(super) struct IsrTracker {
    /// In the order of the assignment.
    followers: Vec<FollowerState>,
    /// The leader epoch and partition epoch of the latest assignment.
    epochs: Option<(LeaderEpoch, i32)>,
    /// [`Assignment::min_in_sync`]
    minimum: usize,
    /// The topic's durability as configured on the leader.
    pub(super) durability: Durability,
    proposed: Option<IsrChange>,
    /// The log start offset requested of the followers.
    log_start: Option<Offset>,
    /// Another replica may have records below the log start offset that nobody has deleted.
    pub(super) is_start_in_doubt: bool,
    /// Corruption that was found in the leader's memory. Taken by the next ISR check.
    pub(super) damage: Option<String>,
}

#[derive(Debug)]
struct FollowerState {
    broker: BrokerId,
    /// In the committed ISR.
    is_member: bool,
    is_joining: bool,
    agreed: Option<Agreed>,
    /// The current catch-up round: the log end offset to reach, and when the round began. `None`
    /// while fully caught up.
    round: Option<(Offset, Instant)>,
    /// Duration of the last completed catch-up round.
    last_round: Option<Duration>,
    /// The last durable end offset it reported. Survives a disconnect, for lag metrics.
    known_end: Option<Offset>,
    /// The echo of its replication stream in this epoch.
    echo: Option<SharedLeaseProbes>,
    /// It reported that it cannot continue, so it leaves the ISR without waiting for the lag
    /// timeout.
    has_given_up: bool,
    /// When it was first found without a session, if it has made no progress since. Where only large
    /// packets are lost, new sessions begin and carry nothing.
    stalled_since: Option<Instant>,
}

/// State of a follower that has passed the divergence check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Agreed {
    pub(super) broker_epoch: i64,
    pub(super) reached: FollowerOffsets,
    /// The leader's value at the time of the check.
    pub(super) dropped_tombstones_end: Offset,
}

/// End offsets reached by all followers that the high watermark waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReplicatedOffsets {
    /// At the topic's durability.
    pub(super) durable: Offset,
    pub(super) flushed: Offset,
}

/// The leader's offsets, as input to an ISR check.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderOffsets {
    pub(super) log_start: Offset,
    pub(super) epoch_start: Offset,
    pub(super) high_watermark: Offset,
    /// End of this epoch's transactional batches and markers that were acknowledged as fsynced on
    /// the ISR.
    pub(super) transactions_end: Offset,
    pub(super) log_end: Offset,
}

impl ReplicatedOffsets {
    pub(super) const NONE: Self = Self::at(Offset::ZERO);
    pub(super) const ALL: Self = Self::at(Offset::new(i64::MAX));

    const fn at(end: Offset) -> Self {
        Self {
            durable: end,
            flushed: end,
        }
    }
}

impl IsrTracker {
    /// Applies the committed ISR. A change of either epoch invalidates the pending proposal.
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
                None => FollowerState::new(broker),
            };
            let is_member = assignment.in_sync_replicas.contains(&broker);
            if follower.is_member != is_member {
                (follower.is_member, follower.is_joining) = (is_member, false);
                follower.last_round = None;
            }
            self.followers.push(follower);
        }
    }

    /// Records the result of a divergence check. Returns false if the broker is not a replica.
    pub(super) fn compared(&mut self, broker: BrokerId, agreed: Option<Agreed>) -> bool {
        let Some(follower) = self.followers.iter_mut().find(|it| it.broker == broker) else {
            return false;
        };
        follower.agreed = agreed;
        if let Some(agreed) = agreed {
            follower.set_known_end(agreed.reached.durable_end_offset);
            follower.has_given_up = false;
        }
        if !follower.counts() {
            (follower.round, follower.last_round) = (None, None);
        }
        true
    }

    /// Records the stream on which a follower follows this epoch.
    pub(super) fn set_echo(&mut self, broker: BrokerId, echo: &SharedLeaseProbes) {
        if let Some(follower) = self.followers.iter_mut().find(|it| it.broker == broker) {
            follower.echo = Some(Rc::clone(echo));
        }
    }

    /// Records the end of a follower's session. One that has given up is proposed for removal at
    /// the next ISR check.
    pub(super) fn disconnected(&mut self, broker: BrokerId, has_given_up: bool, now: Instant) {
        self.compared(broker, None);
        if let Some(follower) = self.followers.iter_mut().find(|it| it.broker == broker) {
            // Count the silence that ended the stream as lag. Otherwise each idle partition would
            // restart the timeout.
            let acknowledged = follower.echo.take().and_then(|it| it.get());
            if let Some(acknowledged) = acknowledged
                .filter(|at| follower.is_member && now.duration_since(*at) > LONG_SILENCE)
            {
                let (_, since) = follower.round.get_or_insert((Offset::ZERO, acknowledged));
                *since = acknowledged.min(*since);
            }
            follower.stalled_since.get_or_insert(now);
            follower.has_given_up |= has_given_up && follower.counts();
        }
    }

    /// The latest time, on the leader's clock, at which the follower is known to have been in this
    /// epoch.
    pub(super) fn confirmed_at(&self, broker: BrokerId) -> Option<Instant> {
        self.echo_of(broker)?.get()
    }

    /// The echo of the follower's replication stream in this epoch.
    pub(super) fn echo_of(&self, broker: BrokerId) -> Option<&SharedLeaseProbes> {
        self.follower(broker)?.echo.as_ref()
    }

    /// Whether nothing has reached the follower for a while. One that keeps its session is never cut
    /// off, however long a batch takes: it would close a stream that brings no bytes.
    pub(super) fn is_cut_off(&self, broker: BrokerId, now: Instant) -> bool {
        let since = self.follower(broker).and_then(|it| it.stalled_since);
        since.is_some_and(|it| now.duration_since(it) >= LONG_SILENCE)
    }

    /// Whether the broker is in the committed ISR.
    pub(super) fn is_member(&self, broker: BrokerId) -> bool {
        self.follower(broker).is_some_and(|it| it.is_member)
    }

    /// Whether the high watermark waits for this broker.
    pub(super) fn counts(&self, broker: BrokerId) -> bool {
        self.follower(broker).is_some_and(FollowerState::counts)
    }

    pub(super) fn has_proposal(&self) -> bool {
        self.proposed.is_some()
    }

    /// Whether `review` can be skipped until the log grows or a follower reports.
    pub(super) fn is_settled(&self) -> bool {
        let is_settled = |it: &FollowerState| match it.is_member {
            true => it.round.is_none(),
            false => it.agreed.is_none() && !it.is_joining,
        };
        self.proposed.is_none() && self.followers.iter().all(is_settled)
    }

    /// For each follower: its last known end offset, and the start of its current catch-up round.
    pub(super) fn lags(&self) -> impl Iterator<Item = (BrokerId, Option<Offset>, Option<Instant>)> {
        let lag = |it: &FollowerState| (it.broker, it.known_end, it.round.map(|(_, since)| since));
        self.followers.iter().map(lag)
    }

    fn follower(&self, broker: BrokerId) -> Option<&FollowerState> {
        self.followers.iter().find(|it| it.broker == broker)
    }

    pub(super) fn pending_isr_additions(&self) -> impl Iterator<Item = BrokerId> {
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

    /// A follower's end offset at the leader's durability level.
    pub(super) fn durable_end_of(&self, broker: BrokerId) -> Option<Offset> {
        Some(durable_end(self.agreed(broker)?.reached, self.durability))
    }

    /// Whether only this follower's fsynced records count, so that it must be told to fsync.
    pub(super) fn needs_flush_of(&self, follower: &Agreed) -> bool {
        counts_only_flushed(follower.reached, self.durability)
    }

    /// Records a follower's offsets. Returns false if it has not passed the divergence check.
    pub(super) fn reached(
        &mut self,
        broker: BrokerId,
        reached: FollowerOffsets,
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
        follower.set_known_end(reached.durable_end_offset);
        follower.update_lag(log_end, self.durability, now);
        true
    }

    /// The limit that the followers put on the high watermark.
    pub(super) fn ends(&self) -> ReplicatedOffsets {
        if self.under_min_isr().is_some() {
            return ReplicatedOffsets::NONE;
        }
        self.counted()
            .fold(ReplicatedOffsets::ALL, |all, reached| match reached {
                None => ReplicatedOffsets::NONE,
                Some(reached) if is_planted(Canary::CountBeforeDurable) => {
                    ReplicatedOffsets::at(all.durable.min(reached.log_end_offset))
                }
                Some(reached) => ReplicatedOffsets {
                    durable: all.durable.min(durable_end(reached, self.durability)),
                    flushed: all.flushed.min(reached.flushed_end_offset),
                },
            })
    }

    /// Of the followers that the high watermark waits for, those with the lowest durable or fsynced
    /// end offset.
    pub(super) fn slowest(&self, by_fsync: bool) -> Vec<BrokerId> {
        let end_of = |follower: &FollowerState| {
            follower.agreed.map(|it| match by_fsync {
                true => it.reached.flushed_end_offset,
                false => durable_end(it.reached, self.durability),
            })
        };
        let counted = || self.followers.iter().filter(|it| it.counts());
        let lowest = counted().map(end_of).min();
        let slowest = counted().filter(|it| Some(end_of(it)) == lowest);
        slowest.map(|it| it.broker).collect()
    }

    /// The committed ISR's size and `min.insync.replicas`, if the ISR is too small.
    pub(super) fn under_min_isr(&self) -> Option<(usize, usize)> {
        let size = 1 + self.followers.iter().filter(|it| it.is_member).count();
        (size < self.minimum && !is_planted(Canary::MinimumIgnored)).then_some((size, self.minimum))
    }

    /// Asks the followers to advance their log start to a committed offset. Returns true if that is
    /// higher than before.
    pub(super) fn ask_for_log_start(&mut self, start: Offset) -> bool {
        let has_changed = self.log_start < Some(start);
        self.log_start = self.log_start.max(Some(start));
        has_changed
    }

    /// The log start offset to send to followers, given the leader's `own`.
    pub(super) fn log_start_for_followers(&self, own: Offset) -> Offset {
        self.log_start.map_or(own, |asked| asked.max(own))
    }

    /// The highest log start offset of the ISR and of joining and eligible followers, once all have
    /// reported theirs.
    pub(super) fn highest_log_start(
        &self,
        is_eligible: impl Fn(BrokerId) -> bool,
    ) -> Option<Offset> {
        let mut electable = self
            .followers
            .iter()
            .filter(|it| it.counts() || is_eligible(it.broker));
        electable.try_fold(Offset::ZERO, |highest, it| {
            Some(highest.max(it.agreed?.reached.log_start_offset))
        })
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = BrokerId> {
        self.followers.iter().map(|it| it.broker)
    }

    /// The requested log start offset, capped at what the ISR and joining followers have reached.
    pub(super) fn confirmed_log_start(&self) -> Offset {
        (self.log_start).map_or(Offset::ZERO, |asked| asked.min(self.lowest_log_start()))
    }

    /// The lowest log start offset of the ISR and joining followers. Zero below
    /// `min.insync.replicas`, since an ELR member may lead next.
    pub(super) fn lowest_log_start(&self) -> Offset {
        if self.under_min_isr().is_some() {
            return Offset::ZERO;
        }
        let starts = self.counted().map(|it| it.map(|it| it.log_start_offset));
        starts
            .fold(Some(Offset::new(i64::MAX)), Option::min)
            .unwrap_or(Offset::ZERO)
    }

    /// Checks whether the ISR should shrink or expand, and returns the pending change. It stays the
    /// same until the controller has decided on it. A follower has `lag_max` to catch up. `is_live`
    /// tells whether a broker is unfenced at the given broker epoch.
    pub(super) fn review(
        &mut self,
        leader: LeaderOffsets,
        now: Instant,
        lag_max: Duration,
        is_live: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<&IsrChange> {
        let (leader_epoch, partition_epoch) = self.epochs?;
        let log_start = self.log_start_for_followers(leader.log_start);
        // Any record of an earlier epoch may be transactional.
        let flushed_end = leader.transactions_end.max(leader.epoch_start);
        let (mut joining, mut leaving) = (Vec::new(), Vec::new());
        for follower in &mut self.followers {
            let broker = follower.broker;
            follower.update_lag(leader.log_end, self.durability, now);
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
            self.proposed = Some(IsrChange {
                leader_epoch,
                partition_epoch,
                joining,
                leaving,
            });
        }
        self.proposed.as_ref()
    }

    /// Clears a proposal that the controller has definitively rejected.
    pub(super) fn rejected(&mut self, change: &IsrChange) {
        self.proposed.take_if(|proposed| proposed == change);
    }

    /// The offsets of each follower that the high watermark waits for.
    fn counted(&self) -> impl Iterator<Item = Option<FollowerOffsets>> {
        let is_leaving = |broker| self.proposed.iter().any(|it| it.leaving.contains(&broker));
        let is_let_go = move |broker| is_planted(Canary::ShrinkNotAwaited) && is_leaving(broker);
        let counted = self
            .followers
            .iter()
            .filter(move |it| it.counts() && !is_let_go(it.broker));
        counted.map(|it| it.agreed.map(|agreed| agreed.reached))
    }
}

impl FollowerState {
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
            stalled_since: None,
        }
    }

    fn counts(&self) -> bool {
        self.is_member || self.is_joining
    }

    fn set_known_end(&mut self, end: Offset) {
        if self.known_end.replace(end) < Some(end) {
            self.stalled_since = None;
        }
    }

    /// Ends the catch-up round if the follower has reached its target, and starts another if the
    /// log has grown.
    ///
    /// Lag accrues only while the follower is behind, so followers of an idle partition need not
    /// report. Progress means durable progress: a stalled disk delays producers as much as a dead
    /// link.
    fn update_lag(&mut self, log_end: Offset, durability: Durability, now: Instant) {
        let has = self.agreed.map(|it| durable_end(it.reached, durability));
        if has >= Some(log_end) {
            (self.round, self.last_round) = (None, Some(Duration::ZERO));
            self.stalled_since = None;
            return;
        }
        if has.is_none() {
            self.stalled_since.get_or_insert(now);
        }
        if let Some((_, since)) = self.round.take_if(|(end, _)| has >= Some(*end)) {
            self.last_round = Some(now.duration_since(since));
        }
        self.round.get_or_insert((log_end, now));
    }
}

/// A follower reports its durable end offset under its own durability setting, which may be weaker
/// than the leader's.
fn durable_end(reached: FollowerOffsets, durability: Durability) -> Offset {
    match counts_only_flushed(reached, durability) {
        true => reached.durable_end_offset.min(reached.flushed_end_offset),
        false => reached.durable_end_offset,
    }
}

/// A follower at `memory` does not report its written offset, so the fsynced offset stands in for
/// it.
fn counts_only_flushed(reached: FollowerOffsets, durability: Durability) -> bool {
    match durability {
        Durability::Sync => true,
        Durability::Written => reached.is_at_memory,
        Durability::Memory => false,
    }
}

#[cfg(test)]
mod tests;
