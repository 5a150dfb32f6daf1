//! A connection's requests in flight, and their responses in request order.
//!
//! All requests in flight have the same API. A produce needs no future: its entry waits in the
//! queue of responses for its partitions' results. Any other request is a future, and joins that
//! queue when it has finished.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll};

use corelog_protocol::kafka::KafkaApi;
use corelog_runtime::{TurnHook, prefetch};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesOrdered;

use super::connection::Connection;
use super::context::Response;
use super::fetch::BegunFetch;
use super::request::Started;
use super::server::Server;
use crate::flow::InFlight;
use crate::future_slot::FutureSlot;
use crate::send_buffer::{SendBuffer, Unsent};
use crate::sender::{self, Requests, Responder, Sender};
use crate::server::ProtocolConnection;

/// A request with its response.
pub(super) struct Answered {
    pub(super) response: Response,
    /// Released once the response is sent.
    pub(super) in_flight: InFlight,
}

#[derive(Default)]
pub(super) struct Responses {
    queue: RefCell<VecDeque<Answered>>,
    /// The requests whose responses are not encoded yet, and their API.
    unanswered: Cell<usize>,
    api: Cell<Option<KafkaApi>>,
    /// A request closed the connection, so later ones get no response.
    is_broken: Cell<bool>,
}

impl Responses {
    /// Whether a request may start before the responses to those in flight are sent.
    pub(super) fn can_pipeline(&self, api: KafkaApi) -> bool {
        matches!(api, KafkaApi::Produce | KafkaApi::OffsetCommit)
            && (self.api.get() == Some(api) || self.unanswered.get() == 0)
    }

    /// Adds a request that needs no future.
    #[inline]
    pub(super) fn add(&self, api: KafkaApi, answered: Answered) {
        self.begin(api);
        self.queue.borrow_mut().push_back(answered);
    }

    fn begin(&self, api: KafkaApi) {
        let is_in_order = self.unanswered.get() == 0 || self.can_pipeline(api);
        assert!(is_in_order, "other requests run alone");
        self.api.set(Some(api));
        self.unanswered.set(self.unanswered.get() + 1);
    }

    #[inline]
    fn has_ready(&self) -> bool {
        self.queue
            .borrow()
            .front()
            .is_some_and(|it| self.is_ready(it))
    }

    #[inline]
    fn is_ready(&self, oldest: &Answered) -> bool {
        !self.is_broken.get()
            && match &oldest.response {
                Response::Produce(produce) => produce.is_complete(),
                _ => true,
            }
    }

    #[inline]
    fn pop_ready(&self) -> Option<Answered> {
        let mut queue = self.queue.borrow_mut();
        queue.front().filter(|oldest| self.is_ready(oldest))?;
        self.unanswered.set(self.unanswered.get() - 1);
        queue.pop_front()
    }

    /// Completed produces must not hold the receive budget while they wait for an earlier one.
    fn release_charges(&self) {
        for later in &mut *self.queue.borrow_mut() {
            if let Response::Produce(produce) = &mut later.response {
                produce.release_charge_if_complete();
            }
        }
    }
}

/// The futures of a connection's requests.
pub(super) struct Running<'a, F> {
    responses: &'a Responses,
    run_fetch: fn(BegunFetch) -> F,
    fetch: FutureSlot<F>,
    others: RefCell<FuturesOrdered<LocalBoxFuture<'static, Answered>>>,
}

impl<'a, F: Future<Output = Answered>> Running<'a, F> {
    pub(super) fn new(responses: &'a Responses, run_fetch: fn(BegunFetch) -> F) -> Self {
        Self {
            responses,
            run_fetch,
            fetch: FutureSlot::new(),
            others: RefCell::default(),
        }
    }

    #[inline]
    pub(super) fn add(&self, api: KafkaApi, request: Started) {
        match request {
            Started::Answered(answered) => return self.responses.add(api, answered),
            Started::Fetch(begun) => self.fetch.fill(|| (self.run_fetch)(begun)),
            Started::Running(future) => self.others.borrow_mut().push_back(future),
        }
        self.responses.begin(api);
    }
}

impl<F: Future<Output = Answered>> Requests for Running<'_, F> {
    #[inline]
    fn poll(&self, context: &mut Context<'_>) -> bool {
        let push = |answered| self.responses.queue.borrow_mut().push_back(answered);
        if let Some(answered) = self.fetch.poll(context) {
            push(answered);
        }
        let mut others = self.others.borrow_mut();
        while !others.is_empty()
            && let Poll::Ready(Some(answered)) = others.poll_next_unpin(context)
        {
            push(answered);
        }
        self.responses.has_ready()
    }

    fn unanswered(&self) -> usize {
        self.responses.unanswered.get()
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
        let queue = self.responses.queue.borrow();
        let Some(oldest) = queue.front() else { return };
        if depth == 1 {
            prefetch(oldest);
            prefetch(&*self.flow);
            self.sender.prefetch_socket();
        } else if let Response::Produce(produce) = &oldest.response {
            produce.prefetch(depth - 2);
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
        while !buffer.is_full()
            && let Some(Answered {
                response,
                in_flight,
            }) = self.responses.pop_ready()
        {
            let result = match response {
                Response::Produce(produce) => produce.encode(self, buffer),
                Response::Fetch(fetched) => fetched.encode(self, buffer),
                Response::Share(mut reply) => reply.encode(self, buffer),
                Response::Reply(reply) => {
                    buffer.push_encoded(reply);
                    Ok(())
                }
                Response::Close(close) => Err(*close),
                Response::Last(reply, close) => {
                    buffer.push_encoded(reply);
                    Err(*close)
                }
            };
            buffer.responses.push(Unsent {
                in_flight: Some(in_flight),
                push_bytes: 0,
            });
            if let Err(close) = result {
                self.responses.is_broken.set(true);
                self.close(close);
            }
        }
        if self.responses.unanswered.get() > 1 && !buffer.is_full() {
            self.responses.release_charges();
        }
    }

    fn owes_response(&self) -> bool {
        let queue = self.responses.queue.borrow();
        let needs_none = |it: &&Answered| matches!(&it.response, Response::Produce(produce) if produce.is_unacknowledged);
        self.flow.requests_in_flight() > queue.iter().filter(needs_none).count()
    }

    fn abandon(&self) {
        drop(self.responses.queue.take());
    }
}
