//! The sender task: polls in-flight requests and writes their responses in request order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_protocol::kafka::KafkaApi;
use corelog_replica::partition::FetchedData;
use corelog_runtime::WriteHalf;
use futures_util::Stream;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesOrdered;

use super::connection::Connection;
use super::context::{Reply, Response};
use crate::close::{CloseMode, CloseReason};
use crate::flow::{FlowControl, InFlight};
use crate::produce_slot::ProduceSlot;
use crate::server::ProtocolConnection;
use crate::vectored::{BATCH_BYTES, send_slices};
use crate::wake::WakeSlot;

/// kafka-python discards a response that it reads together with the end of the stream, and would
/// report a wrong password as a lost connection.
const CLOSE_DELAY_AFTER_SASL_ERROR: Duration = Duration::from_millis(100);

/// A completed request.
pub(super) struct Finished {
    pub(super) response: Response,
    /// Released once the response is sent.
    pub(super) in_flight: InFlight,
}

/// A connection's in-flight requests, in arrival order.
#[derive(Default)]
pub(super) struct Requests {
    /// A produce that arrived while there was no other request.
    first: ProduceSlot<LocalBoxFuture<'static, Finished>>,
    /// Requests that finished before `first`.
    finished: RefCell<VecDeque<Finished>>,
    pending: RefCell<FuturesOrdered<LocalBoxFuture<'static, Finished>>>,
    /// The API of all these requests.
    api: Cell<Option<KafkaApi>>,
}

impl Requests {
    /// Adds a request, and wakes the sender if it has to poll it.
    pub(super) fn add(
        &self,
        api: KafkaApi,
        request: LocalBoxFuture<'static, Finished>,
        sender: &WakeSlot,
    ) {
        debug_assert!(
            self.can_pipeline(api) || self.len() == 0,
            "other requests run alone"
        );
        self.api.set(Some(api));
        if api == KafkaApi::Produce && self.len() == 0 {
            self.first.insert(request, sender);
        } else {
            self.pending.borrow_mut().push_back(request);
            sender.wake();
        }
    }

    /// Whether a request may start before the responses to those in flight are sent.
    pub(super) fn can_pipeline(&self, api: KafkaApi) -> bool {
        matches!(api, KafkaApi::Produce | KafkaApi::OffsetCommit)
            && (self.api.get() == Some(api) || self.len() == 0)
    }

    /// Drops all in-flight requests.
    pub(super) fn abandon(&self) {
        self.first.clear();
        drop((self.finished.take(), self.pending.take()));
    }

    fn len(&self) -> usize {
        usize::from(self.first.is_occupied())
            + self.finished.borrow().len()
            + self.pending.borrow().len()
    }

    /// Polls for the oldest request's result. The queue is borrowed, so requests must not access
    /// it.
    fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<Finished>> {
        let mut finished = self.finished.borrow_mut();
        let mut pending = self.pending.borrow_mut();
        let Poll::Ready(first) = self.first.poll_take(context) else {
            // Later produces hold their share of the receive budget until they are polled.
            while let Poll::Ready(Some(later)) = Pin::new(&mut *pending).poll_next(context) {
                finished.push_back(later);
            }
            return Poll::Pending;
        };
        match first.or_else(|| finished.pop_front()) {
            Some(oldest) => Poll::Ready(Some(oldest)),
            None => Pin::new(&mut *pending).poll_next(context),
        }
    }
}

/// Sends responses until the connection closes and has drained as its [`CloseMode`] requires.
/// Returns the socket if the connection migrates instead.
pub(super) async fn send_replies(
    connection: Rc<Connection>,
    requests: Rc<Requests>,
    mut socket: WriteHalf,
) -> Option<WriteHalf> {
    let mut batch = Batch::default();
    while poll_fn(|context| batch.poll_fill(&connection, &requests, context)).await == Next::Send {
        let flow = &connection.flow;
        let sent = match batch.single_slice() {
            Some(slice) => send_slices(flow, &mut socket, &mut [slice]).await,
            // Boxed, so that this path does not enlarge every sender's task.
            None if batch.bytes > 2 * BATCH_BYTES => {
                Box::pin(batch.send_in_steps(flow, &mut socket)).await
            }
            None => send_slices(flow, &mut socket, &mut batch.slices()).await,
        };
        flow.record_sending(false);
        batch.clear(&connection);
        if let Err(error) = sent {
            connection.close(CloseReason::SocketFailed(error));
        }
    }
    batch.clear(&connection);
    if !connection.flow.is_closing() {
        return Some(socket);
    }
    if connection.has_sasl_failed.get() {
        corelog_runtime::sleep(CLOSE_DELAY_AFTER_SASL_ERROR).await;
    }
    // An error only means that the peer has already disconnected.
    let _ = socket.shutdown_write();
    None
}

