//! Sends a member's heartbeat to its coordinator.

use corelog_coordinator::group::coordinator::{Command, Response};
use corelog_coordinator::group::share::{
    ShareCommand, ShareHeartbeat, ShareHeartbeatReply, ShareResponse,
};
use corelog_protocol::RouteHint;
use corelog_types::ApiError;

use super::invalid;
use crate::access::Access;
use crate::groups::{call_coordinator, check_share_groups, group_id};

/// An error in `heartbeat` is returned after those of the cluster and the group.
pub(crate) async fn heartbeat(
    access: &Access,
    group: &str,
    heartbeat: Result<ShareHeartbeat, ApiError>,
) -> (Result<ShareHeartbeatReply, ApiError>, Option<RouteHint>) {
    let checked = check_share_groups(access).and_then(|()| match group {
        "" => Err(invalid("the group id is empty: set group.id")),
        _ => Ok((heartbeat?, group_id(group)?)),
    });
    let (heartbeat, group) = match checked {
        Ok(checked) => checked,
        Err(rejection) => return (Err(rejection), None),
    };
    let member_id = heartbeat.member_id.clone();
    let command = Command::Share(ShareCommand::Heartbeat(heartbeat));
    let (result, hint) = call_coordinator(access, group.clone(), command).await;
    let mut reply = match result {
        Ok(Response::Share(ShareResponse::Heartbeat(reply))) => reply,
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(error) => return (Err(error), hint),
    };
    let router = access.router();
    let started = router
        .start_share_partitions(group, member_id, &mut reply)
        .await;
    (started.map(|()| reply), hint)
}
