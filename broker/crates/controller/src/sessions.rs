//! Tracks broker liveness from heartbeats. No I/O.
//!
//! Every voter tracks sessions, but only the active controller acts on them. They are not
//! persisted: a new controller grants every broker a full session timeout, unless its process is
//! known to have exited.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_metadata::{BrokerRegistration, Incarnation, MetadataImage};
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;

use super::calls::Heartbeat;
use super::canary::{Canary, is_planted};
use super::decide::{Demotion, demote};

/// A degraded broker may look healthy only because it has no load. So it is avoided as a leader for
/// two session timeouts, doubling after each relapse up to this many.
const LEADER_BACKOFF_FACTOR_MAX: u32 = 64;

pub(super) struct Sessions {
    /// `broker.session.timeout.ms`
    timeout: Duration,
    /// Session timeouts start no earlier than this, and earlier heartbeats do not unfence.
    active_since: Instant,
    /// One for each member at most.
    by_broker: BTreeMap<BrokerId, Session>,
    /// The interval of preferred leader rebalancing; `None` if disabled.
    rebalance_interval: Option<Duration>,
    rebalanced_at: Instant,
}

pub(super) struct Session {
    pub heartbeat: Heartbeat,
    pub received_at: Instant,
    /// Since when the heartbeats, of any incarnation, are those of an unregistered broker.
    pub new_since: Option<Instant>,
    /// A probe found that the process has exited.
    has_exited: bool,
    /// When a heartbeat last reported a degradation.
    degraded_at: Option<Instant>,
    /// How long after `degraded_at` the broker is avoided as a leader.
    avoided_for: Duration,
    /// When its last grace period for leader transfers began.
    demoted_at: Option<Instant>,
}

/// A metadata change that the sessions call for.
#[derive(PartialEq, Debug)]
pub(super) enum SessionAction {
    Fence {
        broker: BrokerId,
        reason: String,
    },
    Unfence(BrokerId),
    Demote {
        demotion: Demotion,
        reason: String,
    },
    ForgetDeletedTopics {
        through_offset: i64,
    },
    /// Preferred leader rebalancing is due.
    Rebalance,
}

impl Sessions {
    pub(super) fn new(timeout: Duration, now: Instant) -> Self {
        Self {
            timeout,
            active_since: now,
            by_broker: BTreeMap::new(),
            rebalance_interval: None,
            rebalanced_at: now,
        }
    }

    pub(super) fn with_leader_rebalancing(self, config: &BrokerConfig) -> Self {
        let interval = Duration::from_secs(config.leader_imbalance_check_interval_seconds.into());
        Self {
            rebalance_interval: config.auto_leader_rebalance_enable.then_some(interval),
            ..self
        }
    }

    pub(super) fn record_rebalance(&mut self, now: Instant) {
        self.rebalanced_at = now;
    }

