//! Resolves topic config defaults. The base is the broker's static config, or the cluster-wide
//! defaults once there are several brokers. Dynamic broker configs override it.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_config::{
    BrokerConfig, ByteSize, CompressionType, ConfigDescription, MIN_IN_SYNC, Settings, TopicConfig,
};
use corelog_protocol::BrokerId;

use super::{ApplyError, MetadataImage, OFFSETS_TOPIC, SettingsOwner, TopicImage, is_internal};

/// If `min.insync.replicas` is not set anywhere, partitions with at least this many replicas use
/// [`IMPLICIT_MIN_ISR`]. Otherwise one broker alone could acknowledge acks=all.
pub(super) const IMPLICIT_MIN_ISR_FACTOR: usize = 3;
const IMPLICIT_MIN_ISR: u16 = 2;
const _: () = assert!(
    IMPLICIT_MIN_ISR_FACTOR > IMPLICIT_MIN_ISR as usize,
    "the implicit min ISR tolerates one stopped broker"
);

const CLEANUP_POLICY: &str = "cleanup.policy";

/// The topic defaults in this broker's static config.
#[derive(Clone, PartialEq, Debug)]
pub struct BrokerDefaults {
    pub broker: BrokerId,
    pub topics: Arc<TopicConfig>,
}

/// This broker's effective topic defaults.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct TopicDefaults {
    pub config: Arc<TopicConfig>,
    /// `min.insync.replicas` is set explicitly for all brokers, even if to the built-in value.
    has_minimum: bool,
}

impl From<&BrokerDefaults> for TopicDefaults {
    fn from(static_defaults: &BrokerDefaults) -> Self {
        Self::new(Arc::clone(&static_defaults.topics), false)
    }
}

impl TopicDefaults {
    fn new(config: Arc<TopicConfig>, names_minimum: bool) -> Self {
        Self {
            has_minimum: names_minimum || config.min_insync_replicas > 1,
            config,
        }
    }

    /// Computes the topic's effective config.
    pub(super) fn apply_to(&self, topic: &mut TopicImage) -> Result<(), ApplyError> {
        topic.config = resolve(&self.config, &topic.name, &topic.configs)?;
        let minimum = self.implicit_min_isr(&topic.configs, topic.replication_factor());
        topic.has_implicit_min_isr = minimum.is_some();
        if let Some(minimum) = minimum {
            Arc::make_mut(&mut topic.config).min_insync_replicas = minimum;
        }
        topic.clear_stale_elr();
        Ok(())
    }

    /// The value that replaces the built-in `min.insync.replicas`, if any.
    fn implicit_min_isr(&self, configs: &Settings, replication_factor: usize) -> Option<u16> {
        let is_set = self.has_minimum || configs.contains_key(MIN_IN_SYNC);
        (!is_set && replication_factor >= IMPLICIT_MIN_ISR_FACTOR).then_some(IMPLICIT_MIN_ISR)
    }
}

impl From<&BrokerConfig> for BrokerDefaults {
    fn from(config: &BrokerConfig) -> Self {
        Self {
            broker: config.broker_id,
            topics: Arc::new(config.all_topic_defaults()),
        }
    }
}

impl Default for BrokerDefaults {
    fn default() -> Self {
        Self::from(&BrokerConfig::default())
    }
}

impl MetadataImage {
    /// The dynamic value of one of this broker's configs, if set.
    pub fn changed(&self, name: &str) -> Option<&str> {
        let own = SettingsOwner::Broker(self.static_defaults.broker);
        let mut owners = [&own, &SettingsOwner::AllBrokers].into_iter();
        owners.find_map(|owner| Some(self.settings(owner).get(name)?.as_str()))
    }

    /// The topic defaults that override the brokers' static configs. `None` if there has only ever
    /// been one broker.
    pub fn cluster_defaults(&self) -> Option<&Settings> {
        self.cluster_defaults.as_ref()
    }

    /// This broker's static configs that the cluster-wide defaults override, as `name=value` with
    /// the effective value.
    pub fn overridden_defaults(&self) -> Vec<String> {
        let Some(cluster) = &self.cluster_defaults else {
            return Vec::new();
        };
        let in_force = TopicConfig::default().with_changed(cluster);
        let differing = differences(&in_force, &self.static_defaults.topics);
        differing
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    /// The topic defaults that `broker` would have with the `changed` dynamic configs.
    pub fn defaults_with(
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
            None => TopicConfig::clone(&self.static_defaults.topics),
        };
        let for_all = for_all.with_changed(layers[0]);
        let mut own = for_all.with_changed(layers[1]);
        // The controller and every leader must agree on min ISR, or ELR members could lack
        // committed records.
        if self.supports_replication() {
            own.min_insync_replicas = for_all.min_insync_replicas;
        }
        own
    }

