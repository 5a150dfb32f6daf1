//! The sender task: polls in-flight requests and writes their responses.
//!
//! All ready responses go out in one vectored write. Their tables share one buffer, interleaved
//! with zero-copy slices of the log. While a write is pending, further responses accumulate for the
//! next.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io::IoSlice;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::ErrorResponse;
use corelog_protocol::native::{ApiKey, Encoder};
use corelog_replica::partition::FetchedData;
use corelog_runtime::WriteHalf;
use futures_util::Stream;
use futures_util::stream::FuturesUnordered;

use super::connection::Connection;
use super::outbox::{Outgoing, Reply};
use super::request::Completion;
use crate::close::{CloseMode, CloseReason};
use crate::produce_slot::ProduceSlot;
use crate::server::ProtocolConnection;
use crate::vectored::{BATCH_BYTES, MAX_SLICES, send_slices};
use crate::wake::WakeSlot;

/// The table buffer is freed after a batch if it has grown beyond this.
const KEPT_TABLE_BYTES: usize = 64 * 1024;

/// A connection's in-flight requests.
pub(super) struct RequestSet<F: Future> {
    produce: ProduceSlot<F>,
    others: RefCell<FuturesUnordered<F>>,
}

impl<F: Future> Default for RequestSet<F> {
    fn default() -> Self {
        Self {
            produce: ProduceSlot::default(),
            others: RefCell::new(FuturesUnordered::new()),
        }
    }
}

impl<F: Future<Output = Completion>> RequestSet<F> {
    /// Adds a request, and wakes the sender if it has to poll it.
    pub(super) fn add(&self, api: Option<ApiKey>, request: F, sender: &WakeSlot) {
        if api == Some(ApiKey::Produce) && !self.produce.is_occupied() {
            self.produce.insert(request, sender);
        } else {
            self.others.borrow().push(request);
            sender.wake();
        }
    }

    fn len(&self) -> usize {
        usize::from(self.produce.is_occupied()) + self.others.borrow().len()
    }

    /// Polls for a finished request. The set is borrowed, so requests must not access it.
    fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<Completion>> {
        let produce = self.produce.poll_take(context);
        if matches!(produce, Poll::Ready(Some(_))) {
            return produce;
        }
        match Pin::new(&mut *self.others.borrow_mut()).poll_next(context) {
            Poll::Ready(None) => produce,
            other => other,
        }
    }
}

/// Sends responses until the connection closes and has drained as its [`CloseMode`] requires.
pub(super) async fn send_replies<F: Future<Output = Completion>>(
    connection: Rc<Connection>,
    requests: Rc<RequestSet<F>>,
    mut socket: WriteHalf,
) {
    let mut batch = Batch::default();
    while poll_fn(|context| poll_outbox(&connection, &requests, context)).await == Next::Send {
        batch.fill(&connection);
        let flow = &connection.flow;
        let sent = match batch.single_slice() {
            Some(slice) => send_slices(flow, &mut socket, &mut [slice]).await,
            None => send_slices(flow, &mut socket, &mut batch.slices()).await,
        };
        flow.record_sending(false);
        batch.clear(&connection);
        if let Err(error) = sent {
            connection.close(CloseReason::SocketFailed(error));
        }
    }
    // An error only means that the peer has already disconnected.
    let _ = socket.shutdown_write();
}

#[derive(PartialEq, Eq)]
enum Next {
    Send,
    Finish,
}

/// Moves every finished request's reply to the outbox, and says what to do next.
fn poll_outbox<F: Future<Output = Completion>>(
    connection: &Connection,
    requests: &RequestSet<F>,
    context: &mut Context<'_>,
) -> Poll<Next> {
    connection.flow.sender.park(context);
    while let Poll::Ready(Some(completion)) = requests.poll_next(context) {
        completion.enqueue_reply(connection);
    }
    let close_mode = connection.flow.close_mode();
    if close_mode != Some(CloseMode::Abandon) && !connection.outbox.is_empty() {
        return Poll::Ready(Next::Send);
    }
    let is_finished = match close_mode {
        None => false,
        Some(CloseMode::Drain) => requests.len() == 0,
        Some(CloseMode::DrainWrites) => requests.len() == connection.flow.reads_in_flight(),
        Some(CloseMode::Flush | CloseMode::Abandon) => true,
    };
    if is_finished {
        Poll::Ready(Next::Finish)
    } else {
        Poll::Pending
    }
}

