//! ListGroups, DescribeGroups and DeleteGroups.

use std::collections::HashSet;

use corelog_coordinator::group::classic::{GroupDescription, GroupState};
use corelog_coordinator::group::coordinator::GroupKind;
use corelog_listener::groups::CONCURRENT_GROUPS;
use corelog_listener::kafka::{RequestContext, Response, authorized_operations};
use corelog_listener::{CloseReason, duplicates};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::delete_groups::DeletableGroupResult;
use corelog_protocol::kafka::messages::describe_groups::{DescribedGroup, DescribedGroupMember};
use corelog_protocol::kafka::messages::list_groups::ListedGroup;
use corelog_protocol::kafka::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    ListGroupsRequest, ListGroupsResponse,
};
use corelog_types::ApiError;
use futures_util::{StreamExt, stream};

use crate::operations::groups;

pub(super) async fn list(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ListGroupsRequest<'_> = context.decode()?;
    let listed = match groups::list(context.access()).await {
        Ok(listed) => listed,
        Err(rejection) => {
            return Ok(context.reply(&ListGroupsResponse {
                error_code: context.record_error(rejection.code),
                ..Default::default()
            }));
        }
    };
    let states: Vec<String> = listed.iter().map(|it| it.state.to_string()).collect();
    let is_wanted = |filter: &[&str], name: &str| {
        filter.is_empty() || filter.iter().any(|it| it.eq_ignore_ascii_case(name))
    };
    let groups = listed.iter().zip(&states);
    let groups = groups
        .filter(|(group, state)| {
            is_wanted(&request.states_filter, state)
                && is_wanted(&request.types_filter, kind_name(group.kind))
        })
        .map(|(group, state)| ListedGroup {
            group_id: group.group_id.as_str(),
            protocol_type: &group.protocol_type,
            group_state: state,
            group_type: kind_name(group.kind),
        });
    Ok(context.reply(&ListGroupsResponse {
        groups: groups.collect(),
        ..Default::default()
    }))
}

fn kind_name(kind: GroupKind) -> &'static str {
    match kind {
        GroupKind::Consumer => "consumer",
        GroupKind::Classic => "classic",
        GroupKind::Share => "share",
    }
}

/// Only groups of the classic protocol are described here, as in Kafka.
pub(super) async fn describe(context: &RequestContext) -> Result<Response, CloseReason> {
    let mut request: DescribeGroupsRequest<'_> = context.decode()?;
    duplicates::limit(&mut request.groups, |group| *group);
    let access = context.access();
    let described: Vec<_> = stream::iter(&request.groups)
        .map(|group| groups::describe_classic(access, group))
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await;
    let states: Vec<String> = described
        .iter()
        .map(|described| match described {
            Ok(described) => described.state.to_string(),
            Err(_) => GroupState::Dead.to_string(),
        })
        .collect();
    let groups = request.groups.iter().zip(&described).zip(&states);
    let groups = groups.map(|((group, described), state)| {
        let mut response = described_group(context, group, described);
        response.group_state = state;
        let is_asked = request.include_authorized_operations && response.error_code == 0;
        response.authorized_operations = authorized_operations::of_group(access, group, is_asked);
        response
    });
    let mut groups: Vec<_> = groups.collect();
    duplicates::limit_bytes(&mut groups, |group| {
        let members = group.members.iter();
        let bytes = members.map(|it| it.member_metadata.len() + it.member_assignment.len());
        (group.group_id, bytes.sum())
    });
    Ok(context.reply(&DescribeGroupsResponse {
        groups,
        ..Default::default()
    }))
}

fn described_group<'a>(
    context: &RequestContext,
    group: &'a str,
    described: &'a Result<GroupDescription, ApiError>,
) -> DescribedGroup<'a> {
    /// Older versions report an unknown group as Dead, without an error.
    const FIRST_WITH_NOT_FOUND: i16 = 6;
    let described = match described {
        Ok(described) => described,
        Err(rejection) => {
            let error = match rejection.code {
                ErrorCode::GroupIdNotFound if context.version < FIRST_WITH_NOT_FOUND => {
                    ErrorCode::None
                }
                code => code,
            };
            return DescribedGroup {
                group_id: group,
                error_code: context.record_error(error),
                error_message: Some(&rejection.message),
                ..Default::default()
            };
        }
    };
    let members = described.members.iter();
    DescribedGroup {
        group_id: group,
        protocol_type: described.protocol_type.as_deref().unwrap_or_default(),
        protocol_data: described.protocol.as_deref().unwrap_or_default(),
        members: members
            .map(|member| DescribedGroupMember {
                member_id: member.member_id.as_str(),
                group_instance_id: member.instance_id.as_deref(),
                client_id: &member.client_id,
                client_host: &member.client_host,
                member_metadata: &member.metadata,
                member_assignment: &member.assignment,
            })
            .collect(),
        ..Default::default()
    }
}

pub(super) async fn delete(context: &RequestContext) -> Result<Response, CloseReason> {
    let mut request: DeleteGroupsRequest<'_> = context.decode()?;
    let mut seen = HashSet::new();
    request.groups_names.retain(|group| seen.insert(*group));
    let access = context.access();
    let results: Vec<_> = stream::iter(&request.groups_names)
        .map(|group| groups::delete(access, group))
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await;
    let results = request.groups_names.iter().zip(&results);
    let results = results.map(|(group, result)| {
        let rejection = result.as_ref().err();
        DeletableGroupResult {
            group_id: group,
            error_code: context.record_error(rejection.map_or(ErrorCode::None, |it| it.code)),
            error_message: rejection.map(|it| &*it.message),
        }
    });
    Ok(context.reply(&DeleteGroupsResponse {
        results: results.collect(),
        ..Default::default()
    }))
}
