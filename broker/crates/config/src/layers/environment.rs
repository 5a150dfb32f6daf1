//! The layer of environment variables: Corelog's own, and those of Apache Kafka's image.

use std::collections::BTreeMap;
use std::path::Path;

use corelog_collections::InsertAll;

use super::images::{self, BITNAMI_PREFIX};
use super::{ConfigError, ConfigLayers, Dialect, Entry, Origin};
use crate::kafka::{is_for_security, without_prefix};
use crate::{BrokerConfig, properties};

const PREFIX: &str = "CORELOG_";
/// What a container image presets.
const IMAGE_PREFIX: &str = "CORELOG_IMAGE_";
const TEST_PREFIX: &str = "CORELOG_TEST_";
const KAFKA_PREFIX: &str = "KAFKA_";

/// Variables with the prefix that stand for flags, are the command-line tools', or describe a
/// service named `corelog`.
const NOT_SETTINGS: &[&str] = &[
    "CORELOG_BROKERS",
    "CORELOG_CLIENT_CONFIG",
    "CORELOG_CONFIG",
    "CORELOG_KAFKA_ENVIRONMENT",
    "CORELOG_LOG",
    "CORELOG_NAME",
    "CORELOG_PORT",
    "CORELOG_STORE_CONFIG",
];

impl ConfigLayers {
    /// Reads the variables that begin with `CORELOG_`: `CORELOG_LOG_SEGMENT_BYTES` sets
    /// `log.segment.bytes`.
    pub fn environment(
        &mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        let mut variables = without_service_links(variables);
        variables
            .retain(|it, _| !it.starts_with(TEST_PREFIX) && !NOT_SETTINGS.contains(&it.as_str()));
        for (variable, value) in &variables {
            let entry = |name| entry(variable, name, value, Dialect::Corelog);
            if let Some(name) = variable.strip_prefix(IMAGE_PREFIX) {
                self.preset(&entry(name))?;
            } else if let Some(name) = variable.strip_prefix(PREFIX) {
                self.set(&entry(name))?;
            }
        }
        Ok(())
    }

    /// Reads the variables of Apache Kafka's image: `CLUSTER_ID`, and those that begin with
    /// `KAFKA_`. They form one layer with those of [`ConfigLayers::environment`], which come first.
    pub fn kafka_environment(
        &mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        self.kafka_environment_in(Path::new("/"), variables)
    }

    /// Whether [`ConfigLayers::kafka_environment`] may read the variable.
    #[doc(hidden)]
    pub fn is_kafkas_variable(name: &str) -> bool {
        name.starts_with(KAFKA_PREFIX) || name == "CLUSTER_ID" || images::is_for_scripts(name)
    }

    pub(super) fn kafka_environment_in(
        &mut self,
        root: &Path,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        let variables = without_service_links(variables);
        for (variable, value) in &variables {
            let name = match variable.as_str() {
                "CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID" => Some("CLUSTER_ID"),
                other => other
                    .strip_prefix(BITNAMI_PREFIX)
                    .or(other.strip_prefix(KAFKA_PREFIX)),
            };
            if let Some(name) = name.filter(|_| !images::is_for_scripts(variable)) {
                self.set(&kafka_entry(variable, name, value))?;
            }
        }
        // Apache's image listens on the advertised ports unless it is told otherwise.
        if let Some((variable, advertised)) = variables.get_key_value("KAFKA_ADVERTISED_LISTENERS")
            && !self.in_force.contains_key("listeners")
        {
            let listeners = on_every_address(advertised);
            self.set(&entry(variable, "LISTENERS", &listeners, Dialect::Kafka))?;
        }
        self.script_variables(&variables, root)
    }

