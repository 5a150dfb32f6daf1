//! Without a majority of voters, partitions stay available but metadata cannot change, until the
//! voters return or the cluster is recovered.

use corelog_broker::metadata_copy::MetadataCopy;
use corelog_client::{BrokerId, ErrorCode};
use corelog_protocol::native::{
    CreateTopicsRequest, ErrorResponse, FrameKind, InitProducerIdRequest, InitProducerIdResponse,
};

use super::users::{ALL, Operator, Traffic, all_but, says};
use crate::harness::{Cluster, Connect, NewTopicBuilder, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_broker_serves_on_and_changes_nothing_until_a_voter_is_back() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    let left = operator.controller().await;
    let away = all_but(left);
    away.iter().for_each(|&id| cluster.kill(id));

    let no_controller = async || operator.status().await.controller.is_none();
    eventually("the controller gives its role up", no_controller).await;
    traffic.flows_without(&away).await;
    traffic.is_whole_without(&cluster, &away).await;
    let answering = operator.0.answering_brokers().await.unwrap();
    assert_eq!(answering, [BrokerId::new(left)]);
    let rejection = create_is_rejected(&cluster, left);
    assert_eq!(rejection.code, ErrorCode::NotController);
    assert!(
        rejection.message.contains("corelog cluster describe"),
        "{rejection:?}"
    );

    cluster.run(&away[..1]);
    traffic.flows_without(&away[1..]).await;
    operator.create("refused", 2).await;
    cluster.run(&away[1..]);
    operator.sees(&ALL, &ALL).await;
    traffic.flows_without(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_the_first_producer_of_a_broker_gets_an_id() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    operator.sees(&ALL, &ALL).await;
    let left = operator.controller().await;
    // With the first the shards have asked for their blocks, and the second is decided behind
    // those.
    operator.create("first", 3).await;
    operator.create("second", 3).await;
    all_but(left).into_iter().for_each(|id| cluster.kill(id));

    let request = InitProducerIdRequest { current: None };
    let given: InitProducerIdResponse = cluster.broker(left).connect().ask(&request);
    assert_eq!(given.error, ErrorCode::None, "{:?}", given.error_message);
}

fn create_is_rejected(cluster: &Cluster, id: i32) -> ErrorResponse {
    let request = CreateTopicsRequest {
        timeout_ms: 1000,
        validate_only: false,
        topics: vec![NewTopicBuilder::new("refused", 1).build()],
    };
    let mut connection = cluster.broker(id).connect();
    connection.send(&request, &[]);
    let frame = connection.receive().unwrap();
    assert_eq!(frame.header.kind, FrameKind::Error);
    ErrorResponse::decode(&frame.metadata).unwrap()
}

/// Scenario: two of three voters lose their disks. Restarted empty, they are a majority, but must
/// not bootstrap a second cluster while the third still holds the first.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_other_voters_are_gone_for_good_is_recovered_from_the_last() {
    let mut cluster = Cluster::start(3, "");
    let operator = Operator::of(&cluster).await;
    let before = operator.sees(&ALL, &ALL).await;
    let mut traffic = Traffic::begin(&cluster, "orders", 6).await;
    let lost = [1, 2];
    for id in lost {
        cluster.kill(id);
        cluster.wipe(id);
    }
    // Broker 3 may have taken over between the kills. While its lease lasts, it refuses an empty
    // disk permanently.
    eventually("no controller", async || {
        operator.status().await.controller.is_none()
    })
    .await;
    lost.into_iter().for_each(|id| cluster.spawn(id, &[]));
    for id in lost {
        says(&cluster, id, "see `corelog cluster recover --help`").await;
    }
    lost.into_iter().for_each(|id| cluster.stop(id));

    cluster.stop(3);
    let copy = MetadataCopy::open(&cluster.data_dir(3)).unwrap();
    copy.make_cluster_of_one().unwrap();
    cluster.run(&[3]);
    assert_eq!(
        operator.sees(&[3], &[3]).await.cluster_id,
        before.cluster_id
    );
    traffic.is_whole_without(&cluster, &lost).await;
    traffic.flows_without(&lost).await;

    for id in lost {
        assert_eq!(
            operator.0.abandon_broker(BrokerId::new(id)).await.unwrap(),
            2
        );
    }
    cluster.run(&lost);
    operator.sees(&ALL, &ALL).await;
    let later = Traffic::begin(&cluster, "later", 6).await;
    assert!(later.homes.contains(&1), "{:?}", later.homes);
}
