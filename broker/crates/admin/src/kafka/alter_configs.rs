//! AlterConfigs, which replaces all of a resource's overrides, and IncrementalAlterConfigs
//! (KIP-339). Both cover topics, brokers, groups, client metrics and loggers.

use corelog_config::{ConfigDescription, TopicConfig, ValueType};
use corelog_listener::CloseReason;
use corelog_listener::kafka::{NodeMap, RequestContext, Response};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{AlterSettings, AlterTopic, ConfigChange};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs, incremental_alter_configs,
};
use corelog_telemetry::logging::{self, LevelError};
use corelog_types::ApiError;

use super::certificate_reload;
use super::settings::{self, Resource};
use crate::errors::{command_error, item_error};
use crate::operations::ItemResults;
use crate::operations::configs::{self, AlterPermit};

/// `AlterConfigOp.OpType` of Kafka.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The requested change to one resource.
enum Alteration {
    Topic(AlterTopic),
    Settings(AlterSettings),
    Levels(Vec<ConfigChange>),
}

pub(super) async fn replace(context: &RequestContext) -> Result<Response, CloseReason> {
    use alter_configs::AlterConfigsResourceResponse;
    let request: AlterConfigsRequest<'_> = context.decode()?;
    let image = context.router().image();
    let alterations = request.resources.iter().map(|resource| {
        let (kind, name) = (resource.resource_type, resource.resource_name);
        let permit = settings::scope(kind, name).check_alter(context.access())?;
        let asked = Resource::new(context, kind, name)?;
        let mut changes: Vec<_> = resource
            .configs
            .iter()
            .map(|config| Ok(set(config.name, some_value(config.name, config.value)?)))
            .collect::<Result<_, ApiError>>()?;
        let is_named = |name: &str| resource.configs.iter().any(|it| it.name == name);
        let before = match asked.owner() {
            Some(owner) => image.settings(&owner),
            None => match asked {
                Resource::Topic(name) => &configs::find_topic(&image, name)?.configs,
                _ => return Ok((permit, Alteration::Levels(changes))),
            },
        };
        let unset = before.keys().filter(|name| !is_named(name));
        changes.extend(unset.map(|name| unset_setting(name)));
        Ok((permit, alteration(context.nodes(&image), asked, changes)))
    });
    let results = alter(context, alterations.collect(), request.validate_only).await;
    let responses = request.resources.iter().zip(&results);
    let responses = responses.map(|(resource, rejection)| AlterConfigsResourceResponse {
        error_code: code(context, rejection),
        error_message: message(rejection),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
    });
    Ok(context.reply(&AlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }))
}

pub(super) async fn incrementally(context: &RequestContext) -> Result<Response, CloseReason> {
    use incremental_alter_configs::AlterConfigsResourceResponse;
    let request: IncrementalAlterConfigsRequest<'_> = context.decode()?;
    let image = context.router().image();
    let alterations = request.resources.iter().map(|resource| {
        let (kind, name) = (resource.resource_type, resource.resource_name);
        let permit = settings::scope(kind, name).check_alter(context.access())?;
        let asked = Resource::new(context, kind, name)?;
        let changes_lists = resource
            .configs
            .iter()
            .any(|it| matches!(it.config_operation, APPEND | SUBTRACT));
        let effective = match asked {
            _ if !changes_lists => Vec::new(),
            Resource::Topic(name) => {
                let topic = configs::find_topic(&image, name)?;
                settings::of_topic(context, &image, topic)
            }
            Resource::Broker(_) | Resource::AllBrokers => {
                settings::of_broker(context, &image, asked)
            }
            _ => Vec::new(),
        };
        let changes = resource
            .configs
            .iter()
            .map(|config| change(&effective, config));
        let mut changes: Vec<_> = changes.collect::<Result<_, _>>()?;
        if let Resource::Topic(name) = asked {
            // Deleting an unknown config is no error in Kafka. MirrorMaker deletes all that have
            // their default in the source cluster, including those of other versions.
            let is_set = |key: &str| {
                image
                    .topic(name)
                    .is_some_and(|it| it.configs.contains_key(key))
            };
            changes.retain(|it| {
                it.value.is_some() || TopicConfig::key(&it.name).is_some() || is_set(&it.name)
            });
        }
        Ok((permit, alteration(context.nodes(&image), asked, changes)))
    });
    let results = alter(context, alterations.collect(), request.validate_only).await;
    let responses = request.resources.iter().zip(&results);
    let responses = responses.map(|(resource, rejection)| AlterConfigsResourceResponse {
        error_code: code(context, rejection),
        error_message: message(rejection),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
    });
    Ok(context.reply(&IncrementalAlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }))
}

fn alteration(
    nodes: NodeMap<'_>,
    asked: Resource<'_>,
    mut changes: Vec<ConfigChange>,
) -> Alteration {
    for ConfigChange { name, value } in &mut changes {
        *value = value.as_ref().map(|value| nodes.stored_value(name, value));
    }
    match (asked, asked.owner()) {
        (Resource::Topic(name), _) => Alteration::Topic(AlterTopic {
            name: name.to_owned(),
            changes,
        }),
        (_, Some(owner)) => Alteration::Settings(AlterSettings { owner, changes }),
        (_, None) => Alteration::Levels(changes),
    }
}

