//! Kafka's protocol on three brokers. Starting a cluster is expensive, so each test has several
//! steps.

mod clients;
mod connection_limits;
mod listeners;
mod moves;
mod operators;
mod racks;

use std::net::SocketAddr;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic,
};
use corelog_protocol::kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, MetadataResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};

use super::KafkaClient;
use super::client::metadata_of;
use crate::harness::{Cluster, until};

/// A long session, so that a busy machine fences no broker. A broker's exit is detected without the
/// timeout.
const SETTINGS: &str = "broker.session.timeout.ms = 30000\n";

/// A Metadata response for one topic.
#[derive(Debug, PartialEq)]
struct MetadataView {
    /// Id, address and rack.
    nodes: Vec<(i32, SocketAddr, Option<String>)>,
    /// Error, leader and offline replicas.
    partitions: Vec<(ErrorCode, i32, Vec<i32>)>,
}

impl MetadataView {
    /// Makes the topic, if it is not there.
    fn at(client: &mut KafkaClient, topic: &str) -> Self {
        let reported: MetadataResponse<'_> =
            client.call(KafkaApi::Metadata, 12, &metadata_of(topic));
        let nodes = reported.brokers.iter().map(|it| {
            let address = format!("{}:{}", it.host, it.port).parse().unwrap();
            (it.node_id, address, it.rack.map(str::to_owned))
        });
        let partitions = reported.topics[0].partitions.iter();
        let partitions = partitions.map(|it| {
            (
                code(it.error_code),
                it.leader_id,
                it.offline_replicas.clone(),
            )
        });
        assert!(
            reported
                .brokers
                .iter()
                .any(|it| it.node_id == reported.controller_id)
        );
        Self {
            nodes: nodes.collect(),
            partitions: partitions.collect(),
        }
    }

    fn leaders(&self) -> Vec<i32> {
        self.partitions.iter().map(|it| it.1).collect()
    }

    fn address(&self, node: i32) -> SocketAddr {
        self.nodes.iter().find(|it| it.0 == node).unwrap().1
    }
}

fn connect(cluster: &Cluster, broker: i32) -> KafkaClient {
    KafkaClient::connect(cluster.broker(broker).kafka())
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).unwrap()
}

/// Waits until these brokers know this many nodes.
fn until_all_know(cluster: &Cluster, brokers: &[i32], nodes: usize) {
    for &broker in brokers {
        let mut client = connect(cluster, broker);
        // Internal topics are not auto-created.
        until(|| {
            MetadataView::at(&mut client, "__transaction_state")
                .nodes
                .len()
                == nodes
        });
    }
}

/// Asks until the cluster has a controller that answers.
fn with_controller(mut ask: impl FnMut() -> ErrorCode) -> ErrorCode {
    let mut error = ErrorCode::None;
    until(|| {
        error = ask();
        !matches!(error, ErrorCode::NotController | ErrorCode::RequestTimedOut)
    });
    error
}

/// A topic with one partition on each of these nodes.
fn create_on(client: &mut KafkaClient, name: &str, nodes: &[i32]) -> ErrorCode {
    let assignments = (0..)
        .zip(nodes)
        .map(|(partition_index, node)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![*node],
        });
    let topic = CreatableTopic {
        name,
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..Default::default()
    };
    create(client, topic)
}

fn create(client: &mut KafkaClient, topic: CreatableTopic<'_>) -> ErrorCode {
    let request = CreateTopicsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    with_controller(|| {
        let body = client.ask(KafkaApi::CreateTopics, 7, &request);
        code(CreateTopicsResponse::decode(&body, 7).unwrap().topics[0].error_code)
    })
}
