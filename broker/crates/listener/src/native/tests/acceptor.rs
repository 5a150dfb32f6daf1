//! Brokers and clients share one port, from before startup until after shutdown.

use std::time::Duration;

use bytes::BytesMut;
use corelog_config::{BrokerConfig, Secret};
use corelog_peer::{Call, Peers, Request};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    ErrorResponse, FrameKind, FrameLimits, HelloRequest, decode_frame, encode_frame,
};
use corelog_runtime::{Connection, Listener, Progress, Simulator, Storage, spawn, timeout};
use serde::{Deserialize, Serialize};

use super::fixture::{Broker, address};
use crate::{Acceptor, ListenerOptions};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct Ping;

impl Call for Ping {
    const KIND: u16 = 1000;
    type Answer = ();
}

/// Without a secret, a node is admitted by the address that it reached, and this machine has none.
fn node_config() -> BrokerConfig {
    BrokerConfig {
        cluster_secret: Some(Secret::new("the secret of this test")),
        ..BrokerConfig::default()
    }
}

async fn assert_a_node_is_served(when: &str) {
    let config = node_config();
    let (peers, address) = (Peers::new(&config), address().into());
    assert_eq!(
        peers
            .call_at(Some(config.broker_id), &address, &Ping, SECOND / 10)
            .await,
        Ok(()),
        "{when}"
    );
}

async fn client() -> Connection {
    let hello = HelloRequest {
        max_version: u16::MAX,
        ..HelloRequest::default()
    };
    let mut client = Connection::connect(address()).await.unwrap();
    let hello = encode_frame(FrameKind::Request, 1, &hello, 0).unwrap();
    client.write_all(&hello).await.unwrap();
    client
}

/// `None` if the connection closes without a response.
async fn response_to(client: &mut Connection) -> Option<ErrorCode> {
    let mut bytes = BytesMut::new();
    loop {
        match decode_frame(&mut bytes, &FrameLimits::default()).unwrap() {
            Some(frame) if frame.header.kind == FrameKind::Error => {
                return Some(ErrorResponse::decode(&frame.metadata).unwrap().code);
            }
            Some(_) => return Some(ErrorCode::None),
            None => client
                .read_buf(&mut bytes)
                .await
                .ok()
                .filter(|read| *read > 0)?,
        };
    }
}

#[test]
fn brokers_are_always_served_and_clients_up_to_the_connection_limit() {
    let mut simulator = Simulator::new(1);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async {
        let options = ListenerOptions {
            max_connections: 2,
            ..ListenerOptions::default()
        };
        let (peer_acceptor, mut endpoints) = corelog_peer::peer_acceptor(1);
        let (listener, start) = (Listener::bind(address()).unwrap(), Progress::default());
        let acceptor = Acceptor::open([listener], peer_acceptor, &options, start.clone());
        let _metadata_thread = spawn(async move {
            let peers = Peers::new(&node_config());
            while let Some(incoming) = endpoints.metadata.next().await {
                let handler = |request: Request| request.answer::<Ping>(async |Ping| ());
                spawn(corelog_peer::serve(peers.clone(), incoming, handler)).detach();
            }
        });

        start.wait("waiting for a controller".to_owned());
        let rejected = response_to(&mut client().await).await;
        assert!(rejected.unwrap().is_retriable());

        start.begin("reading the journals", 0);
        let mut early = client().await;
        assert!(timeout(60 * SECOND, response_to(&mut early)).await.is_err());
        assert_a_node_is_served("at the start").await;

        let broker = Broker::start_behind(storage, acceptor, options).await;
        assert_eq!(response_to(&mut early).await, Some(ErrorCode::None));
        assert_a_node_is_served("beside clients").await;
        let mut second = client().await;
        assert_eq!(response_to(&mut second).await, Some(ErrorCode::None));

        let too_many = Some(ErrorCode::ThrottlingQuotaExceeded);
        assert_eq!(response_to(&mut client().await).await, too_many);
        let mut silent = Vec::new();
        for _ in 0..50 {
            silent.push(Connection::connect(address()).await.unwrap());
        }
        assert_a_node_is_served("above the limit").await;

        broker.stop_clients().await;
        assert_a_node_is_served("during the stop").await;
        assert_eq!(response_to(&mut client().await).await, None);
    });
}
