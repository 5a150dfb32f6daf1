//! What `read_committed` consumers see, and when.

use corelog_protocol::kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::kafka::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::native::{
    self, FetchPartition, Message, SubscribeRequest, SubscribeResponse,
};
use corelog_protocol::record::END_MARKER_BYTES;
use corelog_protocol::{IsolationLevel, Offset, PartitionIndex};
use tempfile::TempDir;

use super::producer::{Producer, V1, V2};
use super::reader::{FETCH, Read, Reader, committed_from};
use super::{PARTITIONS, SETTINGS, TOPIC, start};
use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, batch_of, until};

#[test]
fn committed_readers_end_where_the_first_open_transaction_begins() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    let mut open = Producer::new(&broker, "open", V2);
    let mut aborted = Producer::new(&broker, "aborted", V1);
    aborted.write(0, "aborted");
    aborted.abort();
    reader.settled(0);
    reader.client.produce(-1, TOPIC, &batch_of(["before"]));
    open.write(0, "open");
    reader.client.produce(-1, TOPIC, &batch_of(["behind"]));
    for version in KafkaApi::Fetch.versions() {
        let mut request = committed_from(0, 0);
        request.topics[0].topic_id = reader.topic_id;
        let read = reader.fetch_in(version, &request);
        assert_eq!(read.values, ["before"], "version {version}");
        assert_eq!(read.aborted, Some(vec![(aborted.id, 0)]));
        assert_eq!((read.last_stable_offset, read.high_watermark), (3, 5));
    }
    // No error: clients would reset their position.
    for offset in 3..=5 {
        let read = reader.fetch_in(FETCH, &committed_from(0, offset));
        assert_eq!(read.next_offset, None);
    }
    for (isolation_level, latest) in [(0, 5), (1, 3)] {
        let request = ListOffsetsRequest {
            isolation_level,
            topics: vec![ListOffsetsTopic {
                name: TOPIC,
                partitions: vec![ListOffsetsPartition {
                    timestamp: -1,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        let listed: ListOffsetsResponse<'_> =
            reader.client.call(KafkaApi::ListOffsets, 7, &request);
        assert_eq!(listed.topics[0].partitions[0].offset, latest);
    }
    open.commit();
    assert_eq!(reader.settled(0), ["before", "open", "behind"]);
}

/// An aborted transaction list that ends at the wrong offset exposes aborted records or hides
/// committed ones.
#[test]
fn reads_of_every_size_at_every_offset_show_what_is_committed() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 2, SETTINGS);
    broker
        .connect()
        .create_topic(NewTopicBuilder::new(TOPIC, 1));
    let mut producers = [("a", V1), ("b", V2), ("c", V2)]
        .map(|(name, versions)| (Producer::new(&broker, name, versions), Vec::new()));
    // Producers write, commit (+) and abort (-) in nested, overlapping and consecutive
    // transactions.
    let script = "a b a c b- b b+ c a- a c- c b a+ b- c+ a b a- a b+ a+";
    let mut reader = Reader::new(&broker);
    // By offset; nothing for markers and what was aborted.
    let mut log: Vec<Option<String>> = Vec::new();
    for step in script.split(' ').map(str::as_bytes) {
        let (producer, written) = &mut producers[usize::from(step[0] - b'a')];
        match step.get(1) {
            None => {
                producer.write(0, &format!("{:02}", log.len()));
                written.push(log.len());
            }
            Some(b'+') => {
                producer.commit();
                for offset in written.drain(..) {
                    log[offset] = Some(format!("{offset:02}"));
                }
            }
            Some(_) => {
                producer.abort();
                written.clear();
            }
        }
        log.push(None);
        until(|| reader.uncommitted(0).high_watermark == log.len() as i64);
    }
    reader.settled(0);
    let smallest = producers[0].0.batch(0, "00").len();
    // Connections go to the cores in turn: one of these reads across the mesh.
    for mut reader in [Reader::new(&broker), Reader::new(&broker)] {
        for from in 0..log.len() {
            let mut ends = Vec::new();
            for max_bytes in (1..(log.len() - from + 1) * END_MARKER_BYTES).step_by(smallest) {
                let mut request = committed_from(0, from as i64);
                request.topics[0].partitions[0].partition_max_bytes = max_bytes as i32;
                let read = reader.fetch_in(FETCH, &request);
                let end = read.next_offset.unwrap() as usize;
                let expected: Vec<_> = log[from..end].iter().flatten().cloned().collect();
                assert_eq!(read.values, expected, "{from}..{end}: {read:?}");
                ends.push(end);
            }
            ends.dedup();
            assert_eq!(ends, Vec::from_iter(from + 1..=log.len()));
        }
    }
}

#[test]
fn a_fetch_that_waits_completes_when_the_transaction_ends() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V2);
    for (partition, others) in [(0, 0), (1, PARTITIONS - 2)] {
        producer.write(partition, "first");
        let mut request = committed_from(partition, 0);
        // Longer than the client's timeout.
        request.max_wait_ms = 120_000;
        for other in 1..=others {
            let more = committed_from(partition + other, 0).topics.remove(0);
            request.topics[0].partitions.extend(more.partitions);
        }
        let mut readers = [Reader::new(&broker), Reader::new(&broker)].map(|mut reader| {
            let asked = reader.client.send(KafkaApi::Fetch, FETCH, &request);
            (reader, asked)
        });
        producer.write(partition, "second");
        producer.commit();
        for (reader, asked) in &mut readers {
            let body = reader.client.response_to(*asked, KafkaApi::Fetch, FETCH);
            let response = FetchResponse::decode(&body, FETCH).unwrap();
            let read = Read::of(&response.responses[0].partitions[0]);
            assert_eq!(read.values, ["first", "second"]);
        }
    }
}

