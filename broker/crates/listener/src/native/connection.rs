//! One native client connection.
//!
//! Its one task reads frames, starts requests, and polls those that are futures. The
//! connection's [`FlowControl`] limits requests and bytes in flight, and the shard's receive budget limits
//! received bytes. At either limit the socket is not read.
//!
//! A connection closes once, with one [`CloseReason`] reason. [`Connection::close`] stops the reading,
//! and the reason says what may still be sent.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;

use bytes::BytesMut;
use corelog_peer::PeerAcceptor;
use corelog_protocol::ShardId;
use corelog_protocol::native::messages::GoodbyePush;
use corelog_protocol::native::{ApiKey, FRAME_HEADER_BYTES, FrameHeader, FrameKind};
use corelog_runtime::{AcceptedSocket, Connection as Socket, Instant, SocketClass, WriteHalf};
use corelog_shard::{ConnectionPermit, FetchSession, ListenerKind, MigratedConnection, Reader};
use corelog_telemetry::metrics::RequestKind;
use futures_util::future::maybe_done;

use super::authenticate;
use super::fetch;
use super::framing::{Frame, NativeFraming};
use super::groups;
use super::hello::{self, Handshake};
use super::outbox::{Outbox, Outgoing, Reply};
use super::produce::{self, InFlightProduce, ProduceFrame};
use super::receiver::{first_frame, next_request};
use super::reply_order::ReplyOrder;
use super::request::{self, Completion, Started};
use super::responses::Running;
use super::server::Server;
use super::subscribe::Subscriptions;
use crate::access::Access;
use crate::authentication::{Authenticator, Transport};
use crate::close::CloseReason;
use crate::flow::FlowControl;
use crate::frame_buffer::FrameBuffer;
use crate::local_address::LocalAddress;
use crate::outdated_lookups::OutdatedLookups;
use crate::receiver::{Admission, Receiver, Served, discard_input};
use crate::sender::{self, Attached, Sender};
use crate::server::{CLOSE_TIMEOUT, Origin, ProtocolConnection};
use crate::share::OwnedSessions;

pub(super) struct Connection {
    pub(super) server: Rc<Server>,
    pub(super) flow: Rc<FlowControl>,
    pub(super) access: Rc<Access>,
    pub(super) authenticator: Authenticator,
    pub(super) next_throttle_notice: Cell<Instant>,
    peer: SocketAddr,
    /// The original accept time, preserved across connection migration.
    pub(super) accepted_at: Instant,
    pub(super) local_address: LocalAddress,
    pub(super) outdated_lookups: OutdatedLookups,
    /// From Hello.
    client_id: OnceCell<String>,
    /// Set if Hello named a rack.
    reader: OnceCell<Reader>,
    /// In arrival order.
    pub(super) produces: RefCell<VecDeque<InFlightProduce>>,
    pub(super) outbox: Outbox,
    pub(super) sender: Sender,
    pub(super) produce_order: RefCell<ReplyOrder<Outgoing>>,
    pub(super) fetch_order: RefCell<ReplyOrder<Outgoing>>,
    /// The partitions of the last answered fetch, since the next one is mostly the same.
    pub(super) last_fetch: Cell<Option<Box<FetchSession>>>,
    pub(super) subscriptions: Subscriptions,
    pub(super) share_sessions: OwnedSessions,
}

impl ProtocolConnection for Connection {
    type Shared = super::server::Shared;

    const KIND: ListenerKind = ListenerKind::Native;
    const HAS_RESERVED_CONNECTIONS: bool = true;

    fn new(server: Rc<Server>, peer: SocketAddr, accepted_at: Instant) -> Rc<Self> {
        let access = Access::new(&server.authorizer, "native", peer);
        Rc::new(Self {
            authenticator: Authenticator::new(&server, &access),
            access,
            next_throttle_notice: Cell::new(accepted_at),
            peer,
            accepted_at,
            local_address: LocalAddress::default(),
            outdated_lookups: OutdatedLookups::default(),
            flow: server.new_flow(),
            client_id: OnceCell::new(),
            reader: OnceCell::new(),
            outbox: Outbox::new(server.router.fetch_memory().limit()),
            produces: RefCell::default(),
            sender: Sender::default(),
            produce_order: RefCell::default(),
            fetch_order: RefCell::default(),
            last_fetch: Cell::default(),
            subscriptions: Subscriptions::default(),
            share_sessions: OwnedSessions::default(),
            server,
        })
    }

