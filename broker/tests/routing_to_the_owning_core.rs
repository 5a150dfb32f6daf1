//! Requests sent to a partition's shard are served directly. Misrouted ones cost one cross-shard
//! hop.

use std::time::Duration;

use corelog_protocol::native::messages::{DescribeTopicsRequest, DescribeTopicsResponse};
use corelog_protocol::{ErrorCode, Offset};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, batch_of};

const PARTITIONS: i32 = 64;

#[test]
fn requests_to_the_owning_shard_make_no_hop_and_both_shards_get_their_share() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut shards = [broker.connect_to_shard(0), broker.connect_to_shard(1)];
    for (wanted, connection) in (0..).zip(&shards) {
        assert_eq!(connection.hello.shard.get(), wanted);
        assert_eq!(connection.hello.shards, 2);
    }
    let topic_id = shards[0].create_topic(NewTopicBuilder::new("spread", PARTITIONS));
    let topic = shards[0].topic("spread");
    assert_eq!(topic.partitions.len(), PARTITIONS as usize);
    let hops_before = broker.metrics().total("corelog_mesh_hops_total");
    for partition in &topic.partitions {
        let owner = &mut shards[usize::from(partition.leader_shard.get())];
        let index = partition.index.get();
        let value = format!("to {index}");
        let produced = owner.produce(topic_id, index, &batch_of([value.as_str()]));
        assert_eq!(
            produced.error,
            ErrorCode::None,
            "{:?}",
            produced.error_message
        );
        assert_eq!(produced.hint, None);
        let read = owner.read_all(topic_id, index);
        assert_eq!(read, [(Offset::ZERO, value)]);
    }
    let metrics = broker.metrics();
    assert_eq!(metrics.total("corelog_mesh_hops_total") - hops_before, 0.0);
    let total = metrics.total("corelog_produce_bytes_total");
    for shard in ["shard=\"0\"", "shard=\"1\""] {
        let share = metrics.sum("corelog_produce_bytes_total", shard) / total;
        assert!(share >= 0.3, "{shard} got {share} of the bytes");
    }
}

#[test]
fn a_misrouted_request_makes_one_hop_and_gets_a_hint() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut shards = [broker.connect_to_shard(0), broker.connect_to_shard(1)];
    let topic_id = shards[0].create_topic(NewTopicBuilder::new("astray", 2));
    for partition in shards[0].topic("astray").partitions {
        let owner = partition.leader_shard;
        let wrong = &mut shards[usize::from(1 - owner.get())];
        let index = partition.index.get();

        let hops = broker.metrics().total("corelog_mesh_hops_total");
        let produced = wrong.produce(topic_id, index, &batch_of(["astray"]));
        assert_eq!(
            produced.error,
            ErrorCode::None,
            "{:?}",
            produced.error_message
        );
        let hint = produced.hint.expect("the right shard");
        assert_eq!(hint.shard, owner);
        assert_eq!(hint.broker, wrong.hello.broker_id);
        assert_eq!(
            broker.metrics().total("corelog_mesh_hops_total") - hops,
            1.0
        );

        let (fetched, payload) = wrong.fetch(topic_id, index, Offset::ZERO, Duration::ZERO);
        assert_eq!(fetched.error, ErrorCode::None);
        assert_eq!(fetched.hint, Some(hint));
        assert_eq!(crate::harness::values_in(&payload).len(), 1);
        assert_eq!(
            broker.metrics().total("corelog_mesh_hops_total") - hops,
            2.0
        );

        let right = &mut shards[usize::from(owner.get())];
        assert_eq!(right.read_all(topic_id, index).len(), 1);
    }
}

#[test]
fn describing_all_topics_asks_each_shard_once() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 4);
    let mut connection = broker.connect();
    for name in ["orders", "payments"] {
        let topic_id = connection.create_topic(NewTopicBuilder::new(name, 8));
        connection.produce(topic_id, 5, &batch_of(["value"]));
    }
    let messages = || broker.metrics().total("corelog_mesh_messages_total");
    let before = messages();
    let described: DescribeTopicsResponse = connection.ask(&DescribeTopicsRequest { topics: None });
    assert_eq!(messages() - before, 3.0);
    let partitions = described.topics.iter().flat_map(|it| &it.partitions);
    let ends: Vec<_> = partitions.map(|it| it.high_watermark.get()).collect();
    assert_eq!(ends, [0, 0, 0, 0, 0, 1, 0, 0].repeat(2));
}

#[test]
fn a_misrouted_fetch_waits_on_the_other_shard() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut admin = broker.connect();
    let topic_id = admin.create_topic(NewTopicBuilder::new("far", 1));
    let owner = admin.topic("far").partitions[0].leader_shard.get();
    let mut far = broker.connect_to_shard(1 - owner);
    let reader = std::thread::spawn(move || {
        far.fetch(topic_id, 0, Offset::ZERO, Duration::from_secs(20))
            .1
    });
    let mut near = broker.connect_to_shard(owner);
    near.produce(topic_id, 0, &batch_of(["over there"]));
    let payload = reader.join().unwrap();
    assert_eq!(
        crate::harness::values_in(&payload),
        [(Offset::ZERO, "over there".to_owned())]
    );
}
