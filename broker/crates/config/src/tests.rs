#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use proptest::prelude::*;

use super::layers::environment::setting_name;
use super::layers::key_names;
use super::*;

fn broker_with(key: &str, value: &str) -> Result<BrokerConfig, ConfigError> {
    broker_of(&[(key, value)])
}

pub(crate) fn broker_of(settings: &[(&str, &str)]) -> Result<BrokerConfig, ConfigError> {
    let mut layers = ConfigLayers::new();
    for (key, value) in settings {
        layers.flag(key, value)?;
    }
    layers.build()
}

/// `settings` are spelled `key=value`, and separated by spaces.
pub(crate) fn broker_from(settings: &str) -> Result<BrokerConfig, String> {
    let pairs = settings
        .split_whitespace()
        .map(|it| it.split_once('=').unwrap());
    broker_of(&Vec::from_iter(pairs)).map_err(|it| it.to_string())
}

/// What every kind of setting accepts at its edges.
fn edges(allowed: &Allowed) -> Vec<String> {
    let numbers = |min: i128, max: i128| vec![min.to_string(), max.to_string()];
    let mut edges = match *allowed {
        Allowed::Bytes {
            min,
            max,
            multiple_of,
            ..
        } => numbers(
            min.next_multiple_of(multiple_of).into(),
            (max - max % multiple_of).into(),
        ),
        Allowed::Millis { min, max, .. } | Allowed::Micros { min, max } => {
            numbers(min.into(), max.into())
        }
        Allowed::Integer { min, max, .. } => numbers(min.into(), max.into()),
        Allowed::Decimal { min, max } => vec![min.to_string(), max.to_string()],
        Allowed::Boolean => vec!["true".to_owned(), "false".to_owned()],
        Allowed::False => vec!["false".to_owned()],
        Allowed::Replicas => vec![String::new(), "*".to_owned(), "0:1,2:3".to_owned()],
        Allowed::OneOf(words) => words.iter().map(|word| (*word).to_owned()).collect(),
        Allowed::AnyOf(words) => vec![words.join(","), words[0].to_owned()],
        Allowed::Ranked(words) => {
            let backwards: Vec<&str> = words.iter().rev().copied().collect();
            vec![
                words.join(","),
                backwards.join(", "),
                words[0].to_owned(),
                backwards[0].to_owned(),
            ]
        }
        Allowed::Text(_) => Vec::new(),
        Allowed::OptionalText(_) => vec![String::new()],
    };
    edges.extend(allowed.unlimited().map(|value| value.to_string()));
    edges
}

/// Invalid values, near the limits and far from them.
fn outside(allowed: &Allowed) -> Vec<String> {
    let numbers = |min: i128, max: i128| {
        let is_unlimited = |number: &i128| {
            let number = i64::try_from(*number).ok();
            number
                .and_then(|number| allowed.as_unlimited(number))
                .is_some()
        };
        [
            min - 1,
            max + 1,
            i128::from(i64::MIN),
            i128::from(i64::MAX) + 1,
        ]
        .into_iter()
        .filter(|number| !is_unlimited(number))
        .map(|number| number.to_string())
        .collect()
    };
    let mut outside: Vec<String> = match *allowed {
        Allowed::Bytes { min, max, .. } => numbers(min.into(), max.into()),
        Allowed::Millis { min, max, .. } | Allowed::Micros { min, max } => {
            numbers(min.into(), max.into())
        }
        Allowed::Integer { min, max, .. } => numbers(min.into(), max.into()),
        Allowed::Decimal { min, max } => {
            vec![
                (min - 0.1).to_string(),
                (max + 0.1).to_string(),
                "NaN".to_owned(),
            ]
        }
        Allowed::OptionalText(_) => return Vec::new(),
        Allowed::Text(_) => return vec![String::new()],
        Allowed::Ranked(words) => vec![
            format!("{0},{0}", words[0]),
            format!("{},no such value", words[0]),
            format!("{},", words[0]),
            ",".to_owned(),
            words[0].to_uppercase(),
        ],
        Allowed::Boolean | Allowed::OneOf(_) => Vec::new(),
        // The empty list is valid.
        Allowed::AnyOf(_) => return ["no such value", "1 MB", "-"].map(str::to_owned).into(),
        Allowed::False => vec!["true".to_owned()],
        Allowed::Replicas => return ["1", "0:1,", "x:1", "*,0:1"].map(str::to_owned).into(),
    };
    outside.extend(["", "no such value", "1 MB", "-"].map(str::to_owned));
    outside
}

