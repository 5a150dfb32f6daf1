//! Lists, describes and deletes consumer groups.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_protocol::native::messages;
use corelog_protocol::native::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    MetadataRequest, TopicPartitions, TopicSelector,
};
use corelog_protocol::{BrokerId, ErrorCode, ShardId, TopicId, rack_id};
use futures_util::future::join_all;

use super::calls::RetrySafety;
use super::{Admin, GroupKind, GroupState, ListedGroup};
use crate::coordinator::Coordinator;
use crate::error::{AdminError, message_or_default};
use crate::record::TopicPartition;

/// Each group needs its own request, because coordinators are spread over shards.
const MAX_CONCURRENT_GROUPS: usize = 32;

/// The description of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its name.
    pub group: String,
    /// The group protocol.
    pub kind: GroupKind,
    /// The group's state.
    pub state: GroupState,
    /// Its epoch; a classic group's generation.
    pub epoch: i32,
    /// The epoch of the target assignment; a classic group's generation.
    pub assignment_epoch: i32,
    /// The assignor. For a classic group, the selected protocol, or empty if there is none.
    pub assignor: String,
    /// The coordinator's broker and shard.
    pub coordinator: (BrokerId, ShardId),
    /// Its members.
    pub members: Vec<GroupMember>,
}

/// One member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// Its id.
    pub member_id: String,
    /// `group.instance.id`, for a static member.
    pub instance_id: Option<String>,
    /// The member's `client.rack`.
    pub rack_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The address of its connection.
    pub client_host: String,
    /// The member epoch, or a classic group's generation. Negative while a static member has
    /// temporarily left.
    pub epoch: i32,
    /// The topics that it subscribes to.
    pub topic_names: Vec<String>,
    /// The subscription regex, which matches additional topics.
    pub topic_pattern: Option<String>,
    /// The current assignment, sorted. Includes the partitions that it has yet to revoke, and omits
    /// those of deleted topics.
    pub assigned: Vec<TopicPartition>,
    /// The target assignment, sorted.
    pub target: Vec<TopicPartition>,
}

/// A group's description, and what its members have passed to
/// [`set_standbys`](crate::GroupConsumer::set_standbys).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStandbys {
    /// The group at the same moment.
    pub group: GroupDescription,
    /// By member id. Omits the members that have never reported any, not even an empty list.
    pub standbys: BTreeMap<String, BTreeSet<TopicPartition>>,
}

impl Admin {
    /// Lists the consumer groups on all live brokers, sorted by name. Groups whose coordinator is
    /// offline are omitted.
    ///
    /// # Errors
    /// A broker rejects the request, or does not respond within `default.api.timeout.ms`.
    pub async fn list_groups(&self) -> Result<Vec<ListedGroup>, AdminError> {
        let request = ListGroupsRequest {};
        let mut groups = BTreeMap::new();
        for response in self.call_each("listing groups", &request).await? {
            let listed = response.groups.into_iter();
            groups.extend(listed.map(|group| (group.group.clone(), group)));
        }
        Ok(groups.into_values().collect())
    }

    /// Describes the state, members and assignment of groups, in request order.
    ///
    /// # Errors
    /// Per group: it does not exist, or `default.api.timeout.ms` expires.
    pub async fn describe_groups(
        &self,
        groups: &[&str],
    ) -> Vec<Result<GroupDescription, AdminError>> {
        let mut described = Vec::with_capacity(groups.len());
        for some in groups.chunks(MAX_CONCURRENT_GROUPS) {
            let asking = some.iter().map(|group| self.group_standbys(group));
            let responses = join_all(asking).await.into_iter();
            described.extend(responses.map(|it| Ok(it?.group)));
        }
        described
    }

    /// Describes a group together with its members' standbys.
    ///
    /// # Errors
    /// The group does not exist, or `default.api.timeout.ms` expires.
    pub async fn group_standbys(&self, group: &str) -> Result<GroupStandbys, AdminError> {
        const ACTION: &str = "describing a group";
        let coordinator = self.coordinator(group);
        let request = DescribeGroupsRequest {
            groups: vec![group.to_owned()],
        };
        let response = self
            .call_at(&coordinator, ACTION, &request, RetrySafety::AlwaysSafe)
            .await?;
        let described = response
            .groups
            .into_iter()
            .find(|described| described.group == group)
            .ok_or_else(|| missing_group(ACTION, group))?;
        check_group_error(described.error, described.error_message.as_ref(), group)?;
        let place = coordinator.find().await?;
        let names = self.names_of(ACTION, &described.members).await?;
        let standbys = described
            .members
            .iter()
            .filter_map(standbys_of)
            .insert_all();
        let group = GroupDescription {
            group: described.group,
            kind: described.kind,
            state: described.state,
            epoch: described.epoch,
            assignment_epoch: described.assignment_epoch,
            assignor: described.assignor,
            coordinator: (place.broker, place.shard),
            members: described
                .members
                .into_iter()
                .map(|member| GroupMember::named(member, &names))
                .collect(),
        };
        Ok(GroupStandbys { group, standbys })
    }

