//! Wrong requests of a share group's members, and what their connections mean for their sessions.

use corelog_protocol::kafka::messages::*;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::{ErrorCode, TopicId, native};
use tempfile::TempDir;

use super::KafkaClient;
use super::client::metadata_of;
use super::migration::until_migrated;
use super::share_member::{ACCEPT, Acknowledgement, RELEASE, RENEW, SETTINGS, ShareMember, reset};
use crate::harness::{BrokerProcess, Cluster, Connect, NewTopicBuilder, batch_of, until};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";

/// A broker of two shards, with a topic of two partitions and a group at its start. No lock expires.
struct Queue {
    broker: BrokerProcess,
    topic_id: TopicId,
    _directory: TempDir,
}

impl Queue {
    fn start(settings: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let settings = format!(
            "{SETTINGS}offsets.topic.num.partitions = 1\n\
             group.share.record.lock.duration.ms = 3600000\n{settings}"
        );
        let broker = BrokerProcess::start_with(directory.path(), 2, &settings);
        let topic_id = broker
            .connect()
            .create_topic(NewTopicBuilder::new(TOPIC, 2));
        assert_eq!(reset(broker.kafka(), GROUP, TOPIC, 2), ErrorCode::None);
        Self {
            broker,
            topic_id,
            _directory: directory,
        }
    }

    fn produce(&self, partition: i32, values: &[&str]) {
        let batch = batch_of(values.iter().copied());
        let produced = self
            .broker
            .connect()
            .produce(self.topic_id, partition, &batch);
        assert_eq!(produced.error, ErrorCode::None);
    }

    fn member(&self, id: &'static str) -> ShareMember {
        ShareMember::new(self.broker.kafka(), GROUP, id, self.topic_id)
    }
}

#[test]
fn nothing_counts_of_a_partitions_acknowledgements_if_one_is_wrong() {
    let queue = Queue::start("");
    let (mut member, mut other) = (queue.member("a"), queue.member("b"));
    queue.produce(0, &["job"; 5]);
    assert_eq!(member.fetch(&[]).acquired, [(0, 4, 1)]);
    queue.produce(0, &["job"]);
    assert_eq!(other.fetch(&[]).acquired, [(5, 5, 1)]);
    member.request.max_wait_ms = 0;
    let wrong: [(Acknowledgement, _); 9] = [
        ((5, 5, &[ACCEPT]), ErrorCode::InvalidRecordState),
        ((0, 0, &[ACCEPT]), ErrorCode::InvalidRequest),
        ((3, 2, &[ACCEPT]), ErrorCode::InvalidRequest),
        ((6, 6, &[ACCEPT]), ErrorCode::InvalidRequest),
        ((2, i64::MAX, &[ACCEPT]), ErrorCode::InvalidRequest),
        ((2, 4, &[]), ErrorCode::InvalidRequest),
        ((2, 4, &[ACCEPT; 2]), ErrorCode::InvalidRequest),
        ((2, 2, &[5]), ErrorCode::InvalidRequest),
        ((2, 2, &[RENEW]), ErrorCode::InvalidRequest),
    ];
    for (wrong, error) in wrong {
        let both = [(1, 1, &[ACCEPT][..]), wrong];
        assert_eq!(member.acknowledge(&both), error, "{wrong:?}");
        assert_eq!(member.fetch(&both).error, error, "{wrong:?}");
    }
    member.request.is_renew_ack = true;
    assert_eq!(
        member.fetch(&[(0, 4, &[RENEW])]).error,
        ErrorCode::InvalidRequest
    );
    assert_eq!(member.acknowledge(&[(0, 4, &[RENEW])]), ErrorCode::None);
    assert_eq!(member.acknowledge(&[(0, 4, &[RELEASE])]), ErrorCode::None);
    assert_eq!(other.fetch(&[]).acquired, [(0, 4, 2)]);
}

