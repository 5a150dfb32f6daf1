#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;

use super::*;

const SERVER: &str = include_str!("../../../../fixtures/settings/server.properties");
const CONTAINER: &str = include_str!("../../../../fixtures/settings/broker.env");

/// A configuration with its warnings, or the error.
type Loaded = Result<(BrokerConfig, Vec<String>), String>;

/// `variables` and `flags` have a `NAME=value` on each line.
fn load(path: &str, file: &[u8], variables: &str, flags: &str) -> Loaded {
    let pairs = |text: &str| -> Vec<(String, String)> {
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        pairs
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    };
    let load = || {
        let mut layers = ConfigLayers::new();
        layers.file_of_any_format(path, file)?;
        layers.environment(pairs(variables))?;
        layers.kafka_environment(pairs(variables))?;
        for (name, value) in pairs(flags) {
            layers.flag(&name, &value)?;
        }
        layers.build_with_warnings()
    };
    load().map_err(|error| error.to_string())
}

fn properties(text: &str) -> Loaded {
    load("s.properties", text.as_bytes(), "", "")
}

fn variables(text: &str) -> Loaded {
    load("c.toml", b"", text, "")
}

fn flags(text: &str) -> Loaded {
    load("c.toml", b"", "", text)
}

/// `expected` is `name=value`, separated by spaces. Returns the warnings.
#[track_caller]
fn assert_sets(loaded: Loaded, expected: &str) -> String {
    let (config, warnings) = loaded.unwrap();
    let all = config.describe();
    for (name, value) in expected.split(' ').map(|it| it.split_once('=').unwrap()) {
        let setting = all.iter().find(|it| it.name == name).unwrap();
        assert_eq!(setting.value, value, "{name}");
    }
    let printed = load("printed", config.to_toml().as_bytes(), "", "");
    assert_eq!(printed.unwrap().0.to_toml(), config.to_toml());
    warnings.join("\n")
}

#[track_caller]
fn assert_refused(loaded: Loaded, words: &str) {
    let error = loaded.unwrap_err();
    assert!(error.contains(words), "{error}");
}

#[test]
fn a_server_properties_means_what_it_means_to_kafka() {
    let warnings = assert_sets(
        properties(SERVER),
        "broker.id=7 cluster.nodes=7@localhost:9093 data.dir=/srv/données num.partitions=4 \
         log.retention.ms=172800000 transaction.state.log.min.isr=1 delete.topic.enable=false \
         socket.receive.buffer.bytes=65536 socket.send.buffer.bytes=65536",
    );
    assert_eq!(
        warnings,
        "as in Kafka, every program that reaches port 9093 can act as a node: set \
         `cluster.secret` to prevent that\n\
         these settings of Kafka have no effect here: num.io.threads, num.network.threads, \
         num.recovery.threads.per.data.dir, share.coordinator.state.topic.min.isr"
    );
    let (config, _) = properties(SERVER).unwrap();
    assert!(!config.lists_other_nodes());
    assert!(!config.is_chosen("socket.request.max.bytes"));
}

