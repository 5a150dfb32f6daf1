//! One plain struct per message, mirroring the FlatBuffers tables in `schema/*.fbs`.
//!
//! Absent values are `Option`s, and ids and offsets are newtypes. A value outside its type's range
//! is a [`DecodeError`](super::DecodeError). In an error response, fields such as offsets and
//! leader epochs are zero.

mod abort_transaction;
mod acls;
mod alter_topic_configs;
mod authenticate;
mod balance;
mod cluster;
mod connection;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod damage;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_configs;
mod describe_groups;
mod describe_node;
mod describe_producers;
mod describe_replicas;
mod describe_shard;
mod describe_topics;
mod describe_traffic;
mod describe_transactions;
mod end_transaction;
mod fetch;
mod find_coordinator;
mod find_transaction_coordinator;
mod group_parts;
mod hello;
mod hello_response;
mod init_producer_id;
mod init_transactions;
mod list_groups;
mod list_offsets;
mod list_transactions;
mod metadata;
mod mirrors;
mod moves;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod parts;
mod produce;
mod quotas;
mod remote;
mod share_groups;
mod share_members;
mod stable_offset_fetch;
mod subscribe;
mod transaction_offset_commit;
mod users;

pub use abort_transaction::*;
pub use acls::*;
pub use alter_topic_configs::*;
pub use authenticate::*;
pub use balance::*;
pub use cluster::*;
pub use connection::*;
pub use consumer_group_heartbeat::*;
pub use create_partitions::*;
pub use create_topics::*;
pub use damage::*;
pub use delete_groups::*;
pub use delete_records::*;
pub use delete_topics::*;
pub use describe_configs::*;
pub use describe_groups::*;
pub use describe_node::*;
pub use describe_producers::*;
pub use describe_replicas::*;
pub use describe_shard::*;
pub use describe_topics::*;
pub use describe_traffic::*;
pub use describe_transactions::*;
pub use end_transaction::*;
pub use fetch::*;
pub use find_coordinator::*;
pub use find_transaction_coordinator::*;
pub use group_parts::{GroupKind, GroupState, MemberEpoch, OffsetPartitionError, TopicPartitions};
pub use hello::*;
pub use hello_response::*;
pub use init_producer_id::*;
pub use init_transactions::*;
pub use list_groups::*;
pub use list_offsets::*;
pub use list_transactions::*;
pub use metadata::*;
pub use mirrors::*;
pub use moves::*;
pub use offset_commit::*;
pub use offset_delete::*;
pub use offset_fetch::*;
pub use parts::{ConfigEntry, ConfigSource, TopicSelector};
pub use produce::*;
pub use quotas::*;
pub use remote::*;
pub use share_groups::*;
pub use share_members::*;
pub use stable_offset_fetch::*;
pub use subscribe::*;
pub use transaction_offset_commit::*;
pub use users::*;

pub use crate::{DeleteUntil, FetchPartition, OffsetQuery, RouteHint};

use super::table::{admin_messages, messages, plain_messages};

// Produce's request is read in place: see its file.
plain_messages! {
    ProduceResponse: Produce, pushed as Produce;
    FetchRequest: Fetch, pushed as Fetch;
    FetchResponse: Fetch, pushed as Subscribe;
}

messages! {
    Hello: HelloRequest, HelloFromRack, HelloResponse, HelloWithToken;
    Authenticate: AuthenticateRequest, AuthenticateResponse;
    ApiVersions: ApiVersionsRequest, ApiVersionsResponse;
    Metadata: MetadataRequest, MetadataResponse;
    Goodbye: GoodbyePush;
    Subscribe: SubscribeRequest, SubscribeResponse;
    SubscribeCredit: SubscribeCreditRequest;
    Unsubscribe: UnsubscribeRequest, UnsubscribeResponse;
    ListOffsets: ListOffsetsRequest, ListOffsetsResponse;
    InitProducerId: InitProducerIdRequest, InitProducerIdResponse;
    FindCoordinator: FindCoordinatorRequest, FindCoordinatorResponse;
    ConsumerGroupHeartbeat: ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    OffsetCommit: OffsetCommitRequest, OffsetCommitResponse;
    OffsetFetch: OffsetFetchRequest, OffsetFetchResponse;
    FindTransactionCoordinator: FindTransactionCoordinatorRequest, FindTransactionCoordinatorResponse;
    InitTransactions: InitTransactionsRequest, InitTransactionsResponse;
    EndTransaction: EndTransactionRequest, EndTransactionResponse;
    TransactionOffsetCommit: TransactionOffsetCommitRequest, TransactionOffsetCommitResponse;
    StableOffsetFetch: StableOffsetFetchRequest, StableOffsetFetchResponse;
    ShareGroupHeartbeat: ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    ShareFetch: ShareFetchRequest, ShareFetchResponse;
}

