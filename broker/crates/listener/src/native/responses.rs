//! A connection's requests in flight, and the encoding of their responses.
//!
//! A produce is data, which waits for its outcomes. Any other request that waits is a future, which the
//! connection's task polls. Their responses meet the subscriptions' pushes in the outbox.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::Encoder;
use corelog_protocol::native::messages::ErrorResponse;
use corelog_replica::partition::FetchedData;
use corelog_runtime::TurnHook;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::connection::Connection;
use super::outbox::{Outgoing, Reply};
use super::produce;
use super::request::Completion;
use super::server::Server;
use crate::send_buffer::{SendBuffer, Unsent};
use crate::sender::{self, Requests, Responder, Sender};

/// The futures of a connection's requests.
pub(super) struct Running<'a, F> {
    connection: &'a Connection,
    futures: RefCell<FuturesUnordered<F>>,
}

impl<'a, F> Running<'a, F> {
    pub(super) fn new(connection: &'a Connection) -> Self {
        Self {
            connection,
            futures: RefCell::new(FuturesUnordered::new()),
        }
    }

    pub(super) fn add(&self, request: F) {
        self.futures.borrow().push(request);
    }
}

impl<F: Future<Output = Completion>> Requests for Running<'_, F> {
    #[inline]
    fn poll(&self, context: &mut Context<'_>) -> bool {
        let mut futures = self.futures.borrow_mut();
        while !futures.is_empty()
            && let Poll::Ready(Some(completion)) = futures.poll_next_unpin(context)
        {
            completion.enqueue_reply(self.connection);
        }
        !self.connection.outbox.is_empty()
    }

    fn unanswered(&self) -> usize {
        self.futures.borrow().len() + self.connection.produces.borrow().len()
    }
}

impl TurnHook for Connection {
    fn is_scheduled(&self) -> &Cell<bool> {
        &self.sender.is_scheduled
    }

    fn run(self: Rc<Self>) {
        sender::send_at_end_of_turn(&self);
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
                Reply::Fetch(_, payload) | Reply::Push(_, payload) => {
                    payload.into_iter().for_each(|it| buffer.push_records(it));
                }
                _ => {}
            }
            buffer.responses.push(Unsent {
                in_flight: outgoing.in_flight,
                holds_records: outgoing.holds_records,
                push_bytes: outgoing.push_bytes,
            });
        }
    }

    fn record_pushed(&self, bytes: usize) {
        self.outbox.record_sent(bytes);
    }

    fn abandon(&self) {
        drop((
            self.produces.take(),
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
    let payload = outgoing.reply.payload().iter().map(FetchedData::len).sum();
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
    use corelog_protocol::native::{ApiKey, FetchResponse, FrameLimits};
    use futures_util::FutureExt;

    use super::super::outbox::Outbox;
    use super::*;
    use corelog_log::FetchPermit;
    use corelog_replica::partition::CopiedData;

    #[test]
    fn a_push_replaced_by_an_error_releases_its_bytes() {
        let data = CopiedData::new(Bytes::from_static(&[0; 100]), FetchPermit::default(), None);
        let response = FetchResponse {
            partitions: Vec::new(),
        };
        let push = Reply::Push(response, vec![FetchedData::Forwarded(data)]);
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
