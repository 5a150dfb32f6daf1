//! ListGroups, DescribeGroups and DeleteGroups.

use std::collections::HashSet;

use corelog_coordinator::group::classic::{self, CONSUMER};
use corelog_coordinator::group::consumer;
use corelog_coordinator::group::coordinator::{self, Description, Response};
use corelog_listener::Access;
use corelog_listener::groups::CONCURRENT_GROUPS;
use corelog_listener::native::by_topic;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::{ConsumerAssignment, ConsumerSubscription};
use corelog_protocol::native::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DeletedGroup, DescribeGroupsRequest,
    DescribeGroupsResponse, GroupDescription, GroupKind, GroupMember, GroupState,
    ListGroupsRequest, ListGroupsResponse, ListedGroup, TopicPartitions,
};
use futures_util::{StreamExt, stream};

use super::error_parts;
use crate::operations::groups;

pub(super) async fn list(access: &Access, _: ListGroupsRequest) -> ListGroupsResponse {
    match groups::list(access).await {
        Ok(groups) => ListGroupsResponse {
            error: ErrorCode::None,
            error_message: None,
            groups: groups.into_iter().filter_map(listed).collect(),
        },
        Err(rejection) => {
            access.record_error(rejection.code);
            let (error, error_message) = error_parts(rejection);
            ListGroupsResponse {
                error,
                error_message,
                groups: Vec::new(),
            }
        }
    }
}

/// `None` for a share group, a kind that this API's clients cannot decode.
fn listed(group: coordinator::ListedGroup) -> Option<ListedGroup> {
    Some(ListedGroup {
        group: group.group_id.to_string(),
        kind: match group.kind {
            coordinator::GroupKind::Consumer => GroupKind::Consumer,
            coordinator::GroupKind::Classic => GroupKind::Classic,
            coordinator::GroupKind::Share => return None,
        },
        state: match group.state {
            coordinator::GroupState::Consumer(state) => consumer_state(state),
            coordinator::GroupState::Classic(state) => classic_state(state),
            coordinator::GroupState::Share(_) => return None,
        },
    })
}

fn consumer_state(state: consumer::GroupState) -> GroupState {
    match state {
        consumer::GroupState::Empty => GroupState::Empty,
        consumer::GroupState::Assigning => GroupState::Assigning,
        consumer::GroupState::Reconciling => GroupState::Reconciling,
        consumer::GroupState::Stable => GroupState::Stable,
    }
}

fn classic_state(state: classic::GroupState) -> GroupState {
    match state {
        classic::GroupState::Empty => GroupState::Empty,
        classic::GroupState::PreparingRebalance => GroupState::PreparingRebalance,
        classic::GroupState::CompletingRebalance => GroupState::CompletingRebalance,
        classic::GroupState::Stable => GroupState::Stable,
        classic::GroupState::Dead => GroupState::Dead,
    }
}

pub(super) async fn describe(
    access: &Access,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    // Deduplicate, so that repeating a large group cannot amplify the response.
    let mut named = HashSet::new();
    let groups = request.groups.into_iter();
    let groups: Vec<String> = groups.filter(|group| named.insert(group.clone())).collect();
    let groups = stream::iter(groups)
        .map(|group| async move {
            match groups::describe(access, &group).await {
                Ok(Response::Described(description)) => described(group, description, access),
                Ok(other) => unreachable!("unexpected response: {other:?}"),
                Err(rejection) => {
                    access.record_error(rejection.code);
                    let (error, message) = error_parts(rejection);
                    GroupDescription::refused(group, error, message)
                }
            }
        })
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await;
    DescribeGroupsResponse { groups }
}

fn described(group: String, description: Description, access: &Access) -> GroupDescription {
    let nothing = GroupDescription::refused(group, ErrorCode::None, None);
    match description {
        Description::OffsetsOnly => GroupDescription {
            kind: GroupKind::Classic,
            ..nothing
        },
        Description::Consumer(group) => GroupDescription {
            kind: GroupKind::Consumer,
            state: consumer_state(group.state),
            epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            assignor: group.assignor.name().to_owned(),
            members: group.members.into_iter().map(consumer_member).collect(),
            ..nothing
        },
        Description::Classic(group) => {
            let are_consumers = group.protocol_type.as_deref() == Some(CONSUMER);
            let members = group.members.into_iter();
            GroupDescription {
                kind: GroupKind::Classic,
                state: classic_state(group.state),
                epoch: group.generation,
                assignment_epoch: group.generation,
                assignor: group.protocol.unwrap_or_default(),
                members: members
                    .map(|member| match are_consumers {
                        true => classic_consumer(member, group.generation, access),
                        false => classic_member(member, group.generation),
                    })
                    .collect(),
                ..nothing
            }
        }
    }
}

fn consumer_member(member: consumer::MemberDescription) -> GroupMember {
    let metadata = member.metadata;
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: metadata.instance_id,
        rack_id: metadata.rack_id,
        client_id: metadata.client_id,
        client_host: metadata.client_host,
        epoch: member.current.member_epoch,
        topic_names: metadata.subscribed_topic_names.into_iter().collect(),
        topic_pattern: metadata.subscribed_topic_regex,
        assigned: by_topic(&member.held),
        target: by_topic(&member.target),
    }
}

/// Describes a classic consumer with its subscription and assignment. Either is left empty if it
/// cannot be decoded.
fn classic_consumer(
    member: classic::MemberDescription,
    generation: i32,
    access: &Access,
) -> GroupMember {
    let subscription = ConsumerSubscription::decode(&member.metadata).unwrap_or_default();
    let assignment = ConsumerAssignment::decode(&member.assignment).unwrap_or_default();
    let image = access.router().image();
    let assigned = assignment.assigned_partitions.into_iter();
    let assigned = assigned.filter(|it| access.may_describe_topic(&it.topic));
    GroupMember {
        topic_names: subscription.topics,
        // Skip deleted topics.
        assigned: assigned
            .filter_map(|topic| {
                Some(TopicPartitions {
                    topic_id: image.topic(&topic.topic)?.id,
                    partitions: topic.partitions,
                })
            })
            .collect(),
        ..classic_member(member, generation)
    }
}

/// Describes a member of another protocol type, whose assignment is opaque.
fn classic_member(member: classic::MemberDescription, generation: i32) -> GroupMember {
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id,
        rack_id: None,
        client_id: member.client_id,
        client_host: member.client_host,
        epoch: generation,
        topic_names: Vec::new(),
        topic_pattern: None,
        assigned: Vec::new(),
        target: Vec::new(),
    }
}

pub(super) async fn delete(access: &Access, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let groups = stream::iter(request.groups)
        .map(|group| async move {
            let (error, error_message) = match groups::delete(access, &group).await {
                Ok(()) => (ErrorCode::None, None),
                Err(rejection) => {
                    access.record_error(rejection.code);
                    error_parts(rejection)
                }
            };
            DeletedGroup {
                group,
                error,
                error_message,
            }
        })
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await;
    DeleteGroupsResponse { groups }
}
