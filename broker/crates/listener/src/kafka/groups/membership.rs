//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the classic protocol.

use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::group::classic::{self, Assignment, LeavingMember, Left, Protocol};
use corelog_coordinator::group::coordinator::{self, Command};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::join_group::JoinGroupResponseMember;
use corelog_protocol::kafka::messages::leave_group::MemberResponse;
use corelog_protocol::kafka::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use corelog_runtime::{Task, remote, spawn};
use corelog_types::{ApiError, GroupId, MemberId};

use super::{call_coordinator, client_host, new_uuid, optional_member};
use crate::close::CloseReason;
use crate::groups::{check_text, group_id, member_id};
use crate::kafka::context::{RequestContext, Response};
use crate::receive_budget::ReceiveCharge;

pub(in crate::kafka) async fn join(mut context: RequestContext) -> Result<Response, CloseReason> {
    /// The first version with MEMBER_ID_REQUIRED (KIP-394).
    const FIRST_WITH_ID_FIRST: i16 = 4;
    /// The first version in which an absent protocol name is null instead of empty.
    const FIRST_WITH_NULL_PROTOCOL: i16 = 7;
    /// The first version with `skip_assignment` (KIP-814).
    const FIRST_WITH_SKIP: i16 = 9;
    let request: JoinGroupRequest<'_> = context.decode()?;
    let asked_as = request.member_id.to_owned();
    let mut parsed = parse_join(&context, &request);
    if let Ok((_, join)) = &mut parsed {
        join.requires_known_member_id = context.version >= FIRST_WITH_ID_FIRST;
        join.supports_skip_assignment = context.version >= FIRST_WITH_SKIP;
    }
    drop(request);
    // The request may be parked for a whole rebalance timeout.
    context.release_copied_body();
    let result = match parsed {
        Ok((group, mut join)) => {
            let _charged = context
                .take_charge()
                .map(|it| charge_until_taken(it, &mut join));
            let _waits = context.read_in_flight();
            call_coordinator(&context, group, Command::Join(join, new_uuid())).await
        }
        Err(rejection) => Err(rejection),
    };
    let nothing = match context.version {
        FIRST_WITH_NULL_PROTOCOL.. => None,
        _ => Some(""),
    };
    let error_response = |error, member_id| {
        context.reply(&JoinGroupResponse {
            error_code: context.record_error(error),
            protocol_name: nothing,
            member_id,
            ..Default::default()
        })
    };
    let joined = match &result {
        Ok(coordinator::Response::Joined(joined)) => joined,
        Ok(coordinator::Response::MemberIdRequired(id)) => {
            return Ok(error_response(ErrorCode::MemberIdRequired, id.as_str()));
        }
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(rejection) => return Ok(error_response(rejection.code, &asked_as)),
    };
    let members = joined.members.iter().map(|member| JoinGroupResponseMember {
        member_id: member.member_id.as_str(),
        group_instance_id: member.instance_id.as_deref(),
        metadata: &member.metadata,
    });
    Ok(context.reply(&JoinGroupResponse {
        generation_id: joined.generation,
        protocol_type: joined.protocol_type.as_deref(),
        protocol_name: joined.protocol.as_deref().or(nothing),
        leader: joined.leader.as_ref().map_or("", MemberId::as_str),
        skip_assignment: joined.skip_assignment,
        member_id: joined.member_id.as_str(),
        members: members.collect(),
        ..Default::default()
    }))
}

/// Holds `charge` until the coordinator drops the request's metadata, having rejected it or copied
/// it into the group. Held for the whole rebalance, it would keep a large group's other members,
/// and producers, from being read.
fn charge_until_taken(charge: ReceiveCharge, join: &mut classic::JoinRequest) -> Task<()> {
    struct Watched {
        metadata: Bytes,
        _alive: remote::ReplySender<()>,
    }
    impl AsRef<[u8]> for Watched {
        fn as_ref(&self) -> &[u8] {
            &self.metadata
        }
    }
    let (alive, dropped) = remote::channel();
    if let Some(protocol) = join.protocols.first_mut() {
        protocol.metadata = Bytes::from_owner(Watched {
            metadata: std::mem::take(&mut protocol.metadata),
            _alive: alive,
        });
    }
    spawn(async move {
        let _ = dropped.await;
        drop(charge);
    })
}

fn parse_join(
    context: &RequestContext,
    request: &JoinGroupRequest<'_>,
) -> Result<(GroupId, classic::JoinRequest), ApiError> {
    check_text("client id", &context.client_id)?;
    let session_timeout = millis(request.session_timeout_ms);
    let protocols = request.protocols.iter().map(|protocol| Protocol {
        name: protocol.name.to_owned(),
        metadata: Bytes::copy_from_slice(protocol.metadata),
    });
    let join = classic::JoinRequest {
        member_id: optional_member(request.member_id)?,
        instance_id: request.group_instance_id.map(str::to_owned),
        client_id: context.client_id.clone(),
        client_host: client_host(context),
        session_timeout,
        rebalance_timeout: match request.rebalance_timeout_ms {
            // Version 0 has none.
            -1 => session_timeout,
            timeout => millis(timeout),
        },
        protocol_type: request.protocol_type.to_owned(),
        protocols: protocols.collect(),
        requires_known_member_id: false,
        supports_skip_assignment: false,
        reason: request.reason.map(str::to_owned),
    };
    Ok((group_id(request.group_id)?, join))
}

