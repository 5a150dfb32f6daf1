//! The metadata and errors that clients see as brokers fail and return.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_topics::CreatableTopic;
use corelog_protocol::kafka::messages::{
    ApiVersionsRequest, ApiVersionsResponse, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, InitProducerIdRequest,
    InitProducerIdResponse, ProduceResponse, ShareFetchResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};

use super::{MetadataView, SETTINGS, code, connect, create, until_all_know};
use crate::harness::{Cluster, batch_of, until, values_in};
use crate::kafka::KafkaClient;
use crate::kafka::client::{fetch_of, produce_of};
use crate::kafka::share_member::ShareMember;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// These keys cover all six partitions of an internal topic.
const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[test]
fn clients_find_their_way_among_brokers_that_differ_die_and_come_back() {
    let settings = format!("{SETTINGS}num.partitions = 6\n");
    let mut cluster = Cluster::plan(&[1, 2, 3], &settings);
    cluster.spawn(1, &["--set", "broker.rack=east"]);
    cluster.spawn(2, &["--set", "kafka.shard.listeners=true"]);
    cluster.spawn(3, &[]);
    cluster.wait_for(&[1, 2, 3]);
    until_all_know(&cluster, &[1, 2, 3], 4);

    let seen = all_brokers_agree(&cluster);
    each_leader_serves_and_the_others_name_it(&cluster, &seen);
    coordinators_are_on_all_brokers(&cluster, &seen);
    a_client_that_expects_another_broker_gets_an_error(&cluster);
    a_dead_broker_takes_only_its_own_away(&mut cluster, &seen);
}

fn all_brokers_agree(cluster: &Cluster) -> MetadataView {
    // Auto-creation works whichever broker is the controller.
    let (mut client, mut seen) = (connect(cluster, 3), None);
    until(|| {
        seen.insert(MetadataView::at(&mut client, "orders"))
            .partitions
            .len()
            == 6
    });
    let seen = seen.unwrap();
    for broker in [1, 2] {
        let mut client = connect(cluster, broker);
        until(|| MetadataView::at(&mut client, "orders") == seen);
    }
    let nodes: Vec<_> = seen
        .nodes
        .iter()
        .map(|it| (it.0, it.2.as_deref()))
        .collect();
    assert_eq!(
        nodes,
        [(1, Some("east")), (2048, None), (2049, None), (3, None)]
    );
    assert_eq!(seen.address(2048), cluster.broker(2).kafka());
    let mut leaders = seen.leaders();
    leaders.sort_unstable();
    assert_eq!(leaders, [1, 1, 3, 3, 2048, 2049]);

    let replicated = CreatableTopic {
        name: "replicated",
        num_partitions: 1,
        replication_factor: 4,
        ..Default::default()
    };
    assert_eq!(
        create(&mut client, replicated),
        ErrorCode::InvalidReplicationFactor
    );
    seen
}

fn each_leader_serves_and_the_others_name_it(cluster: &Cluster, seen: &MetadataView) {
    let batch = batch_of(["value"]);
    for (partition, leader) in (0..).zip(seen.leaders()) {
        let produce = produce_of(-1, "orders", partition, &batch);
        let mut right = KafkaClient::connect(seen.address(leader));
        until(|| {
            let asked = right.send(KafkaApi::Produce, 9, &produce);
            right.produced(asked).error == ErrorCode::None
        });

        let mut wrong = connect(cluster, if leader == 1 { 3 } else { 1 });
        let expected = (
            ErrorCode::NotLeaderOrFollower,
            leader,
            vec![(leader, seen.address(leader))],
        );
        let endpoint =
            |node, host: &str, port: i32| (node, format!("{host}:{port}").parse().unwrap());
        let response: ProduceResponse<'_> = wrong.call(KafkaApi::Produce, 10, &produce);
        let reported = &response.responses[0].partition_responses[0];
        let named = response
            .node_endpoints
            .iter()
            .map(|it| endpoint(it.node_id, it.host, it.port));
        assert_eq!(
            (
                code(reported.error_code),
                reported.current_leader.leader_id,
                named.collect()
            ),
            expected
        );

        let mut fetch = fetch_of("", wrong.topic("orders"), 0);
        fetch.topics[0].partitions[0].partition = partition;
        let response: FetchResponse<'_> = wrong.call(KafkaApi::Fetch, 16, &fetch);
        let reported = &response.responses[0].partitions[0];
        let named = response
            .node_endpoints
            .iter()
            .map(|it| endpoint(it.node_id, it.host, it.port));
        assert_eq!(
            (
                code(reported.error_code),
                reported.current_leader.leader_id,
                named.collect()
            ),
            expected
        );
        assert_eq!(values_in(&right.fetch_in(16, &fetch).1).len(), 1);

        let mut member = ShareMember::new(
            cluster.broker(1).kafka(),
            "workers",
            "a",
            wrong.topic("orders"),
        );
        member.partition = partition;
        let response: ShareFetchResponse<'_> =
            wrong.call(KafkaApi::ShareFetch, 2, &member.fetch_request(&[]));
        let reported = &response.responses[0].partitions[0];
        let named = response.node_endpoints.iter();
        let named = named.map(|it| endpoint(it.node_id, it.host, it.port));
        let leader = reported.current_leader.leader_id;
        assert_eq!(
            (code(reported.error_code), leader, named.collect()),
            expected
        );
    }
}

