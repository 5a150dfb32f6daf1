//! Lists, describes and resets share groups (KIP-932), which the calls for consumer groups omit.
//! [`Admin::delete_groups`] deletes both kinds.

use std::collections::BTreeMap;

use corelog_collections::InsertAll;
use corelog_protocol::native::{
    RouteHint, ShareGroupsAction, ShareGroupsRequest, ShareGroupsResponse, ShareStartOffset,
};
use corelog_protocol::{BrokerId, ErrorCode, Offset, ShardId};

use super::calls::RetrySafety;
use super::groups::{check_group_error, missing_group};
use super::{Admin, GroupMember, GroupState};
use crate::coordinator::CoordinatorResponse;
use crate::error::{AdminError, RequestError};
use crate::record::TopicPartition;

/// A summary of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedShareGroup {
    /// Its name.
    pub group: String,
    /// Empty or stable.
    pub state: GroupState,
}

/// The description of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareGroupDescription {
    /// Its name.
    pub group: String,
    /// Empty or stable.
    pub state: GroupState,
    /// Its epoch.
    pub epoch: i32,
    /// The coordinator's broker and shard.
    pub coordinator: (BrokerId, ShardId),
    /// Its members, several of which may have the same partition.
    pub members: Vec<GroupMember>,
    /// The partitions that a member has fetched from, or that were reset.
    pub offsets: BTreeMap<TopicPartition, SharePartitionOffset>,
}

/// A share group's progress in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharePartitionOffset {
    /// No record below this offset will be delivered again.
    pub start_offset: Offset,
    /// How many records the group has yet to finish. `None` if the partition's leader did not
    /// respond, if the group's start in a partition that was offline awaits a member's heartbeat, or
    /// if the group's state is unreadable.
    pub lag: Option<u64>,
}

impl Admin {
    /// Lists the share groups on all live brokers, sorted by name. Groups whose coordinator is
    /// offline are omitted. A cluster that is too old for share groups has none.
    ///
    /// # Errors
    /// A broker rejects the request, or does not respond within `default.api.timeout.ms`.
    pub async fn list_share_groups(&self) -> Result<Vec<ListedShareGroup>, AdminError> {
        let request = ShareGroupsRequest::default();
        let responses = match self.call_each("listing share groups", &request).await {
            Err(AdminError::Request(RequestError::Broker {
                code: ErrorCode::UnsupportedVersion,
                ..
            })) => Vec::new(),
            responses => responses?,
        };
        // Two brokers may list a group whose coordinator moves.
        let listed = responses.into_iter().flat_map(|it| it.groups);
        let states: BTreeMap<_, _> = listed.map(|it| (it.group, it.state)).insert_all();
        Ok(states
            .into_iter()
            .map(|(group, state)| ListedShareGroup { group, state })
            .collect())
    }

    /// Describes a share group's members, start offsets and lag.
    ///
    /// # Errors
    /// There is no such share group, or `default.api.timeout.ms` expires.
    pub async fn describe_share_group(
        &self,
        group: &str,
    ) -> Result<ShareGroupDescription, AdminError> {
        const ACTION: &str = "describing a share group";
        let coordinator = self.coordinator(group);
        let request = request_for(group, ShareGroupsAction::Describe);
        let response = self.call_at(&coordinator, ACTION, &request, RetrySafety::AlwaysSafe);
        let described = checked(response.await?, group)?.groups.pop();
        let described = described.ok_or_else(|| missing_group(ACTION, group))?;
        check_group_error(described.error, described.error_message.as_ref(), group)?;
        let place = coordinator.find().await?;
        let names = self.names_of(ACTION, &described.members).await?;
        let members = described.members.into_iter();
        let offsets = described.partitions.into_iter().map(|it| {
            let (start_offset, lag) = (it.start_offset, it.lag);
            let partition = TopicPartition::new(it.topic, it.partition);
            (partition, SharePartitionOffset { start_offset, lag })
        });
        Ok(ShareGroupDescription {
            group: described.group,
            state: described.state,
            epoch: described.epoch,
            coordinator: (place.broker, place.shard),
            members: members.map(|it| GroupMember::named(it, &names)).collect(),
            offsets: offsets.insert_all(),
        })
    }

    /// Sets start offsets of an empty or nonexistent share group. The group forgets all deliveries
    /// and acknowledgements in these partitions.
    ///
    /// # Errors
    /// The group has members or is of another kind, a partition does not exist, or
    /// `default.api.timeout.ms` expires.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), AdminError> {
        const ACTION: &str = "resetting start offsets";
        let coordinator = self.coordinator(group);
        let mut request = request_for(group, ShareGroupsAction::ResetOffsets);
        request.start_offsets = offsets
            .iter()
            .map(|(it, offset)| ShareStartOffset::new(it.topic.to_string(), it.partition, *offset))
            .collect();
        let response = self.call_at(&coordinator, ACTION, &request, RetrySafety::Idempotent);
        checked(response.await?, group).map(drop)
    }

    /// Deletes an empty share group's start offsets of these topics. Its next member starts where
    /// `share.auto.offset.reset` says.
    ///
    /// # Errors
    /// The share group or a topic does not exist, the group has members, or
    /// `default.api.timeout.ms` expires. [`AdminError::OutcomeUnknown`] if the request was sent but
    /// its response was lost.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &[&str],
    ) -> Result<(), AdminError> {
        const ACTION: &str = "deleting start offsets";
        let coordinator = self.coordinator(group);
        let mut request = request_for(group, ShareGroupsAction::DeleteOffsets);
        request.topics = topics.iter().map(|it| (*it).to_owned()).collect();
        let response = self.call_at(&coordinator, ACTION, &request, RetrySafety::NonIdempotent);
        checked(response.await?, group).map(drop)
    }
}

pub(super) fn request_for(group: &str, action: ShareGroupsAction) -> ShareGroupsRequest {
    let mut request = ShareGroupsRequest::default();
    (request.action, request.groups) = (action, vec![group.to_owned()]);
    request
}

pub(super) fn checked(
    response: ShareGroupsResponse,
    group: &str,
) -> Result<ShareGroupsResponse, AdminError> {
    check_group_error(response.error, response.error_message.as_ref(), group)?;
    Ok(response)
}

impl CoordinatorResponse for ShareGroupsResponse {
    fn error(&self) -> ErrorCode {
        match (self.error, self.groups.first()) {
            (ErrorCode::None, Some(group)) => group.error,
            // This code is retriable, but a misspelt topic must fail at once.
            (ErrorCode::UnknownTopicOrPartition, _) => ErrorCode::None,
            (code, _) => code,
        }
    }

    fn error_message(&self) -> Option<&str> {
        let of_group = || self.groups.first()?.error_message.as_deref();
        self.error_message.as_deref().or_else(of_group)
    }

    fn hint(&self) -> Option<RouteHint> {
        None
    }
}