fn check_key<C: Default + Clone + PartialEq + std::fmt::Debug>(key: &Key<C>) {
    let defaults = C::default();
    let mut reread = C::default();
    key.set(&mut reread, &key.get(&defaults))
        .unwrap_or_else(|error| panic!("the default is out of range: {error}"));
    assert_eq!(
        reread, defaults,
        "the default of `{}` changes when read back",
        key.name
    );

    for value in edges(&key.allowed) {
        let mut config = C::default();
        key.set(&mut config, &value)
            .unwrap_or_else(|error| panic!("an edge is refused: {error}"));
        let mut again = C::default();
        key.set(&mut again, &key.get(&config)).unwrap();
        assert_eq!(config, again, "`{}` = `{value}` is not read back", key.name);
    }
    for value in outside(&key.allowed) {
        let mut config = C::default();
        let Err(rejected) = key.set(&mut config, &value) else {
            panic!("`{}` accepts `{value}`", key.name);
        };
        assert_eq!(config, defaults, "a refused value changed `{}`", key.name);
        let message = rejected.to_string();
        assert!(message.contains(&format!("`{}`", key.name)), "{message}");
        assert!(message.contains(&key.allowed.to_string()), "{message}");
    }
}

#[test]
fn every_key_takes_its_default_and_its_edges_and_rejects_what_lies_outside() {
    for key in BrokerConfig::KEYS {
        check_key(key);
    }
    for key in TopicConfig::KEYS {
        check_key(key);
    }
    for key in ShareGroupConfig::KEYS {
        check_key(key);
    }
}

#[test]
fn a_topics_setting_and_its_default_on_the_broker_have_one_range() {
    for key in TopicConfig::KEYS {
        // Kafka has none for a few.
        let Some(broker_name) = key.broker_name else {
            continue;
        };
        for value in outside(&key.allowed) {
            let message = broker_with(broker_name, &value).unwrap_err().to_string();
            assert!(message.contains(&format!("`{broker_name}`")), "{message}");
            assert!(message.contains(&key.allowed.to_string()), "{message}");
        }
    }
}

#[test]
fn names_are_unique_and_each_has_a_variable() {
    let names: Vec<&str> = key_names().collect();
    let unique: BTreeSet<&str> = names.iter().copied().collect();
    assert_eq!(names.len(), unique.len());
    for name in &names {
        assert_eq!(setting_name(&name.to_uppercase().replace('.', "_")), *name);
    }
}

#[test]
fn the_built_in_configuration_is_valid() {
    assert_eq!(
        ConfigLayers::new().build().unwrap(),
        BrokerConfig::default()
    );
}

