//! Alters the dynamic configs of brokers, groups and client metrics subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use corelog_config::{
    BrokerConfig, ClientMetricsConfig, Contradiction, GroupConfig, MIN_IN_SYNC, SettingError,
    Settings, ShareGroupConfig, is_automation_setting,
};
use corelog_metadata::command::{AlterSettings, Outcome, TopicError};
use corelog_metadata::{MetadataImage, MetadataRecord, SettingsOwner};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_types::{GroupId, ID_BYTES_MAX};

use super::{ControllerConfig, Decision, tiering};

/// The limit on the total size of these configs, because every change copies them all.
const BYTES_MAX: usize = 4 << 20;

pub(super) fn alter_settings(
    rules: &ControllerConfig,
    image: &MetadataImage,
    owners: &[AlterSettings],
    validate_only: bool,
) -> Decision {
    let mut records = Vec::new();
    let mut held: usize = image.settings_owners().map(|(_, it)| bytes(it)).sum();
    let mut named = BTreeSet::new();
    let mut changed = BTreeMap::new();
    let outcomes = owners.iter().map(|alter| {
        let owner = &alter.owner;
        let reject = |code, message| Err(TopicError::named(&owner.to_string(), code, message));
        if !named.insert(owner) {
            let message = format!("the request names {owner} twice");
            return reject(ErrorCode::InvalidRequest, message);
        }
        let mut settings = image.settings(owner).clone();
        let mut names = BTreeSet::new();
        for change in &alter.changes {
            let name = &change.name;
            if !names.insert(name) {
                let message = format!("the request sets `{name}` twice");
                return reject(ErrorCode::InvalidRequest, message);
            }
            let Some(value) = &change.value else {
                settings.remove(name);
                continue;
            };
            if matches!(owner, SettingsOwner::Broker(_)) && name == MIN_IN_SYNC && image.supports_replication() {
                let message = format!("`{name}` is the same on all brokers: set it for all of them, or for a topic");
                return reject(ErrorCode::InvalidConfig, message);
            }
            if matches!(owner, SettingsOwner::Broker(_)) && is_automation_setting(name) {
                let message = format!("`{name}` belongs to the cluster: set it for all brokers");
                return reject(ErrorCode::InvalidConfig, message);
            }
            match kept(owner, name, value) {
                Ok(value) => settings.insert(name.clone(), value),
                Err(error) => return reject(code(owner, &error), error.to_string()),
            };
        }
        let before = image.settings(owner);
        let then_held = held - bytes(before) + bytes(&settings);
        if then_held > BYTES_MAX.max(held) {
            let message = format!(
                "settings of brokers, groups and client metrics take at most {BYTES_MAX} bytes in all: unset some"
            );
            return reject(ErrorCode::PolicyViolation, message);
        }
        let is_changed = settings != *before;
        // Later changes in the request are validated on top of this one.
        let brokers = concerned(image, owner);
        let earlier = brokers.iter().map(|id| image.defaults_with(*id, &changed));
        let earlier: Vec<_> = earlier.collect();
        changed.insert(owner, settings);
        if let Err(message) = check(rules, owner, &changed[owner], || {
            brokers.iter().zip(&earlier).try_for_each(|(id, earlier)| {
                let defaults = image.defaults_with(*id, &changed);
                defaults.check_defaults(Some(earlier))
            })
        }) {
            changed.remove(owner);
            return reject(code_of_values(owner), message);
        }
        let mut defaults = brokers.iter().zip(&earlier);
        if let Err(message) = defaults.try_for_each(|(id, earlier)| {
            tiering::check_defaults(image, earlier, &image.defaults_with(*id, &changed))
        }) {
            changed.remove(owner);
            return reject(ErrorCode::InvalidConfig, message);
        }
        held = then_held;
        if is_changed && !validate_only {
            records.push(MetadataRecord::SettingsChanged {
                owner: owner.clone(),
                settings: changed[owner].clone(),
            });
        }
        Ok(())
    });
    let outcome = Outcome::AlterSettings(outcomes.collect());
    Decision { records, outcome }
}

