//! The APIs behind `kafka-transactions` (KIP-664).

use std::collections::BTreeSet;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::describe_producers::{ProducerState, TopicRequest};
use corelog_protocol::kafka::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use corelog_protocol::kafka::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    ListTransactionsRequest, ListTransactionsResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::native::{ConfigResource, DescribeConfigsRequest, DescribeConfigsResponse};
use tempfile::TempDir;

use super::producer::{Producer, TIMEOUT_MS, V1, V2};
use super::reader::Reader;
use super::{PARTITIONS, TOPIC, code, start, start_with, with_retries};
use crate::harness::{Connect, until};
use crate::kafka::KafkaClient;

/// The error, and each id with its state.
fn list(client: &mut KafkaClient, request: &ListTransactionsRequest<'_>) -> (ErrorCode, String) {
    with_retries(|| {
        let response: ListTransactionsResponse<'_> =
            client.call(KafkaApi::ListTransactions, 2, request);
        let listed = response.transaction_states.iter();
        let listed = listed.map(|it| format!("{}:{}", it.transactional_id, it.transaction_state));
        let unknown = response.unknown_state_filters.iter();
        let all: Vec<_> = listed.chain(unknown.map(|it| format!("{it}?"))).collect();
        (code(response.error_code), all.join(" "))
    })
}

#[test]
fn transactions_are_listed_by_state_producer_age_and_pattern() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut client = KafkaClient::connect(broker.kafka());
    let all = ListTransactionsRequest::default;
    assert_eq!(list(&mut client, &all()), (ErrorCode::None, String::new()));
    let idle = Producer::new(&broker, "idle", V2);
    Producer::new(&broker, "job-1", V1).write(0, "value");
    let mut done = Producer::new(&broker, "job-2", V2);
    done.write(1, "value");
    done.commit();
    let everybody = "idle:Empty job-1:Ongoing job-2:CompleteCommit";
    until(|| list(&mut client, &all()).1 == everybody);
    let by_state = |state_filters| ListTransactionsRequest {
        state_filters,
        ..all()
    };
    let by_producer = |producer_id_filters| ListTransactionsRequest {
        producer_id_filters,
        ..all()
    };
    let by_age = |duration_filter| ListTransactionsRequest {
        duration_filter,
        ..by_state(vec!["Ongoing"])
    };
    let by_pattern = |pattern| ListTransactionsRequest {
        transactional_id_pattern: Some(pattern),
        ..all()
    };
    until(|| list(&mut client, &by_age(1)).1 == "job-1:Ongoing");
    for (request, expected) in [
        (by_state(vec!["Ongoing", "Dead"]), "job-1:Ongoing"),
        (by_state(vec!["ongoing"]), "ongoing?"),
        (by_producer(vec![idle.id, -1]), "idle:Empty"),
        (by_age(3_600_000), ""),
        (by_age(i64::MAX), ""),
        (by_pattern("job-."), "job-1:Ongoing job-2:CompleteCommit"),
        (by_pattern("job"), ""),
        (by_pattern(""), everybody),
    ] {
        let listed = list(&mut client, &request);
        assert_eq!(listed, (ErrorCode::None, expected.into()), "{request:?}");
    }
    let (error, _) = list(&mut client, &by_pattern("job-("));
    assert_eq!(error, ErrorCode::InvalidRegularExpression);
}

