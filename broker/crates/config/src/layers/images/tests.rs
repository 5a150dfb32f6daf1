#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_protocol::sasl::Mechanism;

use super::*;
use crate::{BrokerConfig, ClientAuth, Secret};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SSL: &str = "KAFKA_LISTENERS=SSL://:1|KAFKA_SSL_KEYSTORE_FILENAME=k.jks";
const SASL: &str = "KAFKA_LISTENERS=A://:1,B://:2,C://:3|KAFKA_SASL_ENABLED_MECHANISMS=PLAIN|\
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT,C:SASL_PLAINTEXT|\
    KAFKA_OPTS=-Xss1m -Djava.security.auth.login.config==file:ROOT/jaas.conf";

/// `variables` are separated by `|`. Returns the warnings too, and checks that no output has the
/// password `hunter2`.
fn load(variables: &str, files: &[(&str, &str)]) -> Result<(BrokerConfig, String), String> {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let variables = variables.replace("ROOT", root.path().to_str().unwrap());
    let variables = variables.split('|').filter_map(|it| it.split_once('='));
    let mut layers = ConfigLayers::new();
    let read = layers.kafka_environment_in(
        root.path(),
        variables.map(|(name, it)| (name.into(), it.into())),
    );
    let mut shown = format!("{layers:?}");
    let loaded = read.and_then(|()| layers.build_with_warnings());
    shown += &format!(
        "{loaded:?}{:?}",
        loaded.as_ref().map(|it| (it.0.to_toml(), it.0.describe()))
    );
    assert!(!shown.contains("hunter2"), "{shown}");
    loaded
        .map(|(config, warnings)| (config, warnings.join("\n")))
        .map_err(|it| it.to_string())
}

fn options(config: &BrokerConfig, listener: &str) -> String {
    let modules = config
        .login_modules(Some(listener), Mechanism::Plain)
        .unwrap()
        .unwrap();
    Vec::from_iter(
        modules
            .options()
            .map(|(name, value)| format!("{name}={value}")),
    )
    .join(" ")
}

#[test]
fn apaches_variables_name_stores_and_password_files() {
    let variables = format!(
        "{SSL}|KAFKA_SSL_KEYSTORE_CREDENTIALS=creds|KAFKA_SSL_TRUSTSTORE_FILENAME=t.jks|\
         KAFKA_SSL_TRUSTSTORE_LOCATION=/ca.pem"
    );
    let (config, warnings) = load(
        &variables,
        &[("etc/kafka/secrets/creds", "\u{feff}hunter2\r\n")],
    )
    .unwrap();
    assert!(
        config
            .ssl_keystore_location
            .unwrap()
            .ends_with("etc/kafka/secrets/k.jks")
    );
    assert_eq!(config.ssl_keystore_password, Some(Secret::new("hunter2")));
    assert_eq!(config.ssl_truststore_location, Some("/ca.pem".into()));
    assert!(warnings.contains("_LOCATION) overrides"), "{warnings}");
}

#[test]
fn a_guard_that_cannot_be_honoured_stops_a_secured_broker_and_is_never_listed_as_harmless() {
    for (variable, words) in [
        (
            "KAFKA_SSL_CLIENT_AUTHS=required",
            "did you mean `ssl.client.auth`",
        ),
        (
            "KAFKA_SSL_KEY_PASWORD=hunter2",
            "did you mean `ssl.key.password`",
        ),
        ("KAFKA_SSL_KEY_CREDENTIALS=hunter2", "/etc/kafka/secrets"),
        (
            "KAFKA_LISTENER_NAME_SSL_SSL_CLIENTAUTH=required",
            "no setting",
        ),
        (
            "KAFKA_LISTENER_NAME_SLL_SSL_CLIENT_AUTH=required",
            "does not exist",
        ),
        (
            "KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH=required",
            "`__` for `_`",
        ),
        (
            "KAFKA_LISTENER_NAME_SSL_PLAIN_SSL_CLIENT_AUTH=required",
            "of a mechanism",
        ),
        (
            "KAFKA_LISTENER_NAME_SSL_SSL_ENGINE_FACTORY_CLASS=a.B",
            "Java",
        ),
        (
            "KAFKA_LISTENER_NAME_SSL_PLAIN_SASL_JAAS_CONFIG=A required a='hunter2",
            "closing quote",
        ),
        ("KAFKA_SSL_ENABLED_PROTOCOL=TLSv1.3", "remove or correct it"),
        ("KAFKA_SECURITY_PROVIDERS=a.B", "Java"),
        ("KAFKA_TLS_CLIENTAUTH=required", "no such variable"),
        (
            "KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true",
            "not be enforced",
        ),
        (
            "JAVA_TOOL_OPTIONS='-Djdk.tls.server.protocols=TLSv1.3'",
            "not be enforced",
        ),
    ] {
        let error = load(&format!("{SSL}|{variable}"), &[]).unwrap_err();
        assert!(error.contains(words), "{error}");
        let (_, warnings) = load(variable, &[]).unwrap();
        assert!(
            warnings.contains("protect nothing") && !warnings.contains("no effect here"),
            "{warnings}"
        );
    }
    assert!(load("KAFKA_LISTENER_NAME_A_PRINCIPAL_BUILDER_CLASS=a.B", &[]).is_err());
    assert!(
        ConfigLayers::new()
            .flag("ssl.client_auth", "required")
            .is_err()
    );
    let mounted = [(
        "bitnami/kafka/config/server.properties",
        "ssl.client.auth=required",
    )];
    assert!(load("", &mounted).unwrap_err().contains("CORELOG_CONFIG"));
}

