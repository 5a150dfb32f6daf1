//! SASL in Kafka's protocol. `tools/conformance/security` runs real clients.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use corelog_protocol::kafka::messages::alter_user_scram_credentials::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use corelog_protocol::kafka::messages::describe_configs::DescribeConfigsResource;
use corelog_protocol::kafka::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiVersionsRequest,
    DescribeConfigsRequest, DescribeConfigsResponse, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::native::{self, ApiKey, ConfigResource};
use corelog_protocol::sasl::plain_message;
use corelog_protocol::{BrokerId, ErrorCode};
use tempfile::TempDir;

use super::client::{KafkaClient, frame, metadata_of};
use crate::authentication::{PASSWORD, assert_no_secret, plain, start};
use crate::harness::{self, Health, until};

const PLAIN: SaslHandshakeRequest<'_> = SaslHandshakeRequest { mechanism: "PLAIN" };

/// Returns the error code and the session's lifetime. A Metadata request is sent before the
/// response is read, and must be served exactly if the login succeeds.
pub(super) fn log_in(client: &mut KafkaClient, user: &str, password: &str) -> (i16, i64) {
    client.ask(KafkaApi::SaslHandshake, 1, &PLAIN);
    let auth_bytes = &plain_message(user, password);
    let asked = client.send(
        KafkaApi::SaslAuthenticate,
        2,
        &SaslAuthenticateRequest { auth_bytes },
    );
    client.send(KafkaApi::Metadata, 12, &metadata_of("topic"));
    let body = client.response_to(asked, KafkaApi::SaslAuthenticate, 2);
    let response = SaslAuthenticateResponse::decode(&body, 2).unwrap();
    assert_eq!(client.receive().is_some(), response.error_code == 0);
    (response.error_code, response.session_lifetime_ms)
}

#[test]
fn what_precedes_a_login_is_bounded_in_kind_size_number_and_time() {
    let dir = TempDir::new().unwrap();
    let broker = start(
        dir.path(),
        "SASL_PLAINTEXT",
        &["connection.hello.timeout.ms=1000"],
    );
    let connect = || KafkaClient::connect(broker.kafka());
    let mut silent = connect();
    silent.ask(KafkaApi::SaslHandshake, 1, &PLAIN);

    let open = [
        KafkaApi::ApiVersions,
        KafkaApi::SaslHandshake,
        KafkaApi::SaslAuthenticate,
    ];
    for api in KafkaApi::ALL.iter().filter(|api| !open.contains(api)) {
        let mut client = connect();
        client.send_raw(&frame(api.key(), *api.versions().end(), 1, &[]));
        client.assert_closed();
    }
    let failed = broker.metrics().total("corelog_logins_failed_total");
    assert_eq!(failed as usize, KafkaApi::ALL.len() - open.len());

    let mut client = connect();
    client.send_raw(&(64_i32 << 10).to_be_bytes());
    client.assert_closed();
    assert_eq!(
        broker
            .metrics()
            .sum("corelog_bad_frames_total", "reason=\"too_long\""),
        1.0
    );

    let mut client = connect();
    for count in 1..=9 {
        client.send(KafkaApi::ApiVersions, 0, &ApiVersionsRequest::default());
        assert_eq!(client.receive().is_some(), count <= 8);
    }

    let mut client = connect();
    let mut response: SaslHandshakeResponse<'_> = client.call(
        KafkaApi::SaslHandshake,
        1,
        &SaslHandshakeRequest {
            mechanism: "SCRAM-SHA-256",
        },
    );
    response.mechanisms.sort_unstable();
    assert_eq!(
        response.error_code,
        ErrorCode::UnsupportedSaslMechanism.code()
    );
    assert_eq!(response.mechanisms, ["PLAIN", "SCRAM-SHA-512"]);
    client.assert_closed();
    silent.assert_closed();
}

#[test]
fn a_client_has_time_to_read_a_login_error_before_the_stream_ends() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path(), "SASL_PLAINTEXT", &[]);
    let mut client = KafkaClient::connect(broker.kafka());
    let began = Instant::now();
    let request = SaslHandshakeRequest {
        mechanism: "GSSAPI",
    };
    client.ask(KafkaApi::SaslHandshake, 1, &request);
    client.assert_closed();
    assert!(began.elapsed() >= Duration::from_millis(100));
}

