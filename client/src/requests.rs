//! Maps each request type to its response type.

use corelog_protocol::native::{
    AbortTransactionRequest, AbortTransactionResponse, AlterAclsRequest, AlterAclsResponse,
    AlterBrokerConfigsRequest, AlterBrokerConfigsResponse, AlterQuotasRequest, AlterQuotasResponse,
    AlterTopicConfigsRequest, AlterTopicConfigsResponse, AlterUsersRequest, AlterUsersResponse,
    ApiVersionsRequest, ApiVersionsResponse, AuthenticateRequest, AuthenticateResponse,
    ChangeVoterRequest, ChangeVoterResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeAclsRequest, DescribeAclsResponse, DescribeClusterRequest, DescribeClusterResponse,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    DescribeProducersRequest, DescribeProducersResponse, DescribeQuotasRequest,
    DescribeQuotasResponse, DescribeReplicasRequest, DescribeTopicsRequest, DescribeTopicsResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribeUsersRequest,
    DescribeUsersResponse, DrainBrokerRequest, DrainBrokerResponse, ElectLeadersRequest,
    ElectLeadersResponse, EndTransactionRequest, EndTransactionResponse, FinalizeUpgradeRequest,
    FinalizeUpgradeResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    FindTransactionCoordinatorRequest, FindTransactionCoordinatorResponse, HelloFromRack,
    HelloWithToken, InitProducerIdRequest, InitProducerIdResponse, InitTransactionsRequest,
    InitTransactionsResponse, ListGroupsRequest, ListGroupsResponse, ListOffsetsRequest,
    ListOffsetsResponse, ListTransactionsRequest, ListTransactionsResponse, MetadataRequest,
    MetadataResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse, ReassignRequest,
    ReassignResponse, RemoveBrokerRequest, RemoveBrokerResponse, ReplicasWithDamage,
    StableOffsetFetchRequest, StableOffsetFetchResponse, TransactionOffsetCommitRequest,
    TransactionOffsetCommitResponse, UnsubscribeRequest, UnsubscribeResponse,
};

use crate::connection::Request;

macro_rules! impl_request {
    ($($request:ty => $response:ty,)*) => {
        $(impl Request for $request {
            type Response = $response;
        })*
    };
}

impl_request! {
    HelloFromRack => HelloWithToken,
    AuthenticateRequest => AuthenticateResponse,
    ApiVersionsRequest => ApiVersionsResponse,
    MetadataRequest => MetadataResponse,
    CreateTopicsRequest => CreateTopicsResponse,
    DeleteTopicsRequest => DeleteTopicsResponse,
    DescribeTopicsRequest => DescribeTopicsResponse,
    AlterTopicConfigsRequest => AlterTopicConfigsResponse,
    CreatePartitionsRequest => CreatePartitionsResponse,
    DescribeConfigsRequest => DescribeConfigsResponse,
    InitProducerIdRequest => InitProducerIdResponse,
    ListOffsetsRequest => ListOffsetsResponse,
    DeleteRecordsRequest => DeleteRecordsResponse,
    UnsubscribeRequest => UnsubscribeResponse,
    FindCoordinatorRequest => FindCoordinatorResponse,
    ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse,
    OffsetCommitRequest => OffsetCommitResponse,
    OffsetFetchRequest => OffsetFetchResponse,
    OffsetDeleteRequest => OffsetDeleteResponse,
    ListGroupsRequest => ListGroupsResponse,
    DescribeGroupsRequest => DescribeGroupsResponse,
    DeleteGroupsRequest => DeleteGroupsResponse,
    FindTransactionCoordinatorRequest => FindTransactionCoordinatorResponse,
    InitTransactionsRequest => InitTransactionsResponse,
    EndTransactionRequest => EndTransactionResponse,
    TransactionOffsetCommitRequest => TransactionOffsetCommitResponse,
    StableOffsetFetchRequest => StableOffsetFetchResponse,
    ListTransactionsRequest => ListTransactionsResponse,
    DescribeTransactionsRequest => DescribeTransactionsResponse,
    DescribeProducersRequest => DescribeProducersResponse,
    AbortTransactionRequest => AbortTransactionResponse,
    DescribeClusterRequest => DescribeClusterResponse,
    ChangeVoterRequest => ChangeVoterResponse,
    RemoveBrokerRequest => RemoveBrokerResponse,
    DescribeReplicasRequest => ReplicasWithDamage,
    ElectLeadersRequest => ElectLeadersResponse,
    ReassignRequest => ReassignResponse,
    DrainBrokerRequest => DrainBrokerResponse,
    FinalizeUpgradeRequest => FinalizeUpgradeResponse,
    AlterBrokerConfigsRequest => AlterBrokerConfigsResponse,
    DescribeUsersRequest => DescribeUsersResponse,
    AlterUsersRequest => AlterUsersResponse,
    DescribeAclsRequest => DescribeAclsResponse,
    AlterAclsRequest => AlterAclsResponse,
    DescribeQuotasRequest => DescribeQuotasResponse,
    AlterQuotasRequest => AlterQuotasResponse,
}