/// Responses sent in one vectored write. The buffers are reused.
#[derive(Default)]
struct Batch {
    replies: Vec<Outgoing>,
    /// Header and table of each reply, one after the other.
    tables: BytesMut,
    /// Where each reply's part of `tables` ends.
    table_ends: Vec<usize>,
}

impl Batch {
    fn fill(&mut self, connection: &Connection) {
        let mut encoder = connection.server.shared.encoder.borrow_mut();
        let mut bytes = 0;
        let mut slices = 0;
        while bytes < BATCH_BYTES
            && slices < MAX_SLICES
            && let Some(mut outgoing) = connection.outbox.pop()
        {
            let start = self.tables.len();
            bytes += encode(&mut outgoing, &mut encoder, &mut self.tables);
            bytes += self.tables.len() - start;
            slices += 1 + outgoing.reply.payload().len();
            self.table_ends.push(self.tables.len());
            self.replies.push(outgoing);
        }
    }

    /// The batch, if no reply has records. This needs no allocation.
    fn single_slice(&self) -> Option<IoSlice<'_>> {
        let holds_records = self.replies.iter().any(|it| it.holds_records);
        (!holds_records).then(|| IoSlice::new(&self.tables))
    }

    /// The batch in order, in pieces of at most [`BATCH_BYTES`]. Tables of replies without payload
    /// lie side by side and are one piece.
    fn slices(&self) -> Vec<IoSlice<'_>> {
        debug_assert_eq!(
            self.replies.len(),
            self.table_ends.len(),
            "one table per reply"
        );
        let mut slices = Vec::with_capacity(2 * self.replies.len() + 1);
        let mut tables = 0..0;
        for (outgoing, &table_end) in self.replies.iter().zip(&self.table_ends) {
            tables.end = table_end;
            for piece in outgoing
                .reply
                .payload()
                .iter()
                .flat_map(FetchedData::slices)
            {
                if !tables.is_empty() {
                    slices.push(IoSlice::new(&self.tables[tables.clone()]));
                    tables.start = tables.end;
                }
                slices.extend(piece.chunks(BATCH_BYTES).map(IoSlice::new));
            }
        }
        if !tables.is_empty() {
            slices.push(IoSlice::new(&self.tables[tables]));
        }
        slices
    }

    fn clear(&mut self, connection: &Connection) {
        for outgoing in self.replies.drain(..) {
            connection.record_sent(&outgoing);
        }
        self.table_ends.clear();
        self.tables.clear();
        if self.tables.capacity() > KEPT_TABLE_BYTES {
            self.tables = BytesMut::new();
        }
    }
}

/// Appends the reply's header and table to `out`; returns the length of the payload to follow.
///
/// A reply above the limits of a frame becomes an error that says so.
fn encode(outgoing: &mut Outgoing, encoder: &mut Encoder, out: &mut BytesMut) -> usize {
    let frame = (outgoing.api, outgoing.correlation_id);
    let payload = outgoing.reply.payload().iter().map(FetchedData::len).sum();
    let Err(error) = outgoing.reply.encode(frame, payload, encoder, out) else {
        return payload;
    };
    outgoing.reply = Reply::Error(ErrorResponse {
        code: ErrorCode::MessageTooLarge,
        message: format!("the reply is too large, ask for less at a time: {error}"),
    });
    outgoing
        .reply
        .encode(frame, 0, encoder, out)
        .expect("an error frame fits every limit");
    0
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use corelog_protocol::native::{FetchResponse, FrameLimits};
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
        outbox.record_sent(&outgoing);
        assert!(outbox.wait_for_push_capacity().now_or_never().is_some());
    }
}