    /// Describes every config, with its source, for a topic with these overrides and this
    /// replication factor.
    pub fn describe_settings(
        &self,
        configs: &Settings,
        replication_factor: usize,
    ) -> Vec<ConfigDescription> {
        let mut described = self.topic_defaults().describe(configs);
        let minimum = self
            .topic_defaults
            .implicit_min_isr(configs, replication_factor);
        let setting = described.iter_mut().find(|it| it.name == MIN_IN_SYNC);
        if let Some((setting, minimum)) = setting.zip(minimum) {
            setting.value = minimum.to_string();
            setting.default_value = minimum.to_string();
        }
        described
    }

    /// As [`MetadataImage::describe_settings`], of a topic that exists.
    pub fn describe_topic(&self, topic: &TopicImage) -> Vec<ConfigDescription> {
        let mut described = self.describe_settings(&topic.configs, topic.replication_factor());
        let inherits_compaction = self.topic_defaults().cleanup_policy.compact
            && !topic.configs.contains_key(CLEANUP_POLICY);
        if topic.config.remote_storage_enable
            && inherits_compaction
            && let Some(key) = TopicConfig::key(CLEANUP_POLICY)
            && let Some(policy) = described.iter_mut().find(|it| it.name == key.name)
        {
            policy.value = key.get(&topic.config);
        }
        described
    }

    /// Recomputes this broker's topic defaults, and every topic's effective config.
    pub(super) fn refresh_defaults(&mut self) -> Result<(), ApplyError> {
        let defaults = self.defaults_with(self.static_defaults.broker, &BTreeMap::new());
        let for_all = self.settings(&SettingsOwner::AllBrokers);
        let names = |settings: &Settings| settings.contains_key(MIN_IN_SYNC);
        let names_minimum = names(for_all) || self.cluster_defaults().is_some_and(names);
        let defaults = TopicDefaults::new(Arc::new(defaults), names_minimum);
        if defaults == self.topic_defaults {
            return Ok(());
        }
        self.topic_defaults = defaults;
        for topic in self.topics.values_mut().map(Arc::make_mut) {
            self.topic_defaults.apply_to(topic)?;
        }
        Ok(())
    }
}

/// The topic defaults in `config` that differ from the built-in ones, by broker config name.
pub fn topic_defaults_of(config: &BrokerConfig) -> Settings {
    let mut settings: Settings =
        differences(&config.all_topic_defaults(), &TopicConfig::default()).insert_all();
    // An explicit value disables the implicit min ISR, even if it equals the built-in one.
    if config.is_chosen(MIN_IN_SYNC) {
        let minimum = config.topic_defaults.min_insync_replicas;
        settings.insert(MIN_IN_SYNC.to_owned(), minimum.to_string());
    }
    settings
}

/// The values in `config` that differ from `other`, by broker config name.
fn differences(
    config: &TopicConfig,
    other: &TopicConfig,
) -> impl Iterator<Item = (String, String)> {
    TopicConfig::KEYS.iter().filter_map(|key| {
        let (name, value) = (key.broker_name?, key.get(config));
        (value != key.get(other)).then(|| (name.to_owned(), value))
    })
}

/// The effective config of a topic with the overrides `configs`.
fn resolve(
    defaults: &Arc<TopicConfig>,
    name: &str,
    configs: &BTreeMap<String, String>,
) -> Result<Arc<TopicConfig>, ApplyError> {
    if configs.is_empty() {
        return Ok(Arc::clone(defaults));
    }
    match defaults.with_explicit(configs) {
        // Internal topics are never recompressed or timestamp-checked, whatever the broker defaults
        // are.
        Ok(config) if is_internal(name) => Ok(Arc::new(TopicConfig {
            compression_type: CompressionType::Producer,
            message_timestamp_before_max_ms: None,
            message_timestamp_after_max_ms: None,
            // The group coordinator limits each group. A rejected batch would fail all of them.
            max_message_bytes: match name {
                OFFSETS_TOPIC => ByteSize::bytes(i32::MAX as u64),
                _ => config.max_message_bytes,
            },
            ..config
        })),
        Ok(mut config) => {
            // A static `log.cleanup.policy` cannot be refused, and must not compact a tiered topic.
            config.cleanup_policy.compact &= !config.remote_storage_enable;
            Ok(Arc::new(config))
        }
        Err(error) => Err(ApplyError::Config {
            name: name.to_owned(),
            error,
        }),
    }
}
