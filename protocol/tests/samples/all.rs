//! The list of all samples, which the tests of fixtures, round trips and hostile input share.

use std::any::type_name;
use std::fmt::Debug;

use super::*;

/// A message of any type, and what the tests do with it.
pub(crate) trait Sample {
    fn type_name(&self) -> &'static str;
    fn api_key(&self, kind: FrameKind) -> ApiKey;
    fn frame(&self, kind: FrameKind, correlation_id: u32) -> Vec<u8>;
    /// Decodes a message of the same type.
    fn decode_alike(&self, metadata: &[u8]) -> Result<Box<dyn Sample>, DecodeError>;
    fn assert_decoded_from(&self, metadata: &[u8]);
}

impl<M: Message + PartialEq + Debug + 'static> Sample for M {
    fn type_name(&self) -> &'static str {
        type_name::<M>()
    }

    fn api_key(&self, kind: FrameKind) -> ApiKey {
        M::api(kind)
    }

    fn frame(&self, kind: FrameKind, correlation_id: u32) -> Vec<u8> {
        encode_frame(kind, correlation_id, self, 0)
            .unwrap()
            .to_vec()
    }

    fn decode_alike(&self, metadata: &[u8]) -> Result<Box<dyn Sample>, DecodeError> {
        Ok(Box::new(M::decode(metadata)?))
    }

    fn assert_decoded_from(&self, metadata: &[u8]) {
        assert_eq!(M::decode(metadata).as_ref(), Ok(self));
    }
}

/// A row has the kind of the frame, and the name of the fixture. The message is that of the function
/// with this name, unless the row gives another.
macro_rules! samples {
    ($($kind:ident $name:ident $(= $message:expr)?;)+) => {
        vec![$((
            concat!(stringify!($name), ".bin"),
            FrameKind::$kind,
            Box::new(samples!(@message $name $($message)?)),
        )),+]
    };
    (@message $name:ident) => { $name() };
    (@message $name:ident $message:expr) => { $message };
}

/// Every message but the error and Produce's request, which are decoded in their own ways.
pub(crate) fn all() -> Vec<(&'static str, FrameKind, Box<dyn Sample>)> {
    samples! {
        Request hello_request;
        Request hello_from_rack;
        Response hello_response;
        Request api_versions_request = ApiVersionsRequest {};
        Response api_versions_response;
        Push goodbye_push;
        Request metadata_request;
        Response metadata_response;
        Request create_topics_request;
        Response create_topics_response;
        Request delete_topics_request;
        Response delete_topics_response;
        Request describe_topics_request;
        Response describe_topics_response;
        Request alter_topic_configs_request;
        Response alter_topic_configs_response;
        Response produce_response;
        Request fetch_request;
        Response fetch_response;
        Request subscribe_request;
        Response subscribe_response = SubscribeResponse {};
        Push subscribe_push = fetch_response();
        Request subscribe_credit_request;
        Request unsubscribe_request;
        Response unsubscribe_response = UnsubscribeResponse {};
        Request list_offsets_request;
        Response list_offsets_response;
        Request delete_records_request;
        Response delete_records_response;
        Request create_partitions_request;
        Response create_partitions_response;
        Request describe_configs_request;
        Response describe_configs_response;
        Request init_producer_id_request;
        Response init_producer_id_response;
        Request find_coordinator_request;
        Response find_coordinator_response;
        Request consumer_group_heartbeat_request;
        Response consumer_group_heartbeat_response;
        Request offset_commit_request;
        Response offset_commit_response;
        Request offset_fetch_request;
        Response offset_fetch_response;
        Request offset_delete_request;
        Response offset_delete_response;
        Request list_groups_request = ListGroupsRequest {};
        Response list_groups_response;
        Request describe_groups_request;
        Response describe_groups_response;
        Request delete_groups_request;
        Response delete_groups_response;
        Request find_transaction_coordinator_request;
        Response find_transaction_coordinator_response;
        Request init_transactions_request;
        Response init_transactions_response;
        Request end_transaction_request;
        Response end_transaction_response;
        Request transaction_offset_commit_request;
        Response transaction_offset_commit_response;
        Request stable_offset_fetch_request;
        Response stable_offset_fetch_response;
        Request list_transactions_request;
        Response list_transactions_response;
        Request describe_transactions_request;
        Response describe_transactions_response;
        Request describe_producers_request;
        Response describe_producers_response;
        Request abort_transaction_request;
        Response abort_transaction_response;
        Response hello_with_token;
        Request authenticate_request;
        Response authenticate_response;
        Request describe_users_request = DescribeUsersRequest::default();
        Response describe_users_response;
        Request alter_users_request;
        Response alter_users_response = AlterUsersResponse::default();
        Request describe_acls_request;
        Response describe_acls_response;
        Request alter_acls_request;
        Response alter_acls_response;
        Request describe_quotas_request = DescribeQuotasRequest::default();
        Response describe_quotas_response;
        Request alter_quotas_request;
        Response alter_quotas_response = AlterQuotasResponse::default();
        Request describe_traffic_request;
        Response describe_traffic_response;
        Request describe_node_request;
        Response describe_node_response;
        Request describe_shard_request = DescribeShardRequest::default();
        Response describe_shard_response;
        Request describe_cluster_request = DescribeClusterRequest {};
        Response describe_cluster_response;
        Request change_voter_request;
        Response change_voter_response;
        Request remove_broker_request;
        Response remove_broker_response;
        Request describe_remote_logs_request;
        Response describe_remote_logs_response;
        Request restore_topic_request;
        Response restore_topic_response;
        Request move_to_shards_request;
        Response move_to_shards_response;
        Response describe_replicas_response_with_shards;
        Request mirrors_request;
        Request mirrors_request_to_reverse;
        Response mirrors_response;
        Request mirror_append_request;
        Response mirror_append_response;
        Request mirror_offset_commit_request;
        Response mirror_offset_commit_response = MirrorOffsetCommitResponse::from(offset_commit_response());
        Request share_groups_request;
        Response share_groups_response;
        Request share_group_heartbeat_request;
        Response share_group_heartbeat_response;
        Request share_fetch_request;
        Response share_fetch_response;
        Request describe_balance_request = DescribeBalanceRequest::default();
        Response describe_balance_response;
        Response describe_balance_response_with_space;
        Response describe_balance_response_with_automation;
        Request reassign_with_pins;
        Request describe_replicas_request;
        Response describe_replicas_response;
        Response describe_replicas_response_with_damage;
        Request elect_leaders_request;
        Response elect_leaders_response;
        Request reassign_request;
        Response reassign_response;
        Request drain_broker_request;
        Response drain_broker_response;
        Request finalize_upgrade_request;
        Response finalize_upgrade_response;
        Request alter_broker_configs_request;
        Response alter_broker_configs_response;
    }
}
