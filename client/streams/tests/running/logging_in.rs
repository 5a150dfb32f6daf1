//! An application on a broker that requires a log-in and enforces ACLs.

use corelog_client::ClientConfig;
use corelog_client::security::{Acl, Operation, ResourceType};

use super::harness::{Cluster, assert_mentions, counting, failure, start};

#[tokio::test]
async fn an_application_needs_rights_only_to_its_topics_and_to_names_under_its_id() {
    let users = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &users,
        "[admin]\npassword = 'a'\nadministrator = true\n[app]\npassword = 'b'",
    )
    .unwrap();
    let users = format!("--set=users.initial.file={}", users.path().display());
    let login = ClientConfig::new()
        .set("security.protocol", "SASL_PLAINTEXT")
        .set("sasl.username", "admin")
        .set("sasl.password", "a");
    let options = ["--set=security.protocols=SASL_PLAINTEXT", &users];
    let cluster = Cluster::with_options(&[("in", 1), ("out", 1)], &options, login).await;

    let topology = counting("counts");
    let config = cluster.config("a").set("sasl.username", "app");
    assert_mentions(
        &failure(&topology, &config).await,
        &["SASL_AUTHENTICATION_FAILED"],
    );
    let config = config.set("sasl.password", "b");
    assert_mentions(
        &failure(&topology, &config).await,
        &["AUTHORIZATION_FAILED"],
    );

    let allow = |operation, kind, name| Acl::allow("User:app", operation, kind, name);
    let acls = [
        allow(Operation::Read, ResourceType::Topic, "in"),
        allow(Operation::Describe, ResourceType::Topic, "out"),
        allow(Operation::All, ResourceType::Topic, "app-").prefixed(),
        allow(Operation::Read, ResourceType::Group, "app"),
        allow(Operation::Write, ResourceType::TransactionalId, "app-").prefixed(),
    ];
    cluster.admin.create_acls(&acls).await.unwrap();
    cluster.write("in", ["a=x", "a=y"]).await;
    let denied = failure(&topology, &config).await;
    assert_mentions(&denied, &["lacks `write` on topic `out`"]);
    assert!(!denied.contains("in a row"), "{denied}");

    let write = allow(Operation::Write, ResourceType::Topic, "out");
    cluster.admin.create_acls(&[write]).await.unwrap();
    let _streams = start(&topology, &config).await;
    assert_eq!(cluster.read("out", 2).await, ["a=1", "a=2"]);
}
