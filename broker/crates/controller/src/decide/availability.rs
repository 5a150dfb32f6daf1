//! Ranks brokers as candidates for leadership and new replicas, by their state after the current
//! decision commits.

use corelog_metadata::{BrokerRegistration, MetadataImage};
use corelog_protocol::BrokerId;

/// Ordered from most to least available.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Availability {
    Serving,
    Draining,
    /// As an outlier. Placement ignores this, since an assignment outlasts a demotion.
    Demoted,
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
pub(super) struct BrokerAvailability {
    registered: Vec<(BrokerId, Availability)>,
    demoted: Vec<BrokerId>,
}

impl BrokerAvailability {
    pub(super) fn of(image: &MetadataImage) -> Self {
        let brokers = image.brokers.values();
        Self {
            registered: brokers.map(|it| (it.id, Availability::of(it))).collect(),
            demoted: image.demotions.keys().copied().collect(),
        }
    }

    /// Treats every broker as fenced.
    pub(super) const fn none() -> Self {
        Self {
            registered: Vec::new(),
            demoted: Vec::new(),
        }
    }

    pub(super) fn with(mut self, broker: BrokerId, availability: Availability) -> Self {
        match self.position(broker) {
            Ok(at) => self.registered[at].1 = availability,
            Err(at) => self.registered.insert(at, (broker, availability)),
        }
        self
    }

    pub(super) fn get(&self, broker: BrokerId) -> Availability {
        let at = self.position(broker);
        let availability = at.map_or(Availability::Fenced, |at| self.registered[at].1);
        match self.demoted.contains(&broker) {
            true => availability.max(Availability::Demoted),
            false => availability,
        }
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
        self.registered.binary_search_by_key(&broker, |(id, _)| *id)
    }
}
