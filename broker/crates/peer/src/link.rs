//! The RPC client for one endpoint of one node.
//!
//! The first call spawns a task that connects and then drives the connection. All queued calls
//! share one connection attempt and its failure. The link tracks deadlines itself, so it detects a
//! dead connection even if the callers were cancelled.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::native::FrameKind;
use corelog_protocol::native::peers::{PeerAnswer, PeerCall};
use corelog_runtime::{Instant, Notify, Permit, Semaphore, WriteHalf, oneshot};
use futures_util::future::{Either, select};

use super::call::{LinkError, RESPONSE_LOST};
use super::dial::Dialer;
use super::wire::{
    self, CALL_LIMITS, CALLS_PER_CONNECTION, ConnectionError, FRAMES_PER_WRITE, MAX_BODY_BYTES,
    Reader,
};

type ResponseSender = oneshot::Sender<Result<Bytes, LinkError>>;

pub(super) struct Link {
    dialer: Dialer,
    slots: Semaphore,
    /// Limits the bytes of unsent request bodies.
    bytes: Semaphore,
    waiting: RefCell<VecDeque<QueuedCall>>,
    /// By correlation id.
    sent: RefCell<BTreeMap<u32, InFlightCall>>,
    next_id: Cell<u32>,
    /// Counts socket reads, to tell a slow call from a dead connection.
    reads: Cell<u64>,
    state: Cell<State>,
    is_retired: Cell<bool>,
    changed: Notify,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unconnected,
    Dialling,
    Connected,
}

struct QueuedCall {
    id: u32,
    frame: Bytes,
    deadline: Instant,
    is_sent: Rc<Cell<bool>>,
    response: ResponseSender,
    slot: Permit,
    bytes: Permit,
}

struct InFlightCall {
    deadline: Instant,
    /// The link's read count when this call was sent.
    reads: u64,
    response: ResponseSender,
    _slot: Permit,
}

impl Link {
    pub(super) fn new(dialer: Dialer) -> Rc<Self> {
        assert!(!dialer.addresses.is_empty(), "a link has an address");
        Rc::new(Self {
            dialer,
            slots: Semaphore::new(CALLS_PER_CONNECTION),
            bytes: Semaphore::new(MAX_BODY_BYTES),
            waiting: RefCell::default(),
            sent: RefCell::default(),
            next_id: Cell::new(0),
            reads: Cell::new(0),
            state: Cell::new(State::Unconnected),
            is_retired: Cell::new(false),
            changed: Notify::new(),
        })
    }

    /// From now on, the connection closes as soon as it is idle.
    pub(super) fn retire(&self) {
        self.is_retired.set(true);
        self.changed.notify_waiters();
    }

