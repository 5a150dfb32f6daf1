//! DescribeTraffic, which `corelog top` sends to every shard.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use corelog_protocol::kafka::messages::ApiVersionsRequest;
use corelog_protocol::kafka::{KafkaApi, RequestHeader, Writer};
use corelog_protocol::native::{
    ClientTraffic, DescribeShardRequest, DescribeShardResponse, DescribeTrafficRequest,
    DescribeTrafficResponse, Message,
};
use corelog_protocol::{PartitionIndex, TopicId};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, RawClient, batch_of, frame, hello};
use crate::kafka::KafkaClient;

/// Measures the broker's only shard during `load`. A slow machine gets longer measurements.
fn measure(broker: &BrokerProcess, mut load: impl FnMut()) -> DescribeTrafficResponse {
    let mut connection = RawClient::greeted(broker.native());
    for duration_ms in [500, 2000, 5000, 5000, 5000] {
        let (mut request, began) = (DescribeTrafficRequest::default(), Instant::now());
        request.duration_ms = duration_ms;
        connection.send(&frame(1, &request, &[]));
        // The measurement has begun once a later request is answered.
        connection.send(&frame(2, &DescribeShardRequest::default(), &[]));
        let first = connection.receive().unwrap();
        load();
        let is_in_time = began.elapsed() < Duration::from_millis(duration_ms.into());
        let second = connection.receive().unwrap();
        if is_in_time {
            DescribeShardResponse::decode(&first.metadata).unwrap();
            let mut traffic = DescribeTrafficResponse::decode(&second.metadata).unwrap();
            // That request may have been counted.
            let own = Some(hello().client_id);
            traffic.clients.retain(|it| it.client_id != own);
            return traffic;
        }
    }
    panic!("the load outlasts every measurement");
}

fn client<'a>(traffic: &'a DescribeTrafficResponse, id: Option<&str>) -> &'a ClientTraffic {
    let mut clients = traffic.clients.iter();
    let found = clients.find(|it| it.client_id.as_deref() == id);
    found.unwrap_or_else(|| panic!("no {id:?} in {traffic:?}"))
}

#[test]
fn clients_of_both_protocols_and_their_topics_are_counted_exactly() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut native = broker.connect();
    let topic =
        native.create_topic(NewTopicBuilder::new("orders", 3).config("durability", "memory"));
    let batch = batch_of(["a", "b"]);
    let size = batch.len() as u64;
    let traffic = measure(&broker, || {
        let offset = (0..3)
            .map(|_| native.produce(topic, 2, &batch).base_offset)
            .last();
        native.fetch(topic, 2, offset.unwrap(), Duration::ZERO);
        native.produce(TopicId::random(), 0, &batch);
        // It closes before the measurement ends.
        let mut kafka = KafkaClient::connect(broker.kafka());
        let software = ApiVersionsRequest {
            client_software_name: "library",
            client_software_version: "1.2",
            ..Default::default()
        };
        kafka.ask(KafkaApi::ApiVersions, 3, &software);
        kafka.produce(-1, "orders", &batch);
    });
    let counts = |it: &ClientTraffic| {
        [
            it.requests,
            it.produce_batches,
            it.produce_bytes,
            it.fetch_bytes,
            it.errors,
        ]
    };
    let native = client(&traffic, Some("behaviour-tests"));
    assert_eq!(counts(native), [5, 4, 4 * size, size, 1]);
    let kafka = client(&traffic, Some("a test"));
    assert_eq!(counts(kafka), [2, 1, size, 0, 0]);
    assert_eq!(
        [
            &kafka.user,
            &kafka.address,
            &kafka.software,
            &native.software
        ]
        .map(|it| it.as_deref().unwrap()),
        [
            "ANONYMOUS",
            "127.0.0.1",
            "library/1.2",
            "corelog-broker tests"
        ]
    );
    let [orders] = &traffic.topics[..] else {
        panic!("{traffic:?}");
    };
    assert_eq!(
        (orders.topic.as_deref(), orders.partitions),
        (Some("orders"), 3)
    );
    assert_eq!(
        [
            orders.produce_bytes,
            orders.produce_records,
            orders.fetch_bytes,
            traffic.produces
        ],
        [4 * size, 8, size, 4]
    );
    assert_eq!(
        (orders.busiest_partition, orders.busiest_produce_bytes),
        (Some(PartitionIndex::new(2)), 3 * size)
    );
}

#[test]
fn a_client_that_makes_up_ids_is_found_by_its_address() {
    const IDS: u64 = 2000;
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let traffic = measure(&broker, || {
        let mut socket = TcpStream::connect(broker.kafka()).unwrap();
        let mut responses = socket.try_clone().unwrap();
        let reading =
            std::thread::spawn(move || std::io::copy(&mut responses, &mut std::io::sink()));
        for number in 0..IDS {
            let client_id = format!("{number:é<1000}");
            let header = RequestHeader {
                api_key: KafkaApi::ApiVersions.key(),
                api_version: 0,
                correlation_id: 0,
                client_id: Some(&client_id),
            };
            let mut writer = Writer::frame();
            header.encode(&mut writer).unwrap();
            socket
                .write_all(&writer.finish_frame().unwrap()[0])
                .unwrap();
        }
        socket.shutdown(std::net::Shutdown::Write).unwrap();
        reading.join().unwrap().unwrap();
    });
    let ids = traffic
        .clients
        .iter()
        .filter_map(|it| it.client_id.as_ref());
    assert!(ids.map(String::len).sum::<usize>() <= 128 * 256);
    let sum = client(&traffic, None);
    assert_eq!(sum.address.as_deref(), Some("127.0.0.1"));
    assert!(sum.requests >= IDS - 128, "{sum:?}");
    // If the request of `measure` was counted, the flood may have pushed it into the sum.
    let requests: u64 = traffic.clients.iter().map(|it| it.requests).sum();
    assert!((IDS..=IDS + 1).contains(&requests), "{requests}");
}
