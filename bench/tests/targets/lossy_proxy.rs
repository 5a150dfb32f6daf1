//! A proxy that simulates data loss: it drops the first produce request but acknowledges it.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

/// A protocol's framing and produce responses.
pub(crate) trait WireProtocol: Copy + Send + 'static {
    /// Reads one frame, including its prefix.
    fn read_frame(self, socket: &mut TcpStream) -> io::Result<Vec<u8>>;

    /// For a produce request, returns the response for an append to an empty log, and the record
    /// count.
    fn acknowledge(self, request: &[u8]) -> Option<(Vec<u8>, u64)>;
}

/// Sits in front of a broker that advertises the proxy's port.
pub(crate) struct LossyProxy {
    listener: TcpListener,
    lost: Arc<AtomicU64>,
}

impl LossyProxy {
    pub(crate) fn bind() -> Self {
        Self {
            listener: TcpListener::bind("127.0.0.1:0").unwrap(),
            lost: Arc::default(),
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap()
    }

    /// Starts serving. Returns the counter of dropped records.
    pub(crate) fn serve(self, broker: SocketAddr, protocol: impl WireProtocol) -> Arc<AtomicU64> {
        let lost = Arc::clone(&self.lost);
        thread::spawn(move || {
            for client in self.listener.incoming() {
                let (client, broker) = (client.unwrap(), TcpStream::connect(broker).unwrap());
                pass_on(client, broker, protocol, Arc::clone(&self.lost));
            }
        });
        lost
    }
}

fn pass_on(
    client: TcpStream,
    broker: TcpStream,
    protocol: impl WireProtocol,
    lost: Arc<AtomicU64>,
) {
    for socket in [&client, &broker] {
        socket.set_nodelay(true).unwrap();
    }
    let copies = || (client.try_clone().unwrap(), broker.try_clone().unwrap());
    // Both threads write to the client: whole frames, one after the other.
    let responses = Arc::new(Mutex::new(client.try_clone().unwrap()));
    let (mut from_client, mut to_broker) = copies();
    let (to_client, mut from_broker) = (Arc::clone(&responses), broker.try_clone().unwrap());
    thread::spawn(move || {
        while let Ok(request) = protocol.read_frame(&mut from_client) {
            let first = lost.load(Ordering::Acquire) == 0;
            let written = match protocol.acknowledge(&request).filter(|_| first) {
                Some((response, records)) => {
                    lost.fetch_add(records, Ordering::AcqRel);
                    responses.lock().unwrap().write_all(&response)
                }
                None => to_broker.write_all(&request),
            };
            if written.is_err() {
                break;
            }
        }
        let _closed = to_broker.shutdown(Shutdown::Both);
    });
    thread::spawn(move || {
        while let Ok(response) = protocol.read_frame(&mut from_broker) {
            if to_client.lock().unwrap().write_all(&response).is_err() {
                break;
            }
        }
        let _closed = client.shutdown(Shutdown::Both);
    });
}

/// Reads a frame whose fixed-size header gives the body's length.
pub(crate) fn read_whole<const HEAD: usize>(
    socket: &mut TcpStream,
    length: impl FnOnce(&[u8; HEAD]) -> usize,
) -> io::Result<Vec<u8>> {
    let mut head = [0; HEAD];
    socket.read_exact(&mut head)?;
    let mut frame = head.to_vec();
    frame.resize(HEAD + length(&head), 0);
    socket.read_exact(&mut frame[HEAD..])?;
    Ok(frame)
}
