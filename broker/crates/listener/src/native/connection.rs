//! One native client connection.
//!
//! It has two tasks: [`super::receiver`] reads frames and starts requests, and [`super::sender`]
//! polls them and writes the responses. A request is a future in the sender's set, not a task. The
//! connection's [`FlowControl`] limits requests and bytes in flight, and the shard's receive budget limits
//! received bytes. At either limit the socket is not read.
//!
//! A connection closes once, with one [`CloseReason`] reason. [`Connection::close`] stops the receiver
//! and tells the sender what it may still send.

use std::cell::{Cell, OnceCell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::BytesMut;
use corelog_peer::PeerAcceptor;
use corelog_protocol::ShardId;
use corelog_protocol::native::ApiKey;
use corelog_protocol::native::messages::GoodbyePush;
use corelog_runtime::{AcceptedSocket, Connection as Socket, Instant, WriteHalf};
use corelog_shard::{ConnectionPermit, FetchSession, ListenerKind, MigratedConnection, Reader};

use super::authenticate;
use super::framing::{Frame, NativeFraming};
use super::groups;
use super::hello::{self, Handshake};
use super::outbox::{Outbox, Outgoing, Reply};
use super::receiver::{first_frame, next_request};
use super::reply_order::ReplyOrder;
use super::request;
use super::sender::{RequestSet, send_replies};
use super::server::Server;
use super::subscribe::Subscriptions;
use crate::access::Access;
use crate::authentication::{Authenticator, Transport};
use crate::close::{CloseMode, CloseReason};
use crate::flow::FlowControl;
use crate::frame_buffer::FrameBuffer;
use crate::local_address::LocalAddress;
use crate::outdated_lookups::OutdatedLookups;
use crate::receiver::{Receiver, discard_input};
use crate::server::{CLOSE_TIMEOUT, Origin, ProtocolConnection};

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
    pub(super) outbox: Outbox,
    pub(super) produce_order: RefCell<ReplyOrder<Outgoing>>,
    pub(super) fetch_order: RefCell<ReplyOrder<Outgoing>>,
    /// The partitions of the last answered fetch, since the next one is mostly the same.
    pub(super) last_fetch: Cell<Option<Box<FetchSession>>>,
    pub(super) subscriptions: Subscriptions,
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
            produce_order: RefCell::default(),
            fetch_order: RefCell::default(),
            last_fetch: Cell::default(),
            subscriptions: Subscriptions::default(),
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
        self.serve(receiver, write_half).await;
        self.drop_unsent();
        drop(permit);
    }

    fn flow(&self) -> &FlowControl {
        &self.flow
    }

    fn close(&self, reason: CloseReason) {
        self.close_with_error(reason, 0, 0);
    }

    fn close_if_timed_out(&self, memory_pressure: bool) {
        if let Err(close) = self.authenticator.check_user_exists() {
            self.close(close);
        }
        let is_used = !self.subscriptions.is_empty();
        let timeouts = &self.server.timeouts;
        if let Some(close) = self
            .flow
            .expired_timeout(is_used, memory_pressure, timeouts)
        {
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
        let requests = Rc::new(RequestSet::default());
        let sender = corelog_runtime::spawn(send_replies(
            Rc::clone(self),
            Rc::clone(&requests),
            write_half,
        ));
        while let Some(request) = next_request(self, &mut receiver).await {
            let api = request.header.api_key();
            let header = request.header;
            let close = |reason| self.close_with_error(reason, header.api, header.correlation_id);
            if api == Some(ApiKey::Authenticate) {
                // Boxed, so that this path does not enlarge every connection's task.
                Box::pin(authenticate::handle(self, request))
                    .await
                    .unwrap_or_else(close);
                self.update_login_limits(&mut receiver);
            } else if let Err(reason) = self.authenticator.admit_request() {
                close(reason);
            } else if let Some(request) = request::start(self, request) {
                requests.add(api, request, &self.flow.sender);
            }
        }
        let limit = match self.flow.close_mode() {
            Some(CloseMode::Drain | CloseMode::DrainWrites) => {
                self.server.options.drain_timeout.max(CLOSE_TIMEOUT)
            }
            Some(CloseMode::Flush) => CLOSE_TIMEOUT,
            Some(CloseMode::Abandon) | None => {
                sender.cancel().await;
                return;
            }
        };
        if corelog_runtime::timeout(limit, sender).await.is_ok() {
            let (_, mut read_half) = receiver.into_parts();
            discard_input(&mut read_half, CLOSE_TIMEOUT).await;
        }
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

    /// Drops unsent responses. Each references the connection's state, which would otherwise leak.
    fn drop_unsent(&self) {
        let unsent = (
            self.outbox.take(),
            self.produce_order.take(),
            self.fetch_order.take(),
        );
        drop(unsent);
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
        self.flow.end(reason);
    }

    /// Counts a reply or push that holds records, from here until [`Connection::record_sent`].
    pub(super) fn record_held(&self, outgoing: &Outgoing) {
        if outgoing.holds_records {
            self.flow.record_held();
        }
    }

    pub(super) fn record_sent(&self, outgoing: &Outgoing) {
        self.outbox.record_sent(outgoing);
        match outgoing.holds_records {
            true => self.flow.record_released(),
            false => self.flow.record_progress(),
        }
    }
}
