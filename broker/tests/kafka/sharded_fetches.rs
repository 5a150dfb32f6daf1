//! Fetches over the partitions of several shards: their cost, size, fairness and bounds.

use std::collections::BTreeMap;

use corelog_protocol::{ErrorCode, TopicId};
use tempfile::TempDir;

use super::consumer::{Consumer, Fetched, TOPIC};
use super::migration::until_migrated;
use crate::harness::{BrokerProcess, Connect, Connection, NewTopicBuilder, batch_of, until};

const SHARDS: usize = 4;
const PARTITIONS: i32 = 40;
const MESSAGES: &str = "corelog_mesh_messages_total";
const READS: &str = "corelog_fetch_requests_total";

struct Fixture {
    broker: BrokerProcess,
    topic_id: TopicId,
    /// One for each partition, connected to its shard: a produce sends no mesh message.
    producers: Vec<Connection>,
    _dir: TempDir,
}

impl Fixture {
    fn start(settings: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let broker = BrokerProcess::start_with(dir.path(), SHARDS, settings);
        let topic = NewTopicBuilder::new(TOPIC, PARTITIONS).config("durability", "memory");
        let topic_id = broker.connect().create_topic(topic);
        let partitions = broker.connect().topic(TOPIC).partitions;
        let producers = partitions
            .iter()
            .map(|it| broker.connect_to_shard(it.leader_shard.get()))
            .collect();
        Self {
            broker,
            topic_id,
            producers,
            _dir: dir,
        }
    }

    /// Appends a batch, and returns its size.
    fn produce(&mut self, partition: i32, value_bytes: usize) -> usize {
        let batch = batch_of([&*"v".repeat(value_bytes)]);
        let response = self.producers[partition as usize].produce(self.topic_id, partition, &batch);
        assert_eq!(response.error, ErrorCode::None);
        batch.len()
    }

    fn count(&self, metric: &str) -> usize {
        self.broker.metrics().total(metric) as usize
    }

    /// A consumer of all partitions that has fetched once.
    fn consumer(&self, wants_session: bool) -> Consumer {
        let mut consumer = Consumer::new(&self.broker, PARTITIONS, wants_session);
        assert_eq!(consumer.fetch(), Fetched::default());
        consumer
    }
}

#[test]
fn a_fetch_asks_only_the_shards_that_have_news_and_each_once() {
    for wants_session in [true, false] {
        let mut fixture = Fixture::start("");
        let mut counted = fixture.count(MESSAGES);
        let mut new_messages = |fixture: &Fixture| {
            let before = std::mem::replace(&mut counted, fixture.count(MESSAGES));
            counted - before
        };
        let mut consumer = fixture.consumer(wants_session);
        assert_eq!(new_messages(&fixture), SHARDS - 1);

        let all: BTreeMap<_, _> = (0..PARTITIONS)
            .map(|it| (it, fixture.produce(it, 100)))
            .collect();
        assert_eq!(consumer.fetch().bytes, all);
        assert_eq!(new_messages(&fixture), SHARDS - 1);

        for max_wait_ms in [0, 1] {
            let sent = consumer.send(max_wait_ms);
            assert_eq!(consumer.receive(sent), Fetched::default());
        }
        assert_eq!(new_messages(&fixture), 0);

        // A report with the record if the fetch already waits, and otherwise a read.
        for partition in 0..PARTITIONS {
            let sent = consumer.send(i32::MAX);
            let bytes = fixture.produce(partition, 100);
            assert_eq!(consumer.receive(sent).bytes, [(partition, bytes)].into());
        }
        assert_eq!(
            new_messages(&fixture),
            PARTITIONS as usize / SHARDS * (SHARDS - 1)
        );
    }
}

#[test]
fn appends_below_min_bytes_cause_no_read() {
    let mut fixture = Fixture::start("");
    let mut consumer = fixture.consumer(true);
    let (reads, messages) = (fixture.count(READS), fixture.count(MESSAGES));
    let min_bytes = 100 * fixture.produce(0, 100);
    consumer.request.min_bytes = min_bytes as i32;
    let sent = consumer.send(i32::MAX);
    for number in 1..100 {
        fixture.produce(number % 8, 100);
    }
    assert_eq!(
        consumer.receive(sent).bytes.values().sum::<usize>(),
        min_bytes
    );
    assert_eq!(fixture.count(READS) - reads, 8);
    assert!(fixture.count(MESSAGES) - messages <= SHARDS);
}

#[test]
fn a_partition_fills_its_limit_on_every_shard() {
    const ASKED: usize = 8 << 20;
    let mut fixture = Fixture::start("shard.memory.bytes = \"256 MiB\"\n");
    let batch = (0..40).map(|_| fixture.produce(0, 250_000)).max().unwrap();
    // Connections go to the shards in turn.
    for _ in 0..SHARDS {
        let mut consumer = Consumer::new(&fixture.broker, 1, true);
        consumer.partition_max_bytes = ASKED as i32;
        assert_eq!(consumer.fetch().bytes, [(0, ASKED / batch * batch)].into());
    }
}

#[test]
fn only_the_first_batch_exceeds_max_bytes_and_partitions_take_turns() {
    let mut fixture = Fixture::start("");
    let turns = || (0..2).flat_map(|_| 0..PARTITIONS);
    let batch = turns().map(|it| fixture.produce(it, 100)).max().unwrap();
    let mut consumer = Consumer::new(&fixture.broker, PARTITIONS, true);
    consumer.request.max_bytes = 1;
    for partition in turns() {
        assert_eq!(consumer.fetch().bytes, [(partition, batch)].into());
    }
    assert_eq!(consumer.fetch(), Fetched::default());
}

