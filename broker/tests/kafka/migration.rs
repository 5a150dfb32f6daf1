//! A connection migrates to the shard that owns most of its bytes.

use corelog_protocol::kafka::messages::FetchResponse;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::{ErrorCode, TopicId};
use tempfile::TempDir;

use super::KafkaClient;
use super::authentication::log_in;
use super::client::{fetch_of, frame, metadata_of, produce_of};
use crate::authentication::{PASSWORD, start};
use crate::harness::{BrokerProcess, batch_of, until};

/// Repeats `requests` until one of two connections, which began on different shards, has migrated.
pub(crate) fn until_migrated(broker: &BrokerProcess, mut requests: impl FnMut()) {
    let handed_off = || {
        broker
            .metrics()
            .total("corelog_connections_handed_off_total")
    };
    let before = handed_off();
    until(|| {
        requests();
        handed_off() > before
    });
}

/// Frames that create the topic `topic`, and that produce a large batch to it.
pub(crate) fn create_and_produce() -> [Vec<u8>; 2] {
    let batch = batch_of([&*"x".repeat(500_000)]);
    [
        frame(
            KafkaApi::Metadata.key(),
            12,
            0,
            &metadata_of("topic").to_bytes(12).unwrap(),
        ),
        frame(
            KafkaApi::Produce.key(),
            9,
            0,
            &produce_of(-1, "topic", 0, &batch).to_bytes(9).unwrap(),
        ),
    ]
}

#[test]
fn a_producer_migrates_with_its_login_and_its_pipelined_requests() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path(), "SASL_PLAINTEXT", &[]);
    let mut clients = [(); 2].map(|()| KafkaClient::connect(broker.kafka()));
    for client in &mut clients {
        assert_eq!(log_in(client, "admin", PASSWORD), (0, 0));
    }
    let batches = [200_000, 1, 1, 30_000].map(|bytes| batch_of([&*"x".repeat(bytes)]));
    let mut offsets = 0..;
    let mut produce = || {
        for client in &mut clients {
            let pipelined = batches.iter().cycle().take(16);
            let asked: Vec<_> = pipelined
                .map(|it| client.send_produce(-1, "topic", it))
                .collect();
            for (asked, offset) in asked.into_iter().zip(&mut offsets) {
                assert_eq!(client.produced(asked).base_offset, offset);
            }
        }
    };
    until_migrated(&broker, &mut produce);
    let hops = || broker.metrics().total("corelog_mesh_hops_total");
    let before = hops();
    produce();
    assert_eq!(hops(), before);
    assert_eq!(broker.metrics().total("corelog_logins_total"), 2.0);
    for client in &mut clients {
        assert_eq!(log_in(client, "admin", PASSWORD), (0, 0));
        assert_eq!(
            log_in(client, "alice", PASSWORD).0,
            ErrorCode::SaslAuthenticationFailed.code()
        );
    }
}

#[test]
fn a_consumer_migrates_without_an_error() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut clients = [(); 2].map(|()| {
        (
            KafkaClient::connect(broker.kafka()),
            fetch_of("topic", TopicId::ZERO, 0),
        )
    });
    for request in create_and_produce() {
        clients[1].0.send_raw(&request);
        clients[1].0.receive().unwrap();
    }
    let mut fetch = || {
        for (client, request) in &mut clients {
            request.session_epoch += 1;
            let body = client.ask(KafkaApi::Fetch, 12, request);
            let response = FetchResponse::decode(&body, 12).unwrap();
            request.session_id = response.session_id;
            assert!(body.len() > 500_000, "{response:?}");
        }
    };
    until_migrated(&broker, &mut fetch);
    fetch();
    fetch();
    assert_eq!(broker.metrics().total("corelog_insecure_connections"), 2.0);
}
