//! Simulated TCP connections with fault injection. Routing between machines is in `links`.
//!
//! The seed decides on short writes, packet sizes, delays and short reads, so a frame may be split
//! at any byte. Each direction buffers one window of unread bytes, and then blocks the writer.
//! Depending on [`NetworkFaults`], a connection may at any time
//! - be reset: both ends get an error, and data in flight is lost;
//! - go silent: further data is dropped without an error, as if the peer had lost power. Keepalive
//!   detects this, if enabled.
//!
//! As with TCP, bytes are never altered, reordered or duplicated. As on Linux, closing a socket
//! with unread data resets the connection.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BufMut;
use futures_util::future::LocalBoxFuture;

use super::super::backend::{self, Backend};
use super::bandwidth::Bandwidth;
use super::executor::Core;
use super::host::Host;
use super::links::{End, Link, Packet, Pipe, Routes, State};
use super::ports::Ports;

const PACKET_BYTES_MAX: u64 = 32 << 10;

/// The faults to inject into new connections.
#[derive(Debug, Clone, Copy)]
pub struct NetworkFaults {
    /// The maximum delay of a packet.
    pub delay: Duration,
    /// The maximum of unread bytes per direction. Each connection gets a random window up to this.
    pub window: usize,
    /// The percentage of connections that are reset.
    pub cut_percent: u64,
    /// The percentage of connections that go silent.
    pub silent_percent: u64,
    /// Either fault strikes within this time of connecting.
    pub life: Duration,
}

impl NetworkFaults {
    /// Small delays, and nothing goes wrong.
    pub const FAIR: NetworkFaults = NetworkFaults {
        delay: Duration::from_micros(50),
        window: 256 << 10,
        cut_percent: 0,
        silent_percent: 0,
        life: Duration::ZERO,
    };
}

/// A handle to a simulation's network. Clones share it.
#[derive(Clone)]
pub struct SimulatedNetwork(pub(super) Rc<Core>);

impl SimulatedNetwork {
    pub fn set_weather(&self, faults: NetworkFaults) {
        self.0.network().faults.set(faults);
    }
}

pub(super) struct Network {
    faults: Cell<NetworkFaults>,
    pub(super) routes: Routes,
    pub(super) ports: Ports,
    /// Connections that currently belong to no executor.
    accepted: RefCell<BTreeMap<u64, SimulatedStream>>,
    next_id: Cell<u64>,
    pub(super) tiny_window_writes: Cell<u64>,
}

impl Network {
    pub(super) fn new(first: Rc<Host>) -> Self {
        Self {
            faults: Cell::new(NetworkFaults::FAIR),
            routes: Routes::new(first),
            ports: Ports::default(),
            accepted: RefCell::default(),
            tiny_window_writes: Cell::new(0),
            next_id: Cell::new(1),
        }
    }

    /// Closes every socket that no task holds.
    pub(super) fn clear(&self) {
        self.ports.close(|_| true);
        drop(self.accepted.take());
    }

    /// Like `clear`, for one machine.
    pub(super) fn clear_host(&self, host: &Host) {
        self.ports.close(|number| number == host.number);
        let (its, others): (BTreeMap<_, _>, _) = (self.accepted.take().into_iter())
            .partition(|(_, stream)| stream.host().number == host.number);
        self.accepted.replace(others);
        drop(its);
    }
}

/// A connection that belongs to no executor. It is `Send`, like its real counterpart, and closes on
/// drop.
#[derive(Debug)]
pub(crate) struct SimulatedSocket(u64);

impl SimulatedSocket {
    pub(crate) fn into_stream(self) -> io::Result<SimulatedStream> {
        self.take().ok_or(io::ErrorKind::NotConnected.into())
    }

    fn take(&self) -> Option<SimulatedStream> {
        match backend::current() {
            Some(Backend::Simulated(core)) => core.network().accepted.borrow_mut().remove(&self.0),
            Some(Backend::Real) | None => None,
        }
    }
}

