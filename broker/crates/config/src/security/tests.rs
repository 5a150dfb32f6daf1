#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::ConfigLayers;
use crate::tests::broker_from;

const FILES: &str = "ssl.keystore.location=k ssl.truststore.location=t";

/// `settings` are separated by spaces.
fn configured(settings: &str) -> Result<BrokerConfig, String> {
    broker_from(&format!("{FILES} {settings}"))
}

#[test]
fn every_port_gets_its_protocols() {
    // Those of the Kafka listeners, of the native ones, and between nodes.
    for (settings, expected) in [
        ("", "PLAINTEXT PLAINTEXT PLAINTEXT"),
        ("security.protocols=sasl_ssl", "SASL_SSL SASL_SSL SASL_SSL"),
        ("kafka.security.protocols=SSL", "SSL PLAINTEXT PLAINTEXT"),
        ("peer.security.protocols=SSL", "PLAINTEXT PLAINTEXT SSL"),
        ("listeners=SSL://:1", "SSL SSL SSL"),
        (
            "listeners=PLAINTEXT://:1,TLS://:2 security.protocols=SSL",
            "SSL SSL SSL SSL",
        ),
        (
            "listeners=PLAINTEXT://:1,SSL://:2 security.inter.broker.protocol=SSL",
            "PLAINTEXT SSL SSL SSL",
        ),
        (
            "listeners=A://:1,C://:2 controller.listener.names=C listener.security.protocol.map=A:SSL,C:PLAINTEXT",
            "SSL SSL PLAINTEXT PLAINTEXT,SSL",
        ),
    ] {
        let config = configured(settings).unwrap();
        let ports = config
            .client_ports()
            .into_iter()
            .map(|(_, it)| it.protocols);
        let all = ports
            .chain([config.peer_protocols()])
            .map(|it| it.to_string());
        assert_eq!(Vec::from_iter(all).join(" "), expected, "{settings}");
    }
}

#[test]
fn the_handshake_requires_a_certificate_only_where_every_client_needs_one() {
    use ClientAuth::{None, Requested, Required};
    for (protocols, expected) in [
        ("PLAINTEXT", [None, None]),
        ("SSL", [Required, Requested]),
        ("SSL,SASL_SSL", [Requested, Requested]),
        ("SASL_SSL", [None, None]),
    ] {
        let config = configured(&format!(
            "security.protocols={protocols} ssl.client.auth=required"
        ))
        .unwrap();
        let ports = config.client_ports().into_iter();
        assert_eq!(
            Vec::from_iter(ports.map(|it| it.1.handshake_auth)),
            expected
        );
    }
}

#[test]
fn a_listener_has_its_own_settings_and_prints_them() {
    let config = configured(
        "listeners=SSL://:1,SASL_SSL://:2 listener.name.sasl_ssl.ssl.client.auth=required \
         listener.name.sasl_ssl.sasl.enabled.mechanisms=PLAIN",
    )
    .unwrap();
    let [other, own] = ["SSL", "SASL_SSL"].map(|it| config.kafka_port_security(Some(it)));
    assert_eq!(other.handshake_auth, ClientAuth::None);
    assert_eq!(own.handshake_auth, ClientAuth::Required);
    assert_eq!(own.mechanisms.to_string(), "PLAIN");
    let mut layers = ConfigLayers::new();
    layers.file("printed", &config.to_toml()).unwrap();
    assert_eq!(
        layers.build().unwrap().listener_overrides,
        config.listener_overrides
    );
}