#[test]
fn a_session_needs_its_epoch_and_room_on_the_broker() {
    let queue = Queue::start("group.share.max.share.sessions = 1");
    queue.produce(0, &["job"; 2]);
    let (mut member, mut other) = (queue.member("a"), queue.member("b"));
    other.request.max_wait_ms = 0;
    let accept = [(0, 0, &[ACCEPT][..])];
    assert_eq!(member.fetch(&accept).error, ErrorCode::InvalidRequest);
    assert_eq!(member.fetch(&[]).acquired, [(0, 1, 1)]);
    assert_eq!(other.fetch(&[]).error, ErrorCode::ShareSessionLimitReached);
    for (epoch, error) in [
        (0, ErrorCode::InvalidShareSessionEpoch),
        (2, ErrorCode::InvalidShareSessionEpoch),
        (-1, ErrorCode::None),
        (-1, ErrorCode::ShareSessionNotFound),
        (1, ErrorCode::ShareSessionNotFound),
    ] {
        member.request.share_session_epoch = epoch;
        assert_eq!(member.acknowledge(&accept), error, "{epoch}");
    }
    assert_eq!(queue.member("b").fetch(&[]).acquired, [(1, 1, 2)]);
}

#[test]
fn a_connection_is_charged_for_its_closed_sessions_until_it_opens_another() {
    let queue = Queue::start("");
    let mut member = queue.member("a");
    member.request.max_records = 0;
    for (requests, sessions) in [
        (&[("a", 0), ("b", 0), ("a", -1), ("b", -1)][..], 2.0),
        (&[("c", 0)], 1.0),
    ] {
        for &(id, epoch) in requests {
            member.request.member_id = Some(id);
            member.request.share_session_epoch = epoch;
            assert_eq!(member.fetch(&[]).error, ErrorCode::None);
        }
        until(|| queue.broker.metrics().total("corelog_share_memory_bytes") == sessions * 4096.0);
    }
}

#[test]
fn a_session_with_too_many_partitions_ends_after_its_acknowledgements() {
    let queue = Queue::start("");
    queue.produce(0, &["job"; 2]);
    let mut member = queue.member("a");
    assert_eq!(member.fetch(&[]).acquired, [(0, 1, 1)]);
    let unknown = (2..1000).map(|partition_index| share_fetch::FetchPartition {
        partition_index,
        ..Default::default()
    });
    member.request.max_wait_ms = 0;
    member.request.topics = vec![share_fetch::FetchTopic {
        topic_id: queue.topic_id,
        partitions: unknown.collect(),
    }];
    assert_eq!(
        member.fetch(&[(0, 0, &[ACCEPT])]).error,
        ErrorCode::ShareSessionLimitReached
    );
    assert_eq!(queue.member("b").fetch(&[]).acquired, [(1, 1, 2)]);
}

#[test]
fn a_session_serves_any_connection_and_ends_with_the_one_that_opened_it() {
    let queue = Queue::start("");
    queue.produce(0, &["job"; 3]);
    let mut opener = queue.member("a");
    assert_eq!(opener.fetch(&[]).acquired, [(0, 2, 1)]);
    for offset in 0..2 {
        let mut second = queue.member("a");
        second.request = opener.request;
        assert_eq!(
            second.acknowledge(&[(offset, offset, &[ACCEPT])]),
            ErrorCode::None
        );
        opener.request = second.request;
    }
    // The member reconnects before the broker sees its first connection end.
    let mut again = queue.member("a");
    assert_eq!(again.fetch(&[]).acquired, [(2, 2, 2)]);
    drop(opener);
    again.request.share_session_epoch = 0;
    assert_eq!(again.fetch(&[]).acquired, [(2, 2, 3)]);
    again.request.max_wait_ms = i32::MAX;
    again.send_fetch(&[]);
    drop(again);
    let mut other = queue.member("b");
    // Less than the time for which a closing connection may finish its requests.
    other.request.max_wait_ms = 4000;
    assert_eq!(other.fetch(&[]).acquired, [(2, 2, 4)]);
}

