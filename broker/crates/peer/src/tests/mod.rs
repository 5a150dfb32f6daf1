//! Nodes that call each other in a simulated world.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod handshakes;
mod links;
mod logins;
mod names;
mod security;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_config::{BrokerConfig, ClientAuth, ListenAddress};
use corelog_protocol::{BrokerId, ShardId};
use corelog_runtime::sim::{Machine, World};
use corelog_runtime::tls::{ClientCertificate, TlsContext, TlsPorts};
use corelog_runtime::{Listener, sleep, spawn};
use serde::{Deserialize, Serialize};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const ONE: BrokerId = BrokerId::new(1);
const TWO: BrokerId = BrokerId::new(2);

/// Returns its bytes and the serving shard, after a delay.
#[derive(Default, Serialize, Deserialize)]
struct Echo {
    bytes: Bytes,
    after: Duration,
}

impl Call for Echo {
    const KIND: u16 = 1000;
    type Answer = (Bytes, Option<ShardId>);
}

/// An `IDENTIFY` request, which any node accepts.
#[derive(Serialize, Deserialize)]
struct Who;

impl Call for Who {
    const KIND: u16 = IDENTIFY;
    type Answer = ();
}

fn after(after: Duration) -> Echo {
    Echo {
        after,
        ..Echo::default()
    }
}

fn socket_of(machine: u8) -> SocketAddr {
    ([10, 0, 0, machine], 9190).into()
}

fn address_of(machine: u8) -> ListenAddress {
    socket_of(machine).into()
}

/// A config whose `cluster.nodes` lists the first two machines.
fn config(id: i32) -> BrokerConfig {
    BrokerConfig {
        broker_id: BrokerId::new(id),
        cluster_nodes: "1@10.0.0.1:9190,2@10.0.0.2:9190".parse().unwrap(),
        ..BrokerConfig::default()
    }
}

/// What the server has observed.
#[derive(Default)]
struct Seen {
    connections: Cell<usize>,
    is_last_cleartext: Cell<bool>,
    calls: Cell<usize>,
    /// The peers whose connections have closed.
    ended: RefCell<Vec<Option<BrokerId>>>,
}

/// Starts a node of two shards that echoes.
async fn start(machine: &Machine, config: BrokerConfig) -> (Rc<Peers>, Rc<Seen>) {
    start_with_tls(machine, config, None).await
}

async fn start_with_tls(
    machine: &Machine,
    config: BrokerConfig,
    tls: Option<TlsContext>,
) -> (Rc<Peers>, Rc<Seen>) {
    let socket = SocketAddr::new(machine.address(), 9190);
    let start = async move {
        let (peers, seen) = (Peers::with_tls(&config, tls.clone()), Rc::<Seen>::default());
        let (peer_acceptor, peer_acceptor::EndpointQueues { metadata, shards }) = peer_acceptor(2);
        let mut ports = TlsPorts::default();
        if let Some(context) = tls {
            let wanted = match config.native_ports().next().unwrap().1.handshake_auth {
                ClientAuth::None => ClientCertificate::NotRequested,
                _ => ClientCertificate::Requested,
            };
            ports.insert(socket, (context, wanted));
        }
        let peer_acceptor = peer_acceptor.with_tls(ports);
        spawn(accept(Listener::bind(socket).unwrap(), peer_acceptor)).detach();
        for arrivals in shards.into_iter().chain([metadata]) {
            spawn(welcome(arrivals, Rc::clone(&peers), Rc::clone(&seen))).detach();
        }
        (peers, seen)
    };
    machine.run(start).await.unwrap()
}

async fn welcome(mut arrivals: IncomingConnections, peers: Rc<Peers>, seen: Rc<Seen>) {
    while let Some(incoming) = arrivals.next().await {
        seen.is_last_cleartext.set(incoming.cleartext.is_some());
        seen.connections.update(|count| count + 1);
        let (peers, seen, endpoint) = (Rc::clone(&peers), Rc::clone(&seen), incoming.endpoint);
        let serving = async move {
            let whose = serve(peers, incoming, |request| {
                seen.calls.update(|count| count + 1);
                echo(request, endpoint)
            });
            let whose = whose.await;
            seen.ended.borrow_mut().push(whose);
        };
        spawn(serving).detach();
    }
}

async fn echo(request: Request, endpoint: Endpoint) -> Reply {
    if request.kind == Who::KIND {
        return request.answer::<Who>(async |_| ()).await;
    }
    if request.kind != Echo::KIND {
        return request.unknown();
    }
    let echo = async |echo: Echo| {
        sleep(echo.after).await;
        (echo.bytes, endpoint.shard())
    };
    request.answer(echo).await
}

/// Node 1 echoes, and the scenario runs on node 2's machine.
struct Pair {
    world: World,
    called: Machine,
    caller: Machine,
    /// Node 1's `Peers`.
    theirs: Rc<Peers>,
    seen: Rc<Seen>,
    peers: Rc<Peers>,
}

impl Pair {
    fn run(seed: u64, scenario: impl AsyncFnOnce(Self) + 'static) {
        Self::run_with(seed, config(1), config(2), scenario);
    }

    fn run_with(
        seed: u64,
        one: BrokerConfig,
        two: BrokerConfig,
        scenario: impl AsyncFnOnce(Self) + 'static,
    ) {
        World::run(seed, async |world| {
            let (called, caller) = (world.add_machine(), world.add_machine());
            let (theirs, seen) = start(&called, one).await;
            let pair = Self {
                world,
                called,
                caller: caller.clone(),
                theirs,
                seen,
                peers: Peers::new(&two),
            };
            caller.run(scenario(pair)).await.unwrap();
        });
    }

    async fn call(&self, echo: &Echo) -> Result<(), LinkError> {
        let response = self
            .peers
            .call(ONE, Endpoint::Metadata, echo, SECOND)
            .await?;
        assert_eq!(response, (echo.bytes.clone(), None));
        Ok(())
    }

    async fn ping(&self) -> Result<(), LinkError> {
        self.call(&Echo::default()).await
    }
}

#[track_caller]
fn assert_turned_away<T: std::fmt::Debug>(result: Result<T, LinkError>, reason: &str) {
    match result {
        Err(LinkError::Rejected(why)) => assert!(why.contains(reason), "{why}"),
        other => panic!("not turned away with `{reason}`: {other:?}"),
    }
}
