//! Handles ShareGroups requests.

use std::collections::HashSet;

use corelog_coordinator::group::coordinator;
use corelog_coordinator::group::share::{ShareGroupState, ShareMember};
use corelog_listener::Access;
use corelog_listener::groups::{CONCURRENT_GROUPS, group_id};
use corelog_listener::native::by_topic;
use corelog_metadata::SettingsOwner;
use corelog_metadata::command::{AlterSettings, ConfigChange};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    ConfigDescription, GroupMember, GroupState, ShareGroupDescription, ShareGroupsAction,
    ShareGroupsRequest, ShareGroupsResponse, SharePartitionDescription,
};
use corelog_types::ApiError;
use futures_util::{StreamExt, stream};

use super::{describe_configs, parts};
use crate::errors::{command_error, item_error};
use crate::operations::configs::{self, Scope};
use crate::operations::groups;
use crate::operations::share_groups::{self, OffsetReset, Progress};

pub(super) async fn handle(access: &Access, request: ShareGroupsRequest) -> ShareGroupsResponse {
    let (response, error, message) = parts(access, execute(access, &request).await);
    let mut response = response.unwrap_or_default();
    (response.error, response.error_message) = (error, message);
    response
}

async fn execute(
    access: &Access,
    request: &ShareGroupsRequest,
) -> Result<ShareGroupsResponse, ApiError> {
    let mut response = ShareGroupsResponse::default();
    match request.action {
        ShareGroupsAction::List => response.groups = list(access).await?,
        ShareGroupsAction::Describe => response.groups = describe(access, &request.groups).await,
        ShareGroupsAction::ResetOffsets => reset_offsets(access, request).await?,
        ShareGroupsAction::DeleteOffsets => delete_offsets(access, request).await?,
        ShareGroupsAction::DescribeConfigs => {
            response.configs = configs_of(access, only_group(request)?)?
        }
        ShareGroupsAction::AlterConfigs => alter_configs(access, request).await?,
        action => {
            let message = format!("this broker does not serve {action:?}");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
    }
    Ok(response)
}

fn only_group(request: &ShareGroupsRequest) -> Result<&str, ApiError> {
    let [group] = &request.groups[..] else {
        let message = format!("{:?} needs exactly one group", request.action);
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    };
    group_id(group)?;
    Ok(group)
}

async fn list(access: &Access) -> Result<Vec<ShareGroupDescription>, ApiError> {
    let mut listed = Vec::new();
    for group in groups::list(access).await? {
        if let coordinator::GroupState::Share(state) = group.state {
            let mut described = ShareGroupDescription::new(group.group_id.to_string());
            described.state = group_state(state);
            listed.push(described);
        }
    }
    Ok(listed)
}

async fn describe(access: &Access, groups: &[String]) -> Vec<ShareGroupDescription> {
    // Deduplicate, so that repeating a large group cannot amplify the response.
    let mut named = HashSet::new();
    stream::iter(groups.iter().filter(|group| named.insert(group.as_str())))
        .map(|group| async move {
            let mut described = ShareGroupDescription::new(group.clone());
            let result = fill_in(access, &mut described).await;
            (_, described.error, described.error_message) = parts(access, result);
            described
        })
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await
}

async fn fill_in(access: &Access, described: &mut ShareGroupDescription) -> Result<(), ApiError> {
    let group = share_groups::describe(access, &described.group).await?;
    let progress = share_groups::describe_offsets(access, &described.group, None).await?;
    (described.state, described.epoch) = (group_state(group.state), group.epoch);
    described.members = group.members.into_iter().map(member).collect();
    described.partitions = progress.into_iter().map(partition).collect();
    Ok(())
}

fn group_state(state: ShareGroupState) -> GroupState {
    match state {
        ShareGroupState::Empty => GroupState::Empty,
        ShareGroupState::Stable => GroupState::Stable,
    }
}

fn member(member: ShareMember) -> GroupMember {
    let assigned = by_topic(&member.assignment);
    GroupMember {
        member_id: member.member_id.to_string(),
        rack_id: member.rack_id,
        client_id: member.client_id,
        client_host: member.client_host,
        epoch: member.member_epoch,
        topic_names: member.subscribed_topic_names,
        target: assigned.clone(),
        assigned,
        ..Default::default()
    }
}

fn partition(Progress { offset, lag }: Progress) -> SharePartitionDescription {
    let mut described = SharePartitionDescription::default();
    described.topic = offset.topic;
    described.topic_id = offset.partition.topic_id;
    described.partition = offset.partition.partition;
    described.start_offset = offset.start_offset;
    described.lag = lag.and_then(|it| it.try_into().ok());
    described
}

async fn reset_offsets(access: &Access, request: &ShareGroupsRequest) -> Result<(), ApiError> {
    let mut reset = OffsetReset::new(access, only_group(request)?);
    for it in &request.start_offsets {
        reset.add(&it.topic, it.partition.get(), it.offset.get())?;
    }
    reset.apply().await
}

/// A topic without offsets is no error, so the request can be repeated.
async fn delete_offsets(access: &Access, request: &ShareGroupsRequest) -> Result<(), ApiError> {
    let group = only_group(request)?;
    let (mut named, mut topics) = (HashSet::new(), Vec::new());
    for topic in request.topics.iter().filter(|it| named.insert(it.as_str())) {
        share_groups::check_deletable(access, topic)?;
        topics.push(topic.as_str());
    }
    let results = share_groups::delete_offsets(access, group, &topics).await?;
    let mut errors = results.into_iter().filter_map(Result::err);
    errors
        .find(|it| it.code != ErrorCode::UnknownTopicOrPartition)
        .map_or(Ok(()), Err)
}

fn configs_of(access: &Access, group: &str) -> Result<Vec<ConfigDescription>, ApiError> {
    Scope::Group(group).check_describe(access)?;
    let image = access.router().image();
    let own = image.settings(&SettingsOwner::Group(group.to_owned()));
    let described = configs::group_configs(access.config(), own).into_iter();
    Ok(described.map(describe_configs::message).collect())
}

async fn alter_configs(access: &Access, request: &ShareGroupsRequest) -> Result<(), ApiError> {
    let group = only_group(request)?;
    let permit = Scope::Group(group).check_alter(access)?;
    let changes = request.changes.iter().map(|it| ConfigChange {
        name: it.name.clone(),
        value: it.value.clone(),
    });
    let alter = AlterSettings {
        owner: SettingsOwner::Group(group.to_owned()),
        changes: changes.collect(),
    };
    let results =
        configs::alter_settings(access, vec![(permit, alter)], request.validate_only).await;
    results
        .map_err(command_error)?
        .into_iter()
        .try_for_each(|it| it.map_err(item_error))
}
