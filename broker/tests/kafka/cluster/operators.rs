//! Cluster admin APIs, sent to any broker.

use corelog_protocol::kafka::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use corelog_protocol::kafka::messages::describe_quorum::{
    QuorumPartition, QuorumTopic, ReplicaState,
};
use corelog_protocol::kafka::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, DescribeQuorumRequest, DescribeQuorumResponse, ElectLeadersRequest,
    ElectLeadersResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::native::{ConfigResource, DescribeConfigsRequest, DescribeConfigsResponse};
use corelog_protocol::{BrokerId, ErrorCode, TopicId};

use super::{MetadataView, SETTINGS, code, connect, create_on, until_all_know, with_controller};
use crate::harness::{Cluster, Connect, until};
use crate::kafka::KafkaClient;
use crate::kafka::administration::{BROKER, LOGGERS, TOPIC, alter, described};

#[test]
fn operators_place_partitions_change_voters_and_remove_a_broker() {
    let mut cluster = Cluster::plan(&[1, 2, 3, 4], SETTINGS);
    for broker in 1..=4 {
        let retention = format!("log.retention.ms={broker}000000");
        cluster.spawn(broker, &["--set", &retention]);
    }
    cluster.wait_for(&[1, 2, 3, 4]);
    until_all_know(&cluster, &[1, 2, 3, 4], 4);

    partitions_go_where_they_are_assigned(&cluster);
    brokers_share_their_defaults_and_take_settings_for_each_other(&cluster);
    an_observer_takes_a_voters_place(&cluster);
    a_broker_is_unregistered_when_it_is_stopped_and_holds_nothing(&mut cluster);
}

fn partitions_go_where_they_are_assigned(cluster: &Cluster) {
    let mut client = connect(cluster, 4);
    assert_eq!(
        create_on(&mut client, "orders", &[5]),
        ErrorCode::InvalidReplicaAssignment
    );
    assert_eq!(create_on(&mut client, "orders", &[3, 1]), ErrorCode::None);
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: "orders",
            count: 3,
            assignments: Some(vec![CreatePartitionsAssignment {
                broker_ids: vec![3],
            }]),
        }],
        ..Default::default()
    };
    let body = client.ask(KafkaApi::CreatePartitions, 3, &request);
    assert_eq!(
        CreatePartitionsResponse::decode(&body, 3).unwrap().results[0].error_code,
        0
    );
    assert_eq!(MetadataView::at(&mut client, "orders").leaders(), [3, 1, 3]);

    for (broker, expected) in [(1, &[1][..]), (2, &[]), (3, &[0, 2])] {
        let mut client = connect(cluster, broker);
        until(|| {
            let response: DescribeLogDirsResponse<'_> = client.call(
                KafkaApi::DescribeLogDirs,
                4,
                &DescribeLogDirsRequest::default(),
            );
            let held = response.results[0]
                .topics
                .iter()
                .flat_map(|it| &it.partitions);
            held.map(|it| &it.partition_index).eq(expected)
        });
    }
}

fn brokers_share_their_defaults_and_take_settings_for_each_other(cluster: &Cluster) {
    let (mut first, mut third) = (connect(cluster, 1), connect(cluster, 3));
    let retention = |client: &mut KafkaClient| described(client, TOPIC, "orders", "retention.ms").0;
    let shared = retention(&mut first);
    assert_eq!(retention(&mut third), shared);
    assert_eq!(
        described(&mut first, BROKER, "1", "log.retention.ms").0,
        shared
    );
    assert_eq!(
        described(&mut third, BROKER, "3", "log.retention.ms").0,
        shared
    );

    let overruled = if shared == "1000000" { 3 } else { 1 };
    let warning = format!("not this broker's: log.retention.ms={shared}");
    until(|| cluster.broker(overruled).stderr_text().contains(&warning));
    let resources = vec![ConfigResource {
        keys: Some(vec!["log.retention.ms".to_owned()]),
        ..ConfigResource::broker(BrokerId::new(overruled))
    }];
    let mut native = cluster.broker(overruled).connect();
    let response: DescribeConfigsResponse = native.ask(&DescribeConfigsRequest { resources });
    assert_eq!(response.resources[0].configs[0].value, shared);

    let change = [("log.retention.ms", 0, Some("7000"))];
    assert_eq!(
        with_controller(|| alter(&mut first, BROKER, "3", &change)),
        ErrorCode::None
    );
    until(|| retention(&mut third) == "7000");
    assert_eq!(retention(&mut first), shared);
    let change = [("corelog_broker::log", 0, Some("DEBUG"))];
    assert_eq!(
        alter(&mut first, LOGGERS, "3", &change),
        ErrorCode::InvalidRequest
    );
}