#[test]
fn ssl_written_for_sasl_stops_only_a_broker_with_sasl() {
    let misspelt = format!("{SSL}|KAFKA_SSL_ENABLED_MECHANISMS=PLAIN");
    let (_, warnings) = load(&misspelt, &[]).unwrap();
    assert!(warnings.contains("protect nothing: ssl.enabled.mechanisms"));
    let error = load(&misspelt.replace("SSL://", "SASL_SSL://"), &[]).unwrap_err();
    assert!(error.contains("remove or correct it"), "{error}");
}

#[test]
fn a_setting_for_no_listener_may_repeat_the_shared_value() {
    let variable = format!("{SSL}|KAFKA_LISTENER_NAME_SASL_SSL_SASL_ENABLED_MECHANISMS=PLAIN");
    assert!(load(&variable, &[]).is_err());
    load(
        &format!("{variable}|KAFKA_SASL_ENABLED_MECHANISMS=PLAIN"),
        &[],
    )
    .unwrap();
}

#[test]
fn a_jaas_setting_precedes_the_listeners_section_which_precedes_the_common_one() {
    let file =
        ["a.", "b.", ""].map(|it| format!("{it}KafkaServer {{ {PLAIN} user_{it}x=hunter2; }};"));
    let variables = format!(
        "{SASL}|KAFKA_LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG={PLAIN} \\\n  password=\\\"hunter2\\\";\n"
    );
    let (config, warnings) = load(&variables, &[("jaas.conf", &file.concat())]).unwrap();
    assert_eq!(
        ["A", "B", "C"].map(|it| options(&config, it)),
        ["password=hunter2", "user_b.x=hunter2", "user_x=hunter2"]
    );
    assert_eq!(config.jaas_password("A"), Some(Secret::new("hunter2")));
    assert!(!warnings.contains("KAFKA_OPTS"), "{warnings}");
}

#[test]
fn an_unusable_jaas_file_is_named_with_the_cause() {
    for (text, words) in [
        (
            format!("KafkaServer {{\n{PLAIN} user_a=hunter2\n}};"),
            "line 3: expected `;`",
        ),
        (
            format!("KafkaServer {{ {PLAIN} user_a='${{hunter2}}'; }};"),
            "placeholder",
        ),
        (
            "KafkaServer { a.Ldap required b=hunter2; };".to_owned(),
            "a.Ldap cannot be loaded",
        ),
        ("Client {};".to_owned(), "no section KafkaServer"),
        (" ".repeat(5 << 20), "larger than"),
    ] {
        let error = load(SASL, &[("jaas.conf", &text)]).unwrap_err();
        assert!(
            error.contains("jaas.conf") && error.contains(words),
            "{error}"
        );
    }
    assert!(load(SASL, &[]).unwrap_err().contains("No such file"));
}

#[test]
fn bitnamis_image_requires_client_certificates_unless_it_is_told_otherwise() {
    let files = [
        ("opt/bitnami/kafka/config/certs/kafka.keystore.jks", ""),
        ("bitnami/kafka/config/certs/kafka.truststore.jks", ""),
    ];
    for (variable, expected) in [
        ("KAFKA_CERTIFICATE_PASSWORD=hunter2", ClientAuth::Required),
        ("KAFKA_TLS_CLIENT_AUTH=none", ClientAuth::None),
        ("KAFKA_CFG_SSL_CLIENT_AUTH=none", ClientAuth::None),
        ("KAFKA_TLS_SSL_CLIENT_AUTH=requested", ClientAuth::Requested),
    ] {
        let (config, _) =
            load(&format!("KAFKA_CFG_LISTENERS=SSL://:1|{variable}"), &files).unwrap();
        assert_eq!(
            config.kafka_port_security(Some("SSL")).client_auth,
            expected
        );
    }
}