#[test]
fn a_share_group_and_a_consumer_group_never_have_one_name() {
    let queue = Queue::start("");
    let (address, mut client) = (
        queue.broker.kafka(),
        KafkaClient::connect(queue.broker.kafka()),
    );
    for (group_id, error) in [
        ("readers", ErrorCode::None),
        (GROUP, ErrorCode::GroupIdNotFound),
    ] {
        let mut request = OffsetCommitRequest {
            group_id,
            topics: vec![Default::default()],
            ..Default::default()
        };
        (request.topics[0].name, request.topics[0].partitions) = (TOPIC, vec![Default::default()]);
        let response: OffsetCommitResponse<'_> = client.call(KafkaApi::OffsetCommit, 9, &request);
        assert_eq!(response.topics[0].partitions[0].error_code, error.code());
    }
    for group in ["readers", "none"] {
        let fetched = ShareMember::new(address, group, "a", queue.topic_id).fetch(&[]);
        assert_eq!(fetched.error, ErrorCode::GroupIdNotFound);
    }
    for (group_id, joined, altered) in [
        (
            "readers",
            ErrorCode::GroupIdNotFound,
            ErrorCode::GroupIdNotFound,
        ),
        (GROUP, ErrorCode::None, ErrorCode::NonEmptyGroup),
    ] {
        let request = ShareGroupHeartbeatRequest {
            group_id,
            member_id: "a",
            subscribed_topic_names: Some(vec![TOPIC]),
            ..Default::default()
        };
        let body = client.ask(KafkaApi::ShareGroupHeartbeat, 1, &request);
        assert_eq!(
            ShareGroupHeartbeatResponse::decode(&body, 1)
                .unwrap()
                .error_code,
            joined.code()
        );
        assert_eq!(reset(address, group_id, TOPIC, 1), altered);
    }
    let body = client.ask(KafkaApi::ListGroups, 5, &ListGroupsRequest::default());
    let listed = ListGroupsResponse::decode(&body, 5).unwrap().groups;
    let kinds = Vec::from_iter(listed.iter().map(|it| (it.group_id, it.group_type)));
    assert_eq!(kinds, [("readers", "classic"), (GROUP, "share")]);
    let listed: native::ListGroupsResponse =
        queue.broker.connect().ask(&native::ListGroupsRequest {});
    assert_eq!(
        Vec::from_iter(listed.groups.iter().map(|it| &it.group)),
        ["readers"]
    );
}

#[test]
fn a_member_has_a_session_with_each_node_of_a_broker() {
    let queue = Queue::start("kafka.shard.listeners = true");
    let body =
        KafkaClient::connect(queue.broker.kafka()).ask(KafkaApi::Metadata, 12, &metadata_of(TOPIC));
    let nodes = MetadataResponse::decode(&body, 12).unwrap().brokers;
    let sessions = [0, 1].map(|partition| {
        let node = &nodes[partition as usize];
        let address = format!("{}:{}", node.host, node.port).parse().unwrap();
        let mut member = ShareMember::new(address, GROUP, "a", queue.topic_id);
        member.partition = partition;
        queue.produce(partition, &["job"]);
        assert_eq!(member.fetch(&[]).acquired, [(0, 0, 1)]);
        member
    });
    for mut member in sessions {
        assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT])]), ErrorCode::None);
    }
}

#[test]
fn a_member_migrates_with_its_session_and_its_locks() {
    let queue = Queue::start("");
    let mut members = ["a", "b"].map(|id| (queue.member(id), None));
    let (value, mut offsets) = ("x".repeat(900_000), 0..);
    let mut work = || {
        for ((member, held), offset) in members.iter_mut().zip(&mut offsets) {
            queue.produce(0, &[&value]);
            let previous = held.replace((offset, offset, &[ACCEPT][..]));
            let fetched = member.fetch(previous.as_slice());
            assert_eq!(
                (fetched.error, fetched.acquired),
                (ErrorCode::None, vec![(offset, offset, 1)])
            );
        }
    };
    until_migrated(&queue.broker, &mut work);
    work();
}

#[test]
fn a_member_that_does_not_read_holds_no_fetch_memory_and_gets_its_records_later() {
    let queue = Queue::start("socket.send.buffer.bytes = 65536");
    let value = "x".repeat(900_000);
    (0..8).for_each(|_| queue.produce(0, &[&value]));
    let mut member = queue.member("a");
    let asked = member.send_fetch(&[]);
    member.client.until_readable();
    until(|| queue.broker.metrics().total("corelog_memory_lent_bytes") == 0.0);
    let fetched = member.fetched(asked);
    let last = fetched.acquired.last().unwrap().1;
    assert_eq!(fetched.records as i64, last + 1);
    assert_eq!(member.acknowledge(&[(0, last, &[ACCEPT])]), ErrorCode::None);
}

