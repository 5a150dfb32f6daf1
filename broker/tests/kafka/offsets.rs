//! Offsets by time and by epoch.

use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::kafka::messages::offset_for_leader_epoch::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use corelog_protocol::kafka::messages::{
    FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use corelog_protocol::{Compression, ErrorCode, TopicId};
use tempfile::TempDir;

use super::client::{fetch_of, metadata_of};
use super::{KafkaClient, stamped};
use crate::harness::BrokerProcess;

/// When [`stamped`] writes its first record; the others follow, one each millisecond.
const FIRST: i64 = 1_700_000_000_000;

pub(super) fn list_of(timestamp: i64) -> ListOffsetsRequest<'static> {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: "orders",
            partitions: vec![ListOffsetsPartition {
                timestamp,
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

fn list(client: &mut KafkaClient, version: i16, timestamp: i64) -> (i16, i64, i64) {
    let response: ListOffsetsResponse<'_> =
        client.call(KafkaApi::ListOffsets, version, &list_of(timestamp));
    let listed = &response.topics[0].partitions[0];
    (listed.error_code, listed.offset, listed.timestamp)
}

#[test]
fn offsets_are_found_by_time() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    client.produce(-1, "orders", &stamped(Compression::Lz4, 1, 0));
    for version in KafkaApi::ListOffsets.versions() {
        assert_eq!(list(&mut client, version, -1), (0, 10, -1), "latest");
        assert_eq!(list(&mut client, version, -2), (0, 0, -1), "earliest");
        let third = FIRST + 3;
        assert_eq!(list(&mut client, version, third), (0, 3, third));
        assert_eq!(list(&mut client, version, FIRST + 10), (0, -1, -1), "none");
    }
    let unsupported = (ErrorCode::UnsupportedVersion.code(), -1, -1);
    let largest = FIRST + 9;
    for (version, timestamp, expected) in [
        (6, -3, unsupported),
        (7, -3, (0, 9, largest)),
        (7, -4, unsupported),
        (8, -4, (0, 0, -1)),
        (9, -5, (0, -1, -1)),
        (10, -9, unsupported),
    ] {
        let found = list(&mut client, version, timestamp);
        assert_eq!(found, expected, "{timestamp} in version {version}");
    }
}

/// The OffsetForLeaderEpoch response for a partition: error, epoch and end offset.
fn end_of_epoch(client: &mut KafkaClient, asked: OffsetForLeaderPartition) -> (i16, i32, i64) {
    end_of_epoch_in(client, "orders", asked)
}

fn end_of_epoch_in(
    client: &mut KafkaClient,
    topic: &str,
    asked: OffsetForLeaderPartition,
) -> (i16, i32, i64) {
    let request = OffsetForLeaderEpochRequest {
        topics: vec![OffsetForLeaderTopic {
            topic,
            partitions: vec![asked],
        }],
        ..Default::default()
    };
    let response: OffsetForLeaderEpochResponse<'_> =
        client.call(KafkaApi::OffsetForLeaderEpoch, 4, &request);
    let end = &response.topics[0].partitions[0];
    (end.error_code, end.leader_epoch, end.end_offset)
}

/// An epoch query without a current leader epoch.
fn epoch(leader_epoch: i32) -> OffsetForLeaderPartition {
    OffsetForLeaderPartition {
        partition: 0,
        current_leader_epoch: -1,
        leader_epoch,
    }
}

#[test]
fn the_end_of_an_epoch_is_reported() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    assert_eq!(end_of_epoch(&mut client, epoch(0)), (0, 0, 0));
    client.produce(-1, "orders", &stamped(Compression::None, 1, 0));
    assert_eq!(end_of_epoch(&mut client, epoch(0)), (0, 0, 10));
    assert_eq!(end_of_epoch(&mut client, epoch(1)), (0, -1, -1));
    assert_eq!(end_of_epoch(&mut client, epoch(-1)), (0, -1, -1));
    let of_a_later_leader = OffsetForLeaderPartition {
        current_leader_epoch: 9,
        ..epoch(0)
    };
    let fenced = ErrorCode::UnknownLeaderEpoch.code();
    assert_eq!(end_of_epoch(&mut client, of_a_later_leader).0, fenced);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let nowhere = end_of_epoch_in(&mut client, "nowhere", epoch(0));
    assert_eq!(nowhere.0, unknown);
}

/// Every startup immediately begins a new leader epoch.
#[test]
fn an_epoch_ends_where_the_next_start_found_the_log() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    client.produce(-1, "orders", &stamped(Compression::None, 1, 0));
    assert!(broker.stop().success());

    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    for (asked, expected) in [(0, (0, 0, 10)), (1, (0, 1, 10)), (2, (0, -1, -1))] {
        let found = end_of_epoch(&mut client, epoch(asked));
        assert_eq!(found, expected, "epoch {asked} before a record of epoch 1");
    }
    // The leader epochs of the record found and of the next record.
    assert_eq!(list_epoch(&mut client, -2), (0, 0));
    assert_eq!(list_epoch(&mut client, FIRST + 3), (3, 0));
    assert_eq!(list_epoch(&mut client, -1), (10, 1));
    client.produce(-1, "orders", &stamped(Compression::None, 1, 10));
    broker.kill();

    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    for (asked, expected) in [(0, (0, 0, 10)), (1, (0, 1, 20)), (2, (0, 2, 20))] {
        let found = end_of_epoch(&mut client, epoch(asked));
        assert_eq!(found, expected, "epoch {asked} after a crash");
    }
    // A follower asks with its fetch.
    let mut fetch = |last_fetched_epoch, offset| {
        let mut request = fetch_of("orders", TopicId::ZERO, offset);
        request.topics[0].partitions[0].last_fetched_epoch = last_fetched_epoch;
        let response: FetchResponse<'_> = client.call(KafkaApi::Fetch, 12, &request);
        let partition = &response.responses[0].partitions[0];
        let diverging = &partition.diverging_epoch;
        let error = ErrorCode::from_code(partition.error_code).unwrap();
        (error, diverging.epoch, diverging.end_offset)
    };
    assert_eq!(fetch(0, 10), (ErrorCode::None, -1, -1), "nothing parted");
    assert_eq!(fetch(0, 15), (ErrorCode::None, 0, 10));
    assert_eq!(fetch(2, 20), (ErrorCode::None, -1, -1));
    assert_eq!(fetch(3, 20), (ErrorCode::OffsetOutOfRange, -1, -1));
}

