//! Decides which settings a mirror takes from its source. No I/O.

use corelog_client::{
    ConfigChange, ConfigDescription, ConfigSource, LeaderEpoch, NewMirror, NewTopic,
};
use corelog_config::{REMOTE_STORAGE, TopicConfig};

use super::Millis;
use super::arguments::RunArguments;
use super::source::metadata::SourceTopic;
use super::source::topics::SourceSetting;
use crate::args::Setting;

/// The topics whose settings one request asks for.
pub const TOPICS_PER_REQUEST: usize = 200;
/// The source's leader epochs must stay below the mirror's, however long it is copied.
const EPOCH_DISTANCE: i32 = 1_000_000;
/// A first copy, or a repair of the copier, may well take this long.
const SHORT_DELETE_RETENTION_MS: Millis = 3_600_000;

/// These are set on every mirror, so that no broker's default ever deletes its records.
const ALWAYS_SET: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];
/// Kafka 3.6 split this setting into [`TIMESTAMP_LIMITS`].
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] = [
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
];

/// The settings in effect for one topic of the source.
#[derive(Default)]
pub struct TopicSettings {
    pub config: TopicConfig,
    /// The names of the settings that are copied, and whether the topic sets them itself.
    copied: Vec<(&'static str, bool)>,
    /// What will differ from the source.
    pub notes: Vec<String>,
}

impl TopicSettings {
    pub fn new(described: &[SourceSetting]) -> Self {
        let mut settings = Self::default();
        for it in described
            .iter()
            .filter(|it| it.name != TIMESTAMP_DIFFERENCE)
        {
            settings.add(&it.name, &it.value, it.source);
        }
        let find = |name| described.iter().find(|it| it.name == name);
        if let Some(difference) = find(TIMESTAMP_DIFFERENCE) {
            for name in TIMESTAMP_LIMITS {
                if find(name).is_none_or(|it| it.value.parse() == Ok(i64::MAX)) {
                    settings.copied.retain(|it| it.0 != name);
                    settings.add(name, &difference.value, difference.source);
                }
            }
        }
        if let Some(millis) = settings
            .delete_retention()
            .filter(|it| *it < SHORT_DELETE_RETENTION_MS)
        {
            settings.notes.push(format!(
                "delete.retention.ms is only {millis}, and the mirror may stop if the copier is \
                 behind for longer; raise it at the source"
            ));
        }
        settings
    }

    fn add(&mut self, name: &str, value: &str, source: ConfigSource) {
        let is_own = source == ConfigSource::Topic;
        // Kafka reads every negative retention as unlimited.
        let is_unlimited = name.starts_with("retention.") && value.starts_with('-');
        let difference = match TopicConfig::key(name) {
            None if source == ConfigSource::Default => return,
            None => "Corelog has no such setting".to_owned(),
            Some(_) if (name, value) == (REMOTE_STORAGE, "true") => {
                "the records in the source's object store need disk space too, unless --config sets it".to_owned()
            }
            Some(_) if belongs_to_target(name) && !is_own => return,
            Some(_) if belongs_to_target(name) => "this cluster's value applies, or that of --config".to_owned(),
            Some(key) => match key.set(&mut self.config, if is_unlimited { "-1" } else { value }) {
                Ok(()) => return self.copied.push((key.name, is_own || ALWAYS_SET.contains(&name))),
                Err(error) => error.to_string(),
            },
        };
        self.notes
            .push(format!("{name}={value} is not copied: {difference}"));
    }

    /// How long the source keeps tombstones and markers, if it compacts.
    pub fn delete_retention(&self) -> Option<Millis> {
        delete_retention(&self.config)
    }

    pub fn new_mirror(
        &self,
        cluster_id: &str,
        topic: &SourceTopic,
        arguments: &RunArguments,
    ) -> NewMirror {
        let mut mirror = NewMirror::default();
        mirror.source_cluster_id = cluster_id.to_owned();
        (mirror.source_topic_id, mirror.first_epoch) =
            (topic.id.unwrap_or_default(), first_epoch(topic));
        mirror.topic = NewTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions.len().try_into().ok(),
            replication_factor: arguments.replication_factor,
            configs: self.initial(&arguments.configs),
        };
        mirror
    }

    fn initial(&self, given: &[Setting]) -> Vec<(String, String)> {
        // A compacted topic cannot be tiered.
        let given = given
            .iter()
            .filter(|it| !(self.config.cleanup_policy.compact && is_tiering(&it.name)));
        let mut configs = self.differences(&TopicConfig::default(), true);
        configs.extend(given.map(|it| (it.name.clone(), it.value.clone())));
        configs
    }

