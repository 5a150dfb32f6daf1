//! One Kafka client connection.
//!
//! As in Kafka, requests run one at a time and responses keep their order; clients rely on both.
//! The exceptions are consecutive produces and consecutive offset commits, which are queued at once
//! and in order, so that they share an fsync. Their responses still keep the order.
//!
//! As in Kafka, an error that the response cannot express closes the connection.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::BytesMut;
use corelog_protocol::kafka::KafkaApi;
use corelog_runtime::{Connection as Socket, Instant, WriteHalf};
use corelog_shard::{ConnectionPermit, ListenerKind};
use corelog_telemetry::metrics::RequestKind;

use super::context::RequestContext;
use super::framing::KafkaFraming;
use super::large_produce;
use super::request;
use super::sasl;
use super::sender::{Requests, send_replies};
use super::server::Server;
use super::shard_affinity::ShardAffinity;
use super::stalled_offsets::StalledOffsets;
use crate::access::{Access, Throttle};
use crate::authentication::{Authenticator, Transport};
use crate::close::{CloseMode, CloseReason};
use crate::flow::{FlowControl, InFlight};
use crate::frame_buffer::FrameBuffer;
use crate::kafka::fetch_session::FetchSessions;
use crate::local_address::LocalAddress;
use crate::outdated_lookups::OutdatedLookups;
use crate::receiver::{Receiver, discard_input};
use crate::server::{CLOSE_TIMEOUT, Origin, ProtocolConnection};
use crate::watch::ReceiverState;

pub(super) struct Connection {
    pub(super) server: Rc<Server>,
    pub(super) flow: Rc<FlowControl>,
    pub(super) access: Rc<Access>,
    pub(super) authenticator: Authenticator,
    pub(super) api_versions_before_login: Cell<u8>,
    pub(super) has_sasl_failed: Cell<bool>,
    /// Set by a request that exceeded a quota.
    pub(super) throttle: Cell<Option<Throttle>>,
    pub(super) peer: SocketAddr,
    /// The original accept time, preserved across connection migration.
    pub(super) accepted_at: Instant,
    pub(super) local_address: LocalAddress,
    pub(super) outdated_lookups: OutdatedLookups,
    pub(super) stalled_offsets: StalledOffsets,
    pub(super) sessions: RefCell<FetchSessions>,
    pub(super) affinity: RefCell<ShardAffinity>,
    /// Tells the sender to return the socket.
    pub(super) is_migrating: Cell<bool>,
}

impl ProtocolConnection for Connection {
    type Shared = super::server::Shared;

    const KIND: ListenerKind = ListenerKind::Kafka;
    const IS_DELAYED_BY_RATE: bool = true;

    fn new(server: Rc<Server>, peer: SocketAddr, accepted_at: Instant) -> Rc<Self> {
        let flow = server.new_flow();
        let access = Access::new(&server.authorizer, "kafka", peer);
        Rc::new(Self {
            authenticator: Authenticator::new(&server, &access),
            access,
            api_versions_before_login: Cell::new(0),
            has_sasl_failed: Cell::new(false),
            throttle: Cell::default(),
            affinity: RefCell::new(ShardAffinity::new(server.router.shard_id(), accepted_at)),
            is_migrating: Cell::new(false),
            server,
            flow,
            peer,
            accepted_at,
            local_address: LocalAddress::default(),
            outdated_lookups: OutdatedLookups::default(),
            stalled_offsets: StalledOffsets::default(),
            sessions: RefCell::default(),
        })
    }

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
        let port = config.kafka_port_security(name);
        let transport = Transport::new(&socket, port, config.kafka_login_listener(name));
        self.authenticator.set_transport(transport);
        if let Origin::Established(state) = origin {
            self.resume(state);
        }
        let framing = KafkaFraming::new(self.server.options.kafka_request_max_bytes);
        let mut frames = FrameBuffer::new(bytes_read, framing);
        frames.set_login_limit(self.authenticator.frame_limit());
        // Without SASL, the Kafka protocol has no handshake.
        if self.authenticator.frame_limit().is_none() {
            self.flow.handshake_done();
        }
        let (read_half, write_half) = socket.split();
        let budget = Rc::clone(&self.server.receive_budget);
        let receiver = Receiver::new(Rc::clone(&self.flow), budget, frames, read_half);
        self.serve(receiver, write_half, permit).await;
    }

    fn flow(&self) -> &FlowControl {
        &self.flow
    }

    fn close(&self, reason: CloseReason) {
        if !self.flow.is_closing() {
            self.server.record_close(self.peer, &reason);
            self.flow.end(reason);
        }
    }

    fn close_if_timed_out(&self, memory_pressure: bool) {
        if let Err(close) = self.authenticator.check_user_exists() {
            self.close(close);
        }
        let has_fenced_broker = || {
            self.server
                .router
                .image()
                .brokers
                .values()
                .any(|it| it.fenced)
        };
        if self
            .stalled_offsets
            .needs_reconnect(corelog_runtime::now, has_fenced_broker)
        {
            self.close(CloseReason::StalledOffsets);
        }
        let timeouts = &self.server.timeouts;
        if let Some(close) = self.flow.expired_timeout(false, memory_pressure, timeouts) {
            self.close(close);
        }
    }
}

