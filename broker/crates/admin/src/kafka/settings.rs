//! Config resources, sources and types in the Kafka protocol.

use corelog_config::{ConfigDescription, Settings, ValueSource, ValueType};
use corelog_listener::kafka::RequestContext;
use corelog_metadata::{MetadataImage, SettingsOwner, TopicImage};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_types::ApiError;

use crate::operations::configs::{Scope, static_config};

/// Kafka's `ConfigResource`.
#[derive(Clone, Copy)]
pub(super) enum Resource<'a> {
    Topic(&'a str),
    /// Any registered broker.
    Broker(BrokerId),
    /// The cluster-wide broker defaults.
    AllBrokers,
    /// This broker's log levels.
    Loggers,
    ClientMetrics(&'a str),
    Group(&'a str),
}

/// The numbers of Kafka's `ConfigResource.Type`.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const LOGGERS: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// The right to a resource is checked before [`Resource::new`] tells whether it exists.
pub(super) fn scope(kind: i8, name: &str) -> Scope<'_> {
    match kind {
        TOPIC => Scope::Topic(name),
        GROUP => Scope::Group(name),
        _ => Scope::Cluster,
    }
}

impl<'a> Resource<'a> {
    /// # Errors
    /// INVALID_REQUEST if the resource type or name is invalid on this broker.
    pub(super) fn new(context: &RequestContext, kind: i8, name: &'a str) -> Result<Self, ApiError> {
        let reject = |message| Err(ApiError::new(ErrorCode::InvalidRequest, message));
        match (kind, name) {
            (TOPIC, name) => Ok(Self::Topic(name)),
            (BROKER, "") => Ok(Self::AllBrokers),
            (BROKER | LOGGERS, name) => {
                let router = context.router();
                let image = router.image();
                match name
                    .parse()
                    .ok()
                    .and_then(|id| context.nodes(&image).broker(id))
                {
                    Some(id) if kind == BROKER => Ok(Self::Broker(id)),
                    Some(id) if id == router.broker_id() => Ok(Self::Loggers),
                    Some(_) => reject(format!("only broker `{name}` knows its loggers: ask it")),
                    None => reject(format!("there is no broker `{name}`")),
                }
            }
            (CLIENT_METRICS | GROUP, "") => reject("the resource name is missing".to_owned()),
            (CLIENT_METRICS, name) => Ok(Self::ClientMetrics(name)),
            (GROUP, name) => Ok(Self::Group(name)),
            (kind, _) => reject(format!(
                "there are no settings of resource type {kind}: topics (2), brokers (4), loggers (8), client \
                 metrics (16) and groups (32) have some"
            )),
        }
    }

    /// The resource's key in the metadata; `None` for topics and loggers.
    pub(super) fn owner(self) -> Option<SettingsOwner> {
        match self {
            Self::Topic(_) | Self::Loggers => None,
            Self::Broker(id) => Some(SettingsOwner::Broker(id)),
            Self::AllBrokers => Some(SettingsOwner::AllBrokers),
            Self::ClientMetrics(name) => Some(SettingsOwner::ClientMetrics(name.to_owned())),
            Self::Group(name) => Some(SettingsOwner::Group(name.to_owned())),
        }
    }
}

/// A topic's effective configs, with broker ids mapped to node ids.
pub(super) fn of_topic(
    context: &RequestContext,
    image: &MetadataImage,
    topic: &TopicImage,
) -> Vec<ConfigDescription> {
    let mut settings = image.describe_topic(topic);
    for setting in &mut settings {
        setting.value = context
            .nodes(image)
            .shown_value(topic.id, setting.name, &setting.value);
    }
    settings
}

/// A broker's effective configs, or the cluster-wide defaults.
pub(super) fn of_broker(
    context: &RequestContext,
    image: &MetadataImage,
    asked: Resource<'_>,
) -> Vec<ConfigDescription> {
    let all = image.settings(&SettingsOwner::AllBrokers);
    let none = Settings::new();
    let own = match asked {
        Resource::Broker(id) => image.settings(&SettingsOwner::Broker(id)),
        _ => &none,
    };
    static_config(context.config(), image).describe_changed(context.router().shards(), all, own)
}

/// Sets the source of topic configs that are inherited from dynamic broker configs.
pub(super) fn mark_dynamic_sources(
    image: &MetadataImage,
    broker: BrokerId,
    settings: &mut [ConfigDescription],
) {
    let own = image.settings(&SettingsOwner::Broker(broker));
    let all = image.settings(&SettingsOwner::AllBrokers);
    for setting in settings {
        let name = setting.broker_name;
        setting.source = match setting.source {
            ValueSource::Topic => continue,
            _ if own.contains_key(name) => ValueSource::ThisBroker,
            _ if all.contains_key(name) => ValueSource::AllBrokers,
            source => source,
        };
    }
}

/// `ConfigSource` of Kafka's `DescribeConfigsResponse`.
pub(super) fn source(resource_type: i8, source: ValueSource) -> i8 {
    match (source, resource_type) {
        (ValueSource::Topic, CLIENT_METRICS) => 7,
        (ValueSource::Topic, GROUP) => 8,
        (ValueSource::Topic, _) => 1,
        (ValueSource::ThisBroker, _) => 2,
        (ValueSource::AllBrokers, _) => 3,
        (ValueSource::Broker, _) => 4,
        (ValueSource::Default, _) => 5,
    }
}

/// The `ConfigSource` of levels of logging.
pub(super) const SOURCE_LOGGERS: i8 = 6;

/// The `ConfigType` of secrets.
pub(super) const TYPE_PASSWORD: i8 = 9;

/// `ConfigType` of Kafka's `DescribeConfigsResponse`.
pub(super) fn value_type(value_type: ValueType) -> i8 {
    match value_type {
        ValueType::Boolean => 1,
        ValueType::Text => 2,
        ValueType::Int => 3,
        ValueType::Long => 5,
        ValueType::Double => 6,
        ValueType::List => 7,
    }
}
