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

fn assigned() -> Vec<TopicPartitions> {
    let (topic_id, partitions) = (topic_id(), vec![PartitionIndex::new(2)]);
    vec![TopicPartitions {
        topic_id,
        partitions,
    }]
}

pub(crate) fn share_group_heartbeat_request() -> ShareGroupHeartbeatRequest {
    let mut it = ShareGroupHeartbeatRequest::default();
    (it.group, it.member_id, it.member_epoch) = ("workers".to_owned(), "m".to_owned(), 3);
    (it.rack_id, it.topic_names) = (Some("north".to_owned()), Some(vec!["jobs".to_owned()]));
    it
}

pub(crate) fn share_group_heartbeat_response() -> ShareGroupHeartbeatResponse {
    let mut it = ShareGroupHeartbeatResponse::default();
    (it.error, it.error_message) = (ErrorCode::FencedMemberEpoch, Some("old".to_owned()));
    (it.member_epoch, it.heartbeat_interval_ms) = (4, 5_000);
    let (broker, shard) = (BrokerId::new(1), ShardId::new(3));
    (it.assignment, it.hint) = (Some(assigned()), Some(RouteHint { broker, shard }));
    it
}

pub(crate) fn share_fetch_request() -> ShareFetchRequest {
    let mut acknowledgement = ShareAcknowledgement::default();
    (acknowledgement.topic_id, acknowledgement.partition) = (topic_id(), PartitionIndex::new(2));
    (acknowledgement.first_offset, acknowledgement.last_offset) =
        (Offset::new(40), Offset::new(42));
    acknowledgement.acknowledge_type = AcknowledgeType::Renew;
    let mut it = ShareFetchRequest::default();
    (it.group, it.member_id, it.session_epoch) = ("workers".to_owned(), "m".to_owned(), 7);
    (it.max_wait_ms, it.max_bytes, it.max_records) = (500, 1 << 20, 100);
    (it.partitions, it.acknowledgements) = (assigned(), vec![acknowledgement]);
    it
}

pub(crate) fn share_fetch_response() -> ShareFetchResponse {
    let mut acquired = AcquiredRecords::default();
    (acquired.first_offset, acquired.last_offset) = (Offset::new(43), Offset::new(50));
    acquired.delivery_count = 2;
    let mut partition = ShareFetchPartition::new(topic_id(), PartitionIndex::new(2));
    (partition.error, partition.error_message) =
        (ErrorCode::CorruptMessage, Some("crc".to_owned()));
    partition.acknowledge_error = ErrorCode::InvalidRecordState;
    partition.acknowledge_error_message = Some("expired".to_owned());
    (partition.acquired, partition.length) = (vec![acquired], 300);
    let mut it = ShareFetchResponse::default();
    (it.lock_duration_ms, it.partitions) = (30_000, vec![partition]);
    it
}
