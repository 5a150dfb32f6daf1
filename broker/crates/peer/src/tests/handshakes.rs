//! Which handshakes are accepted, and the errors for the others.

use std::slice;

use bytes::BytesMut;
use corelog_config::Secret;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::peers::{PeerCall, PeerChallenge, PeerHello, PeerMessage, PeerProof};
use corelog_protocol::native::{Frame, FrameHeader, FrameKind, HelloRequest, encode_frame};
use corelog_runtime::{Connection, WriteHalf};

use super::super::handshake::HANDSHAKE_TIMEOUT;
use super::super::serve::{PENDING_HANDSHAKES_MAX, SMALL_BODY_BYTES};
use super::super::wire::{self, CALL_LIMITS, CALL_READ_TIMEOUT, MAX_BODY_BYTES, Reader};
use super::*;

fn with_secret(id: i32, secret: Option<&str>) -> BrokerConfig {
    BrokerConfig {
        cluster_secret: secret.map(Secret::new),
        ..config(id)
    }
}

/// One end of a connection, frame by frame.
struct RawConnection(Reader, WriteHalf);

impl RawConnection {
    fn new(socket: Connection) -> Self {
        let (reader, writer) = wire::split(socket, BytesMut::new());
        Self(reader, writer)
    }

    async fn connect() -> Self {
        Self::new(Connection::connect(socket_of(1)).await.unwrap())
    }

    /// Completes a handshake with node 1, which has no secret.
    async fn authenticated(to: Option<BrokerId>) -> Self {
        let mut guest = Self::connect().await;
        guest
            .send(FrameKind::Request, &PeerHello { to, ..hello() })
            .await;
        guest.receive().await.unwrap();
        guest
            .send(FrameKind::Request, &PeerProof { proof: Vec::new() })
            .await;
        assert_eq!(
            guest.receive().await.unwrap().header.kind,
            FrameKind::Response
        );
        guest
    }

    async fn accept(listener: &Listener) -> Self {
        Self::new(listener.accept().await.unwrap().into_connection().unwrap())
    }

    async fn send(&mut self, kind: FrameKind, message: &impl PeerMessage) {
        self.write(wire::frame(kind, 0, message, &[])).await;
    }

    async fn write(&mut self, bytes: Bytes) {
        wire::write(&mut self.1, slice::from_ref(&bytes).iter())
            .await
            .unwrap();
    }

    /// `None` once it is closed.
    async fn receive(&mut self) -> Option<Frame> {
        self.0.next(&CALL_LIMITS, &Cell::new(0)).await.ok()
    }

    async fn rejection(&mut self) -> ErrorCode {
        let frame = self.receive().await.unwrap();
        wire::response::<PeerProof>(&frame)
            .unwrap()
            .unwrap_err()
            .code
    }
}

fn hello() -> PeerHello {
    PeerHello {
        min_version: 1,
        max_version: 1,
        from: TWO,
        to: None,
        shard: None,
        cluster_id: None,
        nonce: vec![1; 16],
    }
}

#[test]
fn both_nodes_need_the_same_secret() {
    for (one, two, reason) in [
        (
            Some("a"),
            Some("b"),
            "nodes 1 and 2 have different secrets: give every node the same",
        ),
        (Some("a"), None, "node 1 has a secret, and node 2 has none"),
        (None, Some("a"), "node 2 has a secret, and node 1 has none"),
    ] {
        Pair::run_with(
            1,
            with_secret(1, one),
            with_secret(2, two),
            async move |pair| {
                assert_turned_away(pair.ping().await, reason);
                assert_eq!(pair.seen.calls.get(), 0);
            },
        );
    }
}

/// Node 2 connects to an impostor without the secret, which can only reuse the caller's own proof.
#[test]
fn a_proof_is_good_for_one_side_of_one_connection() {
    let secret = Some("a");
    Pair::run_with(
        1,
        with_secret(1, secret),
        with_secret(2, secret),
        async |pair| {
            let listener = Listener::bind(socket_of(2)).unwrap();
            let without_secret = spawn(async move {
                let mut caller = RawConnection::accept(&listener).await;
                let hello = PeerHello::decode(&caller.receive().await.unwrap().metadata).unwrap();
                let nonce = vec![1; 16];
                caller
                    .send(FrameKind::Response, &PeerChallenge { version: 1, nonce })
                    .await;
                let proof = PeerProof::decode(&caller.receive().await.unwrap().metadata).unwrap();
                caller.send(FrameKind::Response, &proof).await;
                assert_eq!(caller.receive().await, None, "it gets no call");
                (hello, proof)
            });
            let response = pair
                .peers
                .call_at(Some(ONE), &address_of(2), &Echo::default(), SECOND)
                .await;
            assert_turned_away(response, "does not know the secret");

            let (hello, proof) = without_secret.await;
            let mut again = RawConnection::connect().await;
            again.send(FrameKind::Request, &hello).await;
            again.receive().await.unwrap();
            again.send(FrameKind::Request, &proof).await;
            assert_eq!(
                again.rejection().await,
                ErrorCode::ClusterAuthorizationFailed
            );
            pair.ping().await.unwrap();
        },
    );
}

