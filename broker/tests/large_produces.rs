//! Large produces are received directly into the write buffer. Only the metrics show the
//! difference.

use bytes::Bytes;
use corelog_protocol::native::messages::{ProducePartition, ProduceRequest, ProduceResponse};
use corelog_protocol::{Acks, ErrorCode, PartitionIndex, TopicId};
use tempfile::TempDir;

use crate::harness::{
    BrokerProcess, Connect, Connection, NewTopicBuilder, RawClient, batch_of, frame, until,
};

/// A value that differs from its neighbours, and from itself when it is shifted.
fn value(number: usize, length: usize) -> String {
    let mut value: String = (0..=length / 4)
        .map(|at| format!("{number}.{at} "))
        .collect();
    value.truncate(length);
    value
}

fn share(topic_id: TopicId, partition: usize, batches: &[u8]) -> ProducePartition {
    ProducePartition {
        topic_id,
        partition: PartitionIndex::new(partition.try_into().unwrap()),
        leader_epoch: None,
        length: batches.len().try_into().unwrap(),
    }
}

fn request(partitions: &[ProducePartition]) -> ProduceRequest<'_> {
    ProduceRequest {
        acks: Acks::All,
        timeout_ms: 60_000,
        transactional_id: None,
        partitions,
    }
}

fn values(connection: &mut Connection, topic: TopicId, partition: usize) -> Vec<String> {
    let records = connection.read_all(topic, partition.try_into().unwrap());
    assert!(
        records
            .iter()
            .zip(0..)
            .all(|((offset, _), at)| offset.get() == at)
    );
    records.into_iter().map(|(_, value)| value).collect()
}

/// The four partitions span both shards. In each request, a different one gets a small payload.
#[test]
fn shares_of_every_size_come_back_whole_also_after_a_kill() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("large", 4));
    let mut sent = vec![Vec::new(); 4];
    for round in 0..12 {
        let (mut shares, mut payload) = (Vec::new(), Vec::new());
        for (partition, sent) in sent.iter_mut().enumerate() {
            let length = if partition == round % 4 {
                700
            } else {
                40_000 + 777 * round
            };
            let two = [value(round, length), value(partition, length)];
            let batches = two.each_ref().map(|it| batch_of([it.as_str()])).concat();
            shares.push(share(topic, partition, &batches));
            payload.extend(batches);
            sent.extend(two);
        }
        let (response, _): (ProduceResponse, Bytes) =
            connection.exchange(&request(&shares), &payload);
        assert!(
            response
                .partitions
                .iter()
                .all(|it| it.error == ErrorCode::None),
            "{response:?}"
        );
    }
    until(|| broker.metrics().total("corelog_berths_adopted_total") > 0.0);
    let has_all = |broker: &BrokerProcess| {
        (0..4).all(|it| values(&mut broker.connect(), topic, it) == sent[it])
    };
    assert!(has_all(&broker));
    broker.kill();
    assert!(has_all(&BrokerProcess::start(dir.path(), 2)));
}

#[test]
fn a_sender_that_stops_half_way_or_sends_damage_harms_nobody() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut other = broker.connect();
    let topic = other.create_topic(NewTopicBuilder::new("large", 1));
    let (large, small) = (value(1, 200_000), value(2, 100));
    let batch = batch_of([large.as_str()]);
    let whole = frame(7, &request(&[share(topic, 0, &batch)]), &batch);
    let (first, second) = whole.split_at(100_000);
    let mut slow = RawClient::greeted(broker.native());
    slow.send(&whole);
    slow.receive().unwrap();
    let received = || broker.metrics().total("corelog_receive_bytes");

    // Other appends move the log end away from where the append reservation expects it.
    until(|| received() == 0.0);
    slow.send(first);
    until(|| received() > 0.0);
    other.produce(topic, 0, &batch_of([small.as_str()]));
    slow.send(second);
    slow.receive().unwrap();
    until(|| broker.metrics().total("corelog_berths_copied_total") == 1.0);

    let mut damaged = whole.clone();
    damaged[150_000] ^= 1;
    for bytes in [&damaged, &whole] {
        slow.send(bytes);
        slow.receive().unwrap();
    }
    slow.send(first);
    until(|| received() > 0.0);
    drop(slow);
    until(|| received() == 0.0);
    assert!(values(&mut other, topic, 0) == [&*large, &small, &large, &large]);
}

/// Together the senders request more append reservations than there are.
#[test]
fn senders_that_stand_still_are_closed_and_their_berths_are_given_out_again() {
    let dir = TempDir::new().unwrap();
    // A reservation takes at most an eighth of a journal file.
    let settings = "connection.stall.timeout.ms = 3000\njournal.file.bytes = 8388608\n";
    let broker = BrokerProcess::start_with(dir.path(), 1, settings);
    let mut other = broker.connect();
    let topic = other.create_topic(NewTopicBuilder::new("large", 1));
    let batch = batch_of([value(1, 1_000_000).as_str()]);
    let whole = frame(7, &request(&[share(topic, 0, &batch)]), &batch);
    let mut senders: Vec<_> = (0..36)
        .map(|_| RawClient::greeted(broker.native()))
        .collect();
    for sender in &mut senders {
        sender.send(&whole);
        sender.receive().unwrap();
    }
    senders.iter_mut().for_each(|it| it.send(&whole[..10_000]));
    assert_eq!(other.produce(topic, 0, &batch).error, ErrorCode::None);
    for sender in &mut senders {
        assert_eq!(sender.error().0.code, ErrorCode::RequestTimedOut);
    }
    assert_eq!(other.produce(topic, 0, &batch).base_offset.get(), 37);
    until(|| broker.metrics().total("corelog_berths_adopted_total") == 1.0);
}
