//! Classic and consumer protocol groups, and offsets shared with native clients.

use corelog_protocol::kafka::messages::join_group::JoinGroupRequestProtocol;
use corelog_protocol::kafka::messages::leave_group::MemberIdentity;
use corelog_protocol::kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelog_protocol::kafka::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use corelog_protocol::kafka::messages::sync_group::SyncGroupRequestAssignment;
use corelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, FetchRequest, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
    SyncGroupRequest, SyncGroupResponse, consumer_group_heartbeat,
};
use corelog_protocol::kafka::{ConsumerAssignment, KafkaApi, KafkaMessage, TopicPartitionNames};
use corelog_protocol::native::messages::{
    DescribeGroupsRequest, DescribeGroupsResponse, TopicPartitions,
};
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use tempfile::TempDir;

use super::KafkaClient;
use super::client::fetch_of;
use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, until};

pub(super) const GROUP: &str = "billing";
/// Disables the initial rebalance delay.
const SETTINGS: &str = "group.initial.rebalance.delay.ms = 0\n";

/// A JoinGroup result.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Joined {
    pub(super) error: ErrorCode,
    generation: i32,
    leader: String,
    pub(super) member: String,
    pub(super) members: Vec<String>,
}

pub(super) fn join_of<'a>(member_id: &'a str, instance: Option<&'a str>) -> JoinGroupRequest<'a> {
    JoinGroupRequest {
        group_id: GROUP,
        session_timeout_ms: 20_000,
        rebalance_timeout_ms: 20_000,
        member_id,
        group_instance_id: instance,
        protocol_type: "consumer",
        protocols: vec![JoinGroupRequestProtocol {
            name: "range",
            metadata: b"what it wants",
        }],
        ..Default::default()
    }
}

pub(super) fn joined(body: &[u8]) -> Joined {
    let response = JoinGroupResponse::decode(body, 7).unwrap();
    Joined {
        error: ErrorCode::from_code(response.error_code).unwrap(),
        generation: response.generation_id,
        leader: response.leader.to_owned(),
        member: response.member_id.to_owned(),
        members: response
            .members
            .iter()
            .map(|it| it.member_id.to_owned())
            .collect(),
    }
}

pub(super) fn join(client: &mut KafkaClient, member: &str, instance: Option<&str>) -> Joined {
    joined(&client.ask(KafkaApi::JoinGroup, 7, &join_of(member, instance)))
}

/// Joins as a new member, which first has to obtain a member id (KIP-394).
fn join_anew(client: &mut KafkaClient) -> Joined {
    let drawn = join(client, "", None);
    assert_eq!(drawn.error, ErrorCode::MemberIdRequired);
    join(client, &drawn.member, None)
}

pub(super) fn sync_of<'a>(
    joined: &'a Joined,
    assignments: &[(&'a str, &'a [u8])],
) -> SyncGroupRequest<'a> {
    let assignments = assignments.iter();
    SyncGroupRequest {
        group_id: GROUP,
        generation_id: joined.generation,
        member_id: &joined.member,
        protocol_type: Some("consumer"),
        protocol_name: Some("range"),
        assignments: assignments
            .map(|&(member_id, assignment)| SyncGroupRequestAssignment {
                member_id,
                assignment,
            })
            .collect(),
        ..Default::default()
    }
}

pub(super) fn synced(body: &[u8]) -> (ErrorCode, Vec<u8>) {
    let response = SyncGroupResponse::decode(body, 5).unwrap();
    let error = ErrorCode::from_code(response.error_code).unwrap();
    (error, response.assignment.to_vec())
}

pub(super) fn heartbeat(client: &mut KafkaClient, joined: &Joined) -> ErrorCode {
    let request = HeartbeatRequest {
        group_id: GROUP,
        generation_id: joined.generation,
        member_id: &joined.member,
        ..Default::default()
    };
    let response: HeartbeatResponse = client.call(KafkaApi::Heartbeat, 4, &request);
    ErrorCode::from_code(response.error_code).unwrap()
}

