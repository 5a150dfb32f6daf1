//! A connection's requests in flight, and the encoding of their responses.
//!
//! A produce needs no future: its entry waits for its partitions' results. Any other request that
//! waits is a future, which the connection's task polls. Their responses meet the subscriptions'
//! pushes in the outbox.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::Encoder;
use corelog_protocol::native::messages::ErrorResponse;
use corelog_runtime::{TurnHook, prefetch};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;

use super::connection::Connection;
use super::fetch::BegunFetch;
use super::outbox::{Outgoing, Reply};
use super::produce;
use super::request::{Completion, Started};
use super::server::Server;
use crate::blocked_write::ReleaseTimer;
use crate::future_slot::FutureSlot;
use crate::response_part::Part;
use crate::send_buffer::{SendBuffer, Unsent};
use crate::sender::{self, Requests, Responder, Sender};

/// The futures of a connection's requests.
pub(super) struct Running<'a, F> {
    connection: &'a Connection,
    run_fetch: fn(BegunFetch) -> F,
    /// Most connections have one fetch at a time. Further ones join `others`.
    fetch: FutureSlot<F>,
    others: RefCell<FuturesUnordered<LocalBoxFuture<'static, Completion>>>,
    /// The requests that came during a blocked write. They run after it, so that a peer that does not
    /// read causes no more responses.
    deferred: RefCell<Vec<LocalBoxFuture<'static, Completion>>>,
    /// Set while a response waits for an earlier fetch, which may be a long poll.
    release_timer: Cell<Option<Box<ReleaseTimer>>>,
}

impl<'a, F: Future<Output = Completion> + 'static> Running<'a, F> {
    pub(super) fn new(connection: &'a Connection, run_fetch: fn(BegunFetch) -> F) -> Self {
        Self {
            connection,
            run_fetch,
            fetch: FutureSlot::new(),
            others: RefCell::default(),
            deferred: RefCell::default(),
            release_timer: Cell::default(),
        }
    }

    #[inline]
    pub(super) fn add(&self, request: Started) {
        let is_blocked = || self.connection.sender.is_blocked.get();
        let future = match request {
            Started::Queued => return,
            Started::Fetch(begun) if !self.fetch.is_occupied() && !is_blocked() => {
                return self.fetch.fill(|| (self.run_fetch)(begun));
            }
            Started::Fetch(begun) => Box::pin((self.run_fetch)(begun)),
            Started::Running(future) => future,
        };
        match is_blocked() {
            true => self.deferred.borrow_mut().push(future),
            false => self.others.borrow().push(future),
        }
    }

    /// Frees the records of the responses that have waited too long for an earlier fetch.
    #[cold]
    fn poll_held_responses(&self, context: &mut Context<'_>, timer: Option<Box<ReleaseTimer>>) {
        let mut timer = timer.unwrap_or_else(|| Box::new(ReleaseTimer::new()));
        if timer
            .poll_due(context, &self.connection.server.router)
            .is_pending()
        {
            return self.release_timer.set(Some(timer));
        }
        let mut order = self.connection.fetch_order.borrow_mut();
        order.held_mut().for_each(Outgoing::release_records);
    }
}

impl<F: Future<Output = Completion> + 'static> Requests for Running<'_, F> {
    #[inline]
    fn poll(&self, context: &mut Context<'_>) -> bool {
        if let Some(completion) = self.fetch.poll(context) {
            completion.enqueue_reply(self.connection);
        }
        let mut others = self.others.borrow_mut();
        if !self.deferred.borrow().is_empty() && !self.connection.sender.is_blocked.get() {
            others.extend(self.deferred.take());
        }
        while !others.is_empty()
            && let Poll::Ready(Some(completion)) = others.poll_next_unpin(context)
        {
            completion.enqueue_reply(self.connection);
        }
        let timer = self.release_timer.take();
        let is_waiting = self.fetch.is_occupied() || !others.is_empty();
        if is_waiting && self.connection.fetch_order.borrow().has_held() {
            self.poll_held_responses(context, timer);
        }
        !self.connection.outbox.is_empty()
    }

    fn release_records(&self) {
        self.connection.outbox.release_records();
    }

    fn unanswered(&self) -> usize {
        let futures = usize::from(self.fetch.is_occupied()) + self.others.borrow().len();
        futures + self.deferred.borrow().len() + self.connection.produces.borrow().len()
    }
}

impl TurnHook for Connection {
    fn is_scheduled(&self) -> &Cell<bool> {
        &self.sender.is_scheduled
    }