#[test]
fn a_node_that_is_not_listed_needs_the_secret_or_to_be_known() {
    let alone = |secret| BrokerConfig {
        cluster_nodes: Default::default(),
        ..with_secret(1, secret)
    };
    Pair::run_with(1, alone(None), config(2), async |pair| {
        let reason = "node 2 connects from 10.0.0.2, which node 1 does not know as the address of a node: add it to `cluster.nodes`";
        assert_turned_away(pair.ping().await, reason);
        pair.theirs.learn(TWO, address_of(2));
        pair.ping().await.unwrap();
    });
    Pair::run_with(
        1,
        alone(Some("a")),
        with_secret(2, Some("a")),
        async |pair| pair.ping().await.unwrap(),
    );
}

#[test]
fn only_the_controller_listener_of_kafkas_quorum_accepts_unlisted_nodes() {
    for (list, port, secret, is_accepted) in [
        ("controller.quorum.voters", 9190, "", true),
        ("controller.quorum.voters", 9190, "a", false),
        ("controller.quorum.voters", 9093, "", false),
        ("cluster.nodes", 9190, "", false),
    ] {
        let settings = format!(
            "{list} = '1@10.0.0.1:{port}'
             listeners = 'QUORUM://10.0.0.1:{port}'
             controller.listener.names = 'QUORUM'
             process.roles = 'controller'
             cluster.secret = '{secret}'"
        );
        let mut layers = corelog_config::ConfigLayers::new();
        layers.file("c.toml", &settings).unwrap();
        Pair::run_with(1, layers.build().unwrap(), config(2), async move |pair| {
            assert_eq!(pair.ping().await.is_ok(), is_accepted, "{settings}");
        });
    }
}

#[test]
fn another_cluster_is_rejected_also_over_a_connection_that_stands() {
    Pair::run(1, async |pair| {
        pair.theirs.set_cluster_id("red");
        pair.ping().await.unwrap();
        pair.peers.set_cluster_id("blue");
        let reason = "node 1 belongs to cluster red, and node 2 to cluster blue";
        assert_turned_away(pair.ping().await, reason);
        assert_turned_away(
            pair.peers
                .call_at(Some(ONE), &address_of(1), &Echo::default(), SECOND)
                .await,
            reason,
        );
        assert_eq!(pair.seen.calls.get(), 1);
    });
}

#[test]
fn another_node_or_shard_than_the_one_meant_says_so() {
    Pair::run(1, async |pair| {
        let (three, echo) = (BrokerId::new(3), Echo::default());
        pair.peers.learn(three, address_of(1));
        let response = pair
            .peers
            .call(three, Endpoint::Metadata, &echo, SECOND)
            .await;
        assert_turned_away(response, "node 2 looks for node 3 where node 1 is");
        let response = pair
            .peers
            .call(ONE, Endpoint::Shard(ShardId::new(2)), &echo, SECOND)
            .await;
        assert_turned_away(response, "node 1 has no shard 2");
    });
}

#[test]
fn a_client_and_another_version_are_told_what_is_wrong() {
    Pair::run(1, async |_pair| {
        let mut client = RawConnection::connect().await;
        client
            .write(encode_frame(FrameKind::Request, 1, &HelloRequest::default(), 0).unwrap())
            .await;
        assert_eq!(client.rejection().await, ErrorCode::MismatchedEndpointType);

        let mut later = RawConnection::connect().await;
        let hello = PeerHello {
            min_version: 2,
            max_version: 3,
            ..hello()
        };
        later.send(FrameKind::Request, &hello).await;
        assert_eq!(later.rejection().await, ErrorCode::UnsupportedVersion);
    });
}