#[test]
fn later_layers_win() {
    let mut layers = ConfigLayers::new();
    layers
        .file(
            "c.toml",
            r#"
            data.dir = "/a"
            listen = "127.0.0.1:1"
            log.segment.bytes = "2 MiB"
            cores = [0, 1]
            [log.retention]
            ms = "3d"
            "#,
        )
        .unwrap();
    let environment = [
        ("CORELOG_DATA_DIR", "/b"),
        ("CORELOG_LISTEN", "127.0.0.1:2"),
        ("CORELOG_TEST_ROUNDS", "7"),
        ("CORELOG_CONFIG", "c.toml"),
        // The variables that Kubernetes sets for a service named `corelog`.
        ("CORELOG_SERVICE_HOST", "10.0.0.5"),
        ("CORELOG_SERVICE_PORT_KAFKA", "9092"),
        ("CORELOG_PORT", "tcp://10.0.0.5:9092"),
        ("CORELOG_PORT_9092_TCP_ADDR", "10.0.0.5"),
        ("PATH", "/bin"),
    ];
    layers
        .environment(environment.map(|(name, value)| (name.to_owned(), value.to_owned())))
        .unwrap();
    layers.flag("listen", "127.0.0.1:3").unwrap();
    let config = layers.build().unwrap();
    assert_eq!(config.data_dir, Path::new("/b"));
    assert_eq!(config.listen, ListenAddress::new("127.0.0.1", 3));
    assert_eq!(config.cores, Cores::List(vec![0, 1]));
    assert_eq!(config.topic_defaults.segment_bytes, ByteSize::mib(2));
    assert_eq!(
        config.topic_defaults.retention_ms,
        Some(Duration::from_secs(3 * 86_400))
    );
}

#[test]
fn a_rejection_says_where_the_value_stands() {
    let mut layers = ConfigLayers::new();
    let rejected = layers.file("c.toml", "[journal]\nfiles = 1").unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "c.toml: `journal.files` cannot be `1`: it must be an integer from 2 to 64"
    );
    let rejected = layers
        .environment([("CORELOG_CORES".to_owned(), "none".to_owned())])
        .unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "CORELOG_CORES: `cores` cannot be `none`: it must be `all`, a number from 1 to 1024, \
         or a list such as `0,2-3`"
    );
}

#[test]
fn unknown_keys_are_rejected_in_every_layer() {
    let mut layers = ConfigLayers::new();
    let rejected = layers.flag("log.segment.byte", "1").unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "command line: there is no setting `log.segment.byte`; did you mean `log.segment.bytes`?"
    );
    let rejected = layers.file("c.toml", "[listen]\nport = 1").unwrap_err();
    assert!(matches!(rejected, ConfigError::UnknownKey { key, .. } if key == "listen.port"));
    let rejected = layers
        .environment([("CORELOG_LISTENS".to_owned(), "x".to_owned())])
        .unwrap_err();
    assert!(matches!(
        rejected,
        ConfigError::UnknownKey {
            nearest: Some("listen"),
            ..
        }
    ));
    let rejected = layers.file("c.toml", "listen = 2026-01-01").unwrap_err();
    assert!(matches!(rejected, ConfigError::NotAValue { key, .. } if key == "listen"));
    let rejected = layers.file("c.toml", "listen =").unwrap_err();
    assert!(rejected.to_string().starts_with("c.toml: "), "{rejected}");
}

#[test]
fn settings_that_contradict_each_other_are_rejected() {
    let mut layers = ConfigLayers::new();
    layers.flag("socket.request.max.bytes", "1 MiB").unwrap();
    layers.flag("message.max.bytes", "2 MiB").unwrap();
    let rejected = layers.build().unwrap_err().to_string();
    assert_eq!(
        rejected,
        "message.max.bytes (2097152) must not be above socket.request.max.bytes (1048576)"
    );
    let config = BrokerConfig {
        journal_files: 1,
        ..BrokerConfig::default()
    };
    let rejected = config.validate().unwrap_err().to_string();
    assert!(rejected.contains("`journal.files`"), "{rejected}");
    assert!(broker_with("cluster.id", "a b").is_err());
    let shown_as_nodes = |id| broker_of(&[("broker.id", id), ("kafka.shard.listeners", "true")]);
    assert!(shown_as_nodes("2097151").is_ok());
    assert!(shown_as_nodes("2097152").is_err());
    assert!(broker_of(&[("broker.id", "2097152")]).is_ok());
}

