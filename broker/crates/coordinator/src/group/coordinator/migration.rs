//! Online migration: routes classic requests to a consumer group, and downgrades the group.

use corelog_protocol::kafka::GroupRecord;

use super::CoordinatorError;
use super::command::{Command, Response};
use super::group::{Group, GroupContext, Members, unknown_leaver};
use super::records;
use crate::group::classic::{ClassicError, ClassicGroup, LeaveRequest, Left};
use crate::group::consumer::{ConsumerGroup, GroupError};

impl Group {
    /// Downgrades a consumer group that has only classic members left.
    pub(super) fn maybe_downgrade(&mut self, scope: &mut GroupContext<'_>) {
        let Members::Consumer(group) = &mut self.members else {
            return;
        };
        let config = scope.config.classic.clone();
        let Some(moving) = group.migrating_members(&config, scope.context.topics) else {
            return;
        };
        let (id, at) = (scope.group_id.clone(), scope.context.into());
        scope.take_consumer(&group.end_after_migration());
        let (classic, outcome) = ClassicGroup::migrated(id, config, moving, at);
        self.members = Members::Classic(Box::new(classic));
        scope.take_classic(outcome);
    }
}

/// Handles a classic protocol request in a consumer group. No request is parked.
pub(super) fn in_consumer_group(
    group: &mut ConsumerGroup,
    command: Command,
    scope: &mut GroupContext<'_>,
) -> Result<Response, CoordinatorError> {
    let (context, config) = (scope.context, &scope.config.classic);
    match command {
        Command::Join(request, uuid) => {
            match group.join(request, uuid, config, context.into(), context.topics) {
                Ok((records, joined)) => {
                    scope.take_consumer(&records);
                    Ok(Response::Joined(joined))
                }
                Err(GroupError::Classic(ClassicError::MemberIdRequired { member_id })) => {
                    Ok(Response::MemberIdRequired(member_id))
                }
                Err(error) => Err(error.into()),
            }
        }
        Command::Sync(request) => {
            let synced = group.sync(&request, context.now, context.topics)?;
            Ok(Response::Synced(synced))
        }
        Command::ClassicHeartbeat(request) => {
            group.classic_heartbeat(&request, context.now)?;
            Ok(Response::ClassicHeartbeatAccepted)
        }
        Command::Leave(request) => Ok(Response::Left(expel(group, request, scope.records))),
        other => unreachable!("not a classic protocol command: {other:?}"),
    }
}

/// Handles LeaveGroup, from an admin client or from the members themselves.
fn expel(
    group: &mut ConsumerGroup,
    request: LeaveRequest,
    records: &mut Vec<GroupRecord>,
) -> Vec<Left> {
    let members = request.members.into_iter().map(|leaving| {
        let expelled = group.expel(leaving.member_id.as_ref(), leaving.instance_id.as_deref());
        let Some(expelled) = expelled else {
            return unknown_leaver(leaving);
        };
        records.extend(expelled.iter().map(records::of_consumer));
        Left {
            member_id: leaving.member_id,
            instance_id: leaving.instance_id,
            result: Ok(()),
        }
    });
    members.collect()
}
