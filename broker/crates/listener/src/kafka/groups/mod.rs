//! Group APIs: classic and consumer membership, and offsets.
//!
//! Each request becomes a command for the coordinator, which may be on another shard. Unknown
//! topics are reported per partition.

mod consumer;
mod find_coordinator;
mod membership;
mod offset_commit;
mod offsets;

pub use consumer::by_topic;
pub(super) use consumer::{assignment, heartbeat as consumer_heartbeat};
pub(super) use find_coordinator::handle as find_coordinator;
pub(super) use membership::{heartbeat, join, leave, sync};
pub(super) use offset_commit::{ValidatedOffsets, handle as commit};
pub(super) use offsets::fetch;

use std::time::Duration;

use corelog_coordinator::group::coordinator::{Command, MemberIdentity, Response};
use corelog_runtime::random_u64;
use corelog_types::{ApiError, GroupId, MemberId};
use uuid::Uuid;

use super::context::RequestContext;

/// The generation or member epoch that non-members send.
const NO_EPOCH: i32 = -1;

/// Sends a command to the group's coordinator.
async fn call_coordinator(
    context: &RequestContext,
    group: GroupId,
    command: Command,
) -> Result<Response, ApiError> {
    crate::groups::send(context.access(), group, command, Duration::ZERO)
        .await
        .0
}

/// The client's address in Kafka's format.
pub(super) fn client_host(context: &RequestContext) -> String {
    format!("/{}", context.connection.peer.ip().to_canonical())
}

/// The id of a member, or none where the client leaves it empty.
fn optional_member(id: &str) -> Result<Option<MemberId>, ApiError> {
    match id {
        "" => Ok(None),
        id => crate::groups::member_id(id).map(Some),
    }
}

/// The member that an offset request claims to come from.
pub(super) fn claim(
    member: Option<&str>,
    instance: Option<&str>,
    epoch: i32,
) -> Result<MemberIdentity, ApiError> {
    Ok(MemberIdentity {
        member_id: optional_member(member.unwrap_or_default())?,
        instance_id: instance.map(str::to_owned),
        epoch: (epoch > NO_EPOCH).then_some(epoch),
    })
}

fn new_uuid() -> Uuid {
    let random = [random_u64().to_ne_bytes(), random_u64().to_ne_bytes()].concat();
    let bytes = random.try_into().expect("twice eight are sixteen");
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}
