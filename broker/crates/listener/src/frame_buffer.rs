//! Splits a connection's byte stream into frames, for both protocols.
//!
//! Invariants:
//! - nothing is allocated for a frame until its length has been checked against the limits;
//! - spare capacity never exceeds the largest of 64 KiB, the bytes received of this frame, and the
//!   connection's previous frame. A client that claims 100 MiB must send them, while steady large
//!   frames are read without reallocation;
//! - a frame may be read [in parts](FrameBuffer::begin_parts) only if it is at most twice as long
//!   as the previous one.

use std::cell::RefCell;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::close::CloseReason;

/// The read size when the frame's length is unknown or not yet trusted.
pub(super) const READ_STEP: usize = 64 * 1024;
/// A partial frame below this size is moved to an exact-size buffer while the socket is idle.
const SMALL_REMAINDER: usize = 4 * 1024;
/// The first read of a frame that may be read in parts; small, because these bytes are copied. A
/// connection may buffer this much without charging the receive budget.
pub(super) const HEAD_STEP: usize = 4 * 1024;
const _: () = assert!(HEAD_STEP <= READ_STEP);
/// The most to allocate before a header arrives, however long the previous frame was.
const MAX_PREALLOCATION: usize = 2 * 1024 * 1024;

thread_local! {
    /// An empty buffer of `READ_STEP` bytes. A connection with small requests needs one only during
    /// each read, so a shard's connections share it.
    static SPARE_BUFFER: RefCell<BytesMut> = RefCell::default();
}

/// How much of the current frame to charge to the shard's receive budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameCharge {
    Whole {
        length: usize,
    },
    /// The bytes received, plus capacity for the next read.
    Part {
        bytes: usize,
        length: usize,
    },
}

/// A protocol's frame boundaries.
pub(super) trait Framing {
    type Frame;

    /// The length of the frame that starts with `bytes`; `None` if more bytes are needed. Called
    /// repeatedly until the frame is complete.
    ///
    /// # Errors
    /// The bytes do not start a valid frame. The stream is then unusable.
    fn frame_length(&mut self, bytes: &[u8]) -> Result<Option<usize>, CloseReason>;

    /// Splits a complete frame into its parts.
    fn cut(&mut self, frame: Bytes) -> Self::Frame;

    /// Ends a complete frame that was served in place.
    fn skip(&mut self) {}
}

#[derive(Debug)]
pub(super) struct FrameBuffer<F> {
    buffer: BytesMut,
    framing: F,
    /// The current frame's length, once known.
    frame_length: Option<usize>,
    /// The previous frame's length, which bounds how far a claimed length is trusted.
    last_frame: usize,
    /// The next frame is likely to be taken in parts.
    expects_parts: bool,
    /// The longest frame allowed, until the client has logged in.
    login_limit: Option<usize>,
}

impl<F: Framing> FrameBuffer<F> {
    /// `buffer` holds any bytes already read from the socket.
    pub(super) fn new(buffer: BytesMut, framing: F) -> Self {
        Self {
            buffer,
            framing,
            frame_length: None,
            last_frame: 0,
            expects_parts: false,
            login_limit: None,
        }
    }

    /// The next whole frame, or `None` until more bytes arrive.
    ///
    /// # Errors
    /// As [`Framing::frame_length`].
    pub(super) fn next_frame(&mut self) -> Result<Option<F::Frame>, CloseReason> {
        self.frame_length = self.framing.frame_length(&self.buffer)?;
        if let Some((length, max)) = self.frame_length.zip(self.login_limit)
            && length > max
        {
            return Err(CloseReason::TooLongBeforeLogin { length, max });
        }
        match self.frame_length {
            Some(length) if length <= self.buffer.len() => {
                let frame = self.buffer.split_to(length).freeze();
                self.frame_length = None;
                self.last_frame = length;
                Ok(Some(self.framing.cut(frame)))
            }
            _ => Ok(None),
        }
    }

    /// The next frame, if it is whole, valid and short enough to be served in place.
    #[inline]
    pub(super) fn small_frame(&mut self) -> Option<(&[u8], &F)> {
        let length = self.framing.frame_length(&self.buffer).ok()??;
        let is_small = length <= HEAD_STEP && self.login_limit.is_none();
        Some((
            self.buffer.get(..length).filter(|_| is_small)?,
            &self.framing,
        ))
    }

    /// Drops the [small frame](Self::small_frame) of this `length`.
    #[inline]
    pub(super) fn skip(&mut self, length: usize) {
        self.framing.skip();
        (self.last_frame, self.expects_parts) = (length, false);
        match length == self.buffer.len() {
            true => Self::give_back(&mut self.buffer),
            false => self.buffer.advance(length),
        }
    }

    pub(super) fn framing(&mut self) -> &mut F {
        &mut self.framing
    }

    /// While there is a limit, no frame is taken in parts, so none reaches a log's memory.
    pub(super) fn set_login_limit(&mut self, limit: Option<usize>) {
        self.login_limit = limit;
    }

    pub(super) fn expect_parts(&mut self, expects_parts: bool) {
        self.expects_parts = expects_parts;
    }

    /// The bytes received of the current frame, if it is at most twice as long as the previous one.
    pub(super) fn begun_frame(&self) -> Option<&[u8]> {
        (self.frame_length? <= 2 * self.last_frame && self.login_limit.is_none())
            .then_some(&self.buffer)
    }

