//! One connection to a broker.

use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use corelog_protocol::native::{
    EncodeMessage, FrameKind, FrameLimits, HelloFromRack, HelloRequest, HelloResponse, Message,
    decode_frame, encode_frame,
};
use corelog_runtime::Connection;

pub(crate) struct ClientConnection {
    socket: Connection,
    received: BytesMut,
    last_id: u32,
}

/// A dyn-compatible [`EncodeMessage`], so that the I/O code is compiled once for all requests.
pub(super) trait Request {
    fn encode_head(&self, correlation_id: u32, payload_bytes: usize) -> Bytes;
}

impl<M: EncodeMessage> Request for M {
    fn encode_head(&self, correlation_id: u32, payload_bytes: usize) -> Bytes {
        encode_frame(FrameKind::Request, correlation_id, self, payload_bytes).unwrap()
    }
}

impl ClientConnection {
    pub(super) async fn dial(address: SocketAddr) -> Option<Self> {
        Some(Self {
            socket: Connection::connect(address).await.ok()?,
            received: BytesMut::new(),
            last_id: 0,
        })
    }

    /// Asks for no particular shard, so that many requests cross the mesh.
    pub(super) async fn handshake(&mut self, rack: Option<String>) -> Option<()> {
        let hello = HelloRequest {
            min_version: 1,
            max_version: 1,
            client_id: "simulated".to_owned(),
            ..HelloRequest::default()
        };
        let hello = HelloFromRack { hello, rack };
        let (message, _) = self.call(&hello, &[]).await?;
        HelloResponse::decode(&message).unwrap();
        Some(())
    }

    /// Sends a request and reads its response. `None` means that the connection is broken.
    pub(super) async fn call(
        &mut self,
        request: &dyn Request,
        payload: &[u8],
    ) -> Option<(Bytes, Bytes)> {
        let sent = self.send(request, payload).await?;
        let (received, message, payload) = self.receive().await?;
        assert_eq!(received, sent);
        Some((message, payload))
    }

    /// Returns the request's correlation id.
    pub(super) async fn send(&mut self, request: &dyn Request, payload: &[u8]) -> Option<u32> {
        self.last_id += 1;
        let head = request.encode_head(self.last_id, payload.len());
        let frame = [&head[..], payload].concat();
        self.socket.write_all(&frame).await.ok()?;
        Some(self.last_id)
    }

    pub(super) fn is_read_by_broker(&self) -> bool {
        self.socket.bytes_unread_by_peer() == Some(0)
    }

    /// Reads the next response: its correlation id, encoded message and payload.
    pub(super) async fn receive(&mut self) -> Option<(u32, Bytes, Bytes)> {
        let limits = FrameLimits {
            max_metadata: FrameLimits::REPLY_METADATA_BYTES,
            ..FrameLimits::default()
        };
        let frame = loop {
            if let Some(frame) = decode_frame(&mut self.received, &limits).unwrap() {
                break frame;
            }
            self.received.reserve(1 << 10);
            let read = self.socket.read_buf(&mut self.received).await;
            read.ok().filter(|count| *count > 0)?;
        };
        // Any other frame means that the broker is closing the connection.
        let is_response = frame.header.kind == FrameKind::Response;
        is_response.then_some((frame.header.correlation_id, frame.metadata, frame.payload))
    }
}
