//! Logins in the native protocol. `kafka/authentication.rs` has Kafka's.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    ApiKey, ApiVersionsRequest, AuthenticateRequest, AuthenticateResponse, EncodeMessage,
    ErrorResponse, FrameKind, HelloRequest, HelloWithToken, Message,
};
use corelog_protocol::sasl::{ScramClient, ScramMechanism, plain_message};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, RawClient, frame, hello, raw_frame, until};

/// Of both users: the administrator `admin`, and `alice`.
pub(crate) const PASSWORD: &str = "correct-horse";
const SHA_512: ScramMechanism = ScramMechanism::Sha512;

/// A broker that logs everything, and offers PLAIN and SCRAM-SHA-512.
pub(crate) fn start(dir: &Path, protocols: &str, settings: &[&str]) -> BrokerProcess {
    let users = dir.join("users.toml");
    let text = format!(
        "[admin]\npassword = '{PASSWORD}'\nadministrator = true\n[alice]\npassword = '{PASSWORD}'"
    );
    std::fs::write(&users, text).unwrap();
    let users = format!("users.initial.file={}", users.display());
    let protocols = format!("security.protocols={protocols}");
    let mut options = vec!["RUST_LOG=trace"];
    for setting in [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        &users,
        &protocols,
    ]
    .iter()
    .chain(settings)
    {
        options.extend(["--set", setting]);
    }
    BrokerProcess::try_start(&dir.join("data"), 2, &options).unwrap()
}

fn call<R: Message>(
    client: &mut RawClient,
    request: &impl EncodeMessage,
) -> Result<R, ErrorResponse> {
    client.send(&frame(1, request, &[]));
    let response = client.receive().expect("a response");
    if response.header.kind == FrameKind::Error {
        client.assert_closed();
        return Err(ErrorResponse::decode(&response.metadata).unwrap());
    }
    Ok(R::decode(&response.metadata).unwrap())
}

fn greet(
    broker: &BrokerProcess,
    mechanism: Option<&str>,
    auth_token: Vec<u8>,
) -> Result<(RawClient, HelloWithToken), ErrorResponse> {
    let mut client = RawClient::connect(broker.native());
    let request = HelloRequest {
        auth_mechanism: mechanism.map(str::to_owned),
        auth_token,
        ..hello()
    };
    call(&mut client, &request).map(|response| (client, response))
}

pub(crate) fn plain(
    broker: &BrokerProcess,
    user: &str,
    password: &str,
) -> Result<RawClient, ErrorResponse> {
    Ok(greet(broker, Some("PLAIN"), plain_message(user, password))?.0)
}

fn scram(broker: &BrokerProcess, user: &str, password: &str) -> Result<RawClient, ErrorResponse> {
    let scram = ScramClient::new(SHA_512, user, b"random");
    let (mut client, hello) = greet(broker, Some(SHA_512.name()), scram.first_message())?;
    let challenge = scram.read_challenge(&hello.auth_token).unwrap();
    let salted = SHA_512.salted_password(
        password.as_bytes(),
        challenge.salt(),
        challenge.iterations(),
    );
    let (proof, signature) = challenge.respond(&salted);
    let last: AuthenticateResponse = call(&mut client, &AuthenticateRequest::new(None, proof))?;
    signature.verify(&last.auth_token).unwrap();
    Ok(client)
}

fn is_served(client: &mut RawClient) -> bool {
    client.send(&frame(2, &ApiVersionsRequest {}, &[]));
    client.receive().unwrap().header.kind == FrameKind::Response
}

fn local_password(dir: &Path) -> String {
    let path = dir.join("data/local.password");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    std::fs::read_to_string(path).unwrap().trim().to_owned()
}

/// Looks for each secret as text and as `Debug` prints bytes.
pub(crate) fn assert_no_secret(output: &str, secrets: &[&str]) {
    for secret in secrets {
        let bytes = format!("{:?}", secret.as_bytes());
        assert!(!output.contains(secret), "{secret}");
        assert!(!output.contains(bytes.trim_matches(['[', ']'])), "{secret}");
    }
}

