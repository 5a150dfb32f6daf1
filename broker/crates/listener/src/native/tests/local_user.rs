//! The super user `local` logs in only from the broker's machine.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;

use corelog_authentication::Verifier;
use corelog_config::BrokerConfig;
use corelog_protocol::native::HelloRequest;
use corelog_protocol::sasl::{LOCAL_USER, ScramClient, ScramMechanism};
use corelog_runtime::sim::World;
use corelog_runtime::{Listener, Progress, Storage};

use super::client::Client;
use super::fixture::Broker;
use crate::{Acceptor, ListenerOptions};

async fn ask_for_challenge(address: SocketAddr) -> Result<(), ErrorKind> {
    let mechanism = ScramMechanism::Sha512;
    let hello = HelloRequest {
        auth_mechanism: Some(mechanism.name().to_owned()),
        auth_token: ScramClient::new(mechanism, LOCAL_USER, b"random").first_message(),
        ..HelloRequest::default()
    };
    let client = Client::connect_to(address, hello).await;
    client.map(drop).map_err(|it| it.kind())
}

#[test]
fn the_local_user_is_rejected_from_another_machine() {
    World::run(1, async |world| {
        let (own, other) = (world.add_machine(), world.add_machine());
        let (address, disk) = (SocketAddr::new(own.address(), 9190), own.disk());
        let start = async move {
            let options = ListenerOptions {
                verifier: Arc::new(Verifier::start(&BrokerConfig::default()).unwrap()),
                ..ListenerOptions::default()
            };
            let sockets = [Listener::bind(address).unwrap()];
            let (peers, _) = corelog_peer::peer_acceptor(1);
            let acceptor = Acceptor::open(sockets, peers, &options, Progress::default());
            Broker::start_behind(Storage::simulated(disk), acceptor, options).await
        };
        let broker = own.run(start).await.unwrap();
        for (machine, expected) in [(&own, Ok(())), (&other, Err(ErrorKind::ConnectionAborted))] {
            assert_eq!(
                machine.run(ask_for_challenge(address)).await.unwrap(),
                expected
            );
        }
        own.run(broker.stop("the local user")).await.unwrap();
    });
}
