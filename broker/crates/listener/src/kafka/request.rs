//! Dispatches Kafka requests to their handlers.

use corelog_protocol::kafka::KafkaApi;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::call::{RequestContext, Response};
use super::sender::Finished;
use super::{
    admin, api_versions, features, fetch, groups, list_offsets, metadata, offset_for_leader_epoch,
    produce, sasl, transactions,
};
use crate::close::CloseReason;
use crate::flow::InFlight;

/// Starts a request. A produce is queued on its partitions before this returns.
pub(super) fn start(
    context: RequestContext,
    mut in_flight: InFlight,
) -> LocalBoxFuture<'static, Finished> {
    // Produce and Fetch have their own futures, since that of `execute` fits the largest handler.
    match call.api {
        KafkaApi::Produce => match produce::start(call) {
            Ok(response) => response
                .map(|response| finished(Ok(response), in_flight))
                .boxed_local(),
            Err(close) => std::future::ready(finished(Err(close), in_flight)).boxed_local(),
        },
        KafkaApi::Fetch => async move {
            let response = fetch::handle(call, &mut in_flight).await;
            finished(response, in_flight)
        }
        .boxed_local(),
        _ => async move { finished(execute(call).await, in_flight) }.boxed_local(),
    }
}

fn finished(response: Result<Response, CloseReason>, in_flight: InFlight) -> Finished {
    Finished {
        response: response.unwrap_or_else(Response::Close),
        in_flight,
    }
}

async fn execute(call: RequestContext) -> Result<Response, CloseReason> {
    match call.api {
        KafkaApi::ApiVersions => api_versions::handle(&call),
        KafkaApi::Metadata => metadata::handle(&call).await,
        KafkaApi::ListOffsets => list_offsets::handle(&call).await,
        KafkaApi::OffsetForLeaderEpoch => offset_for_leader_epoch::handle(&call).await,
        KafkaApi::InitProducerId => transactions::init_producer_id(&call).await,
        KafkaApi::AddPartitionsToTxn => transactions::add_partitions(&call).await,
        KafkaApi::AddOffsetsToTxn => transactions::add_offsets(&call).await,
        KafkaApi::TxnOffsetCommit => transactions::commit_offsets(&call).await,
        KafkaApi::EndTxn => transactions::end(&call).await,
        KafkaApi::WriteTxnMarkers => transactions::write_markers(&call).await,
        KafkaApi::ListTransactions => transactions::list(&call).await,
        KafkaApi::DescribeTransactions => transactions::describe(&call).await,
        KafkaApi::FindCoordinator => groups::find_coordinator(&call).await,
        KafkaApi::JoinGroup => groups::join(call).await,
        KafkaApi::SyncGroup => groups::sync(call).await,
        KafkaApi::Heartbeat => groups::heartbeat(&call).await,
        KafkaApi::LeaveGroup => groups::leave(&call).await,
        KafkaApi::OffsetCommit => groups::commit(&call).await,
        KafkaApi::OffsetFetch => groups::fetch(&call).await,
        KafkaApi::OffsetDelete => groups::delete_offsets(&call).await,
        KafkaApi::ListGroups => groups::list(&call).await,
        KafkaApi::DescribeGroups => groups::describe(&call).await,
        KafkaApi::DeleteGroups => groups::delete(&call).await,
        KafkaApi::ConsumerGroupHeartbeat => groups::consumer_heartbeat(&call).await,
        KafkaApi::ConsumerGroupDescribe => groups::describe_consumer(&call).await,
        KafkaApi::CreateTopics => admin::create_topics(&call).await,
        KafkaApi::DeleteTopics => admin::delete_topics(&call).await,
        KafkaApi::CreatePartitions => admin::create_partitions(&call).await,
        KafkaApi::DeleteRecords => admin::delete_records(&call).await,
        KafkaApi::DescribeConfigs => admin::describe_configs(&call).await,
        KafkaApi::AlterConfigs => admin::alter_configs(&call).await,
        KafkaApi::IncrementalAlterConfigs => admin::alter_configs_incrementally(&call).await,
        KafkaApi::DescribeCluster => admin::describe_cluster(&call),
        KafkaApi::DescribeLogDirs => admin::describe_log_dirs(&call).await,
        KafkaApi::DescribeTopicPartitions => admin::describe_topic_partitions(&call),
        KafkaApi::DescribeProducers => admin::describe_producers(&call).await,
        KafkaApi::DescribeAcls => admin::acls::describe(&call),
        KafkaApi::CreateAcls => admin::acls::create(&call),
        KafkaApi::DeleteAcls => admin::acls::delete(&call),
        KafkaApi::DescribeUserScramCredentials => admin::accounts::describe_users(&call),
        KafkaApi::DescribeClientQuotas => admin::accounts::describe_quotas(&call),
        KafkaApi::DescribeQuorum => admin::describe_quorum(&call).await,
        KafkaApi::AddRaftVoter => admin::voters::add(&call).await,
        KafkaApi::RemoveRaftVoter => admin::voters::remove(&call).await,
        KafkaApi::ListConfigResources => admin::list_config_resources(&call),
        KafkaApi::ElectLeaders => admin::elect_leaders(&call).await,
        KafkaApi::AlterReplicaLogDirs => admin::alter_replica_log_dirs(&call),
        KafkaApi::UnregisterBroker => admin::unregister_broker(&call).await,
        KafkaApi::UpdateFeatures => features::update(&call).await,
        KafkaApi::AlterPartitionReassignments => admin::alter_partition_reassignments(&call).await,
        KafkaApi::ListPartitionReassignments => admin::list_partition_reassignments(&call),
        KafkaApi::SaslHandshake => sasl::handshake(&call),
        KafkaApi::SaslAuthenticate => sasl::authenticate(&call),
        KafkaApi::Produce | KafkaApi::Fetch => unreachable!("dispatched by `start`"),
        // The test `every_api_has_a_handler` fails if an API ends here.
        _ => Err(CloseReason::UnknownApi {
            key: context.api.key(),
            version: context.version,
        }),
    }
}