/// The node of each key that has one now.
fn coordinators(client: &mut KafkaClient, key_type: i8) -> BTreeMap<&'static str, i32> {
    let request = FindCoordinatorRequest {
        key_type,
        coordinator_keys: KEYS.to_vec(),
        ..Default::default()
    };
    let response: FindCoordinatorResponse<'_> = client.call(KafkaApi::FindCoordinator, 4, &request);
    let found = KEYS.into_iter().zip(&response.coordinators);
    let found = found.filter_map(|(key, it)| match code(it.error_code) {
        ErrorCode::None => Some((key, it.node_id)),
        ErrorCode::CoordinatorNotAvailable => None,
        other => panic!("{other:?}"),
    });
    found.collect()
}

/// Sends a request that only the key's coordinator handles, with UNKNOWN_MEMBER_ID or a producer
/// id.
fn ask_coordinator(client: &mut KafkaClient, key_type: i8, key: &str) -> ErrorCode {
    if key_type == GROUP {
        let request = HeartbeatRequest {
            group_id: key,
            member_id: "nobody",
            ..Default::default()
        };
        let body = client.ask(KafkaApi::Heartbeat, 4, &request);
        return code(HeartbeatResponse::decode(&body, 4).unwrap().error_code);
    }
    let request = InitProducerIdRequest {
        transactional_id: Some(key),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let body = client.ask(KafkaApi::InitProducerId, 4, &request);
    code(InitProducerIdResponse::decode(&body, 4).unwrap().error_code)
}

fn coordinators_are_on_all_brokers(cluster: &Cluster, seen: &MetadataView) {
    for (key_type, response) in [
        (GROUP, ErrorCode::UnknownMemberId),
        (TRANSACTION, ErrorCode::None),
    ] {
        let mut client = connect(cluster, 1);
        until(|| coordinators(&mut client, key_type).len() == KEYS.len());
        let found = coordinators(&mut client, key_type);
        assert_eq!(
            found.values().collect::<BTreeSet<_>>().len(),
            4,
            "{found:?}"
        );
        for (key, node) in found {
            let mut right = KafkaClient::connect(seen.address(node));
            until(|| ask_coordinator(&mut right, key_type, key) == response);
            let mut wrong = connect(cluster, if node == 1 { 3 } else { 1 });
            until(|| ask_coordinator(&mut wrong, key_type, key) == ErrorCode::NotCoordinator);
        }
    }
}

/// KIP-1242.
fn a_client_that_expects_another_broker_gets_an_error(cluster: &Cluster) {
    for (node_id, expected) in [(1, ErrorCode::None), (3, ErrorCode::RebootstrapRequired)] {
        let request = ApiVersionsRequest {
            client_software_name: "test",
            client_software_version: "1",
            node_id,
            ..Default::default()
        };
        let body = connect(cluster, 1).ask(KafkaApi::ApiVersions, 5, &request);
        assert_eq!(
            code(ApiVersionsResponse::decode(&body, 5).unwrap().error_code),
            expected
        );
    }
}

fn a_dead_broker_takes_only_its_own_away(cluster: &mut Cluster, before: &MetadataView) {
    let mut client = connect(cluster, 1);
    let mut groups = coordinators(&mut client, GROUP);
    cluster.kill(3);
    until_all_know(cluster, &[1], 3);
    let expected = before.leaders().into_iter().map(|leader| match leader {
        3 => (ErrorCode::LeaderNotAvailable, -1, vec![3]),
        _ => (ErrorCode::None, leader, Vec::new()),
    });
    assert_eq!(
        MetadataView::at(&mut client, "orders").partitions,
        expected.collect::<Vec<_>>()
    );
    groups.retain(|_, node| *node != 3);
    assert_eq!(coordinators(&mut client, GROUP), groups);

    cluster.run(&[3]);
    until_all_know(cluster, &[1], 4);
    let after = MetadataView::at(&mut client, "orders");
    assert_eq!(after.partitions, before.partitions);
    assert_eq!(coordinators(&mut client, GROUP).len(), KEYS.len());
    let mut fetch = fetch_of("", client.topic("orders"), 0);
    let its_own = (0..).zip(after.leaders()).find(|(_, leader)| *leader == 3);
    fetch.topics[0].partitions[0].partition = its_own.unwrap().0;
    let (error, read) = KafkaClient::connect(after.address(3)).fetch_in(16, &fetch);
    assert_eq!((error, values_in(&read).len()), (ErrorCode::None, 1));
}