    /// Serves the connection until it closes, or migrates it to the shard that it requests.
    async fn run(
        self: Rc<Self>,
        socket: Socket,
        bytes_read: BytesMut,
        permit: ConnectionPermit,
        origin: Origin,
    ) {
        self.local_address.record(
            socket.local_addr(),
            &self.server.options.names,
            &self.server.config,
        );
        let (config, name) = (&self.server.config, self.local_address.listener());
        let port = config.native_port_security(name);
        let transport = Transport::new(&socket, port, config.native_login_listener(name));
        self.authenticator.set_transport(transport);
        let framing = NativeFraming::new(self.server.options.frame_limits);
        let mut frames = FrameBuffer::new(bytes_read, framing);
        frames.set_login_limit(self.authenticator.frame_limit());
        let (read_half, mut write_half) = socket.split();
        let budget = Rc::clone(&self.server.receive_budget);
        let mut receiver = Receiver::new(Rc::clone(&self.flow), budget, frames, read_half);
        if let Some(frame) = first_frame(&self, &mut receiver).await {
            let header = frame.header;
            if PeerAcceptor::is_for(&header)
                && let Some(peer_acceptor) = self.server.shared.peer_acceptor.get()
            {
                if let Some((socket, bytes_read)) = self.detach_socket(frame, receiver, write_half)
                {
                    peer_acceptor.pass(socket, bytes_read);
                }
                return;
            }
            match Box::pin(hello::handshake(&self, &frame, origin)).await {
                Ok(Handshake::Here) => self.update_login_limits(&mut receiver),
                Ok(Handshake::MigrateConnection(shard)) => {
                    self.migrate_connection(shard, frame, receiver, write_half, permit)
                        .await;
                    return;
                }
                Err(close) => self.close_with_error(close, header.api, header.correlation_id),
            }
        } else if let Some(CloseReason::KafkaClient(request)) = self.flow.reason()
            && let Some(rejection) = request.rejection()
        {
            // Best effort: the client may not be reading.
            let sending = write_half.write_all(&rejection);
            let _ = corelog_runtime::timeout(CLOSE_TIMEOUT, sending).await;
        }
        write_half.size_buffers(SocketClass::Client);
        self.serve(receiver, write_half).await;
        drop(permit);
    }

    fn flow(&self) -> &FlowControl {
        &self.flow
    }

    fn close(&self, reason: CloseReason) {
        self.close_with_error(reason, 0, 0);
    }

    fn close_if_timed_out(&self) {
        if let Err(close) = self.authenticator.check_user_exists() {
            self.close(close);
        }
        let is_used = !self.subscriptions.is_empty();
        let timeouts = &self.server.timeouts;
        if let Some(close) = self.flow.expired_timeout(is_used, timeouts) {
            self.close(close);
        }
    }
}

impl Connection {
    async fn migrate_connection(
        &self,
        shard: ShardId,
        hello: Frame,
        receiver: Receiver<NativeFraming>,
        write_half: WriteHalf,
        permit: ConnectionPermit,
    ) {
        if let Some((socket, bytes_read)) = self.detach_socket(hello, receiver, write_half) {
            let router = &self.server.router;
            router.metrics().connections_handed_off.increment();
            let migrated = MigratedConnection {
                listener_kind: ListenerKind::Native,
                socket,
                bytes_read,
                permit,
                state: None,
            };
            router.migrate_connection(shard, migrated).await;
        }
    }

    /// Detaches the socket for another thread, and returns it with all bytes read so far.
    fn detach_socket(
        &self,
        first: Frame,
        receiver: Receiver<NativeFraming>,
        write_half: WriteHalf,
    ) -> Option<(AcceptedSocket, BytesMut)> {
        let (frames, read_half) = receiver.into_parts();
        let socket = read_half
            .unsplit(write_half)
            .expect("both halves are of this connection");
        match socket.into_accepted() {
            Ok(socket) => Some((socket, first.put_back(&frames.into_unread()))),
            Err(error) => {
                self.close(CloseReason::SocketFailed(error));
                None
            }
        }
    }

    pub(super) fn set_rack(&self, rack: Option<&str>) {
        if let Some(reader) = rack.and_then(Reader::native) {
            self.reader.get_or_init(|| reader);
        }
    }

    pub(super) fn reader(&self) -> Option<&Reader> {
        self.reader.get()
    }

    pub(super) fn set_client_id(&self, client_id: String) {
        self.access.set_client_id(&client_id);
        // There is only one handshake.
        let _ = self.client_id.set(client_id);
    }

    /// The client id and host, for group membership.
    pub(super) fn group_member(&self) -> groups::ClientInfo {
        groups::ClientInfo {
            client_id: self.client_id.get().cloned().unwrap_or_default(),
            client_host: self.peer.ip().to_canonical().to_string(),
        }
    }

