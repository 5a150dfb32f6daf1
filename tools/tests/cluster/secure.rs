//! `corelog cluster start --secure`, and the Rust client against it.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use corelog_client::security::{Acl, Operation, ResourceType};
use corelog_client::{
    Admin, ClientConfig, Consumer, GroupConsumer, PartitionIndex, ProduceError, Producer,
    ProducerRecord, TopicPartition,
};

use super::Cluster;
use crate::harness::{assert_rejected, corelog};

const TIMEOUT: Duration = Duration::from_secs(30);

impl Cluster {
    pub(super) fn admin_file(&self) -> &str {
        self.told["client_config"].as_str().unwrap()
    }

    pub(super) fn config(&self, file: impl AsRef<Path>) -> ClientConfig {
        let servers = self.told["native"].as_str().unwrap();
        ClientConfig::from_file(file)
            .unwrap()
            .set("bootstrap.servers", servers)
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl Display>, words: &str) {
    let error = result.err().expect("it fails").to_string();
    assert!(error.contains(words), "{error}");
}

async fn send(producer: &Producer, topic: &str) -> Result<(), ProduceError> {
    producer
        .send(ProducerRecord::to(topic))
        .await?
        .await
        .map(drop)
}

async fn assert_denied(producer: &Producer, topic: &str, code: &str) {
    let error = send(producer, topic).await.unwrap_err();
    assert!(
        !error.is_retriable() && error.to_string().contains(code),
        "{error}"
    );
}

#[test]
fn a_secure_cluster_serves_only_its_users_and_stays_secure() {
    let dir = tempfile::tempdir().unwrap();
    for (options, topic) in [(&["--secure"][..], "first"), (&[], "second")] {
        let cluster = Cluster::start(dir.path(), 101, options);
        cluster.rejects(&["topic", "list"], "--client-config");
        cluster.run(&[
            "topic",
            "create",
            topic,
            "--client-config",
            cluster.admin_file(),
        ]);
        let data_dir = dir.path().join("broker-2");
        let users = cluster.run(&["user", "list", "--local", data_dir.to_str().unwrap()]);
        assert!(users.contains("admin"), "{users}");
        cluster.command.interrupt();
        cluster.command.wait();
    }
}

#[tokio::test]
async fn wrong_credentials_and_certificates_are_named_and_not_retried() {
    let dir = tempfile::tempdir().unwrap();
    let options = [
        "--secure",
        "--brokers=1",
        "--set=security.protocols=SSL,SASL_SSL",
        "--set=sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
    ];
    let cluster = Cluster::start(dir.path(), 102, &options);
    let path = |name| dir.path().join(name).display().to_string();
    for name in ["security", "other"] {
        cluster.run(&["cert", "create", &path(name), "--client", "ann"]);
    }
    let admin = || cluster.config(cluster.admin_file());
    let ann = || cluster.config(path("security/client-ann.properties"));
    for config in [admin(), admin().set("sasl.mechanism", "PLAIN"), ann()] {
        Admin::new(&config).await.unwrap();
    }
    let stranger = cluster.config(path("other/client-ann.properties"));
    for (config, words) in [
        (
            admin().set("sasl.password", "wrong"),
            "SASL_AUTHENTICATION_FAILED",
        ),
        (
            admin().set("sasl.mechanism", "SCRAM-SHA-256"),
            "UNSUPPORTED_SASL_MECHANISM",
        ),
        (
            admin().set("security.protocol", "SASL_PLAINTEXT"),
            "SASL_SSL",
        ),
        (admin().set("security.protocol", "SSL"), "certificate"),
        (
            admin().set("ssl.ca.location", path("missing")),
            "ssl.ca.location",
        ),
        (
            ann().set("ssl.key.location", path("other/ca.key")),
            "client-ann.pem",
        ),
        (stranger.clone(), "set ssl.ca.location"),
        (
            stranger.set("ssl.ca.location", path("security/ca.pem")),
            "set ssl.certificate.location",
        ),
    ] {
        let error = Admin::new(&config).await.err().unwrap();
        assert!(
            !error.is_retriable() && error.to_string().contains(words),
            "{words}: {error}"
        );
    }
}

#[test]
fn kafkas_client_properties_log_in() {
    let dir = tempfile::tempdir().unwrap();
    let options = [
        "--secure",
        "--brokers=1",
        "--set=security.protocols=SSL,SASL_SSL",
    ];
    let cluster = Cluster::start(dir.path(), 104, &options);
    let path = |name: &str| dir.path().join("security").join(name).display().to_string();
    cluster.run(&["cert", "create", &path(""), "--client", "ann"]);
    let read = |name| std::fs::read_to_string(path(name)).unwrap();
    let inline = |name| read(name).trim().replace('\n', " \\\n  ");
    let (java, ann) = (read("java.properties"), inline("client-ann.pem"));
    let file = path("application.properties");
    let list = ["topic", "list", "--command-config", &file];
    for text in [
        java.clone(),
        java.replace(" password=", " \\\n  password=")
            .replace('\n', "\r\n"),
        read("client.properties") + "group.id=billing\nssl.enabled.protocols=TLSv1.2\n",
        format!(
            "security.protocol: SSL\nssl.truststore.certificates={}\n\
             ssl.keystore.certificate.chain={ann}\nssl.keystore.key={ann}\n",
            inline("ca.pem")
        ),
    ] {
        std::fs::write(&file, text).unwrap();
        cluster.run(&list);
    }
    let kafka = cluster.told["kafka"].as_str().unwrap();
    std::fs::write(&file, format!("{java}bootstrap.servers={kafka}")).unwrap();
    let output = corelog(&list)
        .env_remove("CORELOG_BROKERS")
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("is for Kafka's clients"), "{error}");
    std::fs::write(
        &file,
        java.replace("truststore.location", "trustore.location"),
    )
    .unwrap();
    let output = cluster.output(&list);
    assert_rejected(&output, 2, "mean `ssl.truststore.location`");
}