#[test]
fn each_node_coordinates_and_lists_the_ids_of_its_own_core() {
    let dir = TempDir::new().unwrap();
    let broker = start_with(dir.path(), "kafka.shard.listeners = true\n");
    // One for each partition of the coordinators' topic.
    let names = ["a", "b", "c", "d"];
    let request = FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: names.into(),
        ..Default::default()
    };
    let body = KafkaClient::connect(broker.kafka()).ask(KafkaApi::FindCoordinator, 4, &request);
    let found = FindCoordinatorResponse::decode(&body, 4)
        .unwrap()
        .coordinators;
    let address = |port| format!("{}:{port}", found[0].host).parse().unwrap();
    let hops = || broker.metrics().total("corelog_mesh_hops_total");
    for (name, coordinator) in names.into_iter().zip(&found) {
        assert_eq!((coordinator.key, coordinator.error_code), (name, 0));
        let mut producer = Producer::connect(address(coordinator.port), name, V2);
        assert_eq!(producer.init(TIMEOUT_MS), ErrorCode::None);
        let before = hops();
        assert_eq!(producer.end(true), ErrorCode::InvalidTxnState);
        assert_eq!(hops(), before);
    }
    let ports: BTreeSet<_> = found.iter().map(|it| it.port).collect();
    assert_eq!(ports.len(), 2);
    for port in ports {
        let own = found.iter().filter(|it| it.port == port);
        let own: Vec<_> = own.map(|it| format!("{}:Empty", it.key)).collect();
        let mut node = KafkaClient::connect(address(port));
        assert_eq!(list(&mut node, &Default::default()).1, own.join(" "));
    }
}

#[test]
fn a_transaction_is_described_with_its_partitions() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "writer", V2);
    producer.write(2, "value");
    producer.write(0, "value");
    producer.write_offset(1);
    let request = DescribeTransactionsRequest {
        transactional_ids: vec!["writer", "", "writer", "nobody"],
    };
    let (_, body) = with_retries(|| {
        let body = producer
            .client
            .ask(KafkaApi::DescribeTransactions, 0, &request);
        let described = DescribeTransactionsResponse::decode(&body, 0).unwrap();
        (
            code(described.transaction_states[2].error_code),
            body.clone(),
        )
    });
    let described = DescribeTransactionsResponse::decode(&body, 0).unwrap();
    let [writer, nameless, nobody] = &described.transaction_states[..] else {
        panic!("{described:?}");
    };
    assert_eq!(code(nameless.error_code), ErrorCode::InvalidRequest);
    assert_eq!(code(nobody.error_code), ErrorCode::TransactionalIdNotFound);
    assert_eq!(
        (writer.error_code, writer.transaction_state),
        (0, "Ongoing")
    );
    assert_eq!(
        (writer.producer_id, writer.producer_epoch),
        (producer.id, producer.epoch)
    );
    assert_eq!(writer.transaction_timeout_ms, TIMEOUT_MS);
    assert!(writer.transaction_start_time_ms > 1_700_000_000_000);
    let topics: Vec<_> = writer.topics.iter().map(|it| it.topic).collect();
    assert_eq!(topics, ["__consumer_offsets", TOPIC]);
    assert_eq!(writer.topics[1].partitions, [0, 2]);
}

fn only_producer(client: &mut KafkaClient, partition: i32) -> ProducerState {
    let request = DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: TOPIC,
            partition_indexes: vec![partition],
        }],
    };
    let described: DescribeProducersResponse<'_> =
        client.call(KafkaApi::DescribeProducers, 0, &request);
    let [only] = &described.topics[0].partitions[0].active_producers[..] else {
        panic!("{described:?}");
    };
    only.clone()
}

#[test]
fn a_partition_reports_where_a_producer_s_open_transaction_begins() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    let mut producer = Producer::new(&broker, "writer", V2);
    producer.write(0, "value");
    let open = only_producer(&mut reader.client, 0);
    assert_eq!((open.producer_id, open.last_sequence), (producer.id, 0));
    assert_eq!(
        (open.current_txn_start_offset, open.coordinator_epoch),
        (0, -1)
    );
    producer.commit();
    reader.settled(0);
    let ended = only_producer(&mut reader.client, 0);
    assert_eq!((ended.producer_epoch, ended.last_sequence), (1, -1));
    assert_eq!(ended.current_txn_start_offset, -1);
    assert!(ended.coordinator_epoch >= 0);
    producer.write(0, "value");
    assert_eq!(
        only_producer(&mut reader.client, 0).current_txn_start_offset,
        2
    );
}

