//! A connection to one shard of a broker.
//!
//! Two tasks own the socket. The writer sends queued frames with vectored writes; the reader
//! decodes frames and dispatches them by correlation id. Requests are pipelined, and the caller
//! must limit how many are in flight. Any socket or decoding error closes the connection and fails
//! all in-flight requests, whose outcome is then unknown.

mod dial;
mod frames;
mod kafka_port;
mod login;
mod reply;
mod subscription;
#[cfg(feature = "tls")]
mod tls;

use std::collections::HashMap;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use corelog_protocol::BrokerId;
use corelog_protocol::native::{
    ApiKey, EncodeMessage, Encoder, Frame, FrameKind, FrameLimits, GoodbyePush, Message,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tracing::debug;

pub(crate) use dial::{Dial, dial};
pub(crate) use reply::{PendingReply, PendingWrite};

use crate::error::{ConnectionError, RequestError};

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
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.shared.close("closed by this client");
    }
}

/// State shared by the reader, the writer and the handles.
struct Shared {
    address: String,
    /// The broker id from the Hello response.
    broker: OnceLock<BrokerId>,
    request_timeout: Duration,
    /// Enforces the broker's frame limits after the handshake.
    encoder: Mutex<Encoder>,
    outgoing: Mutex<VecDeque<OutgoingFrame>>,
    outgoing_ready: Notify,
    waiting: Mutex<InFlightRequests>,
    ended: Notify,
    /// The reason in the broker's Goodbye, reported when the socket closes.
    goodbye: OnceLock<String>,
    tasks: OnceLock<[AbortHandle; 2]>,
}

/// Pending requests and subscriptions, by correlation id.
struct InFlightRequests {
    next_correlation_id: u32,
    replies: HashMap<u32, oneshot::Sender<Result<Frame, ConnectionError>>>,
    subscriptions: HashMap<u32, subscription::SubscriptionSender>,
    /// When the broker last said that a quota delays a request.
    throttled_at: Option<Instant>,
    closed: Option<ConnectionError>,
}

/// A frame to write. The payload stays in separate parts to avoid a copy.
struct OutgoingFrame {
    head: Bytes,
    payload: Vec<Bytes>,
    written: Option<oneshot::Sender<()>>,
}

impl Connection {
    /// Spawns the reader and writer. Only Hello may be sent until the Hello response arrives.
    fn start<R, W>((read, write): (R, W), address: String, request_timeout: Duration) -> Self
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let shared = Arc::new(Shared {
            address,
            broker: OnceLock::new(),
            request_timeout,
            encoder: Mutex::new(Encoder::default()),
            outgoing: Mutex::new(VecDeque::new()),
            outgoing_ready: Notify::new(),
            waiting: Mutex::new(InFlightRequests {
                next_correlation_id: 1,
                replies: HashMap::new(),
                subscriptions: HashMap::new(),
                throttled_at: None,
                closed: None,
            }),
            ended: Notify::new(),
            goodbye: OnceLock::new(),
            tasks: OnceLock::new(),
        });
        let reader = tokio::spawn(frames::read(read, Arc::clone(&shared)));
        let writer = tokio::spawn(frames::write(write, Arc::clone(&shared)));
        shared
            .tasks
            .set([reader.abort_handle(), writer.abort_handle()])
            .expect("the tasks are started once");
        // The reader may have failed before its abort handle was stored.
        if shared.waiting().closed.is_some() {
            shared.abort_tasks();
        }
        Self {
            guard: Arc::new(CloseOnDrop { shared }),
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
        self.shared().waiting().closed.is_none()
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
        let pending = self.send_within(request, Vec::new(), timeout)?;
        let reply = pending.wait().await?;
        self.decode(R::API, &reply.metadata)
            .map_err(RequestError::from)
    }

    /// Queues a request. The response is awaited separately, which allows pipelining.
    pub(crate) fn send<M: EncodeMessage>(
        &self,
        message: &M,
        payload: Vec<Bytes>,
    ) -> Result<PendingReply, ConnectionError> {
        self.send_within(message, payload, self.shared().request_timeout)
    }

