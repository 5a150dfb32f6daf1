#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::Ipv4Addr;

use tokio::net::TcpListener;

use super::*;

/// The first frame of a connection between brokers.
const GREETING: &[u8] = include_bytes!("../../../../../protocol/tests/fixtures/peer_hello.bin");

struct Fixture {
    network: Network,
    port: Port,
    proxy: Listener,
    /// The ends of one connection, and the link from the one to the other.
    caller: TcpStream,
    called: TcpStream,
    there: Link,
}

async fn fixture() -> Fixture {
    let (network, port) = (Network::default(), Port::reserve().unwrap());
    let broker = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let proxy = network
        .proxy(&port, 9, broker.local_addr().unwrap())
        .unwrap();
    let mut caller = TcpStream::connect(port.address).await.unwrap();
    caller.write_all(GREETING).await.unwrap();
    let mut called = broker.accept().await.unwrap().0;
    let (from, greeting) = read_greeting(&mut called).await.unwrap();
    assert_eq!(greeting, GREETING);
    Fixture {
        network,
        port,
        proxy,
        caller,
        called,
        there: (from, 9),
    }
}

#[tokio::test]
async fn a_link_that_is_cut_one_way_holds_those_bytes_until_it_is_repaired() {
    let mut it = fixture().await;
    it.network.inject_fault(&[it.there], LinkFault::Held);
    it.caller.write_u8(1).await.unwrap();
    for _ in 0..10 {
        it.called.write_u8(2).await.unwrap();
        assert_eq!(it.caller.read_u8().await.unwrap(), 2);
    }
    let early = it.called.try_read(&mut [0]).unwrap_err();
    assert_eq!(early.kind(), io::ErrorKind::WouldBlock);
    it.network.heal();
    assert_eq!(it.called.read_u8().await.unwrap(), 1);
}

#[tokio::test]
async fn a_slow_link_delays_and_a_closed_one_ends_both_sides() {
    let mut it = fixture().await;
    let (began, delay) = (Instant::now(), Duration::from_millis(30));
    it.network
        .inject_fault(&[it.there], LinkFault::Delayed(delay));
    it.caller.write_u8(1).await.unwrap();
    assert_eq!(it.called.read_u8().await.unwrap(), 1);
    assert!(began.elapsed() >= delay);
    it.network.inject_fault(&[it.there], LinkFault::Closed);
    assert!(it.caller.read_u8().await.is_err());
    assert!(it.called.read_u8().await.is_err());
}

#[tokio::test]
async fn the_proxy_of_a_dead_broker_refuses_and_passes_its_last_bytes_on() {
    let mut it = fixture().await;
    it.proxy.close().await;
    let rejected = TcpStream::connect(it.port.address).await.unwrap_err();
    assert_eq!(rejected.kind(), io::ErrorKind::ConnectionRefused);
    it.called.write_u8(3).await.unwrap();
    drop(it.called);
    assert_eq!(it.caller.read_u8().await.unwrap(), 3);
    assert!(it.caller.read_u8().await.is_err());
}
