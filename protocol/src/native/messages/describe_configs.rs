//! DescribeConfigs: settings of topics and brokers, where they come from and what they mean.

use super::parts::ConfigSource;
use crate::native::table::{choices, fields};
use crate::{BrokerId, ErrorCode};

fields! {
    /// Asks for settings.
    #[derive(Default)]
    pub struct DescribeConfigsRequest: DescribeConfigsRequestArgs {
        /// The resources to describe.
        pub resources: Vec<ConfigResource>,
    }

    /// A topic or broker.
    pub struct ConfigResource: ConfigResourceArgs {
        /// The resource type.
        pub kind: ConfigResourceKind,
        /// A topic's name, or a broker's id in decimal digits. An empty id means the cluster-wide
        /// defaults.
        pub name: String,
        /// The settings asked for; `None` for all.
        pub keys: Option<Vec<String>>,
    }

    /// The settings of each resource, in request order.
    pub struct DescribeConfigsResponse: DescribeConfigsResponseArgs {
        /// The resources.
        pub resources: Vec<ConfigResourceDescription>,
    }

    /// The settings of one resource.
    pub struct ConfigResourceDescription: ConfigResourceDescriptionArgs {
        /// The resource type.
        pub kind: ConfigResourceKind,
        /// A topic's name, or a broker's id in decimal digits.
        pub name: String,
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// Its settings.
        pub configs: Vec<ConfigDescription>,
    }

    /// The description of one setting.
    pub struct ConfigDescription: ConfigDescriptionArgs {
        /// The config key.
        pub name: String,
        /// The effective value.
        pub value: String,
        /// Where it comes from.
        pub source: ConfigSource,
        /// True when it cannot be changed while the broker runs.
        pub read_only: bool,
        /// The value's type.
        pub value_type: ConfigType,
        /// The default value.
        pub default_value: String,
        /// A description of the config.
        pub documentation: String,
    }
}

impl DescribeConfigsRequest {
    /// The most resources that one request may name: their settings, each with its explanation, fit
    /// the metadata of one frame.
    pub const MAX_RESOURCES: usize = 32;
}

impl ConfigResource {
    /// All settings of a topic.
    pub fn topic(name: impl Into<String>) -> Self {
        Self {
            kind: ConfigResourceKind::Topic,
            name: name.into(),
            keys: None,
        }
    }

    /// All settings of a broker.
    pub fn broker(id: BrokerId) -> Self {
        Self {
            kind: ConfigResourceKind::Broker,
            name: id.to_string(),
            keys: None,
        }
    }

    /// The dynamic broker settings that are set for the whole cluster, like Kafka's default broker
    /// entity. Any broker describes them.
    pub fn cluster_defaults() -> Self {
        Self {
            kind: ConfigResourceKind::Broker,
            name: String::new(),
            keys: None,
        }
    }
}

choices! {
    /// The type of a config resource.
    pub enum ConfigResourceKind {
        /// A topic.
        Topic = topic,
        /// A broker.
        Broker = broker,
    }

    /// The type of a config value. All values are sent as strings.
    pub enum ConfigType {
        /// `true` or `false`.
        Boolean = boolean,
        /// Any text.
        Text = text,
        /// A comma-separated list.
        List = list,
        /// An integer of 16 bits.
        Short = integer_16,
        /// An integer of 32 bits.
        Int = integer_32,
        /// An integer of 64 bits.
        Long = integer_64,
        /// A number with a fraction.
        Double = decimal,
    }
}
