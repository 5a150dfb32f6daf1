//! Keys and certificates as Kafka's users have them, and Kafka's way to reload them.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs, incremental_alter_configs,
};
use corelog_protocol::tls::{self, Passwords, Trust};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, until};
use crate::kafka::KafkaClient;
use crate::tls::METADATA;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/src/tls/fixtures");
const BROKER: i8 = 4;

fn fixture(name: &str) -> Vec<u8> {
    fs::read(format!("{FIXTURES}/{name}")).unwrap()
}

/// A key and its certificate.
fn self_signed() -> Vec<u8> {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    (own.signing_key.serialize_pem() + &own.cert.pem()).into()
}

fn is_served(broker: &BrokerProcess, truststore: &[u8], keystore: &[u8]) -> bool {
    let trust = Trust::new(&tls::truststore(truststore, None).unwrap());
    let key = tls::keystore(keystore, Passwords::new(Some("store-secret"), None)).unwrap();
    let config = ClientConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(trust.server_verifier(true))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    let client = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(client, TcpStream::connect(broker.kafka()).unwrap());
    stream.write_all(&METADATA).is_ok() && stream.read_exact(&mut [0; 4]).is_ok()
}

#[test]
fn inline_keys_serve_old_and_pinned_certificates_and_a_rejected_one_is_audited() {
    let (dir, pinned, authority) = (TempDir::new().unwrap(), self_signed(), fixture("ca.pem"));
    let audit = dir.path().join("audit");
    let [key, chain, trusted] = [
        fixture("key_3des.pem"),
        fixture("own.pem"),
        [&authority[..], &pinned].concat(),
    ]
    .map(|it| String::from_utf8(it).unwrap().replace('\n', " "));
    let settings = format!(
        "security.protocols = 'SSL'\nssl.client.auth = 'required'\naudit.file = {audit:?}\n\
         ssl.keystore.key = '{key}'\nssl.key.password = 'key-secret'\n\
         ssl.keystore.certificate.chain = '{chain}'\nssl.truststore.certificates = '{trusted}'"
    );
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    assert!(is_served(&broker, &authority, &fixture("keystore.p12")));
    assert!(is_served(&broker, &authority, &pinned));
    assert!(!is_served(&broker, &authority, &self_signed()));
    until(|| broker.stderr_text().contains("UnknownIssuer"));
    let (_, log) = broker.stop_with_stderr();
    assert!(
        !log.contains("key-secret") && !log.contains("BEGIN"),
        "{log}"
    );
    let audit = fs::read_to_string(audit).unwrap();
    for words in [
        ["\"succeeded\"", "User:CN=localhost"],
        ["\"failed\"", "UnknownIssuer"],
    ] {
        assert!(
            audit
                .lines()
                .any(|line| words.iter().all(|it| line.contains(it))),
            "{audit}"
        );
    }
}

/// Sets one config of a broker through `$module`'s API, and gives the error's message.
macro_rules! alter_by {
    ($api:ident, $module:ident, $request:ident, $response:ident) => {
        |broker: &BrokerProcess, id: &str, name: &str, value: &str| {
            let mut configs = vec![$module::AlterableConfig::default()];
            (configs[0].name, configs[0].value) = (name, Some(value));
            let request = $request {
                resources: vec![$module::AlterConfigsResource {
                    resource_type: BROKER,
                    resource_name: id,
                    configs,
                }],
                validate_only: false,
            };
            let response: $response<'_> =
                KafkaClient::connect(broker.kafka()).call(KafkaApi::$api, 1, &request);
            match response.responses[0].error_code {
                0 => Ok(()),
                _ => Err(response.responses[0].error_message.unwrap().to_owned()),
            }
        }
    };
}

#[test]
fn an_acknowledged_reload_is_in_force_and_any_other_change_is_refused() {
    const LOCATION: &str = "listener.name.own.ssl.keystore.location";
    let dir = TempDir::new().unwrap();
    let path = &format!("{}/own", dir.path().display());
    fs::write(path, fixture("keystore.jks")).unwrap();
    let settings = format!(
        "broker.id = 1\nlisteners = 'OWN://127.0.0.1:0'\nkafka.security.protocols = 'PLAINTEXT,SSL'\n\
         {LOCATION} = '{path}'\nlistener.name.own.ssl.key.password = 'key-secret'\n\
         ssl.keystore.password = 'store-secret'"
    );
    let broker = BrokerProcess::start_with(dir.path(), 1, &settings);
    assert!(is_served(
        &broker,
        &fixture("truststore.jks"),
        &self_signed()
    ));
    for alter in [
        alter_by!(
            AlterConfigs,
            alter_configs,
            AlterConfigsRequest,
            AlterConfigsResponse
        ),
        alter_by!(
            IncrementalAlterConfigs,
            incremental_alter_configs,
            IncrementalAlterConfigsRequest,
            IncrementalAlterConfigsResponse
        ),
    ] {
        let renewed = self_signed();
        fs::write(path, &renewed).unwrap();
        alter(&broker, "1", LOCATION, path).unwrap();
        fs::write(path, &fixture("keystore.jks")[..900]).unwrap();
        for (id, value, words) in [
            ("1", &**path, "incomplete or damaged"),
            ("1", "other", "replace the configured file"),
            ("", path, "name one broker"),
        ] {
            let error = alter(&broker, id, LOCATION, value).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
        assert!(is_served(&broker, &renewed, &renewed));
    }
}
