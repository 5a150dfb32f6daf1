use std::collections::BTreeSet;

use super::BrokerConfig;

/// The settings that somebody wrote down, whatever their value. The others may be fitted to the machine.
///
/// Configurations of the same values are equal, whoever chose them.
#[derive(Clone, Default, Debug)]
pub struct Chosen(BTreeSet<&'static str>);

impl PartialEq for Chosen {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Chosen {
    pub(super) fn note(&mut self, key: &'static str) {
        self.0.insert(key);
    }
}

impl BrokerConfig {
    /// Somebody set this key, or a program that embeds the broker gave it another value than its default.
    pub fn is_chosen(&self, name: &str) -> bool {
        let differs = |key: &super::Key<Self>| key.get(self) != key.get(&Self::default());
        self.chosen.0.contains(name) || Self::key(name).is_some_and(differs)
    }
}