    /// A call that is cancelled while queued is never sent.
    pub(super) async fn call(
        self: Rc<Self>,
        kind: u16,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<Bytes, LinkError> {
        let deadline = corelog_runtime::now() + timeout;
        let is_sent = Rc::<Cell<bool>>::default();
        assert!(body.len() <= MAX_BODY_BYTES, "encoding limits the body");
        let responded = async {
            let slot = self.slots.acquire(1).await;
            let bytes = self.bytes.acquire(body.len()).await;
            let id = self.next_id.replace(self.next_id.get().wrapping_add(1));
            let (response, responded) = oneshot::channel();
            self.enqueue(QueuedCall {
                id,
                frame: self.frame(id, kind, body),
                deadline,
                is_sent: Rc::clone(&is_sent),
                response,
                slot,
                bytes,
            });
            responded.await
        };
        match corelog_runtime::timeout(timeout, responded).await {
            Ok(Ok(response)) => response,
            _ if is_sent.get() => Err(LinkError::TimedOut),
            _ => Err(LinkError::NotSent(match self.state.get() {
                State::Connected => format!("queued behind earlier requests for {timeout:?}"),
                State::Dialling | State::Unconnected => format!("no connection within {timeout:?}"),
            })),
        }
    }

    /// Not inlined, so that only this crate compiles the connection's task.
    #[inline(never)]
    fn enqueue(self: &Rc<Self>, call: QueuedCall) {
        self.waiting.borrow_mut().push_back(call);
        self.changed.notify_waiters();
        if self.state.get() == State::Unconnected {
            self.state.set(State::Dialling);
            corelog_runtime::spawn(Rc::clone(self).run()).detach();
        }
    }

    fn frame(&self, id: u32, kind: u16, body: Vec<u8>) -> Bytes {
        let call = PeerCall {
            kind,
            cluster_id: self.dialer.node.cluster_id.borrow().clone(),
            body_crc: crc32c::crc32c(&body),
        };
        wire::frame(FrameKind::Request, id, &call, &body)
    }

    async fn run(self: Rc<Self>) {
        while self.waiting.borrow().iter().any(QueuedCall::is_wanted) {
            assert!(
                self.sent.borrow().is_empty(),
                "no call is in flight without a connection"
            );
            self.state.set(State::Dialling);
            match self.dialer.dial().await.map(|(halves, _)| halves) {
                Ok((reader, writer)) => {
                    self.state.set(State::Connected);
                    let error = LinkError::Closed(self.drive(reader, writer).await);
                    for sent in self.sent.take().into_values() {
                        let _ = sent.response.send(Err(error.clone()));
                    }
                }
                Err(error) => {
                    for waiting in self.waiting.take() {
                        let _ = waiting.response.send(Err(error.clone()));
                    }
                }
            }
        }
        self.waiting.take();
        self.state.set(State::Unconnected);
    }

    /// Drives the connection, and returns why it ended. The poll order matters: a response that has
    /// arrived wins over its deadline, and nothing is written to a connection that is about to be
    /// dropped.
    async fn drive(&self, reader: Reader, writer: WriteHalf) -> String {
        let (watch, write) = (pin!(self.watch()), pin!(self.write(writer)));
        match select(pin!(self.read(reader)), select(watch, write)).await {
            Either::Left((broken, _)) | Either::Right((Either::Right((broken, _)), _)) => {
                broken.to_string()
            }
            Either::Right((Either::Left((why, _)), _)) => why.to_owned(),
        }
    }

    async fn read(&self, mut reader: Reader) -> ConnectionError {
        loop {
            if let Err(broken) = self.read_response(&mut reader).await {
                return broken;
            }
        }
    }

    async fn read_response(&self, reader: &mut Reader) -> Result<(), ConnectionError> {
        let frame = reader.next(&CALL_LIMITS, &self.reads).await?;
        let id = frame.header.correlation_id;
        let response = match wire::response::<PeerAnswer>(&frame)? {
            Ok(response) => Ok(wire::body(frame, response.body_crc)?),
            Err(error) if error.code == RESPONSE_LOST => Err(LinkError::Closed(error.message)),
            Err(error) => {
                self.dialer.node.warn(format!(
                    "{} rejected a request: {}",
                    self.dialer.addresses[0], error.message
                ));
                Err(LinkError::Rejected(error.message))
            }
        };
        // The call may have timed out or been cancelled.
        if let Some(sent) = self.sent.borrow_mut().remove(&id) {
            let _ = sent.response.send(response);
        }
        self.changed.notify_waiters();
        Ok(())
    }

    async fn write(&self, mut writer: WriteHalf) -> ConnectionError {
        loop {
            let frames = self.take_waiting();
            if frames.is_empty() {
                self.changed.notified().await;
            } else if let Err(broken) =
                wire::write(&mut writer, frames.iter().map(|it| &it.0)).await
            {
                return broken;
            }
        }
    }

    /// Dequeues the frames for the next write, and marks their calls as sent.
    fn take_waiting(&self) -> Vec<(Bytes, Permit)> {
        let mut frames = Vec::new();
        while frames.len() < FRAMES_PER_WRITE
            && let Some(call) = self.waiting.borrow_mut().pop_front()
        {
            self.changed.notify_waiters();
            if !call.is_wanted() {
                continue;
            }
            call.is_sent.set(true);
            let sent = InFlightCall {
                deadline: call.deadline,
                reads: self.reads.get(),
                response: call.response,
                _slot: call.slot,
            };
            self.sent.borrow_mut().insert(call.id, sent);
            debug_assert!(
                self.sent.borrow().len() <= CALLS_PER_CONNECTION,
                "every call in flight holds a slot"
            );
            frames.push((call.frame, call.bytes));
        }
        frames
    }

    /// Expires calls, and returns when the connection should close. A timeout closes it only if
    /// nothing at all has arrived since that call was sent.
    async fn watch(&self) -> &'static str {
        loop {
            let now = corelog_runtime::now();
            let mut is_silent = false;
            self.sent.borrow_mut().retain(|_, sent| {
                is_silent |= sent.deadline <= now && sent.reads == self.reads.get();
                sent.deadline > now
            });
            if is_silent {
                return "the connection was dropped, since nothing arrived within a request's timeout";
            }
            let changed = self.changed.notified();
            let next = self.sent.borrow().values().map(|sent| sent.deadline).min();
            match next {
                Some(deadline) => drop(corelog_runtime::timeout(deadline - now, changed).await),
                None if self.is_retired.get() && self.waiting.borrow().is_empty() => {
                    return "the connection is not needed any more";
                }
                None => changed.await,
            }
        }
    }
}

impl QueuedCall {
    fn is_wanted(&self) -> bool {
        !self.response.is_closed() && corelog_runtime::now() < self.deadline
    }
}
