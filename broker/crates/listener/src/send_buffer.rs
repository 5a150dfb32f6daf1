//! Encoded responses on their way to a socket. Records and long responses are spliced in without a
//! copy, and each is dropped once the socket has taken it.

use std::io::{self, IoSlice};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use corelog_protocol::kafka::{WriteError, Writer};
use corelog_replica::partition::FetchedData;
use corelog_runtime::WriteHalf;
use smallvec::SmallVec;

use super::flow::InFlight;
use super::response_part::{Part, Released};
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
    /// Its bytes of a native connection's limit for pushes.
    pub(super) push_bytes: usize,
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
        self.part_bytes += bytes.len();
        self.parts.push(Part::Encoded(bytes));
    }

    /// Takes the records that follow a native frame's table.
    pub(super) fn push_records(&mut self, records: &mut Vec<Part>) {
        self.gaps
            .resize(self.gaps.len() + records.len(), self.bytes.len());
        self.take_parts(records);
    }

    /// Appends a Kafka frame, with `records` for its gaps.
    #[inline]
    pub(super) fn push_kafka_frame(
        &mut self,
        write: impl FnOnce(&mut Writer) -> Result<(), WriteError>,
        records: Option<&mut Vec<Part>>,
    ) -> Result<(), WriteError> {
        Writer::append_frame(&mut self.bytes, &mut self.gaps, write)?;
        if let Some(records) = records {
            self.take_parts(records);
        }
        assert_eq!(self.gaps.len(), self.parts.len(), "each gap is filled");
        Ok(())
    }

    fn take_parts(&mut self, parts: &mut Vec<Part>) {
        self.part_bytes += parts.iter().map(Part::len).sum::<usize>();
        match self.parts.is_empty() && !parts.is_empty() {
            true => std::mem::swap(&mut self.parts, parts),
            false => self.parts.append(parts),
        }
    }

    /// Frees all unsent records, and keeps their locations.
    pub(super) fn release_records(&mut self) {
        if let [next, later @ ..] = &mut self.parts[self.sent.part..] {
            next.release_at(self.sent.offset);
            later.iter_mut().for_each(Part::release);
        }
    }

    /// The released records that the next byte belongs to, unless that byte is in memory.
    pub(super) fn missing_records(&mut self) -> Option<&mut Released> {
        let Cursor {
            position,
            part,
            offset,
        } = self.sent;
        match self.parts.get_mut(part)? {
            Part::Released(it) if self.gaps[part] == position && it.window_end() == offset => {
                Some(it)
            }
            _ => None,
        }
    }

    /// Makes one write, and returns its length. Something must be unsent. At
    /// [missing records](SendBuffer::missing_records) it is pending, and nothing wakes it.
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
            false => match &*self.next_slices() {
                [] => return Poll::Pending,
                slices => ready!(socket.poll_write(context, slices))?,
            },
        };
        self.advance(count);
        Poll::Ready(Ok(count))
    }

    /// The start of what is unsent, within the limits of one write.
    fn next_slices<'a>(&'a self) -> SmallVec<IoSlice<'a>, 8> {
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
                || part.visit_from(std::mem::take(&mut skipped), &mut add);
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
            if let Part::Records(_, FetchedData::Local(read)) = std::mem::replace(part, Part::Sent)
            {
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
