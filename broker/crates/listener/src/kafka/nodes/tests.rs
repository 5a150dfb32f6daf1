#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_metadata::{BrokerDefaults, BrokerRegistration, MetadataRecord, shard_of};

use super::*;

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

/// Broker 3, the local broker.
fn own(config: BrokerConfig, listening: &[u16]) -> Nodes {
    let ports = KafkaPorts::advertised(&config, &config.listeners_for_kafka()[0], listening);
    Nodes::new(BrokerId::new(3), Some(ports))
}

fn broker(id: i32, shards: u16, host: &str, ports: &[u16]) -> BrokerRegistration {
    BrokerRegistration {
        kafka: (!ports.is_empty()).then(|| KafkaPorts {
            host: host.to_owned(),
            ports: ports.to_vec(),
            per_shard: ports.len() > 1,
        }),
        ..BrokerRegistration::new(BrokerId::new(id), host, 9190, shards)
    }
}

fn image(brokers: impl IntoIterator<Item = BrokerRegistration>) -> MetadataImage {
    let records: Vec<_> = brokers
        .into_iter()
        .map(MetadataRecord::BrokerRegistered)
        .collect();
    MetadataImage::empty(BrokerDefaults::default())
        .apply(&records)
        .unwrap()
}

#[test]
fn a_broker_is_one_node_under_its_own_id() {
    let (own, reached) = (
        own(BrokerConfig::default(), &[9092]),
        LocalAddress::default(),
    );
    assert_eq!(own.of(ShardId::new(7)), 3);
    let image = image([broker(3, 8, "127.0.0.1", &[9092])]);
    let all = own.among(&image, &reached).all();
    let all: Vec<_> = all.map(|it| (it.id, it.host, it.port)).collect();
    assert_eq!(all, [(3, "127.0.0.1", 9092)]);
}

#[test]
fn with_shard_listeners_each_shard_is_a_node() {
    let config = BrokerConfig {
        kafka_shard_listeners: true,
        kafka_shard_nodes_max: 2,
        kafka_advertised_port: 7000,
        ..BrokerConfig::default()
    };
    assert_eq!(Nodes::count(&config, 1), 1);
    assert_eq!(Nodes::count(&config, 5), 2);
    let (own, reached) = (own(config, &[9092, 9093]), LocalAddress::default());
    let ids = [0, 1, 2, 4].map(|shard| own.of(ShardId::new(shard)));
    assert_eq!(ids, [3072, 3073, 3072, 3072]);
    let behind: Vec<_> = own.shards_of(1, 5).map(ShardId::get).collect();
    assert_eq!(behind, [1, 3]);
    let image = image([broker(3, 5, "127.0.0.1", &[7000, 7001])]);
    let nodes = own.among(&image, &reached);
    assert_eq!(nodes.broker(3073), Some(BrokerId::new(3)));
    assert_eq!([nodes.broker(3), nodes.broker(3074)], [None, None]);
    let all: Vec<_> = nodes.all().map(|it| (it.id, it.port)).collect();
    assert_eq!(all, [(3072, 7000), (3073, 7001)]);
}

#[test]
fn other_brokers_are_shown_as_they_registered() {
    let (own, reached) = (
        own(BrokerConfig::default(), &[9092]),
        LocalAddress::default(),
    );
    let image = image([
        broker(1, 5, "a", &[7000, 7001, 7002]),
        broker(3, 2, "c", &[9092]),
    ]);
    let nodes = own.among(&image, &reached);
    let live: Vec<_> = nodes.live().map(|it| it.id).collect();
    assert_eq!(live, [1024, 1025, 1026, 3]);
    assert_eq!(nodes.controller(false), 3);
    for partition in (0..10).map(PartitionIndex::new) {
        let number = shard_of(TOPIC, partition, None, 5).get() % 3;
        let node = nodes.serving(TOPIC, partition, BrokerId::new(1)).unwrap();
        assert_eq!(
            (node.id, node.port),
            (1024 + i32::from(number), 7000 + number)
        );
        assert_eq!(nodes.broker(node.id), Some(BrokerId::new(1)));
    }
}

