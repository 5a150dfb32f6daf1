//! A connection to one shard of a broker.
//!
//! One task owns the socket, through the connection's [`Driver`]. Handles encode their requests
//! into the outgoing buffer and wake that task, which dispatches the responses by correlation id. A
//! producer's sender takes the driver over, so that its requests pass through no other task.
//!
//! Requests are pipelined, and the caller must limit how many are in flight. Any socket or decoding
//! error closes the connection and fails all in-flight requests, whose outcome is then unknown.

mod dial;
mod driver;
mod kafka;
mod kafka_port;
mod login;
mod outgoing;
mod reply;
mod staggered;
mod subscription;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
mod tls;

use std::collections::BTreeMap;
use std::iter;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::BrokerId;
use corelog_protocol::native::{
    ApiKey, EncodeMessage, Frame, FrameKind, FrameLimits, GoodbyePush, Message,
};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tracing::debug;

pub(crate) use dial::{Dial, dial};
pub(crate) use driver::{Driver, Queued, TakenDriver};
pub use kafka::{KafkaConnection, KafkaConnector, KafkaResponse};
pub(crate) use reply::PendingReply;
pub(crate) use staggered::first_success;
pub(crate) use subscription::Subscription;

use crate::error::{ConnectionError, RequestError};
use driver::{DriverSlot, Socket};
use outgoing::Outgoing;

/// Associates a request with its response type.
pub(crate) trait Request: EncodeMessage + Sync {
    type Response: Message + Send;
}

/// A shared handle to a connection. Dropping the last clone closes it.
#[derive(Clone)]
pub(crate) struct Connection {
    guard: Arc<CloseOnDrop>,
}

struct CloseOnDrop {
    shared: Arc<Shared>,
    driver: Weak<DriverSlot>,
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.shared.close("closed by this client");
    }
}

/// State shared by the driver and the handles.
struct Shared {
    address: String,
    /// The broker id from the Hello response.
    broker: OnceLock<BrokerId>,
    request_timeout: Duration,
    state: Mutex<State>,
    ended: Notify,
    /// The reason in the broker's Goodbye, reported when the socket closes.
    goodbye: OnceLock<String>,
}

struct State {
    outgoing: Outgoing,
    driver_waker: Waker,
    next_correlation_id: u32,
    /// The handles' pending requests, by correlation id.
    replies: BTreeMap<u32, oneshot::Sender<Frame>>,
    subscriptions: BTreeMap<u32, subscription::SubscriptionSender>,
    /// When the broker last said that a quota delays a request.
    throttled_at: Option<Instant>,
    closed: Option<ConnectionError>,
}

impl Connection {
    /// Spawns the connection's task. Only Hello may be sent until the Hello response arrives.
    fn start(socket: impl Socket + 'static, address: String, request_timeout: Duration) -> Self {
        let shared = Arc::new(Shared {
            address,
            broker: OnceLock::new(),
            request_timeout,
            state: Mutex::new(State {
                outgoing: Outgoing::default(),
                driver_waker: Waker::noop().clone(),
                next_correlation_id: 1,
                replies: BTreeMap::new(),
                subscriptions: BTreeMap::new(),
                throttled_at: None,
                closed: None,
            }),
            ended: Notify::new(),
            goodbye: OnceLock::new(),
        });
        let driver = Driver::spawn(Box::new(socket), Arc::clone(&shared));
        Self {
            guard: Arc::new(CloseOnDrop { shared, driver }),
        }
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.guard.shared
    }

    /// The `host:port` this connection was dialled with.
    pub(crate) fn address(&self) -> &str {
        &self.shared().address
    }

    /// The broker at the other end.
    pub(crate) fn broker(&self) -> BrokerId {
        let broker = self.shared().broker.get();
        *broker.expect("a connection is given out after its Hello")
    }

    /// False once the connection has ended.
    pub(crate) fn is_open(&self) -> bool {
        self.shared().state().closed.is_none()
    }