fn leave(client: &mut KafkaClient, member_id: &str) -> (i16, i16) {
    let request = LeaveGroupRequest {
        group_id: GROUP,
        members: vec![MemberIdentity {
            member_id,
            ..Default::default()
        }],
        ..Default::default()
    };
    let response: LeaveGroupResponse<'_> = client.call(KafkaApi::LeaveGroup, 4, &request);
    (response.error_code, response.members[0].error_code)
}

pub(super) fn commit_of(member: Option<&Joined>, offset: i64) -> OffsetCommitRequest<'_> {
    OffsetCommitRequest {
        group_id: GROUP,
        generation_id_or_member_epoch: member.map_or(-1, |it| it.generation),
        member_id: member.map_or("", |it| &it.member),
        topics: vec![OffsetCommitRequestTopic {
            name: "orders",
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_metadata: Some("by a test"),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn commit(client: &mut KafkaClient, member: Option<&Joined>, offset: i64) -> ErrorCode {
    let asked = client.send(KafkaApi::OffsetCommit, 8, &commit_of(member, offset));
    commit_error(client, asked)
}

pub(super) fn commit_error(client: &mut KafkaClient, asked: i32) -> ErrorCode {
    let body = client.response_to(asked, KafkaApi::OffsetCommit, 8);
    let response = OffsetCommitResponse::decode(&body, 8).unwrap();
    ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
}

pub(super) fn committed(client: &mut KafkaClient) -> (i64, Option<String>) {
    let request = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: GROUP,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "orders",
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        }],
        ..Default::default()
    };
    let response: OffsetFetchResponse<'_> = client.call(KafkaApi::OffsetFetch, 8, &request);
    let partition = &response.groups[0].topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    (
        partition.committed_offset,
        partition.metadata.map(str::to_owned),
    )
}

pub(super) fn start(dir: &TempDir) -> BrokerProcess {
    BrokerProcess::start_with(dir.path(), 2, SETTINGS)
}

#[test]
fn members_meet_and_get_what_their_leader_decides() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let [mut first, mut second] = [(); 2].map(|()| KafkaClient::connect(broker.kafka()));
    let alone = join_anew(&mut first);
    assert_eq!((alone.error, alone.generation), (ErrorCode::None, 1));
    assert_eq!(alone.leader, alone.member);
    let body = first.ask(
        KafkaApi::SyncGroup,
        5,
        &sync_of(&alone, &[(&alone.member, b"all")]),
    );
    assert_eq!(synced(&body), (ErrorCode::None, b"all".to_vec()));
    assert_eq!(heartbeat(&mut first, &alone), ErrorCode::None);

    // A second member starts a rebalance, which completes once all have rejoined.
    let drawn = join(&mut second, "", None);
    let asked = second.send(KafkaApi::JoinGroup, 7, &join_of(&drawn.member, None));
    until(|| heartbeat(&mut first, &alone) == ErrorCode::RebalanceInProgress);
    let leader = join(&mut first, &alone.member, None);
    let follower = joined(&second.response_to(asked, KafkaApi::JoinGroup, 7));
    assert_eq!([leader.generation, follower.generation], [2, 2]);
    assert_eq!((leader.members.len(), follower.members.len()), (2, 0));
    assert_eq!(follower.leader, leader.member);

    // The follower's sync waits for the leader's.
    let asked = second.send(KafkaApi::SyncGroup, 5, &sync_of(&follower, &[]));
    let shares: [(&str, &[u8]); 2] = [(&leader.member, b"left"), (&follower.member, b"right")];
    let body = first.ask(KafkaApi::SyncGroup, 5, &sync_of(&leader, &shares));
    assert_eq!(synced(&body).1, b"left");
    let body = second.response_to(asked, KafkaApi::SyncGroup, 5);
    assert_eq!(synced(&body), (ErrorCode::None, b"right".to_vec()));

    // A stale generation, and an unknown member.
    assert_eq!(heartbeat(&mut first, &alone), ErrorCode::IllegalGeneration);
    let raw_client = Joined {
        member: "nobody".to_owned(),
        ..leader
    };
    assert_eq!(
        heartbeat(&mut first, &raw_client),
        ErrorCode::UnknownMemberId
    );
    assert_eq!(leave(&mut second, &follower.member), (0, 0));
    until(|| {
        let here = Joined {
            member: alone.member.clone(),
            generation: 2,
            ..joined_nothing()
        };
        heartbeat(&mut first, &here) == ErrorCode::RebalanceInProgress
    });
    assert!(broker.stop().success());
}

