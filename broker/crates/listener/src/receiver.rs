//! Reads frames from a socket within the receive budget, for both protocols.

use std::future::{Future, poll_fn};
use std::io;
use std::mem::MaybeUninit;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use corelog_runtime::{Instant, ReadHalf, turn_time};

use super::close::CloseReason;
use super::flow::{FlowControl, InFlight};
use super::frame_buffer::{FrameBuffer, FrameCharge, Framing, HEAD_STEP};
use super::receive_budget::{ReceiveBudget, ReceiveCharge};
use super::watch::ReceiverState;

/// The most that [`discard_input`] throws away.
const MAX_DISCARDED_BYTES: usize = 1024 * 1024;
const DISCARD_CHUNK: usize = 16 * 1024;

/// Yield to the shard's other tasks after reading this much without blocking.
const YIELD_BYTES: usize = 1024 * 1024;
/// A connection also yields after this many small requests.
const YIELD_REQUESTS: usize = 64;
/// While other connections have requests, one that has this many in flight yields after as many small
/// produces. A commit takes several turns, and the connection would prolong each of them.
const BACKLOG_REQUESTS: usize = 16;

pub(super) struct Receiver<F> {
    flow: Rc<FlowControl>,
    budget: Rc<ReceiveBudget>,
    frames: FrameBuffer<F>,
    socket: ReadHalf,
    /// The current frame's share of the receive budget.
    charge: Option<ReceiveCharge>,
    /// Bytes read since the last yield, and a part of [`YIELD_BYTES`] for each request.
    bytes_since_yield: usize,
    /// That part for a request that is served in place.
    request_bytes: usize,
    /// Bytes received of a frame that is read in parts.
    in_parts: usize,
    /// That frame's length.
    parts_length: usize,
    /// See [`Receiver::arrived_at`].
    arrived_at: Instant,
}

/// What became of a small frame.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Served {
    Yes,
    /// The connection has something to do before it reads on.
    Last,
    /// It is still in the buffer, for the methods that can wait.
    No,
}

/// Admits a small request if that needs no waiting.
pub(super) struct Admission<'a> {
    flow: &'a Rc<FlowControl>,
    budget: &'a Rc<ReceiveBudget>,
    /// See [`Receiver::arrived_at`].
    pub(super) arrived_at: &'a mut Instant,
}

impl Admission<'_> {
    /// Like [`Receiver::admit`].
    #[inline]
    pub(super) fn try_admit(&self, bytes: usize) -> Option<(ReceiveCharge, InFlight)> {
        let may_begin = self.flow.has_capacity() && !self.flow.has_backpressure();
        let charge = may_begin.then(|| self.budget.try_charge(bytes))??;
        Some((charge, self.flow.begin_request(bytes, turn_time())))
    }
}

impl<F: Framing> Receiver<F> {
    pub(super) fn new(
        flow: Rc<FlowControl>,
        budget: Rc<ReceiveBudget>,
        frames: FrameBuffer<F>,
        socket: ReadHalf,
    ) -> Self {
        Self {
            flow,
            budget,
            frames,
            socket,
            charge: None,
            bytes_since_yield: 0,
            request_bytes: YIELD_BYTES / YIELD_REQUESTS,
            in_parts: 0,
            parts_length: 0,
            arrived_at: turn_time(),
        }
    }

    pub(super) fn into_parts(self) -> (FrameBuffer<F>, ReadHalf) {
        (self.frames, self.socket)
    }

