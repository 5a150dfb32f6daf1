//! The layers of a broker's configuration: file, environment, flags; the later one wins. Each
//! takes Kafka's names beside Corelog's.

pub(crate) mod environment;
mod file;
mod images;
mod presets;
mod roles;
mod security;
#[cfg(test)]
mod tests;
mod units;
mod zookeeper;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use corelog_protocol::nearest_name;

pub(crate) use self::file::read_text;
use super::kafka::{self, ranges, synonyms, unsupported, without_effect};
use super::remote_store::{SYSTEM_ENABLE, is_store_url};
use super::table::{DidYouMean, InvalidValue};
use super::{BrokerConfig, Key, TopicConfig};

/// Where a value was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// The configuration file, by its path.
    File(String),
    /// The environment variable, by its name.
    Environment(String),
    /// The command line.
    Flag,
    /// A program that embeds the broker.
    Code,
}

/// Why a configuration was rejected.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    #[error("{origin}: {error}")]
    Invalid {
        origin: Origin,
        #[source]
        error: InvalidValue,
    },
    #[error("{origin}: there is no setting `{key}`{}", DidYouMean(.nearest.as_ref()))]
    UnknownKey {
        origin: Origin,
        key: String,
        nearest: Option<&'static str>,
    },
    #[error("{origin}: {message}")]
    Toml { origin: Origin, message: String },
    #[error("{origin}: `{key}` must be a text, a number, true or false, or a list of these")]
    NotAValue { origin: Origin, key: String },
    #[error("{what}")]
    Contradiction { what: String },
    /// A `server.properties` that cannot be read.
    #[error("{origin}: {message}")]
    Properties { origin: Origin, message: String },
    /// A setting of Kafka's whose promise Corelog cannot keep.
    #[error("{origin}: Kafka's `{key}` is not supported: {reason}. Remove it to start without")]
    Unsupported {
        origin: Origin,
        key: String,
        reason: &'static str,
    },
    /// A security setting or variable that cannot be used as it is written.
    #[error("{origin}: {message}")]
    Security { origin: Origin, message: String },
}

/// Collects values by key; [`ConfigLayers::build`] makes the configuration of them.
#[derive(Default, Debug)]
pub struct ConfigLayers {
    config: BrokerConfig,
    /// The entry from which each setting has its value, with the rank of the entry's name.
    in_force: BTreeMap<&'static str, (Entry, u8)>,
    /// The entries that ask for a setting not to be 0.
    switched_on: BTreeMap<&'static str, Entry>,
    without_effect: BTreeSet<String>,
    has_file: bool,
    replaces_kafkas_image: bool,
    /// `zookeeper.connect`, until all other settings are known.
    zookeeper: Option<Entry>,
    /// Kafka's switch for tiered storage is on.
    expects_store: bool,
    /// The last entry for each security setting, also if it has a prefix or an error.
    security_entries: BTreeMap<String, Entry>,
    /// By name. They count only if the broker turns out to be secured.
    security_errors: BTreeMap<String, ConfigError>,
    warnings: Vec<String>,
}

/// A name and a value, as somebody wrote them.
#[derive(Clone)]
struct Entry {
    origin: Origin,
    dialect: Dialect,
    name: String,
    value: String,
}

/// The program for which an entry was written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Corelog,
    /// Kafka passes over names that it does not know, and allows wider ranges.
    Kafka,
}

impl ConfigLayers {
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets one key from the command line.
    pub fn flag(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        self.set(&Entry {
            origin: Origin::Flag,
            dialect: Dialect::Corelog,
            name: key.to_owned(),
            value: value.to_owned(),
        })
    }

    /// `io.engine` so far, for a caller that lacks the flags which complete the configuration.
    #[doc(hidden)]
    pub fn io_engine(&self) -> super::IoEngineChoice {
        self.config.io_engine
    }

    /// The configuration, checked as a whole.
    pub fn build(self) -> Result<BrokerConfig, ConfigError> {
        Ok(self.build_with_warnings()?.0)
    }

