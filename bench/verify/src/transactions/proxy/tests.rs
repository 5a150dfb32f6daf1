//! The test is both the client and the broker.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tokio::net::TcpListener;

use super::*;

const AT_ONCE: Trap = Trap {
    late_bytes: 5,
    delay: Duration::ZERO,
};

fn frame(kind: FrameKind, api: ApiKey, correlation_id: u32) -> Vec<u8> {
    let (metadata, limits) = (b"some metadata", FrameLimits::default());
    let header = FrameHeader::for_frame(kind, api.code(), correlation_id, metadata, 0, &limits);
    [&header.unwrap().encode()[..], metadata].concat()
}

/// The proxy, and a connection through it: the client's end and the broker's.
async fn connected() -> (Proxy, TcpStream, TcpStream) {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = Port::reserve().unwrap();
    let proxy = Proxy::start(&port, broker.local_addr().unwrap()).unwrap();
    let client = TcpStream::connect(port.address).await.unwrap();
    (proxy, client, broker.accept().await.unwrap().0)
}

async fn expect(socket: &mut TcpStream, bytes: &[u8]) {
    let mut read = vec![0; bytes.len()];
    socket.read_exact(&mut read).await.unwrap();
    assert_eq!(read, bytes);
}

async fn rest_of(socket: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    socket.read_to_end(&mut rest).await.unwrap();
    rest
}

#[tokio::test]
async fn what_no_trap_is_set_for_passes_both_ways() {
    let (proxy, mut client, mut broker) = connected().await;
    proxy.set_trap(ApiKey::Produce, AT_ONCE);
    let request = frame(FrameKind::Request, ApiKey::Fetch, 1);
    let response = frame(FrameKind::Response, ApiKey::Fetch, 1);
    client.write_all(&request).await.unwrap();
    expect(&mut broker, &request).await;
    broker.write_all(&response).await.unwrap();
    drop(broker);
    assert_eq!(rest_of(&mut client).await, response);
    assert!(proxy.late().is_empty());
}

#[tokio::test]
async fn the_client_loses_its_connection_while_the_last_bytes_are_held() {
    let (proxy, mut client, mut broker) = connected().await;
    let delay = Duration::from_secs(3600);
    proxy.set_trap(ApiKey::Produce, Trap { delay, ..AT_ONCE });
    let request = frame(FrameKind::Request, ApiKey::Produce, 1);
    client.write_all(&request).await.unwrap();
    assert_eq!(rest_of(&mut client).await, b"");
    expect(&mut broker, &request[..request.len() - 5]).await;
    let late = proxy.late()[&ApiKey::Produce];
    assert_eq!((late.held, late.delivered), (1, 0));
    drop(proxy);
    assert_eq!(rest_of(&mut broker).await, b"");
}

#[tokio::test]
async fn late_bytes_count_as_delivered_only_when_the_broker_responds_to_them() {
    for (answered, delivered) in [(7, 1), (6, 0)] {
        let (proxy, mut client, mut broker) = connected().await;
        proxy.set_trap(ApiKey::Produce, AT_ONCE);
        let request = frame(FrameKind::Request, ApiKey::Produce, 7);
        client.write_all(&request).await.unwrap();
        expect(&mut broker, &request).await;
        let response = frame(FrameKind::Response, ApiKey::Produce, answered);
        broker.write_all(&response).await.unwrap();
        broker.shutdown().await.unwrap();
        assert_eq!(rest_of(&mut broker).await, b"");
        assert_eq!(rest_of(&mut client).await, b"");
        let expected = DelayedRequestStats {
            held: 1,
            delivered,
            delivered_bytes: 5 * delivered,
        };
        assert_eq!(proxy.late()[&ApiKey::Produce], expected);
    }
}