/// Applies the changes. Returns each resource's error, if any.
async fn alter(
    context: &RequestContext,
    alterations: Vec<Result<(AlterPermit, Alteration), ApiError>>,
    validate_only: bool,
) -> Vec<Option<ApiError>> {
    let mut results: Vec<Option<ApiError>> = vec![None; alterations.len()];
    let (mut topics, mut owners) = (Vec::new(), Vec::new());
    for (position, alteration) in alterations.into_iter().enumerate() {
        match alteration {
            Ok((permit, Alteration::Topic(alter))) => topics.push((position, Ok((permit, alter)))),
            Ok((permit, Alteration::Settings(alter))) => {
                match certificate_reload::apply(context, alter, validate_only).await {
                    Ok(rest) => owners.extend(rest.map(|it| (position, (permit, it)))),
                    Err(rejection) => results[position] = Some(rejection),
                }
            }
            Ok((_, Alteration::Levels(levels))) => {
                results[position] = set_levels(&levels, validate_only).err();
                if !validate_only {
                    let outcome = results[position]
                        .as_ref()
                        .map_or(ErrorCode::None, |it| it.code);
                    context.access().audit_change("alter log levels", outcome);
                }
            }
            Err(rejection) => results[position] = Some(rejection),
        }
    }
    let (positions, topics): (Vec<usize>, Vec<_>) = topics.into_iter().unzip();
    if !topics.is_empty() {
        let altered = configs::alter_topics(context.access(), topics, validate_only).await;
        store_errors(altered, &positions, &mut results);
    }
    let (positions, owners): (Vec<usize>, Vec<_>) = owners.into_iter().unzip();
    if !owners.is_empty() {
        let altered = configs::alter_settings(context.access(), owners, validate_only).await;
        store_errors(altered, &positions, &mut results);
    }
    results
}

/// Stores a command's errors in `results` at the indexes `positions`.
fn store_errors<T>(
    altered: Result<ItemResults<T>, ControllerError>,
    positions: &[usize],
    results: &mut [Option<ApiError>],
) {
    match altered.map_err(command_error) {
        Ok(items) => {
            for (position, item) in positions.iter().zip(items) {
                results[*position] = item.err().map(item_error);
            }
        }
        Err(rejection) => {
            for position in positions {
                results[*position] = Some(rejection.clone());
            }
        }
    }
}

/// Sets all log levels or none. A known logger may be written with dots for `::`.
fn set_levels(levels: &[ConfigChange], validate_only: bool) -> Result<(), ApiError> {
    let reject = |error: LevelError| ApiError::new(ErrorCode::InvalidConfig, error.to_string());
    let known = logging::levels();
    let logger_of = |name: &str| known.iter().find(|it| it.0.replace("::", ".") == name);
    let levels = levels.iter();
    let levels: Vec<_> = levels
        .map(|change| {
            let name = logger_of(&change.name).map_or(&*change.name, |it| &it.0);
            (name, change.value.as_deref())
        })
        .collect();
    match validate_only {
        true => logging::check_levels(&levels),
        false => logging::set_levels(&levels),
    }
    .map_err(reject)
}

fn code(context: &RequestContext, rejection: &Option<ApiError>) -> i16 {
    let code = rejection.as_ref().map_or(ErrorCode::None, |it| it.code);
    context.record_error(code)
}

fn message(rejection: &Option<ApiError>) -> Option<&str> {
    rejection.as_ref().map(|it| &*it.message)
}

fn change(
    effective: &[ConfigDescription],
    config: &incremental_alter_configs::AlterableConfig<'_>,
) -> Result<ConfigChange, ApiError> {
    let name = config.name;
    let value = || some_value(name, config.value);
    match config.config_operation {
        SET => Ok(set(name, value()?)),
        DELETE => Ok(unset_setting(name)),
        APPEND => {
            let (mut list, given) = (list(effective, name)?, value()?);
            for item in items(given) {
                if !list.contains(&item) {
                    list.push(item);
                }
            }
            Ok(set(name, &list.join(",")))
        }
        SUBTRACT => {
            let (mut list, given) = (list(effective, name)?, value()?);
            list.retain(|item| items(given).all(|it| it != *item));
            Ok(set(name, &list.join(",")))
        }
        other => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "there is no operation {other} on `{name}`: set is {SET}, delete {DELETE}, append {APPEND}, \
                 subtract {SUBTRACT}"
            ),
        )),
    }
}

/// The values of a setting that is a list.
fn list<'a>(effective: &'a [ConfigDescription], name: &str) -> Result<Vec<&'a str>, ApiError> {
    let setting = effective.iter().find(|it| it.name == name);
    match setting {
        Some(setting) if setting.value_type() == ValueType::List => {
            Ok(items(&setting.value).collect())
        }
        _ => Err(ApiError::new(
            ErrorCode::InvalidConfig,
            format!("`{name}` is not a list: nothing can be appended to it or subtracted from it"),
        )),
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

fn some_value<'a>(name: &str, value: Option<&'a str>) -> Result<&'a str, ApiError> {
    value.ok_or_else(|| {
        ApiError::new(
            ErrorCode::InvalidRequest,
            format!("`{name}` is null: leave it out, or give it a value"),
        )
    })
}

fn set(name: &str, value: &str) -> ConfigChange {
    ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    }
}

fn unset_setting(name: &str) -> ConfigChange {
    ConfigChange {
        name: name.to_owned(),
        value: None,
    }
}
