//! The rights of each native API, with a request that needs them. One table, hence its length.

use std::fmt::Debug;

use corelog_metadata::FeatureLevels;
use corelog_protocol::native::*;
use corelog_protocol::security::Operation::*;
use corelog_protocol::security::ResourceType::{Cluster, Group, Topic, TransactionalId};
use corelog_protocol::security::{Acl, QuotaEntity, QuotaKey, QuotaName};
use corelog_protocol::{
    Acks, BrokerId, ErrorCode, IsolationLevel, Offset, PartitionIndex, TopicId, TransactionOutcome,
};

use super::every_api::{
    Case, GROUP, JOINED_GROUP, JOINED_SHARE_GROUP, NEW_TOPIC, Right, SHARE_GROUP, Scene, TOPIC,
    TRANSACTIONAL_ID, first_error,
};
use crate::harness::{Connection, NewTopicBuilder, batch_of};

/// `None` for an API that needs no rights.
pub(crate) fn case(api: ApiKey, scene: &Scene) -> Option<Case<'_>> {
    let Scene {
        topic_id,
        producer_id,
        producer_epoch,
        ..
    } = *scene;
    let (partition, timeout_ms) = (PartitionIndex::new(0), 10_000);
    let isolation = IsolationLevel::ReadUncommitted;
    let topics = Some(vec![TopicSelector::Name(TOPIC.into())]);
    let partitions = vec![TopicPartitions {
        topic_id,
        partitions: vec![partition],
    }];
    let transactional_ids = vec![TRANSACTIONAL_ID.to_owned()];
    let offset_fetch = OffsetFetchRequest {
        group: GROUP.into(),
        member: None,
        topics: Some(partitions.clone()),
    };
    Some(match api {
        ApiKey::Hello
        | ApiKey::Authenticate
        | ApiKey::ApiVersions
        | ApiKey::Goodbye
        | ApiKey::SubscribeCredit
        | ApiKey::Unsubscribe => return None,
        ApiKey::Produce => Case::new(&[(Write, TransactionalId), (Write, Topic)], move |_| {
            let (mut client, batch) = (scene.connect(), batch_of(["value"]));
            let partitions = &[ProducePartition {
                topic_id,
                partition,
                leader_epoch: None,
                length: batch.len().try_into().unwrap(),
            }];
            let request = ProduceRequest {
                acks: Acks::All,
                timeout_ms,
                transactional_id: Some(TRANSACTIONAL_ID),
                partitions,
            };
            client.send(&request, &batch);
            receive::<ProduceResponse>(&mut client)
        }),
        ApiKey::Subscribe => Case::new(&[(Read, Topic)], move |_| {
            let mut client = scene.connect();
            let _: SubscribeResponse = client.ask(&SubscribeRequest {
                credit_bytes: 1 << 20,
                max_push_bytes: 1 << 20,
                isolation,
                partitions: fetch(&[topic_id]).partitions,
            });
            receive::<FetchResponse>(&mut client)
        }),
        ApiKey::Metadata => {
            scene.needs::<MetadataResponse>(&[(Describe, Topic)], MetadataRequest { topics })
        }
        ApiKey::DescribeTopics => scene.needs::<DescribeTopicsResponse>(
            &[(Describe, Topic)],
            DescribeTopicsRequest { topics },
        ),
        ApiKey::DescribeReplicas => scene.needs::<DescribeReplicasResponse>(
            &[(Describe, Topic)],
            DescribeReplicasRequest {
                topics,
                with_logs: true,
            },
        ),
        ApiKey::Fetch => scene.needs::<FetchResponse>(&[(Read, Topic)], fetch(&[topic_id])),
        ApiKey::ListOffsets => scene.needs::<ListOffsetsResponse>(
            &[(Describe, Topic)],
            ListOffsetsRequest {
                isolation,
                partitions: vec![ListOffsetsPartition {
                    topic_id,
                    partition,
                    leader_epoch: None,
                    query: OffsetQuery::Latest,
                }],
            },
        ),
        ApiKey::DeleteRecords => scene.needs::<DeleteRecordsResponse>(
            &[(Delete, Topic)],
            DeleteRecordsRequest {
                timeout_ms,
                partitions: vec![DeleteRecordsPartition {
                    topic_id,
                    partition,
                    leader_epoch: None,
                    until: DeleteUntil::HighWatermark,
                }],
            },
        ),
        ApiKey::DescribeProducers => scene.needs::<DescribeProducersResponse>(
            &[(Read, Topic)],
            DescribeProducersRequest { topics: partitions },
        ),
        ApiKey::CreateTopics => scene.needs::<CreateTopicsResponse>(
            &[(Create, Topic)],
            CreateTopicsRequest {
                topics: vec![NewTopicBuilder::new(NEW_TOPIC, 1).build()],
                ..Default::default()
            },
        ),
        ApiKey::DeleteTopics => scene.needs::<DeleteTopicsResponse>(
            &[(Delete, Topic)],
            DeleteTopicsRequest {
                timeout_ms,
                topics: vec![TopicSelector::Name(NEW_TOPIC.into())],
            },
        ),
        ApiKey::CreatePartitions => scene.needs::<CreatePartitionsResponse>(
            &[(Alter, Topic)],
            CreatePartitionsRequest {
                topics: vec![MorePartitions {
                    name: TOPIC.into(),
                    count: 2,
                }],
                ..Default::default()
            },
        ),
        ApiKey::AlterTopicConfigs => scene.needs::<AlterTopicConfigsResponse>(
            &[(AlterConfigs, Topic)],
            AlterTopicConfigsRequest {
                topics: vec![AlterTopic {
                    name: TOPIC.into(),
                    changes: Vec::new(),
                }],
                ..Default::default()
            },
        ),
        ApiKey::DescribeConfigs => scene.needs::<DescribeConfigsResponse>(
            &[(DescribeConfigs, Topic), (DescribeConfigs, Cluster)],
            DescribeConfigsRequest {
                resources: [
                    (ConfigResourceKind::Topic, TOPIC),
                    (ConfigResourceKind::Broker, ""),
                ]
                .map(|(kind, name)| ConfigResource {
                    kind,
                    name: name.into(),
                    keys: None,
                })
                .into(),
            },
        ),
        ApiKey::AlterBrokerConfigs => scene.needs::<AlterBrokerConfigsResponse>(
            &[(AlterConfigs, Cluster)],
            AlterBrokerConfigsRequest::default(),
        ),
        ApiKey::InitProducerId => scene.needs::<InitProducerIdResponse>(
            &[(IdempotentWrite, Cluster)],
            InitProducerIdRequest::default(),
        ),
        ApiKey::FindCoordinator => scene.needs::<FindCoordinatorResponse>(
            &[(Describe, Group)],
            FindCoordinatorRequest {
                groups: vec![GROUP.into()],
            },
        ),
        ApiKey::ConsumerGroupHeartbeat => scene.needs::<ConsumerGroupHeartbeatResponse>(
            &[(Read, Group), (Describe, Topic)],
            ConsumerGroupHeartbeatRequest {
                topic_names: Some(vec![TOPIC.into()]),
                ..join()
            },
        ),
        ApiKey::OffsetCommit => scene
            .needs::<OffsetCommitResponse>(&[(Read, Group), (Read, Topic)], commit(&[topic_id])),
        ApiKey::OffsetFetch => scene
            .needs::<OffsetFetchResponse>(&[(Describe, Group), (Describe, Topic)], offset_fetch),
        ApiKey::StableOffsetFetch => scene.needs::<StableOffsetFetchResponse>(
            &[(Describe, Group), (Describe, Topic)],
            StableOffsetFetchRequest(offset_fetch),
        ),
        ApiKey::OffsetDelete => scene.needs::<OffsetDeleteResponse>(
            &[(Delete, Group), (Read, Topic)],
            OffsetDeleteRequest {
                group: GROUP.into(),
                topics: vec![OffsetDeleteTopic {
                    name: TOPIC.into(),
                    partitions: vec![partition],
                }],
            },
        ),
        ApiKey::ListGroups => scene
            .needs::<ListGroupsResponse>(&[(Describe, Group)], ListGroupsRequest::default())
            .listing(GROUP),
        ApiKey::DescribeGroups => scene.needs::<DescribeGroupsResponse>(
            &[(Describe, Group), (Describe, Topic)],
            DescribeGroupsRequest {
                groups: vec![JOINED_GROUP.into()],
            },
        ),
        ApiKey::DeleteGroups => scene.needs::<DeleteGroupsResponse>(
            &[(Delete, Group)],
            DeleteGroupsRequest {
                groups: vec![GROUP.into()],
            },
        ),
        ApiKey::FindTransactionCoordinator => scene.needs::<FindTransactionCoordinatorResponse>(
            &[(Describe, TransactionalId)],
            FindTransactionCoordinatorRequest { transactional_ids },
        ),
        ApiKey::InitTransactions => scene
            .needs::<InitTransactionsResponse>(&[(Write, TransactionalId)], init_transactions()),
        ApiKey::EndTransaction => scene.needs::<EndTransactionResponse>(
            &[(Write, TransactionalId)],
            EndTransactionRequest {
                transactional_id: TRANSACTIONAL_ID.into(),
                producer_id,
                producer_epoch,
                outcome: TransactionOutcome::Abort,
            },
        ),
        ApiKey::TransactionOffsetCommit => scene.needs::<TransactionOffsetCommitResponse>(
            &[(Write, TransactionalId), (Read, Group), (Read, Topic)],
            TransactionOffsetCommitRequest {
                transactional_id: TRANSACTIONAL_ID.into(),
                producer_id,
                producer_epoch,
                group: GROUP.into(),
                member: None,
                topics: commit(&[topic_id]).topics,
            },
        ),
        ApiKey::ListTransactions => scene
            .needs::<ListTransactionsResponse>(
                &[(Describe, TransactionalId)],
                ListTransactionsRequest::default(),
            )
            .listing(TRANSACTIONAL_ID),
        ApiKey::DescribeTransactions => scene.needs::<DescribeTransactionsResponse>(
            &[(Describe, TransactionalId)],
            DescribeTransactionsRequest { transactional_ids },
        ),
        ApiKey::AbortTransaction => scene
            .needs::<AbortTransactionResponse>(
                &[(Alter, Cluster)],
                AbortTransactionRequest {
                    topic_id,
                    partition,
                    producer_id,
                    producer_epoch,
                    coordinator_epoch: None,
                },
            )
            .ending_in(ErrorCode::InvalidTxnState),
        ApiKey::DescribeCluster => scene.needs::<DescribeClusterResponse>(
            &[(Describe, Cluster)],
            DescribeClusterRequest::default(),
        ),
        ApiKey::DescribeBalance => scene.needs::<DescribeBalanceResponse>(
            &[(Describe, Cluster)],
            DescribeBalanceRequest::default(),
        ),
        ApiKey::ShareGroups => Case::new(
            &[
                (Describe, Group),
                (Read, Group),
                (Read, Topic),
                (Delete, Group),
                (DescribeConfigs, Group),
                (AlterConfigs, Group),
            ],
            move |_| share_group_actions(scene),
        ),
        ApiKey::ShareGroupHeartbeat => {
            let mut request = ShareGroupHeartbeatRequest::default();
            (request.group, request.member_id) = (JOINED_SHARE_GROUP.into(), "native".into());
            request.topic_names = Some(vec![TOPIC.into()]);
            scene.needs::<ShareGroupHeartbeatResponse>(&[(Read, Group), (Describe, Topic)], request)
        }
        ApiKey::ShareFetch => {
            let mut request = ShareFetchRequest::default();
            (request.group, request.member_id) = (SHARE_GROUP.into(), "native".into());
            (request.max_records, request.partitions) = (1, partitions);
            scene.needs::<ShareFetchResponse>(&[(Read, Group), (Read, Topic)], request)
        }
        ApiKey::DescribeRemoteLogs => {
            let mut named = DescribeRemoteLogsRequest::default();
            named.topics = vec![TOPIC.to_owned()];
            Case::new(&[(Describe, Cluster), (Describe, Topic)], move |_| {
                let answers = [&DescribeRemoteLogsRequest::default(), &named].map(|request| {
                    let mut client = scene.connect();
                    client.send(request, &[]);
                    receive::<DescribeRemoteLogsResponse>(&mut client)
                });
                answers.join(" ")
            })
        }
        ApiKey::RestoreTopic => {
            let mut request = RestoreTopicRequest::default();
            request.topic = NewTopicBuilder::new("restored", 1).build();
            request.validate_only = true;
            scene.needs::<RestoreTopicResponse>(&[(Alter, Cluster)], request)
        }
        ApiKey::Mirrors => {
            let mut request = MirrorsRequest::default();
            request.to_promote = vec![TopicSelector::Id(topic_id)];
            scene
                .needs::<MirrorsResponse>(&[(Alter, Cluster)], request)
                .ending_in(ErrorCode::InvalidRequest)
        }
        ApiKey::MirrorAppend => {
            let mut request = MirrorAppendRequest::default();
            (request.timeout_ms, request.partitions) = (30_000, vec![Default::default()]);
            request.partitions[0].topic_id = topic_id;
            scene
                .needs::<MirrorAppendResponse>(&[(Alter, Cluster)], request)
                .ending_in(ErrorCode::PolicyViolation)
        }
        ApiKey::MirrorOffsetCommit => {
            let mut request = MirrorOffsetCommitRequest::default();
            request.group = GROUP.into();
            scene.needs::<MirrorOffsetCommitResponse>(&[(Alter, Cluster), (Read, Group)], request)
        }
        ApiKey::ChangeVoter => scene.needs::<ChangeVoterResponse>(
            &[(Alter, Cluster)],
            ChangeVoterRequest {
                id: BrokerId::new(1),
                votes: true,
            },
        ),
        ApiKey::RemoveBroker => scene
            .needs::<RemoveBrokerResponse>(
                &[(Alter, Cluster)],
                RemoveBrokerRequest {
                    id: BrokerId::new(9),
                    abandon_partitions: false,
                },
            )
            .ending_in(ErrorCode::BrokerIdNotRegistered),
        ApiKey::ElectLeaders => {
            scene.needs::<ElectLeadersResponse>(&[(Alter, Cluster)], ElectLeadersRequest::default())
        }
        ApiKey::Reassign => {
            scene.needs::<ReassignResponse>(&[(Alter, Cluster)], ReassignRequest::default())
        }
        ApiKey::MoveToShards => {
            scene.needs::<MoveToShardsResponse>(&[(Alter, Cluster)], MoveToShardsRequest::default())
        }
        ApiKey::DrainBroker => scene.needs::<DrainBrokerResponse>(
            &[(Alter, Cluster)],
            DrainBrokerRequest {
                id: BrokerId::new(1),
                draining: false,
                replicas: false,
                validate_only: false,
            },
        ),
        ApiKey::FinalizeUpgrade => scene.needs::<FinalizeUpgradeResponse>(
            &[(Alter, Cluster)],
            FinalizeUpgradeRequest {
                level: FeatureLevels::OWN.highest,
                validate_only: false,
            },
        ),
        ApiKey::DescribeUsers => scene.needs::<DescribeUsersResponse>(
            &[(Describe, Cluster)],
            DescribeUsersRequest::default(),
        ),
        ApiKey::AlterUsers => {
            let mut request = AlterUsersRequest::default();
            request.users = vec![UserAlteration::new("alice", UserAction::Delete, Vec::new())];
            scene
                .needs::<AlterUsersResponse>(&[(Alter, Cluster)], request)
                .ending_in(ErrorCode::ResourceNotFound)
        }
        ApiKey::DescribeAcls => scene
            .needs::<DescribeAclsResponse>(&[(Describe, Cluster)], DescribeAclsRequest::default()),
        ApiKey::AlterAcls => {
            let mut request = AlterAclsRequest::default();
            request.creations = vec![Acl::deny("User:alice", Read, Topic, TOPIC)];
            scene.needs::<AlterAclsResponse>(&[(Alter, Cluster)], request)
        }
        ApiKey::DescribeQuotas => scene.needs::<DescribeQuotasResponse>(
            &[(DescribeConfigs, Cluster)],
            DescribeQuotasRequest::default(),
        ),
        ApiKey::AlterQuotas => {
            let everybody = QuotaEntity::default().with_user(QuotaName::Default);
            let mut request = AlterQuotasRequest::default();
            request.quotas = vec![QuotaAlteration::new(
                everybody,
                QuotaKey::ProducerByteRate,
                None,
            )];
            scene.needs::<AlterQuotasResponse>(&[(AlterConfigs, Cluster)], request)
        }
        ApiKey::DescribeNode => {
            let mut request = DescribeNodeRequest::default();
            request.node = BrokerId::new(1);
            scene.needs::<DescribeNodeResponse>(&[(Describe, Cluster)], request)
        }
        ApiKey::DescribeShard => scene.needs::<DescribeShardResponse>(
            &[(Describe, Cluster)],
            DescribeShardRequest::default(),
        ),
        ApiKey::DescribeTraffic => scene.needs::<DescribeTrafficResponse>(
            &[(Describe, Cluster)],
            DescribeTrafficRequest::default(),
        ),
        _ => panic!("{api:?} has no entry here: decide which rights it needs"),
    })
}

