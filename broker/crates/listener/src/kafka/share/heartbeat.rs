//! Handles ShareGroupHeartbeat requests.

use corelog_coordinator::group::share::ShareHeartbeat;
use corelog_protocol::kafka::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use corelog_types::ApiError;

use crate::close::CloseReason;
use crate::groups::member_id;
use crate::kafka::context::{RequestContext, Response};
use crate::kafka::groups::{assignment, client_host};
use crate::share;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ShareGroupHeartbeatRequest<'_> = context.decode()?;
    let heartbeat = to_heartbeat(context, &request);
    let (result, _) = share::heartbeat(context.access(), request.group_id, heartbeat).await;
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

fn to_heartbeat(
    context: &RequestContext,
    request: &ShareGroupHeartbeatRequest<'_>,
) -> Result<ShareHeartbeat, ApiError> {
    let names = request.subscribed_topic_names.as_ref();
    Ok(ShareHeartbeat {
        member_id: member_id(request.member_id)?,
        member_epoch: request.member_epoch,
        rack_id: request.rack_id.map(str::to_owned),
        subscribed_topic_names: names
            .map(|names| names.iter().map(|it| (*it).to_owned()).collect()),
        client_id: context.client_id.clone(),
        client_host: client_host(context),
    })
}
