//! Handles ShareGroupHeartbeat requests.

use corelog_coordinator::group::share::{
    ShareCommand, ShareHeartbeat, ShareHeartbeatReply, ShareResponse,
};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use corelog_types::ApiError;

use crate::close::CloseReason;
use crate::groups::{call_share_group, check_share_groups, member_id};
use crate::kafka::context::{RequestContext, Response};
use crate::kafka::groups::{assignment, client_host};

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ShareGroupHeartbeatRequest<'_> = context.decode()?;
    let result = send(context, &request).await;
    Ok(context.reply(&match &result {
        Ok(reply) => ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id),
            member_epoch: reply.member_epoch,
            heartbeat_interval_ms: i32::try_from(reply.heartbeat_interval.as_millis())
                .unwrap_or(i32::MAX),
            assignment: reply.assignment.as_ref().map(assignment),
            ..Default::default()
        },
        Err(rejection) => ShareGroupHeartbeatResponse {
            error_code: context.record_error(rejection.code),
            error_message: Some(&rejection.message),
            ..Default::default()
        },
    }))
}

async fn send(
    context: &RequestContext,
    request: &ShareGroupHeartbeatRequest<'_>,
) -> Result<ShareHeartbeatReply, ApiError> {
    check_share_groups(context.access())?;
    if request.group_id.is_empty() {
        let message = "the group id is empty: set group.id";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let names = request.subscribed_topic_names.as_ref();
    let command = ShareCommand::Heartbeat(ShareHeartbeat {
        member_id: member_id(request.member_id)?,
        member_epoch: request.member_epoch,
        rack_id: request.rack_id.map(str::to_owned),
        subscribed_topic_names: names
            .map(|names| names.iter().map(|it| (*it).to_owned()).collect()),
        client_id: context.client_id.clone(),
        client_host: client_host(context),
    });
    match call_share_group(context.access(), request.group_id, command).await? {
        ShareResponse::Heartbeat(reply) => Ok(reply),
        other => unreachable!("unexpected response: {other:?}"),
    }
}