/// Voters and observers, each with its directory id; nobody while there is no controller.
fn quorum(client: &mut KafkaClient) -> [Vec<(i32, TopicId)>; 2] {
    let request = DescribeQuorumRequest {
        topics: vec![QuorumTopic {
            topic_name: "__cluster_metadata",
            partitions: vec![QuorumPartition { partition_index: 0 }],
        }],
    };
    let response: DescribeQuorumResponse<'_> = client.call(KafkaApi::DescribeQuorum, 2, &request);
    let reported = &response.topics[0].partitions[0];
    let member = |it: &ReplicaState| (it.replica_id, it.replica_directory_id);
    [&reported.current_voters, &reported.observers]
        .map(|members| members.iter().map(member).collect())
}

fn ids(members: &[(i32, TopicId)]) -> Vec<i32> {
    members.iter().map(|it| it.0).collect()
}

fn an_observer_takes_a_voters_place(cluster: &Cluster) {
    let mut client = connect(cluster, 2);
    let mut members = Default::default();
    until(|| {
        members = quorum(&mut client);
        members.each_ref().map(|it| ids(it)) == [vec![1, 2, 3], vec![4]]
    });
    let [voters, observers]: [Vec<(i32, TopicId)>; 2] = members;
    let mut add = |cluster_id, (voter_id, voter_directory_id)| {
        let request = AddRaftVoterRequest {
            cluster_id,
            voter_id,
            voter_directory_id,
            ..Default::default()
        };
        with_controller(|| {
            let body = client.ask(KafkaApi::AddRaftVoter, 1, &request);
            code(AddRaftVoterResponse::decode(&body, 1).unwrap().error_code)
        })
    };
    assert_eq!(
        add(Some("another"), observers[0]),
        ErrorCode::InconsistentClusterId
    );
    assert_eq!(add(None, voters[0]), ErrorCode::DuplicateVoter);
    assert_ne!(
        add(None, (4, voters[0].1)),
        ErrorCode::None,
        "it has another disk"
    );
    assert_eq!(add(None, observers[0]), ErrorCode::None);
    assert_eq!(ids(&quorum(&mut client)[0]), [1, 2, 3, 4]);

    let mut remove = |(voter_id, voter_directory_id)| {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id,
            voter_directory_id,
        };
        with_controller(|| {
            let body = client.ask(KafkaApi::RemoveRaftVoter, 0, &request);
            code(
                RemoveRaftVoterResponse::decode(&body, 0)
                    .unwrap()
                    .error_code,
            )
        })
    };
    assert_eq!(remove((3, voters[0].1)), ErrorCode::VoterNotFound);
    assert_eq!(remove(voters[2]), ErrorCode::None);
    until(|| quorum(&mut client).map(|it| ids(&it)) == [vec![1, 2, 4], vec![3]]);
}

fn a_broker_is_unregistered_when_it_is_stopped_and_holds_nothing(cluster: &mut Cluster) {
    let unregister = |client: &mut KafkaClient, broker_id| {
        with_controller(|| {
            let body = client.ask(
                KafkaApi::UnregisterBroker,
                0,
                &UnregisterBrokerRequest { broker_id },
            );
            code(
                UnregisterBrokerResponse::decode(&body, 0)
                    .unwrap()
                    .error_code,
            )
        })
    };
    let registered = |client: &mut KafkaClient, include_fenced_brokers| {
        let request = DescribeClusterRequest {
            include_fenced_brokers,
            ..Default::default()
        };
        let response: DescribeClusterResponse<'_> =
            client.call(KafkaApi::DescribeCluster, 2, &request);
        let brokers = response
            .brokers
            .iter()
            .map(|it| (it.broker_id, it.is_fenced));
        brokers.collect::<Vec<_>>()
    };
    let mut client = connect(cluster, 1);
    assert_eq!(
        unregister(&mut client, 2),
        ErrorCode::InvalidRequest,
        "it runs"
    );
    cluster.stop(3);
    // On this connection: the shard behind another may hear of it sooner.
    until(|| registered(&mut client, true)[2] == (3, true));
    assert_eq!(
        registered(&mut client, false),
        [(1, false), (2, false), (4, false)]
    );
    assert_eq!(
        create_on(&mut client, "more", &[3]),
        ErrorCode::InvalidReplicaAssignment
    );

    let everywhere = ElectLeadersRequest {
        topic_partitions: None,
        ..Default::default()
    };
    let response: ElectLeadersResponse<'_> = client.call(KafkaApi::ElectLeaders, 2, &everywhere);
    let results = response
        .replica_election_results
        .iter()
        .flat_map(|it| &it.partition_result);
    let results: Vec<_> = results
        .map(|it| (it.partition_id, code(it.error_code)))
        .collect();
    assert_eq!(
        results,
        [0, 2].map(|it| (it, ErrorCode::PreferredLeaderNotAvailable))
    );

    assert_eq!(
        unregister(&mut client, 3),
        ErrorCode::InvalidRequest,
        "it holds partitions"
    );
    cluster.broker(1).connect().delete_topic("orders");
    assert_eq!(unregister(&mut client, 3), ErrorCode::None);
    assert_eq!(registered(&mut client, true).len(), 3);
    until(|| quorum(&mut client).map(|it| ids(&it)) == [vec![1, 2, 4], vec![]]);
    assert_eq!(unregister(&mut client, 3), ErrorCode::BrokerIdNotRegistered);
}