fn joined_nothing() -> Joined {
    Joined {
        error: ErrorCode::None,
        generation: -1,
        leader: String::new(),
        member: String::new(),
        members: Vec::new(),
    }
}

/// What `corelog group describe` and native programs see of consumers that use Kafka's protocol.
#[test]
fn a_classic_groups_description_reports_who_has_which_partitions() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    let orders = client.topic("orders");
    let mut native = broker.connect();
    let mut described = || {
        let groups = vec![GROUP.to_owned()];
        let response: DescribeGroupsResponse = native.ask(&DescribeGroupsRequest { groups });
        let members = response.groups.into_iter().flat_map(|group| group.members);
        members.collect::<Vec<_>>()
    };
    let id = join_anew(&mut client).member;
    let of = |topic: &str, partitions: [i32; 2]| TopicPartitionNames {
        topic: topic.to_owned(),
        partitions: partitions.map(PartitionIndex::new).into(),
    };
    let assignment = ConsumerAssignment {
        assigned_partitions: vec![of("orders", [0, 2]), of("deleted", [0, 1])],
        user_data: None,
    };
    let assignment = assignment.encode(1).unwrap();
    // The second assignment has a custom format, which must not fail the request.
    for (assignment, expected) in [(&*assignment, Some([0, 2])), (b"what it got", None)] {
        let member = join(&mut client, &id, None);
        let sync = sync_of(&member, &[(&id, assignment)]);
        let (error, _) = synced(&client.ask(KafkaApi::SyncGroup, 5, &sync));
        assert_eq!(error, ErrorCode::None);
        let members = described();
        assert_eq!(members.len(), 1);
        assert_eq!(members[0].epoch, member.generation);
        let expected = expected.map(|partitions| TopicPartitions {
            topic_id: orders,
            partitions: partitions.map(PartitionIndex::new).into(),
        });
        assert_eq!(
            members[0].assigned,
            expected.into_iter().collect::<Vec<_>>()
        );
    }
}

#[test]
fn a_member_is_described_with_its_partitions_until_it_has_revoked_them() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let (mut client, mut native) = (KafkaClient::connect(broker.kafka()), broker.connect());
    let topic_id = native.create_topic(NewTopicBuilder::new("orders", 4));
    let mut beat = |member_id, member_epoch: &mut i32, owned: &[i32]| {
        let owned = (!owned.is_empty()).then(|| consumer_group_heartbeat::TopicPartitions {
            topic_id,
            partitions: owned.to_vec(),
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP,
            member_id,
            member_epoch: *member_epoch,
            rebalance_timeout_ms: 600_000,
            subscribed_topic_names: Some(vec!["orders"]),
            topic_partitions: Some(Vec::from_iter(owned)),
            ..Default::default()
        };
        let response: ConsumerGroupHeartbeatResponse<'_> =
            client.call(KafkaApi::ConsumerGroupHeartbeat, 1, &request);
        *member_epoch = response.member_epoch;
        let topics = response
            .assignment
            .into_iter()
            .flat_map(|it| it.topic_partitions);
        Vec::from_iter(topics.flat_map(|it| it.partitions))
    };
    let mut assert_busy_has = |expected: &[i32]| {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![GROUP],
            ..Default::default()
        };
        let mut client = KafkaClient::connect(broker.kafka());
        let response: ConsumerGroupDescribeResponse<'_> =
            client.call(KafkaApi::ConsumerGroupDescribe, 1, &request);
        let assignment = &response.groups[0].members[0].assignment;
        assert_eq!(assignment.topic_partitions[0].partitions, expected);
        let groups = vec![GROUP.to_owned()];
        let response: DescribeGroupsResponse = native.ask(&DescribeGroupsRequest { groups });
        let partitions = &response.groups[0].members[0].assigned[0].partitions;
        assert_eq!(
            Vec::from_iter(partitions.iter().map(|it| it.get())),
            expected
        );
    };
    let (all, mut epoch, mut kept) = ([0, 1, 2, 3], 0, Vec::new());
    until(|| beat("busy", &mut epoch, &[]) == all);
    beat("new", &mut 0, &[]);
    until(|| {
        kept = beat("busy", &mut epoch, &all);
        kept.len() == 2
    });
    assert_busy_has(&all);
    beat("busy", &mut epoch, &kept);
    assert_busy_has(&kept);
}

