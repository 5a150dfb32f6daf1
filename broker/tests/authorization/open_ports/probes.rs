//! What a real connection without a certificate gets.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_protocol::native::peers::{PeerHello, PeerMessage, PeerProof};
use corelog_protocol::native::{
    DescribeAclsRequest, FrameKind, FrameLimits, HelloRequest, decode_frame,
};
use corelog_protocol::sasl::plain_message;
use corelog_protocol::{BrokerId, ErrorCode, ShardId};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::model::Access;
use crate::harness::{frame, hello, raw_frame};

/// Version 4, of the topic `t`, which is not to be created.
const METADATA: [u8; 22] = [
    0, 0, 0, 18, 0, 3, 0, 4, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1, 0, 1, b't', 0,
];

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

pub(super) struct Probe(Box<dyn Stream>);

impl Probe {
    pub(super) fn connect(address: SocketAddr, tls: Option<&Arc<ClientConfig>>) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_nodelay(true).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        let Some(tls) = tls else {
            return Self(Box::new(socket));
        };
        let client = ClientConnection::new(Arc::clone(tls), "localhost".try_into().unwrap());
        Self(Box::new(StreamOwned::new(client.unwrap(), socket)))
    }

    pub(super) fn kafka_client(mut self) -> Access {
        let error = self.error_of_topic();
        Access::of(
            error.is_some(),
            error != Some(ErrorCode::TopicAuthorizationFailed),
        )
    }

    pub(super) fn native_client(mut self) -> Access {
        let is_admitted = self.succeeds(&frame(0, &hello(), &[]));
        let request = frame(1, &DescribeAclsRequest::default(), &[]);
        Access::of(is_admitted, is_admitted && self.succeeds(&request))
    }

    pub(super) fn logs_in_by_password(mut self) -> bool {
        let request = HelloRequest {
            auth_mechanism: Some("PLAIN".to_owned()),
            auth_token: plain_message("node", "fake"),
            ..hello()
        };
        self.succeeds(&frame(0, &request, &[]))
    }

    /// As a follower.
    pub(super) fn node(mut self) -> Access {
        let hello = PeerHello {
            min_version: 1,
            max_version: 1,
            from: BrokerId::new(9),
            to: Some(BrokerId::new(1)),
            shard: Some(ShardId::new(0)),
            cluster_id: None,
            nonce: vec![0; 16],
        };
        let proof = PeerProof { proof: Vec::new() };
        let is_admitted = self.succeeds(&raw_frame(
            FrameKind::Request,
            PeerHello::API,
            0,
            &hello.encode(),
        )) && self.succeeds(&raw_frame(
            FrameKind::Request,
            PeerProof::API,
            0,
            &proof.encode(),
        ));
        Access::of(is_admitted, true)
    }

    fn error_of_topic(&mut self) -> Option<ErrorCode> {
        self.0.write_all(&METADATA).ok()?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length).ok()?;
        let mut response = vec![0; u16::try_from(u32::from_be_bytes(length)).ok()?.into()];
        self.0.read_exact(&mut response).ok()?;
        // The name, a flag and no partitions follow.
        let [high, low, ..] = *response.last_chunk::<10>()?;
        ErrorCode::from_code(i16::from_be_bytes([high, low]))
    }

    fn succeeds(&mut self, request: &[u8]) -> bool {
        let (mut received, mut buffer) = (BytesMut::new(), [0; 4096]);
        if self.0.write_all(request).is_err() {
            return false;
        }
        while let Ok(count @ 1..) = self.0.read(&mut buffer) {
            received.extend_from_slice(&buffer[..count]);
            if let Some(frame) = decode_frame(&mut received, &FrameLimits::default()).unwrap() {
                return frame.header.kind == FrameKind::Response;
            }
        }
        false
    }
}
