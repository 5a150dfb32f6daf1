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
        self.call::<HelloResponse>(&hello, &[]).await.map(drop)
    }

    /// Sends a request and reads its response. `None` means that the connection is broken.
    pub(super) async fn call<A: Message>(
        &mut self,
        request: &impl EncodeMessage,
        payload: &[u8],
    ) -> Option<(A, Bytes)> {
        let sent = self.send(request, payload).await?;
        let (answered, message, payload) = self.receive().await?;
        assert_eq!(answered, sent);
        Some((message, payload))
    }

    /// Returns the request's correlation id.
    pub(super) async fn send(
        &mut self,
        request: &impl EncodeMessage,
        payload: &[u8],
    ) -> Option<u32> {
        self.last_id += 1;
        let head = encode_frame(FrameKind::Request, self.last_id, request, payload.len()).unwrap();
        let frame = [&head[..], payload].concat();
        self.socket.write_all(&frame).await.ok()?;
        Some(self.last_id)
    }

    pub(super) fn is_read_by_broker(&self) -> bool {
        self.socket.bytes_unread_by_peer() == Some(0)
    }

    /// Reads the next response and its correlation id.
    pub(super) async fn receive<A: Message>(&mut self) -> Option<(u32, A, Bytes)> {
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
        (frame.header.kind == FrameKind::Response).then(|| {
            let message = A::decode(&frame.metadata).unwrap();
            (frame.header.correlation_id, message, frame.payload)
        })
    }
}
