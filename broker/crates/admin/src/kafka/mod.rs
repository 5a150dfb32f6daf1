//! Kafka's admin APIs.
//!
//! Any broker accepts them. Changes are forwarded to the controller, and the response waits until
//! all of this broker's shards have applied them. That wait has its own limit, so it ignores the
//! request's timeout.

mod acls;
mod alter_configs;
mod alter_replica_log_dirs;
mod assignment;
mod broker_names;
mod certificate_reload;
mod consumer_group_describe;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_transactions;
mod elect_leaders;
mod groups;
mod items;
mod list_config_resources;
mod list_transactions;
mod listener_configs;
mod offset_delete;
mod quotas;
mod reassignments;
mod response_budget;
mod settings;
mod share_group_describe;
mod share_group_offsets;
mod unregister_broker;
mod update_features;
mod users;
mod voters;
mod write_txn_markers;

pub(crate) use response_budget::ResponseBudget;

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::kafka::KafkaApi;
use futures_util::future::LocalBoxFuture;

type Handled = Result<Response, CloseReason>;

pub(crate) fn dispatch<'a>(
    context: &'a RequestContext,
    budget: &'a ResponseBudget,
) -> LocalBoxFuture<'a, Handled> {
    let at_once = |handle: fn(&RequestContext) -> Handled| Box::pin(async move { handle(context) });
    match context.api {
        KafkaApi::CreateTopics => Box::pin(create_topics::handle(context)),
        KafkaApi::DeleteTopics => Box::pin(delete_topics::handle(context)),
        KafkaApi::CreatePartitions => Box::pin(create_partitions::handle(context)),
        KafkaApi::DeleteRecords => Box::pin(delete_records::handle(context)),
        KafkaApi::DescribeTopicPartitions => Box::pin(describe_topic_partitions::handle(context)),
        KafkaApi::DescribeConfigs => Box::pin(describe_configs::handle(context, budget)),
        KafkaApi::AlterConfigs => Box::pin(alter_configs::replace(context)),
        KafkaApi::IncrementalAlterConfigs => Box::pin(alter_configs::incrementally(context)),
        KafkaApi::ListConfigResources => at_once(list_config_resources::handle),
        KafkaApi::ListGroups => Box::pin(groups::list(context)),
        KafkaApi::DescribeGroups => Box::pin(groups::describe(context)),
        KafkaApi::DeleteGroups => Box::pin(groups::delete(context)),
        KafkaApi::ConsumerGroupDescribe => Box::pin(consumer_group_describe::handle(context)),
        KafkaApi::OffsetDelete => Box::pin(offset_delete::handle(context)),
        KafkaApi::ShareGroupDescribe => Box::pin(share_group_describe::handle(context)),
        KafkaApi::DescribeShareGroupOffsets => Box::pin(share_group_offsets::describe(context)),
        KafkaApi::AlterShareGroupOffsets => Box::pin(share_group_offsets::alter(context)),
        KafkaApi::DeleteShareGroupOffsets => Box::pin(share_group_offsets::delete(context)),
        KafkaApi::ListTransactions => Box::pin(list_transactions::handle(context)),
        KafkaApi::DescribeTransactions => Box::pin(describe_transactions::handle(context)),
        KafkaApi::DescribeProducers => Box::pin(describe_producers::handle(context)),
        KafkaApi::WriteTxnMarkers => Box::pin(write_txn_markers::handle(context)),
        KafkaApi::DescribeCluster => at_once(describe_cluster::handle),
        KafkaApi::DescribeLogDirs => Box::pin(describe_log_dirs::handle(context)),
        KafkaApi::AlterReplicaLogDirs => at_once(alter_replica_log_dirs::handle),
        KafkaApi::DescribeQuorum => Box::pin(describe_quorum::handle(context)),
        KafkaApi::AddRaftVoter => Box::pin(voters::add(context)),
        KafkaApi::RemoveRaftVoter => Box::pin(voters::remove(context)),
        KafkaApi::UnregisterBroker => Box::pin(unregister_broker::handle(context)),
        KafkaApi::UpdateFeatures => Box::pin(update_features::handle(context)),
        KafkaApi::ElectLeaders => Box::pin(elect_leaders::handle(context)),
        KafkaApi::AlterPartitionReassignments => Box::pin(reassignments::alter(context)),
        KafkaApi::ListPartitionReassignments => at_once(reassignments::list),
        KafkaApi::DescribeAcls => at_once(acls::describe),
        KafkaApi::CreateAcls => Box::pin(acls::create(context)),
        KafkaApi::DeleteAcls => Box::pin(acls::delete(context)),
        KafkaApi::DescribeUserScramCredentials => at_once(users::describe),
        KafkaApi::AlterUserScramCredentials => Box::pin(users::alter(context)),
        KafkaApi::DescribeClientQuotas => at_once(quotas::describe),
        KafkaApi::AlterClientQuotas => Box::pin(quotas::alter(context)),
        // The test `every_api_has_a_handler` fails if an API ends here.
        _ => at_once(unknown_api),
    }
}

fn unknown_api(context: &RequestContext) -> Handled {
    Err(CloseReason::UnknownApi {
        key: context.api.key(),
        version: context.version,
    })
}