#[test]
fn a_static_member_that_comes_back_fences_who_it_was() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    let first = join(&mut client, "", Some("one"));
    assert_eq!(first.error, ErrorCode::None);
    client.ask(
        KafkaApi::SyncGroup,
        5,
        &sync_of(&first, &[(&first.member, b"all")]),
    );
    let again = join(&mut client, "", Some("one"));
    assert_eq!(again.error, ErrorCode::None);
    assert_ne!(again.member, first.member);
    let rejected = join(&mut client, &first.member, Some("one"));
    assert_eq!(rejected.error, ErrorCode::FencedInstanceId);
}

#[test]
fn a_group_has_one_protocol_at_a_time() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    let classic = join_anew(&mut client);
    let other = JoinGroupRequest {
        protocol_type: "connect",
        ..join_of("", None)
    };
    let rejected = joined(&client.ask(KafkaApi::JoinGroup, 7, &other));
    assert_eq!(rejected.error, ErrorCode::InconsistentGroupProtocol);
    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: GROUP,
        member_id: "a member of the new protocol",
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["orders"]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let beat = |client: &mut KafkaClient, epoch| {
        let request = ConsumerGroupHeartbeatRequest {
            member_epoch: epoch,
            ..heartbeat.clone()
        };
        let response: ConsumerGroupHeartbeatResponse<'_> =
            client.call(KafkaApi::ConsumerGroupHeartbeat, 1, &request);
        (
            ErrorCode::from_code(response.error_code).unwrap(),
            response.member_epoch,
        )
    };
    assert_ne!(beat(&mut client, 0).0, ErrorCode::None);
    // An empty group may switch protocols.
    assert_eq!(leave(&mut client, &classic.member), (0, 0));
    let (error, epoch) = beat(&mut client, 0);
    assert_eq!(error, ErrorCode::None);
    assert!(epoch > 0);
    let drawn = join(&mut client, "", None);
    assert_eq!(drawn.error, ErrorCode::InconsistentGroupProtocol);
    assert_eq!(beat(&mut client, -1), (ErrorCode::None, -1));
}

#[test]
fn a_broker_that_stops_waits_for_nobody_who_waits_for_others() {
    let dir = TempDir::new().unwrap();
    let settings = format!("{SETTINGS}shutdown.drain.ms = 300000\n");
    let broker = BrokerProcess::start_with(dir.path(), 2, &settings);
    let [mut first, mut second, mut reader] =
        [(); 3].map(|()| KafkaClient::connect(broker.kafka()));
    let alone = join_anew(&mut first);
    let drawn = join(&mut second, "", None);
    second.send(KafkaApi::JoinGroup, 7, &join_of(&drawn.member, None));
    until(|| heartbeat(&mut first, &alone) == ErrorCode::RebalanceInProgress);
    let id = reader.topic("orders");
    let fetch = FetchRequest {
        max_wait_ms: 300_000,
        min_bytes: 1,
        ..fetch_of("orders", id, 0)
    };
    reader.send(KafkaApi::Fetch, 12, &fetch);
    assert!(broker.stop().success());

    // The rebalance had not completed, so all members must rejoin.
    let broker = BrokerProcess::start(&dir.path().join("data"), 2);
    let mut client = KafkaClient::connect(broker.kafka());
    until(|| join(&mut client, &drawn.member, None).error == ErrorCode::UnknownMemberId);
    assert_eq!(join_anew(&mut client).error, ErrorCode::None);
}

