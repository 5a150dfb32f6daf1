//! Nodes without a secret get no more than Kafka's listeners would give them.

use corelog_config::ConfigLayers;

use super::security::tls;
use super::*;

/// Node 1 is called at its controller listener. It does not list node 2's machine.
fn node(id: i32, inter_broker: &str, more: &str) -> BrokerConfig {
    let (name, _) = inter_broker.split_once(':').unwrap();
    let settings = format!(
        "node.id={id}
         controller.quorum.voters=1@10.0.0.1:9190,2@10.0.0.99:9190
         controller.listener.names=QUORUM
         listeners={inter_broker}:9092,QUORUM://10.0.0.{id}:9190
         inter.broker.listener.name={name}
         allow.everyone.if.no.acl.found=true
         ssl.keystore.location=unread
         ssl.truststore.location=unread
         {more}"
    );
    let mut layers = ConfigLayers::new();
    layers
        .file_of_any_format("server.properties", settings.as_bytes())
        .unwrap();
    layers.build().unwrap()
}

/// Whether node 2 reaches node 1's metadata, and its records.
fn reaches(one: BrokerConfig, two: BrokerConfig) -> [bool; 2] {
    let tls = tls("10.0.0.1");
    let [theirs, own] = [&one, &two].map(|it| it.uses_tls().then(|| tls.clone()));
    World::run(1, async |world| {
        let (called, caller) = (world.add_machine(), world.add_machine());
        let (theirs, _) = start_with_tls(&called, one, theirs).await;
        // As after a registration.
        theirs.learn(TWO, address_of(2));
        let calls = async move {
            let (peers, echo) = (Peers::with_tls(&two, own), Echo::default());
            let call = async |endpoint| peers.call(ONE, endpoint, &echo, 60 * SECOND).await.is_ok();
            [
                call(Endpoint::Metadata).await,
                call(Endpoint::Shard(ShardId::new(0))).await,
            ]
        };
        caller.run(calls).await.unwrap()
    })
}

#[test]
fn records_are_served_only_at_the_addresses_of_open_listeners_or_to_listed_nodes() {
    let listed = "controller.quorum.voters=1@10.0.0.1:9190,2@10.0.0.2:9190";
    for (host, more, expected) in [
        ("0.0.0.0", "", true),
        ("10.0.0.1", "", true),
        ("10.1.0.1", "", false),
        ("10.1.0.1", listed, true),
    ] {
        let one = node(1, &format!("PLAINTEXT://{host}"), more);
        assert_eq!(reaches(one, config(2)), [true, expected], "{host} {more}");
    }
}

#[test]
fn a_registration_gives_no_records_at_a_native_listener_that_needs_a_login() {
    let more = "controller.quorum.voters=1@10.0.0.1:9093,2@10.0.0.99:9093
                listeners=PLAINTEXT://10.1.0.1:9092,QUORUM://10.0.0.1:9093
                native.listeners=SASL_PLAINTEXT://10.0.0.1:9190";
    let one = node(1, "PLAINTEXT://10.1.0.1", more);
    assert_eq!(reaches(one, config(2)), [true, false]);
}

#[test]
fn records_need_the_certificate_of_the_inter_broker_listener() {
    let with = |id, auth| node(id, "SSL://0.0.0.0", &format!("ssl.client.auth={auth}"));
    assert_eq!(
        reaches(with(1, "required"), with(2, "required")),
        [true, true]
    );
    assert_eq!(reaches(with(1, "required"), with(2, "none")), [true, false]);
    assert_eq!(reaches(with(1, "none"), with(2, "none")), [true, true]);
    assert_eq!(reaches(with(1, "none"), config(2)), [true, false]);
    assert_eq!(
        reaches(config(1), with(2, "required")),
        [true, false],
        "no cleartext"
    );
}

#[test]
fn records_need_the_password_of_the_inter_broker_listener_until_a_secret_replaces_it() {
    let with = |id, password, more| {
        let jaas = format!(
            "sasl.enabled.mechanisms=PLAIN
             listener.name.sasl_plaintext.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"n\" password=\"{password}\" user_n=\"{password}\";
             {more}"
        );
        node(id, "SASL_PLAINTEXT://0.0.0.0", &jaas)
    };
    let (both, secret) = (
        "cluster.secret=s\ncluster.secret.previous=none",
        "cluster.secret=s",
    );
    let need_secret = ["", both, secret].map(|it| with(1, "a", it).acls_need_cluster_secret());
    assert_eq!(need_secret, [true, true, false]);
    assert_eq!(reaches(with(1, "a", ""), config(2)), [true, false]);
    assert_eq!(reaches(with(1, "a", ""), with(2, "b", "")), [true, false]);
    for (one, two) in [("", ""), ("", both), (both, ""), (secret, both)] {
        assert_eq!(reaches(with(1, "a", one), with(2, "a", two)), [true, true]);
    }
    assert_eq!(
        reaches(with(1, "a", secret), with(2, "a", "")),
        [false, false]
    );
}