#[test]
fn a_consumer_that_was_silent_through_many_appends_misses_none() {
    let mut fixture = Fixture::start("");
    let mut consumer = fixture.consumer(true);
    for appends in [300, 1] {
        let all = [0, 1].map(|it| (it, (0..appends).map(|_| fixture.produce(it, 10)).sum()));
        assert_eq!(consumer.fetch().bytes, all.into());
    }
}

#[test]
fn a_session_learns_that_its_topic_was_deleted_and_recreated() {
    let fixture = Fixture::start("");
    let mut consumer = fixture.consumer(true);
    let sent = consumer.send(i32::MAX);
    let mut admin = fixture.broker.connect();
    admin.delete_topic(TOPIC);
    assert!(!consumer.receive(sent).errors.is_empty());
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(consumer.fetch().errors, [unknown; PARTITIONS as usize]);

    let topic_id = admin.create_topic(NewTopicBuilder::new(TOPIC, PARTITIONS));
    assert_eq!(consumer.fetch(), Fetched::default());
    let batch = batch_of(["new"]);
    admin.produce(topic_id, 7, &batch);
    assert_eq!(consumer.fetch().bytes, [(7, batch.len())].into());
}

#[test]
fn beyond_the_memory_for_sessions_a_fetch_is_served_without_one() {
    let mut fixture =
        Fixture::start("shard.memory.bytes = \"32 MiB\"\nsocket.request.max.bytes = \"8 MiB\"\n");
    let batch = fixture.produce(3, 100);
    let fetch = |partitions| {
        let mut consumer = Consumer::new(&fixture.broker, partitions, true);
        let fetched = consumer.fetch();
        assert_eq!(fetched.bytes, [(3, batch)].into());
        assert_eq!(fetched.errors.len() as i32, partitions - PARTITIONS);
        consumer
    };
    assert_eq!(fetch(50_000).request.session_id, 0);
    // A shard has room for one of these.
    let consumers: Vec<_> = (0..=SHARDS).map(|_| fetch(6000)).collect();
    let with_session = consumers.iter().filter(|it| it.request.session_id != 0);
    assert_eq!(with_session.count(), SHARDS);
    drop(consumers);
    until(|| fetch(6000).request.session_id != 0);
}

#[test]
fn a_client_that_vanishes_while_it_waits_closes_its_session_on_every_shard() {
    let mut fixture = Fixture::start("shutdown.drain.ms = 100\n");
    let mut consumer = fixture.consumer(true);
    let closed = fixture.count(MESSAGES) + SHARDS - 1;
    consumer.send(i32::MAX);
    drop(consumer);
    until(|| fixture.count(MESSAGES) == closed);
    for partition in 0..PARTITIONS {
        fixture.produce(partition, 100);
    }
    assert_eq!(fixture.count(MESSAGES), closed);
}

#[test]
fn unread_responses_leave_memory_for_other_consumers() {
    let mut fixture = Fixture::start("shard.memory.bytes = \"256 MiB\"\n");
    for number in 0..160 {
        fixture.produce(number % 16, 100_000);
    }
    // Full responses for six consumers would exceed a shard's fetch memory.
    let mut slow = Vec::new();
    for _ in 0..6 * SHARDS {
        let mut consumer = Consumer::new(&fixture.broker, PARTITIONS, false);
        let before = fixture.count("corelog_fetch_bytes_total");
        let sent = consumer.send(0);
        until(|| fixture.count("corelog_fetch_bytes_total") > before);
        slow.push((consumer, sent));
    }
    for (mut consumer, sent) in slow {
        assert!(!consumer.receive(sent).bytes.is_empty());
    }
}

#[test]
fn consumers_that_keep_up_leave_little_in_the_cache() {
    let mut fixture = Fixture::start("shard.memory.bytes = \"256 MiB\"\n");
    let mut consumers: Vec<_> = (0..SHARDS).map(|_| fixture.consumer(true)).collect();
    // Small records come with their reports, in one copy for all consumers.
    for value_bytes in [[100; 30], [800_000; 30]].concat() {
        let sent: Vec<_> = consumers.iter_mut().map(|it| it.send(i32::MAX)).collect();
        for partition in 0..2 {
            fixture.produce(partition, value_bytes);
        }
        for (consumer, sent) in consumers.iter_mut().zip(sent) {
            assert_eq!(
                consumer.receive(sent).bytes.len() + consumer.fetch().bytes.len(),
                2
            );
        }
    }
    assert!(fixture.count("corelog_memory_cache_bytes") < 16 << 20);
}

#[test]
fn a_session_keeps_its_silent_partitions_when_its_connection_migrates() {
    let mut fixture = Fixture::start("");
    // At least one is not on the partition's shard.
    let mut consumers = [(); 2].map(|()| fixture.consumer(true));
    let batch = fixture.produce(0, 900_000);
    until_migrated(&fixture.broker, || {
        for consumer in &mut consumers {
            consumer.positions.insert(0, 0);
            assert_eq!(consumer.fetch().bytes, [(0, batch)].into());
        }
    });
    let batch = fixture.produce(9, 100);
    for consumer in &mut consumers {
        assert_eq!(consumer.fetch().bytes, [(9, batch)].into());
    }
}