fn millis(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

pub(in crate::kafka) async fn sync(mut context: RequestContext) -> Result<Response, CloseReason> {
    let request: SyncGroupRequest<'_> = context.decode()?;
    let parsed = parse_sync(&request);
    drop(request);
    context.release_copied_body();
    let result = match parsed {
        Ok((group, sync)) => {
            let _waits = context.read_in_flight();
            call_coordinator(&context, group, Command::Sync(sync)).await
        }
        Err(rejection) => Err(rejection),
    };
    Ok(match &result {
        Ok(coordinator::Response::Synced(synced)) => context.reply(&SyncGroupResponse {
            protocol_type: synced.protocol_type.as_deref(),
            protocol_name: synced.protocol.as_deref(),
            assignment: &synced.assignment,
            ..Default::default()
        }),
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(rejection) => context.reply(&SyncGroupResponse {
            error_code: context.record_error(rejection.code),
            ..Default::default()
        }),
    })
}

fn parse_sync(request: &SyncGroupRequest<'_>) -> Result<(GroupId, classic::SyncRequest), ApiError> {
    let assignments = request.assignments.iter().map(|assigned| {
        Ok(Assignment {
            member_id: member_id(assigned.member_id)?,
            assignment: Bytes::copy_from_slice(assigned.assignment),
        })
    });
    let sync = classic::SyncRequest {
        member_id: member_id(request.member_id)?,
        instance_id: request.group_instance_id.map(str::to_owned),
        generation: request.generation_id,
        protocol_type: request.protocol_type.map(str::to_owned),
        protocol: request.protocol_name.map(str::to_owned),
        assignments: assignments.collect::<Result<_, ApiError>>()?,
    };
    Ok((group_id(request.group_id)?, sync))
}

pub(in crate::kafka) async fn heartbeat(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: HeartbeatRequest<'_> = context.decode()?;
    let parsed = group_id(request.group_id).and_then(|group| {
        let heartbeat = classic::HeartbeatRequest {
            member_id: member_id(request.member_id)?,
            instance_id: request.group_instance_id.map(str::to_owned),
            generation: request.generation_id,
        };
        Ok((group, Command::ClassicHeartbeat(heartbeat)))
    });
    let result = match parsed {
        Ok((group, command)) => call_coordinator(context, group, command).await,
        Err(rejection) => Err(rejection),
    };
    let error = match result {
        Ok(_) => ErrorCode::None,
        Err(rejection) => rejection.code,
    };
    Ok(context.reply(&HeartbeatResponse {
        error_code: context.record_error(error),
        ..Default::default()
    }))
}

pub(in crate::kafka) async fn leave(context: &RequestContext) -> Result<Response, CloseReason> {
    /// The first version with a batch of members, each with its own result.
    const FIRST_WITH_MANY: i16 = 3;
    let request: LeaveGroupRequest<'_> = context.decode()?;
    let parsed = group_id(request.group_id).and_then(|group| {
        let members = match context.version {
            FIRST_WITH_MANY.. => request
                .members
                .iter()
                .map(|member| {
                    Ok(LeavingMember {
                        member_id: optional_member(member.member_id)?,
                        instance_id: member.group_instance_id.map(str::to_owned),
                        reason: member.reason.map(str::to_owned),
                    })
                })
                .collect::<Result<_, ApiError>>()?,
            _ => vec![LeavingMember {
                member_id: Some(member_id(request.member_id)?),
                instance_id: None,
                reason: None,
            }],
        };
        Ok((group, Command::Leave(classic::LeaveRequest { members })))
    });
    let result = match parsed {
        Ok((group, command)) => call_coordinator(context, group, command).await,
        Err(rejection) => Err(rejection),
    };
    let left = match &result {
        Ok(coordinator::Response::Left(left)) => left,
        Ok(other) => unreachable!("unexpected response: {other:?}"),
        Err(rejection) => {
            return Ok(context.reply(&LeaveGroupResponse {
                error_code: context.record_error(rejection.code),
                ..Default::default()
            }));
        }
    };
    let code = |left: &Left| match &left.result {
        Ok(()) => ErrorCode::None,
        Err(error) => error.code(),
    };
    if context.version < FIRST_WITH_MANY {
        let error = left.first().map_or(ErrorCode::None, code);
        return Ok(context.reply(&LeaveGroupResponse {
            error_code: context.record_error(error),
            ..Default::default()
        }));
    }
    let members = left.iter().map(|left| MemberResponse {
        member_id: left.member_id.as_ref().map_or("", MemberId::as_str),
        group_instance_id: left.instance_id.as_deref(),
        error_code: context.record_error(code(left)),
    });
    Ok(context.reply(&LeaveGroupResponse {
        members: members.collect(),
        ..Default::default()
    }))
}