#[derive(PartialEq, Eq)]
enum Next {
    Send,
    Finish,
}

/// Responses sent in one vectored write.
#[derive(Default)]
struct Batch {
    replies: Vec<(Reply, InFlight)>,
    bytes: usize,
    /// A request closed the connection, so later ones get no response.
    is_broken: bool,
}

impl Batch {
    /// Collects finished responses and returns the sender's next step.
    fn poll_fill(
        &mut self,
        connection: &Connection,
        requests: &Requests,
        context: &mut Context<'_>,
    ) -> Poll<Next> {
        connection.flow.sender.park(context);
        while self.bytes < BATCH_BYTES
            && !self.is_broken
            && let Poll::Ready(Some(finished)) = requests.poll_next(context)
        {
            match finished.response {
                Response::Reply(reply) => self.push(connection, reply, finished.in_flight),
                Response::Nothing => {}
                Response::Close(close) => {
                    self.is_broken = true;
                    connection.close(close);
                }
                Response::Last(reply, close) => {
                    self.push(connection, reply, finished.in_flight);
                    self.is_broken = true;
                    connection.close(*close);
                }
            }
        }
        let close_mode = connection.flow.close_mode();
        if close_mode != Some(CloseMode::Abandon) && !self.replies.is_empty() {
            return Poll::Ready(Next::Send);
        }
        let is_finished = match close_mode {
            None => connection.is_migrating.get(),
            Some(CloseMode::Drain) => requests.len() == 0,
            Some(CloseMode::DrainWrites) => requests.len() == connection.flow.reads_in_flight(),
            Some(CloseMode::Flush | CloseMode::Abandon) => true,
        };
        match is_finished {
            true => Poll::Ready(Next::Finish),
            false => Poll::Pending,
        }
    }

    fn push(&mut self, connection: &Connection, reply: Reply, in_flight: InFlight) {
        self.bytes += reply.len();
        if reply.holds_records() {
            connection.flow.record_held();
        }
        self.replies.push((reply, in_flight));
    }

    /// The batch, if it is one short reply without records. This needs no allocation.
    fn single_slice(&self) -> Option<IoSlice<'_>> {
        let [(reply, _)] = self.replies.as_slice() else {
            return None;
        };
        match reply.pieces.as_slice() {
            [piece] if piece.len() <= BATCH_BYTES => Some(IoSlice::new(piece)),
            _ => None,
        }
    }

    fn slices(&self) -> Vec<IoSlice<'_>> {
        self.replies
            .iter()
            .flat_map(|(reply, _)| reply.io_slices())
            .collect()
    }

    /// Sends large replies, and releases each partition's records soon after the socket has taken
    /// them. A slow reader would otherwise hold all until its last byte.
    async fn send_in_steps(
        &mut self,
        flow: &FlowControl,
        socket: &mut WriteHalf,
    ) -> io::Result<()> {
        for (reply, _) in &mut self.replies {
            let mut pieces = reply.pieces.drain(..);
            let mut records = reply.records.iter_mut().map(std::mem::take);
            while pieces.len() > 0 {
                let mut step = Reply {
                    pieces: Vec::new(),
                    records: Vec::new(),
                };
                let mut bytes = 0;
                while bytes < BATCH_BYTES / 2
                    && let Some(piece) = pieces.next()
                {
                    let data = records.next().unwrap_or_default();
                    bytes += piece.len() + data.len();
                    step.pieces.push(piece);
                    step.records.push(data);
                }
                send_slices(flow, socket, &mut step.io_slices().collect::<Vec<_>>()).await?;
            }
        }
        Ok(())
    }

    fn clear(&mut self, connection: &Connection) {
        for (reply, _) in self.replies.drain(..) {
            match reply.holds_records() {
                true => connection.flow.record_released(),
                false => connection.flow.record_progress(),
            }
        }
        self.bytes = 0;
    }
}

impl Reply {
    fn len(&self) -> usize {
        self.slices().map(<[u8]>::len).sum()
    }

    fn holds_records(&self) -> bool {
        !self.records.is_empty()
    }

    /// The response in pieces of at most [`BATCH_BYTES`].
    fn io_slices(&self) -> impl Iterator<Item = IoSlice<'_>> {
        self.slices()
            .flat_map(|piece| piece.chunks(BATCH_BYTES))
            .map(IoSlice::new)
    }

    /// The response's encoded pieces, interleaved with its records.
    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let records = self.records.iter().map(Some).chain(std::iter::repeat(None));
        self.pieces
            .iter()
            .zip(records)
            .flat_map(|(piece, records)| {
                let records = records.into_iter().flat_map(FetchedData::slices);
                std::iter::once(&piece[..]).chain(records)
            })
    }
}