    /// As [`ConfigLayers::build`], with messages about what is not used as it was written.
    pub fn build_with_warnings(mut self) -> Result<(BrokerConfig, Vec<String>), ConfigError> {
        let is_kafkas = |key: &str| {
            let in_force = self.in_force.get(key);
            in_force.is_some_and(|(entry, _)| entry.dialect == Dialect::Kafka)
        };
        self.warnings
            .extend(ranges::reconcile(&mut self.config, is_kafkas));
        let expects_controllers = is_kafkas("controller.listener.names");
        self.derive_controller_listener()?;
        self.config.derive_cluster_nodes();
        self.check_zookeeper()?;
        self.narrow_presets()?;
        self.check_security_entries()?;
        self.config.read_jaas_file();
        self.config.validate()?;
        // Unknown names are passed over, so a misspelt list would make each node a cluster.
        if expects_controllers && !self.config.lists_nodes() {
            let what = "`controller.listener.names` is set, and no controller is listed: set \
                        `controller.quorum.voters`, or check its spelling";
            return Err(ConfigError::Contradiction { what: what.into() });
        }
        let has_store =
            self.config.remote_log_storage_url.is_some() || !self.config.lists_other_nodes();
        if self.expects_store && !has_store {
            let what = format!(
                "`{SYSTEM_ENABLE}` is true, and Kafka's storage plugins cannot be loaded: name the \
                 store in `remote.log.storage.url`"
            );
            return Err(ConfigError::Contradiction { what });
        }
        self.check_listener_spellings()?;
        if let Some((entry, _)) = self.in_force.get("data.dir")
            && entry.name == "metadata.log.dir"
            && self.config.is_broker()
        {
            self.warnings.push(format!(
                "{entry} holds the records too: `log.dirs` is not set"
            ));
        }
        if let Some(port) = self.config.port_for_unlisted_nodes() {
            self.warnings.push(format!(
                "as in Kafka, every program that reaches port {port} can act as a node: set \
                 `cluster.secret` to prevent that"
            ));
        }
        if self.config.group_share_heartbeat_interval >= self.config.group_share_session_timeout {
            let warning = "`group.share.heartbeat.interval.ms` is not below \
                           `group.share.session.timeout.ms`, and counts as a third of it";
            self.warnings.push(warning.to_owned());
        }
        self.warnings.extend(self.warning_of_other_role());
        if !self.without_effect.is_empty() {
            let names = Vec::from_iter(self.without_effect).join(", ");
            self.warnings.push(format!(
                "these settings of Kafka have no effect here: {names}"
            ));
        }
        Ok((self.config, self.warnings))
    }

    /// Bitnami's images set `controller.listener.names=CONTROLLER`, so their compose files need not.
    fn derive_controller_listener(&mut self) -> Result<(), ConfigError> {
        let Some(name) = self.config.kafka_listener_at_voter_port() else {
            return Ok(());
        };
        let what = format!(
            "other nodes cannot connect to this one, because `controller.quorum.voters` has the port \
             of listener {name}, which serves Kafka clients: list the port of a listener that is in \
             `controller.listener.names`"
        );
        if self.config.controller_quorum_voters.ids().count() == 1 && self.config.is_broker() {
            // A lone node works, and may have clients on that listener.
            self.warnings.push(what);
        } else if name.eq_ignore_ascii_case("CONTROLLER") {
            self.config.controller_listener_names = Some(name.to_owned());
        } else {
            return Err(ConfigError::Contradiction { what });
        }
        Ok(())
    }

    /// Kafka's lists of listeners take the place of Corelog's single addresses.
    fn check_listener_spellings(&mut self) -> Result<(), ConfigError> {
        for (key, (unused, _)) in &self.in_force {
            let other = self.config.contradicted_by(key);
            if let Some((used, _)) = other.and_then(|it| self.in_force.get(it)) {
                if used.is_other_spelling_in_layer_of(unused) {
                    return Err(unused.contradiction(used));
                }
                self.warnings
                    .push(format!("{unused} has no effect beside {used}"));
            }
        }
        Ok(())
    }

    fn set(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        let converted = units::in_unit_of(&entry.name, &entry.value).map(|value| Entry {
            value,
            ..entry.clone()
        });
        let entry = converted.as_ref().unwrap_or(entry);
        if kafka::is_for_security(&entry.name) {
            self.security_entries
                .insert(entry.name.clone(), entry.clone());
            return self.set_security(entry);
        }
        match self.set_now(entry) {
            // Releases without share groups start with any such entry, so an upgrade must too.
            Err(error) if entry.is_for_share_groups() => {
                self.warnings
                    .push(format!("`{}` is ignored: {error}", entry.name));
                Ok(())
            }
            result => result,
        }
    }