#[tokio::test]
async fn running_clients_report_a_missing_acl_and_a_deleted_user() {
    let dir = tempfile::tempdir().unwrap();
    let options = [
        "--secure",
        "--brokers=1",
        "--set=offsets.topic.num.partitions=1",
    ];
    let cluster = Cluster::start(dir.path(), 103, &options);
    let file = cluster.admin_file();
    cluster.run(&["topic", "create", "t", "--client-config", file]);
    let admin = Admin::new(&cluster.config(file)).await.unwrap();
    admin.create_user("ann", "secret").await.unwrap();
    let ann = cluster
        .config(file)
        .set("sasl.username", "ann")
        .set("sasl.password", "secret");
    let partitions = [TopicPartition::new("t", PartitionIndex::ZERO)];

    let denied = Admin::new(&ann).await.unwrap();
    let mut topics = denied.list_partitions(&["t"]).await.unwrap();
    assert_fails(topics.remove(0), "corelog acl add");
    let producer = Producer::new(&ann).await.unwrap();
    assert_denied(&producer, "t", "AUTHORIZATION_FAILED").await;
    let earliest = ann.clone().set("auto.offset.reset", "earliest");
    let mut consumer = Consumer::new(&earliest).await.unwrap();
    assert_fails(
        consumer.assign(&partitions).await,
        "TOPIC_AUTHORIZATION_FAILED",
    );

    let acl = Acl::allow("User:ann", Operation::All, ResourceType::Topic, "t");
    admin.create_acls(&[acl]).await.unwrap();
    send(&producer, "t").await.unwrap();
    consumer.assign(&partitions).await.unwrap();
    assert!(!consumer.poll(TIMEOUT).await.unwrap().is_empty());
    assert_denied(&producer, "other", "TOPIC_AUTHORIZATION_FAILED").await;
    let mut member = GroupConsumer::new(&ann.clone().set("group.id", "g"))
        .await
        .unwrap();
    member.subscribe(["t"]).unwrap();
    assert_fails(member.poll(TIMEOUT).await, "GROUP_AUTHORIZATION_FAILED");
    let transactional = Producer::new(&ann.set("transactional.id", "x")).await;
    assert_fails(transactional, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED");

    admin.delete_user("ann").await.unwrap();
    assert_denied(&producer, "t", "SASL_AUTHENTICATION_FAILED").await;
    assert_fails(consumer.poll(TIMEOUT).await, "SASL_AUTHENTICATION_FAILED");
}

#[test]
fn a_password_on_the_command_line_is_refused_and_not_repeated() {
    let output = corelog(&["topic", "list", "-b", "", "-X", "sasl.password=hunter2"])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2));
    assert!(
        error.contains("--client-config") && !error.contains("hunter2"),
        "{error}"
    );
}
