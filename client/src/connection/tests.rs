#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::future::poll_fn;
use std::task::Poll;

use bytes::BytesMut;
use corelog_protocol::native::{
    ApiVersionsRequest, UnsubscribeRequest, UnsubscribeResponse, decode_frame, encode_frame,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, DuplexStream, duplex};

use super::*;

/// The broker's end of a socket that takes 100 bytes at a time.
struct Peer {
    socket: DuplexStream,
    received: BytesMut,
}

impl Peer {
    async fn receive(&mut self) -> Frame {
        loop {
            match decode_frame(&mut self.received, &FrameLimits::default()).unwrap() {
                Some(frame) => return frame,
                None => assert!(self.socket.read_buf(&mut self.received).await.unwrap() > 0),
            }
        }
    }

    async fn respond(&mut self, correlation_id: u32) {
        let response = UnsubscribeResponse {};
        let frame = encode_frame(FrameKind::Response, correlation_id, &response, 0).unwrap();
        self.socket.write_all(&frame).await.unwrap();
    }
}

/// The client's end holds bytes back until it is flushed, as TLS does.
fn connect() -> (Connection, Peer) {
    let (client, socket) = duplex(100);
    let client = BufWriter::with_capacity(300, client);
    let connection = Connection::start(client, String::new(), crate::TIMEOUT_MAX);
    let received = BytesMut::new();
    (connection, Peer { socket, received })
}

async fn next_response(driver: &mut Driver) -> Result<Frame, ConnectionError> {
    poll_fn(|context| {
        driver.check_open(context)?;
        let written = driver.poll_write(context);
        driver.check_write(written)?;
        driver.poll_response(context)
    })
    .await
}

#[tokio::test]
async fn copied_and_uncopied_payloads_arrive_in_order_through_short_writes() {
    let (connection, mut peer) = connect();
    let mut driver = connection.take_driver().unwrap();
    let sizes = [
        &[10, 20][..],
        &[5000],
        &[],
        &[3000],
        &[3000],
        &[70; 100],
        &[1],
    ];
    let payloads = sizes.map(|sizes| {
        let part = |size: &usize| (0..*size).map(|_| rand::random::<u8>()).collect();
        sizes.iter().map(part).collect::<Vec<Bytes>>()
    });
    let queue = |parts: &Vec<Bytes>| driver.queue(&ApiVersionsRequest {}, parts.iter()).unwrap();
    let queued = payloads.each_ref().map(queue);
    let broker = async {
        for (parts, queued) in payloads.iter().zip(queued) {
            let frame = peer.receive().await;
            assert_eq!(frame.header.correlation_id, queued.correlation_id);
            assert_eq!(frame.payload, parts.concat());
        }
        peer.respond(1).await;
    };
    tokio::join!(next_response(&mut driver), broker).0.unwrap();
    assert!(queued.iter().all(|it| driver.has_written(*it)));
}

#[tokio::test]
async fn responses_are_read_while_a_write_is_blocked() {
    let (connection, mut peer) = connect();
    let mut driver = connection.take_driver().unwrap();
    let payload = Bytes::from(vec![0; 150]);
    let first = driver.queue(&ApiVersionsRequest {}, iter::empty()).unwrap();
    let second = driver
        .queue(&ApiVersionsRequest {}, iter::once(&payload))
        .unwrap();
    let (response, ()) = tokio::join!(
        next_response(&mut driver),
        peer.respond(first.correlation_id)
    );
    assert_eq!(
        response.unwrap().header.correlation_id,
        first.correlation_id
    );
    assert!(!driver.has_written(second), "it is not flushed");
}

#[tokio::test]
async fn a_driver_that_was_taken_over_serves_the_handles_also_after_its_owner_has_ended() {
    let (connection, mut peer) = connect();
    let request = UnsubscribeRequest { subscription: 7 };
    let before = connection.send(&request).unwrap();
    let first = peer.receive().await;
    let mut driver = connection.take_driver().unwrap();
    let owner = tokio::spawn(async move { next_response(&mut driver).await });
    peer.respond(first.header.correlation_id).await;
    before.wait().await.unwrap();

    let after = connection.send(&request).unwrap();
    let second = peer.receive().await;
    peer.respond(second.header.correlation_id).await;
    after.wait().await.unwrap();

    owner.abort();
    assert!(owner.await.unwrap_err().is_cancelled());
    let last = connection.send(&request).unwrap();
    let third = peer.receive().await;
    peer.respond(third.header.correlation_id).await;
    last.wait().await.unwrap();
}

#[tokio::test]
async fn a_goodbye_explains_a_failed_write() {
    let (connection, mut peer) = connect();
    let goodbye = GoodbyePush {
        reason: "stopping".to_owned(),
    };
    let frame = encode_frame(FrameKind::Push, 0, &goodbye, 0).unwrap();
    // Without a yield, so that the driver finds both at once.
    let written = futures_util::poll!(std::pin::pin!(peer.socket.write_all(&frame)));
    assert!(matches!(written, Poll::Ready(Ok(()))));
    drop(peer);
    let error = connection.call(&ApiVersionsRequest {}).await.unwrap_err();
    assert!(error.to_string().contains("stopping"), "{error}");
}
