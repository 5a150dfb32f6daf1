//! Addresses that stay free while their broker is down.
//!
//! Each has its own host in 127.0.0.0/8. Outgoing connections use 127.0.0.1 and cannot take its port.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU8, Ordering};

/// A loopback host that contains this process's id, which keeps test runs apart.
pub fn own_host(number: u8) -> Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high, low, number)
}

/// An address that this process has not given out before.
pub fn unused_address() -> SocketAddr {
    static GIVEN: AtomicU8 = AtomicU8::new(0);
    let host = own_host(GIVEN.fetch_add(1, Ordering::Relaxed) % 250 + 2);
    TcpListener::bind((host, 0)).unwrap().local_addr().unwrap()
}
