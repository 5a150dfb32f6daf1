#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::tests::broker_from;

/// `settings` are separated by spaces. `@` is the prefix of the listener `SSL`.
fn configured(settings: &str) -> Result<BrokerConfig, String> {
    let all =
        format!("listeners=SSL://:1 ssl.keystore.location=k ssl.truststore.location=t {settings}");
    broker_from(&all.replace('@', "listener.name.ssl."))
}

#[test]
fn no_password_or_key_is_shown() {
    for key in [
        KEYSTORE_PASSWORD,
        KEY_PASSWORD,
        TRUSTSTORE_PASSWORD,
        INLINE_KEY,
    ] {
        let config = configured(&format!("{key}=hunter2 @{key}=hunter2")).unwrap();
        let shown = (
            &config,
            config.to_toml(),
            config.describe(),
            config.tls_listeners(),
        );
        assert!(!format!("{shown:?}").contains("hunter2"), "{key}");
    }
}

#[test]
fn a_listeners_text_replaces_the_shared_file_and_contradicts_its_own() {
    let config = configured("@ssl.truststore.certificates=text").unwrap();
    let [truststore] = config
        .tls_of_listener("ssl")
        .unwrap()
        .truststores
        .try_into()
        .unwrap();
    assert_eq!(truststore.source, TlsSource::Inline(Secret::new("text")));
    for settings in [
        "ssl.truststore.certificates=text",
        "@ssl.keystore.key=text @ssl.key.location=k",
    ] {
        assert!(configured(settings).unwrap_err().contains("are both set"));
    }
}

#[test]
fn hosts_of_nodes_are_checked_unless_all_their_tls_listeners_waive_it() {
    for (controller, waived, checks) in [
        ("SSL", None, true),
        ("SSL", Some(""), false),
        ("SSL", Some("@"), true),
        ("PLAINTEXT", Some("@"), false),
    ] {
        let waived = waived.map_or(String::new(), |it| format!("{it}{HOST_CHECK}="));
        let config = configured(&format!(
            "listeners=SSL://:1,C://:2 controller.listener.names=C \
             listener.security.protocol.map=SSL:SSL,C:{controller} {waived}"
        ));
        assert_eq!(
            config.unwrap().peer_tls().unwrap().checks_host,
            checks,
            "{controller} {waived}"
        );
    }
}

#[test]
fn only_the_value_in_force_asks_for_a_reload() {
    let config = configured("ssl.keystore.password=shared @ssl.keystore.password=own").unwrap();
    for (key, value) in [
        (KEYSTORE, "k"),
        (TRUSTSTORE, "t"),
        (KEYSTORE_PASSWORD, "own"),
        (KEY_PASSWORD, "own"),
        (KEYSTORE_TYPE, "PKCS12"),
        (INLINE_KEY, ""),
    ] {
        let [name, unknown] = ["ssl", "other"].map(|it| override_name(it, key));
        assert_eq!(config.listener_to_reload(&name, value), Ok("ssl"));
        for (name, words) in [
            (&*name, STORE_REMEDY),
            (&unknown, "no listener"),
            (key, "prefix"),
        ] {
            let error = config.listener_to_reload(name, "shared").unwrap_err();
            assert!(
                error.contains(words) && !error.contains("shared"),
                "{error}"
            );
        }
    }
}