#[test]
fn a_failed_or_expired_login_does_not_fall_back_to_anonymous() {
    let dir = TempDir::new().unwrap();
    let broker = start(
        dir.path(),
        "PLAINTEXT,SASL_PLAINTEXT",
        &["connections.max.reauth.ms=1000"],
    );
    let [mut wrong, mut idle, mut busy] = [(); 3].map(|()| KafkaClient::connect(broker.kafka()));
    let failed = (ErrorCode::SaslAuthenticationFailed.code(), 0);
    assert_eq!(log_in(&mut wrong, "alice", "wrong-horse"), failed);
    assert_eq!(log_in(&mut idle, "alice", PASSWORD), (0, 1000));
    assert_eq!(log_in(&mut busy, "alice", PASSWORD), (0, 1000));
    until(|| {
        busy.send(KafkaApi::Metadata, 12, &metadata_of("topic"));
        busy.receive().is_none()
    });
    assert_eq!(log_in(&mut idle, "alice", PASSWORD), (0, 1000));
    assert_eq!(log_in(&mut idle, "admin", PASSWORD), failed);
    drop((wrong, idle, busy));
    assert_no_secret(&broker.stop_with_stderr().1, &[PASSWORD, "wrong-horse"]);
}

#[test]
fn deleting_a_user_closes_its_idle_connections_in_both_protocols() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path(), "SASL_PLAINTEXT", &[]);
    let [mut admin, mut alice] = [(); 2].map(|()| KafkaClient::connect(broker.kafka()));
    assert_eq!(log_in(&mut admin, "admin", PASSWORD), (0, 0));
    assert_eq!(log_in(&mut alice, "alice", PASSWORD), (0, 0));
    let mut native = plain(&broker, "alice", PASSWORD).unwrap();
    let mut request = AlterUserScramCredentialsRequest::default();
    for mechanism in [1, 2] {
        let mut deletion = ScramCredentialDeletion::default();
        (deletion.name, deletion.mechanism) = ("alice", mechanism);
        request.deletions = vec![deletion];
        admin.ask(KafkaApi::AlterUserScramCredentials, 0, &request);
    }
    alice.assert_closed();
    assert_eq!(
        native.receive().unwrap().header.api_key(),
        Some(ApiKey::Goodbye)
    );
    assert!(plain(&broker, "alice", PASSWORD).is_err());
    admin.topic("topic");
}

#[test]
fn an_administrator_cannot_take_over_a_super_user() {
    let dir = TempDir::new().unwrap();
    let broker = start(
        dir.path(),
        "SASL_PLAINTEXT",
        &["super.users=User:alice;User:root"],
    );
    let mut request = AlterUserScramCredentialsRequest::default();
    for name in ["alice", "bob", "root"] {
        let mut upsertion = ScramCredentialUpsertion::default();
        (upsertion.name, upsertion.mechanism, upsertion.iterations) = (name, 2, 4096);
        upsertion.salt = b"salt";
        upsertion.salted_password = &[1; 64];
        request.upsertions.push(upsertion);
    }
    let denied = ErrorCode::ClusterAuthorizationFailed.code();
    for (user, expected) in [("admin", [denied, 0, denied]), ("alice", [0; 3])] {
        let mut client = KafkaClient::connect(broker.kafka());
        assert_eq!(log_in(&mut client, user, PASSWORD), (0, 0));
        let response: AlterUserScramCredentialsResponse<'_> =
            client.call(KafkaApi::AlterUserScramCredentials, 0, &request);
        let codes: Vec<i16> = response.results.iter().map(|it| it.error_code).collect();
        assert_eq!(codes, expected, "{user}");
    }
}

