//! Kafka protocol requests and responses.
//!
//! Structs and fields are named after the JSON schemas of Apache Kafka 4
//! (`clients/src/main/resources/common/message`). Versions that Kafka 4 has removed are omitted.
#![allow(missing_docs, reason = "the fields are those of Kafka's schemas")]
#![allow(
    elided_lifetimes_in_paths,
    reason = "no macro can tell which messages borrow"
)]

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod add_raft_voter;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_user_scram_credentials;
pub mod api_versions;
pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod create_acls;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_acls;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_topic_partitions;
pub mod describe_transactions;
pub mod describe_user_scram_credentials;
pub mod elect_leaders;
pub mod end_txn;
pub mod fetch;
pub mod find_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
pub mod join_group;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod list_transactions;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod produce;
pub mod remove_raft_voter;
pub mod sasl_authenticate;
pub mod sasl_handshake;
pub mod sync_group;
pub mod txn_offset_commit;
pub mod unregister_broker;
pub mod update_features;
pub mod write_txn_markers;

// The messages of share groups gain fields with most of Kafka's releases, so they are no stable API.
#[doc(hidden)]
pub mod alter_share_group_offsets;
#[doc(hidden)]
pub mod delete_share_group_offsets;
#[doc(hidden)]
pub mod describe_share_group_offsets;
#[doc(hidden)]
pub mod share_acknowledge;
#[doc(hidden)]
pub mod share_fetch;
#[doc(hidden)]
pub mod share_group_describe;
#[doc(hidden)]
pub mod share_group_heartbeat;

#[cfg(test)]
mod hostile;
#[cfg(test)]
mod tests;

