//! A restored topic's remote log is described, also after a restart, until it is dropped.

use corelog_protocol::native::{
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeRemoteLogsRequest,
    DescribeRemoteLogsResponse, RemotePartition, RestoreTopicRequest, RestoreTopicResponse,
    TopicSelector,
};
use corelog_protocol::{LeaderEpoch, Offset};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, Connect, NewTopicBuilder};

#[test]
fn a_restored_log_is_described_until_its_topic_is_deleted() {
    let dir = TempDir::new().unwrap();
    let mut partition = RemotePartition::default();
    (partition.start_offset, partition.end_offset) = (Offset::new(4), Offset::new(9));
    let mut request = RestoreTopicRequest::default();
    request.topic = NewTopicBuilder::new("orders", 2).build();
    (request.log_id, request.leader_epoch) = (7, LeaderEpoch::new(3));
    request.partitions = vec![partition];
    let broker = BrokerProcess::start(dir.path(), 1);
    let restored: RestoreTopicResponse = broker.connect().ask(&request);
    drop(broker);

    let broker = BrokerProcess::start(dir.path(), 1);
    let (mut connection, all) = (broker.connect(), DescribeRemoteLogsRequest::default());
    let logs: DescribeRemoteLogsResponse = connection.ask(&all);
    let url = logs.store_url.unwrap();
    assert!(
        url.starts_with("file:///") && url.ends_with("/remote"),
        "{url}"
    );
    assert_eq!(
        (logs.topics[0].id, logs.topics[0].log_id),
        (restored.id, Some(7))
    );
    assert_eq!(logs.topics[0].partitions[0], partition);

    let _: DeleteTopicsResponse = connection.ask(&DeleteTopicsRequest {
        timeout_ms: 30_000,
        topics: vec![TopicSelector::Id(restored.id)],
    });
    let logs: DescribeRemoteLogsResponse = connection.ask(&all);
    assert!(logs.topics.is_empty());
    assert_eq!(
        (&*logs.dropped[0].topic, logs.dropped[0].log_id),
        ("orders", 7)
    );
}