#[test]
fn queued_offset_commits_share_fsyncs_and_the_last_wins() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let fsyncs = || broker.metrics().total("corelog_journal_flushes_total");
    // One on each shard.
    for mut client in [(); 2].map(|()| KafkaClient::connect(broker.kafka())) {
        client.topic("orders");
        assert_eq!(commit(&mut client, None, 0), ErrorCode::None);
        let before = fsyncs();
        let frames = (1..=400).flat_map(|id| {
            let body = commit_of(None, id.into()).to_bytes(8).unwrap();
            super::client::frame(KafkaApi::OffsetCommit.key(), 8, id, &body)
        });
        client.send_raw(&frames.collect::<Vec<_>>());
        for id in 1..=400 {
            assert_eq!(commit_error(&mut client, id), ErrorCode::None);
        }
        let taken = fsyncs() - before;
        assert!(taken <= 20.0, "{taken} fsyncs");
        assert_eq!(committed(&mut client).0, 400);
    }
}

#[test]
fn committed_offsets_outlive_members_and_the_broker() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    assert_eq!(committed(&mut client), (-1, Some(String::new())));
    assert_eq!(commit(&mut client, None, 5), ErrorCode::None);
    let member = join_anew(&mut client);
    client.ask(
        KafkaApi::SyncGroup,
        5,
        &sync_of(&member, &[(&member.member, b"all")]),
    );
    assert_eq!(commit(&mut client, None, 6), ErrorCode::UnknownMemberId);
    assert_eq!(commit(&mut client, Some(&member), 7), ErrorCode::None);
    let over = Joined {
        generation: member.generation - 1,
        ..joined_nothing()
    };
    let over = Joined {
        member: member.member.clone(),
        ..over
    };
    assert_eq!(
        commit(&mut client, Some(&over), 8),
        ErrorCode::IllegalGeneration
    );
    assert!(broker.stop().success());
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    assert_eq!(committed(&mut client), (7, Some("by a test".to_owned())));
    // The member is remembered too, and continues.
    assert_eq!(heartbeat(&mut client, &member), ErrorCode::None);
    let id: TopicId = client.topic("orders");
    assert_eq!(broker.connect().topic("orders").id, id);
}

#[test]
fn only_the_first_hundred_duplicate_groups_and_partitions_get_a_response() {
    use corelog_protocol::kafka::messages as kafka;

    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, SETTINGS);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    join_anew(&mut client);
    for (requested, answered) in [(2, 2), (101, 101), (150, 101)] {
        let request = kafka::DescribeGroupsRequest {
            groups: vec![GROUP; requested],
            ..Default::default()
        };
        let response: kafka::DescribeGroupsResponse<'_> =
            client.call(KafkaApi::DescribeGroups, 5, &request);
        assert_eq!(response.groups.len(), answered);

        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![GROUP; requested],
            ..Default::default()
        };
        let response: ConsumerGroupDescribeResponse<'_> =
            client.call(KafkaApi::ConsumerGroupDescribe, 0, &request);
        assert_eq!(response.groups.len(), answered);

        let groups = (0..requested).map(|_| OffsetFetchRequestGroup {
            group_id: GROUP,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "orders",
                partition_indexes: vec![0; requested],
                ..Default::default()
            }]),
            ..Default::default()
        });
        let request = OffsetFetchRequest {
            groups: groups.collect(),
            ..Default::default()
        };
        let response: OffsetFetchResponse<'_> = client.call(KafkaApi::OffsetFetch, 8, &request);
        assert_eq!(response.groups.len(), answered);
        assert_eq!(response.groups[0].topics[0].partitions.len(), answered);
    }
}
