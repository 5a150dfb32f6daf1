//! Group APIs: membership, offsets and administration.
//!
//! Topic ids are resolved against the receiving shard's metadata. Each request then becomes a
//! command for the coordinator, which may be on another shard.

mod admin;
mod heartbeat;
mod offsets;

pub(super) use admin::{delete, describe, find_coordinators, list};
pub(super) use heartbeat::{Sender, heartbeat};
pub(super) use offsets::{commit, commit_in_transaction, delete_offsets, fetch, fetch_stable};

use corelog_coordinator::group::coordinator::Claim;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::MemberEpoch;
use corelog_types::Refusal;

use crate::groups::member_id;

fn claim(member: Option<&MemberEpoch>) -> Result<Claim, Refusal> {
    let Some(member) = member else {
        return Ok(Claim::default());
    };
    Ok(Claim {
        member_id: Some(member_id(&member.member_id)?),
        instance_id: None,
        epoch: Some(member.epoch),
    })
}

fn error_parts(refusal: Refusal) -> (ErrorCode, Option<String>) {
    (refusal.code, Some(refusal.message.into_owned()))
}