admin_messages! {
    CreateTopics: CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopics: DeleteTopicsRequest, DeleteTopicsResponse;
    DescribeTopics: DescribeTopicsRequest, DescribeTopicsResponse;
    AlterTopicConfigs: AlterTopicConfigsRequest, AlterTopicConfigsResponse;
    CreatePartitions: CreatePartitionsRequest, CreatePartitionsResponse;
    DescribeConfigs: DescribeConfigsRequest, DescribeConfigsResponse;
    DescribeCluster: DescribeClusterRequest, DescribeClusterResponse;
    ChangeVoter: ChangeVoterRequest, ChangeVoterResponse;
    RemoveBroker: RemoveBrokerRequest, RemoveBrokerResponse;
    DescribeReplicas: DescribeReplicasRequest, DescribeReplicasResponse, ReplicasWithDamage;
    ElectLeaders: ElectLeadersRequest, ElectLeadersResponse;
    Reassign: ReassignRequest, ReassignWithPins, ReassignResponse;
    DrainBroker: DrainBrokerRequest, DrainBrokerResponse;
    MoveToShards: MoveToShardsRequest, MoveToShardsResponse;
    FinalizeUpgrade: FinalizeUpgradeRequest, FinalizeUpgradeResponse;
    AlterBrokerConfigs: AlterBrokerConfigsRequest, AlterBrokerConfigsResponse;
    DescribeBalance: DescribeBalanceRequest, DescribeBalanceResponse;
    DescribeRemoteLogs: DescribeRemoteLogsRequest, DescribeRemoteLogsResponse;
    RestoreTopic: RestoreTopicRequest, RestoreTopicResponse;
    Mirrors: MirrorsRequest, MirrorsResponse;
    MirrorAppend: MirrorAppendRequest, MirrorAppendResponse;
    MirrorOffsetCommit: MirrorOffsetCommitRequest, MirrorOffsetCommitResponse;
    DeleteRecords: DeleteRecordsRequest, DeleteRecordsResponse;
    OffsetDelete: OffsetDeleteRequest, OffsetDeleteResponse;
    ListGroups: ListGroupsRequest, ListGroupsResponse;
    DescribeGroups: DescribeGroupsRequest, DescribeGroupsResponse;
    DeleteGroups: DeleteGroupsRequest, DeleteGroupsResponse;
    ShareGroups: ShareGroupsRequest, ShareGroupsResponse;
    ListTransactions: ListTransactionsRequest, ListTransactionsResponse;
    DescribeTransactions: DescribeTransactionsRequest, DescribeTransactionsResponse;
    DescribeProducers: DescribeProducersRequest, DescribeProducersResponse;
    AbortTransaction: AbortTransactionRequest, AbortTransactionResponse;
    DescribeUsers: DescribeUsersRequest, DescribeUsersResponse;
    AlterUsers: AlterUsersRequest, AlterUsersResponse;
    DescribeAcls: DescribeAclsRequest, DescribeAclsResponse;
    AlterAcls: AlterAclsRequest, AlterAclsResponse;
    DescribeQuotas: DescribeQuotasRequest, DescribeQuotasResponse;
    AlterQuotas: AlterQuotasRequest, AlterQuotasResponse;
    DescribeNode: DescribeNodeRequest, DescribeNodeResponse;
    DescribeShard: DescribeShardRequest, DescribeShardResponse;
    DescribeTraffic: DescribeTrafficRequest, DescribeTrafficResponse;
}
