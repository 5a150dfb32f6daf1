//! Ranks brokers as candidates for leadership and new replicas, by their state after the current
//! decision commits.

use corelog_metadata::{BrokerRegistration, MetadataImage};
use corelog_protocol::BrokerId;

/// Ordered from most to least available.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Availability {
    Serving,
    Draining,
    Stopping,
    /// Fenced or not registered.
    Fenced,
}

impl Availability {
    pub(super) fn of(broker: &BrokerRegistration) -> Self {
        match broker.fenced {
            true => Self::Fenced,
            false => Self::of_live(broker.draining, broker.stopping),
        }
    }

    pub(super) fn of_live(draining: bool, stopping: bool) -> Self {
        match (draining, stopping) {
            (_, true) => Self::Stopping,
            (true, false) => Self::Draining,
            (false, false) => Self::Serving,
        }
    }
}

/// The availability of every registered broker, sorted by id.
#[derive(Clone, Debug)]
pub(super) struct BrokerAvailability(Vec<(BrokerId, Availability)>);

impl BrokerAvailability {
    pub(super) fn of(image: &MetadataImage) -> Self {
        let brokers = image.brokers.values();
        Self(brokers.map(|it| (it.id, Availability::of(it))).collect())
    }

    /// Treats every broker as fenced.
    pub(super) const fn none() -> Self {
        Self(Vec::new())
    }

    pub(super) fn with(mut self, broker: BrokerId, availability: Availability) -> Self {
        match self.position(broker) {
            Ok(at) => self.0[at].1 = availability,
            Err(at) => self.0.insert(at, (broker, availability)),
        }
        self
    }

    pub(super) fn get(&self, broker: BrokerId) -> Availability {
        let at = self.position(broker);
        at.map_or(Availability::Fenced, |at| self.0[at].1)
    }

    pub(super) fn is_live(&self, broker: BrokerId) -> bool {
        self.get(broker) < Availability::Fenced
    }

    /// The most available live broker; ties go to the first.
    pub(super) fn best(&self, among: impl Iterator<Item = BrokerId>) -> Option<BrokerId> {
        let live = among.filter(|it| self.is_live(*it));
        live.min_by_key(|it| self.get(*it))
    }

    fn position(&self, broker: BrokerId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&broker, |(id, _)| *id)
    }
}