    fn set_now(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        if self.defer_zookeeper(entry) {
            return Ok(());
        }
        if entry.is_ignored_by_kafka() {
            self.without_effect.insert(entry.name.clone());
            return Ok(());
        }
        if let Some(key) = key_names().find(|key| *key == entry.name) {
            let changed = self.changed_within_range(key, entry)?;
            return self.adopt(changed, key, entry, 0);
        }
        let mut synonyms = synonyms::ALL
            .iter()
            .filter(|it| it.name == entry.name)
            .peekable();
        if synonyms.peek().is_none() {
            return self.ignore_or_refuse(entry);
        }
        for synonym in synonyms {
            let invalid = |error| {
                entry.invalid(InvalidValue {
                    key: synonym.name,
                    ..error
                })
            };
            match synonym.convert(&entry.value).map_err(invalid)? {
                Some(value) => {
                    let changed = self.changed(synonym.key, &value).map_err(invalid)?;
                    self.adopt(changed, synonym.key, entry, synonym.rank)?;
                }
                None => self.switch_on(synonym.key, entry)?,
            }
        }
        Ok(())
    }

    /// `entry` asks for any value of `key` but 0, which it replaces with the default.
    fn switch_on(&mut self, key: &'static str, entry: &Entry) -> Result<(), ConfigError> {
        let row = BrokerConfig::key(key).expect("a switch stands for a broker setting");
        if row.get(&self.config) == synonyms::OFF {
            let changed = self.changed(key, &row.get(&BrokerConfig::default()));
            self.adopt(changed.map_err(|it| entry.invalid(it))?, key, entry, 0)?;
            self.in_force.remove(key);
        }
        self.switched_on.insert(key, entry.clone());
        Ok(())
    }

    /// The configuration so far, with another value for `name`, one of [`key_names`].
    fn changed(&self, name: &'static str, value: &str) -> Result<BrokerConfig, InvalidValue> {
        let mut config = self.config.clone();
        config.chosen.insert(name);
        match BrokerConfig::key(name) {
            Some(key) => key.set(&mut config, value)?,
            None => {
                let (_, key) = topic_default(name).expect("the name is in one of the tables");
                let mut defaults = config.all_topic_defaults();
                key.set_as(name, &mut defaults, value)?;
                config.set_topic_defaults(defaults);
            }
        }
        Ok(config)
    }

    fn changed_within_range(
        &mut self,
        key: &'static str,
        entry: &Entry,
    ) -> Result<BrokerConfig, ConfigError> {
        self.changed(key, &entry.value).or_else(|error| {
            if entry.dialect == Dialect::Kafka
                && let Some(nearest) = ranges::nearest_allowed(key, &entry.value, error.allowed)
                && let Ok(changed) = self.changed(key, &nearest)
            {
                self.warnings.push(format!(
                    "{entry} is read as `{nearest}`, the nearest allowed value"
                ));
                return Ok(changed);
            }
            Err(entry.invalid(error))
        })
    }

    /// Continues with `changed`, in which `entry` has set `key`, unless an earlier entry outranks
    /// or contradicts it.
    fn adopt(
        &mut self,
        changed: BrokerConfig,
        key: &'static str,
        entry: &Entry,
        rank: u8,
    ) -> Result<(), ConfigError> {
        if let Some(switch) = self.switched_on.get(key)
            && entry.is_other_spelling_in_layer_of(switch)
            && BrokerConfig::key(key).is_some_and(|it| it.get(&changed) == synonyms::OFF)
        {
            return Err(switch.contradiction(entry));
        }
        if let Some((earlier, earlier_rank)) = self.in_force.get(key) {
            let (differs, is_outranked) = (changed != self.config, *earlier_rank < rank);
            // Kafka ranks only its own names.
            let is_ranked =
                *earlier_rank != rank && [earlier, entry].iter().all(|it| it.name != "data.dir");
            if differs && !is_ranked && entry.is_other_spelling_in_layer_of(earlier) {
                return Err(earlier.contradiction(entry));
            }
            if differs && *earlier_rank != rank {
                let (used, unused) = if is_outranked {
                    (earlier, entry)
                } else {
                    (entry, earlier)
                };
                self.warnings
                    .push(format!("{unused} has no effect beside {used}"));
            }
            if is_outranked {
                return Ok(());
            }
        }
        self.config = changed;
        self.in_force.insert(key, (entry.clone(), rank));
        Ok(())
    }