    /// Serves requests until the connection closes. If it is already closing, only sends the final
    /// frame.
    async fn serve(self: &Rc<Self>, mut receiver: Receiver<NativeFraming>, write_half: WriteHalf) {
        let _attached = Attached::new(&**self, write_half);
        let running = Running::new(self, fetch::run);
        let mut responding = pin!(maybe_done(sender::respond(self, &running)));
        let receiving = async {
            while !self.flow.is_closing() {
                receiver.maybe_yield().await;
                let served = receiver.serve_small_frames(|frame, framing, admission| {
                    Ok(self.start_at_once(frame, framing.verified(), &admission, &running))
                });
                match served.await {
                    Ok(Served::No) => {}
                    Ok(_) => continue,
                    Err(close) => self.close(close),
                }
                // Boxed, so that this path does not enlarge every connection's task.
                if let Some(request) = Box::pin(self.start_next(&mut receiver)).await {
                    running.add(request);
                }
            }
        };
        sender::receive_and_respond(&**self, receiving, responding.as_mut()).await;
        let is_drained = match sender::drain_timeout(&**self) {
            Some(limit) => corelog_runtime::timeout(limit, responding).await.is_ok(),
            None => false,
        };
        // Other members need not wait for the peer to close its side.
        drop(self.share_sessions.export());
        if is_drained && !self.flow.half_close.is_sent() {
            sender::shut_down(&**self);
            let (_, mut read_half) = receiver.into_parts();
            discard_input(&mut read_half, CLOSE_TIMEOUT).await;
        }
    }

    /// Starts a produce or fetch in the receive buffer, unless it has to wait.
    #[inline]
    fn start_at_once(
        self: &Rc<Self>,
        frame: &[u8],
        header: Option<FrameHeader>,
        admission: &Admission<'_>,
        running: &Running<'_, impl Future<Output = Completion> + 'static>,
    ) -> Served {
        let Some(header) = header.filter(|it| it.kind == FrameKind::Request) else {
            return Served::No;
        };
        let api = match header.api_key() {
            Some(api @ ApiKey::Produce) => api,
            Some(api @ ApiKey::Fetch) if header.payload_length == 0 => api,
            _ => return Served::No,
        };
        let Some((charge, mut in_flight)) = admission.try_admit(frame.len()) else {
            return Served::No;
        };
        in_flight.start_timer(RequestKind::Native(api));
        self.access.usage.requests.increment();
        if let Err(reason) = self.authenticator.admit_request() {
            self.close_with_error(reason, header.api, header.correlation_id);
            return Served::Last;
        }
        let (metadata, payload) =
            frame[FRAME_HEADER_BYTES..].split_at(header.metadata_length as usize);
        if api == ApiKey::Fetch {
            running.add(fetch::begin(
                self,
                header.correlation_id,
                metadata,
                in_flight,
            ));
            return Served::Yes;
        }
        let frame = ProduceFrame {
            correlation_id: header.correlation_id,
            metadata,
            payload,
            shared_payload: None,
            partition_batches: Vec::new(),
            arrived_at: *admission.arrived_at,
        };
        running.add(produce::start(self, frame, Some(charge), in_flight));
        Served::Yes
    }

    /// Reads the next request, waits until it may run, and starts it.
    async fn start_next(
        self: &Rc<Self>,
        receiver: &mut Receiver<NativeFraming>,
    ) -> Option<Started> {
        let request = next_request(self, receiver).await?;
        let header = request.header;
        let close = |reason| self.close_with_error(reason, header.api, header.correlation_id);
        if header.api_key() == Some(ApiKey::Authenticate) {
            Box::pin(authenticate::handle(self, request))
                .await
                .unwrap_or_else(close);
            self.update_login_limits(receiver);
            return None;
        }
        self.authenticator.admit_request().map_err(close).ok()?;
        Some(request::start(self, request))
    }

    /// The frame limit and the handshake timeout apply until the login is complete.
    fn update_login_limits(&self, receiver: &mut Receiver<NativeFraming>) {
        receiver
            .frames()
            .set_login_limit(self.authenticator.frame_limit());
        if self.authenticator.is_logged_in() {
            self.flow.handshake_done();
        }
    }

    /// Starts closing the connection, unless it already is. The error frame refers to the offending
    /// request.
    pub(super) fn close_with_error(&self, reason: CloseReason, api: u16, correlation_id: u32) {
        if self.flow.is_closing() {
            return;
        }
        // End subscriptions first: no push may follow the final frame.
        self.subscriptions.end_all();
        let final_frame = match &reason {
            CloseReason::Stopping | CloseReason::SessionExpired | CloseReason::UserDeleted(_) => {
                Some(Reply::Goodbye(GoodbyePush {
                    reason: reason.to_string(),
                }))
            }
            _ => reason.rejection().map(Reply::error),
        };
        if let Some(reply) = final_frame {
            self.outbox
                .push(Outgoing::new((api, correlation_id), reply, None));
        }
        self.server.record_close(self.peer, &reason);
        self.access.usage.count_close();
        self.flow.end(reason);
        self.share_sessions.wake_waiting_fetches();
    }
}
