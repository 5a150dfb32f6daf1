use std::collections::BTreeSet;

use super::BrokerConfig;

/// The settings that were set explicitly. The others may be fitted to the machine.
///
/// Ignored when configurations are compared.
#[derive(Clone, Default, Debug)]
pub struct Chosen(BTreeSet<&'static str>);

impl PartialEq for Chosen {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Chosen {
    pub(super) fn insert(&mut self, key: &'static str) {
        self.0.insert(key);
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }
}

impl BrokerConfig {
    /// Whether the setting was set explicitly, or an embedding program changed it from its default.
    pub fn is_chosen(&self, name: &str) -> bool {
        let differs = |key: &super::Key<Self>| key.get(self) != key.get(&Self::default());
        self.chosen.0.contains(name) || Self::key(name).is_some_and(differs)
    }
}