#[test]
fn describe_configs_shows_no_secret_in_either_protocol() {
    let dir = TempDir::new().unwrap();
    let settings = [
        "cluster.secret=hunter2-new",
        "cluster.secret.previous=hunter2-old",
        "ssl.key.password=hunter2",
        "listener.name.plaintext.scram-sha-512.sasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required password=hunter2;",
    ];
    let broker = start(dir.path(), "SASL_PLAINTEXT", &settings);
    let mut client = KafkaClient::connect(broker.kafka());
    assert_eq!(log_in(&mut client, "admin", PASSWORD), (0, 0));
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: 4,
            resource_name: "1",
            configuration_keys: None,
        }],
        include_synonyms: true,
        include_documentation: true,
    };
    let body = client.ask(KafkaApi::DescribeConfigs, 4, &request);
    let response = DescribeConfigsResponse::decode(&body, 4).unwrap();
    for name in ["cluster.secret", "cluster.secret.previous"] {
        let mut configs = response.results[0].configs.iter();
        let config = configs.find(|it| it.name == name).unwrap();
        assert!(config.is_sensitive && config.value.is_none(), "{name}");
    }

    let mut admin = plain(&broker, "admin", PASSWORD).unwrap();
    let resources = vec![ConfigResource::broker(BrokerId::new(1))];
    admin.send(&harness::frame(
        2,
        &native::DescribeConfigsRequest { resources },
        &[],
    ));
    let mut output = String::from_utf8_lossy(&admin.receive().unwrap().metadata).into_owned();
    assert!(output.contains("cluster.secret.previous"));
    drop((client, admin));
    output += &String::from_utf8_lossy(&body);
    output += &broker.stop_with_stderr().1;
    assert_no_secret(&output, &["hunter2", PASSWORD]);
}

#[test]
fn plain_accepts_only_the_users_that_jaas_now_lists_for_the_listener() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("jaas.conf");
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    for listed in ["bob", "carol"] {
        let text = format!(
            "plaintext.KafkaServer {{ {module} user_{listed}='{PASSWORD}'; }};\r\n\
             KafkaServer {{ {module} user_dave='{PASSWORD}'; }};"
        );
        std::fs::write(&file, text).unwrap();
        let settings = [
            &format!("sasl.jaas.file={}", file.display()),
            "connection.failed.authentication.delay.ms=0",
            "listener.name.plaintext.plain.connections.max.reauth.ms=60000",
        ];
        let broker = start(dir.path(), "SASL_PLAINTEXT", &settings);
        for user in ["alice", "bob", "carol", "dave"] {
            let login = log_in(&mut KafkaClient::connect(broker.kafka()), user, PASSWORD);
            assert_eq!(login == (0, 60_000), user == listed, "{user}");
            assert_eq!(plain(&broker, user, PASSWORD).is_ok(), user == "dave");
        }
        assert!(plain(&broker, "dave", "wrong").is_err());
        assert_no_secret(&broker.stop_with_stderr().1, &[PASSWORD]);
    }
}

#[test]
fn health_is_degraded_until_the_keys_of_tokens_arrive() {
    let (dir, issuer) = (
        TempDir::new().unwrap(),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let url = format!("http://{}/keys", issuer.local_addr().unwrap());
    let settings = [
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.oauthbearer.expected.issuer=a",
        "sasl.oauthbearer.expected.audience=b",
        &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
        &format!("sasl.oauthbearer.allowed.urls={url}"),
    ];
    let broker = start(dir.path(), "SASL_PLAINTEXT", &settings);
    until(|| {
        Health::read(broker.http())
            .body
            .contains("no token is accepted")
    });
    issuer.set_nonblocking(true).unwrap();
    until(|| {
        if let Ok((mut stream, _)) = issuer.accept() {
            let mut request = BufReader::new(&stream).lines().map_while(Result::ok);
            if request.any(|line| line.is_empty()) {
                let keys = r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#;
                let _ = write!(stream, "HTTP/1.0 200 OK\r\n\r\n{keys}");
            }
        }
        Health::read(broker.http()).body.contains("\"ok\"")
    });
}

#[test]
fn raw_tokens_follow_a_handshake_of_version_0() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path(), "SASL_PLAINTEXT", &[]);
    let send_token = |password| {
        let mut client = KafkaClient::connect(broker.kafka());
        client.ask(KafkaApi::SaslHandshake, 0, &PLAIN);
        let token = plain_message("admin", password);
        client.send_raw(&[&(token.len() as u32).to_be_bytes()[..], &token].concat());
        client
    };
    let mut client = send_token(PASSWORD);
    assert_eq!(client.receive_frame().unwrap().len(), 0);
    client.topic("topic");
    // Shorter than any request.
    send_token("x").assert_closed();
    assert_eq!(broker.metrics().total("corelog_logins_failed_total"), 1.0);
}