    /// Hands the [current frame](Self::begun_frame) to the caller, which must consume all of it,
    /// first from this buffer and then from the socket. Returns its length.
    pub(super) fn begin_parts(&mut self) -> usize {
        debug_assert!(
            self.begun_frame().is_some(),
            "the frame is at most twice as long as the last"
        );
        self.last_frame = self.frame_length.take().expect("a frame is begun");
        self.last_frame
    }

    /// Moves as many buffered bytes as fit into `part`.
    pub(super) fn move_to(&mut self, part: &mut impl BufMut) -> usize {
        let count = part.remaining_mut().min(self.buffer.len());
        part.put_slice(&self.buffer[..count]);
        self.buffer.advance(count);
        count
    }

    /// The buffer for the next read. `charged` bytes of the current frame are charged to the
    /// receive budget. While the budget `is_exhausted`, the read is limited to about that size.
    pub(super) fn spare_capacity(&mut self, charged: usize, is_exhausted: bool) -> impl BufMut {
        let is_limited = match self.frame_length {
            Some(length) => is_exhausted || (1..length).contains(&charged),
            None => is_exhausted || self.expects_parts && self.buffer.is_empty(),
        };
        let allowed = charged.max(HEAD_STEP).saturating_sub(self.buffer.len());
        if is_limited && allowed > 0 {
            let read_size = allowed.min(self.step());
            self.reserve(read_size);
            return (&mut self.buffer).limit(read_size);
        }
        self.buffer_with_capacity().limit(usize::MAX)
    }

    /// `None` between frames, and until [`HEAD_STEP`] bytes of a frame have arrived.
    ///
    /// A frame no longer than the previous one is charged in full. A longer one is charged in
    /// proportion to the bytes received, so that false length claims cannot starve other
    /// connections.
    pub(super) fn frame_charge(&self) -> Option<FrameCharge> {
        let (length, arrived) = (self.frame_length?, self.buffer.len());
        let bytes = length.min(2 * arrived);
        (arrived >= HEAD_STEP).then_some(match length <= self.last_frame {
            true => FrameCharge::Whole { length },
            false => FrameCharge::Part { bytes, length },
        })
    }

    /// Reserves capacity for the next read and returns the buffer.
    pub(super) fn buffer_with_capacity(&mut self) -> &mut BytesMut {
        let read_size = match self.frame_length {
            Some(length) => (length - self.buffer.len()).min(self.step()),
            // Reuse the capacity left over from the previous small frame.
            None if self.last_frame < SMALL_REMAINDER && self.buffer.capacity() > READ_STEP / 2 => {
                SMALL_REMAINDER
            }
            // Size the buffer like the previous frame, so that a steady producer's next frame takes
            // one allocation and, if it has arrived, one read.
            None => READ_STEP.max(self.last_frame.min(MAX_PREALLOCATION)),
        };
        self.reserve(read_size);
        &mut self.buffer
    }

    /// Shrinks the buffer while the socket is idle, so that memory stays proportional to the bytes
    /// received.
    pub(super) fn release_unused_memory(&mut self) {
        if self.buffer.len() < SMALL_REMAINDER && self.buffer.capacity() > 2 * SMALL_REMAINDER {
            self.shrink_to_fit();
        }
    }

    /// Called after a read. A frame keeps its whole allocation alive but is charged only for its
    /// length, so the bytes of a short read are copied to an allocation of their own size. Longer
    /// copies are worth their time only while many requests hold memory.
    pub(super) fn fit_short_read(&mut self, is_budget_busy: bool) {
        let longest = if is_budget_busy {
            READ_STEP / 2
        } else {
            SMALL_REMAINDER
        };
        let length = self.buffer.len();
        if self.frame_length.unwrap_or(0).max(length) < longest
            && self.buffer.capacity() > 2 * length
        {
            self.shrink_to_fit();
        }
    }

    /// Bytes of a frame that is not whole yet.
    pub(super) fn unread(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the bytes after the last complete frame.
    pub(super) fn into_unread(self) -> BytesMut {
        self.buffer
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    fn shrink_to_fit(&mut self) {
        let fitted = BytesMut::from(&self.buffer[..]);
        Self::give_back(&mut std::mem::replace(&mut self.buffer, fitted));
    }

    /// Leaves `buffer` without memory.
    #[inline]
    fn give_back(buffer: &mut BytesMut) {
        buffer.clear();
        if buffer.try_reclaim(READ_STEP) && buffer.capacity() == READ_STEP {
            SPARE_BUFFER.with_borrow_mut(|spare| std::mem::swap(spare, buffer));
            if buffer.capacity() == 0 {
                return;
            }
        }
        *buffer = BytesMut::new();
    }

    /// Makes space for a read of up to `read_size` bytes. `BytesMut` doubles, which could allocate twice
    /// a frame's length. So a long frame's buffer grows through a quarter and a half to its length.
    fn reserve(&mut self, read_size: usize) {
        if read_size == READ_STEP && self.buffer.capacity() == 0 {
            SPARE_BUFFER.with_borrow_mut(|spare| {
                if spare.capacity() > 0 {
                    std::mem::swap(spare, &mut self.buffer);
                }
            });
        }
        let Some(mut capacity) = self
            .frame_length
            .filter(|length| *length > MAX_PREALLOCATION)
        else {
            return self.buffer.reserve(read_size);
        };
        if self.buffer.len() == self.buffer.capacity() {
            while capacity > self.buffer.len() + self.step() {
                capacity = capacity.div_ceil(2);
            }
            let mut grown = BytesMut::with_capacity(capacity);
            grown.extend_from_slice(&self.buffer);
            self.buffer = grown;
        }
    }

    fn step(&self) -> usize {
        READ_STEP.max(self.buffer.len()).max(self.last_frame)
    }
}