#[test]
fn properties_are_recognised_in_any_encoding_and_under_any_name() {
    let windows = format!("\u{feff}{}", SERVER.replace('\n', "\r\n"));
    let encodings: [Vec<u8>; 4] = [
        windows.bytes().collect(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        SERVER.chars().map(|c| u8::try_from(c).unwrap()).collect(),
    ];
    for bytes in encodings {
        assert_eq!(load("kafka.conf", &bytes, "", ""), properties(SERVER));
    }
    assert_sets(properties("data.dir = '/a' # TOML"), "data.dir=/a");
    assert_refused(load("c", b"data.dir = /a", "", ""), "TOML parse error");
    assert_refused(properties("acks=all"), "no setting of a broker");
}

#[test]
fn the_variables_of_kafkas_image_configure_a_broker() {
    let warnings = assert_sets(
        variables(CONTAINER),
        "broker.id=11 cluster.id=orders-staging cluster.nodes=1@c1:9093,2@c2:9093,3@c3:9093 \
         data.dir=/var/lib/kafka/data listeners=INSIDE://0.0.0.0:19092,HOST://0.0.0.0:9092 \
         listen=0.0.0.0:9190 auto.create.topics.enable=false group.initial.rebalance.delay.ms=0",
    );
    let expected = "these settings of Kafka have no effect here: KAFKA_HEAP_OPTS, KAFKA_JMX_PORT";
    assert_eq!(warnings, expected);
}

#[test]
fn an_images_preset_overrides_only_a_toml_file() {
    let preset = "CORELOG_IMAGE_DATA_DIR=/image";
    assert_sets(
        load("c.toml", b"data.dir='/a'", preset, ""),
        "data.dir=/image",
    );
    assert_sets(
        load("s.properties", b"log.dir=/a", preset, ""),
        "data.dir=/a",
    );
    for name in ["CORELOG_DATA_DIR", "CORELOG_LOG_DIRS", "KAFKA_LOG_DIR"] {
        let loaded = variables(&format!("{preset}\n{name}=/a"));
        assert_eq!(assert_sets(loaded, "data.dir=/a"), "");
    }
}

#[test]
fn kafkas_names_work_in_every_layer() {
    for (name, value, expected) in [
        ("node.id", "0", "broker.id=0"),
        ("log.dirs", "/a, ", "data.dir=/a"),
        ("log.retention.hours", "-1", "log.retention.ms=-1"),
        ("log.retention.minutes", "2", "log.retention.ms=120000"),
        ("log.roll.hours", "1", "log.roll.ms=3600000"),
        (
            "controlled.shutdown.enable",
            "FALSE",
            "controlled.shutdown.timeout.ms=0",
        ),
        (
            "log.message.timestamp.difference.max.ms",
            "5",
            "log.message.timestamp.before.max.ms=5 log.message.timestamp.after.max.ms=5",
        ),
    ] {
        let variable = name.to_uppercase().replace('.', "_");
        for loaded in [
            load("c.toml", format!("{name}='{value}'").as_bytes(), "", ""),
            properties(&format!("{name}: {value}")),
            variables(&format!("CORELOG_{variable}={value}")),
            variables(&format!("KAFKA_{variable}={value}")),
            flags(&format!("{name}={value}")),
        ] {
            assert_eq!(assert_sets(loaded, expected), "");
        }
    }
    assert_refused(flags("node.id=x"), "`node.id` cannot be `x`");
    assert_refused(flags("log.roll.hours=0"), "`log.roll.hours` cannot be `0`");
}

#[test]
fn two_spellings_must_agree_within_a_layer() {
    assert_refused(
        properties("node.id=2\nbroker.id=1"),
        "`broker.id=1` (s.properties) and `node.id=2` (s.properties) are one setting, and differ",
    );
    assert_refused(flags("log.dirs=a\ndata.dir=b"), "and `data.dir=b`");
    assert_refused(
        variables("CORELOG_CLUSTER_SECRET=a\nKAFKA_CLUSTER_SECRET=b"),
        "`cluster.secret` (CORELOG_CLUSTER_SECRET) and `cluster.secret` (KAFKA_CLUSTER_SECRET)",
    );
    assert_sets(
        load("s.properties", b"node.id=2", "", "broker.id=3"),
        "broker.id=3",
    );
    assert_sets(properties("node.id=2\nbroker.id=-1"), "broker.id=2");
}

#[test]
fn spellings_that_kafka_does_not_rank_are_refused_by_both_names() {
    for (one, other) in [
        ("data.dir=/a", "log.dir=/b"),
        ("data.dir=/a", "metadata.log.dir=/b"),
        ("kafka.listen=127.0.0.1:9092", "listeners=A://:9092"),
        ("kafka.listen=a:1", "listeners=A://a:2"),
        ("kafka.listen=", "listeners=A://a:2"),
        (
            "kafka.advertised.host=a",
            "advertised.listeners=PLAINTEXT://b:1",
        ),
        (
            "controlled.shutdown.timeout.ms=0",
            "controlled.shutdown.enable=true",
        ),
        (
            "controlled.shutdown.timeout.ms=5",
            "controlled.shutdown.enable=false",
        ),
    ] {
        for both in [format!("{one}\n{other}"), format!("{other}\n{one}")] {
            for loaded in [flags(&both), properties(&both)] {
                assert_refused(loaded.clone(), one);
                assert_refused(loaded, other);
            }
        }
        load("s.properties", one.as_bytes(), "", other).unwrap();
    }
}

#[test]
fn spellings_may_agree_or_be_in_different_layers() {
    for (one, other) in [
        ("kafka.listen=0.0.0.0:2", "listeners=A://a:1,B://:2"),
        ("kafka.listen=a:0", "listeners=A://a:1"),
        (
            "kafka.advertised.host=a",
            "advertised.listeners=PLAINTEXT://a:1",
        ),
        (
            "controlled.shutdown.timeout.ms=5",
            "controlled.shutdown.enable=true",
        ),
    ] {
        for both in [format!("{one}\n{other}"), format!("{other}\n{one}")] {
            assert_eq!(assert_sets(flags(&both), one), "");
        }
    }
    let loaded = load("s.properties", b"listeners=A://a:1", "", "kafka.listen=b:1");
    assert_eq!(
        assert_sets(loaded, "listeners=A://a:1"),
        "`kafka.listen=b:1` (command line) has no effect beside `listeners=A://a:1` (s.properties)"
    );
    let [off, on] = [false, true].map(|it| format!("controlled.shutdown.enable={it}"));
    assert_eq!(load("s.properties", off.as_bytes(), "", &on), flags(""));
}

#[test]
fn kafkas_precedence_holds_and_is_reported() {
    let hours = "KAFKA_LOG_RETENTION_HOURS=1";
    let loaded = load("s.properties", b"log.retention.ms=-1", hours, "");
    assert_eq!(
        assert_sets(loaded, "log.retention.ms=-1"),
        "`log.retention.hours=1` (KAFKA_LOG_RETENTION_HOURS) has no effect beside \
         `log.retention.ms=-1` (s.properties)"
    );
    assert_sets(properties("log.dirs=/a\nlog.dir=/b"), "data.dir=/a");
    assert_eq!(
        assert_sets(properties("node.id=$ID\nnode.id=3"), "broker.id=3"),
        "s.properties: `node.id` on line 2 overrides line 1"
    );
}

#[test]
fn a_promise_that_cannot_be_kept_is_refused_with_the_reason() {
    for row in unsupported::ALL {
        for name in row.names.iter().map(|it| it.replace('*', "inside")) {
            let is_guard = kafka::is_for_security(&name);
            let protocol = if is_guard {
                "SASL_PLAINTEXT"
            } else {
                "PLAINTEXT"
            };
            let with =
                |value: &str| properties(&format!("security.protocols={protocol}\n{name}={value}"));
            assert_refused(with("7"), row.reason);
            for value in row.accepted.iter().chain(&[""]) {
                with(value).unwrap();
            }
        }
    }
    assert_refused(properties("log.dirs=/a,/b"), "a broker has only one");
}

#[test]
fn no_name_is_both_corelogs_and_only_kafkas() {
    assert_eq!(key_names().find(|name| kafka::is_listed(name)), None);
    for synonym in synonyms::ALL {
        assert!(key_names().any(|name| name == synonym.key));
    }
}

#[test]
fn no_pattern_hides_a_misspelling_of_one_of_corelogs_names() {
    let of_topics = TopicConfig::KEYS.iter().map(|key| key.name);
    for name in key_names().chain(of_topics) {
        let variable = format!("KAFKA_{}", name.to_uppercase().replace('.', "_"));
        assert!(!images::is_for_scripts(&variable), "{variable}");
        assert!(!kafka::is_listed(name), "{name}");
        for at in 0..name.len() {
            let misspelt = format!("{}{}", &name[..at], &name[at + 1..]);
            assert!(!without_effect::contains(&misspelt), "{misspelt}");
        }
    }
}

#[test]
fn a_misspelt_store_stops_the_start_in_every_layer() {
    for loaded in [
        flags("remote.log.storage.uri=s3://b"),
        properties("node.id=1\nremote.log.storage.uri=s3://b"),
        variables("CORELOG_REMOTE_LOG_STORAGE_URI=s3://b"),
        variables("KAFKA_REMOTE_LOG_STORAGE_URI=s3://b"),
    ] {
        assert_refused(loaded, "did you mean `remote.log.storage.url`?");
    }
    for kafkas in [
        "manager.thread.pool.size",
        "manager.copy.quota.window.num",
        "reader.threads",
    ] {
        flags(&format!("remote.log.{kafkas}=1")).unwrap();
    }
}

#[test]
fn an_unknown_name_is_only_a_warning_where_kafka_ignores_it() {
    let hint = "did you mean `log.retention.hours`?";
    let loaded = variables("KAFKA_LOG_RETENTION_HOUR=1");
    assert!(assert_sets(loaded, "log.retention.ms=604800000").contains(hint));
    assert_refused(flags("log.retention.hour=1"), hint);
}

#[test]
fn a_wrong_setting_of_share_groups_is_only_a_warning() {
    for (written, warning) in [
        ("group.share.max.size=0", "from 1 to 1000"),
        (
            "group.share.max.sise=7",
            "did you mean `group.share.max.size`?",
        ),
        ("group.share.session.timeout.ms=10", "a third"),
    ] {
        let warnings = assert_sets(flags(written), "group.share.max.size=200");
        assert!(warnings.contains(warning), "{warnings}");
    }
}

#[test]
fn tuning_beyond_corelogs_range_gets_the_nearest_value() {
    for (written, expected) in [
        (
            "connections.max.idle.ms=-1",
            "connections.max.idle.ms=86400000",
        ),
        (
            "log.cleaner.io.max.bytes.per.second=1.7E308",
            "log.cleaner.io.max.bytes.per.second=1099511627776",
        ),
        (
            "socket.request.max.bytes=200000000",
            "socket.request.max.bytes=134217728",
        ),
        (
            "message.max.bytes=2147483647",
            "message.max.bytes=104857600",
        ),
        (
            "broker.heartbeat.interval.ms=2000",
            "broker.session.timeout.ms=9000",
        ),
        (
            "controller.quorum.voters=1@0.0.0.0:9093",
            "cluster.nodes=1@127.0.0.1:9093",
        ),
    ] {
        let loaded = properties(&format!("log.dirs=/a\n{written}"));
        assert_ne!(assert_sets(loaded, expected), "");
        assert!(flags(written).is_err(), "{written}");
    }
}

#[test]
fn roles_and_lists_of_nodes_must_agree() {
    let with = |more| {
        flags(&format!(
            "controller.quorum.voters=1@localhost:9093\n{more}"
        ))
    };
    assert_refused(with("node.id=2"), "node 2 is a controller");
    assert_refused(with("process.roles=broker"), "give it another `node.id`");
    assert_refused(
        with("cluster.nodes=1@localhost:9190"),
        "`cluster.nodes` and `controller.quorum.voters`",
    );
    let (broker, _) = with("node.id=2\nprocess.roles=broker").unwrap();
    assert!(broker.lists_other_nodes());
    let misspelt = SERVER.replace("bootstrap.servers", "bootstrap.server");
    assert_refused(properties(&misspelt), "no controller is listed");
}

#[test]
fn the_variables_of_any_service_are_no_settings() {
    for service in [
        "CORELOG_0",
        "CORELOG_ADVERTISED",
        "CORELOG_PORT",
        "KAFKA",
        "KAFKA_UI",
    ] {
        for link in [
            "SERVICE_HOST=192.0.2.1",
            "SERVICE_PORT=80",
            "SERVICE_PORT_WEB=80",
            "PORT=tcp://192.0.2.1:80",
            "PORT_53_UDP_PORT=53",
            "NAME=/app/other",
            "ENV_LANG=C",
        ] {
            let loaded = variables(&format!("{service}_{link}"));
            assert_eq!(loaded, Ok((BrokerConfig::default(), Vec::new())));
        }
    }
    assert_sets(
        variables("CORELOG_ADVERTISED_PORT=80"),
        "advertised.port=80",
    );
    assert_refused(variables("CORELOG_KAFKA_PORT=80"), "no setting");
}

#[test]
fn settings_of_a_role_that_the_node_lacks_are_warned_of() {
    let warning = |id, roles| {
        let loaded = flags(&format!(
            "controller.quorum.voters=1@localhost:9093\nnode.id={id}\nprocess.roles={roles}\n\
             min.insync.replicas=1\nlog.retention.hours=1\nlog.roll.hours=168\ngroup.max.size=5\n\
             num.partitions=6\ndefault.replication.factor=3\noffsets.topic.replication.factor=1"
        ));
        let mut warnings = loaded.unwrap().1.into_iter();
        warnings.find_map(|it| Some(it.split_once("set there: ")?.1.to_owned()))
    };
    assert_eq!(
        warning(1, "controller").unwrap(),
        "group.max.size, log.retention.hours, min.insync.replicas"
    );
    assert_eq!(
        warning(2, "broker").unwrap(),
        "default.replication.factor, num.partitions, offsets.topic.replication.factor"
    );
    assert_eq!(warning(1, "broker,controller"), None);
}

#[test]
fn a_cluster_id_may_be_any_base64() {
    for id in ["MkU3OEVBNTcwNTJENDM2Qg==", "a+b/c-d_", "orders.eu"] {
        let loaded = variables(&format!("CLUSTER_ID={id}"));
        assert_sets(loaded, &format!("cluster.id={id}"));
    }
    assert_refused(variables("CLUSTER_ID=${ID}"), "`cluster.id` cannot be");
}

#[test]
fn a_syntax_error_gives_its_position_and_quotes_no_value() {
    for (line, position) in [
        ("ssl.key.password=hunter2", "line 2, column 18"),
        ("sasl.jaas.config=Login password='hunter2';", "line 2"),
        ("cluster.secret=\"\"\"\nhunter2\\q\"\"\"", "line 3"),
    ] {
        let text = format!("node.id=1\n{line}\nbroker.rack='a'");
        let error = load("k.conf", text.as_bytes(), "", "").unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
        assert!(error.contains(position), "{error}");
        let is_properties = !line.contains('\n');
        assert_eq!(error.contains("`.properties`"), is_properties, "{error}");
    }
}

proptest! {
    #[test]
    fn no_text_makes_the_reader_of_properties_panic(text in r"[a.=:#u0é \\\r\n]{0,40}") {
        let _ = properties(&text);
    }
}
