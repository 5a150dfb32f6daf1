#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::tests::broker_from;

const COMBINED: &str =
    "listeners=PLAINTEXT://:9092,CONTROLLER://:9093 controller.listener.names=CONTROLLER";

/// `settings` are separated by spaces.
fn configured(settings: &str) -> Result<BrokerConfig, String> {
    let mut config = broker_from(settings)?;
    if config.needs_machine_name() {
        config.machine_name = "machine".to_owned();
    }
    Ok(config)
}

/// Name, bound address and advertised address.
fn shown(listeners: &[Listener<'_>]) -> Vec<String> {
    let show = |it: &Listener<'_>| {
        format!(
            "{} {}:{} {}",
            it.name.unwrap_or("-"),
            it.host,
            it.port,
            it.advertised(it.port)
        )
    };
    listeners.iter().map(show).collect()
}

#[test]
fn the_controller_listener_serves_nodes_and_no_kafka_clients() {
    let map = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL";
    let config = configured(&format!("{COMBINED} {map} cluster.nodes=1@a:9093,2@b:9093")).unwrap();
    assert_eq!(
        shown(&config.listeners_for_kafka()),
        ["PLAINTEXT :9092 machine:9092"]
    );
    assert_eq!(
        shown(&config.listeners_for_native()),
        ["- :9190 machine:9190", "CONTROLLER :9093 a:9093"]
    );
    assert_eq!(config.peer_address(9093).to_string(), "a:9093");
    let unlisted = configured(COMBINED).unwrap();
    assert_eq!(unlisted.peer_address(9093).to_string(), "machine:9093");
}

#[test]
fn a_dedicated_controller_opens_only_its_controller_listener() {
    let config = configured(
        "process.roles=controller cluster.nodes=1@a:9093,2@b:9093 listeners=C://:9093 \
         controller.listener.names=c inter.broker.listener.name=ABSENT",
    )
    .unwrap();
    assert_eq!(config.listeners_for_kafka(), []);
    assert_eq!(shown(&config.listeners_for_native()), ["C :9093 a:9093"]);
}

#[test]
fn listen_follows_the_inter_broker_listener_unless_it_is_set() {
    let two = "listeners=out://:9092,in://kafka:19092 advertised.listeners=OUT://localhost:29092";
    for (more, native, may_move) in [
        (
            "inter.broker.listener.name=IN",
            "- kafka:9190 kafka:9190",
            true,
        ),
        (
            "inter.broker.listener.name=IN listen=0.0.0.0:1",
            "- 0.0.0.0:1 kafka:1",
            false,
        ),
        (
            "listen=127.0.0.1:9190",
            "- 127.0.0.1:9190 127.0.0.1:9190",
            false,
        ),
        ("cluster.nodes=1@a:9190,2@b:9190", "- :9190 a:9190", false),
        ("", "- :9190 localhost:9190", true),
    ] {
        let config = configured(&format!("{two} {more}")).unwrap();
        assert_eq!(
            shown(&config.listeners_for_kafka()),
            ["OUT :9092 localhost:29092", "IN kafka:19092 kafka:19092"]
        );
        assert_eq!(shown(&config.listeners_for_native()), [native]);
        assert_eq!(config.may_move_listen(), may_move, "{more}");
    }
}

#[test]
fn advertised_listeners_alone_apply_to_kafkas_default_listener() {
    let config = configured("advertised.listeners=PLAINTEXT://a:1").unwrap();
    assert_eq!(
        shown(&config.listeners_for_kafka()),
        ["PLAINTEXT :9092 a:1"]
    );
}

