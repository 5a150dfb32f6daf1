//! DescribeConfigs for topics, this broker and the cluster-wide defaults.

use corelog_config::{BrokerConfig, ConfigDescription, Settings, ValueSource, ValueType};
use corelog_listener::Access;
use corelog_metadata::SettingsOwner;
use corelog_protocol::native::messages::{
    self, ConfigResource, ConfigResourceDescription, ConfigResourceKind, ConfigType,
    DescribeConfigsRequest, DescribeConfigsResponse,
};
use corelog_protocol::{ErrorCode, nearest_name};
use corelog_types::ApiError;

use super::describe_topics::config_source;
use crate::operations::configs::{Scope, find_topic, kafka_configs, static_config};

/// How many times one response includes the documentation of the broker's configs.
const EXPLAINED_TIMES: usize = 8;

/// # Errors
/// The request names more resources than one reply can describe.
pub(super) fn handle(
    access: &Access,
    request: DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, ApiError> {
    let (named, most) = (
        request.resources.len(),
        DescribeConfigsRequest::MAX_RESOURCES,
    );
    if named > most {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "the request names {named} resources, and the limit is {most}: split it into \
                 several requests"
            ),
        ));
    }
    let mut resources: Vec<_> = request
        .resources
        .into_iter()
        .map(|resource| describe(access, resource))
        .collect();
    // A request can name this broker repeatedly, and that much documentation would exceed a frame.
    let of_this_broker = resources
        .iter_mut()
        .filter(|it| it.kind == ConfigResourceKind::Broker && !it.configs.is_empty());
    for setting in of_this_broker
        .skip(EXPLAINED_TIMES)
        .flat_map(|it| &mut it.configs)
    {
        setting.documentation.clear();
    }
    Ok(DescribeConfigsResponse { resources })
}

fn describe(access: &Access, resource: ConfigResource) -> ConfigResourceDescription {
    let described = settings(access, &resource);
    let described = described.and_then(|settings| select(settings, &resource));
    let (error, mut configs) = match described {
        Ok(configs) => (None, configs),
        Err(rejection) => (Some(rejection), Vec::new()),
    };
    // What is not set for the cluster may differ from broker to broker.
    if resource.kind == ConfigResourceKind::Broker && resource.name.is_empty() {
        configs.retain(|it| it.source == ValueSource::AllBrokers);
    }
    ConfigResourceDescription {
        kind: resource.kind,
        name: resource.name,
        error: error
            .as_ref()
            .map_or(ErrorCode::None, |rejection| rejection.code),
        error_message: error.map(|rejection| rejection.message.into_owned()),
        configs: configs.into_iter().map(message).collect(),
    }
}

/// All settings of a resource.
fn settings(
    access: &Access,
    resource: &ConfigResource,
) -> Result<Vec<ConfigDescription>, ApiError> {
    let (router, config, name) = (access.router(), access.config(), &resource.name);
    let scope = match resource.kind {
        ConfigResourceKind::Topic => Scope::Topic(name),
        ConfigResourceKind::Broker => Scope::Cluster,
    };
    scope.check_describe(access)?;
    match resource.kind {
        ConfigResourceKind::Topic => {
            let image = router.image();
            Ok(image.describe_topic(find_topic(&image, name)?))
        }
        ConfigResourceKind::Broker if name.is_empty() => {
            let image = router.image();
            let all = image.settings(&SettingsOwner::AllBrokers);
            let mut config = config.clone();
            config.auto_balance_enable = image.balances_unless_changed(&config);
            let mut dynamic = config.describe_changed(router.shards(), all, &Settings::new());
            dynamic.retain(|it| !it.read_only);
            Ok(dynamic)
        }
        ConfigResourceKind::Broker => {
            let id = router.broker_id();
            if *name == id.to_string() {
                let image = router.image();
                let all = image.settings(&SettingsOwner::AllBrokers);
                let own = image.settings(&SettingsOwner::Broker(id));
                let config = static_config(config, &image);
                let mut settings = config.describe_changed(router.shards(), all, own);
                // Only by name, so that the full list has each setting once.
                if resource.keys.is_some() {
                    settings.extend(kafka_configs(&config, &settings));
                }
                return Ok(settings);
            }
            Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!(
                    "this is broker {id}, which does not know the settings of broker `{name}`: \
                     each running broker describes only its own"
                ),
            ))
        }
    }
}

/// Filters `settings` by the requested keys.
fn select(
    mut settings: Vec<ConfigDescription>,
    resource: &ConfigResource,
) -> Result<Vec<ConfigDescription>, ApiError> {
    let Some(keys) = &resource.keys else {
        return Ok(settings);
    };
    // Bound the number of keys, so that the lookup cannot stall the shard.
    if keys.len() > settings.len() {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "{} settings are asked for, but the resource has only {}",
                keys.len(),
                settings.len()
            ),
        ));
    }
    let unknown = keys
        .iter()
        .find(|key| !settings.iter().any(|setting| setting.name == **key));
    if let Some(key) = unknown {
        let kind = match resource.kind {
            ConfigResourceKind::Topic => "topic",
            ConfigResourceKind::Broker if resource.name.is_empty() => "dynamic broker",
            ConfigResourceKind::Broker => "broker",
        };
        let names = || settings.iter().map(|it| it.name);
        let synonym = BrokerConfig::key_of_synonym(key).filter(|key| names().any(|it| it == *key));
        let nearest = synonym.or_else(|| nearest_name(key, names()));
        let hint = nearest.map_or_else(String::new, |it| format!("; did you mean `{it}`?"));
        return Err(ApiError::new(
            ErrorCode::InvalidConfig,
            format!("`{key}` is not a {kind} setting{hint}"),
        ));
    }
    settings.retain(|setting| keys.iter().any(|key| key == setting.name));
    Ok(settings)
}

pub(super) fn message(setting: ConfigDescription) -> messages::ConfigDescription {
    messages::ConfigDescription {
        name: setting.name.to_owned(),
        source: config_source(setting.source),
        read_only: setting.read_only,
        value_type: match setting.value_type() {
            ValueType::Boolean => ConfigType::Boolean,
            ValueType::Text => ConfigType::Text,
            ValueType::Int => ConfigType::Int,
            ValueType::Long => ConfigType::Long,
            ValueType::Double => ConfigType::Double,
            ValueType::List => ConfigType::List,
        },
        documentation: setting.documentation(),
        value: setting.value,
        default_value: setting.default_value,
    }
}
