//! Decides which fenced brokers are replaced, and explains why the others are not.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;
use corelog_metadata::{BalanceRule, BrokerRegistration, UnmetRule};
use corelog_protocol::BrokerId;

use super::{Balancer, Inputs};
use crate::cluster::{BrokerState, Cluster};
use crate::copies::copying;
use crate::urgency::is_throttled;

impl Balancer {
    pub(super) fn is_long_fenced(&self, inputs: &Inputs, broker: &BrokerRegistration) -> bool {
        broker.fenced && self.time_in_state(broker.id, inputs.now) >= inputs.settings.dead_after
    }

    /// A drain announces maintenance, however long it takes.
    pub(super) fn is_dead(&self, inputs: &Inputs, broker: BrokerId) -> bool {
        let broker = inputs.image.brokers.get(&broker);
        broker.is_some_and(|it| {
            self.is_long_fenced(inputs, it) && !it.draining && !self.waits_for_rack(inputs, it)
        })
    }

    pub(super) fn drained_and_down(&self, inputs: &Inputs) -> impl Iterator<Item = UnmetRule> {
        let brokers = inputs.image.brokers.values().filter(|it| {
            let has_replicas = inputs.image.load_of(it.id).replicas > 0;
            it.draining && self.is_long_fenced(inputs, it) && has_replicas
        });
        brokers.map(|&BrokerRegistration { id, .. }| UnmetRule {
            rule: BalanceRule::Dead,
            what: format!("broker {id} is down, but keeps its replicas, because it is drained"),
            remedy: format!("start it, or let them be replaced: `corelog broker undrain {id}`"),
        })
    }

    /// A rack that is down is expected back, and its load would endanger the others. Its brokers
    /// return one by one, so the first must have served for a while before the rest count as dead.
    fn waits_for_rack(&self, inputs: &Inputs, broker: &BrokerRegistration) -> bool {
        let settings = &inputs.settings;
        let wait = settings.stable_after.min(settings.dead_after);
        let mut live = inputs
            .image
            .live_brokers()
            .filter(|it| it.rack == broker.rack);
        broker.rack.is_some()
            && !settings.replaces_racks
            && live.all(|it| self.time_in_state(it.id, inputs.now) < wait)
    }

    pub(super) fn racks_down(&self, inputs: &Inputs) -> impl Iterator<Item = UnmetRule> {
        let image = &inputs.image;
        let kept = image.brokers.values().filter(|it| {
            self.is_long_fenced(inputs, it)
                && !it.draining
                && !inputs.settings.replaces_racks
                && image.load_of(it.id).replicas > 0
                && image.live_brokers().all(|live| live.rack != it.rack)
        });
        let racks: BTreeSet<_> = kept.filter_map(|it| it.rack.as_ref()).insert_all();
        racks.into_iter().map(|rack| UnmetRule {
            rule: BalanceRule::Dead,
            what: format!("the brokers of rack {rack} keep their replicas, because the whole rack is down"),
            remedy: "start them, or new brokers in that rack. To let the other racks take the replicas: `corelog config set --cluster balance.dead.racks.enable=true`"
                .to_owned(),
        })
    }
}

/// If over a third of the brokers are down, the network is the likelier cause, and the rest could
/// not hold everything. Brokers without replicas do not count as down: they have been replaced.
pub(super) fn outage(inputs: &Inputs, cluster: &Cluster) -> Option<UnmetRule> {
    let image = &inputs.image;
    if cluster
        .brokers
        .iter()
        .all(|it| it.state != BrokerState::Dead)
    {
        return None;
    }
    let holders = inputs.partitions().flat_map(|(.., it)| &it.replicas);
    let is_down = |id: &&BrokerId| {
        image
            .brokers
            .get(id)
            .is_some_and(|it| it.fenced && !it.draining)
    };
    let down: BTreeSet<_> = holders.filter(is_down).insert_all();
    let all = down.len() + image.live_brokers().count();
    (down.len() * 3 > all).then(|| UnmetRule {
        rule: BalanceRule::Dead,
        what: format!(
            "no broker is replaced while over a third are down: {} of {all}",
            down.len()
        ),
        remedy: "check the network, and start them. If they are gone for good, `corelog broker remove ID` replaces them"
            .to_owned(),
    })
}

/// A throttle applies to every copy of the replicas that it lists, though it was probably set for
/// another move.
pub(super) fn throttled_replacements(inputs: &Inputs) -> Option<UnmetRule> {
    let (id, topic, _) = inputs.partitions().find(|(id, _, state)| {
        state.placement.moved_by == Some(BalanceRule::Dead)
            && copying(state).any(|it| is_throttled(&inputs.image, *id, it))
    })?;
    Some(UnmetRule {
        rule: BalanceRule::Dead,
        what: format!(
            "a replication throttle slows the replacement of a dead broker, as in {}-{}",
            topic.name, id.partition
        ),
        remedy: "raise it with `corelog topic reassign --throttle RATE`".to_owned(),
    })
}