#[test]
fn a_listener_has_its_own_files_and_nodes_trust_only_those_that_they_call() {
    let settings = "listeners=IN://:1,OUT://:2,C://:3 controller.listener.names=C \
        listener.security.protocol.map=IN:SSL,OUT:SSL,C:SSL ssl.key.location=key \
        listener.name.in.ssl.keystore.location=in listener.name.c.ssl.keystore.location=c \
        listener.name.out.ssl.truststore.location=out-ca listener.name.c.ssl.truststore.location=c-ca";
    let config = configured(settings).unwrap();
    let listeners = config.tls_listeners().into_iter().flatten();
    let all = listeners.map(|it| it.settings).chain(config.peer_tls());
    let paths = all.map(|it| {
        let files = it.keystore.iter().chain(&it.key).chain(&it.truststores);
        Vec::from_iter(files.map(|it| match &it.source {
            TlsSource::Path(path) => path.to_str().unwrap(),
            TlsSource::Inline(text) => text.as_str(),
        }))
        .join(" ")
    });
    // IN, OUT, `listen`, C, and between nodes.
    assert_eq!(
        Vec::from_iter(paths),
        ["in t", "k key out-ca", "in t", "c c-ca", "c c-ca t"]
    );

    let unshared = format!("{settings} ssl.keystore.location=");
    let error = configured(&unshared).unwrap_err();
    assert!(error.contains(":2 needs a certificate"), "{error}");
    configured(&format!(
        "{unshared} listener.name.out.ssl.keystore.location=out"
    ))
    .unwrap();
}

#[test]
fn the_longest_prefix_of_a_login_setting_counts() {
    use corelog_protocol::sasl::Mechanism::{OAuthBearer, Plain};
    let config = configured(
        "listeners=A://:1 listener.security.protocol.map=A:SASL_SSL sasl.enabled.mechanisms= \
         listener.name.a.sasl.enabled.mechanisms=PLAIN listener.name.a.connections.max.reauth.ms=2 \
         listener.name.a.plain.connections.max.reauth.ms=3 listener.name.a.sasl.oauthbearer.sub.claim.name=x \
         listener.name.a.oauthbearer.sasl.oauthbearer.sub.claim.name=y",
    )
    .unwrap();
    let ports = [(None, Plain), (Some("A"), OAuthBearer), (Some("A"), Plain)];
    assert_eq!(
        ports.map(|it| config.max_reauth_on(it.0, it.1).as_millis()),
        [0, 2, 3]
    );
    let claim = |listener| {
        config
            .for_logins_on(listener)
            .sasl_oauthbearer_sub_claim_name
    };
    assert_eq!([None, Some("A")].map(claim), ["sub", "y"]);
}

#[test]
fn each_check_of_tokens_is_relaxed_only_by_the_setting_that_the_error_names() {
    let mut settings = "security.protocols=SASL_SSL sasl.enabled.mechanisms=OAUTHBEARER".to_owned();
    for (name, value) in [
        ("jwks.endpoint.url", "HTTP://a.invalid"),
        ("allow.unverified.issuer", "true"),
        ("allow.unverified.audience", "true"),
        ("allowed.urls", "file:/a"),
        ("allowed.urls", "file:/a,HTTP://a.invalid"),
    ] {
        let error = configured(&settings).unwrap_err();
        assert!(error.contains(name), "{error}");
        settings += &format!(" sasl.oauthbearer.{name}={value}");
    }
    configured(&settings).unwrap();
}

#[test]
fn an_unusable_setting_fails_only_a_secured_broker() {
    for (settings, words) in [
        ("ssl.keystore.location=", "corelog cert create"),
        (
            "ssl.client.auth=required ssl.truststore.location=",
            "their authorities",
        ),
        ("ssl.client.auth=true", "one of `none`"),
        ("sasl.enabled.mechanisms=GSSAPI", "SCRAM-SHA-256"),
        ("sasl.enabled.mechanisms=OAUTHBEARER", "jwks.endpoint.url"),
        ("listener.name.a.super.users=User:a", "takes no prefix"),
        ("sasl.enabled.mechanisms=", "needs a mechanism"),
        ("super.users=alice", "User:alice;User:bob"),
        (
            "cluster.nodes=1@localhost:1,2@localhost:2",
            "the same `cluster.secret`",
        ),
        (
            "cluster.secret=hunter2 cluster.secret.previous=none",
            "remove `cluster.secret.previous`",
        ),
    ] {
        configured(settings).unwrap();
        let error = configured(&format!("{settings} security.protocols=SSL,SASL_SSL")).unwrap_err();
        assert!(
            error.contains(words) && !error.contains("hunter2"),
            "{error}"
        );
    }
}