macro_rules! apis {
    ($(
        $(#[$attribute:meta])*
        $name:ident = $key:literal, $module:ident::{$request:ident, $response:ident};
    )*) => {
        $($(#[$attribute])* pub use $module::{$request, $response};)*

        /// Passes the names of all messages to another macro.
        #[cfg(test)]
        macro_rules! with_messages {
            ($then:ident) => { $then! { $($request $response)* } };
        }
        #[cfg(test)]
        use with_messages;

        /// The supported Kafka APIs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        #[non_exhaustive]
        pub enum KafkaApi {
            $($name = $key,)*
        }

        impl KafkaApi {
            /// All of them, in order of their keys.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The API of a key, if it is one of these.
            #[must_use]
            #[inline]
            pub const fn from_key(key: i16) -> Option<Self> {
                match key {
                    $($key => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Its key on the wire.
            #[must_use]
            pub const fn key(self) -> i16 {
                self as i16
            }

            /// Its name, as Kafka's documentation spells it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// The versions that can be read and written here.
            #[must_use]
            #[inline]
            pub fn versions(self) -> std::ops::RangeInclusive<i16> {
                match self {
                    $(Self::$name => <$request as KafkaMessage<'_>>::VERSIONS,)*
                }
            }

            /// The versions advertised in ApiVersions.
            ///
            /// As in Kafka 4, Produce is advertised from version 0 although versions below 3 are
            /// rejected. Otherwise librdkafka assumes that the broker does not support compression
            /// (KAFKA-18659).
            #[must_use]
            pub fn advertised_versions(self) -> std::ops::RangeInclusive<i16> {
                let taken = self.versions();
                match self {
                    Self::Produce => 0..=*taken.end(),
                    _ => taken,
                }
            }

            /// True for versions with tagged fields, and lengths as varints.
            #[must_use]
            #[inline]
            pub const fn is_flexible(self, version: i16) -> bool {
                version >= match self {
                    $(Self::$name => <$request as KafkaMessage<'_>>::FLEXIBLE_FROM,)*
                }
            }
        }

        $(const _: () = {
            assert!(<$request as KafkaMessage<'_>>::FLEXIBLE_FROM == <$response as KafkaMessage<'_>>::FLEXIBLE_FROM);
        };)*
    };
}

use crate::kafka::KafkaMessage;

apis! {
    Produce = 0, produce::{ProduceRequest, ProduceResponse};
    Fetch = 1, fetch::{FetchRequest, FetchResponse};
    ListOffsets = 2, list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
    Metadata = 3, metadata::{MetadataRequest, MetadataResponse};
    OffsetCommit = 8, offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
    OffsetFetch = 9, offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
    FindCoordinator = 10, find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
    JoinGroup = 11, join_group::{JoinGroupRequest, JoinGroupResponse};
    Heartbeat = 12, heartbeat::{HeartbeatRequest, HeartbeatResponse};
    LeaveGroup = 13, leave_group::{LeaveGroupRequest, LeaveGroupResponse};
    SyncGroup = 14, sync_group::{SyncGroupRequest, SyncGroupResponse};
    DescribeGroups = 15, describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
    ListGroups = 16, list_groups::{ListGroupsRequest, ListGroupsResponse};
    SaslHandshake = 17, sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
    ApiVersions = 18, api_versions::{ApiVersionsRequest, ApiVersionsResponse};
    CreateTopics = 19, create_topics::{CreateTopicsRequest, CreateTopicsResponse};
    DeleteTopics = 20, delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
    DeleteRecords = 21, delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
    InitProducerId = 22, init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
    OffsetForLeaderEpoch = 23, offset_for_leader_epoch::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
    AddPartitionsToTxn = 24, add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
    AddOffsetsToTxn = 25, add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
    EndTxn = 26, end_txn::{EndTxnRequest, EndTxnResponse};
    WriteTxnMarkers = 27, write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
    TxnOffsetCommit = 28, txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
    DescribeAcls = 29, describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
    CreateAcls = 30, create_acls::{CreateAclsRequest, CreateAclsResponse};
    DeleteAcls = 31, delete_acls::{DeleteAclsRequest, DeleteAclsResponse};
    DescribeConfigs = 32, describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
    AlterConfigs = 33, alter_configs::{AlterConfigsRequest, AlterConfigsResponse};
    AlterReplicaLogDirs = 34, alter_replica_log_dirs::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
    DescribeLogDirs = 35, describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
    SaslAuthenticate = 36, sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
    CreatePartitions = 37, create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
    DeleteGroups = 42, delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
    ElectLeaders = 43, elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
    IncrementalAlterConfigs = 44, incremental_alter_configs::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
    AlterPartitionReassignments = 45, alter_partition_reassignments::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
    ListPartitionReassignments = 46, list_partition_reassignments::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
    OffsetDelete = 47, offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
    DescribeClientQuotas = 48, describe_client_quotas::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
    AlterClientQuotas = 49, alter_client_quotas::{AlterClientQuotasRequest, AlterClientQuotasResponse};
    DescribeUserScramCredentials = 50, describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
    AlterUserScramCredentials = 51, alter_user_scram_credentials::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
    DescribeQuorum = 55, describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse};
    UpdateFeatures = 57, update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse};
    DescribeCluster = 60, describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
    DescribeProducers = 61, describe_producers::{DescribeProducersRequest, DescribeProducersResponse};
    UnregisterBroker = 64, unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
    DescribeTransactions = 65, describe_transactions::{DescribeTransactionsRequest, DescribeTransactionsResponse};
    ListTransactions = 66, list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
    ConsumerGroupHeartbeat = 68, consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
    ConsumerGroupDescribe = 69, consumer_group_describe::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
    ListConfigResources = 74, list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};
    DescribeTopicPartitions = 75, describe_topic_partitions::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
    #[doc(hidden)]
    ShareGroupHeartbeat = 76, share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
    #[doc(hidden)]
    ShareGroupDescribe = 77, share_group_describe::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
    #[doc(hidden)]
    ShareFetch = 78, share_fetch::{ShareFetchRequest, ShareFetchResponse};
    #[doc(hidden)]
    ShareAcknowledge = 79, share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
    AddRaftVoter = 80, add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
    RemoveRaftVoter = 81, remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
    #[doc(hidden)]
    DescribeShareGroupOffsets = 90, describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
    #[doc(hidden)]
    AlterShareGroupOffsets = 91, alter_share_group_offsets::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
    #[doc(hidden)]
    DeleteShareGroupOffsets = 92, delete_share_group_offsets::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
}
