//! Encoded responses on their way to a socket. Records and long responses are spliced in without a
//! copy, and each is released once the socket has taken it.

use std::io::{self, IoSlice};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use corelog_protocol::kafka::{WriteError, Writer};
use corelog_replica::partition::FetchedData;
use corelog_runtime::WriteHalf;
use smallvec::SmallVec;

use super::flow::InFlight;
use super::spares::{Reusable, clear};

/// The most bytes per write. The peer must read this much within the send timeout.
pub(super) const BATCH_BYTES: usize = 1024 * 1024;
/// Linux takes at most this many slices in one call: `UIO_MAXIOV`, readv(2).
const MAX_SLICES: usize = 1024;
/// An encoded response up to this size is copied.
const MAX_COPIED_BYTES: usize = 1024;

#[derive(Default)]
pub(super) struct SendBuffer {
    pub(super) bytes: BytesMut,
    /// The position in `bytes` of each of `parts`.
    gaps: Vec<usize>,
    parts: Vec<Part>,
    part_bytes: usize,
    pub(super) responses: Vec<Unsent>,
    sent: Cursor,
}

/// What a response holds until it is sent.
pub(super) struct Unsent {
    /// `None` for a native push or final frame.
    #[expect(dead_code, reason = "held for what its drop does")]
    pub(super) in_flight: Option<InFlight>,
    /// Whether it pins fetch memory.
    pub(super) holds_records: bool,
    /// Its bytes of a native connection's limit for pushes.
    pub(super) push_bytes: usize,
}

enum Part {
    Records(FetchedData),
    Encoded(Bytes),
}

#[derive(Clone, Copy, Default)]
struct Cursor {
    /// In `bytes`.
    position: usize,
    /// The first part that is not sent completely, and its bytes that are.
    part: usize,
    offset: usize,
}

impl SendBuffer {
    /// Whether it takes no further response.
    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() + self.part_bytes >= BATCH_BYTES || 2 * self.parts.len() >= MAX_SLICES
    }

    pub(super) fn is_sent(&self) -> bool {
        self.sent.position == self.bytes.len() && self.sent.part == self.parts.len()
    }

    pub(super) fn push_encoded(&mut self, bytes: Bytes) {
        if bytes.len() <= MAX_COPIED_BYTES {
            return self.bytes.extend_from_slice(&bytes);
        }
        self.gaps.push(self.bytes.len());
        self.push_part(Part::Encoded(bytes));
    }

    pub(super) fn push_records(&mut self, records: FetchedData) {
        if !records.is_empty() {
            self.gaps.push(self.bytes.len());
            self.push_part(Part::Records(records));
        }
    }

    /// Appends a Kafka frame, with `records` for its gaps.
    #[inline]
    pub(super) fn push_kafka_frame(
        &mut self,
        write: impl FnOnce(&mut Writer) -> Result<(), WriteError>,
        records: impl IntoIterator<Item = FetchedData>,
    ) -> Result<(), WriteError> {
        Writer::append_frame(&mut self.bytes, &mut self.gaps, write)?;
        for records in records {
            self.push_part(Part::Records(records));
        }
        assert_eq!(self.gaps.len(), self.parts.len(), "each gap is filled");
        Ok(())
    }

    fn push_part(&mut self, part: Part) {
        self.part_bytes += part.len();
        self.parts.push(part);
    }

    /// Makes one write, and returns its length. Something must be unsent.
    #[inline]
    pub(super) fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        socket: &mut WriteHalf,
    ) -> Poll<io::Result<usize>> {
        let count = match self.parts.is_empty() {
            true => {
                let rest = &self.bytes[self.sent.position..];
                let slice = IoSlice::new(&rest[..rest.len().min(BATCH_BYTES)]);
                ready!(socket.poll_write(context, &[slice]))?
            }
            false => ready!(socket.poll_write(context, &self.next_slices()))?,
        };
        self.advance(count);
        Poll::Ready(Ok(count))
    }

    /// The start of what is unsent, within the limits of one write.
    fn next_slices<'a>(&'a self) -> SmallVec<[IoSlice<'a>; 8]> {
        let parts = self.gaps.iter().zip(&self.parts).skip(self.sent.part);
        let mut slices = SmallVec::with_capacity(MAX_SLICES.min(3 * parts.len() + 1));
        let mut left = BATCH_BYTES;
        // Returns whether the write is full.
        let mut add = |slice: &'a [u8]| {
            let slice = &slice[..slice.len().min(left)];
            if !slice.is_empty() {
                slices.push(IoSlice::new(slice));
                left -= slice.len();
            }
            left == 0 || slices.len() == MAX_SLICES
        };
        let (mut position, mut skipped) = (self.sent.position, self.sent.offset);
        let mut is_full = false;
        for (&gap, part) in parts {
            is_full = add(&self.bytes[position..gap])
                || part.any_slice(|slice| {
                    let sent = skipped.min(slice.len());
                    skipped -= sent;
                    add(&slice[sent..])
                });
            position = gap;
            if is_full {
                break;
            }
        }
        if !is_full {
            add(&self.bytes[position..]);
        }
        slices
    }

    #[inline]
    fn advance(&mut self, mut count: usize) {
        let sent = &mut self.sent;
        while let Some(&gap) = self.gaps.get(sent.part) {
            let before = count.min(gap - sent.position);
            sent.position += before;
            count -= before;
            let part = &mut self.parts[sent.part];
            let left = part.len() - sent.offset;
            if count < left {
                sent.offset += count;
                return;
            }
            count -= left;
            (sent.part, sent.offset) = (sent.part + 1, 0);
            if let Part::Records(FetchedData::Local(read)) = std::mem::replace(part, Part::EMPTY) {
                read.recycle();
            }
        }
        sent.position += count;
    }
}

