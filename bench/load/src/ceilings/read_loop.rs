//! The bare loop for reading: direct read → send, and nothing else.
//!
//! It bounds what a broker could reach for reads from disk if lookups were free. One io_uring
//! thread reads a file ahead and sends it in order over one connection, without copying.

use std::io;
use std::time::Duration;

use anyhow::Result;

use super::disk::whole;
use super::loopback::send_to_reader;
use super::ring::{Buffer, Handle, Ring};
use super::{Deadline, Served};

/// Bytes per read and per send.
const CHUNK: usize = 1 << 20;

/// Chunks that are being read, were read, or are being sent.
const AHEAD: usize = 8;

/// Sends the first `length` bytes of a direct file once, or as much of them as the time allows.
pub fn run(
    server_core: Option<usize>,
    client_core: Option<usize>,
    file: &Handle,
    length: u64,
    duration: Duration,
) -> Result<Served> {
    let chunks = length / CHUNK as u64;
    send_to_reader(server_core, client_core, move |ring, socket| {
        let deadline = Deadline::after(duration);
        ReadLoop::new(ring, file, socket).run(|next| next < chunks && !deadline.passed())
    })
}

struct ReadLoop<'a> {
    ring: &'a mut Ring,
    file: &'a Handle,
    socket: &'a Handle,
    free: Vec<Buffer>,
    /// Chunks read but not yet sent. Chunk `n` is in slot `n % AHEAD`.
    read: [Option<Buffer>; AHEAD],
    /// The next chunk to read.
    next_read: u64,
    /// The next chunk to send, or the one being sent.
    next_sent: u64,
    sending: bool,
}

/// The token of sends. A read's token is its chunk number.
const SEND: u64 = u64::MAX;

impl<'a> ReadLoop<'a> {
    fn new(ring: &'a mut Ring, file: &'a Handle, socket: &'a Handle) -> Self {
        Self {
            ring,
            file,
            socket,
            free: (0..AHEAD).map(|_| Buffer::new(CHUNK)).collect(),
            read: [const { None }; AHEAD],
            next_read: 0,
            next_sent: 0,
            sending: false,
        }
    }

    /// Reads on as long as `is_wanted` says so of the next chunk, and sends all that was read.
    fn run(&mut self, is_wanted: impl Fn(u64) -> bool) -> io::Result<()> {
        loop {
            while !self.free.is_empty() && is_wanted(self.next_read) {
                let buffer = self.free.pop().expect("it is not empty");
                let position = self.next_read * CHUNK as u64;
                self.ring
                    .read(self.file, buffer, position, self.next_read)?;
                self.next_read += 1;
            }
            self.send_next()?;
            if self.ring.in_flight() == 0 {
                return Ok(());
            }
            self.ring.wait()?;
            while let Some(completion) = self.ring.next_completion() {
                whole(completion.result, CHUNK)?;
                if completion.token == SEND {
                    self.sending = false;
                    self.next_sent += 1;
                    self.free.extend(completion.buffer);
                } else {
                    self.read[place(completion.token)] = completion.buffer;
                }
            }
        }
    }

    /// One send at a time: they share a socket, and the bytes have an order.
    fn send_next(&mut self) -> io::Result<()> {
        if self.sending {
            return Ok(());
        }
        let Some(buffer) = self.read[place(self.next_sent)].take() else {
            return Ok(());
        };
        self.sending = true;
        self.ring.send(self.socket, buffer, 0..CHUNK, SEND)
    }
}

fn place(chunk: u64) -> usize {
    (chunk % AHEAD as u64) as usize
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::Read;
    use std::net::TcpStream;
    use std::os::fd::OwnedFd;
    use std::sync::Arc;

    use super::super::loopback::listen;
    use super::*;

    fn file(chunks: u8) -> Handle {
        let file = tempfile::NamedTempFile::new().unwrap();
        let bytes: Vec<u8> = (0..chunks).flat_map(|n| vec![n; CHUNK]).collect();
        std::fs::write(file.path(), bytes).unwrap();
        Arc::new(OwnedFd::from(file.reopen().unwrap()))
    }

    #[test]
    fn the_file_comes_whole_and_in_order_however_its_reads_end() {
        let listener = listen().unwrap();
        let address = listener.local_addr().unwrap();
        let receiver = std::thread::spawn(move || {
            let mut received = Vec::new();
            let mut socket = TcpStream::connect(address).unwrap();
            socket.read_to_end(&mut received).unwrap();
            received
        });
        let socket = Arc::new(OwnedFd::from(listener.accept().unwrap().0));
        let mut ring = Ring::new(16).unwrap();
        let file = file(21);
        let mut sending = ReadLoop::new(&mut ring, &file, &socket);
        sending.run(|next| next < 21).unwrap();
        drop(socket);
        let received = receiver.join().unwrap();
        assert_eq!(received.len(), 21 * CHUNK);
        let in_order = received
            .chunks(CHUNK)
            .enumerate()
            .all(|(n, chunk)| chunk.iter().all(|&byte| usize::from(byte) == n));
        assert!(in_order);
    }

    #[test]
    fn no_more_is_sent_than_the_file_holds() {
        let length = 3 * CHUNK as u64;
        let sent = run(None, None, &file(3), length, Duration::from_secs(60)).unwrap();
        assert_eq!(sent.transfer.bytes, length);
    }
}