impl Drop for SimulatedSocket {
    fn drop(&mut self) {
        drop(self.take());
    }
}

/// One end of a connection.
pub(crate) struct SimulatedStream {
    core: Rc<Core>,
    link: Rc<Link>,
    /// 0 for the connecting end, 1 for the accepting end.
    end: usize,
    local_addr: SocketAddr,
    peer_addr: SocketAddr,
}

impl std::fmt::Debug for SimulatedStream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SimulatedStream({})", self.peer_addr)
    }
}

impl SimulatedStream {
    pub(crate) fn connect(
        core: &Rc<Core>,
        address: SocketAddr,
    ) -> LocalBoxFuture<'_, io::Result<Self>> {
        Box::pin(async move {
            let network = core.network();
            let faults = network.faults.get();
            let delay = core.random_below(faults.delay.as_micros() as u64 + 1);
            core.sleep_until(core.now() + Duration::from_micros(delay))
                .await;
            let from = core.host();
            let to = network.routes.reach(core, &from, address.ip()).await?;
            let backlog = network.ports.find(&to, address);
            let backlog = backlog.ok_or(io::ErrorKind::ConnectionRefused)?;
            let source = from.address.filter(|_| !address.ip().is_loopback());
            let window = 1 + core.random_below(faults.window as u64) as usize;
            let link = Rc::new(Link::new(core, [from, to], window, faults.delay));
            schedule_fault(core, &link, faults);
            let here = SocketAddr::new(source.unwrap_or(address.ip()), network.ports.fresh_port());
            let end = |end, local_addr, peer_addr| Self {
                core: Rc::clone(core),
                link: Rc::clone(&link),
                end,
                local_addr,
                peer_addr,
            };
            backlog.offer(end(1, address, here));
            Ok(end(0, here, address))
        })
    }

    fn host(&self) -> &Host {
        &self.link.hosts[self.end]
    }

    /// Takes the connection off its executor.
    pub(crate) fn into_socket(self) -> SimulatedSocket {
        let core = Rc::clone(&self.core);
        let network = core.network();
        let id = network.next_id.get();
        network.next_id.set(id + 1);
        network.accepted.borrow_mut().insert(id, self);
        SimulatedSocket(id)
    }

    fn outgoing(&self) -> &RefCell<Pipe> {
        &self.link.pipes[self.end]
    }

    fn incoming(&self) -> &RefCell<Pipe> {
        &self.link.pipes[1 - self.end]
    }

    /// Returns `most` half of the time, and otherwise a random count in `1..=most`.
    fn part_of(&self, most: usize) -> usize {
        match self.core.random_below(2) {
            0 => most,
            _ => 1 + self.core.random_below(most as u64) as usize,
        }
    }

    pub(crate) fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        if let Some(error) = self.link.error_at(self.end) {
            return Poll::Ready(Err(error.into()));
        }
        let capacity = buffer.chunk_mut().len();
        let mut pipe = self.incoming().borrow_mut();
        if pipe.arrived.is_empty() || capacity == 0 {
            if pipe.end_arrived || capacity == 0 {
                return Poll::Ready(Ok(0));
            }
            pipe.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = self.part_of(capacity.min(pipe.arrived.len()));
        buffer.put(bytes::Buf::take(&mut pipe.arrived, count));
        pipe.taken -= count;
        let writer = pipe.writer.take();
        drop(pipe);
        if let Some(writer) = writer {
            writer.wake();
        }
        Poll::Ready(Ok(count))
    }

    pub(crate) fn poll_write(
        &self,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut pipe = self.outgoing().borrow_mut();
        if self.link.error_at(self.end).is_some() || pipe.ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let bandwidth = self.link.bandwidth(self.end);
        let window = bandwidth.map_or(usize::MAX, Bandwidth::window);
        let capacity = window.min(self.link.window).saturating_sub(pipe.taken);
        if capacity == 0 {
            pipe.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let offered: usize = parts.iter().map(|part| part.len()).sum();
        if offered > capacity && self.link.window <= window {
            self.core.network().tiny_window_writes.update(|it| it + 1);
        }
        // Random splits would carry a large write through a route that drops large packets. A
        // limited link cuts its own segments.
        let is_split =
            bandwidth.is_none() && self.link.packet_bytes_max(&self.core, self.end).is_none();
        let part_of = |most: usize| if is_split { self.part_of(most) } else { most };
        let count = part_of(capacity.min(offered));
        let mut bytes: Vec<u8> = Vec::with_capacity(count);
        for part in parts {
            let taken = part.len().min(count - bytes.len());
            bytes.extend_from_slice(&part[..taken]);
        }
        pipe.taken += count;
        debug_assert!(
            pipe.taken <= self.link.window,
            "unread bytes fit in the window"
        );
        drop(pipe);
        self.core.note_bytes(self.peer_addr.port().into(), &bytes);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let most = PACKET_BYTES_MAX.min(rest.len() as u64) as usize;
            let (packet, behind) = rest.split_at(part_of(most));
            super::unmetered(|| self.link.send(self.end, Packet::Bytes(packet.to_vec())));
            rest = behind;
        }
        Poll::Ready(Ok(count))
    }

    pub(crate) fn bytes_unread_by_peer(&self) -> usize {
        self.outgoing().borrow().taken
    }

    pub(crate) fn shutdown_write(&self) {
        let had_ended = std::mem::replace(&mut self.outgoing().borrow_mut().ended, true);
        if !had_ended {
            self.link.send(self.end, Packet::End);
        }
    }

    /// Shuts down both directions.
    pub(crate) fn shutdown(&self) {
        self.shutdown_write();
        self.incoming().borrow_mut().end_arrived = true;
        Pipe::wake(self.incoming());
    }

    /// Enables keepalive, which fails the connection if the peer stays unreachable for several
    /// `idle` periods.
    pub(crate) fn set_keepalive(&self, idle: Duration) {
        self.link.probe(self.end, idle, 0);
    }

    pub(crate) fn peer_addr(&self) -> SocketAddr {
        self.peer_addr
    }

    /// `None` on a machine that has every address.
    pub(crate) fn local_addr(&self) -> Option<SocketAddr> {
        self.host().address.map(|_| self.local_addr)
    }
}