impl Reusable for SendBuffer {
    #[inline]
    fn recycle(&mut self) -> Option<usize> {
        self.bytes.clear();
        (self.part_bytes, self.sent) = Default::default();
        let lists = clear(&mut self.responses) + clear(&mut self.gaps) + clear(&mut self.parts);
        Some(self.bytes.capacity() + lists)
    }
}

impl Part {
    const EMPTY: Self = Self::Records(FetchedData::Empty);

    fn len(&self) -> usize {
        match self {
            Self::Records(records) => records.len(),
            Self::Encoded(bytes) => bytes.len(),
        }
    }

    /// Visits its slices in order, until `visit` returns `true`.
    fn any_slice<'a>(&'a self, mut visit: impl FnMut(&'a [u8]) -> bool) -> bool {
        match self {
            Self::Records(FetchedData::Local(read)) => read.slices.iter().any(|it| visit(it)),
            Self::Records(records) => records.slices().any(visit),
            Self::Encoded(bytes) => visit(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_of_any_length_send_every_byte_once_and_in_order() {
        for (step, responses) in [(1, 5), (700, 40), (2049, 40), (usize::MAX, 3000)] {
            let (mut buffer, mut expected) = (SendBuffer::default(), Vec::new());
            for index in 0..responses {
                let length = [3, 2000, 1500, 1, 1025][index % 5];
                let bytes: Vec<u8> = (index..index + length).map(|it| it as u8).collect();
                expected.extend_from_slice(&bytes);
                buffer.push_encoded(bytes.into());
            }
            let mut sent = Vec::new();
            while !buffer.is_sent() {
                let (before, slices) = (sent.len(), buffer.next_slices());
                assert!(slices.len() <= MAX_SLICES);
                sent.extend(slices.iter().flat_map(|it| it.iter().copied()).take(step));
                drop(slices);
                assert!((1..=BATCH_BYTES).contains(&(sent.len() - before)));
                buffer.advance(sent.len() - before);
            }
            assert!(sent == expected, "writes of {step} bytes");
        }
    }
}
