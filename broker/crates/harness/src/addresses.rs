//! Addresses that stay free while their broker is down.
//!
//! Each has its own host in 127.0.0.0/8. Outgoing connections use 127.0.0.1 and cannot take its port.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::net::TcpSocket;

/// A loopback host that contains this process's id, which keeps test runs apart.
pub fn own_host(number: u8) -> Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high, low, number)
}

/// An address that this process has not given out before.
pub fn unused_address() -> SocketAddr {
    reserved_address().local_addr().unwrap()
}

/// While the socket is open, a listener that asks for any port does not get this one. It refuses
/// connections, and a broker can still bind its address.
pub(crate) fn reserved_address() -> TcpSocket {
    static GIVEN: AtomicU8 = AtomicU8::new(0);
    let host = own_host(GIVEN.fetch_add(1, Ordering::Relaxed) % 250 + 2);
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((host, 0).into()).unwrap();
    socket
}
