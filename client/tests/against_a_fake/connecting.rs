//! Bootstrapping, and its errors.

use std::time::Duration;

use corelog_client::{Admin, ClientConfig, ConnectError, ConnectionError, ErrorCode, RequestError};
use corelog_protocol::kafka::messages::describe_configs::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use corelog_protocol::kafka::messages::{
    ApiVersionsResponse, DescribeConfigsResponse, MetadataResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, RequestHeader};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::fake::FakeBroker;

#[tokio::test]
async fn the_first_server_that_responds_is_enough() {
    let broker = FakeBroker::start(&[]).await;
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nobody = closed.local_addr().unwrap();
    drop(closed);
    let servers = format!("{nobody},{}", broker.address);
    let config = broker.config().set("bootstrap.servers", servers);
    let admin = Admin::new(&config).await.unwrap();
    let cluster = admin.describe_cluster().await.unwrap();
    assert_eq!(cluster.cluster_id, "fake");
    assert_eq!(cluster.brokers.len(), 1);
    assert_eq!(cluster.brokers[0].shards, 2);
}

#[tokio::test]
async fn nobody_at_the_address_is_said_after_the_time_allowed() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nobody = closed.local_addr().unwrap();
    drop(closed);
    let config = ClientConfig::new()
        .set("bootstrap.servers", nobody)
        .set("default.api.timeout.ms", 200);
    let error = Admin::new(&config).await.err().unwrap();
    let ConnectError::Unreachable { last, servers, .. } = &error else {
        panic!("{error}");
    };
    assert_eq!(*servers, nobody.to_string());
    assert!(
        matches!(
            last,
            RequestError::Connection(ConnectionError::Socket {
                action: "connect",
                ..
            })
        ),
        "{error}"
    );
    assert!(error.is_retriable());
}

#[tokio::test]
async fn a_socket_that_never_speaks_is_left_after_the_setup_time() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = ClientConfig::new()
        .set("bootstrap.servers", silent.local_addr().unwrap())
        .set("socket.connection.setup.timeout.ms", 50)
        .set("default.api.timeout.ms", 100);
    let error = Admin::new(&config).await.err().unwrap();
    assert!(
        matches!(&error, ConnectError::Unreachable { last: RequestError::Connection(
            ConnectionError::SetupTimeout { waited, .. }), .. } if *waited == Duration::from_millis(50)),
        "{error}"
    );
}

#[tokio::test]
async fn something_else_at_the_address_is_distinguished_from_a_broker() {
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = other.local_addr().unwrap();
    let serving = tokio::spawn(async move {
        loop {
            let (mut socket, _) = other.accept().await.unwrap();
            AsyncWriteExt::write_all(&mut socket, b"HTTP/1.1 400 Bad Request\r\n\r\n")
                .await
                .unwrap();
        }
    });
    let config = ClientConfig::new()
        .set("bootstrap.servers", address)
        .set("default.api.timeout.ms", 100);
    let error = Admin::new(&config).await.err().unwrap();
    assert!(error.to_string().contains("magic"), "{error}");
    assert!(!error.is_retriable());
    serving.abort();
}

