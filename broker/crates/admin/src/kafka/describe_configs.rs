//! DescribeConfigs. Dynamic configs come from the metadata image, static ones from startup.

use std::collections::{BTreeMap, HashSet};

use corelog_config::{ClientMetricsConfig, ConfigDescription, ValueSource, is_throttle};
use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_metadata::SettingsOwner;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::DescribeConfigsRequest;
use corelog_protocol::kafka::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
    DescribeConfigsSynonym, ResponseEncoder,
};
use corelog_protocol::kafka::{WriteError, Writer};
use corelog_runtime::yield_now;
use corelog_telemetry::logging;
use corelog_types::ApiError;

use super::response_budget::{ResponseBudget, ResponseCharge};
use super::settings::{self, Resource};
use super::{broker_names, listener_configs};
use crate::operations::configs::{find_topic, group_configs, kafka_configs, static_config};

/// The response's room for what a request can name without end: duplicates, brokers and groups.
/// Distinct topics have as much again, or `socket.request.max.bytes` if that is more.
const RESPONSE_BYTES: usize = 24 << 20;
/// The handler yields after this many resources, however few of their configs the request names. A
/// yield lasts until the next I/O poll, which takes a busy shard much longer than one resource does.
const YIELD_RESOURCES: usize = 8;

/// A config, and its value without the topic's override.
struct Setting {
    is: ConfigDescription,
    without: Option<ConfigDescription>,
    documentation: Option<String>,
}