#[test]
fn nothing_but_a_proof_is_accepted_after_the_hello() {
    let call = PeerCall {
        kind: Echo::KIND,
        cluster_id: None,
        body_crc: 0,
    };
    let large = header_of(PeerProof::API, 1 << 20);
    for bytes in [wire::frame(FrameKind::Request, 0, &call, &[]), large] {
        Pair::run(1, async move |pair| {
            let mut stranger = RawConnection::connect().await;
            stranger.send(FrameKind::Request, &hello()).await;
            stranger.receive().await.unwrap();
            stranger.write(bytes).await;
            assert_eq!(stranger.receive().await, None);
            assert!(pair.world.age() < SECOND, "it is not waited for");
            assert_eq!(pair.seen.calls.get(), 0);
        });
    }
}

#[test]
fn handshakes_that_stall_keep_no_node_out_and_end_in_time() {
    Pair::run(1, async |pair| {
        let mut stalled = Vec::new();
        for _ in 0..PENDING_HANDSHAKES_MAX + 10 {
            let (silent, mut halfway) = (
                RawConnection::connect().await,
                RawConnection::connect().await,
            );
            halfway.send(FrameKind::Request, &hello()).await;
            halfway.receive().await.unwrap();
            stalled.extend([silent, halfway]);
        }
        pair.ping().await.unwrap();
        assert_eq!(
            *pair.seen.ended.borrow(),
            [None; 11],
            "the oldest have made room"
        );
        for mut connection in stalled {
            assert_eq!(connection.receive().await, None);
        }
        assert!(pair.world.age() < 3 * HANDSHAKE_TIMEOUT);
    });
}

/// A process on a dead node's port can relay to node 1 a handshake that targets the dead node, or
/// no node.
#[test]
fn a_handshake_that_does_not_name_this_node_is_good_for_asking_who_is_there() {
    let (one, two) = (with_secret(1, Some("a")), with_secret(2, Some("a")));
    Pair::run_with(1, one, two, async |pair| {
        let (peers, at, echo) = (&pair.peers, address_of(1), Echo::default());
        let for_another = peers
            .call_at(Some(BrokerId::new(3)), &at, &Who, SECOND)
            .await;
        assert_turned_away(for_another, "looks for node 3 where node 1 is");
        let for_anybody = peers.call_at(None, &at, &echo, SECOND).await;
        assert_turned_away(for_anybody, "may only ask who is there");
        assert_eq!(pair.seen.calls.get(), 0);
        assert_eq!(peers.call_at(None, &at, &Who, SECOND).await, Ok(()));
    });
}

fn header_of(api: u16, body: usize) -> Bytes {
    let header = FrameHeader::for_frame(FrameKind::Request, api, 0, &[], body, &CALL_LIMITS);
    Bytes::copy_from_slice(&header.unwrap().encode())
}

fn header_of_call(body: usize) -> Bytes {
    header_of(PeerCall::API, body)
}

#[test]
fn a_caller_that_does_not_name_this_node_gets_no_memory() {
    Pair::run(1, async |pair| {
        let mut guest = RawConnection::authenticated(None).await;
        guest.write(header_of_call(SMALL_BODY_BYTES + 1)).await;
        assert_eq!(guest.receive().await, None);
        assert!(pair.world.age() < SECOND, "it is not waited for");
    });
}

#[test]
fn all_callers_share_the_memory_and_a_call_that_stalls_loses_it() {
    Pair::run(1, async |pair| {
        let mut in_body = RawConnection::authenticated(Some(ONE)).await;
        in_body.write(header_of_call(MAX_BODY_BYTES)).await;
        let mut in_header = RawConnection::authenticated(Some(ONE)).await;
        in_header.write(header_of_call(0).slice(..1)).await;
        sleep(SECOND).await;

        let large = Echo {
            bytes: vec![0; 2 * SMALL_BODY_BYTES].into(),
            ..Echo::default()
        };
        pair.ping().await.unwrap();
        assert_eq!(pair.call(&large).await, Err(LinkError::TimedOut));
        assert_eq!(pair.seen.calls.get(), 1, "only the small one was read");

        assert_eq!(in_body.receive().await, None);
        assert_eq!(in_header.receive().await, None);
        assert!(pair.world.age() < CALL_READ_TIMEOUT + SECOND);
        pair.call(&large).await.unwrap();
    });
}

#[test]
fn the_log_says_where_a_kafka_client_should_connect() {
    Pair::run(1, async |pair| {
        let api_versions = b"\0\0\0\x17\0\x12\0\0\0\0\0\x01\0\x0dadminclient-1";
        let mut client = RawConnection::connect().await;
        client.write(Bytes::from_static(api_versions)).await;
        while client.receive().await.is_some() {}
        let logged = pair.theirs.node.logged.borrow();
        let has_remedy = logged
            .iter()
            .any(|(it, _)| it.contains("--bootstrap-server"));
        assert!(has_remedy, "{logged:?}");
    });
}
