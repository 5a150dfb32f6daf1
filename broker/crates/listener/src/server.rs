//! A listener's per-shard state, for both protocols.
//!
//! One shard accepts connections, and serves them or migrates them to other shards. The broker-wide
//! connection limit is enforced on accept: each connection holds a permit for its lifetime, on any
//! shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_config::BrokerConfig;
use corelog_protocol::ShardId;
use corelog_runtime::{
    AcceptedSocket, Connection as Socket, Event, Instant, Listener, Notify, ShutdownSignal,
};
use corelog_shard::{
    ConnectionLimit, ConnectionPermit, ConnectionState, ListenerKind, MigratedConnection, Router,
};
use corelog_telemetry::log_rate_limiter::LogRateLimiter;
use futures_util::future::{Either, select};

use super::access::Authorizer;
use super::close::CloseReason;
use super::connection_quotas::ConnectionQuotas;
use super::flow::FlowControl;
use super::half_close::METADATA_REFRESH_WAIT;
use super::negotiation::{Negotiator, NewConnection};
use super::options::{ListenerOptions, max_pending_rejections};
use super::receive_budget::ReceiveBudget;
use super::send_buffer::SendBuffer;
use super::spares::Spares;
use super::watch::{Tick, Timeouts};
use super::wrong_port::right_port;

/// The pause after an accept failed: most likely the process has no file descriptor left, and
/// the next accept would fail as well.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a closing connection waits for the peer to read the remaining responses, and then again
/// for it to close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How a connection reached this shard.
#[derive(Debug)]
pub(super) enum Origin {
    Accepted,
    /// Migrated from another shard; its Hello does not migrate it again.
    MigratedConnection,
    /// Migrated after its login.
    Established(ConnectionState),
}

/// A Kafka or native connection.
pub(super) trait ProtocolConnection: Sized + 'static {
    /// Protocol-specific state shared by a shard's connections.
    type Shared;

    const KIND: ListenerKind;

    /// Whether an operator on the broker's host may connect beyond the dynamic limits.
    const HAS_RESERVED_CONNECTIONS: bool = false;

    /// Whether [`Server::accept`] delays connections above the creation rate. Otherwise they are
    /// rejected: a port that other nodes share must keep accepting.
    const IS_DELAYED_BY_RATE: bool = false;

    fn new(server: Rc<Server<Self>>, peer: SocketAddr, accepted_at: Instant) -> Rc<Self>;

    /// Serves the connection until it closes or migrates. It may already be closing.
    fn run(
        self: Rc<Self>,
        socket: Socket,
        bytes_read: BytesMut,
        permit: ConnectionPermit,
        origin: Origin,
    ) -> impl Future<Output = ()>;

    fn flow(&self) -> &FlowControl;

    /// Starts closing the connection, unless it already is.
    fn close(&self, reason: CloseReason);

    /// Closes the connection if a timeout has expired.
    fn close_if_timed_out(&self);
}

/// State shared by a shard's connections.
pub(super) struct Server<C: ProtocolConnection> {
    pub(super) router: Router,
    pub(super) authorizer: Rc<Authorizer>,
    pub(super) options: ListenerOptions,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) timeouts: Timeouts,
    pub(super) receive_budget: Rc<ReceiveBudget>,
    pub(super) send_buffers: Spares<SendBuffer>,
    pub(super) shared: C::Shared,
    quotas: ConnectionQuotas,
    negotiator: Option<Negotiator>,
    /// In arrival order, so that simulations are deterministic.
    connections: RefCell<BTreeMap<u64, Rc<C>>>,
    next_id: Cell<u64>,
    next_shard: Cell<u16>,
    tick: Rc<Cell<Tick>>,
    log_rate_limiter: RefCell<LogRateLimiter>,
    /// Set while there are connections to sweep.
    occupied: Event,
    closed: Notify,
    stopping: ShutdownSignal,
}

impl<C: ProtocolConnection> Server<C> {
    pub(super) fn new(
        router: Router,
        options: ListenerOptions,
        config: Arc<BrokerConfig>,
        receive_budget: Rc<ReceiveBudget>,
        shared: C::Shared,
    ) -> Self {
        Self {
            authorizer: Authorizer::new(&router, &config, &options),
            timeouts: Timeouts::new(&options),
            quotas: ConnectionQuotas::new(&config, &options),
            negotiator: Negotiator::new(C::KIND, &config, &options, router.shards()),
            receive_budget,
            send_buffers: Spares::default(),
            next_shard: Cell::new(router.shard_id().get()),
            router,
            shared,
            options,
            config,
            connections: RefCell::default(),
            next_id: Cell::new(0),
            tick: Rc::default(),
            log_rate_limiter: RefCell::default(),
            occupied: Event::new(),
            closed: Notify::new(),
            stopping: ShutdownSignal::new(),
        }
    }

