//! Bytes of a socket in, whole frames out, in either dialect.
//!
//! One per connection, on the core that serves it. Invariants:
//! - nothing is set aside for a frame before its length was checked against the limits;
//! - room grows with bytes received: never more than the greatest of 64 KiB, what has arrived of
//!   this frame, and the length of the last whole frame of this connection. A header that
//!   promises 100 MiB costs its sender the sending of them, while a producer of large frames has
//!   each read straight into its place;
//! - a frame may be taken [in parts](FrameBuffer::begin_parts) if it is at most twice as long as the last.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::close::Close;

/// Room for a read when nothing is known of what comes, and the step of a stranger's frame.
pub(super) const READ_STEP: usize = 64 * 1024;
/// A part of a frame this short is copied to a buffer of its size while the rest is awaited.
const SMALL_REMAINDER: usize = 4 * 1024;
/// The first read of a frame that may be taken in parts: little, since what it brings of them is copied.
/// A connection may hold so much of a frame without a charge.
pub(super) const HEAD_STEP: usize = 4 * 1024;
/// The most room made ahead of a header, however long the last frame was.
const MAX_ROOM_AHEAD: usize = 2 * 1024 * 1024;

/// What the frame under way counts for in the shard's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameCharge {
    Whole {
        length: usize,
    },
    /// What has arrived, and room for the next read.
    Part {
        bytes: usize,
        length: usize,
    },
}

/// How a dialect tells where a frame ends.
pub(super) trait Framing {
    type Frame;

    /// The length of the frame that begins with `bytes`; `None` while they do not tell. Asked again as bytes arrive, until
    /// the frame is whole.
    ///
    /// # Errors
    /// The bytes are the beginning of no frame. After that the stream is of no more use.
    fn frame_length(&mut self, bytes: &[u8]) -> Result<Option<usize>, Close>;

    /// Takes a whole frame apart.
    fn cut(&mut self, frame: Bytes) -> Self::Frame;
}

#[derive(Debug)]
pub(super) struct FrameBuffer<F> {
    buffer: BytesMut,
    framing: F,
    /// Of the frame under way, once it is known.
    frame_length: Option<usize>,
    /// Length of the last whole frame: what this connection has shown that it delivers.
    last_frame: usize,
    /// The next frame is likely to be taken in parts.
    expects_parts: bool,
}

impl<F: Framing> FrameBuffer<F> {
    /// Goes on with bytes that were read before.
    pub(super) fn new(buffer: BytesMut, framing: F) -> Self {
        Self {
            buffer,
            framing,
            frame_length: None,
            last_frame: 0,
            expects_parts: false,
        }
    }

    /// The next whole frame, or `None` until more bytes arrive.
    ///
    /// # Errors
    /// As [`Framing::frame_length`].
    pub(super) fn next_frame(&mut self) -> Result<Option<F::Frame>, Close> {
        self.frame_length = self.framing.frame_length(&self.buffer)?;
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

    pub(super) fn framing(&mut self) -> &mut F {
        &mut self.framing
    }

    /// Says whether the next frame is likely to be taken in parts.
    pub(super) fn expect_parts(&mut self, expects_parts: bool) {
        self.expects_parts = expects_parts;
    }

    /// What has arrived of the frame under way, if the connection has shown that it delivers such frames.
    pub(super) fn begun_frame(&self) -> Option<&[u8]> {
        (self.frame_length? <= 2 * self.last_frame).then_some(&self.buffer)
    }

    /// Leaves the [begun frame](Self::begun_frame) to the caller, who takes all of its bytes, from here and then
    /// from the socket. Returns its length.
    pub(super) fn begin_parts(&mut self) -> usize {
        self.last_frame = self.frame_length.take().expect("a frame is begun");
        self.last_frame
    }

    /// Moves what has arrived to `part`, as far as it has room.
    pub(super) fn move_to(&mut self, part: &mut impl BufMut) -> usize {
        let count = part.remaining_mut().min(self.buffer.len());
        part.put_slice(&self.buffer[..count]);
        self.buffer.advance(count);
        count
    }

    /// Where the next read goes. The frame under way is `charged` with so many bytes. While the shard's budget
    /// `is_spent`, a read brings little more than that.
    pub(super) fn room(&mut self, charged: usize, is_spent: bool) -> impl BufMut {
        let is_limited = match self.frame_length {
            Some(length) => is_spent || (1..length).contains(&charged),
            None => is_spent || self.expects_parts && self.buffer.is_empty(),
        };
        let allowed = charged.max(HEAD_STEP).saturating_sub(self.buffer.len());
        if is_limited && allowed > 0 {
            let room = allowed.min(self.step());
            self.buffer.reserve(room);
            return (&mut self.buffer).limit(room);
        }
        self.buffer_with_room().limit(usize::MAX)
    }

    /// `None` between frames, and until [`HEAD_STEP`] bytes of one have arrived.
    ///
    /// A connection that has shown that it delivers such frames is charged for the whole of it. Who only promises is
    /// charged by what has arrived: otherwise a thousand promises would keep everybody else waiting.
    pub(super) fn frame_charge(&self) -> Option<FrameCharge> {
        let (length, arrived) = (self.frame_length?, self.buffer.len());
        let bytes = length.min(2 * arrived);
        (arrived >= HEAD_STEP).then_some(match length <= self.last_frame {
            true => FrameCharge::Whole { length },
            false => FrameCharge::Part { bytes, length },
        })
    }

    /// The buffer with room for the next read.
    pub(super) fn buffer_with_room(&mut self) -> &mut BytesMut {
        let room = match self.frame_length {
            Some(length) => (length - self.buffer.len()).min(self.step()),
            // What the last small frame has left will do for the next.
            None if self.last_frame < SMALL_REMAINDER && self.buffer.capacity() > READ_STEP / 2 => {
                SMALL_REMAINDER
            }
            // The beginning of a frame: as much as the last one had, so that a steady producer's
            // next frame is read into one piece of memory, with one call if it is there.
            None => READ_STEP.max(self.last_frame.min(MAX_ROOM_AHEAD)),
        };
        self.buffer.reserve(room);
        &mut self.buffer
    }

    /// Gives memory back while the peer is silent: what is kept is in proportion to what it sent.
    pub(super) fn release_unused_memory(&mut self) {
        if self.buffer.len() < SMALL_REMAINDER && self.buffer.capacity() > 2 * SMALL_REMAINDER {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
    }

    /// Bytes of a frame that is not whole yet.
    pub(super) fn unread(&self) -> usize {
        self.buffer.len()
    }

    /// What came behind the last whole frame.
    pub(super) fn into_unread(self) -> BytesMut {
        self.buffer
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    fn step(&self) -> usize {
        READ_STEP.max(self.buffer.len()).max(self.last_frame)
    }
}