#[test]
fn groups_have_kafkas_defaults() {
    let config = BrokerConfig::default();
    let default = |name| BrokerConfig::key(name).unwrap().get(&config);
    for (name, value) in [
        ("group.consumer.assignors", "uniform,range"),
        ("group.consumer.heartbeat.interval.ms", "5000"),
        ("group.consumer.max.heartbeat.interval.ms", "15000"),
        ("group.consumer.max.session.timeout.ms", "60000"),
        ("group.consumer.min.heartbeat.interval.ms", "5000"),
        ("group.consumer.min.session.timeout.ms", "45000"),
        ("group.consumer.session.timeout.ms", "45000"),
        ("group.initial.rebalance.delay.ms", "3000"),
        ("group.max.session.timeout.ms", "1800000"),
        ("group.max.size", "2147483647"),
        ("group.min.session.timeout.ms", "6000"),
    ] {
        assert_eq!(default(name), value, "{name}");
    }
}

#[test]
fn the_times_of_consumer_groups_lie_between_their_bounds() {
    for (key, value, rejection) in [
        (
            "group.consumer.session.timeout.ms",
            "44999",
            "group.consumer.session.timeout.ms (44999) must lie between \
             group.consumer.min.session.timeout.ms (45000) and \
             group.consumer.max.session.timeout.ms (60000)",
        ),
        (
            "group.consumer.session.timeout.ms",
            "60001",
            "group.consumer.session.timeout.ms (60001) must lie between \
             group.consumer.min.session.timeout.ms (45000) and \
             group.consumer.max.session.timeout.ms (60000)",
        ),
        (
            "group.consumer.min.session.timeout.ms",
            "60001",
            "group.consumer.min.session.timeout.ms (60001) must not be above \
             group.consumer.max.session.timeout.ms (60000)",
        ),
        (
            "group.consumer.heartbeat.interval.ms",
            "4999",
            "group.consumer.heartbeat.interval.ms (4999) must lie between \
             group.consumer.min.heartbeat.interval.ms (5000) and \
             group.consumer.max.heartbeat.interval.ms (15000)",
        ),
        (
            "group.consumer.heartbeat.interval.ms",
            "15001",
            "group.consumer.heartbeat.interval.ms (15001) must lie between \
             group.consumer.min.heartbeat.interval.ms (5000) and \
             group.consumer.max.heartbeat.interval.ms (15000)",
        ),
        (
            "group.consumer.max.heartbeat.interval.ms",
            "4999",
            "group.consumer.min.heartbeat.interval.ms (5000) must not be above \
             group.consumer.max.heartbeat.interval.ms (4999)",
        ),
        (
            "group.min.session.timeout.ms",
            "1800001",
            "group.min.session.timeout.ms (1800001) must not be above \
             group.max.session.timeout.ms (1800000)",
        ),
    ] {
        let rejected = broker_with(key, value).unwrap_err().to_string();
        assert_eq!(rejected, rejection);
    }
    for (key, value) in [
        ("group.consumer.session.timeout.ms", "60000"),
        ("group.consumer.min.session.timeout.ms", "1"),
        ("group.consumer.max.session.timeout.ms", "45000"),
        ("group.consumer.heartbeat.interval.ms", "15000"),
        ("group.min.session.timeout.ms", "1800000"),
    ] {
        broker_with(key, value).unwrap_or_else(|error| panic!("{key} = {value}: {error}"));
    }
    // A heartbeat as rare as the session is long would come too late.
    let session = [
        ("group.consumer.session.timeout.ms", "5000"),
        ("group.consumer.min.session.timeout.ms", "5000"),
    ];
    assert_eq!(
        broker_of(&session).unwrap_err().to_string(),
        "group.consumer.heartbeat.interval.ms (5000) must be below \
         group.consumer.session.timeout.ms (5000)"
    );
}

