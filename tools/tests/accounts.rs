//! `corelog user`, `corelog acl` and `corelog quota`.

use std::os::unix::fs::PermissionsExt;

use corelog_harness::BrokerProcess;

use crate::harness::{Running, TestBroker, assert_rejected, corelog};

fn words(arguments: &str) -> Vec<&str> {
    arguments.split(' ').collect()
}

/// The output, with single spaces between words.
fn run(broker: &TestBroker, arguments: &str) -> String {
    let text = String::from_utf8(broker.run(&words(arguments))).unwrap();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn run_with_password(broker: &TestBroker, arguments: &str) {
    let mut command = Running::start(broker.corelog(&words(arguments)));
    command.feed(b"correct horse\n");
    command.finish();
}

#[test]
fn users_acls_and_quotas_survive_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    run_with_password(&broker, "user create admin --administrator");
    run_with_password(&broker, "user create bob");
    run_with_password(&broker, "user password bob");
    for command in [
        "user delete bob",
        "acl add User:eve read,write topic web- --prefix",
        "acl remove User:eve write topic web- --prefix",
        "acl add User:* all topic web-1 --deny --host ::1",
        "acl mode report",
        "quota set --user eve --default-client-id producer_byte_rate=1MiB request_percentage=2.5",
        "quota set --default-user consumer_byte_rate=5",
        "quota remove --default-user",
    ] {
        run(&broker, command);
    }
    broker.kill();
    broker.start_again();
    for (command, end) in [
        ("user list", "MECHANISMS admin SCRAM-SHA-256,SCRAM-SHA-512"),
        ("acl mode", "report"),
        (
            "acl list User:eve",
            "HOST User:eve allow read topic web- prefixed *",
        ),
        (
            "acl explain User:admin alter cluster",
            "allowed: by the ACL `allow User:admin all cluster`",
        ),
        (
            "acl explain User:eve write topic web-2",
            "denied: no ACL of this topic allows it",
        ),
        (
            "acl explain User:eve read topic web-1 --host ::1",
            "denied: by the ACL `deny User:* all topic web-1 from ::1`",
        ),
        (
            "quota list",
            "VALUE user eve, default client-id producer_byte_rate 1048576 \
             user eve, default client-id request_percentage 2.5 (not enforced)",
        ),
    ] {
        let text = run(&broker, command);
        assert!(text.ends_with(end), "{command}: {text}");
    }
    let metadata = dir.path().join("metadata").metadata().unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o700);
}

#[test]
fn mistakes_are_explained_and_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    for (arguments, code, expected) in [
        ("user create alice", 1, "the password is empty"),
        ("user create User:alice", 2, "without `User:`"),
        ("user delete alice", 1, "there is no user `alice`"),
        ("acl add alice read topic t", 2, "as in `User:alice`"),
        ("acl add user:a read topic t", 2, "starts with `User:`"),
        (
            "acl add User:a read,write group g",
            2,
            "no operation `write`",
        ),
        ("acl add User:a read topic", 2, "name the topic"),
        ("acl add User:a read topic web-*", 2, "--prefix"),
        ("acl add User:a read topic t --host app", 1, "IP address"),
        ("acl remove User:a read topic t", 1, "there is no ACL"),
        ("quota set producer_byte_rate=1", 2, "--user"),
        ("quota set --user= producer_byte_rate=1", 1, "not 0"),
        (
            "quota set --user a producer_byte_rate=1 consumer_byte_rate=0",
            1,
            "above 0",
        ),
        ("quota remove --user a", 1, "has no such quota"),
    ] {
        let output = broker.output(&words(arguments));
        assert_rejected(&output, code, expected);
    }
    for kind in ["user", "acl", "quota"] {
        assert_eq!(run(&broker, &format!("{kind} list --format json")), "[]");
    }
}

#[test]
fn an_administrator_closes_no_topic_that_is_open_to_everyone() {
    let dir = tempfile::tempdir().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, "allow.everyone.if.no.acl.found = true");
    let command = |arguments: &str| corelog(&words(&format!("{arguments} -b {}", broker.native())));
    let succeeds = |arguments: &str| command(arguments).output().unwrap().status.success();
    assert!(succeeds("acl mode enforce"));
    let mut creation = Running::start(command("user create admin --administrator"));
    creation.feed(b"correct horse\n");
    creation.finish();
    assert!(succeeds("topic create orders"));
    assert!(!succeeds("acl mode off"));
}