#[test]
fn a_client_s_marker_may_only_abort_and_aborts_the_whole_transaction() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut reader = Reader::new(&broker);
    for (version, versions) in [(1, V1), (2, V2)] {
        let mut producer = Producer::new(&broker, "writer", versions);
        producer.write(0, "value");
        producer.write(1, "value");
        let mut mark = |partition, producer_epoch, transaction_result| {
            let request = WriteTxnMarkersRequest {
                markers: vec![WritableTxnMarker {
                    producer_id: producer.id,
                    producer_epoch,
                    transaction_result,
                    topics: vec![WritableTxnMarkerTopic {
                        name: TOPIC,
                        partition_indexes: vec![partition],
                    }],
                    ..Default::default()
                }],
            };
            let mut error = ErrorCode::None;
            until(|| {
                let response: WriteTxnMarkersResponse<'_> =
                    reader
                        .client
                        .call(KafkaApi::WriteTxnMarkers, version, &request);
                error = code(response.markers[0].topics[0].partitions[0].error_code);
                error != ErrorCode::NotLeaderOrFollower
            });
            let read = reader.committed(0);
            (error, read.last_stable_offset < read.high_watermark)
        };
        let epoch = producer.epoch;
        assert_eq!(
            mark(0, epoch, true),
            (ErrorCode::ClusterAuthorizationFailed, true)
        );
        assert_eq!(
            mark(0, epoch + 1, false),
            (ErrorCode::InvalidProducerEpoch, true)
        );
        assert_eq!(
            mark(PARTITIONS, epoch, false),
            (ErrorCode::UnknownTopicOrPartition, true)
        );
        assert_eq!(mark(0, epoch, false).0, ErrorCode::None);
        assert_eq!(mark(0, epoch, false).0, ErrorCode::None, "a repetition");
        assert_eq!(producer.end(true), ErrorCode::ProducerFenced);
        assert_eq!([reader.settled(0), reader.settled(1)], [[""; 0]; 2]);
    }
}

#[test]
fn one_request_describes_all_its_ids_and_writes_2000_markers() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut client = KafkaClient::connect(broker.kafka());
    let names: Vec<_> = (0..=2000).map(|number| number.to_string()).collect();
    let request = DescribeTransactionsRequest {
        transactional_ids: names.iter().map(String::as_str).collect(),
    };
    let described: DescribeTransactionsResponse<'_> =
        client.call(KafkaApi::DescribeTransactions, 0, &request);
    assert_eq!(described.transaction_states.len(), names.len());
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            topics: vec![WritableTxnMarkerTopic {
                name: TOPIC,
                partition_indexes: vec![0; 2001],
            }],
            ..Default::default()
        }],
    };
    let written: WriteTxnMarkersResponse<'_> = client.call(KafkaApi::WriteTxnMarkers, 1, &request);
    let last = written.markers[0].topics[0].partitions[1999..].iter();
    let errors: Vec<_> = last.map(|it| code(it.error_code)).collect();
    assert_eq!(errors, [ErrorCode::None, ErrorCode::InvalidRequest]);
}

#[test]
fn the_state_log_has_its_own_min_isr_if_that_is_set() {
    for (setting, expected) in [("", "3"), ("transaction.state.log.min.isr = 2", "2")] {
        let dir = TempDir::new().unwrap();
        let broker = start_with(dir.path(), &format!("min.insync.replicas = 3\n{setting}"));
        // The minimum is capped at the replication factor, so a single broker commits.
        let mut producer = Producer::new(&broker, "job", V2);
        producer.write(0, "value");
        producer.commit();
        for (topic, expected) in [("__transaction_state", expected), (TOPIC, "3")] {
            let resources = vec![ConfigResource {
                keys: Some(vec!["min.insync.replicas".to_owned()]),
                ..ConfigResource::topic(topic)
            }];
            let described: DescribeConfigsResponse =
                broker.connect().ask(&DescribeConfigsRequest { resources });
            assert_eq!(described.resources[0].configs[0].value, expected, "{topic}");
        }
    }
}