#[test]
fn assignors_are_known_and_named_once() {
    for rejected in ["", "sticky", "uniform,sticky", "range,range", "uniform,"] {
        let error = broker_with("group.consumer.assignors", rejected).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "command line: `group.consumer.assignors` cannot be `{rejected}`: it must be one or \
                 more of `uniform`, `range`, separated by commas, none of them twice"
            )
        );
    }
    let both = broker_with("group.consumer.assignors", "range, uniform").unwrap();
    let both = both.group_consumer_assignors;
    assert_eq!(both.by_default(), Assignor::Range);
    assert!(both.contains(Assignor::Uniform));

    let mut layers = ConfigLayers::new();
    let list = "group.consumer.assignors = [\"range\"]";
    layers.file("c.toml", list).unwrap();
    let range = layers.build().unwrap().group_consumer_assignors;
    assert_eq!(range.by_default(), Assignor::Range);
    assert!(!range.contains(Assignor::Uniform));
    let none = ConfigLayers::new().file("c.toml", "group.consumer.assignors = []");
    assert!(matches!(none, Err(ConfigError::Invalid { .. })), "{none:?}");
}

/// Returns the error for a topic with the overrides `explicit`, of which `changed` are new.
fn disagreement(explicit: &[(&str, &str)], changed: &[&str]) -> Option<String> {
    let explicit: BTreeMap<String, String> = explicit
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let config = TopicConfig::default().with_explicit(&explicit).unwrap();
    let checked = config.check_agreement(|name| changed.contains(&name));
    checked.err().map(|found| found.to_string())
}

#[test]
fn compaction_lags_must_leave_a_time_to_compact() {
    let lags = [
        ("min.compaction.lag.ms", "1001"),
        ("max.compaction.lag.ms", "1000"),
    ];
    assert_eq!(
        disagreement(&lags, &["min.compaction.lag.ms"]).unwrap(),
        "`min.compaction.lag.ms` cannot be `1001`: it must be milliseconds from 0 to 1000, \
         because `max.compaction.lag.ms` is `1000`"
    );
    assert_eq!(
        disagreement(&lags, &["max.compaction.lag.ms"]).unwrap(),
        "`max.compaction.lag.ms` cannot be `1000`: it must be milliseconds from 1001 to \
         9223372036854775806, or 9223372036854775807 for no limit, because \
         `min.compaction.lag.ms` is `1001`"
    );
    // An unlimited maximum allows every minimum.
    let unlimited = [("min.compaction.lag.ms", "9223372036854775806")];
    assert_eq!(disagreement(&unlimited, &["min.compaction.lag.ms"]), None);
}

/// Kafka accepts settings that have no effect until another one changes, and tools rely on that.
#[test]
fn combinations_that_kafka_accepts_are_accepted() {
    for settings in [
        [("cleanup.policy", "compact"), ("retention.ms", "1000")],
        [("cleanup.policy", "compact"), ("retention.bytes", "0")],
        [
            ("segment.bytes", "1048576"),
            ("max.message.bytes", "10485760"),
        ],
        [("segment.ms", "1000"), ("segment.jitter.ms", "5000")],
    ] {
        let names = settings.map(|(name, _)| name);
        assert_eq!(disagreement(&settings, &names), None);
    }
}

