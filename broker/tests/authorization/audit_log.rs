//! What the audit log says, in each ACL mode.

use corelog_protocol::ErrorCode;
use corelog_protocol::security::{Acl, AclMode, Operation, ResourceType};
use serde_json::{Value, json};

use super::fixture::{ANONYMOUS, Enforcing};
use crate::harness::{BrokerProcess, Connect, Health, NewTopicBuilder, batch_of, until};

#[test]
fn logins_changes_and_missing_rights_are_audited() {
    let fixture = Enforcing::start("");
    let mut client = fixture.broker.connect();
    let topic = client.create_topic(NewTopicBuilder::new("orders", 1));
    let deny = Acl::deny(ANONYMOUS, Operation::Write, ResourceType::Topic, "ord").prefixed();
    let acl = deny.to_string();
    fixture.set_acls(&[deny]);
    // Large enough to be received directly into the log.
    let batch = batch_of(["x".repeat(512 << 10).as_str()]);
    for (mode, error) in [
        (AclMode::Enforce, ErrorCode::TopicAuthorizationFailed),
        (AclMode::Report, ErrorCode::None),
        (AclMode::Off, ErrorCode::None),
    ] {
        fixture.set_mode(mode);
        for _ in 0..3 {
            assert_eq!(client.produce(topic, 0, &batch).error, error, "{mode}");
        }
    }
    assert_eq!(client.read_all(topic, 0).len(), 6);
    assert_eq!(
        fixture
            .broker
            .metrics()
            .sum("corelog_denied_total", "write"),
        6.0
    );
    drop(client);

    let lines = fixture.stop();
    let counts = |fields: Value| {
        let fields = fields.as_object().unwrap();
        let matching = lines
            .iter()
            .filter(|line| fields.iter().all(|(name, value)| line[name] == *value));
        Vec::from_iter(matching.map(|line| line["count"].as_u64().unwrap()))
    };
    for outcome in ["denied", "reported"] {
        let fields = json!({"outcome": outcome, "resource_name": "orders", "acl": acl});
        assert_eq!(counts(fields), [1, 2], "{lines:#?}");
    }
    for fields in [
        json!({"event": "login", "outcome": "anonymous", "client_id": "behaviour-tests"}),
        json!({"event": "login", "outcome": "succeeded", "principal": "User:local"}),
        json!({"what": "create topic `orders`", "outcome": "succeeded", "principal": ANONYMOUS}),
        json!({"event": "change", "principal": "User:local", "address": "127.0.0.1"}),
    ] {
        assert!(!counts(fields.clone()).is_empty(), "{fields} in {lines:#?}");
    }
}

#[test]
fn health_tells_of_an_audit_file_that_takes_no_more() {
    let directory = tempfile::tempdir().unwrap();
    let broker = BrokerProcess::start_with(directory.path(), 1, "audit.file = '/dev/full'");
    broker
        .connect()
        .create_topic(NewTopicBuilder::new("orders", 1));
    until(|| {
        Health::read(broker.http())
            .body
            .contains("audit events are lost")
    });
}

#[test]
fn a_broker_that_cannot_write_its_audit_file_does_not_start() {
    let directory = tempfile::tempdir().unwrap();
    let setting = format!("audit.file={}/absent/audit.log", directory.path().display());
    let started = BrokerProcess::try_start(directory.path(), 1, &["--set", &setting]);
    let errors = started.err().expect("the broker must not start").errors;
    assert!(errors.contains("cannot append to audit.file"), "{errors}");
}

#[test]
fn enforcing_acls_without_a_cluster_secret_is_warned_of() {
    let fixture = Enforcing::start("");
    until(|| {
        fixture
            .broker
            .stderr_text()
            .contains("can bypass them by acting as a node")
    });
}