    fn run(self: Rc<Self>) {
        sender::send_at_end_of_turn(&self);
    }

    fn prefetch(&self, depth: usize) {
        if depth == 0 {
            return prefetch(self);
        }
        let produces = self.produces.borrow();
        let Some(oldest) = produces.front() else {
            return;
        };
        if depth == 1 {
            prefetch(oldest);
            prefetch(&*self.flow);
            self.sender.prefetch_socket();
        } else {
            oldest.pending.prefetch(depth - 2);
        }
    }
}

impl Responder for Connection {
    fn server(&self) -> &Server {
        &self.server
    }

    fn sender(&self) -> &Sender {
        &self.sender
    }

    fn fill(self: &Rc<Self>, buffer: &mut SendBuffer) {
        produce::enqueue_completed(self);
        let shared = &self.server.shared;
        let mut encoder = shared.encoder.borrow_mut();
        while !buffer.is_full()
            && let Some(mut outgoing) = self.outbox.pop()
        {
            encode(&mut outgoing, &mut encoder, &mut buffer.bytes);
            match outgoing.reply {
                Reply::Produce(produce) => shared.produces.put(produce),
                Reply::Fetch(mut fetched) | Reply::Push(mut fetched) => {
                    buffer.push_records(&mut fetched.payload);
                    shared.fetch_replies.put(fetched);
                }
                Reply::ShareFetch(mut fetched) => buffer.push_records(&mut fetched.payload),
                _ => {}
            }
            buffer.responses.push(Unsent {
                in_flight: outgoing.in_flight,
                push_bytes: outgoing.push_bytes,
            });
        }
    }

    fn record_pushed(&self, bytes: usize) {
        self.outbox.record_sent(bytes);
    }

    fn owes_response(&self) -> bool {
        let produces = self.produces.borrow();
        let unacknowledged = produces.iter().filter(|it| it.sequence.is_none()).count();
        self.flow.requests_in_flight() > unacknowledged || !self.subscriptions.is_empty()
    }

    fn abandon(&self) {
        for produce in self.produces.take() {
            self.server.shared.produces.put(produce.pending);
        }
        drop((
            self.outbox.take(),
            self.produce_order.take(),
            self.fetch_order.take(),
        ));
    }
}

/// Appends the reply's header and table to `out`. Its payload must follow.
///
/// A reply above the limits of a frame becomes an error that says so.
fn encode(outgoing: &mut Outgoing, encoder: &mut Encoder, out: &mut BytesMut) {
    let frame = (outgoing.api, outgoing.correlation_id);
    let payload = outgoing.reply.payload().iter().map(Part::len).sum();
    let Err(error) = outgoing.reply.encode(frame, payload, encoder, out) else {
        return;
    };
    outgoing.reply = Reply::Error(ErrorResponse {
        code: ErrorCode::MessageTooLarge,
        message: format!("the reply is too large, ask for less at a time: {error}"),
    });
    outgoing
        .reply
        .encode(frame, 0, encoder, out)
        .expect("an error frame fits every limit");
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use corelog_protocol::native::{ApiKey, FrameLimits};
    use futures_util::FutureExt;

    use super::super::fetch::FetchReply;
    use super::super::outbox::Outbox;
    use super::*;
    use corelog_log::FetchPermit;
    use corelog_protocol::{PartitionIndex, TopicId};
    use corelog_replica::partition::{CopiedData, FetchedData};
    use corelog_types::TopicPartition;

    #[test]
    fn a_push_replaced_by_an_error_releases_its_bytes() {
        let data = CopiedData::new(Bytes::from_static(&[0; 100]), FetchPermit::default(), None);
        let mut push = Box::<FetchReply>::default();
        let id = TopicPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex::ZERO,
        };
        push.payload
            .push(Part::Records(id, FetchedData::Forwarded(data)));
        let push = Reply::Push(push);
        let outbox = Outbox::new(100);
        outbox.push(Outgoing::new((ApiKey::Subscribe.code(), 1), push, None));
        assert!(outbox.wait_for_push_capacity().now_or_never().is_none());

        let mut encoder = Encoder::new(FrameLimits {
            max_payload: 99,
            ..FrameLimits::default()
        });
        let mut outgoing = outbox.pop().expect("a push is queued");
        encode(&mut outgoing, &mut encoder, &mut BytesMut::new());
        assert!(matches!(outgoing.reply, Reply::Error(_)));
        outbox.record_sent(outgoing.push_bytes);
        assert!(outbox.wait_for_push_capacity().now_or_never().is_some());
    }
}