/// Every topic setting of Kafka 4.4, with its default and another value.
#[test]
fn kafkas_topic_settings_are_all_known() {
    for (name, default, other) in [
        ("cleanup.policy", "delete", "delete,compact"),
        ("compression.gzip.level", "-1", "9"),
        ("compression.lz4.level", "9", "17"),
        ("compression.type", "producer", "zstd"),
        ("compression.zstd.level", "3", "-131072"),
        ("delete.retention.ms", "86400000", "0"),
        ("errors.deadletterqueue.group.enable", "false", "true"),
        ("file.delete.delay.ms", "60000", "0"),
        ("flush.messages", "9223372036854775807", "1"),
        ("flush.ms", "9223372036854775807", "0"),
        ("follower.replication.throttled.replicas", "", "0:1,1:2"),
        ("index.interval.bytes", "4096", "0"),
        ("leader.replication.throttled.replicas", "", "*"),
        ("local.retention.bytes", "-2", "-1"),
        ("local.retention.ms", "-2", "1000"),
        ("max.compaction.lag.ms", "9223372036854775807", "1"),
        ("max.decompressed.message.bytes", "2147483639", "1"),
        ("max.message.bytes", "1048588", "0"),
        ("message.timestamp.after.max.ms", "3600000", "0"),
        (
            "message.timestamp.before.max.ms",
            "9223372036854775807",
            "0",
        ),
        ("message.timestamp.type", "CreateTime", "LogAppendTime"),
        ("min.cleanable.dirty.ratio", "0.5", "1"),
        ("min.compaction.lag.ms", "0", "1000"),
        ("min.insync.replicas", "1", "2"),
        ("preallocate", "false", "true"),
        ("remote.copy.lag.bytes", "-1", "0"),
        ("remote.copy.lag.ms", "0", "-1"),
        ("remote.log.copy.disable", "false", "true"),
        ("remote.log.delete.on.disable", "false", "true"),
        ("remote.storage.enable", "false", "true"),
        ("retention.bytes", "-1", "0"),
        ("retention.ms", "604800000", "-1"),
        ("segment.bytes", "1073741824", "1048576"),
        ("segment.index.bytes", "10485760", "4"),
        ("segment.jitter.ms", "0", "1000"),
        ("segment.ms", "604800000", "1"),
        ("unclean.leader.election.enable", "false", "true"),
    ] {
        let key = TopicConfig::key(name).unwrap_or_else(|| panic!("{name}"));
        assert_eq!(key.get(&TopicConfig::default()), default, "{name}");
        for value in [default, other] {
            assert_eq!(
                TopicConfig::canonical(name, value).unwrap(),
                value,
                "{name}"
            );
        }
    }
    assert_eq!(
        TopicConfig::canonical("preallocate", "TRUE").unwrap(),
        "TRUE"
    );
    assert_eq!(
        TopicConfig::canonical("remote.storage.enable", "yes")
            .unwrap_err()
            .to_string(),
        "`remote.storage.enable` cannot be `yes`: it must be true or false"
    );
    for replicas in ["1", "0:1,", "0:1:2", "x:1"] {
        let name = "leader.replication.throttled.replicas";
        assert!(
            TopicConfig::canonical(name, replicas).is_err(),
            "{replicas}"
        );
    }
}

/// A topic of an older version may hold values that exclude each other. Its other settings can
/// still be changed, and one of the two can be taken away.
#[test]
fn an_old_contradiction_hinders_only_changes_of_its_own_settings() {
    let old = [
        ("min.compaction.lag.ms", "1001"),
        ("max.compaction.lag.ms", "1000"),
    ];
    assert_eq!(disagreement(&old, &["flush.ms"]), None);
    assert_eq!(disagreement(&old[..1], &["max.compaction.lag.ms"]), None);
}

#[test]
fn a_brokers_defaults_for_topics_must_agree() {
    let lags = "log.cleaner.min.compaction.lag.ms=2s log.cleaner.max.compaction.lag.ms=1s";
    assert_eq!(
        broker_from(lags).unwrap_err(),
        "`log.cleaner.max.compaction.lag.ms` cannot be `1000`: it must be milliseconds from 2000 to \
         9223372036854775806, or 9223372036854775807 for no limit, because \
         `log.cleaner.min.compaction.lag.ms` is `2000`"
    );
}

#[test]
fn a_topic_takes_its_own_settings_before_the_brokers() {
    let config = broker_with("log.retention.ms", "1h").unwrap();
    let explicit = BTreeMap::from([("segment.bytes".to_owned(), "65536".to_owned())]);
    let topic = config
        .all_topic_defaults()
        .with_explicit(&explicit)
        .unwrap();
    assert_eq!(topic.segment_bytes, ByteSize::kib(64));
    assert_eq!(topic.retention_ms, Some(Duration::from_secs(3600)));

    let described = config.all_topic_defaults().describe(&explicit);
    assert_eq!(described.len(), TopicConfig::KEYS.len());
    let of = |name| {
        let found = described.iter().find(|entry| entry.name == name).unwrap();
        (found.value.as_str(), found.source)
    };
    assert_eq!(of("segment.bytes"), ("65536", ValueSource::Topic));
    assert_eq!(of("retention.ms"), ("3600000", ValueSource::Broker));
    assert_eq!(of("retention.bytes"), ("-1", ValueSource::Default));
    assert_eq!(of("durability"), ("sync", ValueSource::Default));
}