#[test]
fn all_failures_look_alike_and_no_output_has_a_password() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path(), "SASL_PLAINTEXT", &[]);
    let mut errors = Vec::new();
    for log_in in [plain, scram] {
        assert!(is_served(&mut log_in(&broker, "alice", PASSWORD).unwrap()));
        for (user, password) in [("alice", "wrong-horse"), (PASSWORD, "alice")] {
            let began = Instant::now();
            errors.push(log_in(&broker, user, password).err().unwrap());
            assert!(began.elapsed() >= Duration::from_millis(100));
        }
    }
    errors.dedup();
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert_eq!(errors[0].code, ErrorCode::SaslAuthenticationFailed);
    assert_eq!(broker.metrics().total("corelog_logins_total"), 2.0);
    assert_eq!(broker.metrics().total("corelog_logins_failed_total"), 4.0);
    let local = local_password(dir.path());
    assert!(scram(&broker, "local", &local).is_ok());

    let mut output = errors[0].message.clone();
    let mut http = TcpStream::connect(broker.http()).unwrap();
    http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    http.read_to_string(&mut output).unwrap();
    output += &broker.stop_with_stderr().1;
    for expected in [
        "corelog_logins",
        "DEBUG",
        "\"event\":\"login\"",
        "wrong password for user",
    ] {
        assert!(output.contains(expected), "{expected}");
    }
    assert_no_secret(&output, &[PASSWORD, "wrong-horse", &local]);
}

#[test]
fn whoever_begins_a_login_gets_nothing_before_its_end() {
    let dir = TempDir::new().unwrap();
    let broker = start(
        dir.path(),
        "PLAINTEXT,SASL_PLAINTEXT",
        &["connection.hello.timeout.ms=1000"],
    );
    let challenged = || {
        let first = ScramClient::new(SHA_512, "alice", b"random").first_message();
        greet(&broker, Some(SHA_512.name()), first).unwrap().0
    };
    let mut silent = challenged();
    for api in ApiKey::ALL {
        let mut client = challenged();
        client.send(&raw_frame(FrameKind::Request, api.code(), 5, &[]));
        assert_eq!(client.error().0.code, ErrorCode::IllegalSaslState, "{api}");
        client.assert_closed();
    }
    let mut client = challenged();
    client.send(&frame(1, &AuthenticateRequest::new(None, vec![0; 64 << 10]), &[])[..100]);
    assert_eq!(client.error().0.code, ErrorCode::MessageTooLarge);
    assert_eq!(silent.error().0.code, ErrorCode::RequestTimedOut);

    let insecure = || broker.metrics().total("corelog_insecure_connections");
    let anonymous = RawClient::greeted(broker.native());
    assert_eq!(insecure(), 1.0);
    drop(anonymous);
    until(|| insecure() == 0.0);
}

#[test]
fn a_session_ends_unless_the_same_user_renews_it() {
    let dir = TempDir::new().unwrap();
    let broker = start(
        dir.path(),
        "SASL_PLAINTEXT",
        &["connections.max.reauth.ms=1000"],
    );
    let anonymous = greet(&broker, None, Vec::new()).err().unwrap();
    assert!(
        anonymous.message.contains("takes SASL_PLAINTEXT"),
        "{anonymous:?}"
    );

    let mut renewing = plain(&broker, "alice", PASSWORD).unwrap();
    let mut expiring = plain(&broker, "alice", PASSWORD).unwrap();
    until(|| !is_served(&mut expiring));
    expiring.assert_closed();
    let again =
        |user| AuthenticateRequest::new(Some("PLAIN".to_owned()), plain_message(user, PASSWORD));
    let renewed: AuthenticateResponse = call(&mut renewing, &again("alice")).unwrap();
    assert_eq!(renewed.session_lifetime_ms, 1000);
    assert!(is_served(&mut renewing));
    let changed = call::<AuthenticateResponse>(&mut renewing, &again("admin"));
    assert_eq!(
        changed.unwrap_err().code,
        ErrorCode::SaslAuthenticationFailed
    );
}

#[test]
fn only_this_runs_local_user_logs_in_on_a_port_without_sasl() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path(), "PLAINTEXT", &[]);
    let old = local_password(dir.path());
    assert!(is_served(&mut scram(&broker, "local", &old).unwrap()));
    let other = scram(&broker, "alice", PASSWORD).err().unwrap();
    assert_eq!(other.code, ErrorCode::UnsupportedSaslMechanism);
    broker.stop();

    let file = dir.path().join("data/local.password");
    std::fs::set_permissions(file, Permissions::from_mode(0o644)).unwrap();
    let broker = start(dir.path(), "PLAINTEXT", &[]);
    assert!(scram(&broker, "local", &old).is_err());
    assert!(scram(&broker, "local", &local_password(dir.path())).is_ok());
    assert!(
        broker
            .stop_with_stderr()
            .1
            .contains("users.initial.file is ignored")
    );
}