#[test]
fn bitnamis_users_get_their_listeners() {
    let variables = "KAFKA_CFG_LISTENERS=IN://:1,SASL_PLAINTEXT://:2|KAFKA_CFG_INTER_BROKER_LISTENER_NAME=IN|\
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=IN:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT|\
        KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_SASL_ENABLED_MECHANISMS=PLAIN|\
        KAFKA_CLIENT_USERS=a,b|KAFKA_CLIENT_PASSWORDS_FILE=ROOT/p|KAFKA_INTER_BROKER_PASSWORD=c,d";
    let (config, _) = load(variables, &[("p", "hunter2;'\\\n")]).unwrap();
    let clients = r"user_a=hunter2 user_b='\";
    assert_eq!(options(&config, "SASL_PLAINTEXT"), clients);
    assert_eq!(
        options(&config, "IN"),
        format!("password=c,d {clients} user_user=c,d")
    );
    assert_eq!(
        Vec::from_iter(config.initial_users.iter().map(|it| &it.0)),
        ["a", "b"]
    );
    assert!(
        load(variables, &[("p", "hunter2")])
            .unwrap_err()
            .contains("one password for each")
    );
    assert!(load(variables, &[]).unwrap_err().contains("cannot be read"));
}

#[test]
fn bitnamis_own_jaas_file_need_not_exist() {
    let variables = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1|\
        KAFKA_OPTS=-Djava.security.auth.login.config=ROOT/opt/bitnami/kafka/config/kafka_jaas.conf";
    let with_users = format!("{variables}|KAFKA_CLIENT_USERS=a|KAFKA_CLIENT_PASSWORDS=hunter2");
    let (config, _) = load(&with_users, &[]).unwrap();
    assert_eq!(options(&config, "SASL_PLAINTEXT"), "user_a=hunter2");

    let file = format!("KafkaServer {{ {PLAIN} user_b=hunter2; }};");
    let mounted = [("bitnami/kafka/config/kafka_jaas.conf", file.as_str())];
    let (config, _) = load(&with_users, &mounted).unwrap();
    assert_eq!(options(&config, "SASL_PLAINTEXT"), "user_b=hunter2");

    let elsewhere = with_users.replace("opt/bitnami", "etc");
    for refused in [variables, elsewhere.as_str()] {
        assert!(load(refused, &[]).unwrap_err().contains("No such file"));
    }
}

#[test]
fn bitnamis_variables_do_not_loosen_a_file() {
    for (in_file, variable, value) in [
        ("required", "KAFKA_TLS_CLIENT_AUTH", "none"),
        ("required", "KAFKA_TLS_SSL_CLIENT_AUTH", "none"),
        ("required", "KAFKA_TLS_TRUSTSTORE_FILE", "/other.pem"),
        ("none", "KAFKA_TLS_CLIENT_AUTH", "required"),
    ] {
        let file = format!(
            "listeners=SSL://:1\nssl.keystore.location=/k.pem\n\
             ssl.truststore.location=/ca.pem\nssl.client.auth={in_file}"
        );
        let mut layers = ConfigLayers::new();
        layers
            .file_of_any_format("server.properties", file.as_bytes())
            .unwrap();
        layers
            .kafka_environment([(variable.to_owned(), value.to_owned())])
            .unwrap();
        let config = layers.build().unwrap();
        let port = config.kafka_port_security(Some("SSL"));
        assert_eq!(port.client_auth, ClientAuth::Required, "{variable}");
        assert_eq!(config.ssl_truststore_location, Some("/ca.pem".into()));
    }
}

#[test]
fn variables_for_tls_do_not_stop_a_broker_without_it() {
    for variable in [
        "KAFKA_SSL_KEYSTORE_CREDENTIALS=missing",
        "KAFKA_TLS_INTER_BROKER_AUTH=none",
        "KAFKA_OPTS=-Djdk.tls.server.protocols=TLSv1.3",
    ] {
        let variables = format!("KAFKA_LISTENERS=SASL_PLAINTEXT://:1|{variable}");
        let (_, warnings) = load(&variables, &[]).unwrap();
        assert!(warnings.contains("protect nothing"), "{warnings}");
    }
}