/// The types that Kafka documents for settings of these names.
#[test]
fn settings_have_kafkas_types() {
    let described = TopicConfig::default().describe(&BTreeMap::new());
    let broker = BrokerConfig::default().describe();
    let type_of = |name| {
        let mut all = described.iter().chain(&broker);
        let found = all.find(|entry| entry.name == name);
        found.unwrap_or_else(|| panic!("{name}")).value_type()
    };
    for (name, expected) in [
        ("cleanup.policy", ValueType::List),
        ("compression.type", ValueType::Text),
        ("connections.max.idle.ms", ValueType::Long),
        ("fetch.max.bytes", ValueType::Int),
        ("flush.messages", ValueType::Long),
        ("group.consumer.assignors", ValueType::List),
        ("group.max.size", ValueType::Int),
        ("index.interval.bytes", ValueType::Int),
        ("log.cleaner.backoff.ms", ValueType::Long),
        ("log.cleaner.enable", ValueType::Boolean),
        ("max.message.bytes", ValueType::Int),
        ("message.timestamp.type", ValueType::Text),
        ("min.cleanable.dirty.ratio", ValueType::Double),
        ("min.insync.replicas", ValueType::Int),
        ("num.partitions", ValueType::Int),
        ("preallocate", ValueType::Boolean),
        ("retention.bytes", ValueType::Long),
        ("retention.ms", ValueType::Long),
        ("segment.bytes", ValueType::Int),
        ("socket.request.max.bytes", ValueType::Int),
    ] {
        assert_eq!(type_of(name), expected, "{name}");
    }
}

#[test]
fn a_description_has_value_default_source_and_meaning() {
    let config = broker_with("log.segment.bytes", "2 MiB").unwrap();
    let explicit = BTreeMap::from([("segment.bytes".to_owned(), "1048576".to_owned())]);
    let of_topic = config.all_topic_defaults().describe(&explicit);
    let topic = of_topic
        .iter()
        .find(|it| it.name == "segment.bytes")
        .unwrap();
    let of_broker = config.describe();
    let broker = of_broker
        .iter()
        .find(|it| it.name == "log.segment.bytes")
        .unwrap();
    assert_eq!(
        (&*topic.value, topic.source),
        ("1048576", ValueSource::Topic)
    );
    assert_eq!(
        (&*broker.value, broker.source),
        ("2097152", ValueSource::Broker)
    );
    for description in [topic, broker] {
        assert_eq!(description.default_value, "1073741824");
        assert_eq!(
            description.documentation(),
            "A segment file is closed, and the next one started, before it would grow past this. \
             Allowed: a number of bytes from 16384 to 2147483647."
        );
    }
    assert!(!topic.read_only, "it can be altered");
    assert!(of_broker.iter().all(|description| description.read_only));
}

#[test]
fn a_broker_describes_every_setting_it_can_be_given() {
    let described = BrokerConfig::default().describe();
    let names: Vec<&str> = described.iter().map(|entry| entry.name).collect();
    assert_eq!(names, key_names().collect::<Vec<_>>());
    for description in described {
        assert_eq!(description.source, ValueSource::Default);
        assert_eq!(description.value, description.default_value);
        let documentation = description.documentation();
        assert!(documentation.contains(". Allowed: "), "{documentation}");
    }
}