    /// The changes that give a mirror with these settings in effect the source's.
    pub fn changes(&self, mirror: &TopicConfig) -> Vec<ConfigChange> {
        let differences = self.differences(mirror, false).into_iter();
        differences
            .map(|(name, value)| ConfigChange {
                name,
                value: Some(value),
            })
            .collect()
    }

    fn differences(&self, other: &TopicConfig, with_own: bool) -> Vec<(String, String)> {
        let differences = self.copied.iter().filter_map(|&(name, is_own)| {
            let key = TopicConfig::key(name)?;
            let value = key.get(&self.config);
            ((is_own && with_own) || value != key.get(other)).then(|| (name.to_owned(), value))
        });
        differences.collect()
    }
}

pub fn first_epoch(source: &SourceTopic) -> LeaderEpoch {
    LeaderEpoch::new(source.highest_epoch().get().saturating_add(EPOCH_DISTANCE))
}

/// The settings of one of this cluster's topics.
pub fn own_config(described: &[ConfigDescription]) -> TopicConfig {
    let mut config = TopicConfig::default();
    for it in described {
        // A later broker may know more settings and values, which are not the source's.
        drop(TopicConfig::key(&it.name).map(|key| key.set(&mut config, &it.value)));
    }
    config
}

pub(super) fn delete_retention(config: &TopicConfig) -> Option<Millis> {
    let millis = config.delete_retention_ms.as_millis();
    (config.cleanup_policy.compact).then(|| millis.try_into().unwrap_or(Millis::MAX))
}

fn is_tiering(name: &str) -> bool {
    name.starts_with("remote.") || name.starts_with("local.retention.")
}

/// Replication, flushing and tiering depend on the cluster's machines.
fn belongs_to_target(name: &str) -> bool {
    [
        "durability",
        "min.insync.replicas",
        "unclean.leader.election.enable",
    ]
    .contains(&name)
        || name.starts_with("flush.")
        || name.ends_with(".throttled.replicas")
        || is_tiering(name)
}

/// Parses a value of `--config`.
pub(super) fn target_setting(text: &str) -> Result<Setting, String> {
    let Setting { name, value } = text.parse()?;
    let value = TopicConfig::canonical(&name, &value).map_err(|it| it.to_string())?;
    match belongs_to_target(&name) {
        true => Ok(Setting { name, value }),
        false => Err(format!(
            "{name} follows the source: change it there, or after the promotion"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(source: ConfigSource, text: &str) -> TopicSettings {
        let described = text.split(' ').flat_map(str::parse);
        let described = described.map(|Setting { name, value }| SourceSetting {
            name,
            value,
            source,
        });
        TopicSettings::new(&Vec::from_iter(described))
    }

    fn initial(settings: &TopicSettings, given: &[Setting]) -> String {
        let configs = settings.initial(given).into_iter();
        Vec::from_iter(configs.map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    #[test]
    fn what_the_source_calls_a_default_is_copied_if_it_differs_or_deletes_records() {
        let found = settings(
            ConfigSource::Default,
            "retention.ms=604800000 retention.bytes=-2 segment.ms=5000 preallocate=false flush.ms=1 message.format.version=3.0",
        );
        assert_eq!(
            initial(&found, &[]),
            "retention.ms=604800000 retention.bytes=-1 segment.ms=5000"
        );
        assert!(found.notes.is_empty());
    }

    #[test]
    fn each_own_setting_that_is_left_behind_is_noted() {
        let text =
            "segment.bytes=100 min.insync.replicas=3 vendor.feature=on remote.storage.enable=true";
        let found = settings(ConfigSource::Topic, text);
        assert_eq!(initial(&found, &[]), "");
        let noted = found.notes.iter().filter_map(|it| it.split(' ').next());
        assert_eq!(Vec::from_iter(noted).join(" "), text);
    }

    #[test]
    fn the_old_limit_on_timestamps_applies_where_no_new_one_does() {
        let [before, after] = TIMESTAMP_LIMITS;
        let text = format!("{TIMESTAMP_DIFFERENCE}=5 {before}=7 {after}={}", i64::MAX);
        assert_eq!(
            initial(&settings(ConfigSource::Default, &text), &[]),
            format!("{before}=7 {after}=5")
        );
    }

    #[test]
    fn a_compacted_mirror_is_not_tiered() {
        let given = Vec::from_iter(target_setting("remote.storage.enable=true"));
        for (policy, is_tiered) in [
            ("cleanup.policy=delete", true),
            ("cleanup.policy=compact", false),
        ] {
            let found = initial(&settings(ConfigSource::Topic, policy), &given);
            assert_eq!(found.contains(REMOTE_STORAGE), is_tiered);
        }
        assert!(target_setting("retention.ms=1").is_err());
    }
}
