//! Broker and quorum admin APIs. DescribeCluster reads brokers from the image and the quorum from
//! the metadata thread; the others are forwarded to the controller.

use corelog_listener::{Access, LocalAddress};
use corelog_metadata::SettingsOwner;
use corelog_metadata::cluster::{ControllerError, MemberView, VoterChange};
use corelog_metadata::command::{AlterSettings, ConfigChange, TopicError};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    AlterBrokerConfigsRequest, AlterBrokerConfigsResponse, ChangeVoterRequest, ChangeVoterResponse,
    DescribeClusterResponse, FinalizeUpgradeRequest, FinalizeUpgradeResponse, QuorumMember,
    RegisteredBroker, RemoveBrokerRequest, RemoveBrokerResponse,
};
use corelog_types::ApiError;

use super::error_parts;
use crate::errors::command_error;
use crate::operations::cluster::{ClusterAdmin, quorum};
use crate::operations::configs::{self, Scope};

/// # Errors
/// The broker is stopping.
pub(super) async fn describe(
    access: &Access,
    local_address: &LocalAddress,
) -> Result<DescribeClusterResponse, ApiError> {
    let view = quorum(access).await?;
    let image = access.router().image();
    let brokers = image.brokers.values().map(|broker| {
        let (host, port) = local_address.native_address(broker);
        RegisteredBroker {
            id: broker.id,
            host,
            port,
            shards: broker.shards,
            rack: broker.rack.clone(),
            fenced: broker.fenced,
        }
    });
    Ok(DescribeClusterResponse {
        cluster_id: image.cluster_id.to_string(),
        seen_by: view.seen_by,
        controller: view.controller,
        term: view.term,
        committed: view.committed,
        brokers: brokers.collect(),
        members: view.members.into_iter().map(member).collect(),
    })
}

fn member(member: MemberView) -> QuorumMember {
    let silent_ms = member.silent_for.map(|silence| silence.as_millis());
    QuorumMember {
        id: member.broker,
        voter: member.is_voter,
        address: member.address.map(|address| address.to_string()),
        holds: member.holds,
        silent_ms: silent_ms.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
        version: member.version,
        trouble: member.trouble,
    }
}

/// # Errors
/// The controller did not decide.
pub(super) async fn change_voter(
    access: &Access,
    request: ChangeVoterRequest,
) -> Result<ChangeVoterResponse, ApiError> {
    let change = VoterChange {
        broker: request.id,
        directory: None,
        votes: request.votes,
    };
    let (error, error_message) = match ClusterAdmin::new(access) {
        Ok(admin) => match admin.change_voters(change).await {
            Ok(()) => (ErrorCode::None, None),
            Err(error) => refusal(error)?,
        },
        Err(denial) => error_parts(denial),
    };
    Ok(ChangeVoterResponse {
        error,
        error_message,
    })
}

/// # Errors
/// The controller did not decide.
pub(super) async fn remove_broker(
    access: &Access,
    request: RemoveBrokerRequest,
) -> Result<RemoveBrokerResponse, ApiError> {
    let (id, abandons) = (request.id, request.abandon_partitions);
    let ((error, error_message), abandoned) = match ClusterAdmin::new(access) {
        Ok(admin) => match admin.remove_broker(id, abandons).await {
            Ok(Ok(abandoned)) => ((ErrorCode::None, None), abandoned),
            Ok(Err(error)) => (code_and_message(Some(error)), 0),
            Err(error) => (refusal(error)?, 0),
        },
        Err(denial) => (error_parts(denial), 0),
    };
    Ok(RemoveBrokerResponse {
        error,
        error_message,
        abandoned: u32::try_from(abandoned).unwrap_or(u32::MAX),
    })
}

/// # Errors
/// The controller did not decide.
pub(super) async fn finalize_upgrade(
    access: &Access,
    request: FinalizeUpgradeRequest,
) -> Result<FinalizeUpgradeResponse, ApiError> {
    let admin = ClusterAdmin::new(access)?;
    let result = admin.finalize(request.level, request.validate_only).await;
    let (error, error_message) = code_and_message(result.map_err(command_error)?.err());
    Ok(FinalizeUpgradeResponse {
        error,
        error_message,
    })
}

/// # Errors
/// The controller did not decide.
pub(super) async fn alter_broker_configs(
    access: &Access,
    request: AlterBrokerConfigsRequest,
) -> Result<AlterBrokerConfigsResponse, ApiError> {
    let owner = match request.broker {
        None => SettingsOwner::AllBrokers,
        Some(id) if access.router().image().brokers.contains_key(&id) => SettingsOwner::Broker(id),
        Some(id) => {
            return Ok(AlterBrokerConfigsResponse {
                error: ErrorCode::BrokerIdNotRegistered,
                error_message: Some(format!("there is no broker {id}")),
            });
        }
    };
    let changes = request.changes.into_iter().map(|it| ConfigChange {
        name: it.name,
        value: it.value,
    });
    let changes = changes.collect();
    let (error, error_message) = match Scope::Cluster.check_alter(access) {
        Ok(permit) => {
            let owners = vec![(permit, AlterSettings { owner, changes })];
            let results = configs::alter_settings(access, owners, false).await;
            let results = results.map_err(command_error)?;
            code_and_message(results.into_iter().find_map(Result::err))
        }
        Err(denial) => error_parts(denial),
    };
    Ok(AlterBrokerConfigsResponse {
        error,
        error_message,
    })
}

fn code_and_message(error: Option<TopicError>) -> (ErrorCode, Option<String>) {
    error.map_or((ErrorCode::None, None), |it| (it.code, Some(it.message)))
}

/// The response carries a refusal. Any other error fails the request as a whole.
fn refusal(error: ControllerError) -> Result<(ErrorCode, Option<String>), ApiError> {
    match error {
        ControllerError::Refused { code, message } => Ok((code, Some(message))),
        error => Err(command_error(error)),
    }
}
