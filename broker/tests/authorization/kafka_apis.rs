//! The rights of each Kafka API, with a request that needs them. One table, hence its length.

use std::sync::LazyLock;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaMessage;
use corelog_protocol::kafka::messages::*;
use corelog_protocol::security::Operation::*;
use corelog_protocol::security::Permission;
use corelog_protocol::security::ResourceType::{Cluster, Group, Topic, TransactionalId};

use super::every_api::{
    Case, GROUP, JOINED_GROUP, JOINED_SHARE_GROUP, NEW_TOPIC, SHARE_GROUP, Scene, TOPIC,
    TRANSACTIONAL_ID,
};
use crate::harness::batch_of;
use crate::kafka::KafkaClient;
use crate::kafka::share_member::{ACCEPT, ShareMember, reset_request};

/// In an ACL filter.
const ANY: i8 = 1;

static BATCH: LazyLock<Bytes> = LazyLock::new(|| batch_of(["value"]));

/// `None` for an API that needs no rights.
pub(crate) fn case(api: KafkaApi, scene: &Scene) -> Option<Case<'_>> {
    macro_rules! needs {
        ($rights:expr, $response:ident, $request:expr) => {
            Case::new($rights, move |version| {
                let mut client = KafkaClient::connect(scene.kafka);
                let body = client.ask(api, version, &$request);
                format!("{:?}", $response::decode(&body, version).unwrap())
            })
        };
    }
    let topic_id = scene.topic_id;
    let (producer_id, producer_epoch) = (scene.producer_id.get(), scene.producer_epoch.get());
    Some(match api {
        KafkaApi::ApiVersions
        | KafkaApi::SaslHandshake
        | KafkaApi::SaslAuthenticate
        | KafkaApi::DescribeCluster => return None,
        KafkaApi::Produce => needs!(
            &[(Write, TransactionalId), (Write, Topic)],
            ProduceResponse,
            ProduceRequest {
                transactional_id: Some(TRANSACTIONAL_ID),
                acks: -1,
                timeout_ms: 10_000,
                topic_data: vec![produce::TopicProduceData {
                    name: TOPIC,
                    topic_id,
                    partition_data: vec![produce::PartitionProduceData {
                        index: 0,
                        records: Some(&BATCH[..])
                    }]
                }]
            }
        ),
        KafkaApi::Fetch => needs!(
            &[(Read, Topic)],
            FetchResponse,
            FetchRequest {
                topics: vec![fetch::FetchTopic {
                    topic: TOPIC,
                    topic_id,
                    partitions: one()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::ListOffsets => needs!(
            &[(Describe, Topic)],
            ListOffsetsResponse,
            ListOffsetsRequest {
                topics: vec![list_offsets::ListOffsetsTopic {
                    name: TOPIC,
                    partitions: one()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::Metadata => needs!(
            &[(Describe, Topic)],
            MetadataResponse,
            MetadataRequest {
                topics: Some(vec![metadata::MetadataRequestTopic {
                    name: Some(TOPIC),
                    topic_id
                }]),
                ..Default::default()
            }
        ),
        KafkaApi::OffsetForLeaderEpoch => needs!(
            &[(Describe, Topic)],
            OffsetForLeaderEpochResponse,
            OffsetForLeaderEpochRequest {
                topics: vec![offset_for_leader_epoch::OffsetForLeaderTopic {
                    topic: TOPIC,
                    partitions: one()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::DescribeTopicPartitions => needs!(
            &[(Describe, Topic)],
            DescribeTopicPartitionsResponse,
            DescribeTopicPartitionsRequest {
                topics: vec![describe_topic_partitions::TopicRequest { name: TOPIC }],
                ..Default::default()
            }
        ),
        KafkaApi::DescribeProducers => needs!(
            &[(Read, Topic)],
            DescribeProducersResponse,
            DescribeProducersRequest {
                topics: vec![describe_producers::TopicRequest {
                    name: TOPIC,
                    partition_indexes: one()
                }]
            }
        ),
        KafkaApi::CreateTopics => needs!(
            &[(Create, Topic)],
            CreateTopicsResponse,
            CreateTopicsRequest {
                topics: vec![create_topics::CreatableTopic {
                    name: NEW_TOPIC,
                    num_partitions: 1,
                    replication_factor: 1,
                    ..Default::default()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::DeleteTopics => needs!(
            &[(Delete, Topic)],
            DeleteTopicsResponse,
            DeleteTopicsRequest {
                topics: vec![delete_topics::DeleteTopicState {
                    name: Some(NEW_TOPIC),
                    ..Default::default()
                }],
                topic_names: vec![NEW_TOPIC],
                ..Default::default()
            }
        ),
        KafkaApi::DeleteRecords => needs!(
            &[(Delete, Topic)],
            DeleteRecordsResponse,
            DeleteRecordsRequest {
                topics: vec![delete_records::DeleteRecordsTopic {
                    name: TOPIC,
                    partitions: one()
                }],
                timeout_ms: 10_000
            }
        ),
        KafkaApi::CreatePartitions => needs!(
            &[(Alter, Topic)],
            CreatePartitionsResponse,
            CreatePartitionsRequest {
                topics: vec![create_partitions::CreatePartitionsTopic {
                    name: TOPIC,
                    count: 2,
                    assignments: None
                }],
                ..Default::default()
            }
        ),
        KafkaApi::DescribeConfigs => needs!(
            &[
                (DescribeConfigs, Topic),
                (DescribeConfigs, Group),
                (DescribeConfigs, Cluster)
            ],
            DescribeConfigsResponse,
            DescribeConfigsRequest {
                resources: config_resources(|resource_type, resource_name| {
                    describe_configs::DescribeConfigsResource {
                        resource_type,
                        resource_name,
                        configuration_keys: None,
                    }
                }),
                ..Default::default()
            }
        ),
        KafkaApi::AlterConfigs => needs!(
            &[
                (AlterConfigs, Topic),
                (AlterConfigs, Group),
                (AlterConfigs, Cluster)
            ],
            AlterConfigsResponse,
            AlterConfigsRequest {
                resources: config_resources(|resource_type, resource_name| {
                    alter_configs::AlterConfigsResource {
                        resource_type,
                        resource_name,
                        configs: Vec::new(),
                    }
                }),
                ..Default::default()
            }
        ),
        KafkaApi::IncrementalAlterConfigs => needs!(
            &[
                (AlterConfigs, Topic),
                (AlterConfigs, Group),
                (AlterConfigs, Cluster)
            ],
            IncrementalAlterConfigsResponse,
            IncrementalAlterConfigsRequest {
                resources: config_resources(|resource_type, resource_name| {
                    incremental_alter_configs::AlterConfigsResource {
                        resource_type,
                        resource_name,
                        configs: Vec::new(),
                    }
                }),
                ..Default::default()
            }
        ),
        KafkaApi::ListConfigResources => needs!(
            &[(DescribeConfigs, Cluster)],
            ListConfigResourcesResponse,
            ListConfigResourcesRequest::default()
        ),
        KafkaApi::FindCoordinator => needs!(
            &[(Describe, Group)],
            FindCoordinatorResponse,
            FindCoordinatorRequest {
                key: GROUP,
                coordinator_keys: vec![GROUP],
                ..Default::default()
            }
        ),
        KafkaApi::JoinGroup => needs!(
            &[(Read, Group)],
            JoinGroupResponse,
            JoinGroupRequest {
                group_id: "the-group-3",
                session_timeout_ms: 30_000,
                protocol_type: "test",
                protocols: vec![join_group::JoinGroupRequestProtocol {
                    name: "test",
                    ..Default::default()
                }],
                ..Default::default()
            }
        )
        .ending_in(ErrorCode::MemberIdRequired),
        KafkaApi::SyncGroup => needs!(
            &[(Read, Group)],
            SyncGroupResponse,
            SyncGroupRequest {
                group_id: GROUP,
                member_id: "member",
                ..Default::default()
            }
        )
        .ending_in(ErrorCode::UnknownMemberId),
        KafkaApi::Heartbeat => needs!(
            &[(Read, Group)],
            HeartbeatResponse,
            HeartbeatRequest {
                group_id: GROUP,
                member_id: "member",
                ..Default::default()
            }
        )
        .ending_in(ErrorCode::UnknownMemberId),
        KafkaApi::LeaveGroup => needs!(
            &[(Read, Group)],
            LeaveGroupResponse,
            LeaveGroupRequest {
                group_id: GROUP,
                member_id: "member",
                members: one()
            }
        )
        .ending_in(ErrorCode::UnknownMemberId),
        KafkaApi::ConsumerGroupHeartbeat => needs!(
            &[(Read, Group), (Describe, Topic)],
            ConsumerGroupHeartbeatResponse,
            ConsumerGroupHeartbeatRequest {
                group_id: JOINED_GROUP,
                member_id: "member",
                rebalance_timeout_ms: 30_000,
                subscribed_topic_names: Some(vec![TOPIC]),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            }
        ),
        KafkaApi::ConsumerGroupDescribe => needs!(
            &[(Describe, Group), (Describe, Topic)],
            ConsumerGroupDescribeResponse,
            ConsumerGroupDescribeRequest {
                group_ids: vec![JOINED_GROUP],
                ..Default::default()
            }
        ),
        KafkaApi::ShareGroupHeartbeat => needs!(
            &[(Read, Group), (Describe, Topic)],
            ShareGroupHeartbeatResponse,
            ShareGroupHeartbeatRequest {
                group_id: JOINED_SHARE_GROUP,
                member_id: "member",
                subscribed_topic_names: Some(vec![TOPIC]),
                ..Default::default()
            }
        ),
        KafkaApi::ShareGroupDescribe => needs!(
            &[(Describe, Group), (Describe, Topic)],
            ShareGroupDescribeResponse,
            ShareGroupDescribeRequest {
                group_ids: vec![JOINED_SHARE_GROUP],
                ..Default::default()
            }
        ),
        KafkaApi::ShareFetch => needs!(
            &[(Read, Group), (Read, Topic)],
            ShareFetchResponse,
            ShareMember::new(scene.kafka, SHARE_GROUP, "fetches", topic_id).fetch_request(&[])
        ),
        KafkaApi::ShareAcknowledge => Case::new(&[(Read, Group), (Read, Topic)], move |version| {
            let mut member = ShareMember::new(scene.kafka, SHARE_GROUP, "acknowledges", topic_id);
            member.fetch(&[]);
            let body = member.acknowledge_in(version, &[(0, 0, &[ACCEPT])]);
            format!(
                "{:?}",
                ShareAcknowledgeResponse::decode(&body, version).unwrap()
            )
        }),
        KafkaApi::DescribeShareGroupOffsets => needs!(
            &[(Describe, Group), (Describe, Topic)],
            DescribeShareGroupOffsetsResponse,
            share_offsets_query()
        ),
        KafkaApi::AlterShareGroupOffsets => needs!(
            &[(Read, Group), (Read, Topic)],
            AlterShareGroupOffsetsResponse,
            reset_request(SHARE_GROUP, TOPIC, 1)
        ),
        KafkaApi::DeleteShareGroupOffsets => needs!(
            &[(Delete, Group), (Read, Topic)],
            DeleteShareGroupOffsetsResponse,
            DeleteShareGroupOffsetsRequest {
                group_id: SHARE_GROUP,
                topics: vec![
                    delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic {
                        topic_name: TOPIC
                    }
                ]
            }
        ),
        KafkaApi::DescribeGroups => needs!(
            &[(Describe, Group)],
            DescribeGroupsResponse,
            DescribeGroupsRequest {
                groups: vec![GROUP],
                ..Default::default()
            }
        ),
        KafkaApi::ListGroups => needs!(
            &[(Describe, Group)],
            ListGroupsResponse,
            ListGroupsRequest::default()
        )
        .listing(GROUP),
        KafkaApi::DeleteGroups => needs!(
            &[(Delete, Group)],
            DeleteGroupsResponse,
            DeleteGroupsRequest {
                groups_names: vec![GROUP]
            }
        ),
        KafkaApi::OffsetCommit => needs!(
            &[(Read, Group), (Read, Topic)],
            OffsetCommitResponse,
            OffsetCommitRequest {
                group_id: GROUP,
                topics: vec![offset_commit::OffsetCommitRequestTopic {
                    name: TOPIC,
                    topic_id,
                    partitions: one()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::OffsetFetch => needs!(
            &[(Describe, Group), (Describe, Topic)],
            OffsetFetchResponse,
            OffsetFetchRequest {
                group_id: GROUP,
                topics: Some(vec![offset_fetch::OffsetFetchRequestTopic {
                    name: TOPIC,
                    partition_indexes: one()
                }]),
                groups: vec![offset_fetch::OffsetFetchRequestGroup {
                    group_id: GROUP,
                    topics: Some(vec![offset_fetch::OffsetFetchRequestTopics {
                        name: TOPIC,
                        topic_id,
                        partition_indexes: one()
                    }]),
                    ..Default::default()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::OffsetDelete => needs!(
            &[(Delete, Group), (Read, Topic)],
            OffsetDeleteResponse,
            OffsetDeleteRequest {
                group_id: GROUP,
                topics: vec![offset_delete::OffsetDeleteRequestTopic {
                    name: TOPIC,
                    partitions: one()
                }]
            }
        ),
        KafkaApi::InitProducerId => needs!(
            &[(Write, TransactionalId)],
            InitProducerIdResponse,
            InitProducerIdRequest {
                transactional_id: Some(TRANSACTIONAL_ID),
                transaction_timeout_ms: 60_000,
                ..Default::default()
            }
        ),
        KafkaApi::AddPartitionsToTxn => needs!(
            &[(Write, TransactionalId), (Write, Topic)],
            AddPartitionsToTxnResponse,
            AddPartitionsToTxnRequest {
                transactional_id: TRANSACTIONAL_ID,
                producer_id,
                producer_epoch,
                topics: vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
                    name: TOPIC,
                    partitions: one()
                }]
            }
        ),
        KafkaApi::AddOffsetsToTxn => needs!(
            &[(Write, TransactionalId), (Read, Group)],
            AddOffsetsToTxnResponse,
            AddOffsetsToTxnRequest {
                transactional_id: TRANSACTIONAL_ID,
                producer_id,
                producer_epoch,
                group_id: GROUP
            }
        ),
        KafkaApi::EndTxn => needs!(
            &[(Write, TransactionalId)],
            EndTxnResponse,
            EndTxnRequest {
                transactional_id: TRANSACTIONAL_ID,
                producer_id,
                producer_epoch,
                committed: false
            }
        ),
        KafkaApi::TxnOffsetCommit => needs!(
            &[(Write, TransactionalId), (Read, Group), (Read, Topic)],
            TxnOffsetCommitResponse,
            TxnOffsetCommitRequest {
                transactional_id: TRANSACTIONAL_ID,
                producer_id,
                producer_epoch,
                group_id: GROUP,
                topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                    name: TOPIC,
                    topic_id,
                    partitions: one()
                }],
                ..Default::default()
            }
        ),
        KafkaApi::DescribeTransactions => needs!(
            &[(Describe, TransactionalId)],
            DescribeTransactionsResponse,
            DescribeTransactionsRequest {
                transactional_ids: vec![TRANSACTIONAL_ID]
            }
        ),
        KafkaApi::ListTransactions => needs!(
            &[(Describe, TransactionalId)],
            ListTransactionsResponse,
            ListTransactionsRequest::default()
        )
        .listing(TRANSACTIONAL_ID),
        KafkaApi::WriteTxnMarkers => needs!(
            &[(Alter, Cluster)],
            WriteTxnMarkersResponse,
            WriteTxnMarkersRequest {
                markers: vec![write_txn_markers::WritableTxnMarker {
                    topics: vec![write_txn_markers::WritableTxnMarkerTopic {
                        name: TOPIC,
                        partition_indexes: one()
                    }],
                    ..Default::default()
                }]
            }
        )
        .or_by((ClusterAction, Cluster)),
        KafkaApi::DescribeLogDirs => needs!(
            &[(Describe, Cluster)],
            DescribeLogDirsResponse,
            DescribeLogDirsRequest::default()
        )
        .listing(TOPIC),
        KafkaApi::DescribeQuorum => needs!(
            &[(Describe, Cluster)],
            DescribeQuorumResponse,
            DescribeQuorumRequest::default()
        ),
        KafkaApi::ListPartitionReassignments => needs!(
            &[(Describe, Cluster)],
            ListPartitionReassignmentsResponse,
            ListPartitionReassignmentsRequest::default()
        ),
        KafkaApi::AlterPartitionReassignments => needs!(
            &[(Alter, Cluster)],
            AlterPartitionReassignmentsResponse,
            AlterPartitionReassignmentsRequest {
                topics: vec![alter_partition_reassignments::ReassignableTopic {
                    name: TOPIC,
                    partitions: vec![alter_partition_reassignments::ReassignablePartition {
                        partition_index: 0,
                        replicas: Some(vec![1])
                    }]
                }],
                ..Default::default()
            }
        ),
        KafkaApi::ElectLeaders => needs!(
            &[(Alter, Cluster)],
            ElectLeadersResponse,
            ElectLeadersRequest {
                topic_partitions: Some(vec![elect_leaders::TopicPartitions {
                    topic: TOPIC,
                    partitions: one()
                }]),
                ..Default::default()
            }
        )
        .ending_in(ErrorCode::ElectionNotNeeded),
        KafkaApi::AlterReplicaLogDirs => needs!(
            &[(Alter, Cluster)],
            AlterReplicaLogDirsResponse,
            AlterReplicaLogDirsRequest {
                dirs: vec![alter_replica_log_dirs::AlterReplicaLogDir {
                    path: "elsewhere",
                    topics: vec![alter_replica_log_dirs::AlterReplicaLogDirTopic {
                        name: TOPIC,
                        partitions: one()
                    }]
                }]
            }
        )
        .ending_in(ErrorCode::LogDirNotFound),
        KafkaApi::AddRaftVoter => needs!(
            &[(Alter, Cluster)],
            AddRaftVoterResponse,
            AddRaftVoterRequest {
                voter_id: 1,
                ..Default::default()
            }
        )
        .ending_in(ErrorCode::DuplicateVoter),
        KafkaApi::RemoveRaftVoter => needs!(
            &[(Alter, Cluster)],
            RemoveRaftVoterResponse,
            RemoveRaftVoterRequest {
                voter_id: 1,
                voter_directory_id: topic_id,
                ..Default::default()
            }
        )
        .ending_in(ErrorCode::VoterNotFound),
        KafkaApi::UnregisterBroker => needs!(
            &[(Alter, Cluster)],
            UnregisterBrokerResponse,
            UnregisterBrokerRequest { broker_id: 9 }
        )
        .ending_in(ErrorCode::BrokerIdNotRegistered),
        KafkaApi::UpdateFeatures => needs!(
            &[(Alter, Cluster)],
            UpdateFeaturesResponse,
            UpdateFeaturesRequest::default()
        ),
        KafkaApi::DescribeAcls => needs!(
            &[(Describe, Cluster)],
            DescribeAclsResponse,
            DescribeAclsRequest {
                resource_type_filter: ANY,
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            }
        ),
        KafkaApi::CreateAcls => needs!(
            &[(Alter, Cluster)],
            CreateAclsResponse,
            CreateAclsRequest {
                creations: vec![create_acls::AclCreation {
                    resource_type: Topic.id(),
                    resource_name: TOPIC,
                    principal: "User:alice",
                    host: "*",
                    operation: Read.id(),
                    permission_type: Permission::Allow.id(),
                    ..Default::default()
                }]
            }
        ),
        KafkaApi::DeleteAcls => needs!(
            &[(Alter, Cluster)],
            DeleteAclsResponse,
            DeleteAclsRequest {
                filters: vec![delete_acls::DeleteAclsFilter {
                    resource_type_filter: ANY,
                    operation: ANY,
                    permission_type: ANY,
                    ..Default::default()
                }]
            }
        ),
        KafkaApi::DescribeUserScramCredentials => needs!(
            &[(Describe, Cluster)],
            DescribeUserScramCredentialsResponse,
            DescribeUserScramCredentialsRequest::default()
        ),
        KafkaApi::AlterUserScramCredentials => needs!(
            &[(Alter, Cluster)],
            AlterUserScramCredentialsResponse,
            new_user()
        ),
        KafkaApi::DescribeClientQuotas => needs!(
            &[(DescribeConfigs, Cluster)],
            DescribeClientQuotasResponse,
            DescribeClientQuotasRequest::default()
        ),
        KafkaApi::AlterClientQuotas => needs!(
            &[(AlterConfigs, Cluster)],
            AlterClientQuotasResponse,
            quota_change()
        ),
        _ => panic!("{api:?} has no entry here: decide which rights it needs"),
    })
}

/// A list of one default item, such as partition 0.
fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

/// The topic, the group, and the brokers' defaults.
fn config_resources<T>(resource: impl Fn(i8, &'static str) -> T) -> Vec<T> {
    vec![resource(2, TOPIC), resource(32, GROUP), resource(4, "")]
}

fn new_user() -> AlterUserScramCredentialsRequest<'static> {
    let mut request = AlterUserScramCredentialsRequest::default();
    request.upsertions = one();
    let user = &mut request.upsertions[0];
    (user.name, user.mechanism, user.iterations) = ("alice", 1, 4096);
    user.salt = &[1; 16];
    user.salted_password = &[2; 32];
    request
}

fn share_offsets_query() -> DescribeShareGroupOffsetsRequest<'static> {
    let mut request = DescribeShareGroupOffsetsRequest { groups: one() };
    request.groups[0].group_id = SHARE_GROUP;
    let topic = &mut request.groups[0].topics.insert(one())[0];
    (topic.topic_name, topic.partitions) = (TOPIC, one());
    request
}

fn quota_change() -> AlterClientQuotasRequest<'static> {
    let mut request = AlterClientQuotasRequest::default();
    request.entries = one();
    let entry = &mut request.entries[0];
    entry.entity = one();
    entry.entity[0].entity_type = "user";
    entry.ops = one();
    (entry.ops[0].key, entry.ops[0].value) = ("producer_byte_rate", 1e9);
    request
}