    /// Passes new connections to `on_accept` until [`Server::stop`]. Runs on one shard.
    pub(super) async fn accept(
        &self,
        listener: Listener,
        limit: &ConnectionLimit,
        mut on_accept: impl FnMut(AcceptedSocket),
    ) {
        loop {
            let stop = pin!(self.stopping.wait());
            let next = pin!(self.accept_within_rate(&listener, limit));
            let accepted = match select(stop, next).await {
                Either::Left(((), _)) => return,
                Either::Right((accepted, _)) => accepted,
            };
            match accepted {
                Ok(socket) => on_accept(socket),
                Err(error) => {
                    self.log(|suppressed| {
                        tracing::warn!(%error, suppressed, "cannot accept a connection");
                    });
                    self.router.record_accept_failure();
                    corelog_runtime::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Above the creation rate, holds the connection until the next second, while later ones wait
    /// in the kernel's backlog. It waits only once, so that a busy port cannot starve another.
    async fn accept_within_rate(
        &self,
        listener: &Listener,
        limit: &ConnectionLimit,
    ) -> io::Result<AcceptedSocket> {
        let socket = listener.accept().await?;
        if let Some(CloseReason::ConnectionRate { limit: rate }) =
            self.exceeded_limit(limit, &socket)
        {
            self.log(|suppressed| {
                tracing::warn!(
                    rate,
                    suppressed,
                    "max.connection.creation.rate delays new connections"
                );
            });
            corelog_runtime::sleep(limit.rest_of_second()).await;
        }
        Ok(socket)
    }

    /// The limit that this connection exceeds, if it is a client's.
    pub(super) fn exceeded_limit(
        &self,
        limit: &ConnectionLimit,
        socket: &AcceptedSocket,
    ) -> Option<CloseReason> {
        let address = socket.peer_addr().ip();
        self.quotas.exceeded(&self.router.image(), limit, address)
    }

    /// Counts a new connection and returns its permit, with an error to send if it exceeds a
    /// limit. `None` means that it must be dropped at once.
    pub(super) fn admit(
        &self,
        limit: &ConnectionLimit,
        socket: &AcceptedSocket,
    ) -> Option<(ConnectionPermit, Option<CloseReason>)> {
        let metrics = self.router.metrics();
        metrics.connections_accepted.increment();
        let address = socket.peer_addr().ip();
        let mut exceeded = self.exceeded_limit(limit, socket);
        exceeded.take_if(|it| {
            C::IS_DELAYED_BY_RATE && matches!(it, CloseReason::ConnectionRate { .. })
        });
        let Some(rejection) = exceeded else {
            return Some((limit.permit(address), None));
        };
        if C::HAS_RESERVED_CONNECTIONS
            && socket.is_local()
            && let Some(permit) = self.quotas.reserved_permit(limit, address)
        {
            return Some((permit, None));
        }
        let most = max_pending_rejections(self.options.max_connections);
        let Some(permit) = limit.rejection_permit(most) else {
            let reason = rejection.rejection_reason().unwrap_or_default();
            metrics.connections_rejected.increment(reason);
            return None;
        };
        Some((permit, Some(rejection)))
    }

    /// After a stopping broker has transferred its leaderships, gives its acks=0 producers time to
    /// find the new leaders. Everything is still served, because their lookups may come here too.
    pub(super) async fn redirect_producers(&self) {
        let (image, here) = (self.router.image(), self.router.broker_id());
        let has_others = image.brokers.values().any(|it| it.id != here && !it.fenced);
        if !has_others || self.options.drain_timeout.is_zero() {
            return;
        }
        // A client may reconnect before it has refreshed its metadata.
        for _ in 0..METADATA_REFRESH_WAIT.as_secs() {
            let mut producers: Vec<_> = self.connections.borrow().values().cloned().collect();
            producers.retain(|it| it.flow().half_close.has_acks_zero());
            if producers.is_empty() {
                return;
            }
            for producer in producers {
                producer.flow().half_close.request();
                producer.flow().task.wake();
            }
            corelog_runtime::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Drains all connections and waits until they are closed.
    pub(super) async fn stop(&self) {
        self.stopping.trigger();
        let connections: Vec<_> = self.connections.borrow().values().cloned().collect();
        for connection in connections {
            connection.close(CloseReason::Stopping);
        }
        while !self.connections.borrow().is_empty() {
            self.closed.notified().await;
        }
        self.authorizer.audit_log.flush();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.triggered()
    }

    pub(super) fn new_flow(&self) -> Rc<FlowControl> {
        let metrics = Rc::clone(self.router.metrics());
        FlowControl::new(Rc::clone(&self.tick), &self.options, metrics)
    }

    /// Selects the shard for a new connection: the requested one if it exists, else round-robin. A
    /// client that requested a missing shard has its requests forwarded until it refreshes its
    /// metadata.
    pub(super) fn choose_shard(&self, wanted: Option<ShardId>) -> ShardId {
        let shards = self.router.shards();
        match wanted {
            Some(shard) if shard.get() < shards => shard,
            Some(_) | None => {
                let next = self.next_shard.get();
                self.next_shard.set((next + 1) % shards);
                ShardId::new(next)
            }
        }
    }

    pub(super) fn serve(
        self: &Rc<Self>,
        socket: AcceptedSocket,
        bytes_read: BytesMut,
        permit: ConnectionPermit,
        origin: Origin,
        rejection: Option<CloseReason>,
    ) {
        let server = Rc::clone(self);
        let serve = async move {
            let socket = match socket.into_connection() {
                Ok(socket) => socket,
                Err(error) => {
                    server.log(|suppressed| {
                        tracing::warn!(%error, suppressed, "cannot set up a connection");
                    });
                    return;
                }
            };
            if let Err(error) = socket.set_keepalive(server.options.keepalive) {
                tracing::debug!(%error, "no keepalive");
            }
            let mut new = NewConnection {
                socket,
                bytes_read,
                permit,
                origin,
            };
            let negotiator = server.negotiator.as_ref();
            if let Some(negotiator) = negotiator {
                let negotiated = Box::pin(negotiator.negotiate(&server, new, rejection.is_some()));
                match select(negotiated, pin!(server.stopping.wait())).await {
                    Either::Left((Some(negotiated), _)) => new = negotiated,
                    Either::Left((None, _)) | Either::Right(_) => return,
                }
            }
            let connection = C::new(
                Rc::clone(&server),
                new.socket.peer_addr(),
                new.permit.accepted_at(),
            );
            let _supervised = negotiator
                .filter(|_| rejection.is_none())
                .and_then(|it| it.supervise(&server.options, &connection, &new));
            let _registered = server.register(&connection);
            if let Some(rejection) = rejection {
                connection.close(rejection);
            } else if server.stopping.triggered() {
                connection.close(CloseReason::Stopping);
            }
            connection
                .run(new.socket, new.bytes_read, new.permit, new.origin)
                .await;
        };
        corelog_runtime::spawn_unboxed(serve).detach();
    }

    fn register(self: &Rc<Self>, connection: &Rc<C>) -> Registered<C> {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        self.connections
            .borrow_mut()
            .insert(id, Rc::clone(connection));
        self.router.metrics().connections.increment();
        self.occupied.set();
        Registered {
            server: Rc::clone(self),
            id,
        }
    }

    /// Counts and logs a close. Bad frames and rejections are logged as warnings.
    pub(super) fn record_close(&self, peer: SocketAddr, close: &CloseReason) {
        let metrics = self.router.metrics();
        if let Some(reason) = close.bad_frame_reason() {
            metrics.bad_frames.increment(reason);
            self.log(|suppressed| {
                let (image, broker) = (self.router.image(), self.router.broker_id());
                match right_port(close, &self.config, &image, broker) {
                    Some(right) => {
                        tracing::warn!(%peer, suppressed, "wrong port: {close}; {right}")
                    }
                    None => tracing::warn!(%peer, reason, error = %close, suppressed, "bad frame"),
                }
            });
        } else if let Some(reason) = close.rejection_reason() {
            metrics.connections_rejected.increment(reason);
            self.log(|suppressed| {
                tracing::warn!(%peer, reason, error = %close, suppressed, "connection rejected");
            });
        } else if let CloseReason::RecordsGone(_) = close {
            self.log(|suppressed| {
                tracing::info!(%peer, suppressed, "{close}; the consumer will reconnect");
            });
        } else {
            tracing::debug!(%peer, reason = %close, "connection ends");
        }
        if close.is_timeout() {
            metrics.connections_idle_closed.increment();
        }
    }

    fn log(&self, write: impl FnOnce(u64)) {
        if let Some(suppressed) = self
            .log_rate_limiter
            .borrow_mut()
            .allow(corelog_runtime::now())
        {
            write(suppressed);
        }
    }
}

/// Deregisters a connection on drop.
struct Registered<C: ProtocolConnection> {
    server: Rc<Server<C>>,
    id: u64,
}

impl<C: ProtocolConnection> Drop for Registered<C> {
    fn drop(&mut self) {
        let server = &self.server;
        let removed = server.connections.borrow_mut().remove(&self.id);
        server.router.metrics().connections.decrement();
        if server.connections.borrow().is_empty() {
            server.occupied.clear();
        }
        server.closed.notify_waiters();
        drop(removed);
    }
}

/// Checks timeouts periodically. A listener without connections causes no wake-ups.
pub(super) async fn enforce_timeouts<C: ProtocolConnection>(server: Rc<Server<C>>) {
    loop {
        server.occupied.wait().await;
        corelog_runtime::sleep(server.timeouts.interval).await;
        server.tick.set(server.tick.get() + 1);
        let connections: Vec<_> = server.connections.borrow().values().cloned().collect();
        for connection in connections {
            connection.close_if_timed_out();
        }
    }
}

/// Serves one protocol's connections that migrate here from other shards.
pub(super) async fn adopt<C: ProtocolConnection>(server: Rc<Server<C>>) {
    loop {
        let MigratedConnection {
            socket,
            bytes_read,
            permit,
            state,
            ..
        } = server.router.next_migrated_connection(C::KIND).await;
        let origin = state.map_or(Origin::MigratedConnection, Origin::Established);
        server.serve(socket, bytes_read, permit, origin, None);
    }
}