#[test]
fn settings_that_cannot_work_are_rejected_with_the_reason() {
    let too_many: Vec<_> = (1..=33).map(|it| format!("L{it}://:{it}")).collect();
    for (settings, words) in [
        (&*format!("listeners={}", too_many.join(",")), "up to 32"),
        ("listeners=a:1", "NAME://HOST:PORT"),
        ("listeners=A://:1,a://:2", "no name twice"),
        ("listeners=SSL://:1", "needs a certificate"),
        (
            "native.listeners=A://:1 listener.security.protocol.map=a:sasl_ssl",
            "needs a certificate",
        ),
        (
            "controller.listener.names=C listener.security.protocol.map=C:SSL",
            "needs a certificate",
        ),
        (
            "listener.security.protocol.map=PLAINTEXT:SSL",
            "needs a certificate",
        ),
        (
            "listeners=OUT://:1 listener.security.protocol.map=OUTT:SSL",
            "OUT is not in",
        ),
        (
            "listener.security.protocol.map=A:TLS",
            "cannot have `A:TLS`",
        ),
        (
            "listener.security.protocol.map=A:SSL,A:PLAINTEXT",
            "each name once",
        ),
        ("advertised.listeners=A://a:1", "`listeners` has not"),
        (
            "native.advertised.listeners=A://a:1",
            "`native.listeners` has not",
        ),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:1", "name a host"),
        ("listeners=A://:1 kafka.advertised.port=2", "does not apply"),
        (
            "listeners=A://:1 controller.listener.names=C",
            "add C://HOST:PORT",
        ),
        (
            &format!("{COMBINED} inter.broker.listener.name=CONTROLLER"),
            "name one of",
        ),
        (
            &format!("{COMBINED} process.roles=broker"),
            "is no controller",
        ),
        (
            &format!("{COMBINED} process.roles=controller"),
            "is no broker",
        ),
        (
            &format!("{COMBINED} native.listeners=CONTROLLER://:1"),
            "rename one",
        ),
    ] {
        let rejected = configured(settings).unwrap_err();
        assert!(rejected.contains(words), "{settings}: {rejected}");
    }
}

#[test]
fn the_ports_of_shards_must_not_reach_another_listener() {
    for (settings, most, words) in [
        (
            COMBINED,
            1,
            "listener PLAINTEXT and listener CONTROLLER both need port 9093",
        ),
        (
            "listeners=A://a:9094,B://:9092,C://c:1,D://d:1",
            2,
            "both need port 9094",
        ),
        (
            "listeners=A://:10,B://:20 advertised.listeners=A://a:1,B://a:4",
            3,
            "advertised listener B",
        ),
        (
            "kafka.listen=0.0.0.0:9188",
            2,
            "`kafka.listen` and `listen`",
        ),
        ("listeners=A://:65534", 2, "ports end at 65535"),
    ] {
        let config = configured(settings).unwrap();
        config.check_ports(most).unwrap();
        let rejected = config.check_ports(most + 1).unwrap_err().to_string();
        assert!(rejected.contains(words), "{rejected}");
    }
}

#[test]
fn a_name_that_suggests_security_is_plaintext_only_if_the_map_says_so() {
    for setting in ["listeners", "native.listeners"] {
        for name in ["TLS", "sasl", "EXTERNAL_SSL", "mTLS", "SECURE", "OAUTH"] {
            let listener = format!("{setting}={name}://:1");
            let rejected = configured(&listener).unwrap_err();
            assert!(rejected.contains("no security protocol"), "{rejected}");
            let map = format!("listener.security.protocol.map={name}:PLAINTEXT");
            configured(&format!("{listener} {map}")).unwrap();
        }
    }
}

#[test]
fn the_voters_port_identifies_a_controller_listener_that_is_not_named() {
    let with = |voters: &str| {
        let listeners = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093";
        configured(&format!("{listeners} controller.quorum.voters={voters}"))
            .map(|it| it.controller_listener_names)
    };
    assert_eq!(with("1@a:9093,2@b:9093").unwrap().unwrap(), "CONTROLLER");
    assert_eq!(with("1@a:9093"), Ok(None));
    let rejected = with("1@a:9092,2@b:9092").unwrap_err();
    assert!(
        rejected.contains("`controller.listener.names`"),
        "{rejected}"
    );
}
