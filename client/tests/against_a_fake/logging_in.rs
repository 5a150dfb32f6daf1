//! SASL against brokers that follow a script.

use std::sync::atomic::{AtomicU32, Ordering};

use bytes::BytesMut;
use corelog_client::{Admin, ClientConfig};
use corelog_protocol::native::{
    ApiKey, AuthenticateRequest, AuthenticateResponse, EncodeMessage, Encoder, Frame, FrameKind,
    FrameLimits, HelloRequest, HelloWithToken, Message, decode_frame,
};
use corelog_protocol::sasl::bearer_message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::fake::{hello_response, shard_of};

struct Peer {
    socket: TcpStream,
    buffer: BytesMut,
}

impl Peer {
    async fn accept(listener: &TcpListener) -> Self {
        Self {
            socket: listener.accept().await.unwrap().0,
            buffer: BytesMut::new(),
        }
    }

    /// Skips other requests.
    async fn next(&mut self, api: ApiKey) -> Frame {
        loop {
            match decode_frame(&mut self.buffer, &FrameLimits::default()).unwrap() {
                Some(frame) if frame.header.api == api.code() => return frame,
                Some(_) => {}
                None => assert!(self.socket.read_buf(&mut self.buffer).await.unwrap() > 0),
            }
        }
    }

    async fn reply(&mut self, to: &Frame, message: &impl EncodeMessage) {
        let (mut frame, id) = (BytesMut::new(), to.header.correlation_id);
        Encoder::default()
            .frame(FrameKind::Response, id, message, 0, &mut frame)
            .unwrap();
        self.socket.write_all(&frame).await.unwrap();
    }
}

async fn listen(mechanism: &str) -> (TcpListener, ClientConfig) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = ClientConfig::new()
        .set("bootstrap.servers", listener.local_addr().unwrap())
        .set("security.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism", mechanism);
    (listener, config)
}

fn hello(token: &str, lifetime_ms: u64) -> HelloWithToken {
    HelloWithToken::new(hello_response(shard_of(0)), token.into(), lifetime_ms)
}

#[tokio::test]
async fn a_broker_that_does_not_know_the_password_is_rejected() {
    let (listener, config) = listen("SCRAM-SHA-256").await;
    let config = config
        .set("sasl.username", "ann")
        .set("sasl.password", "secret");
    let impostor = async {
        let mut peer = Peer::accept(&listener).await;
        let frame = peer.next(ApiKey::Hello).await;
        let first = HelloRequest::decode(&frame.metadata).unwrap().auth_token;
        let (_, nonce) = str::from_utf8(&first).unwrap().split_once(",r=").unwrap();
        peer.reply(&frame, &hello(&format!("r={nonce}x,s=c2FsdA==,i=4096"), 0))
            .await;
        let frame = peer.next(ApiKey::Authenticate).await;
        let signature = format!("v={}=", "A".repeat(43));
        peer.reply(&frame, &AuthenticateResponse::new(signature.into(), 0))
            .await;
        peer
    };
    let (admin, _peer) = tokio::join!(Admin::new(&config), impostor);
    let error = admin.err().unwrap();
    assert!(
        !error.is_retriable() && error.to_string().contains("SCRAM"),
        "{error}"
    );
}

#[tokio::test]
async fn every_session_is_renewed_with_a_new_token_on_the_same_connection() {
    let (listener, config) = listen("OAUTHBEARER").await;
    let calls = AtomicU32::new(0);
    let config = config.token_provider(move || {
        std::future::ready(match calls.fetch_add(1, Ordering::Relaxed) {
            0 => Err("the identity provider is down".into()),
            call => Ok(call.to_string()),
        })
    });
    let broker = async {
        let mut peer = Peer::accept(&listener).await;
        let frame = peer.next(ApiKey::Hello).await;
        peer.reply(&frame, &hello("", 100)).await;
        for token in ["2", "3"] {
            let frame = peer.next(ApiKey::Authenticate).await;
            let request = AuthenticateRequest::decode(&frame.metadata).unwrap();
            assert_eq!(request.auth_token, bearer_message(token));
            peer.reply(&frame, &AuthenticateResponse::new(Vec::new(), 100))
                .await;
        }
    };
    tokio::select! {
        admin = Admin::new(&config) => panic!("{:?}", admin.err()),
        () = broker => {}
    }
}