enum Described {
    Settings(Vec<Setting>),
    /// Loggers and their levels.
    Levels(Vec<(String, &'static str)>),
}

pub(super) async fn handle(
    context: &RequestContext,
    budget: &ResponseBudget,
) -> Result<Response, CloseReason> {
    let request: DescribeConfigsRequest<'_> = context.decode()?;
    let mut charge = budget.begin();
    let written = encode(context, &request, &mut charge).await;
    let mut response = context.finish_reply(written);
    if let Response::Reply(reply) = &mut response {
        *reply = charge.attach(std::mem::take(reply));
    }
    Ok(response)
}

async fn encode(
    context: &RequestContext,
    request: &DescribeConfigsRequest<'_>,
    charge: &mut ResponseCharge,
) -> Result<Writer, WriteError> {
    let mut writer = context.begin_reply(context.version);
    let mut encoder = ResponseEncoder::new(&mut writer, context.version, request.resources.len())?;
    let request_bytes = context.config().socket_request_max_bytes.as_usize();
    let (mut for_topics, mut for_others) = (RESPONSE_BYTES.max(request_bytes), RESPONSE_BYTES);
    let for_shard = for_topics + for_others;
    let mut topics = HashSet::new();
    for (count, resource) in (1..).zip(&request.resources) {
        let is_new_topic =
            resource.resource_type == settings::TOPIC && topics.insert(resource.resource_name);
        let (room, when_full) = match is_new_topic {
            true => (
                &mut for_topics,
                "the response exceeds socket.request.max.bytes",
            ),
            false => (&mut for_others, "the response is full"),
        };
        let described = match *room {
            0 => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("{when_full}: ask for less"),
            )),
            _ if !charge.has_room(for_shard) => Err(ApiError::new(
                ErrorCode::ThrottlingQuotaExceeded,
                "other responses are using all of the broker's memory for responses: try again"
                    .to_owned(),
            )),
            _ => describe(context, resource, request.include_documentation),
        };
        let (configs, rejection) = match &described {
            Ok(Described::Settings(settings)) => {
                let settings = settings.iter();
                let (kind, with_synonyms) = (resource.resource_type, request.include_synonyms);
                let results = settings.map(|it| result(it, kind, with_synonyms));
                (results.collect(), None)
            }
            Ok(Described::Levels(levels)) => (levels.iter().map(level).collect(), None),
            Err(rejection) => (Vec::new(), Some(rejection)),
        };
        let bytes = encoder.push(&DescribeConfigsResult {
            error_code: rejection
                .map_or(ErrorCode::None.code(), |it| context.record_error(it.code)),
            error_message: rejection.map(|it| &*it.message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs,
        })?;
        *room = room.saturating_sub(bytes);
        charge.grow(bytes);
        if count % YIELD_RESOURCES == 0 {
            yield_now().await;
        }
    }
    encoder.finish()?;
    Ok(writer)
}

fn describe(
    context: &RequestContext,
    resource: &DescribeConfigsResource<'_>,
    with_documentation: bool,
) -> Result<Described, ApiError> {
    let image = context.router().image();
    let (kind, name) = (resource.resource_type, resource.resource_name);
    settings::scope(kind, name).check_describe(context.access())?;
    let asked = Resource::new(context, kind, name)?;
    let own = asked.owner().map(|owner| image.settings(&owner));
    let own = own.unwrap_or_else(|| image.settings(&SettingsOwner::AllBrokers));
    let mut without = Vec::new();
    let settings = match asked {
        Resource::Topic(name) => {
            let topic = find_topic(&image, name)?;
            let mut settings = settings::of_topic(context, &image, topic);
            without = image.describe_settings(&BTreeMap::new(), topic.replication_factor());
            let id = context.router().broker_id();
            settings::mark_dynamic_sources(&image, id, &mut settings);
            settings::mark_dynamic_sources(&image, id, &mut without);
            settings
        }
        // As in Kafka, only a broker itself describes its configs.
        Resource::Broker(id) if id != context.router().broker_id() => {
            let message = format!("only broker `{name}` knows its static configs: ask it");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        Resource::Broker(_) => {
            let mut settings = settings::of_broker(context, &image, asked);
            // As in Kafka: Cruise Control waits until a removed throttle is no longer described.
            settings.retain(|it| it.source != ValueSource::Default || !is_throttle(it.name));
            broker_names::fit_factors(&image, &mut settings);
            broker_names::resolve_min_isr(&image, &mut settings);
            // Tools write back whatever is shown as dynamic, and derived configs cannot be set.
            let static_settings = static_config(context.config(), &image).describe();
            listener_configs::fill_in(context, &mut settings);
            let theirs = kafka_configs(context.config(), &static_settings);
            [settings, theirs].concat()
        }
        // Only dynamic cluster-wide defaults.
        Resource::AllBrokers => {
            let mut settings = settings::of_broker(context, &image, asked);
            settings.retain(|it| own.contains_key(it.name));
            settings
        }
        Resource::Loggers => return Ok(Described::Levels(levels(resource))),
        Resource::ClientMetrics(_) => ClientMetricsConfig::default().describe(own),
        Resource::Group(_) => group_configs(context.config(), own),
    };
    let mut without = without.into_iter();
    let settings = settings.into_iter().map(|is| Setting {
        documentation: with_documentation.then(|| is.documentation()),
        without: without.next(),
        is,
    });
    let settings = settings.filter(|it| is_wanted(resource, it.is.name));
    Ok(Described::Settings(settings.collect()))
}

/// Lists each logger also with dots: `kafka-configs.sh` takes only listed names, and no colons.
fn levels(resource: &DescribeConfigsResource<'_>) -> Vec<(String, &'static str)> {
    let mut levels = logging::levels();
    let modules = levels.iter().filter(|(logger, _)| logger.contains("::"));
    let dotted = Vec::from_iter(modules.map(|(logger, level)| (logger.replace("::", "."), *level)));
    levels.extend(dotted);
    levels.retain(|(logger, _)| is_wanted(resource, logger));
    levels
}

/// As in Kafka, an empty list asks for all keys, and unknown keys are ignored.
fn is_wanted(resource: &DescribeConfigsResource<'_>, name: &str) -> bool {
    let keys = resource.configuration_keys.as_deref();
    keys.is_none_or(|keys| keys.is_empty() || keys.contains(&name))
}

fn level<'a>((logger, level): &'a (String, &'static str)) -> DescribeConfigsResourceResult<'a> {
    DescribeConfigsResourceResult {
        name: logger,
        value: Some(level),
        config_source: settings::SOURCE_LOGGERS,
        ..Default::default()
    }
}

/// The settings whose default is null in Kafka, and empty here.
const NULL_IF_UNSET: &[&str] = &[
    "broker.rack",
    "inter.broker.listener.name",
    "ssl.keystore.location",
    "ssl.truststore.location",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.jwks.endpoint.url",
];

fn result(
    setting: &Setting,
    resource_type: i8,
    with_synonyms: bool,
) -> DescribeConfigsResourceResult<'_> {
    let is = &setting.is;
    let is_sensitive = corelog_config::BrokerConfig::is_sensitive(is.name);
    let is_null = is_sensitive || is.value.is_empty() && NULL_IF_UNSET.contains(&is.name);
    DescribeConfigsResourceResult {
        name: is.name,
        value: (!is_null).then_some(&is.value),
        read_only: is.read_only,
        config_source: settings::source(resource_type, is.source),
        is_sensitive,
        synonyms: match with_synonyms && !is_null {
            true => synonyms(setting, resource_type).collect(),
            false => Vec::new(),
        },
        config_type: match is_sensitive {
            true => settings::TYPE_PASSWORD,
            false => settings::value_type(is.value_type()),
        },
        documentation: setting.documentation.as_deref(),
    }
}

/// The config's synonyms, in order of precedence.
fn synonyms(
    setting: &Setting,
    resource_type: i8,
) -> impl Iterator<Item = DescribeConfigsSynonym<'_>> {
    let is = &setting.is;
    let broker = setting.without.as_ref().unwrap_or(is);
    let by_itself = (is.source == ValueSource::Topic).then_some((is.name, &is.value, is.source));
    let is_set = !matches!(broker.source, ValueSource::Topic | ValueSource::Default);
    let by_broker = is_set.then_some((broker.broker_name, &broker.value, broker.source));
    let by_default = Some((broker.broker_name, &is.default_value, ValueSource::Default));
    let synonyms = [by_itself, by_broker, by_default].into_iter().flatten();
    synonyms.map(move |(name, value, source)| DescribeConfigsSynonym {
        name,
        value: Some(value),
        source: settings::source(resource_type, source),
    })
}
