//! Named listeners: every address in a response belongs to the listener that the client came by.

use std::net::SocketAddr;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{
    DescribeClusterRequest, DescribeClusterResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, MetadataResponse, ProduceResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};

use super::super::client::{metadata_of, produce_of};
use super::{KafkaClient, SETTINGS, code};
use crate::harness::{Cluster, Connection, batch_of, until, unused_address};

#[test]
fn clients_are_told_the_addresses_of_their_listener() {
    let mut cluster = Cluster::plan(&[1, 2], &format!("{SETTINGS}num.partitions = 2\n"));
    let [[inside, outside, native], _] = [1, 2].map(|id| {
        let addresses @ [inside, outside, native] = [(); 3].map(|()| unused_address());
        let settings = [
            format!(
                "listeners=IN://{inside},OUT://{outside},CONTROLLER://{}",
                cluster.address(id)
            ),
            format!("kafka.listen={inside}"),
            format!("advertised.listeners=IN://in.invalid:{id},OUT://out.invalid:{id}"),
            format!("native.listeners=OUT://{native}"),
            format!("native.advertised.listeners=OUT://native.invalid:{id}"),
            "controller.listener.names=CONTROLLER".to_owned(),
        ];
        let options: Vec<_> = settings.iter().flat_map(|it| ["--set", it]).collect();
        cluster.spawn(id, &options);
        addresses
    });
    cluster.wait_for(&[1, 2]);
    // Successive connections go to different shards.
    for _ in 0..2 {
        let mut connection = Connection::open(native, None);
        until(|| connection.metadata(None).brokers.len() == 2);
        let brokers = connection.metadata(None).brokers;
        let told: Vec<_> = brokers.iter().map(|it| (&*it.host, it.port)).collect();
        assert_eq!(told, [("native.invalid", 1), ("native.invalid", 2)]);
    }
    for _ in 0..2 {
        all_responses_name("in.invalid", inside);
        all_responses_name("out.invalid", outside);
    }
}

/// Asks broker 1 at `address`. Each broker advertises its id as the port.
fn all_responses_name(host: &str, address: SocketAddr) {
    let mut client = KafkaClient::connect(address);
    client.topic("orders");
    let metadata: MetadataResponse<'_> =
        client.call(KafkaApi::Metadata, 12, &metadata_of("orders"));
    let told: Vec<_> = metadata
        .brokers
        .iter()
        .map(|it| (it.host, it.port))
        .collect();
    assert_eq!(told, [(host, 1), (host, 2)]);

    let body = client.ask(
        KafkaApi::DescribeCluster,
        0,
        &DescribeClusterRequest::default(),
    );
    let brokers = DescribeClusterResponse::decode(&body, 0).unwrap().brokers;
    assert_eq!(
        brokers
            .iter()
            .map(|it| (it.host, it.port))
            .collect::<Vec<_>>(),
        told
    );

    let mut partitions = metadata.topics[0].partitions.iter();
    let elsewhere = partitions
        .find(|it| it.leader_id == 2)
        .unwrap()
        .partition_index;
    let batch = batch_of(["value"]);
    let body = client.ask(
        KafkaApi::Produce,
        10,
        &produce_of(1, "orders", elsewhere, &batch),
    );
    let leader = &ProduceResponse::decode(&body, 10).unwrap().node_endpoints[0];
    assert_eq!((leader.host, leader.port), (host, 2));

    until(|| {
        let request = FindCoordinatorRequest {
            key: "group",
            ..Default::default()
        };
        let found: FindCoordinatorResponse<'_> =
            client.call(KafkaApi::FindCoordinator, 1, &request);
        code(found.error_code) == ErrorCode::None
            && (found.host, found.port) == (host, found.node_id)
    });
}
