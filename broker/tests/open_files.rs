//! A low file descriptor limit rejects connections but never loses records: the log's descriptors
//! are reserved at startup.

use corelog_protocol::native::{ErrorResponse, FrameKind, Message, ProduceResponse};
use corelog_protocol::{Acks, ErrorCode, TopicId};
use tempfile::TempDir;

use crate::harness::{
    BrokerProcess, Connect, Connection, NewTopicBuilder, RawClient, batch_of, frame, hello, until,
};

/// Files that the brokers here may open.
const OPEN_FILES: u64 = 300;

/// Produces one record to each partition, all at the same time.
fn produce_to_all(connection: &mut Connection, topic: TopicId, partitions: i32) {
    let value = batch_of(["a value"]);
    let sent: Vec<u32> = (0..partitions)
        .map(|partition| connection.send_produce(Acks::All, topic, partition, &value))
        .collect();
    for _ in sent {
        let frame = connection.receive().expect("the connection stays");
        let response = ProduceResponse::decode(&frame.metadata).unwrap();
        let reply = &response.partitions[0];
        assert_eq!(reply.error, ErrorCode::None, "{:?}", reply.error_message);
    }
}

/// A new connection, or why there is none.
fn try_to_connect(broker: &BrokerProcess) -> Result<RawClient, ErrorResponse> {
    let mut raw_client = RawClient::connect(broker.native());
    raw_client.send(&frame(0, &hello(), &[]));
    let response = raw_client
        .receive()
        .expect("an answer comes before the end");
    match response.header.kind {
        FrameKind::Error => Err(ErrorResponse::decode(&response.metadata).unwrap()),
        _ => Ok(raw_client),
    }
}

/// Idle connections must not take every descriptor, or a failed segment open would stop all writes.
#[test]
fn idle_connections_leave_the_log_its_files_and_one_too_many_gets_an_error() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::try_start_with_files(OPEN_FILES, dir.path(), 2, &[]).unwrap();
    let mut client = broker.connect();
    let topic = client.create_topic(NewTopicBuilder::new("crowd", 200));
    let mut idle = Vec::new();
    let refused = loop {
        match try_to_connect(&broker) {
            Ok(connection) => idle.push(connection),
            Err(refused) => break refused,
        }
        assert!(idle.len() < OPEN_FILES as usize);
    };
    assert_eq!(refused.code, ErrorCode::ThrottlingQuotaExceeded);
    for reported in [&*OPEN_FILES.to_string(), "ulimit -n", "LimitNOFILE"] {
        assert!(refused.message.contains(reported), "{}", refused.message);
    }
    // More connections than can be rejected with an error response at once.
    let others: Vec<_> = (0..50)
        .map(|_| RawClient::connect(broker.native()))
        .collect();
    produce_to_all(&mut client, topic, 200);
    let rejected = || {
        let label = "reason=\"open_files\"";
        let metrics = broker.metrics();
        metrics.sum_or_zero("corelog_connections_rejected_total", label)
    };
    until(|| rejected() >= 51.0);
    drop((idle, others));
    until(|| try_to_connect(&broker).is_ok());
    produce_to_all(&mut client, topic, 200);
    assert!(broker.stop().success());
}

#[test]
fn more_partitions_than_open_files_are_written_replayed_and_read() {
    const PARTITIONS: i32 = 500;
    let dir = TempDir::new().unwrap();
    let start = || BrokerProcess::try_start_with_files(OPEN_FILES, dir.path(), 1, &[]).unwrap();
    let broker = start();
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("many", PARTITIONS));
    produce_to_all(&mut connection, topic, PARTITIONS);
    produce_to_all(&mut connection, topic, PARTITIONS);
    broker.kill();

    let broker = start();
    let mut connection = broker.connect();
    produce_to_all(&mut connection, topic, PARTITIONS);
    for partition in (0..PARTITIONS).step_by(50) {
        assert_eq!(connection.read_all(topic, partition).len(), 3);
    }
    assert!(broker.stop().success());
}

/// The startup reservation does not help if the limit is lowered later, or the system-wide limit is
/// reached.
#[test]
fn a_log_without_a_free_file_gives_up_idle_ones_waits_and_goes_on() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("patient", 20));
    produce_to_all(&mut connection, topic, 10);
    assert!(broker.open_segments() >= 10);
    broker.limit_open_files(3);
    std::thread::scope(|scope| {
        let produced = scope.spawn(|| connection.produce(topic, 19, &batch_of(["waits"])));
        until(|| broker.open_segments() == 0);
        assert!(!produced.is_finished());
        broker.limit_open_files(1000);
        let response = produced.join().unwrap();
        assert_eq!(
            response.error,
            ErrorCode::None,
            "{:?}",
            response.error_message
        );
    });
    produce_to_all(&mut connection, topic, 20);
    assert!(broker.stop().success());
}