    /// Resolves the topic ids in current and target assignments to names. Omits deleted topics.
    pub(super) async fn names_of(
        &self,
        action: &'static str,
        members: &[messages::GroupMember],
    ) -> Result<HashMap<TopicId, Arc<str>>, AdminError> {
        let ids: BTreeSet<TopicId> = members
            .iter()
            .flat_map(|member| member.assigned.iter().chain(&member.target))
            .map(|topic| topic.topic_id)
            .insert_all();
        if ids.is_empty() {
            return Ok(HashMap::new());
        }
        let request = MetadataRequest {
            topics: Some(ids.into_iter().map(TopicSelector::Id).collect()),
        };
        let response = self.call(action, &request, RetrySafety::AlwaysSafe).await?;
        Ok(response
            .topics
            .into_iter()
            .filter(|topic| topic.error == ErrorCode::None)
            .map(|topic| (topic.id, topic.name.into()))
            .collect())
    }

    /// Deletes empty consumer groups or share groups, and their offsets.
    ///
    /// # Errors
    /// Per group: it does not exist or has members, or `default.api.timeout.ms` expires.
    /// [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost.
    pub async fn delete_groups(&self, groups: &[&str]) -> Vec<Result<(), AdminError>> {
        let mut deleted = Vec::with_capacity(groups.len());
        for some in groups.chunks(MAX_CONCURRENT_GROUPS) {
            let asking = some.iter().map(|group| self.delete_group(group));
            deleted.extend(join_all(asking).await);
        }
        deleted
    }

    async fn delete_group(&self, group: &str) -> Result<(), AdminError> {
        const ACTION: &str = "deleting a group";
        let request = DeleteGroupsRequest {
            groups: vec![group.to_owned()],
        };
        let response = self
            .call_at(
                &self.coordinator(group),
                ACTION,
                &request,
                RetrySafety::NonIdempotent,
            )
            .await?;
        let deleted = response
            .groups
            .into_iter()
            .find(|deleted| deleted.group == group)
            .ok_or_else(|| missing_group(ACTION, group))?;
        check_group_error(deleted.error, deleted.error_message.as_ref(), group)
    }

    /// Removes a member from a consumer group (KIP-848), so that its partitions are reassigned
    /// before its session times out. A member that still runs joins again. Succeeds if there is no
    /// such member.
    ///
    /// # Errors
    /// The request is rejected, or `default.api.timeout.ms` expires.
    pub async fn remove_group_member(
        &self,
        group: &str,
        member_id: &str,
    ) -> Result<(), AdminError> {
        const ACTION: &str = "removing a member";
        let request = ConsumerGroupHeartbeatRequest {
            group: group.to_owned(),
            member_id: member_id.to_owned(),
            member_epoch: ConsumerGroupHeartbeatRequest::LEAVE_EPOCH,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let coordinator = self.coordinator(group);
        let response = self
            .call_at(&coordinator, ACTION, &request, RetrySafety::AlwaysSafe)
            .await?;
        match response.error {
            ErrorCode::UnknownMemberId => Ok(()),
            code => check_group_error(code, response.error_message.as_ref(), group),
        }
    }

    pub(super) fn coordinator(&self, group: &str) -> Coordinator {
        Coordinator::new(Arc::clone(&self.cluster), group.to_owned())
    }
}

impl GroupMember {
    pub(super) fn named(member: messages::GroupMember, names: &HashMap<TopicId, Arc<str>>) -> Self {
        Self {
            member_id: member.member_id,
            instance_id: member.instance_id,
            rack_id: (member.rack_id.as_deref().and_then(rack_id::rack)).map(str::to_owned),
            client_id: member.client_id,
            client_host: member.client_host,
            epoch: member.epoch,
            topic_names: member.topic_names,
            topic_pattern: member.topic_pattern,
            assigned: named(&member.assigned, names),
            target: named(&member.target, names),
        }
    }
}

fn standbys_of(member: &messages::GroupMember) -> Option<(String, BTreeSet<TopicPartition>)> {
    let standbys = rack_id::standbys(member.rack_id.as_deref()?)?;
    let standbys = standbys.map(|(topic, partition)| TopicPartition::new(topic, partition));
    Some((member.member_id.clone(), standbys.insert_all()))
}

fn named(topics: &[TopicPartitions], names: &HashMap<TopicId, Arc<str>>) -> Vec<TopicPartition> {
    let mut partitions: Vec<TopicPartition> = topics
        .iter()
        .filter_map(|topic| Some((names.get(&topic.topic_id)?, &topic.partitions)))
        .flat_map(|(name, partitions)| {
            partitions
                .iter()
                .map(|partition| TopicPartition::new(Arc::clone(name), *partition))
        })
        .collect();
    partitions.sort_unstable();
    partitions
}

pub(super) fn check_group_error(
    code: ErrorCode,
    message: Option<&String>,
    group: &str,
) -> Result<(), AdminError> {
    if code == ErrorCode::None {
        return Ok(());
    }
    Err(AdminError::Group {
        group: group.to_owned(),
        code,
        message: message_or_default(code, message),
    })
}

pub(super) fn missing_group(action: &'static str, group: &str) -> AdminError {
    AdminError::IncompleteAnswer {
        action,
        what: format!("group {group}"),
    }
}