#[test]
fn a_replica_is_offline_if_its_broker_is_fenced_or_does_not_speak_kafkas_protocol() {
    let (own, reached) = (
        own(BrokerConfig::default(), &[9092]),
        LocalAddress::default(),
    );
    let fenced = BrokerRegistration {
        fenced: true,
        ..broker(3, 1, "c", &[9092])
    };
    let image = image([broker(1, 1, "a", &[]), broker(2, 1, "b", &[9092]), fenced]);
    let nodes = own.among(&image, &reached);
    assert_eq!(nodes.live().map(|it| it.id).collect::<Vec<_>>(), [2]);
    assert_eq!(nodes.controller(false), 2);
    for (id, leader, offline, error) in [
        (1, None, vec![1], ErrorCode::ListenerNotFound),
        (2, Some(2), vec![], ErrorCode::None),
        (3, None, vec![3], ErrorCode::LeaderNotAvailable),
    ] {
        let partition = PartitionImage::with_replicas(&[BrokerId::new(id)]);
        let advertised = nodes.of_partition(TOPIC, PartitionIndex::ZERO, &partition);
        assert_eq!(advertised.metadata_error(12), error);
        assert_eq!(
            (advertised.leader, advertised.replicas, advertised.offline),
            (leader, vec![id], offline)
        );
    }
}

#[test]
fn the_address_that_the_client_reached_stands_only_for_brokers_of_this_machine() {
    let config = BrokerConfig {
        broker_id: BrokerId::new(3),
        kafka_advertised_host: Some("0.0.0.0".to_owned()),
        ..BrokerConfig::default()
    };
    let own = own(config.clone(), &[9092]);
    let reached = LocalAddress::at("192.0.2.3", None, config);
    let everywhere = |id, host: &str, peer_host: &str| BrokerRegistration {
        host: host.to_owned(),
        peer_host: peer_host.to_owned(),
        ..broker(id, 1, "0.0.0.0", &[9092])
    };
    let image = image([
        everywhere(1, "a.example", "a.inside"),
        everywhere(2, "0.0.0.0", "b.inside"),
        everywhere(3, "c.example", "c.inside"),
        everywhere(4, "127.0.0.1", "127.0.0.1"),
    ]);
    let hosts: Vec<_> = own
        .among(&image, &reached)
        .all()
        .map(|it| it.host)
        .collect();
    assert_eq!(hosts, ["a.example", "b.inside", "192.0.2.3", "192.0.2.3"]);
}

#[test]
fn a_broker_without_the_clients_listener_is_offline_under_its_usual_node_id() {
    let own = own(BrokerConfig::default(), &[9092]);
    let with = |id, name: &str| BrokerRegistration {
        kafka_listeners: [(name.to_owned(), broker(id, 2, name, &[7, 8]).kafka.unwrap())].into(),
        ..broker(id, 2, "first", &[9092, 9093])
    };
    let image = image([with(1, "IN"), with(2, "OUT")]);
    let reached = LocalAddress::at("192.0.2.3", Some("OUT"), BrokerConfig::default());
    let nodes = own.among(&image, &reached);
    let live: Vec<_> = nodes.live().map(|it| (it.id, it.host, it.port)).collect();
    assert_eq!(live, [(2048, "OUT", 7), (2049, "OUT", 8)]);
    let partition = PartitionImage::with_replicas(&[BrokerId::new(1)]);
    let told = nodes.of_partition(TOPIC, PartitionIndex::ZERO, &partition);
    let node = 1024 + i32::from(shard_of(TOPIC, PartitionIndex::ZERO, None, 2).get());
    assert_eq!(told.metadata_error(5), ErrorCode::LeaderNotAvailable);
    assert_eq!(told.metadata_error(6), ErrorCode::ListenerNotFound);
    assert_eq!((told.leader, told.offline), (None, vec![node]));
}
