//! Broker and quorum admin APIs. DescribeCluster reads brokers from the image and the quorum from
//! the metadata thread; the others are forwarded to the controller.

use std::rc::Rc;

use corelog_metadata::SettingsOwner;
use corelog_metadata::cluster::{ControllerError, MemberView, VoterChange};
use corelog_metadata::command::{AlterSettings, Command, ConfigChange, Outcome, TopicError};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    AlterBrokerConfigsRequest, AlterBrokerConfigsResponse, ChangeVoterRequest, ChangeVoterResponse,
    DescribeClusterResponse, FinalizeUpgradeRequest, FinalizeUpgradeResponse, QuorumMember,
    RegisteredBroker, RemoveBrokerRequest, RemoveBrokerResponse,
};
use corelog_security::Operation;
use corelog_types::ApiError;

use crate::access::Access;
use crate::local_address::LocalAddress;
use crate::topics::wrong_outcome;

/// # Errors
/// The broker is stopping.
pub(super) async fn describe(
    access: Rc<Access>,
    local_address: LocalAddress,
) -> Result<DescribeClusterResponse, ApiError> {
    access.check_cluster(Operation::Describe)?;
    let view = access.router().quorum().await.map_err(rejection)?;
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
    access: Rc<Access>,
    request: ChangeVoterRequest,
) -> Result<ChangeVoterResponse, ApiError> {
    let change = VoterChange {
        broker: request.id,
        directory: None,
        votes: request.votes,
    };
    let (error, error_message) = match access.change_voters(change).await {
        Ok(()) => (ErrorCode::None, None),
        Err(ControllerError::Refused { code, message }) => (code, Some(message)),
        Err(error) => return Err(rejection(error)),
    };
    Ok(ChangeVoterResponse {
        error,
        error_message,
    })
}

/// # Errors
/// The controller did not decide.
pub(super) async fn remove_broker(
    access: Rc<Access>,
    request: RemoveBrokerRequest,
) -> Result<RemoveBrokerResponse, ApiError> {
    let command = Command::UnregisterBroker {
        id: request.id,
        abandon_partitions: request.abandon_partitions,
    };
    let (error, error_message, abandoned) = match access.send_to_controller(command).await {
        Ok(Outcome::UnregisterBroker(Ok(abandoned))) => (ErrorCode::None, None, abandoned),
        Ok(Outcome::UnregisterBroker(Err(error))) => (error.code, Some(error.message), 0),
        Err(ControllerError::Refused { code, message }) => (code, Some(message), 0),
        other => return Err(wrong_outcome(other)),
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
    access: Rc<Access>,
    request: FinalizeUpgradeRequest,
) -> Result<FinalizeUpgradeResponse, ApiError> {
    let command = Command::Finalize {
        level: Some(request.level),
        validate_only: request.validate_only,
    };
    let (error, error_message) = match access.send_to_controller(command).await {
        Ok(Outcome::Finalize(result)) => code_and_message(result.err()),
        other => return Err(wrong_outcome(other)),
    };
    Ok(FinalizeUpgradeResponse {
        error,
        error_message,
    })
}

/// # Errors
/// The controller did not decide.
pub(super) async fn alter_broker_configs(
    access: Rc<Access>,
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
    let command = Command::AlterSettings {
        owners: vec![AlterSettings {
            owner,
            changes: changes.collect(),
        }],
        validate_only: false,
    };
    let (error, error_message) = match access.send_to_controller(command).await {
        Ok(Outcome::AlterSettings(results)) => {
            code_and_message(results.into_iter().find_map(Result::err))
        }
        other => return Err(wrong_outcome(other)),
    };
    Ok(AlterBrokerConfigsResponse {
        error,
        error_message,
    })
}

fn code_and_message(error: Option<TopicError>) -> (ErrorCode, Option<String>) {
    error.map_or((ErrorCode::None, None), |it| (it.code, Some(it.message)))
}

fn rejection(error: ControllerError) -> ApiError {
    ApiError::new(error.code(), error.to_string())
}
