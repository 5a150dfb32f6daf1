//! A connection's queue of outgoing responses and pushes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::BytesMut;
use corelog_protocol::native::messages::{
    ApiVersionsResponse, AuthenticateResponse, ConsumerGroupHeartbeatResponse,
    EndTransactionResponse, ErrorResponse, FindCoordinatorResponse,
    FindTransactionCoordinatorResponse, GoodbyePush, HelloWithToken, InitProducerIdResponse,
    InitTransactionsResponse, ListOffsetsResponse, MetadataResponse, OffsetCommitResponse,
    OffsetFetchResponse, ProduceResponse, StableOffsetFetchResponse, SubscribeResponse,
    TransactionOffsetCommitResponse, UnsubscribeResponse,
};
use corelog_protocol::native::{Encoder, FrameError, FrameKind};
use corelog_runtime::Notify;
use corelog_types::ApiError;

use super::admin::AdminResponse;
use super::fetch::FetchReply;
use super::produce::PendingProduce;
use super::share::ShareFetchReply;
use crate::flow::InFlight;
use crate::response_part::Part;

/// Subscriptions pause when this many push bytes are queued, or fewer as set by [`PUSH_SHARE`].
/// However much credit a slow consumer grants, it pins only this much memory and as much again per
/// subscription.
const MAX_WAITING_PUSH_BYTES: usize = 4 * 1024 * 1024;
/// A connection may queue the shard's fetch memory divided by this, so that a few slow consumers
/// cannot starve the rest.
const PUSH_SHARE: usize = 16;

/// A frame's content. Large messages are boxed, because every reply is moved several times.
pub(super) enum Reply {
    Hello(Box<HelloWithToken>),
    Authenticate(AuthenticateResponse),
    ApiVersions(ApiVersionsResponse),
    Metadata(Box<MetadataResponse>),
    Produce(Box<PendingProduce>),
    Fetch(Box<FetchReply>),
    ShareFetch(Box<ShareFetchReply>),
    ListOffsets(ListOffsetsResponse),
    InitProducerId(InitProducerIdResponse),
    FindCoordinator(FindCoordinatorResponse),
    ConsumerGroupHeartbeat(Box<ConsumerGroupHeartbeatResponse>),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponse),
    FindTransactionCoordinator(FindTransactionCoordinatorResponse),
    InitTransactions(InitTransactionsResponse),
    EndTransaction(EndTransactionResponse),
    TransactionOffsetCommit(TransactionOffsetCommitResponse),
    StableOffsetFetch(StableOffsetFetchResponse),
    Admin(Box<dyn AdminResponse>),
    Subscribe(SubscribeResponse),
    Unsubscribe(UnsubscribeResponse),
    /// Records for a subscription.
    Push(Box<FetchReply>),
    /// A quota delays a produce or a fetch.
    ThrottleNotice,
    Goodbye(GoodbyePush),
    /// Instead of a response.
    Error(ErrorResponse),
}

impl Reply {
    pub(super) fn error(rejection: ApiError) -> Self {
        Self::Error(ErrorResponse {
            code: rejection.code,
            message: rejection.message.into_owned(),
        })
    }

    pub(super) fn payload(&self) -> &[Part] {
        match self {
            Self::Fetch(it) | Self::Push(it) => &it.payload,
            Self::ShareFetch(it) => &it.payload,
            _ => &[],
        }
    }

    /// Appends the frame's header and table to `out`.
    ///
    /// # Errors
    /// The reply is above the limits of a frame; `out` is then unchanged.
    pub(super) fn encode(
        &self,
        (api, id): (u16, u32),
        payload: usize,
        encoder: &mut Encoder,
        out: &mut BytesMut,
    ) -> Result<(), FrameError> {
        use FrameKind::{Push, Response};
        match self {
            Self::Hello(message) => encoder.frame(Response, id, &**message, payload, out),
            Self::Authenticate(message) => encoder.frame(Response, id, message, payload, out),
            Self::ApiVersions(message) => encoder.frame(Response, id, message, payload, out),
            Self::Metadata(message) => encoder.frame(Response, id, &**message, payload, out),
            Self::Produce(it) => encoder.frame(Response, id, &it.response, payload, out),
            Self::Fetch(it) => encoder.frame(Response, id, &it.response, payload, out),
            Self::ShareFetch(it) => encoder.frame(Response, id, &it.response, payload, out),
            Self::ListOffsets(message) => encoder.frame(Response, id, message, payload, out),
            Self::InitProducerId(message) => encoder.frame(Response, id, message, payload, out),
            Self::FindCoordinator(message) => encoder.frame(Response, id, message, payload, out),
            Self::ConsumerGroupHeartbeat(message) => {
                encoder.frame(Response, id, &**message, payload, out)
            }
            Self::OffsetCommit(message) => encoder.frame(Response, id, message, payload, out),
            Self::OffsetFetch(message) => encoder.frame(Response, id, message, payload, out),
            Self::FindTransactionCoordinator(message) => {
                encoder.frame(Response, id, message, payload, out)
            }
            Self::InitTransactions(message) => encoder.frame(Response, id, message, payload, out),
            Self::EndTransaction(message) => encoder.frame(Response, id, message, payload, out),
            Self::TransactionOffsetCommit(message) => {
                encoder.frame(Response, id, message, payload, out)
            }
            Self::StableOffsetFetch(message) => encoder.frame(Response, id, message, payload, out),
            Self::Admin(message) => message.append_frame(id, encoder, out),
            Self::Subscribe(message) => encoder.frame(Response, id, message, payload, out),
            Self::Unsubscribe(message) => encoder.frame(Response, id, message, payload, out),
            Self::Push(it) => encoder.frame(Push, id, &it.response, payload, out),
            Self::ThrottleNotice => {
                let partitions = Vec::new();
                encoder.frame(Push, id, &ProduceResponse { partitions }, payload, out)
            }
            Self::Goodbye(message) => encoder.frame(Push, id, message, payload, out),
            Self::Error(error) => encoder.error_frame(api, id, error, out),
        }
    }
}