#[test]
fn a_session_learns_where_the_last_stable_offset_has_moved() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V2);
    producer.write(0, "aborted");
    let mut reader = Reader::new(&broker);
    let mut step = |request: FetchRequest<'_>| {
        let response: FetchResponse<'_> = reader.client.call(KafkaApi::Fetch, FETCH, &request);
        let reported = response
            .responses
            .first()
            .map(|it| Read::of(&it.partitions[0]));
        (response.session_id, reported)
    };
    let (session_id, reported) = step(FetchRequest {
        session_epoch: 0,
        ..committed_from(0, 0)
    });
    assert_eq!(reported.unwrap().last_stable_offset, 0);
    let next = |session_epoch| FetchRequest {
        session_id,
        session_epoch,
        isolation_level: 1,
        ..Default::default()
    };
    assert!(step(next(1)).1.is_none(), "nothing is new");
    producer.abort();
    Reader::new(&broker).settled(0);
    let reported = step(next(2)).1.unwrap();
    assert_eq!(
        (reported.last_stable_offset, reported.next_offset),
        (2, Some(2))
    );
    assert_eq!(reported.aborted, Some(vec![(producer.id, 0)]));
}

#[test]
fn a_native_subscription_is_pushed_ended_transactions_with_their_list() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V1);
    let topic_id = Reader::new(&broker).topic_id;
    let mut subscribers = [0, 1].map(|shard| {
        let mut connection = broker.connect_to_shard(shard);
        let _: SubscribeResponse = connection.ask(&SubscribeRequest {
            credit_bytes: 1 << 20,
            max_push_bytes: 1 << 20,
            isolation: IsolationLevel::ReadCommitted,
            partitions: vec![FetchPartition {
                topic_id,
                partition: PartitionIndex::new(0),
                leader_epoch: None,
                last_fetched_epoch: None,
                fetch_offset: Offset::ZERO,
                max_bytes: 1 << 20,
            }],
        });
        connection
    });
    for (committed, first_offset) in [(false, 0), (true, 3)] {
        producer.write(0, "first");
        producer.write(0, "second");
        producer.end(committed);
        for subscriber in &mut subscribers {
            let frame = subscriber.receive().unwrap();
            let push = native::FetchResponse::decode(&frame.metadata).unwrap();
            let pushed = &push.partitions[0];
            assert_eq!(pushed.last_stable_offset.get(), first_offset + 3);
            let aborted = pushed.aborted.iter();
            let aborted = aborted.map(|it| (it.producer_id.get(), it.first_offset.get()));
            let expected = (!committed).then_some((producer.id, first_offset));
            assert_eq!(Vec::from_iter(aborted), Vec::from_iter(expected));
        }
    }
}
