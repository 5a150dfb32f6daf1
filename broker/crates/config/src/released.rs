//! The public form of a topic's settings, which can gain no field.
//!
//! The broker works with [`crate::TopicConfig`]. The methods here convert to that type, with the
//! defaults of the settings that were added later.

use crate::topic_config::Added;
pub use crate::topic_config::released::TopicConfig;
use crate::{
    BrokerConfig, ConfigDescription, Contradiction, Settings, TopicConfig as Working,
    TopicConfigError,
};

impl TopicConfig {
    /// The settings in force for a topic that sets `explicit` on a broker whose own defaults are
    /// `self`. A setting that has no field here is only checked.
    pub fn with_explicit(&self, explicit: &Settings) -> Result<Self, TopicConfigError> {
        Ok(self.to_working().with_explicit(explicit)?.split().0)
    }

    /// Applies dynamic broker settings to these topic defaults. Unknown or invalid ones are
    /// ignored.
    pub fn with_changed(&self, settings: &Settings) -> Self {
        self.to_working().with_changed(settings).split().0
    }

    /// `value` as stored and described: verbatim, except that units are expanded.
    pub fn canonical(name: &str, value: &str) -> Result<String, TopicConfigError> {
        Working::canonical(name, value)
    }

    /// Rejects conflicting settings, if at least one of them was `changed`.
    pub fn check_agreement(&self, changed: impl Fn(&str) -> bool) -> Result<(), Contradiction> {
        self.to_working().check_agreement(changed)
    }

    /// Each of [`Self::KEYS`], for a topic that sets `explicit` on a broker whose own defaults are
    /// `self`.
    pub fn describe(&self, explicit: &Settings) -> Vec<ConfigDescription> {
        let mut described = self.to_working().describe(explicit);
        described.retain(|it| Self::key(it.name).is_some());
        described
    }

    #[doc(hidden)]
    pub fn to_working(&self) -> Working {
        Working::join(self.clone(), Added::default())
    }
}

#[doc(hidden)]
impl BrokerConfig {
    /// `topic_defaults`, together with the settings that its type lacks.
    pub fn all_topic_defaults(&self) -> Working {
        let added = self.added_topic_defaults.clone();
        Working::join(self.topic_defaults.clone(), added)
    }

    pub fn set_topic_defaults(&mut self, defaults: Working) {
        (self.topic_defaults, self.added_topic_defaults) = defaults.split();
    }
}