pub(super) struct Outgoing {
    /// The request's API key, echoed in an error frame.
    pub(super) api: u16,
    pub(super) correlation_id: u32,
    pub(super) reply: Reply,
    /// Released once the frame is sent. `None` for pushes and the final frame.
    pub(super) in_flight: Option<InFlight>,
    /// Bytes counted against the push limit. Stored because an error may replace `reply` later.
    pub(super) push_bytes: usize,
}

impl Outgoing {
    pub(super) fn new(
        (api, correlation_id): (u16, u32),
        reply: Reply,
        in_flight: Option<InFlight>,
    ) -> Self {
        Self {
            api,
            correlation_id,
            push_bytes: push_bytes(&reply),
            reply,
            in_flight,
        }
    }

    pub(super) fn release_records(&mut self) {
        let payload = match &mut self.reply {
            Reply::Fetch(it) | Reply::Push(it) => &mut it.payload,
            Reply::ShareFetch(it) => &mut it.payload,
            _ => return,
        };
        payload.iter_mut().for_each(Part::release);
    }
}

pub(super) struct Outbox {
    push_limit: usize,
    queue: RefCell<VecDeque<Outgoing>>,
    push_bytes: Cell<usize>,
    /// Subscriptions pause from a release until all queued pushes are sent. Otherwise their next
    /// records would be read twice too.
    is_paused: Cell<bool>,
    pushes_sent: Notify,
}

impl Outbox {
    /// `fetch_memory_limit` is the limit for the whole shard.
    pub(super) fn new(fetch_memory_limit: usize) -> Self {
        Self {
            push_limit: (fetch_memory_limit / PUSH_SHARE).clamp(1, MAX_WAITING_PUSH_BYTES),
            queue: RefCell::default(),
            push_bytes: Cell::new(0),
            is_paused: Cell::new(false),
            pushes_sent: Notify::new(),
        }
    }

    /// The queued push bytes at which subscriptions pause. Also the maximum size of a push, unless
    /// it is a single batch.
    pub(super) fn push_limit(&self) -> usize {
        self.push_limit
    }

    pub(super) fn push(&self, outgoing: Outgoing) {
        self.push_bytes
            .set(self.push_bytes.get() + outgoing.push_bytes);
        self.queue.borrow_mut().push_back(outgoing);
    }

    /// The next to be sent. Its bytes count as waiting until [`Outbox::record_sent`].
    pub(super) fn pop(&self) -> Option<Outgoing> {
        self.queue.borrow_mut().pop_front()
    }

    pub(super) fn record_sent(&self, sent: usize) {
        if sent > 0 {
            self.push_bytes.set(self.push_bytes.get() - sent);
            self.is_paused.update(|it| it && self.push_bytes.get() > 0);
            self.pushes_sent.notify_waiters();
        }
    }

    pub(super) fn release_records(&self) {
        self.is_paused.set(self.push_bytes.get() > 0);
        let mut queue = self.queue.borrow_mut();
        queue.iter_mut().for_each(Outgoing::release_records);
    }

    /// Removes all unsent frames, on close.
    pub(super) fn take(&self) -> VecDeque<Outgoing> {
        self.queue.take()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    /// Waits until pushes may be added.
    pub(super) async fn wait_for_push_capacity(&self) {
        while self.push_bytes.get() >= self.push_limit || self.is_paused.get() {
            self.pushes_sent.notified().await;
        }
    }
}

fn push_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Push(push) => push.payload.iter().map(Part::len).sum(),
        _ => 0,
    }
}
