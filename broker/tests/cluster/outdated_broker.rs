//! A broker that cannot prove that it is current gives no final response and does not name itself.
//!
//! Broker 1 leads and coordinates everything. Then its peers fall silent, so for all it knows they
//! have replaced it. It gets a request of every API of both protocols, in every version.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::thread::{self, JoinHandle};

use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::native::{
    AlterAclsRequest, AlterAclsResponse, ApiKey, DrainBrokerRequest, DrainBrokerResponse,
    FindCoordinatorRequest, OffsetCommitResponse,
};
use corelog_protocol::security::AclMode;
use corelog_protocol::{BrokerId, ErrorCode, TopicId};

use crate::authorization::every_api::{Case, Scene, first_error};
use crate::authorization::{kafka_apis, native_apis};
use crate::harness::{BrokerProcess, Cluster, Connect, until};

const PEERS: [i32; 2] = [2, 3];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Expected {
    /// The error on which clients look the leader up again.
    NotLeader,
    /// An error on which clients look the coordinator up again.
    NotCoordinator,
    NamesNoLeader,
    /// Only the controller decides. Without it there is a retriable error, or no response yet.
    Forwarded,
    /// The response describes this broker or its copy of the metadata. Operators need that most
    /// when there is no quorum.
    OwnView,
    /// The response is true whatever the cluster has decided.
    Independent,
}

fn of_kafka(api: KafkaApi) -> Expected {
    use KafkaApi::*;
    match api {
        Produce | Fetch | ListOffsets | OffsetForLeaderEpoch | DeleteRecords
        | DescribeProducers | WriteTxnMarkers | ShareFetch | ShareAcknowledge => {
            Expected::NotLeader
        }
        FindCoordinator
        | JoinGroup
        | SyncGroup
        | Heartbeat
        | LeaveGroup
        | ConsumerGroupHeartbeat
        | ConsumerGroupDescribe
        | ShareGroupHeartbeat
        | ShareGroupDescribe
        | DescribeShareGroupOffsets
        | AlterShareGroupOffsets
        | DeleteShareGroupOffsets
        | DescribeGroups
        | ListGroups
        | DeleteGroups
        | OffsetCommit
        | OffsetFetch
        | OffsetDelete
        | InitProducerId
        | AddPartitionsToTxn
        | AddOffsetsToTxn
        | TxnOffsetCommit
        | EndTxn
        | DescribeTransactions
        | ListTransactions => Expected::NotCoordinator,
        Metadata | DescribeTopicPartitions => Expected::NamesNoLeader,
        CreateTopics
        | DeleteTopics
        | CreatePartitions
        | AlterConfigs
        | IncrementalAlterConfigs
        | CreateAcls
        | DeleteAcls
        | AlterUserScramCredentials
        | AlterClientQuotas
        | ElectLeaders
        | AlterPartitionReassignments
        | AddRaftVoter
        | RemoveRaftVoter
        | UnregisterBroker => Expected::Forwarded,
        DescribeCluster
        | DescribeQuorum
        | DescribeConfigs
        | ListConfigResources
        | DescribeLogDirs
        | DescribeAcls
        | DescribeUserScramCredentials
        | DescribeClientQuotas
        | ListPartitionReassignments => Expected::OwnView,
        // The cluster has the highest feature level, and none is ever lowered.
        UpdateFeatures => Expected::Independent,
        ApiVersions | SaslHandshake | SaslAuthenticate | AlterReplicaLogDirs => {
            Expected::Independent
        }
        _ => panic!("{api:?} has no entry here: decide what an outdated broker responds"),
    }
}

fn of_native(api: ApiKey) -> Expected {
    use ApiKey::*;
    match api {
        Produce | Fetch | Subscribe | ListOffsets | DeleteRecords | DescribeProducers
        | MirrorAppend | AbortTransaction | ShareFetch => Expected::NotLeader,
        FindCoordinator
        | ConsumerGroupHeartbeat
        | OffsetCommit
        | OffsetFetch
        | MirrorOffsetCommit
        | StableOffsetFetch
        | OffsetDelete
        | ListGroups
        | DescribeGroups
        | DeleteGroups
        | ShareGroups
        | ShareGroupHeartbeat
        | FindTransactionCoordinator
        | InitTransactions
        | EndTransaction
        | TransactionOffsetCommit
        | ListTransactions
        | DescribeTransactions => Expected::NotCoordinator,
        Metadata | DescribeTopics => Expected::NamesNoLeader,
        CreateTopics | DeleteTopics | CreatePartitions | AlterTopicConfigs | AlterBrokerConfigs
        | ChangeVoter | RemoveBroker | ElectLeaders | Reassign | DrainBroker | FinalizeUpgrade
        | AlterUsers | AlterAcls | AlterQuotas | RestoreTopic | Mirrors | MoveToShards => {
            Expected::Forwarded
        }
        DescribeCluster | DescribeBalance | DescribeReplicas | DescribeNode | DescribeShard
        | DescribeTraffic | DescribeConfigs | DescribeUsers | DescribeAcls | DescribeQuotas
        | DescribeRemoteLogs => Expected::OwnView,
        Hello | Authenticate | ApiVersions | Goodbye | SubscribeCredit | Unsubscribe
        | InitProducerId => Expected::Independent,
        _ => panic!("{api:?} has no entry here: decide what an outdated broker responds"),
    }
}

