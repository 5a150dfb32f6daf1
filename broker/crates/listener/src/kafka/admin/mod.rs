//! Admin APIs for topics, configs, records and the cluster.
//!
//! Any broker accepts them. Changes are forwarded to the controller, and the response waits until
//! all of this broker's shards have applied them. That wait has its own limit, so it ignores the
//! request's timeout.

pub(super) mod acls;
mod alter_configs;
mod alter_replica_log_dirs;
mod assignment;
mod broker_names;
mod certificate_reload;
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
mod elect_leaders;
mod list_config_resources;
mod listener_configs;
pub(super) mod quotas;
mod reassignments;
mod settings;
mod unregister_broker;
pub(super) mod users;
pub(super) mod voters;

pub(super) use alter_configs::{
    incrementally as alter_configs_incrementally, replace as alter_configs,
};
pub(super) use alter_replica_log_dirs::handle as alter_replica_log_dirs;
pub(super) use create_partitions::handle as create_partitions;
pub(super) use create_topics::handle as create_topics;
pub(super) use delete_records::handle as delete_records;
pub(super) use delete_topics::handle as delete_topics;
pub(super) use describe_cluster::handle as describe_cluster;
pub(super) use describe_configs::handle as describe_configs;
pub(super) use describe_log_dirs::handle as describe_log_dirs;
pub(super) use describe_producers::handle as describe_producers;
pub(super) use describe_quorum::handle as describe_quorum;
pub(super) use describe_topic_partitions::handle as describe_topic_partitions;
pub(super) use elect_leaders::handle as elect_leaders;
pub(super) use list_config_resources::handle as list_config_resources;
pub(super) use reassignments::{
    alter as alter_partition_reassignments, list as list_partition_reassignments,
};
pub(super) use unregister_broker::handle as unregister_broker;

use std::collections::BTreeSet;

use corelog_metadata::TopicImage;
use corelog_metadata::command::{NamedPartition, TopicError};
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_types::ApiError;

use super::context::RequestContext;
use crate::security_admin::SecurityAdmin;

/// Executes the valid items as one command. Returns a result for every item, in the original order.
async fn execute_valid<W, T>(
    items: Vec<Result<W, ApiError>>,
    execute: impl AsyncFnOnce(Vec<W>) -> Result<Vec<Result<T, TopicError>>, ApiError>,
) -> Vec<Result<T, ApiError>> {
    let mut valid_items = Vec::with_capacity(items.len());
    let checks: Vec<Result<(), ApiError>> = items
        .into_iter()
        .map(|item| item.map(|item| valid_items.push(item)))
        .collect();
    if valid_items.is_empty() {
        return checks
            .into_iter()
            .filter_map(|it| Some(Err(it.err()?)))
            .collect();
    }
    let mut outcomes = match execute(valid_items).await {
        Ok(outcomes) => Ok(outcomes.into_iter()),
        Err(rejection) => Err(rejection),
    };
    let checks = checks.into_iter().filter_map(|check| {
        Some(match (check, &mut outcomes) {
            (Err(rejection), _) => Err(rejection),
            (Ok(()), Err(rejection)) => Err(rejection.clone()),
            (Ok(()), Ok(outcomes)) => outcomes.next()?.map_err(rejection),
        })
    });
    checks.collect()
}

/// Checks that a partition exists and is not in `named` yet, which bounds what is sent to the
/// controller. The error messages are constant, because a partition takes four bytes of a request
/// while its topic's name may take 32 KiB.
fn named_partition(
    topic: Option<&TopicImage>,
    index: i32,
    named: &mut BTreeSet<(TopicId, i32)>,
) -> Result<NamedPartition, ApiError> {
    let unknown =
        |message: &'static str| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = topic.ok_or_else(|| unknown("there is no such topic"))?;
    if !topic.has_partition(index) {
        return Err(unknown("the topic has no such partition"));
    }
    if !named.insert((topic.id, index)) {
        let message = "the request names this partition twice";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(NamedPartition {
        topic: topic.name.to_string(),
        partition: PartitionIndex::new(index),
    })
}

fn rejection(error: TopicError) -> ApiError {
    ApiError::new(error.code, error.message)
}

fn security_admin(context: &RequestContext) -> SecurityAdmin {
    SecurityAdmin::for_kafka(&context.connection.access)
}
