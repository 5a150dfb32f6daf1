//! Offsets that are committed in a transaction (KIP-447).

use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::join_group::JoinGroupRequestProtocol;
use corelog_protocol::kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, TxnOffsetCommitRequest,
};
use corelog_protocol::{ErrorCode, TopicId};
use tempfile::TempDir;

use super::producer::{GROUP, OLDEST, Producer, V1, V2};
use super::reader::Reader;
use super::{PARTITIONS, TOPIC, code, start, with_retries};

const FIRST_WITH_ALL_TOPICS: i16 = 2;
const FIRST_WITH_REQUIRE_STABLE: i16 = 7;

#[test]
fn offsets_count_once_their_transaction_is_committed() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    for (offset, versions) in [(10, OLDEST), (20, V1), (30, V2)] {
        let mut producer = Producer::new(&broker, "writer", versions);
        producer.write_offset(offset);
        producer.commit();
        assert_eq!(reader.settled_offset(), offset);
        producer.write_offset(offset + 1);
        producer.abort();
        assert_eq!(reader.settled_offset(), offset);
    }
}

#[test]
fn every_version_of_offset_fetch_hides_pending_offsets_and_says_so_if_asked() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    let mut producer = Producer::new(&broker, "writer", V2);
    for (before, pending) in [(-1, 10), (10, 20)] {
        producer.write_offset(pending);
        for version in KafkaApi::OffsetFetch.versions() {
            for all in [false, version >= FIRST_WITH_ALL_TOPICS] {
                let what = format!("version {version}, all: {all}, before: {before}");
                let unasked = reader.offset_in(version, false, all);
                assert_eq!(unasked, (ErrorCode::None, before), "{what}");
                if version >= FIRST_WITH_REQUIRE_STABLE {
                    let asked = reader.offset_in(version, true, all);
                    assert_eq!(asked, (ErrorCode::UnstableOffsetCommit, -1), "{what}");
                }
            }
        }
        producer.commit();
        assert_eq!(reader.settled_offset(), pending);
    }
}

#[test]
fn what_is_not_there_is_rejected_partition_by_partition() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    let mut producer = Producer::new(&broker, "writer", V2);
    for (version, unknown_topic) in [
        (5, ErrorCode::UnknownTopicOrPartition),
        (6, ErrorCode::UnknownTopicId),
    ] {
        producer.versions.offsets = version;
        let mut request = producer.offset_request(version.into());
        request.topics.push(request.topics[0].clone());
        request.topics[0].topic_id = reader.topic_id;
        (request.topics[1].name, request.topics[1].topic_id) = ("nothing", TopicId::random());
        let partitions = &mut request.topics[0].partitions;
        partitions.push(partitions[0].clone());
        partitions[1].partition_index = PARTITIONS;
        assert_eq!(
            producer.send_offsets(&request),
            [
                ErrorCode::None,
                ErrorCode::UnknownTopicOrPartition,
                unknown_topic
            ]
        );
        producer.commit();
        assert_eq!(reader.settled_offset(), i64::from(version));
    }
}

fn as_member(producer: &mut Producer, topic_id: TopicId, member: &str, epoch: i32) -> ErrorCode {
    let mut request = TxnOffsetCommitRequest {
        member_id: member,
        generation_id_or_member_epoch: epoch,
        ..producer.offset_request(epoch.into())
    };
    request.topics[0].topic_id = topic_id;
    producer.send_offsets(&request)[0]
}

#[test]
fn a_classic_group_that_moved_on_rejects_offsets() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    let request = JoinGroupRequest {
        group_id: GROUP,
        session_timeout_ms: 120_000,
        rebalance_timeout_ms: 120_000,
        protocol_type: "consumer",
        protocols: vec![JoinGroupRequestProtocol {
            name: "range",
            metadata: b"",
        }],
        ..Default::default()
    };
    let (error, (member, generation)) = with_retries(|| {
        let joined: JoinGroupResponse<'_> = reader.client.call(KafkaApi::JoinGroup, 3, &request);
        let member = (joined.member_id.to_owned(), joined.generation_id);
        (code(joined.error_code), member)
    });
    assert_eq!(error, ErrorCode::None);
    let mut producer = Producer::new(&broker, "writer", V1);
    assert_eq!(producer.add_group(), ErrorCode::None);
    let mut commit = |member, epoch| as_member(&mut producer, reader.topic_id, member, epoch);
    // Between JoinGroup and SyncGroup, too.
    assert_eq!(commit(&member, generation), ErrorCode::None);
    assert_eq!(
        commit(&member, generation - 1),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(commit("a stranger", generation), ErrorCode::UnknownMemberId);
    producer.commit();
    assert_eq!(reader.settled_offset(), i64::from(generation));
}

#[test]
fn a_consumer_group_that_moved_on_rejects_offsets() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    let mut producer = Producer::new(&broker, "writer", V2);
    let gone = as_member(&mut producer, reader.topic_id, "member", 1);
    assert_eq!(gone, ErrorCode::IllegalGeneration, "there is no such group");
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP,
        member_id: "member",
        rebalance_timeout_ms: 120_000,
        subscribed_topic_names: Some(vec![TOPIC]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let (error, epoch) = with_retries(|| {
        let response: ConsumerGroupHeartbeatResponse<'_> =
            reader
                .client
                .call(KafkaApi::ConsumerGroupHeartbeat, 1, &request);
        (code(response.error_code), response.member_epoch)
    });
    assert_eq!(error, ErrorCode::None);
    let mut commit = |member, epoch| as_member(&mut producer, reader.topic_id, member, epoch);
    assert_eq!(commit("member", epoch), ErrorCode::None);
    assert_eq!(commit("member", epoch - 1), ErrorCode::IllegalGeneration);
    assert_eq!(commit("a stranger", epoch), ErrorCode::UnknownMemberId);
    producer.commit();
    assert_eq!(reader.settled_offset(), i64::from(epoch));
}
