//! Handles ConsumerGroupDescribe requests (KIP-848).

use corelog_coordinator::group::consumer::{GroupDescription, MemberDescription, Partitions};
use corelog_coordinator::group::coordinator::{self, Description};
use corelog_listener::groups::{CONCURRENT_GROUPS, group_id};
use corelog_listener::kafka::{RequestContext, Response, authorized_operations, by_topic};
use corelog_listener::{CloseReason, duplicates};
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::consumer_group_describe::{
    Assignment as DescribedAssignment, DescribedGroup, Member, TopicPartitions as NamedPartitions,
};
use corelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use corelog_protocol::{ErrorCode, rack_id};
use corelog_types::ApiError;
use futures_util::{StreamExt, stream};

use crate::operations::groups;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let mut request: ConsumerGroupDescribeRequest<'_> = context.decode()?;
    duplicates::limit(&mut request.group_ids, |group| *group);
    let router = context.router();
    let described: Vec<_> = stream::iter(&request.group_ids)
        .map(async |group| {
            // A consumer group's id cannot be empty.
            group_id(group)?;
            groups::describe(context.access(), group).await
        })
        .buffered(CONCURRENT_GROUPS)
        .collect()
        .await;
    let described: Vec<Result<GroupDescription, ApiError>> = request
        .group_ids
        .iter()
        .zip(described)
        .map(|(group, described)| match described? {
            coordinator::Response::Described(Description::Consumer(described)) => Ok(described),
            coordinator::Response::Described(_) => Err(ApiError::new(
                ErrorCode::GroupIdNotFound,
                format!("group {group} is not a consumer group (group.protocol=consumer)"),
            )),
            other => unreachable!("unexpected response: {other:?}"),
        })
        .collect();
    let states: Vec<String> = described
        .iter()
        .map(|described| match described {
            Ok(described) => described.state.to_string(),
            Err(_) => String::new(),
        })
        .collect();
    let image = router.image();
    let groups = request.group_ids.iter().zip(&described).zip(&states);
    let groups = groups.map(|((group, described), state)| {
        let is_asked = request.include_authorized_operations && described.is_ok();
        let operations = authorized_operations::of_group(context.access(), group, is_asked);
        let nothing = DescribedGroup {
            group_id: group,
            group_state: state,
            authorized_operations: operations,
            ..Default::default()
        };
        match described {
            Ok(described) => DescribedGroup {
                group_epoch: described.epoch,
                assignment_epoch: described.target_epoch,
                assignor_name: described.assignor.name(),
                members: described
                    .members
                    .iter()
                    .map(|member| describe_member(&image, member))
                    .collect(),
                ..nothing
            },
            Err(rejection) => DescribedGroup {
                error_code: context.record_error(rejection.code),
                error_message: Some(&rejection.message),
                ..nothing
            },
        }
    });
    Ok(context.reply(&ConsumerGroupDescribeResponse {
        groups: groups.collect(),
        ..Default::default()
    }))
}

fn describe_member<'a>(image: &'a MetadataImage, member: &'a MemberDescription) -> Member<'a> {
    /// Values of `member_type`.
    const CLASSIC: i8 = 0;
    const CONSUMER: i8 = 1;
    let metadata = &member.metadata;
    let names = metadata.subscribed_topic_names.iter();
    Member {
        member_id: member.member_id.as_str(),
        instance_id: metadata.instance_id.as_deref(),
        rack_id: metadata.rack_id.as_deref().and_then(rack_id::rack),
        member_epoch: member.current.member_epoch,
        client_id: &metadata.client_id,
        client_host: &metadata.client_host,
        subscribed_topic_names: names.map(String::as_str).collect(),
        subscribed_topic_regex: metadata.subscribed_topic_regex.as_deref().or(Some("")),
        assignment: described_assignment(image, &member.held),
        target_assignment: described_assignment(image, &member.target),
        member_type: match metadata.classic {
            Some(_) => CLASSIC,
            None => CONSUMER,
        },
    }
}

/// Omits partitions of deleted topics, which have no name.
pub(super) fn described_assignment<'a>(
    image: &'a MetadataImage,
    partitions: &Partitions,
) -> DescribedAssignment<'a> {
    let topics = by_topic(partitions).filter_map(|(topic_id, partitions)| {
        Some(NamedPartitions {
            topic_id,
            topic_name: &image.topic_by_id(topic_id)?.name,
            partitions,
        })
    });
    DescribedAssignment {
        topic_partitions: topics.collect(),
    }
}