    /// Resolves once the connection has ended.
    pub(crate) async fn ended(&self) {
        self.shared().until_closed().await;
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn call<R: Request>(&self, request: &R) -> Result<R::Response, RequestError> {
        self.call_within(request, self.shared().request_timeout)
            .await
    }

    /// Like [`call`](Self::call), with an explicit timeout for slow requests.
    pub(crate) async fn call_within<R: Request>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, RequestError> {
        let pending = self.send_within(request, timeout)?;
        let reply = pending.wait().await?;
        self.decode(R::API, &reply.metadata)
            .map_err(RequestError::from)
    }

    /// Queues a request. The response is awaited separately, which allows pipelining.
    pub(crate) fn send<M: EncodeMessage>(
        &self,
        message: &M,
    ) -> Result<PendingReply, ConnectionError> {
        self.send_within(message, self.shared().request_timeout)
    }

    /// Like [`send`](Self::send), with an explicit timeout for requests that the broker may delay.
    pub(crate) fn send_within<M: EncodeMessage>(
        &self,
        message: &M,
        timeout: Duration,
    ) -> Result<PendingReply, ConnectionError> {
        let (sender, reply) = oneshot::channel();
        self.queue(message, |state, id| drop(state.replies.insert(id, sender)))?;
        Ok(PendingReply::new(self, M::API, timeout, reply))
    }

    /// Like [`send_within`](Self::send_within), for a request with a payload.
    pub(crate) fn send_with_payload<M: EncodeMessage>(
        &self,
        message: &M,
        payload: &[Bytes],
        timeout: Duration,
    ) -> Result<PendingReply, ConnectionError> {
        let (sender, reply) = oneshot::channel();
        let mut state = self.shared().state();
        let queued = state.queue(self.shared(), message, payload.iter())?;
        state.replies.insert(queued.correlation_id, sender);
        state.wake_driver();
        drop(state);
        Ok(PendingReply::new(self, M::API, timeout, reply))
    }

    /// Queues a request and wakes the driver. `register` runs before a response can be dispatched.
    /// Returns the correlation id.
    fn queue(
        &self,
        message: &impl EncodeMessage,
        register: impl FnOnce(&mut State, u32),
    ) -> Result<u32, ConnectionError> {
        let mut state = self.shared().state();
        let queued = state.queue(self.shared(), message, iter::empty())?;
        register(&mut state, queued.correlation_id);
        state.wake_driver();
        Ok(queued.correlation_id)
    }

    /// Decodes a response. Closes the connection if it is malformed.
    pub(crate) fn decode<M: Message>(
        &self,
        what: ApiKey,
        metadata: &[u8],
    ) -> Result<M, ConnectionError> {
        M::decode(metadata).map_err(|error| self.malformed(what, error))
    }

    /// The broker's frame size limits.
    pub(crate) fn send_limits(&self) -> FrameLimits {
        self.shared().state().outgoing.encoder.limits()
    }

    fn set_send_limits(&self, limits: FrameLimits) {
        self.shared().state().outgoing.encoder.set_limits(limits);
    }

    /// Closes the connection and fails its requests, as when the broker is no longer listed as
    /// live.
    pub(crate) fn abandon(&self) {
        let broker = self.broker();
        self.shared()
            .fail(ConnectionError::UnknownBroker { broker });
    }

    /// Closes the connection because the broker sent an inconsistent message.
    pub(crate) fn malformed(&self, what: ApiKey, reason: impl ToString) -> ConnectionError {
        self.shared().malformed(what.name(), reason)
    }
}

impl State {
    /// Encodes a request under a new correlation id. Fails if the connection is closed.
    fn queue<'a, M: EncodeMessage>(
        &mut self,
        shared: &Shared,
        message: &M,
        payload: impl Iterator<Item = &'a Bytes> + Clone,
    ) -> Result<Queued, ConnectionError> {
        if let Some(error) = &self.closed {
            return Err(error.clone());
        }
        let mut id = self.next_correlation_id;
        // Ids wrap around, and a long-lived subscription may still hold one. 0 is reserved for the
        // broker.
        while id == 0 || self.subscriptions.contains_key(&id) || self.replies.contains_key(&id) {
            id = id.wrapping_add(1);
        }
        self.next_correlation_id = id.wrapping_add(1);
        match self.outgoing.push(id, message, payload) {
            Ok(end) => Ok(Queued {
                correlation_id: id,
                end,
            }),
            Err(error) => Err(ConnectionError::Unsendable {
                address: shared.address.clone(),
                request: M::API.name(),
                reason: error.to_string(),
            }),
        }
    }

    fn wake_driver(&mut self) {
        std::mem::replace(&mut self.driver_waker, Waker::noop().clone()).wake();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn until_closed(&self) {
        let ended = self.ended.notified();
        if self.state().closed.is_none() {
            ended.await;
        }
    }

    /// Delivers a frame to its request or subscription, or returns a response that no handle waits
    /// for. A protocol violation closes the connection.
    fn dispatch(&self, frame: Frame) -> Result<Option<Frame>, ConnectionError> {
        match frame.header.kind {
            FrameKind::Response | FrameKind::Error => {
                let reply = self.state().replies.remove(&frame.header.correlation_id);
                match reply {
                    // The caller may have cancelled the request.
                    Some(reply) => drop(reply.send(frame)),
                    None => return Ok(Some(frame)),
                }
            }
            FrameKind::Push if frame.header.api == ApiKey::Goodbye.code() => {
                let goodbye = GoodbyePush::decode(&frame.metadata)
                    .map_err(|reason| self.malformed("a goodbye", reason))?;
                debug!(
                    address = self.address,
                    goodbye.reason, "the broker is about to close"
                );
                // Only the first counts.
                let _ = self.goodbye.set(goodbye.reason);
            }
            FrameKind::Push if frame.header.api == ApiKey::Produce.code() => {
                self.state().throttled_at = Some(Instant::now());
            }
            FrameKind::Push => self.dispatch_push(frame)?,
            FrameKind::Request => {
                return Err(self.malformed("a request", "only clients send those"));
            }
        }
        Ok(None)
    }

    fn malformed(&self, what: &'static str, reason: impl ToString) -> ConnectionError {
        self.fail(ConnectionError::Malformed {
            address: self.address.clone(),
            what,
            reason: reason.to_string(),
        })
    }

    fn closed_error(&self) -> ConnectionError {
        let closed = self.state().closed.clone();
        closed.unwrap_or_else(|| self.closed("the request was dropped"))
    }

    fn closed(&self, reason: &str) -> ConnectionError {
        ConnectionError::Closed {
            address: self.address.clone(),
            reason: self.goodbye.get().map_or(reason, String::as_str).to_owned(),
        }
    }

    fn close(&self, reason: &str) -> ConnectionError {
        self.fail(self.closed(reason))
    }

    /// Closes the connection, and returns `error`. Pending requests fail with the first error.
    fn fail(&self, error: ConnectionError) -> ConnectionError {
        let mut state = self.state();
        if state.closed.is_none() {
            state.closed = Some(error.clone());
            state.outgoing.clear();
            state.replies.clear();
            state.subscriptions.clear();
            state.wake_driver();
            drop(state);
            self.ended.notify_waiters();
        }
        error
    }
}