/// The brokers whose topic defaults depend on `owner`'s configs.
fn concerned(image: &MetadataImage, owner: &SettingsOwner) -> Vec<BrokerId> {
    match owner {
        SettingsOwner::AllBrokers => image.brokers.keys().copied().collect(),
        SettingsOwner::Broker(id) => vec![*id],
        SettingsOwner::Group(_) | SettingsOwner::ClientMetrics(_) => Vec::new(),
    }
}

/// The size charged against `BYTES_MAX`, including an allowance for the owner's name.
fn bytes(settings: &Settings) -> usize {
    let texts = settings
        .iter()
        .map(|(name, value)| name.len() + value.len());
    texts.sum::<usize>() + if settings.is_empty() { 0 } else { ID_BYTES_MAX }
}

/// Validates a value and returns its canonical form.
fn kept(owner: &SettingsOwner, name: &str, value: &str) -> Result<String, SettingError> {
    match owner {
        SettingsOwner::AllBrokers | SettingsOwner::Broker(_) => BrokerConfig::changed(name, value),
        SettingsOwner::Group(_) if ShareGroupConfig::key(name).is_some() => {
            ShareGroupConfig::changed(name, value)
        }
        SettingsOwner::Group(_) => GroupConfig::changed(name, value),
        SettingsOwner::ClientMetrics(_) => ClientMetricsConfig::changed(name, value),
    }
}

/// The error code that Kafka returns in the same case.
#[warn(clippy::wildcard_enum_match_arm)]
fn code(owner: &SettingsOwner, error: &SettingError) -> ErrorCode {
    match error {
        SettingError::Fixed { .. } => ErrorCode::InvalidRequest,
        SettingError::Unknown { .. } | SettingError::Invalid(_) => code_of_values(owner),
        _ => ErrorCode::UnknownServerError,
    }
}

fn code_of_values(owner: &SettingsOwner) -> ErrorCode {
    match owner {
        SettingsOwner::Group(_) => ErrorCode::InvalidConfig,
        _ => ErrorCode::InvalidRequest,
    }
}

/// Checks that the brokers' settings stay consistent, and that a group's values are within
/// the broker's limits.
fn check(
    rules: &ControllerConfig,
    owner: &SettingsOwner,
    settings: &Settings,
    check_defaults: impl FnOnce() -> Result<(), Contradiction>,
) -> Result<(), String> {
    match owner {
        SettingsOwner::AllBrokers | SettingsOwner::Broker(_) => {
            BrokerConfig::default()
                .with_changed(|name| settings.get(name).map(String::as_str))
                .check_connection_limits()?;
            return check_defaults().map_err(|found| found.to_string());
        }
        SettingsOwner::ClientMetrics(name) if name.len() > ID_BYTES_MAX => {
            return Err(format!("a name has at most {ID_BYTES_MAX} bytes"));
        }
        SettingsOwner::ClientMetrics(_) => return Ok(()),
        SettingsOwner::Group(name) => {
            GroupId::try_from(&**name).map_err(|error| error.to_string())?;
        }
    }
    rules.share_groups.check(settings)?;
    let group = rules.groups.with(settings);
    let (session, heartbeat) = (
        group.consumer_session_timeout,
        group.consumer_heartbeat_interval,
    );
    let times = [
        ("consumer.session.timeout.ms", session, &rules.sessions),
        (
            "consumer.heartbeat.interval.ms",
            heartbeat,
            &rules.heartbeats,
        ),
    ];
    for (name, time, bounds) in times {
        if settings.contains_key(name) && !bounds.contains(&time) {
            return Err(format!(
                "`{name}` cannot be {}: this broker allows {} to {}",
                time.as_millis(),
                bounds.start().as_millis(),
                bounds.end().as_millis()
            ));
        }
    }
    if heartbeat >= session {
        return Err(format!(
            "`consumer.heartbeat.interval.ms` ({}) must be below `consumer.session.timeout.ms` ({})",
            heartbeat.as_millis(),
            session.as_millis()
        ));
    }
    Ok(())
}
