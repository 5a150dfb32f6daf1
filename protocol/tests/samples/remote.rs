//! The messages of tiered storage.

use super::*;

const LOG_ID: u64 = 0xf102_0304_0506_0708;

fn remote_partition() -> RemotePartition {
    let mut it = RemotePartition::default();
    (it.index, it.last_epoch) = (PartitionIndex::new(2), Some(LeaderEpoch::new(3)));
    (it.start_offset, it.end_offset) = (Offset::new(10), Offset::new(90));
    it
}

pub(crate) fn describe_remote_logs_request() -> DescribeRemoteLogsRequest {
    let mut request = DescribeRemoteLogsRequest::default();
    request.topics = vec!["orders".to_owned()];
    request
}

pub(crate) fn describe_remote_logs_response() -> DescribeRemoteLogsResponse {
    let mut topic = TieredTopic::default();
    (topic.name, topic.id) = ("orders".to_owned(), topic_id());
    (topic.log_id, topic.partitions) = (Some(LOG_ID), vec![remote_partition()]);
    let mut dropped = DroppedRemoteLog::default();
    (dropped.topic, dropped.log_id) = ("orders".to_owned(), 7);
    (dropped.dropped_at_ms, dropped.emptied_at_ms) = (1_000, Some(2_000));
    let mut response = DescribeRemoteLogsResponse::default();
    (response.cluster_id, response.store_url) = ("c".to_owned(), Some("s3://b".to_owned()));
    (response.topics, response.dropped) = (vec![topic], vec![dropped]);
    response
}

pub(crate) fn restore_topic_request() -> RestoreTopicRequest {
    let mut request = RestoreTopicRequest::default();
    (request.topic.name, request.topic.partitions) = ("orders".to_owned(), Some(3));
    (request.validate_only, request.log_id) = (true, LOG_ID);
    (request.leader_epoch, request.partitions) = (LeaderEpoch::new(5), vec![remote_partition()]);
    request
}

pub(crate) fn restore_topic_response() -> RestoreTopicResponse {
    let mut response = RestoreTopicResponse::default();
    response.id = topic_id();
    response
}