impl Connection {
    async fn serve(
        self: &Rc<Self>,
        mut receiver: Receiver<KafkaFraming>,
        write_half: WriteHalf,
        permit: ConnectionPermit,
    ) {
        let requests = Rc::<Requests>::default();
        let sender = corelog_runtime::spawn(send_replies(
            Rc::clone(self),
            Rc::clone(&requests),
            write_half,
        ));
        loop {
            if let Some(shard) = self.better_shard()
                && self.flow.unless_closing(self.flow.idle()).await.is_some()
            {
                self.is_migrating.set(true);
                self.flow.sender.wake();
                if let Some(write_half) = sender.await
                    && !self.flow.is_closing()
                {
                    // Boxed, so that this path does not enlarge every connection's task.
                    Box::pin(self.migrate(shard, receiver, write_half, permit)).await;
                }
                return;
            }
            match self.next_call(&mut receiver, &requests).await {
                Ok(Some((context, in_flight))) if sasl::is_sasl(context.api) => {
                    // Boxed, so that this path does not enlarge every connection's task.
                    let handled =
                        Box::pin(sasl::handle(context, in_flight, &mut receiver, &requests));
                    if let Err(close) = handled.await {
                        self.has_sasl_failed.set(true);
                        self.close(close);
                    }
                }
                Ok(Some((context, in_flight))) => {
                    let api = context.api;
                    requests.add(api, request::start(context, in_flight), &self.flow.sender);
                }
                Ok(None) => break,
                Err(close) => self.close(close),
            }
        }
        let limit = match self.flow.close_mode() {
            Some(CloseMode::Drain | CloseMode::DrainWrites) => {
                self.server.options.drain_timeout.max(CLOSE_TIMEOUT)
            }
            Some(CloseMode::Flush) => CLOSE_TIMEOUT,
            Some(CloseMode::Abandon) | None => {
                sender.cancel().await;
                requests.abandon();
                return;
            }
        };
        if corelog_runtime::timeout(limit, sender).await.is_ok() {
            let (_, mut read_half) = receiver.into_parts();
            discard_input(&mut read_half, CLOSE_TIMEOUT).await;
        }
        // Break the reference cycle: each request holds the connection.
        requests.abandon();
    }

    /// Waits until the next request may run; `None` once the connection is closing.
    async fn next_call(
        self: &Rc<Self>,
        receiver: &mut Receiver<KafkaFraming>,
        requests: &Requests,
    ) -> Result<Option<(RequestContext, InFlight)>, CloseReason> {
        if let Some(throttle) = self.throttle.take() {
            Box::pin(self.mute(throttle)).await;
            receiver.restart_timeouts();
        }
        let Some(frame) = large_produce::receive(&self.access, receiver).await? else {
            return Ok(None);
        };
        let bytes = frame.size();
        let mut context = RequestContext::new(self, frame)?;
        sasl::admit(self, context.api)?;
        let is_pipelined = requests.can_pipeline(context.api);
        if !is_pipelined && self.flow.unless_closing(self.flow.idle()).await.is_none() {
            return Ok(None);
        }
        // This request was read while a fetch ran. A produce does not wait, since it holds the
        // shard's memory.
        if context.api != KafkaApi::Produce
            && let Some(throttle) = self.throttle.take()
        {
            Box::pin(self.mute(throttle)).await;
        }
        // As in Kafka, the wait for a request of another kind, such as a long poll, does not count.
        if !is_pipelined {
            receiver.restart_timeouts();
        }
        context.arrived_at = receiver.arrived_at();
        let admitted = receiver.admit(bytes).await;
        Ok(admitted.map(|(memory_permit, mut in_flight)| {
            in_flight.start_timer(RequestKind::Kafka(context.api));
            context.hold_memory_permit(memory_permit);
            (context, in_flight)
        }))
    }

    /// Enforces `throttle_time_ms` on a client that ignores it (KIP-219).
    async fn mute(&self, throttle: Throttle) {
        self.flow.enter(ReceiverState::Muted);
        self.access.wait_out(throttle, &self.flow).await;
    }
}