impl Scene {
    fn needs<R: Message + Debug>(
        &self,
        rights: &'static [Right],
        request: impl EncodeMessage + 'static,
    ) -> Case<'_> {
        Case::new(rights, move |_| {
            let mut client = self.connect();
            client.send(&request, &[]);
            receive::<R>(&mut client)
        })
    }
}

/// Sends each action that names a group, up to the first that fails.
fn share_group_actions(scene: &Scene) -> String {
    let mut request = ShareGroupsRequest::default();
    (request.groups, request.topics) = (vec![SHARE_GROUP.into()], vec![TOPIC.into()]);
    request.start_offsets = vec![ShareStartOffset::new(
        TOPIC.into(),
        PartitionIndex::new(0),
        Offset::ZERO,
    )];
    let actions = [
        ShareGroupsAction::Describe,
        ShareGroupsAction::ResetOffsets,
        ShareGroupsAction::DeleteOffsets,
        ShareGroupsAction::DescribeConfigs,
        ShareGroupsAction::AlterConfigs,
    ];
    let mut responses = actions.into_iter().map(|action| {
        request.action = action;
        let response: ShareGroupsResponse = scene.connect().ask(&request);
        format!("{response:?}")
    });
    responses
        .find(|it| first_error(it).is_error())
        .unwrap_or_default()
}