#[test]
fn kafkas_way_to_say_never_is_understood() {
    let explicit = BTreeMap::from([("segment.ms".to_owned(), i64::MAX.to_string())]);
    let topic = TopicConfig::default().with_explicit(&explicit).unwrap();
    assert!(topic.segment_ms > Duration::from_secs(290 * 365 * 86_400));
    let far = std::time::SystemTime::now().checked_add(topic.segment_ms);
    assert!(far.is_some());
}

#[test]
fn topic_settings_are_stored_in_kafkas_spelling() {
    assert_eq!(
        TopicConfig::canonical("retention.ms", "7d").unwrap(),
        "604800000"
    );
    assert_eq!(
        TopicConfig::canonical("segment.bytes", "1 MiB").unwrap(),
        "1048576"
    );
    assert_eq!(
        TopicConfig::canonical("cleanup.policy", "delete, compact").unwrap(),
        "delete, compact"
    );
    assert_eq!(
        TopicConfig::canonical("flush.ms", "9223372036854775807").unwrap(),
        "9223372036854775807"
    );
    assert_eq!(
        TopicConfig::canonical("compression.type", "none")
            .unwrap_err()
            .to_string(),
        "`compression.type` cannot be `none`: it must be one of `producer`, `uncompressed`, `gzip`, \
         `snappy`, `lz4`, `zstd`"
    );
    assert_eq!(
        TopicConfig::canonical("segment.size", "1")
            .unwrap_err()
            .to_string(),
        "`segment.size` is not a topic setting; did you mean `segment.ms`?"
    );
}

proptest! {
    /// Any text is either rejected or round-trips.
    #[test]
    fn any_text_is_rejected_or_read_back(value in any_value()) {
        // The secret is never written.
        for key in BrokerConfig::KEYS.iter().filter(|key| !BrokerConfig::is_sensitive(key.name)) {
            let mut config = BrokerConfig::default();
            if key.set(&mut config, &value).is_ok() {
                let mut again = BrokerConfig::default();
                key.set(&mut again, &key.get(&config)).unwrap();
                prop_assert_eq!(&config, &again);
            } else {
                prop_assert_eq!(&config, &BrokerConfig::default());
            }
        }
        for key in TopicConfig::KEYS {
            let mut config = TopicConfig::default();
            if key.set(&mut config, &value).is_ok() {
                let mut again = TopicConfig::default();
                key.set(&mut again, &key.get(&config)).unwrap();
                prop_assert_eq!(&config, &again);
            }
        }
    }

    /// A number is accepted exactly when it lies in the key's range.
    #[test]
    fn numbers_are_accepted_within_the_range_only(number: i64) {
        for key in TopicConfig::KEYS {
            let expected = match key.allowed {
                Allowed::Bytes { min, max, .. } | Allowed::Millis { min, max, .. } => {
                    u64::try_from(number).is_ok_and(|n| (min..=max).contains(&n))
                }
                Allowed::Integer { min, max, .. } => (min..=max).contains(&number),
                _ => continue,
            } || key.allowed.as_unlimited(number).is_some();
            let outcome = key.set(&mut TopicConfig::default(), &number.to_string());
            prop_assert_eq!(outcome.is_ok(), expected, "{} = {}", key.name, number);
        }
    }

    #[test]
    fn any_file_is_accepted_or_rejected_without_a_panic(text in "\\PC{0,200}") {
        let _ = ConfigLayers::new().file("c.toml", &text);
    }
}

fn any_value() -> impl Strategy<Value = String> {
    prop_oneof![
        "\\PC{0,40}",
        "-?[0-9]{1,20} ?(|ms|s|min|h|d|us|B|KiB|MiB|GiB|TiB)",
        "[0-9]{1,4}(-[0-9]{1,4})?(,[0-9]{0,4})?",
        "(delete|compact|sync|true|all|CreateTime)(,(delete|compact))?",
        "(uniform|range)(, ?(uniform|range)){0,2}",
        "[a-z0-9:\\[\\]]{0,12}:[0-9]{0,6}",
    ]
}
