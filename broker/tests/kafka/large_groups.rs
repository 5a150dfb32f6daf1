//! Groups with large subscriptions, in both group protocols.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::join_group::JoinGroupRequestProtocol;
use corelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    JoinGroupRequest,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use tempfile::TempDir;

use super::KafkaClient;
use super::groups::{GROUP, heartbeat, join, join_of, joined, start, sync_of, synced};
use crate::harness::until;

fn send_join(client: &mut KafkaClient, member: &str, subscription: &[u8]) -> i32 {
    let protocol = |name| JoinGroupRequestProtocol {
        name,
        metadata: subscription,
    };
    let request = JoinGroupRequest {
        protocols: vec![protocol("range"), protocol("roundrobin")],
        ..join_of(member, None)
    };
    client.send(KafkaApi::JoinGroup, 7, &request)
}

/// The size of the members' subscriptions, for each answer to a request that names the group twice.
fn described_bytes(client: &mut KafkaClient) -> Vec<usize> {
    let request = DescribeGroupsRequest {
        groups: vec![GROUP; 2],
        ..Default::default()
    };
    let body = client.ask(KafkaApi::DescribeGroups, 5, &request);
    let groups = DescribeGroupsResponse::decode(&body, 5).unwrap().groups;
    let groups = groups.iter().map(|it| it.members.iter());
    groups
        .map(|members| members.map(|it| it.member_metadata.len()).sum())
        .collect()
}

/// The group's record exceeds the `max.message.bytes` that `__consumer_offsets` is created with.
#[test]
fn a_large_classic_group_forms_and_survives_a_kill() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let subscription = vec![7; 9 << 20];
    let [mut first, mut second] = [(); 2].map(|()| KafkaClient::connect(broker.kafka()));
    let id = join(&mut first, "", None).member;
    let alone = join(&mut first, &id, None);
    let id = join(&mut second, "", None).member;
    let waiting = send_join(&mut second, &id, &subscription);
    until(|| heartbeat(&mut first, &alone) == ErrorCode::RebalanceInProgress);
    // A waiting member leaves the receive budget to the members that it waits for.
    until(|| broker.metrics().total("corelog_receive_bytes") == 0.0);

    let asked = send_join(&mut first, &alone.member, &subscription);
    let leader = joined(&first.response_to(asked, KafkaApi::JoinGroup, 7));
    let follower = joined(&second.response_to(waiting, KafkaApi::JoinGroup, 7));
    assert_eq!((leader.members.len(), follower.error), (2, ErrorCode::None));
    let body = first.ask(KafkaApi::SyncGroup, 5, &sync_of(&leader, &[(&id, b"all")]));
    assert_eq!(synced(&body).0, ErrorCode::None);

    broker.kill();
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    until(|| heartbeat(&mut client, &follower) == ErrorCode::None);
    assert_eq!(described_bytes(&mut client), [2 * subscription.len()]);
}

#[test]
fn a_consumer_subscribes_to_ten_thousand_topics_and_survives_a_kill() {
    let dir = TempDir::new().unwrap();
    let broker = start(&dir);
    let names = (0..10_000).map(|it| format!("production.inventory.public.table_{it:06}"));
    let names: Vec<_> = names.collect();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP,
        member_id: "member",
        rebalance_timeout_ms: 20_000,
        subscribed_topic_names: Some(names.iter().map(String::as_str).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let body =
        KafkaClient::connect(broker.kafka()).ask(KafkaApi::ConsumerGroupHeartbeat, 1, &request);
    let response = ConsumerGroupHeartbeatResponse::decode(&body, 1).unwrap();
    assert_eq!((response.error_code, response.error_message), (0, None));

    broker.kill();
    let broker = start(&dir);
    let mut client = KafkaClient::connect(broker.kafka());
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![GROUP],
        ..Default::default()
    };
    until(|| {
        let body = client.ask(KafkaApi::ConsumerGroupDescribe, 1, &request);
        let groups = ConsumerGroupDescribeResponse::decode(&body, 1)
            .unwrap()
            .groups;
        let member = groups[0].members.first();
        member.is_some_and(|it| it.subscribed_topic_names == names)
    });
}
