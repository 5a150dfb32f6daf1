//! Writes a broker's settings as a configuration file.

use super::secret::HIDDEN;
use super::{BrokerConfig, TopicConfig};

impl BrokerConfig {
    /// Every setting in force but the secrets, as a configuration file.
    pub fn to_toml(&self) -> String {
        let broker = Self::KEYS.iter().map(|key| (key.name, key.get(self)));
        let defaults = self.all_topic_defaults();
        let topics = TopicConfig::KEYS
            .iter()
            .filter_map(|key| Some((key.broker_name?, key.get(&defaults))));
        let line = |(name, value): (&str, String)| {
            if value == HIDDEN {
                return format!("# {name} is set, and not shown\n");
            }
            if let Some(other) = self.contradicted_by(name) {
                return format!("# {name} has no effect beside {other}\n");
            }
            let value = match value.parse() {
                Ok(number) => toml::Value::Integer(number),
                Err(_) => toml::Value::String(value),
            };
            // TOML cannot have both a value `a` and a table `a`, which an unquoted `a.b` implies.
            let mut tables = name.match_indices('.').map(|(at, _)| &name[..at]);
            match tables.any(|table| Self::key(table).is_some()) {
                true => format!("\"{name}\" = {value}\n"),
                false => format!("{name} = {value}\n"),
            }
        };
        let overrides = self.listener_overrides.shown();
        let overrides = overrides.map(|(name, value)| line((name, value.to_owned())));
        broker.chain(topics).map(line).chain(overrides).collect()
    }
}