    /// An image's preset overrides Corelog's names in a TOML file, which may have been written for
    /// use outside a container. It yields to everything else, and contradicts nothing.
    fn preset(&mut self, preset: &Entry) -> Result<(), ConfigError> {
        let key = preset.name.as_str();
        let is_overridden = |(entry, _): &(Entry, u8)| {
            let is_in_file = matches!(entry.origin, Origin::File(_));
            is_in_file && entry.dialect == Dialect::Corelog && entry.name == key
        };
        if self.in_force.get(key).is_none_or(is_overridden) {
            self.set(preset)?;
            self.in_force.remove(key);
        }
        Ok(())
    }
}

fn entry(variable: &str, name: &str, value: &str, dialect: Dialect) -> Entry {
    Entry {
        origin: Origin::Environment(variable.to_owned()),
        dialect,
        name: setting_name(name),
        value: value.to_owned(),
    }
}

fn kafka_entry(variable: &str, name: &str, value: &str) -> Entry {
    let mut entry = entry(variable, name, value.trim(), Dialect::Kafka);
    if variable.starts_with(BITNAMI_PREFIX) {
        // A listener named `SASL` keeps its `ssl.` settings.
        for protocol in ["ssl", "plaintext"] {
            let joined = entry
                .name
                .replace(&format!(".sasl.{protocol}."), &format!(".sasl_{protocol}."));
            if without_prefix(&joined) == without_prefix(&entry.name) {
                entry.name = joined;
            }
        }
    }
    if is_for_security(&entry.name) && BrokerConfig::is_sensitive(&entry.name) {
        entry.value = as_property(&entry.value);
    }
    entry
}

/// Kafka's images paste values into a properties file, so passwords, JAAS and PEM text come with
/// its escapes and continued lines.
pub(super) fn as_property(value: &str) -> String {
    match properties::parse(&format!("name={value}")).as_deref() {
        Ok([only]) => only.value.clone(),
        _ => value.to_owned(),
    }
}

/// `_` stands for a dot, `__` for an underscore and `___` for a dash.
pub(crate) fn setting_name(variable: &str) -> String {
    let name = variable.to_lowercase().replace("___", "-");
    let parts = name.split("__").map(|part| part.replace('_', "."));
    parts.collect::<Vec<_>>().join("_")
}

fn without_service_links(
    variables: impl IntoIterator<Item = (String, String)>,
) -> BTreeMap<String, String> {
    let variables = variables.into_iter();
    variables
        .filter(|(variable, value)| !is_service_link(variable, value))
        .insert_all()
}

/// Whether Kubernetes or Docker made the variable for a neighbouring service of any name, such as
/// `CORELOG_0_SERVICE_HOST` or `KAFKA_PORT_9092_TCP_ADDR`.
fn is_service_link(variable: &str, value: &str) -> bool {
    // A listener may have any name.
    if variable.contains("_LISTENER_NAME_") && !variable.contains("_ENV_KAFKA_") {
        return false;
    }
    let begins_with_digit = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
    let mut after_port = variable
        .match_indices("_PORT")
        .map(|(at, word)| &variable[at + word.len()..]);
    ["_SERVICE_HOST", "_SERVICE_PORT", "_ENV_"].iter().any(|part| variable.contains(part))
        || after_port.any(|rest| rest.strip_prefix('_').is_some_and(begins_with_digit))
        // Settings end in these words too, so the value decides.
        || (variable.ends_with("_PORT") && value.contains("://"))
        || (variable.ends_with("_NAME") && value.starts_with('/'))
}

/// `A://a:1,B://b:2` becomes `A://0.0.0.0:1,B://0.0.0.0:2`.
fn on_every_address(listeners: &str) -> String {
    let listeners = listeners.split(',').filter_map(|listener| {
        let (name, address) = listener.split_once("://")?;
        Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
    });
    listeners.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_of_a_restore_is_passed_over() {
        let variable = (
            "CORELOG_STORE_CONFIG".to_owned(),
            "store.properties".to_owned(),
        );
        assert_eq!(ConfigLayers::new().environment([variable]), Ok(()));
    }
}
