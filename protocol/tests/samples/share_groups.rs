//! The messages of share groups.

use super::*;

pub(crate) fn share_groups_request() -> ShareGroupsRequest {
    let mut it = ShareGroupsRequest::default();
    (it.action, it.validate_only) = (ShareGroupsAction::ResetOffsets, true);
    (it.groups, it.topics) = (vec!["workers".to_owned()], vec!["mails".to_owned()]);
    it.start_offsets = vec![ShareStartOffset::new(
        "jobs".to_owned(),
        PartitionIndex::new(2),
        Offset::new(40),
    )];
    it.changes = vec![ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        value: Some("earliest".to_owned()),
    }];
    it
}

pub(crate) fn share_groups_response() -> ShareGroupsResponse {
    let mut partition = SharePartitionDescription::default();
    (partition.topic, partition.topic_id) = ("jobs".to_owned(), topic_id());
    partition.partition = PartitionIndex::new(2);
    (partition.start_offset, partition.lag) = (Offset::new(40), Some(0));
    let mut group = ShareGroupDescription::new("workers".to_owned());
    (group.state, group.epoch, group.partitions) = (GroupState::Stable, 3, vec![partition]);
    group.members = describe_groups_response().groups.remove(0).members;
    let mut it = ShareGroupsResponse::default();
    (it.error, it.error_message) = (ErrorCode::NonEmptyGroup, Some("in use".to_owned()));
    it.groups = vec![group];
    it.configs = describe_configs_response().resources.remove(0).configs;
    it
}