    /// Handles a name that stands for none of Corelog's settings.
    fn ignore_or_refuse(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        let (origin, key) = (entry.origin.clone(), entry.name.clone());
        if let Some(unsupported) = unsupported::find(&key) {
            let reason = unsupported.reason;
            if key == SYSTEM_ENABLE {
                self.expects_store = entry.value.trim().eq_ignore_ascii_case("true");
            }
            return match unsupported.accepts(&entry.value) {
                true => Ok(()),
                false => Err(ConfigError::Unsupported {
                    origin,
                    key,
                    reason,
                }),
            };
        }
        if without_effect::contains(&key) {
            self.without_effect.insert(key);
            return Ok(());
        }
        let nearest = nearest_key(&key);
        // With a mere warning, records that should outlive the disk would stay on it.
        let is_misspelt_store =
            nearest.is_some_and(|it| it.starts_with("remote.log.")) && is_store_url(&entry.value);
        if entry.dialect == Dialect::Corelog || is_misspelt_store {
            return Err(ConfigError::UnknownKey {
                origin,
                key,
                nearest,
            });
        }
        self.warnings.push(format!(
            "{origin}: `{key}` is no setting of Corelog or Apache Kafka, and is ignored{}",
            DidYouMean(nearest)
        ));
        Ok(())
    }
}

impl Entry {
    fn invalid(&self, error: InvalidValue) -> ConfigError {
        let origin = self.origin.clone();
        ConfigError::Invalid { origin, error }
    }

    fn unusable(&self, message: String) -> ConfigError {
        let origin = self.origin.clone();
        ConfigError::Security { origin, message }
    }

    fn contradiction(&self, other: &Self) -> ConfigError {
        let what = format!("{self} and {other} are one setting, and differ: remove one of them");
        ConfigError::Contradiction { what }
    }

    /// Kafka 3.0 dropped `advertised.port`, which here is the native protocol's; -1 is its "not
    /// set" for `broker.id`.
    fn is_ignored_by_kafka(&self) -> bool {
        let written = (self.name.as_str(), self.value.as_str());
        self.dialect == Dialect::Kafka
            && matches!(written, ("advertised.port", _) | ("broker.id", "-1"))
    }

    fn is_for_share_groups(&self) -> bool {
        self.name.starts_with("group.share.") || self.name.starts_with("errors.deadletterqueue.")
    }

    fn is_other_spelling_in_layer_of(&self, other: &Self) -> bool {
        match (&self.origin, &other.origin) {
            (Origin::Environment(one), Origin::Environment(another)) => one != another,
            (one, another) => one == another && self.name != other.name,
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.as_str() {
            name if BrokerConfig::is_sensitive(name) => write!(f, "`{name}` ({})", self.origin),
            name => write!(f, "`{name}={}` ({})", self.value, self.origin),
        }
    }
}

/// Without the value, which may be a secret under a misspelt name.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ({})", self.name, self.origin)
    }
}

/// The topic setting whose default the broker setting `name` gives.
pub(super) fn topic_default(name: &str) -> Option<(&'static str, &'static Key<TopicConfig>)> {
    TopicConfig::KEYS
        .iter()
        .filter_map(|key| Some((key.broker_name?, key)))
        .find(|(broker_name, _)| *broker_name == name)
}

/// The name of every broker setting.
pub(super) fn key_names() -> impl Iterator<Item = &'static str> {
    BrokerConfig::KEYS
        .iter()
        .map(|key| key.name)
        .chain(TopicConfig::KEYS.iter().filter_map(|key| key.broker_name))
}

/// Suggests a broker setting for a topic-level or misspelled name. One of Kafka's is neither.
pub(super) fn nearest_key(wanted: &str) -> Option<&'static str> {
    let is_known = wanted.starts_with("listener.name.")
        || wanted == super::security::JAAS_CONFIG
        || key_names().any(|it| it == wanted);
    if kafka::is_listed(wanted) || (kafka::is_for_security(wanted) && is_known) {
        return None;
    }
    let of_topics = TopicConfig::key(wanted).and_then(|key| key.broker_name);
    of_topics.or_else(|| nearest_name(wanted, key_names().chain(kafka::names())))
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => f.write_str(path),
            Self::Environment(name) => f.write_str(name),
            Self::Flag => f.write_str("command line"),
            Self::Code => f.write_str("broker configuration"),
        }
    }
}
