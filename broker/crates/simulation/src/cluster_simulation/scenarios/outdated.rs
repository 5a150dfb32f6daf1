//! Scenarios in which a broker cannot confirm its metadata with any quorum voter, and only its
//! followers can prove that it leads.

use std::rc::Rc;

use corelog_protocol::native::{Message, MetadataRequest, MetadataResponse};
use corelog_protocol::{Acks, BrokerId};

use super::super::clients::connection::ClientConnection;
use super::super::cluster::Cluster;
use super::super::plan::{Node, id_of};
use super::super::random::pause;
use super::fixture::{Fixture, within};

/// The controllers fall silent for all brokers. Then the leader loses one follower, which may have
/// replaced it, while the other still responds.
pub(super) async fn the_voters_and_then_a_follower_fall_silent(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, _, lost] = fixture.replicas_leader_first();
    cluster
        .plan
        .dedicated
        .clone()
        .for_each(|it| cluster.isolate(it));
    within(cluster, "an outdated leader", async {
        while metadata(cluster, leader).await.controller.is_some() {
            pause(50..100).await;
        }
    })
    .await;
    assert_eq!(leader_named_by(&fixture, leader).await, Some(id_of(leader)));
    assert!(fixture.try_write(leader, Acks::All).await);

    cluster.isolate(lost);
    pause(1_200..1_300).await;
    assert_eq!(leader_named_by(&fixture, leader).await, None);
}

async fn leader_named_by(fixture: &Fixture, node: Node) -> Option<BrokerId> {
    let topics = metadata(&fixture.cluster, node).await.topics;
    let topic = topics.iter().find(|it| it.id == fixture.partition_id.0);
    topic.unwrap().partitions[0].leader
}

async fn metadata(cluster: &Cluster, node: Node) -> MetadataResponse {
    let mut connection = ClientConnection::dial(cluster.address(node)).await.unwrap();
    connection.handshake(None).await.unwrap();
    let request = MetadataRequest { topics: None };
    connection.send(&request, &[]).await.unwrap();
    MetadataResponse::decode(&connection.receive_frame().await.unwrap().metadata).unwrap()
}
