//! Effective settings with their source and documentation, for `DescribeConfigs`.

use std::collections::BTreeMap;

use super::table::paragraph;
use super::{
    Allowed, BrokerConfig, ClientMetricsConfig, GroupConfig, Key, Settings, ShareGroupConfig,
    TopicConfig,
};

/// One effective setting.
#[derive(Clone, PartialEq, Debug)]
pub struct ConfigDescription {
    pub name: &'static str,
    /// The broker-level synonym of a topic setting; otherwise `name`.
    pub broker_name: &'static str,
    pub value: String,
    pub source: ValueSource,
    /// The built-in default.
    pub default_value: String,
    /// Changing it requires a restart.
    pub read_only: bool,
    allowed: Allowed,
    doc: &'static [&'static str],
}

/// Where a value comes from. A static value equal to the built-in default is reported as `Default`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueSource {
    /// The table's default.
    Default,
    /// The broker's configuration.
    Broker,
    /// A dynamic cluster-wide setting.
    AllBrokers,
    /// A dynamic per-broker setting.
    ThisBroker,
    /// Set on the described resource: a topic, a group or a client metrics subscription.
    Topic,
}

/// Kafka's type of a setting's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    Boolean,
    Text,
    Int,
    Long,
    Double,
    List,
}

impl ConfigDescription {
    /// A read-only setting at its default.
    #[doc(hidden)]
    pub fn new(
        name: &'static str,
        value: String,
        allowed: Allowed,
        doc: &'static [&'static str],
    ) -> Self {
        Self {
            name,
            broker_name: name,
            default_value: value.clone(),
            value,
            source: ValueSource::Default,
            read_only: true,
            allowed,
            doc,
        }
    }

    /// What the setting does, and the values it takes.
    pub fn documentation(&self) -> String {
        format!("{} Allowed: {}.", paragraph(self.doc), self.allowed)
    }

    pub fn value_type(&self) -> ValueType {
        match self.allowed {
            // Times are longs, as most of Kafka's are, also where their range would fit an int.
            Allowed::Millis { .. } | Allowed::Micros { .. } => ValueType::Long,
            Allowed::Bytes { max, unlimited, .. } => narrowest(i64::try_from(max).ok(), unlimited),
            Allowed::Integer { max, unlimited, .. } => narrowest(Some(max), unlimited),
            Allowed::Decimal { .. } => ValueType::Double,
            Allowed::Boolean | Allowed::False => ValueType::Boolean,
            Allowed::AnyOf(_) | Allowed::Ranked(_) | Allowed::Replicas => ValueType::List,
            Allowed::OneOf(_) | Allowed::Text(_) | Allowed::OptionalText(_) => ValueType::Text,
        }
    }
}

/// The type that holds the largest number and the one that stands for no limit.
fn narrowest(max: Option<i64>, unlimited: Option<i64>) -> ValueType {
    let fits = |number: i64| i32::try_from(number).is_ok();
    if max.is_some_and(fits) && unlimited.is_none_or(fits) {
        ValueType::Int
    } else {
        ValueType::Long
    }
}

impl TopicConfig {
    /// Every setting of a topic that sets `explicit` on a broker whose own defaults are `self`.
    ///
    /// `explicit` comes from the metadata, which holds checked values only; a value that this
    /// version no longer accepts is shown as it stands.
    pub fn describe(&self, explicit: &BTreeMap<String, String>) -> Vec<ConfigDescription> {
        describe(Self::KEYS, self, explicit)
    }
}

impl GroupConfig {
    /// As [`TopicConfig::describe`], of a group.
    pub fn describe(&self, explicit: &Settings) -> Vec<ConfigDescription> {
        describe(Self::KEYS, self, explicit)
    }
}

impl ShareGroupConfig {
    /// As [`TopicConfig::describe`], of a share group.
    pub fn describe(&self, explicit: &Settings) -> Vec<ConfigDescription> {
        describe(Self::KEYS, self, explicit)
    }
}

impl ClientMetricsConfig {
    /// As [`TopicConfig::describe`], of a subscription to metrics.
    pub fn describe(&self, explicit: &Settings) -> Vec<ConfigDescription> {
        describe(Self::KEYS, self, explicit)
    }
}

fn describe<C: Default>(
    keys: &[Key<C>],
    in_force: &C,
    explicit: &Settings,
) -> Vec<ConfigDescription> {
    let built_in = C::default();
    let describe = |key: &Key<C>| {
        let mut description = key.describe(key.name, in_force, &built_in);
        if let Some(value) = explicit.get(key.name) {
            description.value = value.clone();
            description.source = ValueSource::Topic;
        }
        description
    };
    keys.iter().map(describe).collect()
}

impl BrokerConfig {
    /// Describes the static configuration, including the topic defaults.
    pub fn describe(&self) -> Vec<ConfigDescription> {
        let built_in = Self::default();
        let broker = Self::KEYS
            .iter()
            .map(|key| key.describe(key.name, self, &built_in));
        let (topics, built_in) = (&self.all_topic_defaults(), &TopicConfig::default());
        let topics = TopicConfig::KEYS
            .iter()
            .filter_map(|key| Some(key.describe(key.broker_name?, topics, built_in)));
        broker
            .chain(topics)
            .map(|description| ConfigDescription {
                read_only: true,
                ..description
            })
            .collect()
    }
}

impl<C> Key<C> {
    /// The setting as `config` has it, under the name by which it was asked for.
    fn describe(&self, name: &'static str, config: &C, built_in: &C) -> ConfigDescription {
        let (value, default_value) = (self.get(config), self.get(built_in));
        ConfigDescription {
            name,
            broker_name: self.broker_name.unwrap_or(self.name),
            source: if value == default_value {
                ValueSource::Default
            } else {
                ValueSource::Broker
            },
            value,
            default_value,
            read_only: false,
            allowed: self.allowed,
            doc: self.doc,
        }
    }
}