    /// Reads small frames, and lends each to `serve` without a copy. Returns [`Served::No`] for a frame
    /// that is long, incomplete or malformed too, and once the connection is closing. Returns
    /// [`Served::Last`] when it is time to [yield](Self::maybe_yield).
    ///
    /// # Errors
    /// The stream ended or failed, or `serve` did.
    pub(super) fn serve_small_frames(
        &mut self,
        mut serve: impl FnMut(&[u8], &F, Admission<'_>) -> Result<Served, CloseReason>,
    ) -> impl Future<Output = Result<Served, CloseReason>> {
        poll_fn(move |context| {
            let mut has_read = false;
            let mut served = Served::Yes;
            while served == Served::Yes && !self.flow.is_closing() {
                if self.bytes_since_yield >= YIELD_BYTES {
                    served = Served::Last;
                    break;
                }
                if self.frames.unread() == 0 {
                    self.flow.record_reading(0);
                    self.flow.task.park(context);
                    let read = ready!(self.poll_read(context));
                    self.count(Some(read), 0)?;
                    has_read = true;
                }
                let Some((frame, framing)) = self.frames.small_frame() else {
                    break;
                };
                let admission = Admission {
                    flow: &self.flow,
                    budget: &self.budget,
                    arrived_at: &mut self.arrived_at,
                };
                let length = frame.len();
                served = serve(frame, framing, admission)?;
                if served != Served::No {
                    self.frames.skip(length);
                    self.bytes_since_yield += self.request_bytes;
                }
            }
            if has_read {
                self.frames.fit_short_read(self.budget.is_busy());
            }
            Poll::Ready(Ok(if served == Served::Last {
                served
            } else {
                Served::No
            }))
        })
    }

    /// Reads until `find` returns a value; `None` once the connection is closing.
    ///
    /// # Errors
    /// The stream ended, failed or is malformed, and the connection must close.
    pub(super) async fn read_until<T>(
        &mut self,
        mut find: impl FnMut(&mut FrameBuffer<F>) -> Result<Option<T>, CloseReason>,
    ) -> Result<Option<T>, CloseReason> {
        loop {
            if self.flow.is_closing() {
                return Ok(None);
            }
            if let Some(found) = find(&mut self.frames)? {
                self.bytes_since_yield += YIELD_BYTES / YIELD_REQUESTS;
                return Ok(Some(found));
            }
            if let Some(wanted) = self.frames.frame_charge()
                && self.charge_for(wanted).await.is_none()
            {
                return Ok(None);
            }
            if self.read().await?.is_none() {
                return Ok(None);
            }
        }
    }

    pub(super) fn frames(&mut self) -> &mut FrameBuffer<F> {
        &mut self.frames
    }

    /// Hands the current frame to the caller, which must read all of it with [`Receiver::fill`].
    /// `None` once the connection is closing.
    pub(super) async fn begin_parts(&mut self) -> Option<()> {
        self.in_parts = 0;
        let length = self.frames.begin_parts();
        self.parts_length = length;
        self.charge_for(FrameCharge::Whole { length }).await
    }

    /// Fills `part` with the frame's next bytes; `None` once the connection is closing.
    ///
    /// # Errors
    /// The stream ended or failed.
    pub(super) async fn fill(&mut self, mut part: impl BufMut) -> Result<Option<()>, CloseReason> {
        self.maybe_yield().await;
        self.in_parts += self.frames.move_to(&mut part);
        while part.has_remaining_mut() {
            self.flow.record_reading(self.in_parts);
            let read = self
                .flow
                .unless_closing(self.socket.read_buf(&mut part))
                .await;
            match self.count(read, self.in_parts)? {
                Some(count) => self.in_parts += count,
                None => return Ok(None),
            }
        }
        Ok(Some(()))
    }

    /// Like [`Receiver::fill`], but appends `limit` bytes, or the rest of the frame if that is less.
    pub(super) async fn append(
        &mut self,
        bytes: &mut BytesMut,
        limit: usize,
    ) -> Result<Option<()>, CloseReason> {
        let length = limit.min(self.missing_bytes());
        bytes.reserve(length);
        self.fill(BufMut::limit(bytes, length)).await
    }

    /// The bytes left of a frame that is read in parts.
    pub(super) fn missing_bytes(&self) -> usize {
        self.parts_length - self.in_parts
    }

    /// Releases the charge of a frame that was handled inline.
    pub(super) fn release_charge(&mut self) {
        self.charge = None;
    }

    /// When the last frame was read from the socket, where its timeout starts. It may have waited
    /// in the buffer since.
    pub(super) fn arrived_at(&self) -> Instant {
        self.arrived_at
    }

    /// Excludes the wait so far from the timeouts of the buffered frames.
    pub(super) fn restart_timeouts(&mut self) {
        self.arrived_at = turn_time();
    }

    /// Waits until the last frame, of `bytes`, may be processed; `None` once the connection is
    /// closing. The caller drops the charge once it has consumed the frame.
    pub(super) async fn admit(&mut self, bytes: usize) -> Option<(ReceiveCharge, InFlight)> {
        self.admit_by(bytes, None).await
    }

    /// Like [`Receiver::admit`], but waits for full queues only until `deadline`. The connection
    /// then still [has backpressure](FlowControl::has_backpressure), and must queue nothing.
    pub(super) async fn admit_by(
        &mut self,
        bytes: usize,
        deadline: Option<Instant>,
    ) -> Option<(ReceiveCharge, InFlight)> {
        let received = turn_time();
        if bytes > HEAD_STEP {
            self.charge
                .get_or_insert_with(|| self.budget.begin())
                .reserve_or_overdraw(bytes);
        }
        self.charge_for(FrameCharge::Whole { length: bytes })
            .await?;
        let charge = self.charge.take()?;
        debug_assert!(
            charge.bytes() >= bytes,
            "an admitted frame is charged in full"
        );
        if self.flow.has_backpressure() {
            // Boxed, so that this path does not enlarge every connection's task.
            self.flow
                .unless_closing(Box::pin(self.flow.wait_for_queues(deadline)))
                .await?;
        }
        let in_flight = self.flow.admit(bytes, received);
        Some((charge, self.flow.unless_closing(in_flight).await?))
    }

    /// Charges the current frame to the receive budget.
    async fn charge_for(&mut self, wanted: FrameCharge) -> Option<()> {
        let charge = self.charge.get_or_insert_with(|| self.budget.begin());
        let length = match wanted {
            FrameCharge::Part { bytes, .. } if charge.try_grow_to(bytes) => return Some(()),
            FrameCharge::Part { length, .. } | FrameCharge::Whole { length } => length,
        };
        if charge.bytes() < length {
            // The wait is not the peer's fault, so no timeout runs.
            self.flow.enter(ReceiverState::Muted);
            self.flow.unless_closing(charge.reserve(length)).await?;
        }
        Some(())
    }

    /// Lets the shard's other connections run, if this one has had its share of the turn.
    pub(super) async fn maybe_yield(&mut self) {
        if self.bytes_since_yield >= YIELD_BYTES {
            corelog_runtime::yield_now().await;
            if self.delays_others() {
                // The I/O that has just completed leads to an fsync, a write or responses. They
                // leave at the end of this turn, so it must be short.
                corelog_runtime::yield_now().await;
            }
            self.begin_share();
        }
    }

    /// Whether this connection has a backlog, and others hold some of the shard's receive budget.
    fn delays_others(&self) -> bool {
        let receiving = self.charge.as_ref().map_or(0, ReceiveCharge::bytes);
        self.flow.requests_in_flight() >= BACKLOG_REQUESTS
            && self.budget.in_use() > self.flow.bytes_in_flight() + receiving
    }

    fn begin_share(&mut self) {
        self.bytes_since_yield = 0;
        self.request_bytes = match self.delays_others() {
            true => YIELD_BYTES / BACKLOG_REQUESTS,
            false => YIELD_BYTES / YIELD_REQUESTS,
        };
    }

    async fn read(&mut self) -> Result<Option<usize>, CloseReason> {
        self.maybe_yield().await;
        let flow = Rc::clone(&self.flow);
        flow.record_reading(self.frames.unread());
        let read = flow
            .unless_closing(poll_fn(|context| self.poll_read(context)))
            .await;
        self.frames.fit_short_read(self.budget.is_busy());
        self.count(read, self.frames.unread())
    }

    /// Reads from the socket. An idle connection holds no buffer while it waits.
    #[inline]
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut read = self.socket.poll_readable(context)?.map(|()| Ok(0));
        if read.is_ready() {
            let charged = self.charge.as_ref().map_or(0, ReceiveCharge::bytes);
            let mut spare = self
                .frames
                .spare_capacity(charged, self.budget.is_exhausted());
            read = self.socket.poll_read(context, &mut spare);
        }
        if read.is_pending() {
            self.bytes_since_yield = 0;
            self.frames.release_unused_memory();
        }
        read
    }