    /// Starts the broker's grace period for leader transfers, unless one is running.
    pub(super) fn record_demotion(&mut self, broker: BrokerId, now: Instant) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session
                .demoted_at
                .take_if(|at| now.duration_since(*at) >= self.timeout);
            session.demoted_at.get_or_insert(now);
        }
    }

    /// Restarts all session timeouts, because this node became the controller or was paused.
    pub(super) fn reset_timeouts(&mut self, now: Instant) {
        self.active_since = now;
    }

    /// Records a heartbeat. Returns false for a second process under the id of a live registered
    /// broker.
    pub(super) fn handle_heartbeat(
        &mut self,
        heartbeat: Heartbeat,
        image: &MetadataImage,
        now: Instant,
    ) -> bool {
        let registered = image.brokers.get(&heartbeat.broker);
        let is_id_in_use = registered.is_some_and(|it| {
            it.incarnation != heartbeat.incarnation
                && self.session_of(it).is_some_and(|it| self.is_fresh(it, now))
        });
        if !is_id_in_use {
            let last = self
                .last(heartbeat.broker)
                .filter(|it| it.heartbeat.incarnation == heartbeat.incarnation);
            let degraded_at = heartbeat.degradation.as_ref().map(|_| now);
            let new_since = self.last(heartbeat.broker).and_then(|it| it.new_since);
            let session = Session {
                new_since: heartbeat.is_new_broker.then_some(new_since.unwrap_or(now)),
                avoided_for: self.avoidance_after(last, &heartbeat, now),
                degraded_at: degraded_at.or(last.and_then(|it| it.degraded_at)),
                demoted_at: last.and_then(|it| it.demoted_at),
                heartbeat,
                received_at: now,
                has_exited: false,
            };
            self.by_broker.insert(session.heartbeat.broker, session);
        }
        !is_id_in_use
    }

    pub(super) fn record_exit(&mut self, broker: BrokerId, incarnation: Incarnation) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.has_exited |= session.heartbeat.incarnation == incarnation;
        }
    }

    pub(super) fn retain(&mut self, is_member: impl Fn(BrokerId) -> bool) {
        self.by_broker.retain(|broker, _| is_member(*broker));
    }

    pub(super) fn last(&self, broker: BrokerId) -> Option<&Session> {
        self.by_broker.get(&broker)
    }

    pub(super) fn is_alive(&self, broker: BrokerId, now: Instant) -> bool {
        self.last(broker).is_some_and(|it| self.is_fresh(it, now))
    }

    /// Whether every unfenced broker has reported that it applied `offset`.
    pub(super) fn all_have_applied(&self, image: &MetadataImage, offset: i64) -> bool {
        let has_applied = |broker| {
            self.session_of(broker)
                .is_some_and(|it| it.heartbeat.applied >= offset)
        };
        image.live_brokers().all(has_applied)
    }

    pub(super) fn actions(&self, image: &MetadataImage, now: Instant) -> Vec<SessionAction> {
        let of_brokers = image.brokers.values().filter_map(|it| match it.fenced {
            true => self
                .can_unfence(it, now)
                .then_some(SessionAction::Unfence(it.id)),
            false => Some(SessionAction::Fence {
                broker: it.id,
                reason: self.fence_reason(it, now)?,
            }),
        });
        let rebalance = self
            .is_rebalance_due(image, now)
            .then_some(SessionAction::Rebalance);
        let demotions = image
            .live_brokers()
            .filter_map(|it| self.demotion(image, it, now));
        of_brokers
            .chain(demotions)
            .chain(self.expired_tombstones(image))
            .chain(rebalance)
            .collect()
    }

    fn avoidance_after(
        &self,
        last: Option<&Session>,
        heartbeat: &Heartbeat,
        now: Instant,
    ) -> Duration {
        let longest = self.timeout * LEADER_BACKOFF_FACTOR_MAX;
        let is_remembered = |it: &&Session| {
            it.degraded_at
                .is_some_and(|at| now.duration_since(at) < longest * 2)
        };
        match last.filter(is_remembered) {
            None => self.timeout * 2,
            Some(last)
                if last.heartbeat.degradation.is_none() && heartbeat.degradation.is_some() =>
            {
                longest.min(last.avoided_for * 2)
            }
            Some(last) => last.avoided_for,
        }
    }

    /// The brokers that are degraded, or were a short time ago.
    pub(super) fn avoided(&self, now: Instant) -> Vec<BrokerId> {
        let sessions = self.by_broker.values().filter(|it| {
            it.degraded_at
                .is_some_and(|at| now.duration_since(at) < it.avoided_for)
        });
        let avoided = sessions.map(|it| it.heartbeat.broker);
        avoided
            .filter(|_| !is_planted(Canary::DegradedSuccessor))
            .collect()
    }

    /// Why the controller should resign in favour of another voter, although a majority
    /// follows it.
    pub(super) fn reason_to_resign(
        &self,
        controller_id: BrokerId,
        voters: &[BrokerId],
        now: Instant,
    ) -> Option<&'static str> {
        let others = || voters.iter().filter(|it| **it != controller_id);
        // Shorter than the session timeout, so that the controller resigns before it fences them.
        let is_silent = |voter: &&BrokerId| {
            let last_seen = self.last(**voter).map_or(self.active_since, |it| {
                it.received_at.max(self.active_since)
            });
            // A starting broker sends no heartbeats while it replays its journals.
            let is_starting = self
                .last(**voter)
                .is_some_and(|it| it.heartbeat.applied < 0);
            !is_starting && now.duration_since(last_seen) >= self.timeout * 3 / 4
        };
        if others().filter(is_silent).count() * 2 > voters.len() {
            return Some(
                "most voters follow it, but their heartbeats do not arrive: check that they can connect to it",
            );
        }
        self.last(controller_id)?.heartbeat.degradation.as_ref()?;
        let avoided = self.avoided(now);
        (voters.len() > 1 && others().all(|it| !avoided.contains(it)))
            .then_some("its broker is degraded")
    }

    /// A degraded broker has half a session timeout to transfer its leaderships before the change
    /// is forced.
    fn demotion(
        &self,
        image: &MetadataImage,
        broker: &BrokerRegistration,
        now: Instant,
    ) -> Option<SessionAction> {
        let session = self
            .session_of(broker)
            .filter(|_| !is_planted(Canary::DegradedBrokerLeads))?;
        let reason = session.heartbeat.degradation.clone()?;
        let is_overdue = |at| (self.timeout / 2..self.timeout).contains(&now.duration_since(at));
        let demotion = Demotion {
            broker: broker.id,
            avoided: self.avoided(now),
            is_forced: session.demoted_at.is_some_and(is_overdue),
        };
        // An earlier controller may already have named successors. The grace period must still
        // start.
        let has_begun = session
            .demoted_at
            .is_some_and(|at| now.duration_since(at) < self.timeout);
        let dry_run = Demotion {
            is_forced: demotion.is_forced || !has_begun,
            ..demotion.clone()
        };
        (!demote(image, &dry_run).is_empty()).then_some(SessionAction::Demote { demotion, reason })
    }

    /// A new controller first waits one session timeout, to learn which brokers are alive.
    fn is_rebalance_due(&self, image: &MetadataImage, now: Instant) -> bool {
        let is_over = |interval| now.duration_since(self.rebalanced_at) >= interval;
        image.supports_replication()
            && image.live_brokers().nth(1).is_some()
            && now.duration_since(self.active_since) >= self.timeout
            && self.rebalance_interval.is_some_and(is_over)
    }

    /// The session of the registered incarnation.
    fn session_of(&self, broker: &BrokerRegistration) -> Option<&Session> {
        let session = self.last(broker.id)?;
        (session.heartbeat.incarnation == broker.incarnation).then_some(session)
    }

    fn is_fresh(&self, session: &Session, now: Instant) -> bool {
        !session.has_exited && now.duration_since(session.received_at) < self.timeout
    }

    /// A broker stays fenced until it has applied its own registration, or it would serve from a
    /// stale image (KAFKA-13959).
    fn can_unfence(&self, broker: &BrokerRegistration, now: Instant) -> bool {
        self.session_of(broker).is_some_and(|session| {
            self.is_fresh(session, now)
                && session.received_at >= self.active_since
                && session.heartbeat.fault.is_none()
                && session.heartbeat.applied >= broker.broker_epoch
        })
    }

    fn fence_reason(&self, broker: &BrokerRegistration, now: Instant) -> Option<String> {
        let session = self.session_of(broker);
        let silence = now.duration_since(session.map_or(self.active_since, |it| {
            it.received_at.max(self.active_since)
        }));
        match session {
            Some(session) if session.has_exited => Some("its process has ended".to_owned()),
            _ if silence >= self.timeout => Some(format!(
                "it sent no heartbeat for {} ms",
                silence.as_millis()
            )),
            Some(session) if session.received_at >= self.active_since => {
                session.heartbeat.fault.clone()
            }
            _ => None,
        }
    }

    /// A deleted topic's tombstone stays while any registered broker's journal may reference it.
    fn expired_tombstones(&self, image: &MetadataImage) -> Option<SessionAction> {
        let earliest = image.earliest_deletion()?;
        let finished = |broker| self.session_of(broker)?.heartbeat.deletions_finished;
        let through_offset = image.brokers.values().map(finished).min()??;
        (earliest <= through_offset)
            .then_some(SessionAction::ForgetDeletedTopics { through_offset })
    }
}

#[cfg(test)]
mod tests;
