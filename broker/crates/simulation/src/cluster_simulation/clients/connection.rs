//! One connection to a broker, in the native protocol or in Kafka's.

use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, RequestHeader, Writer};
use corelog_protocol::native::{
    ApiKey, EncodeMessage, Frame, FrameKind, FrameLimits, HelloFromRack, HelloRequest,
    HelloResponse, Message, decode_frame, encode_frame,
};
use corelog_runtime::Connection;

pub(crate) struct ClientConnection {
    socket: Connection,
    received: BytesMut,
    last_id: u32,
}

/// A dyn-compatible [`EncodeMessage`], so that the I/O code is compiled once for all requests.
pub(crate) trait Request {
    fn encode_head(&self, correlation_id: u32, payload_bytes: usize) -> Bytes;
}

impl<M: EncodeMessage> Request for M {
    fn encode_head(&self, correlation_id: u32, payload_bytes: usize) -> Bytes {
        encode_frame(FrameKind::Request, correlation_id, self, payload_bytes).unwrap()
    }
}

impl ClientConnection {
    pub(crate) async fn dial(address: SocketAddr) -> Option<Self> {
        Some(Self {
            socket: Connection::connect(address).await.ok()?,
            received: BytesMut::new(),
            last_id: 0,
        })
    }

    /// Asks for no particular shard, so that many requests cross the mesh.
    pub(crate) async fn handshake(&mut self, rack: Option<String>) -> Option<()> {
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
    pub(crate) async fn send(&mut self, request: &dyn Request, payload: &[u8]) -> Option<u32> {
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
        let frame = self.receive_frame().await?;
        let is_response = frame.header.kind == FrameKind::Response;
        is_response.then_some((frame.header.correlation_id, frame.metadata, frame.payload))
    }

    /// Reads the next response, or the next push of a subscription.
    pub(crate) async fn receive_frame(&mut self) -> Option<Frame> {
        let limits = FrameLimits {
            max_metadata: FrameLimits::REPLY_METADATA_BYTES,
            ..FrameLimits::default()
        };
        let frame = loop {
            if let Some(frame) = decode_frame(&mut self.received, &limits).unwrap() {
                break frame;
            }
            self.read().await?;
        };
        match (frame.header.kind, frame.header.api_key()) {
            (FrameKind::Response, _) | (FrameKind::Push, Some(ApiKey::Subscribe)) => Some(frame),
            // The broker is closing the connection.
            _ => None,
        }
    }

    pub(crate) async fn send_kafka<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> Option<()> {
        self.last_id += 1;
        let header = RequestHeader {
            api_key: api.key(),
            api_version: version,
            correlation_id: self.last_id as i32,
            client_id: Some("simulated"),
        };
        let mut writer = Writer::frame();
        header.encode(&mut writer).unwrap();
        request.encode(&mut writer, version).unwrap();
        let frame = writer.finish_frame().unwrap().concat();
        self.socket.write_all(&frame).await.ok()
    }

    /// Reads the response to the last request, and returns what follows its header.
    pub(crate) async fn receive_kafka(&mut self, api: KafkaApi, version: i16) -> Option<Bytes> {
        self.fill(size_of::<u32>()).await?;
        let length = self.received.get_u32() as usize;
        self.fill(length).await?;
        let mut frame = self.received.split_to(length).freeze();
        assert_eq!(frame.get_u32(), self.last_id);
        if api.is_flexible(version) {
            assert_eq!(frame.get_u8(), 0, "the header has no tagged fields");
        }
        Some(frame)
    }

    /// Waits for the first byte of the next frame. Cancel-safe.
    pub(crate) async fn readable(&mut self) -> Option<()> {
        self.fill(1).await
    }

    /// Takes at least `bytes` more from the socket. Cancel-safe.
    pub(crate) async fn buffer(&mut self, bytes: usize) -> Option<()> {
        self.fill(self.received.len() + bytes).await
    }

    async fn fill(&mut self, length: usize) -> Option<()> {
        while self.received.len() < length {
            self.read().await?;
        }
        Some(())
    }

    async fn read(&mut self) -> Option<usize> {
        self.received.reserve(1 << 10);
        let read = self.socket.read_buf(&mut self.received).await;
        read.ok().filter(|count| *count > 0)
    }
}
