//! AddRaftVoter and RemoveRaftVoter (KIP-853).
//!
//! Nodes register their own addresses when they join, so the request's listeners are ignored. The
//! response waits until the change is committed.

use corelog_metadata::DirectoryId;
use corelog_metadata::cluster::{ControllerError, VoterChange};
use corelog_protocol::kafka::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_types::Refusal;

use crate::close::Close;
use crate::kafka::call::{Answer, Call};

pub(in crate::kafka) async fn add(call: &Call) -> Result<Answer, Close> {
    let request: AddRaftVoterRequest<'_> = call.decode()?;
    let voter = (request.voter_id, request.voter_directory_id);
    let refusal = change(call, request.cluster_id, voter, true).await.err();
    Ok(call.reply(&AddRaftVoterResponse {
        error_code: call.code(refusal.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: refusal.as_ref().map(|it| &*it.message),
        ..Default::default()
    }))
}

pub(in crate::kafka) async fn remove(call: &Call) -> Result<Answer, Close> {
    let request: RemoveRaftVoterRequest<'_> = call.decode()?;
    let voter = (request.voter_id, request.voter_directory_id);
    let refusal = change(call, request.cluster_id, voter, false).await.err();
    Ok(call.reply(&RemoveRaftVoterResponse {
        error_code: call.code(refusal.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: refusal.as_ref().map(|it| &*it.message),
        ..Default::default()
    }))
}

async fn change(
    call: &Call,
    cluster_id: Option<&str>,
    (id, directory): (i32, TopicId),
    votes: bool,
) -> Result<(), Refusal> {
    let router = &call.server().router;
    let image = router.image();
    if let Some(other) = cluster_id.filter(|it| *it != &*image.cluster_id) {
        let message = format!("this is cluster {}, not {other}", image.cluster_id);
        return Err(Refusal::new(ErrorCode::InconsistentClusterId, message));
    }
    let Some(broker) = call.nodes(&image).member(id) else {
        let message = format!("no node has the id {id}");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    };
    let directory =
        (directory != TopicId::ZERO).then(|| DirectoryId::from_bytes(*directory.as_bytes()));
    let refusal = |error: ControllerError| Refusal::new(error.code(), error.to_string());
    // Kafka's tools expect an error for a no-op.
    let view = router.quorum().await.map_err(refusal)?;
    let voter = view
        .members
        .iter()
        .find(|it| it.broker == broker && it.is_voter);
    let is_meant = voter.is_some_and(|voter| directory.is_none_or(|it| it == voter.directory));
    if votes && voter.is_some() {
        let message = format!("node {id} is a voter already");
        return Err(Refusal::new(ErrorCode::DuplicateVoter, message));
    }
    if !votes && !is_meant {
        let message = format!(
            "no voter has the id {id} and that directory id: describe the quorum to see them"
        );
        return Err(Refusal::new(ErrorCode::VoterNotFound, message));
    }
    let change = VoterChange {
        broker,
        directory,
        votes,
    };
    router.change_voters(change).await.map_err(refusal)
}
