//! What brokers give their topics: what they were started with, or the cluster's defaults once there are
//! several, and above that what was changed while they ran.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_protocol::BrokerId;

use super::{ApplyError, MetadataImage, SettingsOwner, is_internal};
use crate::config::{BrokerConfig, CompressionType, Settings, TopicConfig};

/// What this broker was started with to give its topics.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct BrokerDefaults {
    pub broker: BrokerId,
    pub topics: Arc<TopicConfig>,
}

impl From<&BrokerConfig> for BrokerDefaults {
    fn from(config: &BrokerConfig) -> Self {
        Self {
            broker: config.broker_id,
            topics: Arc::new(config.topic_defaults.clone()),
        }
    }
}

impl Default for BrokerDefaults {
    fn default() -> Self {
        Self::from(&BrokerConfig::default())
    }
}

impl MetadataImage {
    /// A setting of this broker's that somebody changed while it ran.
    pub(crate) fn changed(&self, name: &str) -> Option<&str> {
        let own = SettingsOwner::Broker(self.started_with.broker);
        let mut owners = [&own, &SettingsOwner::AllBrokers].into_iter();
        owners.find_map(|owner| Some(self.settings(owner).get(name)?.as_str()))
    }

    /// What stands in place of the brokers' own configurations; `None` while there was never more than one.
    pub(crate) fn cluster_defaults(&self) -> Option<&Settings> {
        self.cluster_defaults.as_ref()
    }

    /// The settings in which this broker's configuration differs from the cluster's defaults, as `name=value` with
    /// the value that counts.
    pub(crate) fn overruled_defaults(&self) -> Vec<String> {
        let Some(cluster) = &self.cluster_defaults else {
            return Vec::new();
        };
        let in_force = TopicConfig::default().with_changed(cluster);
        let differing = differences(&in_force, &self.started_with.topics);
        differing
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    /// What a broker would give its topics if these owners had other settings.
    pub(crate) fn defaults_with(
        &self,
        broker: BrokerId,
        changed: &BTreeMap<&SettingsOwner, Settings>,
    ) -> TopicConfig {
        let own = SettingsOwner::Broker(broker);
        let layers = [&SettingsOwner::AllBrokers, &own].map(|owner| {
            let changed = changed.get(owner);
            changed.unwrap_or_else(|| self.settings(owner))
        });
        let for_all = match &self.cluster_defaults {
            Some(cluster) => TopicConfig::default().with_changed(cluster),
            None => TopicConfig::clone(&self.started_with.topics),
        };
        for_all.with_changed(layers[0]).with_changed(layers[1])
    }

    /// Gives the topics what this broker gives them now.
    pub(super) fn settle_defaults(&mut self) -> Result<(), ApplyError> {
        let defaults = self.defaults_with(self.started_with.broker, &BTreeMap::new());
        if defaults == *self.topic_defaults {
            return Ok(());
        }
        self.topic_defaults = Arc::new(defaults);
        for topic in self.topics.values_mut().map(Arc::make_mut) {
            topic.config = resolve(&self.topic_defaults, &topic.name, &topic.configs)?;
        }
        Ok(())
    }
}

/// What a broker's configuration gives topics, where that is not the built-in default, under the broker's names.
pub(crate) fn topic_defaults_of(config: &BrokerConfig) -> Settings {
    differences(&config.topic_defaults, &TopicConfig::default()).collect()
}

/// The settings of `config` that `other` has otherwise, under the broker's names.
fn differences(
    config: &TopicConfig,
    other: &TopicConfig,
) -> impl Iterator<Item = (String, String)> {
    TopicConfig::KEYS.iter().filter_map(|key| {
        let (name, value) = (key.broker_name?, key.get(config));
        (value != key.get(other)).then(|| (name.to_owned(), value))
    })
}

/// All settings in force of a topic that sets `configs` itself.
pub(super) fn resolve(
    defaults: &Arc<TopicConfig>,
    name: &str,
    configs: &BTreeMap<String, String>,
) -> Result<Arc<TopicConfig>, ApplyError> {
    if configs.is_empty() {
        return Ok(Arc::clone(defaults));
    }
    match defaults.with_explicit(configs) {
        // What the cluster writes itself stays as it is, whatever its brokers give their topics.
        Ok(config) if is_internal(name) => Ok(Arc::new(TopicConfig {
            compression_type: CompressionType::Producer,
            message_timestamp_before_max_ms: None,
            message_timestamp_after_max_ms: None,
            ..config
        })),
        Ok(config) => Ok(Arc::new(config)),
        Err(error) => Err(ApplyError::Config {
            name: name.to_owned(),
            error,
        }),
    }
}