fn receive<R: Message + Debug>(client: &mut Connection) -> String {
    let frame = client.receive().unwrap();
    match frame.header.kind {
        FrameKind::Error => format!("{:?}", ErrorResponse::decode(&frame.metadata).unwrap()),
        _ => format!("{:?}", R::decode(&frame.metadata).unwrap()),
    }
}

pub(super) fn init_transactions() -> InitTransactionsRequest {
    InitTransactionsRequest {
        transactional_id: TRANSACTIONAL_ID.into(),
        timeout_ms: 60_000,
        current: None,
    }
}

/// Subscribes to nothing yet.
pub(super) fn join() -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group: JOINED_GROUP.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: Some(30_000),
        owned: Some(Vec::new()),
        ..Default::default()
    }
}

pub(crate) fn commit(topics: &[TopicId]) -> OffsetCommitRequest {
    let topics = topics.iter().map(|&topic_id| OffsetCommitTopic {
        topic_id,
        partitions: vec![OffsetCommitPartition {
            partition: PartitionIndex::new(0),
            offset: Offset::ZERO,
            leader_epoch: None,
            metadata: String::new(),
        }],
    });
    OffsetCommitRequest {
        group: GROUP.into(),
        member: None,
        topics: topics.collect(),
    }
}

pub(super) fn fetch(topics: &[TopicId]) -> FetchRequest {
    let partitions = topics.iter().map(|&topic_id| FetchPartition {
        topic_id,
        partition: PartitionIndex::new(0),
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: Offset::ZERO,
        max_bytes: 1 << 20,
    });
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 1 << 20,
        isolation: IsolationLevel::ReadUncommitted,
        partitions: partitions.collect(),
    }
}