/// A minimal fake Kafka broker. Like Kafka, it closes a connection whose first frame length is
/// invalid. `listen` is a Corelog-only setting.
async fn serve_kafka(listener: TcpListener, greeting: ErrorCode, listen: Option<&'static str>) {
    loop {
        let (mut socket, _) = listener.accept().await.unwrap();
        while let Ok(length @ 0..=1000) = socket.read_i32().await {
            let mut request = vec![0; usize::try_from(length).unwrap()];
            socket.read_exact(&mut request).await.unwrap();
            let (header, _) = RequestHeader::decode(&request).unwrap();
            let version = header.api_version;
            let reply = match KafkaApi::from_key(header.api_key).unwrap() {
                KafkaApi::ApiVersions => {
                    let response = ApiVersionsResponse {
                        error_code: greeting.code(),
                        ..Default::default()
                    };
                    response.to_bytes(version)
                }
                KafkaApi::Metadata => MetadataResponse::default().to_bytes(version),
                KafkaApi::DescribeConfigs => {
                    let listen = listen.map(|listen| DescribeConfigsResourceResult {
                        name: "listen",
                        value: Some(listen),
                        ..Default::default()
                    });
                    let broker = DescribeConfigsResult {
                        configs: listen.into_iter().collect(),
                        ..Default::default()
                    };
                    let response = DescribeConfigsResponse {
                        results: vec![broker],
                        ..Default::default()
                    };
                    response.to_bytes(version)
                }
                other => panic!("nobody asks for {other:?}"),
            };
            let reply = reply.unwrap();
            let length = i32::try_from(reply.len() + 4).unwrap();
            socket.write_i32(length).await.unwrap();
            socket.write_i32(header.correlation_id).await.unwrap();
            socket.write_all(&reply).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_port_for_kafkas_clients_is_detected_at_once_and_names_the_right_one() {
    for (listen, expected) in [
        (
            Some("127.0.0.1:9190"),
            "is for Kafka's clients; native clients connect to 127.0.0.1:9190",
        ),
        (Some("127.0.0.1:0"), "9190 by default"),
        (
            None,
            "is a broker of Kafka's protocol other than Corelog, which native clients cannot use",
        ),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(serve_kafka(listener, ErrorCode::None, listen));
        // A retriable error would be retried for a minute.
        let config = ClientConfig::new().set("bootstrap.servers", address);
        let error = Admin::new(&config).await.err().unwrap();
        assert!(!error.is_retriable());
        let message = error.to_string();
        assert!(message.contains(&format!("{address} is ")), "{message}");
        assert!(message.contains(expected), "{message}");
        serving.abort();
    }
}

/// Scenario: a broker at its connection limit, or a load balancer without backends, drops the first
/// connection. The native port then rejects the Kafka probe, which does not mean that the port is
/// wrong.
#[tokio::test]
async fn a_connection_that_was_cut_is_worth_another_one() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = tokio::spawn(serve_kafka(listener, ErrorCode::ListenerNotFound, None));
    let config = ClientConfig::new()
        .set("bootstrap.servers", address)
        .set("default.api.timeout.ms", 1);
    let error = Admin::new(&config).await.err().unwrap();
    assert!(error.is_retriable(), "{error}");
    serving.abort();
}

#[tokio::test]
async fn a_rejected_hello_gives_the_brokers_words() {
    let broker = FakeBroker::start(&[]).await;
    broker.change(|state| {
        state.script.reject_hello = Some(ErrorCode::ClusterAuthorizationFailed);
    });
    let error = Admin::new(&broker.config()).await.err().unwrap();
    assert!(error.to_string().contains("not today"), "{error}");
    assert!(
        error.to_string().contains("CLUSTER_AUTHORIZATION_FAILED"),
        "{error}"
    );
    assert_eq!(broker.state().seen.hellos.len(), 1, "it is not tried again");
}

/// The story: one broker of the list hangs. Its port takes connections, and nothing answers on them.
#[tokio::test]
async fn a_silent_address_of_the_list_holds_nobody_up() {
    let broker = FakeBroker::start(&[]).await;
    let mut servers = vec![broker.address.to_string()];
    let mut silent = Vec::new();
    // Enough that one of them is almost certainly dialled first.
    for _ in 0..7 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        servers.push(listener.local_addr().unwrap().to_string());
        silent.push(listener);
    }
    let config = (broker.config().set("bootstrap.servers", servers.join(",")))
        .set("socket.connection.setup.timeout.ms", 600_000)
        .set("request.timeout.ms", 600_000);
    let connected = tokio::time::timeout(Duration::from_secs(60), Admin::new(&config)).await;
    assert!(connected.is_ok_and(|admin| admin.is_ok()));
}
