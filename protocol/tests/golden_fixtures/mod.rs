//! Golden fixtures of every format as first released. A change that fails here breaks existing
//! clients and logs.
//!
//! New fixtures are written by `CORELOG_WRITE_FIXTURES=1 cargo test -p corelog-protocol --test
//! formats golden_fixtures`; files that exist are never overwritten.

mod batches;

use std::path::PathBuf;

use bytes::BytesMut;
use corelog_protocol::native::peers::*;
use corelog_protocol::native::*;
use corelog_protocol::{BrokerId, ShardId};

use crate::samples;

fn fixture(name: &str, make: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    // Tests run in their package's directory.
    let path = PathBuf::from("tests/fixtures").join(name);
    if !path.exists() && std::env::var_os("CORELOG_WRITE_FIXTURES").is_some() {
        std::fs::write(&path, make()).unwrap();
    }
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn frame_of<M: EncodeMessage>(kind: FrameKind, message: &M) -> Vec<u8> {
    encode_frame(kind, 0x0102_0304, message, 0)
        .unwrap()
        .to_vec()
}

fn split(bytes: &[u8]) -> Frame {
    let mut buffer = BytesMut::from(bytes);
    let frame = decode_frame(&mut buffer, &FrameLimits::default());
    let frame = frame.unwrap().unwrap();
    assert!(buffer.is_empty());
    assert_eq!(frame.header.correlation_id, 0x0102_0304);
    frame
}

/// The committed bytes decode to the message, and the message encodes to the committed bytes.
#[track_caller]
fn golden_between_nodes<M: PeerMessage + PartialEq + std::fmt::Debug>(
    name: &str,
    kind: FrameKind,
    message: M,
) {
    let (metadata, limits) = (message.encode(), FrameLimits::default());
    let header = FrameHeader::for_frame(kind, M::API, 0x0102_0304, &metadata, 0, &limits).unwrap();
    let encoded = [&header.encode()[..], &metadata].concat();
    let committed = fixture(name, || encoded.clone());
    let frame = split(&committed);
    assert_eq!(frame.header.api_key(), None, "{name} has a client's API");
    assert_eq!(M::decode(&frame.metadata), Ok(message), "{name}");
    assert!(encoded == committed, "{name} is encoded differently");
}

#[test]
fn frames_between_nodes_keep_their_bytes() {
    use FrameKind::{Request, Response};
    let hello = PeerHello {
        min_version: 1,
        max_version: 2,
        from: BrokerId::new(3),
        to: Some(BrokerId::ZERO),
        shard: Some(ShardId::new(0)),
        cluster_id: Some("red".to_owned()),
        nonce: (0..16).collect(),
    };
    golden_between_nodes("peer_hello.bin", Request, hello);
    let nonce = (16..32).collect();
    golden_between_nodes(
        "peer_challenge.bin",
        Response,
        PeerChallenge { version: 1, nonce },
    );
    let proof = (32..64).collect();
    golden_between_nodes("peer_proof.bin", Request, PeerProof { proof });
    let call = PeerCall {
        kind: 41,
        cluster_id: Some("red".to_owned()),
        body_crc: 0x0506_0708,
    };
    golden_between_nodes("peer_call.bin", Request, call);
    golden_between_nodes("peer_answer.bin", Response, PeerAnswer { body_crc: 9 });
}

#[test]
fn native_frames_keep_their_bytes() {
    for (name, kind, message) in samples::all() {
        let encoded = message.frame(kind, 0x0102_0304);
        let committed = fixture(name, || encoded.clone());
        let frame = split(&committed);
        assert_eq!(frame.header.kind, kind, "{name}");
        assert_eq!(
            frame.header.api_key(),
            Some(message.api_key(kind)),
            "{name}"
        );
        message.assert_decoded_from(&frame.metadata);
        assert!(encoded == committed, "{name} is encoded differently");
    }
}

#[test]
fn every_api_has_a_fixture() {
    let covered = Vec::from_iter(samples::all().iter().map(|(_, kind, it)| it.api_key(*kind)));
    for api in ApiKey::ALL {
        assert!(covered.contains(api), "add {api} to `samples::all`");
    }
}

#[test]
fn reassignments_with_and_without_pins_are_read_as_each_other() {
    let metadata = |frame: Vec<u8>| split(&frame).metadata;
    let plain = metadata(frame_of(FrameKind::Request, &samples::reassign_request()));
    let pinning = ReassignWithPins::new(samples::reassign_request(), PinChange::Pin);
    assert_eq!(ReassignWithPins::decode(&plain), Ok(pinning));
    let extended = metadata(frame_of(FrameKind::Request, &samples::reassign_with_pins()));
    assert_eq!(
        ReassignRequest::decode(&extended),
        Ok(samples::reassign_request())
    );
}

#[test]
fn replicas_with_and_without_damage_are_read_as_each_other() {
    let metadata = |name| split(&fixture(name, || unreachable!())).metadata;
    let plain = samples::describe_replicas_response();
    assert_eq!(
        ReplicasWithDamage::decode(&metadata("describe_replicas_response.bin")),
        Ok(plain.clone().into())
    );
    let with_damage = samples::describe_replicas_response_with_damage();
    let frame = split(&frame_of(FrameKind::Response, &with_damage));
    assert_eq!(DescribeReplicasResponse::decode(&frame.metadata), Ok(plain));
}

#[test]
fn a_produce_request_keeps_its_bytes() {
    let partitions = samples::produce_partitions();
    let encoded = frame_of(FrameKind::Request, &samples::produce_request(&partitions));
    let committed = fixture("produce_request.bin", || encoded.clone());
    let frame = split(&committed);
    let view = ProduceRequest::decode(&frame.metadata).unwrap();
    assert!(view.partitions().eq(partitions));
    assert_eq!(view.transactional_id, Some("billing-1"));
    assert!(encoded == committed);
}

#[test]
fn an_error_frame_keeps_its_bytes() {
    let mut encoded = BytesMut::new();
    Encoder::default()
        .error_frame(99, 0x0102_0304, &samples::error_response(), &mut encoded)
        .unwrap();
    let committed = fixture("error_response.bin", || encoded.to_vec());
    let frame = split(&committed);
    assert_eq!(frame.header.api, 99);
    assert_eq!(
        ErrorResponse::decode(&frame.metadata),
        Ok(samples::error_response())
    );
    assert!(encoded == committed[..]);
}