/// The offset for a timestamp, and its leader epoch.
fn list_epoch(client: &mut KafkaClient, timestamp: i64) -> (i64, i32) {
    let response: ListOffsetsResponse<'_> =
        client.call(KafkaApi::ListOffsets, 7, &list_of(timestamp));
    let listed = &response.topics[0].partitions[0];
    (listed.offset, listed.leader_epoch)
}

/// A consumer waits on empty partitions, the broker restarts, and each partition gets a record.
/// librdkafka sees the new leader epoch and validates its position with OffsetForLeaderEpoch. If
/// the old epoch were unknown, `auto.offset.reset` would skip the record.
#[test]
fn a_consumer_of_an_empty_partition_keeps_its_position_over_a_restart() {
    for is_killed in [false, true] {
        let dir = TempDir::new().unwrap();
        let broker = BrokerProcess::start(dir.path(), 1);
        let mut client = KafkaClient::connect(broker.kafka());
        client.topic("orders");
        let (position, known_by) = list_epoch(&mut client, -1);
        if is_killed {
            broker.kill();
        } else {
            assert!(broker.stop().success());
        }
        let broker = BrokerProcess::start(dir.path(), 1);
        let mut client = KafkaClient::connect(broker.kafka());
        let validate = |client: &mut KafkaClient| {
            let metadata: MetadataResponse<'_> =
                client.call(KafkaApi::Metadata, 12, &metadata_of("orders"));
            let current_leader_epoch = metadata.topics[0].partitions[0].leader_epoch;
            assert!(current_leader_epoch > known_by, "the leader is another one");
            let asked = OffsetForLeaderPartition {
                current_leader_epoch,
                ..epoch(known_by)
            };
            let (error, epoch, end) = end_of_epoch(client, asked);
            assert_eq!((error, epoch), (0, known_by), "killed: {is_killed}");
            assert!(end >= position, "the log still reaches the position");
        };
        validate(&mut client);
        client.produce(-1, "orders", &stamped(Compression::None, 1, 0));
        validate(&mut client);
        let (error, records) = client.fetch("orders", position);
        assert_eq!(error, ErrorCode::None);
        assert!(!records.is_empty());
    }
}
