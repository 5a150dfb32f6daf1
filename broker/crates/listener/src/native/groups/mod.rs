//! Group APIs: membership and offsets.
//!
//! Topic ids are resolved against the receiving shard's metadata. Each request then becomes a
//! command for the coordinator, which may be on another shard.

mod find_coordinator;
mod heartbeat;
mod offsets;

pub(super) use find_coordinator::find_coordinators;
pub use heartbeat::by_topic;
pub(super) use heartbeat::{ClientInfo, heartbeat, millis};
pub(super) use offsets::{commit, commit_copies, commit_in_transaction, fetch, fetch_stable};

use corelog_coordinator::group::coordinator::MemberIdentity;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::MemberEpoch;
use corelog_types::ApiError;

use crate::groups::member_id;

fn claim(member: Option<&MemberEpoch>) -> Result<MemberIdentity, ApiError> {
    let Some(member) = member else {
        return Ok(MemberIdentity::default());
    };
    Ok(MemberIdentity {
        member_id: Some(member_id(&member.member_id)?),
        instance_id: None,
        epoch: Some(member.epoch),
    })
}

fn error_parts(rejection: ApiError) -> (ErrorCode, Option<String>) {
    (rejection.code, Some(rejection.message.into_owned()))
}