    /// Accounts for a read's result. `begun` bytes of the frame had arrived before it.
    fn count(
        &mut self,
        read: Option<io::Result<usize>>,
        begun: usize,
    ) -> Result<Option<usize>, CloseReason> {
        match read {
            None => Ok(None),
            Some(Ok(0)) => Err(match begun {
                0 => CloseReason::PeerClosed,
                // The client was made to close, and sends that frame again.
                _ if self.flow.half_close.is_sent() => CloseReason::PeerClosed,
                received => CloseReason::Truncated { received },
            }),
            Some(Ok(count)) => {
                if self.bytes_since_yield == 0 {
                    self.begin_share();
                }
                self.bytes_since_yield += count;
                self.arrived_at = turn_time();
                Ok(Some(count))
            }
            Some(Err(error)) => Err(CloseReason::SocketFailed(error)),
        }
    }
}

/// Reads to the peer's end of stream and throws it away, within bounds.
///
/// Closing a socket with unread input sends a reset, which can destroy the last frame on its way
/// to the peer: tcp(7), RFC 1122 section 4.2.2.13.
pub(super) async fn discard_input(socket: &mut ReadHalf, limit: Duration) {
    let discarded = corelog_runtime::timeout(limit, async {
        let mut total = 0;
        while total < MAX_DISCARDED_BYTES {
            // On the stack: thousands of connections may wait here during a shutdown.
            let read = poll_fn(|context| {
                let mut discarded = [MaybeUninit::<u8>::uninit(); DISCARD_CHUNK];
                socket.poll_read(context, &mut &mut discarded[..])
            });
            match read.await {
                Ok(0) | Err(_) => return,
                Ok(count) => total += count,
            }
        }
    });
    // Past either bound the peer gets its reset.
    let _ = discarded.await;
}
