//! The admin APIs of the native protocol.

mod abort_transaction;
mod alter_topic_configs;
mod cluster;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_balance;
mod describe_configs;
mod describe_node;
mod describe_producers;
mod describe_replicas;
mod describe_shard;
mod describe_topics;
mod describe_traffic;
mod describe_transactions;
mod groups;
mod list_transactions;
mod mirrors;
mod offset_delete;
mod reassignments;
mod remote;
mod security;
mod share_groups;

use corelog_listener::Access;
use corelog_listener::native::{AdminRequest, AdminResponse, Handling};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::DescribeClusterRequest;
use corelog_protocol::native::{ApiKey, Message};
use corelog_types::ApiError;

pub(crate) fn dispatch(request: AdminRequest<'_>) -> Result<Handling, ApiError> {
    match request.api {
        ApiKey::CreateTopics => try_start(request, create_topics::handle),
        ApiKey::DeleteTopics => try_start(request, delete_topics::handle),
        ApiKey::DescribeTopics => start(request, describe_topics::handle),
        ApiKey::CreatePartitions => try_start(request, create_partitions::handle),
        ApiKey::DescribeConfigs => respond(request, describe_configs::handle),
        ApiKey::AlterTopicConfigs => try_start(request, alter_topic_configs::handle),
        ApiKey::AlterBrokerConfigs => try_start(request, cluster::alter_broker_configs),
        ApiKey::ListGroups => start(request, groups::list),
        ApiKey::DescribeGroups => start(request, groups::describe),
        ApiKey::DeleteGroups => start(request, groups::delete),
        ApiKey::ShareGroups => start(request, share_groups::handle),
        ApiKey::OffsetDelete => start(request, offset_delete::handle),
        ApiKey::ListTransactions => start(request, list_transactions::handle),
        ApiKey::DescribeTransactions => start(request, describe_transactions::handle),
        ApiKey::DescribeProducers => start(request, describe_producers::handle),
        ApiKey::AbortTransaction => start(request, abort_transaction::handle),
        ApiKey::DescribeBalance => try_start(request, describe_balance::handle),
        ApiKey::DescribeNode => try_start(request, describe_node::handle),
        ApiKey::DescribeShard => respond(request, describe_shard::handle),
        ApiKey::DescribeTraffic => try_start(request, describe_traffic::handle),
        ApiKey::DescribeReplicas => start(request, describe_replicas::handle),
        ApiKey::DescribeRemoteLogs => respond(request, remote::describe),
        ApiKey::RestoreTopic => try_start(request, remote::restore),
        ApiKey::Mirrors => try_start(request, mirrors::handle),
        ApiKey::ChangeVoter => try_start(request, cluster::change_voter),
        ApiKey::RemoveBroker => try_start(request, cluster::remove_broker),
        ApiKey::FinalizeUpgrade => try_start(request, cluster::finalize_upgrade),
        ApiKey::ElectLeaders => try_start(request, reassignments::elect_leaders),
        ApiKey::Reassign => try_start(request, reassignments::reassign),
        ApiKey::MoveToShards => try_start(request, reassignments::move_to_shards),
        ApiKey::DrainBroker => try_start(request, reassignments::drain),
        ApiKey::DescribeUsers => respond(request, security::describe_users),
        ApiKey::DescribeAcls => respond(request, security::describe_acls),
        ApiKey::DescribeQuotas => respond(request, security::describe_quotas),
        ApiKey::AlterAcls => try_start(request, security::alter_acls),
        ApiKey::AlterQuotas => try_start(request, security::alter_quotas),
        ApiKey::AlterUsers => {
            let (asked, connection) = (request.decode()?, request.connection);
            Ok(in_progress(async move {
                security::alter_users(&*connection, asked).await
            }))
        }
        ApiKey::DescribeCluster => {
            request.decode::<DescribeClusterRequest>()?;
            let connection = request.connection;
            Ok(in_progress(async move {
                cluster::describe(connection.access(), connection.local_address()).await
            }))
        }
        ApiKey::DeleteRecords => {
            let (asked, connection) = (request.decode()?, request.connection);
            let arrived_at = request.arrived_at;
            Ok(in_progress(async move {
                Ok(delete_records::handle(connection.access(), asked, arrived_at).await)
            }))
        }
        // The test `every_api_has_a_handler` fails if an API ends here.
        api => Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            format!("this broker does not serve {api}"),
        )),
    }
}

/// Calls a handler that does not wait.
fn respond<M: Message, R: AdminResponse + 'static>(
    request: AdminRequest<'_>,
    handle: fn(&Access, M) -> Result<R, ApiError>,
) -> Result<Handling, ApiError> {
    let response = handle(request.connection.access(), request.decode()?)?;
    Ok(Handling::Done(Box::new(response)))
}

/// Starts a handler that always returns its API's response.
fn start<M: Message + 'static, R: AdminResponse + 'static>(
    request: AdminRequest<'_>,
    handle: impl AsyncFnOnce(&Access, M) -> R + 'static,
) -> Result<Handling, ApiError> {
    let (asked, connection) = (request.decode()?, request.connection);
    Ok(in_progress(async move {
        Ok(handle(connection.access(), asked).await)
    }))
}

/// Starts a handler that may fail as a whole, with an error frame.
fn try_start<M: Message + 'static, R: AdminResponse + 'static>(
    request: AdminRequest<'_>,
    handle: impl AsyncFnOnce(&Access, M) -> Result<R, ApiError> + 'static,
) -> Result<Handling, ApiError> {
    let (asked, connection) = (request.decode()?, request.connection);
    Ok(in_progress(async move {
        handle(connection.access(), asked).await
    }))
}

fn in_progress<R: AdminResponse + 'static>(
    response: impl Future<Output = Result<R, ApiError>> + 'static,
) -> Handling {
    Handling::InProgress(Box::pin(async move {
        let response: Box<dyn AdminResponse> = Box::new(response.await?);
        Ok(response)
    }))
}

/// Splits a result into value, error code and message, and counts the error.
fn parts<T>(
    access: &Access,
    outcome: Result<T, ApiError>,
) -> (Option<T>, ErrorCode, Option<String>) {
    match outcome {
        Ok(value) => (Some(value), ErrorCode::None, None),
        Err(rejection) => {
            access.record_error(rejection.code);
            let (code, message) = error_parts(rejection);
            (None, code, message)
        }
    }
}

fn error_parts(rejection: ApiError) -> (ErrorCode, Option<String>) {
    (rejection.code, Some(rejection.message.into_owned()))
}