#[test]
fn a_member_that_does_not_read_a_part_of_a_batch_holds_no_fetch_memory_and_gets_it_later() {
    let queue = Queue::start("socket.send.buffer.bytes = 65536");
    queue.produce(0, &[&*"x".repeat(1000); 900]);
    let mut member = queue.member("a");
    assert_eq!(member.fetch(&[]).records, 900);
    assert_eq!(
        member.acknowledge(&[(100, 549, &[RELEASE])]),
        ErrorCode::None
    );
    let asked = member.send_fetch(&[]);
    member.client.until_readable();
    until(|| queue.broker.metrics().total("corelog_memory_lent_bytes") == 0.0);
    let fetched = member.fetched(asked);
    assert_eq!(
        (fetched.acquired, fetched.records),
        (vec![(100, 549, 2)], 450)
    );
}

#[test]
fn a_new_group_gets_all_records_from_its_subscription_on_although_it_cannot_fetch() {
    let queue = Queue::start("group.share.max.share.sessions = 1");
    let (address, mut native) = (queue.broker.kafka(), queue.broker.connect());
    let subscribe = || {
        let request = ShareGroupHeartbeatRequest {
            group_id: "new",
            member_id: "a",
            subscribed_topic_names: Some(vec![TOPIC, "later"]),
            ..Default::default()
        };
        let response: ShareGroupHeartbeatResponse<'_> =
            KafkaClient::connect(address).call(KafkaApi::ShareGroupHeartbeat, 1, &request);
        assert_eq!(response.error_code, 0);
    };
    queue.produce(0, &["old"]);
    let mut other = queue.member("other");
    other.fetch(&[]);
    subscribe();
    let member_of = |topic_id| ShareMember::new(address, "new", "a", topic_id);
    let refused = member_of(queue.topic_id).fetch(&[]);
    assert_eq!(refused.error, ErrorCode::ShareSessionLimitReached);
    queue.produce(0, &["job"]);
    let later = native.create_topic(NewTopicBuilder::new("later", 1));
    assert_eq!(
        native.produce(later, 0, &batch_of(["job"])).error,
        ErrorCode::None
    );
    subscribe();
    drop(other);
    for (topic_id, offset) in [(queue.topic_id, 1), (later, 0)] {
        until(|| queue.broker.metrics().total("corelog_share_sessions") == 0.0);
        assert_eq!(
            member_of(topic_id).fetch(&[]).acquired,
            [(offset, offset, 1)]
        );
    }
}

/// The leader could take records meanwhile, which a start that is looked up later would skip.
#[test]
fn a_subscription_is_refused_while_a_leader_is_silent() {
    let cluster = Cluster::start(3, "broker.session.timeout.ms = 120000");
    cluster
        .broker(1)
        .connect()
        .create_topic(NewTopicBuilder::new(TOPIC, 3));
    let subscribe = |broker, topic| {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: "a",
            subscribed_topic_names: Some(vec![topic]),
            ..Default::default()
        };
        let mut client = KafkaClient::connect(cluster.broker(broker).kafka());
        let body = client.ask(KafkaApi::ShareGroupHeartbeat, 1, &request);
        ShareGroupHeartbeatResponse::decode(&body, 1)
            .unwrap()
            .error_code
    };
    let mut coordinator = None;
    until(|| {
        let groups = vec![GROUP.to_owned()];
        let _: native::FindCoordinatorResponse =
            (cluster.broker(1).connect()).ask(&native::FindCoordinatorRequest { groups });
        coordinator = (1..=3).find(|id| subscribe(*id, "missing") == 0);
        coordinator.is_some()
    });
    let coordinator = coordinator.unwrap();
    let silent = cluster.broker(coordinator % 3 + 1);
    silent.pause();
    assert_ne!(subscribe(coordinator, TOPIC), 0);
    silent.resume();
    until(|| subscribe(coordinator, TOPIC) == 0);
}
