//! Warns of settings that belong to a role that this node lacks.

use corelog_collections::DynSort;

use super::{ConfigLayers, topic_default};
use crate::{BrokerConfig, MIN_IN_SYNC, is_balance_setting};

const DEFAULT_FACTOR: &str = "default.replication.factor";

/// The active controller decides by its own values of these.
const OF_CONTROLLERS: [&str; 9] = [
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
    DEFAULT_FACTOR,
    "leader.imbalance.check.interval.seconds",
    "num.partitions",
    "offsets.topic.replication.factor",
    "partitions.max",
    "topic.partitions.max",
    "transaction.state.log.replication.factor",
];

/// How the other settings of topics, groups and transactions begin. Brokers use their own values.
const OF_BROKERS: [&str; 8] = [
    "auto.create.",
    "fetch.",
    "group.",
    "log.",
    "offset",
    "producer.",
    "replica.",
    "transaction",
];

impl ConfigLayers {
    pub(super) fn warning_of_other_role(&self) -> Option<String> {
        let (role, is_theirs): (_, fn(&str) -> bool) = if !self.config.is_broker() {
            ("brokers", is_of_brokers)
        } else if !self.config.is_controller() {
            ("controllers", is_of_controllers)
        } else {
            return None;
        };
        let theirs = significant(&self.config).filter(|key| is_theirs(key));
        let written = theirs.filter_map(|key| self.in_force.get(key));
        let mut names = Vec::from_iter(written.map(|(entry, _)| entry.name.as_str()));
        names.dyn_sort();
        names.dedup();
        (!names.is_empty()).then(|| {
            format!(
                "the {role} use their own values of these settings, and this node is none of them \
                 (`process.roles`), so make sure that they are set there: {}",
                names.join(", ")
            )
        })
    }
}

fn is_of_controllers(key: &str) -> bool {
    OF_CONTROLLERS.contains(&key) || is_balance_setting(key)
}

fn is_of_brokers(key: &str) -> bool {
    topic_default(key).is_some()
        || (!is_of_controllers(key) && OF_BROKERS.iter().any(|it| key.starts_with(it)))
}

/// The settings that differ from their defaults, and the two whose defaults adapt unless written.
fn significant(config: &BrokerConfig) -> impl Iterator<Item = &'static str> {
    let all = config.describe().into_iter();
    let changed = all.filter(|it| it.value != it.default_value);
    changed
        .map(|it| it.name)
        .chain([MIN_IN_SYNC, DEFAULT_FACTOR])
}