impl Drop for SimulatedStream {
    fn drop(&mut self) {
        if !self.host().has_power.get() {
            return self.link.ends[self.end].set(End::Forgotten);
        }
        self.shutdown_write();
        let pipe = self.incoming().borrow();
        let (has_arrived, is_under_way) = (!pipe.arrived.is_empty(), pipe.taken > 0);
        drop(pipe);
        if self.link.leaves_the_machine() {
            // Data still in flight triggers its own reset on arrival.
            if has_arrived {
                self.link.send(self.end, Packet::Reset);
            }
            if self.link.ends[self.end].get() == End::Open {
                self.link.ends[self.end].set(End::Closed);
            }
        } else if is_under_way {
            let link = Rc::clone(&self.link);
            let at = self.link.arrival(&self.core, self.end);
            self.core.run_at(at, move || link.cut());
        } else {
            // Make the peer's writes fail with EPIPE.
            self.incoming().borrow_mut().ended = true;
            Pipe::wake(self.incoming());
        }
    }
}

fn schedule_fault(core: &Rc<Core>, link: &Rc<Link>, faults: NetworkFaults) {
    let outcome = core.random_below(100);
    let state = match outcome {
        _ if outcome < faults.cut_percent => State::Cut,
        _ if outcome < faults.cut_percent + faults.silent_percent => State::Silent,
        _ => return,
    };
    let life = u64::try_from(faults.life.as_nanos()).unwrap_or(u64::MAX - 1);
    let at = core.now() + Duration::from_nanos(core.random_below(life + 1));
    let link = Rc::clone(link);
    core.run_at(at, move || match state {
        State::Cut => link.cut(),
        state => link.state.set(state),
    });
}
