//! Fetch sessions (KIP-227): after the first fetch, requests and responses are incremental.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};
use tempfile::TempDir;

use super::KafkaClient;
use crate::harness::{BrokerProcess, batch_of};

const VERSION: i16 = 12;

/// A session fetch's error code, session id, and bytes per topic.
type SessionResponse = (i16, i32, Vec<(String, usize)>);

fn fetch(
    client: &mut KafkaClient,
    session: i32,
    epoch: i32,
    topics: &[(&str, i64)],
    forget: &[&str],
) -> SessionResponse {
    fetch_waiting(client, session, epoch, topics, forget, 0)
}

fn fetch_waiting(
    client: &mut KafkaClient,
    session: i32,
    epoch: i32,
    topics: &[(&str, i64)],
    forget: &[&str],
    max_wait_ms: i32,
) -> SessionResponse {
    let topics = topics.iter().map(|&(topic, fetch_offset)| FetchTopic {
        topic,
        partitions: vec![FetchPartition {
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }],
        ..Default::default()
    });
    let forgotten = forget.iter().map(|topic| ForgottenTopic {
        topic,
        partitions: vec![0],
        ..Default::default()
    });
    let request = FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        session_id: session,
        session_epoch: epoch,
        topics: topics.collect(),
        forgotten_topics_data: forgotten.collect(),
        ..Default::default()
    };
    let response: FetchResponse<'_> = client.call(KafkaApi::Fetch, VERSION, &request);
    let reported = response.responses.iter().map(|topic| {
        let Records::Here(records) = topic.partitions[0].records else {
            panic!("records are here when they were read");
        };
        (topic.topic.to_owned(), records.len())
    });
    (response.error_code, response.session_id, reported.collect())
}

#[test]
fn a_session_returns_only_what_is_new() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    for topic in ["a", "b"] {
        client.topic(topic);
    }
    let batch = batch_of(["value"]);
    let size = batch.len();
    client.produce(-1, "a", &batch);
    let (error, session, reported) = fetch(&mut client, 0, 0, &[("a", 0), ("b", 0)], &[]);
    assert_eq!((error, session != 0), (0, true));
    assert_eq!(reported, [("a".to_owned(), size), ("b".to_owned(), 0)]);
    // Only `a` moves on; `b` has nothing.
    let reported = fetch(&mut client, session, 1, &[("a", 1)], &[]);
    assert_eq!(reported, (0, session, vec![]));
    client.produce(-1, "b", &batch);
    let reported = fetch(&mut client, session, 2, &[], &[]);
    assert_eq!(reported, (0, session, vec![("b".to_owned(), size)]));
    // Forgotten topics are omitted from responses.
    let reported = fetch(&mut client, session, 3, &[], &["b"]);
    assert_eq!(reported, (0, session, vec![]));
}

#[test]
fn a_step_that_is_out_of_order_is_rejected() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("a");
    let (_, session, _) = fetch(&mut client, 0, 0, &[("a", 0)], &[]);
    let (error, ..) = fetch(&mut client, session, 5, &[], &[]);
    assert_eq!(error, ErrorCode::InvalidFetchSessionEpoch.code());
    let (error, ..) = fetch(&mut client, session + 1, 1, &[], &[]);
    assert_eq!(error, ErrorCode::FetchSessionIdNotFound.code());
    // A session belongs to its connection.
    let mut other = KafkaClient::connect(broker.kafka());
    let (error, ..) = fetch(&mut other, session, 1, &[], &[]);
    assert_eq!(error, ErrorCode::FetchSessionIdNotFound.code());
    let (error, ended, _) = fetch(&mut client, session, -1, &[("a", 0)], &[]);
    assert_eq!((error, ended), (0, 0));
    let (error, ..) = fetch(&mut client, session, 1, &[], &[]);
    assert_eq!(error, ErrorCode::FetchSessionIdNotFound.code());
}

#[test]
fn an_idle_partition_is_read_after_a_produce_or_a_seek_unless_forgotten() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut client = KafkaClient::connect(broker.kafka());
    let mut producer = KafkaClient::connect(broker.kafka());
    for topic in ["a", "b"] {
        client.topic(topic);
    }
    let batch = batch_of(["value"]);
    let (_, session, _) = fetch(&mut client, 0, 0, &[("a", 0), ("b", 0)], &[]);
    let nothing = (0, session, vec![]);
    let records = (0, session, vec![("b".to_owned(), batch.len())]);
    for epoch in [1, 2] {
        assert_eq!(
            fetch_waiting(&mut client, session, epoch, &[], &[], 10),
            nothing
        );
    }
    std::thread::scope(|scope| {
        scope.spawn(|| producer.produce(-1, "b", &batch));
        assert_eq!(
            fetch_waiting(&mut client, session, 3, &[], &[], i32::MAX),
            records
        );
    });
    assert_eq!(fetch(&mut client, session, 4, &[("b", 1)], &[]), nothing);
    assert_eq!(fetch(&mut client, session, 5, &[("b", 0)], &[]), records);
    producer.produce(-1, "a", &batch);
    assert_eq!(fetch(&mut client, session, 6, &[("b", 1)], &["a"]), nothing);
}

#[test]
fn a_sessionless_fetch_or_one_by_topic_ids_leaves_the_session_intact() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut client = KafkaClient::connect(broker.kafka());
    for topic in ["a", "b"] {
        client.topic(topic);
    }
    let (_, session, _) = fetch(&mut client, 0, 0, &[("a", 0)], &[]);
    assert_eq!(
        fetch(&mut client, 0, -1, &[("b", 0)], &[]),
        (0, 0, vec![("b".to_owned(), 0)])
    );
    let by_ids = FetchRequest {
        session_id: session,
        session_epoch: 1,
        ..Default::default()
    };
    let body = client.ask(KafkaApi::Fetch, 13, &by_ids);
    let error = FetchResponse::decode(&body, 13).unwrap().error_code;
    assert_eq!(error, ErrorCode::FetchSessionTopicIdError.code());
    let batch = batch_of(["value"]);
    client.produce(-1, "a", &batch);
    // Records are returned until the client moves on.
    for epoch in [1, 2] {
        assert_eq!(
            fetch(&mut client, session, epoch, &[], &[]),
            (0, session, vec![("a".to_owned(), batch.len())])
        );
    }
}

#[test]
fn sessionless_fetches_follow_each_requests_order_and_offsets() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut client = KafkaClient::connect(broker.kafka());
    let batch = batch_of(["value"]);
    for topic in ["a", "b", "c"] {
        client.topic(topic);
        client.produce(-1, topic, &batch);
    }
    let requests: [&[(&str, i64)]; 6] = [
        &[("a", 1), ("b", 1), ("c", 1)],
        &[("a", 1), ("b", 1), ("c", 1)],
        &[("a", 1), ("b", 0), ("c", 1)],
        &[("c", 1), ("b", 0), ("a", 1)],
        &[("a", 1)],
        &[("a", 1), ("c", 0)],
    ];
    for topics in requests {
        let bytes_from = |offset| if offset == 0 { batch.len() } else { 0 };
        let expected = topics
            .iter()
            .map(|&(name, offset)| (name.to_owned(), bytes_from(offset)));
        assert_eq!(
            fetch(&mut client, 0, -1, topics, &[]),
            (0, 0, expected.collect())
        );
    }
}