    /// Like [`send`](Self::send), with an explicit timeout for requests that the broker may delay.
    pub(crate) fn send_within<M: EncodeMessage>(
        &self,
        message: &M,
        payload: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<PendingReply, ConnectionError> {
        let shared = self.shared();
        let (sender, reply) = oneshot::channel();
        let correlation_id = shared.register(|waiting, id| {
            waiting.replies.insert(id, sender);
        })?;
        let pending = PendingReply {
            shared: Arc::clone(shared),
            reply,
            timeout,
            deadline: Instant::now() + timeout,
            request: M::API,
        };
        shared.queue(message, correlation_id, payload, None)?;
        Ok(pending)
    }

    /// Queues a request that has no response.
    pub(crate) fn send_one_way<M: EncodeMessage>(
        &self,
        message: &M,
        payload: Vec<Bytes>,
    ) -> Result<PendingWrite, ConnectionError> {
        let shared = self.shared();
        let correlation_id = shared.register(|_, _| ())?;
        let (sender, written) = oneshot::channel();
        shared.queue(message, correlation_id, payload, Some(sender))?;
        Ok(PendingWrite {
            shared: Arc::clone(shared),
            written,
            deadline: Instant::now() + shared.request_timeout,
            request: M::API,
        })
    }

    /// Decodes a response. Closes the connection if it is malformed.
    pub(crate) fn decode<M: Message>(
        &self,
        what: ApiKey,
        metadata: &[u8],
    ) -> Result<M, ConnectionError> {
        M::decode(metadata).map_err(|error| {
            let error = ConnectionError::Malformed {
                address: self.address().to_owned(),
                what: what.name(),
                reason: error.to_string(),
            };
            self.shared().fail(error.clone());
            error
        })
    }

    /// The broker's frame size limits.
    pub(crate) fn send_limits(&self) -> FrameLimits {
        self.shared()
            .encoder
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .limits()
    }

    fn set_send_limits(&self, limits: FrameLimits) {
        self.shared()
            .encoder
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .set_limits(limits);
    }

    /// Closes the connection and fails its requests, because the broker is no longer listed as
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

impl Shared {
    fn waiting(&self) -> MutexGuard<'_, InFlightRequests> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn outgoing(&self) -> MutexGuard<'_, VecDeque<OutgoingFrame>> {
        self.outgoing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn until_closed(&self) {
        let ended = self.ended.notified();
        if self.waiting().closed.is_none() {
            ended.await;
        }
    }

    /// Allocates a correlation id. Fails if the connection is closed.
    fn register(
        &self,
        insert: impl FnOnce(&mut InFlightRequests, u32),
    ) -> Result<u32, ConnectionError> {
        let mut waiting = self.waiting();
        if let Some(error) = &waiting.closed {
            return Err(error.clone());
        }
        let mut id = waiting.next_correlation_id;
        // Ids wrap around, and a long-lived subscription may still hold one. 0 is reserved for the
        // broker.
        while id == 0
            || waiting.subscriptions.contains_key(&id)
            || waiting.replies.contains_key(&id)
        {
            id = id.wrapping_add(1);
        }
        waiting.next_correlation_id = id.wrapping_add(1);
        insert(&mut waiting, id);
        Ok(id)
    }

    /// Queues a frame for the writer task.
    fn queue<M: EncodeMessage>(
        &self,
        message: &M,
        correlation_id: u32,
        payload: Vec<Bytes>,
        written: Option<oneshot::Sender<()>>,
    ) -> Result<(), ConnectionError> {
        let payload_length = payload.iter().map(Bytes::len).sum();
        let mut head = BytesMut::new();
        let encoded = self
            .encoder
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .frame(
                FrameKind::Request,
                correlation_id,
                message,
                payload_length,
                &mut head,
            );
        if let Err(error) = encoded {
            let mut waiting = self.waiting();
            waiting.replies.remove(&correlation_id);
            waiting.subscriptions.remove(&correlation_id);
            return Err(ConnectionError::Unsendable {
                address: self.address.clone(),
                request: M::API.name(),
                reason: error.to_string(),
            });
        }
        self.outgoing().push_back(OutgoingFrame {
            head: head.freeze(),
            payload,
            written,
        });
        // If `fail` has already cleared the queue, this frame's sender would wait forever.
        if let Some(error) = &self.waiting().closed {
            self.outgoing().clear();
            return Err(error.clone());
        }
        self.outgoing_ready.notify_one();
        Ok(())
    }

    /// Delivers a frame to its request or subscription. An error is a protocol violation by the
    /// broker.
    fn dispatch(&self, frame: Frame) -> Result<(), ConnectionError> {
        match frame.header.kind {
            FrameKind::Response | FrameKind::Error => {
                let reply = self.waiting().replies.remove(&frame.header.correlation_id);
                match reply {
                    // The caller may have cancelled the request.
                    Some(reply) => drop(reply.send(Ok(frame))),
                    None => debug!(
                        address = self.address,
                        correlation_id = frame.header.correlation_id,
                        "response with an unknown correlation id"
                    ),
                }
                Ok(())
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
                Ok(())
            }
            FrameKind::Push if frame.header.api == ApiKey::Produce.code() => {
                self.waiting().throttled_at = Some(Instant::now());
                Ok(())
            }
            FrameKind::Push => self.dispatch_push(frame),
            FrameKind::Request => Err(self.malformed("a request", "only clients send those")),
        }
    }

    /// Closes the connection after a request timeout.
    fn time_out(&self, request: ApiKey, waited: Duration) -> ConnectionError {
        let error = ConnectionError::RequestTimeout {
            address: self.address.clone(),
            request: request.name(),
            waited,
        };
        self.fail(error.clone());
        error
    }

    fn malformed(&self, what: &'static str, reason: impl ToString) -> ConnectionError {
        let error = ConnectionError::Malformed {
            address: self.address.clone(),
            what,
            reason: reason.to_string(),
        };
        self.fail(error.clone());
        error
    }

    fn closed_error(&self) -> ConnectionError {
        self.waiting()
            .closed
            .clone()
            .unwrap_or_else(|| self.closed("the request was dropped"))
    }

    fn closed(&self, reason: &str) -> ConnectionError {
        ConnectionError::Closed {
            address: self.address.clone(),
            reason: self.goodbye.get().map_or(reason, String::as_str).to_owned(),
        }
    }

    fn close(&self, reason: &str) {
        self.fail(self.closed(reason));
    }

    /// Closes the connection. All callers see the first error.
    fn fail(&self, error: ConnectionError) {
        let (replies, subscriptions) = {
            let mut waiting = self.waiting();
            if waiting.closed.is_some() {
                return;
            }
            waiting.closed = Some(error.clone());
            (
                std::mem::take(&mut waiting.replies),
                std::mem::take(&mut waiting.subscriptions),
            )
        };
        self.outgoing().clear();
        for (_, reply) in replies {
            // The receiver may have been dropped.
            let _ = reply.send(Err(error.clone()));
        }
        drop(subscriptions);
        self.ended.notify_waiters();
        self.abort_tasks();
    }

    fn abort_tasks(&self) {
        for task in self.tasks.get().into_iter().flatten() {
            task.abort();
        }
    }
}
