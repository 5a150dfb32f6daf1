//! AddRaftVoter and RemoveRaftVoter (KIP-853).
//!
//! Nodes register their own addresses when they join, so the request's listeners are ignored. The
//! response waits until the change is committed.

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_metadata::DirectoryId;
use corelog_metadata::cluster::{ControllerError, VoterChange};
use corelog_protocol::kafka::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_types::ApiError;

use crate::errors::command_error;
use crate::operations::cluster::ClusterAdmin;

pub(super) async fn add(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AddRaftVoterRequest<'_> = context.decode()?;
    let voter = (request.voter_id, request.voter_directory_id);
    let rejection = change(context, request.cluster_id, voter, true).await.err();
    Ok(context.reply(&AddRaftVoterResponse {
        error_code: context.record_error(rejection.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: rejection.as_ref().map(|it| &*it.message),
        ..Default::default()
    }))
}

pub(super) async fn remove(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: RemoveRaftVoterRequest<'_> = context.decode()?;
    let voter = (request.voter_id, request.voter_directory_id);
    let rejection = change(context, request.cluster_id, voter, false)
        .await
        .err();
    Ok(context.reply(&RemoveRaftVoterResponse {
        error_code: context.record_error(rejection.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: rejection.as_ref().map(|it| &*it.message),
        ..Default::default()
    }))
}

async fn change(
    context: &RequestContext,
    cluster_id: Option<&str>,
    (id, directory): (i32, TopicId),
    votes: bool,
) -> Result<(), ApiError> {
    let admin = ClusterAdmin::new(context.access())?;
    let router = context.router();
    let image = router.image();
    if let Some(other) = cluster_id.filter(|it| *it != &*image.cluster_id) {
        let message = format!("this is cluster {}, not {other}", image.cluster_id);
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
    }
    let Some(broker) = context.nodes(&image).member(id) else {
        let message = format!("no node has the id {id}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    };
    let directory =
        (directory != TopicId::ZERO).then(|| DirectoryId::from_bytes(*directory.as_bytes()));
    if router.is_outdated() {
        return Err(command_error(ControllerError::NoController));
    }
    // Kafka's tools expect an error for a no-op.
    let view = router.quorum().await.map_err(command_error)?;
    let voter = view
        .members
        .iter()
        .find(|it| it.broker == broker && it.is_voter);
    let is_meant = voter.is_some_and(|voter| directory.is_none_or(|it| it == voter.directory));
    if votes && voter.is_some() {
        let message = format!("node {id} is a voter already");
        return Err(ApiError::new(ErrorCode::DuplicateVoter, message));
    }
    if !votes && !is_meant {
        let message = format!(
            "no voter has the id {id} and that directory id: describe the quorum to see them"
        );
        return Err(ApiError::new(ErrorCode::VoterNotFound, message));
    }
    let change = VoterChange {
        broker,
        directory,
        votes,
    };
    admin.change_voters(change).await.map_err(command_error)
}
