//! Handles ShareGroupDescribe requests (KIP-932).

use corelog_coordinator::group::share::{ASSIGNOR, ShareMember};
use corelog_listener::kafka::{RequestContext, Response, authorized_operations};
use corelog_listener::{CloseReason, duplicates};
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::share_group_describe::{DescribedGroup, Member};
use corelog_protocol::kafka::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::consumer_group_describe::described_assignment;
use crate::operations::share_groups;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let mut request: ShareGroupDescribeRequest<'_> = context.decode()?;
    duplicates::limit(&mut request.group_ids, |group| *group);
    let (access, is_asked) = (context.access(), request.include_authorized_operations);
    let mut results = Vec::new();
    for group in &request.group_ids {
        let described = share_groups::describe(access, group).await;
        results.push(described.map(|it| (it.state.to_string(), it)));
    }
    let image = context.router().image();
    let groups = request.group_ids.iter().zip(&results);
    let groups = groups.map(|(group_id, result)| match result {
        Ok((state, group)) => DescribedGroup {
            group_id,
            group_state: state,
            group_epoch: group.epoch,
            assignment_epoch: group.epoch,
            assignor_name: ASSIGNOR,
            members: group.members.iter().map(|it| member(&image, it)).collect(),
            authorized_operations: authorized_operations::of_group(access, group_id, is_asked),
            ..Default::default()
        },
        Err(rejection) => DescribedGroup {
            group_id,
            error_code: context.record_error(rejection.code),
            error_message: Some(&rejection.message),
            ..Default::default()
        },
    });
    Ok(context.reply(&ShareGroupDescribeResponse {
        groups: groups.collect(),
        ..Default::default()
    }))
}

fn member<'a>(image: &'a MetadataImage, member: &'a ShareMember) -> Member<'a> {
    let names = member.subscribed_topic_names.iter();
    Member {
        member_id: member.member_id.as_str(),
        rack_id: member.rack_id.as_deref(),
        member_epoch: member.member_epoch,
        client_id: &member.client_id,
        client_host: &member.client_host,
        subscribed_topic_names: names.map(String::as_str).collect(),
        assignment: described_assignment(image, &member.assignment),
    }
}
