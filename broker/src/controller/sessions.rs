//! Which brokers live, by their heartbeats. Pure.
//!
//! Every voter listens, and only the controller acts. Nothing of this is in the log: a controller that takes over
//! gives everybody a whole session, apart from those that are known to be gone.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::BrokerId;

use super::calls::Heartbeat;
use crate::config::BrokerConfig;
use crate::metadata::{BrokerRegistration, Incarnation, MetadataImage};
use crate::runtime::Instant;

pub(super) struct Sessions {
    /// `broker.session.timeout.ms`
    timeout: Duration,
    /// Silence before this counts against nobody, and no heartbeat before it unfences.
    since: Instant,
    /// One for each member at most.
    heard: BTreeMap<BrokerId, Session>,
    /// How often leaders are asked to hand over to the preferred ones, if at all.
    rebalance_interval: Option<Duration>,
    rebalanced_at: Instant,
}

pub(super) struct Session {
    pub beat: Heartbeat,
    pub at: Instant,
    /// Its process was found to have ended.
    is_gone: bool,
}

/// What the metadata lacks.
#[derive(PartialEq, Debug)]
pub(super) enum Verdict {
    Fence {
        broker: BrokerId,
        why: String,
    },
    Unfence(BrokerId),
    ForgetDeletedTopics {
        through_offset: i64,
    },
    /// It is time to look for leaders that are not the preferred ones.
    Rebalance,
}

impl Sessions {
    pub(super) fn new(timeout: Duration, now: Instant) -> Self {
        Self {
            timeout,
            since: now,
            heard: BTreeMap::new(),
            rebalance_interval: None,
            rebalanced_at: now,
        }
    }

    pub(super) fn rebalancing(self, config: &BrokerConfig) -> Self {
        let interval = Duration::from_secs(config.leader_imbalance_check_interval_seconds.into());
        Self {
            rebalance_interval: config.auto_leader_rebalance_enable.then_some(interval),
            ..self
        }
    }

    pub(super) fn note_rebalanced(&mut self, now: Instant) {
        self.rebalanced_at = now;
    }

    /// This node has become the controller, or has not listened for a while itself.
    pub(super) fn begin(&mut self, now: Instant) {
        self.since = now;
    }

    /// False for a second process under the id of one that is registered and lives.
    pub(super) fn hear(&mut self, beat: Heartbeat, image: &MetadataImage, now: Instant) -> bool {
        let registered = image.brokers.get(&beat.broker);
        let is_taken = registered.is_some_and(|it| {
            it.incarnation != beat.incarnation
                && self.of(it).is_some_and(|it| self.is_fresh(it, now))
        });
        if !is_taken {
            let session = Session {
                beat,
                at: now,
                is_gone: false,
            };
            self.heard.insert(session.beat.broker, session);
        }
        !is_taken
    }

    pub(super) fn note_gone(&mut self, broker: BrokerId, incarnation: Incarnation) {
        if let Some(session) = self.heard.get_mut(&broker) {
            session.is_gone |= session.beat.incarnation == incarnation;
        }
    }

    pub(super) fn retain(&mut self, is_member: impl Fn(BrokerId) -> bool) {
        self.heard.retain(|broker, _| is_member(*broker));
    }

    pub(super) fn last(&self, broker: BrokerId) -> Option<&Session> {
        self.heard.get(&broker)
    }

    pub(super) fn lives(&self, broker: BrokerId, now: Instant) -> bool {
        self.last(broker).is_some_and(|it| self.is_fresh(it, now))
    }

    /// Whether every broker that serves has said that it applied `offset`.
    pub(super) fn all_have_applied(&self, image: &MetadataImage, offset: i64) -> bool {
        let has_applied = |broker| self.of(broker).is_some_and(|it| it.beat.applied >= offset);
        image.live_brokers().all(has_applied)
    }

    pub(super) fn verdicts(&self, image: &MetadataImage, now: Instant) -> Vec<Verdict> {
        let of_brokers = image.brokers.values().filter_map(|it| match it.fenced {
            true => self.may_serve(it, now).then_some(Verdict::Unfence(it.id)),
            false => Some(Verdict::Fence {
                broker: it.id,
                why: self.fault(it, now)?,
            }),
        });
        let rebalance = self
            .is_rebalance_due(image, now)
            .then_some(Verdict::Rebalance);
        of_brokers
            .chain(self.forgettable(image))
            .chain(rebalance)
            .collect()
    }

    /// Not before a new controller has had the time to find out who lives.
    fn is_rebalance_due(&self, image: &MetadataImage, now: Instant) -> bool {
        let is_over = |interval| now.duration_since(self.rebalanced_at) >= interval;
        image.replicates()
            && image.live_brokers().nth(1).is_some()
            && now.duration_since(self.since) >= self.timeout
            && self.rebalance_interval.is_some_and(is_over)
    }

    /// The session of that very start.
    fn of(&self, broker: &BrokerRegistration) -> Option<&Session> {
        let session = self.last(broker.id)?;
        (session.beat.incarnation == broker.incarnation).then_some(session)
    }

    fn is_fresh(&self, session: &Session, now: Instant) -> bool {
        !session.is_gone && now.duration_since(session.at) < self.timeout
    }

    /// Before it has applied its own registration, a broker would serve by an old image (KAFKA-13959).
    fn may_serve(&self, broker: &BrokerRegistration, now: Instant) -> bool {
        self.of(broker).is_some_and(|session| {
            self.is_fresh(session, now)
                && session.at >= self.since
                && session.beat.trouble.is_none()
                && session.beat.applied >= broker.broker_epoch
        })
    }

    fn fault(&self, broker: &BrokerRegistration, now: Instant) -> Option<String> {
        let session = self.of(broker);
        let silence = now.duration_since(session.map_or(self.since, |it| it.at.max(self.since)));
        match session {
            Some(session) if session.is_gone => Some("its process has ended".to_owned()),
            _ if silence >= self.timeout => {
                Some(format!("it was not heard for {} ms", silence.as_millis()))
            }
            Some(session) if session.at >= self.since => session.beat.trouble.clone(),
            _ => None,
        }
    }

    /// The id of a deleted topic stays for as long as a journal of any registered broker may name it.
    fn forgettable(&self, image: &MetadataImage) -> Option<Verdict> {
        let earliest = image.earliest_deletion()?;
        let finished = |broker| self.of(broker)?.beat.deletions_finished;
        let through_offset = image.brokers.values().map(finished).min()??;
        (earliest <= through_offset).then_some(Verdict::ForgetDeletedTopics { through_offset })
    }
}

#[cfg(test)]
mod tests;