impl Expected {
    fn is_met_by(self, response: &str) -> bool {
        let error = first_error(response);
        match self {
            Self::NotLeader => error == ErrorCode::NotLeaderOrFollower,
            Self::NotCoordinator => matches!(
                error,
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable
            ),
            Self::NamesNoLeader => {
                response.contains("leader_id: -1") || response.contains("leader: None")
            }
            Self::Forwarded => error.is_retriable(),
            Self::OwnView => !error.is_error(),
            Self::Independent => !error.is_retriable(),
        }
    }
}

#[test]
fn an_outdated_broker_gives_no_final_response_in_any_api() {
    let cluster = Cluster::replicated(3, "broker.session.timeout.ms = 1000");
    let broker = cluster.broker(1);
    for id in PEERS {
        let _: DrainBrokerResponse = broker.connect().ask(&DrainBrokerRequest {
            id: BrokerId::new(id),
            draining: true,
            replicas: false,
            validate_only: false,
        });
    }
    let mut acls_on = AlterAclsRequest::default();
    acls_on.mode = Some(AclMode::Report);
    let _: AlterAclsResponse = broker.connect().ask(&acls_on);
    let mut scene = Scene::new(broker);
    scene.prepare();
    until(|| {
        let topics = broker.connect().metadata(None).topics;
        let mut partitions = topics.iter().flat_map(|it| &it.partitions);
        partitions.all(|it| it.leader == Some(BrokerId::new(1)) && it.in_sync_replicas.len() == 3)
    });
    PEERS.iter().for_each(|id| cluster.broker(*id).pause());
    for api in [ApiKey::Fetch, ApiKey::Metadata] {
        let case = native_apis::case(api, &scene).unwrap();
        until(|| of_native(api).is_met_by(&(case.send)(1)));
    }

    let kafka = KafkaApi::ALL
        .iter()
        .map(|&api| send(scene, api, api.versions(), of_kafka(api), kafka_apis::case));
    let native = ApiKey::ALL
        .iter()
        .map(|&api| send(scene, api, 1..=1, of_native(api), native_apis::case));
    let (forwarded, local): (Vec<_>, Vec<_>) = kafka
        .chain(native)
        .partition(|(expected, _)| *expected == Expected::Forwarded);
    let mut failures = failures_of(local);
    denies_no_topic_and_sends_its_client_away(broker);
    let (finished, waiting): (Vec<_>, Vec<_>) =
        forwarded.into_iter().partition(|(_, it)| it.is_finished());
    failures.extend(failures_of(finished));
    PEERS.iter().for_each(|id| cluster.broker(*id).resume());
    // With a controller, their responses may be final.
    drop(failures_of(waiting));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn denies_no_topic_and_sends_its_client_away(broker: &BrokerProcess) {
    let mut client = broker.connect();
    assert_eq!(client.metadata(None).controller, None);
    assert_eq!(client.topic("newer").error, ErrorCode::LeaderNotAvailable);
    let committed: OffsetCommitResponse = client.ask(&native_apis::commit(&[TopicId::ZERO]));
    assert_eq!(committed.error, ErrorCode::CoordinatorNotAvailable);
    let groups = vec!["any".to_owned()];
    let lookup = FindCoordinatorRequest { groups };
    until(|| {
        client.send(&lookup, &[]);
        client.receive().is_none()
    });
}

/// The thread returns the first response that is not as expected.
type Sent = (Expected, JoinHandle<Option<String>>);

fn send<A: Copy + Debug + Send + 'static>(
    scene: Scene,
    api: A,
    versions: RangeInclusive<i16>,
    expected: Expected,
    case: fn(A, &Scene) -> Option<Case<'_>>,
) -> Sent {
    let thread = thread::spawn(move || {
        let case = case(api, &scene)?;
        versions.rev().find_map(|version| {
            let response = (case.send)(version);
            let failure = || format!("{api:?} {version} is not {expected:?}: {response}");
            (!expected.is_met_by(&response)).then(failure)
        })
    });
    (expected, thread)
}

fn failures_of(sent: Vec<Sent>) -> Vec<String> {
    sent.into_iter()
        .filter_map(|(_, thread)| thread.join().unwrap())
        .collect()
}
