//! Validates and alters topic config overrides.

use std::collections::{BTreeMap, HashSet};

use corelog_config::{TopicConfig, TopicConfigError};
use corelog_metadata::command::{AlterTopic, Outcome, TopicError, TopicSelector};
use corelog_metadata::{MetadataImage, MetadataRecord, TRANSACTIONS_TOPIC, TopicImage};
use corelog_protocol::ErrorCode;

use super::{ControllerConfig, Decision, find, named_twice, repeated, tiering};

pub(super) fn alter_topic_configs(
    rules: &ControllerConfig,
    image: &MetadataImage,
    topics: &[AlterTopic],
    validate_only: bool,
) -> Decision {
    let repeated = repeated(topics.iter().map(|topic| topic.name.as_str()));
    let mut records = Vec::new();
    let outcomes = topics
        .iter()
        .map(|alter| {
            if repeated.contains(alter.name.as_str()) {
                return Err(named_twice(&alter.name));
            }
            let topic = find(image, &TopicSelector::Name(alter.name.clone()))?;
            check_internal(topic, alter)?;
            let configs = altered_configs(image.topic_defaults(), topic, alter)?;
            tiering::check_topic(rules, image, &topic.name, Some(topic), &configs)?;
            if !validate_only && configs != topic.configs {
                records.push(MetadataRecord::TopicConfigChanged {
                    id: topic.id,
                    configs,
                });
            }
            Ok(alter.name.clone())
        })
        .collect();
    Decision {
        records,
        outcome: Outcome::AlterTopicConfigs(outcomes),
    }
}

/// Internal topics must stay compacted, and must accept the coordinators' batch sizes. A fixed config
/// may be set to its value, because AlterConfigs and declarative tools send all of them.
pub(super) fn check_internal(topic: &TopicImage, alter: &AlterTopic) -> Result<(), TopicError> {
    let fixed: &[&str] = match &*topic.name {
        // A commit or abort decision lost in a power failure would break the transaction's atomicity.
        TRANSACTIONS_TOPIC => &["cleanup.policy", "max.message.bytes", "durability"],
        _ => &["cleanup.policy"],
    };
    let changes = alter
        .changes
        .iter()
        .filter(|it| it.value.as_ref() != topic.configs.get(&it.name));
    match changes
        .map(|it| it.name.as_str())
        .find(|name| fixed.contains(name))
    {
        Some(name) if topic.internal => Err(TopicError::named(
            &topic.name,
            ErrorCode::InvalidTopicException,
            format!(
                "{name} of topic `{}` cannot be changed: the topic is internal",
                topic.name
            ),
        )),
        _ => Ok(()),
    }
}

fn altered_configs(
    defaults: &TopicConfig,
    topic: &TopicImage,
    alter: &AlterTopic,
) -> Result<BTreeMap<String, String>, TopicError> {
    let mut configs = topic.configs.clone();
    let mut changed = HashSet::new();
    for change in &alter.changes {
        if !changed.insert(change.name.as_str()) {
            return Err(set_twice(&alter.name, &change.name));
        }
        match &change.value {
            Some(value) => {
                let value = canonical(&alter.name, &change.name, value)?;
                configs.insert(change.name.clone(), value);
            }
            // An override that this version does not know can still be removed.
            None => match configs.remove(&change.name) {
                Some(_) => {}
                None if TopicConfig::key(&change.name).is_some() => {}
                None => {
                    let error = TopicConfigError::UnknownKey {
                        key: change.name.clone(),
                    };
                    return Err(invalid_config(&alter.name, &error));
                }
            },
        }
    }
    check_agreement(&alter.name, defaults, &configs, |key| changed.contains(key))?;
    Ok(configs)
}

/// Rejects conflicting configs, if the command changed one of them.
pub(super) fn check_agreement(
    topic: &str,
    defaults: &TopicConfig,
    configs: &BTreeMap<String, String>,
    changed: impl Fn(&str) -> bool,
) -> Result<(), TopicError> {
    // Configs that this version does not know cannot conflict.
    let mut known = configs.clone();
    known.retain(|name, _| TopicConfig::key(name).is_some());
    defaults
        .with_explicit(&known)
        .map_err(|error| invalid_config(topic, &error))?
        .check_agreement(changed)
        .map_err(|contradiction| invalid_config(topic, &contradiction))
}

pub(super) fn explicit_configs(
    topic: &str,
    configs: &[(String, String)],
) -> Result<BTreeMap<String, String>, TopicError> {
    let mut explicit = BTreeMap::new();
    for (name, value) in configs {
        let value = canonical(topic, name, value)?;
        if explicit.insert(name.clone(), value).is_some() {
            return Err(set_twice(topic, name));
        }
    }
    Ok(explicit)
}

fn canonical(topic: &str, name: &str, value: &str) -> Result<String, TopicError> {
    TopicConfig::canonical(name, value).map_err(|error| invalid_config(topic, &error))
}

fn invalid_config(topic: &str, error: &dyn std::error::Error) -> TopicError {
    TopicError::named(topic, ErrorCode::InvalidConfig, error.to_string())
}

fn set_twice(topic: &str, name: &str) -> TopicError {
    TopicError::named(
        topic,
        ErrorCode::InvalidRequest,
        format!("the request sets `{name}` twice"),
    )
}
