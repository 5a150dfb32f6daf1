//! Native protocol framing, as specified in `protocol/docs/native_wire_format.md`.
//!
//! The metadata's CRC is checked as soon as the metadata arrives, before waiting for the payload.

use bytes::{Bytes, BytesMut};
use corelog_protocol::native::{FRAME_HEADER_BYTES, FrameHeader, FrameLimits};
use corelog_replica::partition::Batches;

use crate::close::CloseReason;
use crate::frame_buffer::Framing;
use crate::wrong_port::{KafkaRequestPrefix, is_native};

/// A whole frame, its parts shared with the buffer that received it.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) header: FrameHeader,
    /// Covered by the CRC; not yet verified as a table.
    pub(super) metadata: Bytes,
    pub(super) payload: Bytes,
    /// Each partition's batches, instead of `payload`, if a produce was read in parts.
    pub(super) partition_batches: Vec<Batches>,
}

impl Frame {
    /// Bytes on the wire.
    pub(super) fn size(&self) -> usize {
        FRAME_HEADER_BYTES + self.header.body_length()
    }

    /// Re-serializes the frame followed by `behind`, for connection migration.
    pub(super) fn put_back(&self, behind: &[u8]) -> BytesMut {
        let mut unread = BytesMut::with_capacity(self.size() + behind.len());
        unread.extend_from_slice(&self.header.encode());
        unread.extend_from_slice(&self.metadata);
        unread.extend_from_slice(&self.payload);
        unread.extend_from_slice(behind);
        unread
    }
}

#[derive(Debug)]
pub(super) struct NativeFraming {
    limits: FrameLimits,
    /// The current frame's header, once validated.
    header: Option<FrameHeader>,
    metadata_verified: bool,
}

impl NativeFraming {
    pub(super) fn new(limits: FrameLimits) -> Self {
        Self {
            limits,
            header: None,
            metadata_verified: false,
        }
    }

    /// The current frame's header, once its metadata has passed the CRC check.
    pub(super) fn verified(&self) -> Option<FrameHeader> {
        self.header.filter(|_| self.metadata_verified)
    }

    /// Resets for the next frame and returns the current one's header.
    pub(super) fn end_frame(&mut self) -> FrameHeader {
        self.metadata_verified = false;
        self.header.take().expect("the frame's length was known")
    }
}

impl Framing for NativeFraming {
    type Frame = Frame;

    fn frame_length(&mut self, bytes: &[u8]) -> Result<Option<usize>, CloseReason> {
        if !is_native(bytes) {
            if let Some(request) = KafkaRequestPrefix::read(bytes) {
                return Err(CloseReason::KafkaClient(request));
            }
            if corelog_runtime::tls::is_client_hello(bytes) == Some(true) {
                return Err(CloseReason::TlsClient);
            }
        }
        let Some((head, body)) = bytes.split_first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(None);
        };
        let header = match self.header {
            Some(header) => header,
            None => *self.header.insert(FrameHeader::decode(head, &self.limits)?),
        };
        if !self.metadata_verified
            && let Some(metadata) = body.get(..header.metadata_length as usize)
        {
            header.verify(metadata)?;
            self.metadata_verified = true;
        }
        Ok(Some(FRAME_HEADER_BYTES + header.body_length()))
    }

    fn skip(&mut self) {
        self.end_frame();
    }

    fn cut(&mut self, mut frame: Bytes) -> Frame {
        let header = self.end_frame();
        let payload = frame.split_off(FRAME_HEADER_BYTES + header.metadata_length as usize);
        let metadata = frame.split_off(FRAME_HEADER_BYTES);
        Frame {
            header,
            metadata,
            payload,
            partition_batches: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::native::messages::UnsubscribeRequest;
    use corelog_protocol::native::{FrameError, FrameKind, encode_frame};

    use super::*;
    use crate::frame_buffer::{FrameBuffer, FrameCharge, READ_STEP};

    fn reader(bytes: &[u8]) -> FrameBuffer<NativeFraming> {
        FrameBuffer::new(
            BytesMut::from(bytes),
            NativeFraming::new(FrameLimits::default()),
        )
    }

    fn frame(correlation_id: u32, payload: usize) -> Vec<u8> {
        let message = UnsubscribeRequest { subscription: 7 };
        let mut bytes = encode_frame(FrameKind::Request, correlation_id, &message, payload)
            .unwrap()
            .to_vec();
        bytes.resize(bytes.len() + payload, 0xAB);
        bytes
    }

    /// Feeds `stream` in reads of `piece` bytes. Returns the frames and the peak spare capacity.
    fn receive(stream: &[u8], piece: usize) -> (Vec<Frame>, usize) {
        let mut reader = reader(&[]);
        let mut frames = Vec::new();
        let mut max_spare = 0;
        let mut rest = stream;
        while !rest.is_empty() {
            let buffer = reader.buffer_with_capacity();
            let spare = buffer.capacity() - buffer.len();
            assert!(spare > 0, "a read needs spare capacity");
            max_spare = max_spare.max(spare);
            let count = piece.min(rest.len()).min(spare);
            buffer.extend_from_slice(&rest[..count]);
            rest = &rest[count..];
            while let Some(frame) = reader.next_frame().unwrap() {
                frames.push(frame);
            }
            reader.release_unused_memory();
        }
        assert_eq!(reader.unread(), 0, "the stream ends with a frame");
        (frames, max_spare)
    }

    #[test]
    fn frames_come_whole_and_in_order_however_they_are_cut() {
        let stream = [frame(1, 0), frame(2, 5000), frame(3, 0), frame(4, 300_000)].concat();
        for piece in [1, 7, 24, 4096, 70_000, usize::MAX] {
            let (frames, _) = receive(&stream, piece);
            let found: Vec<_> = frames
                .iter()
                .map(|frame| (frame.header.correlation_id, frame.payload.len()))
                .collect();
            assert_eq!(
                found,
                [(1, 0), (2, 5000), (3, 0), (4, 300_000)],
                "in {piece}s"
            );
            assert!(frames[3].payload.iter().all(|&byte| byte == 0xAB));
        }
    }

    #[test]
    fn a_claimed_length_of_100_mib_allocates_only_64_kib() {
        let mut reader = reader(&[]);
        let oversized = frame(1, 100 * 1024 * 1024);
        reader
            .buffer_with_capacity()
            .extend_from_slice(&oversized[..100]);
        assert!(reader.next_frame().unwrap().is_none());
        assert_eq!(reader.frame_charge(), None);
        assert!(reader.buffer_with_capacity().capacity() <= 2 * READ_STEP);
    }

    #[test]
    fn buffer_capacity_grows_with_the_bytes_received() {
        let stream = frame(1, 8 * 1024 * 1024);
        let (frames, max_spare) = receive(&stream, 4096);
        assert_eq!(frames.len(), 1);
        // The buffer at most doubles, apart from allocator rounding.
        assert!(max_spare <= 2 * stream.len(), "{max_spare}");
    }

    #[test]
    fn a_steady_producer_of_large_frames_has_each_read_into_place() {
        let mut reader = reader(&[]);
        let large = frame(1, 1024 * 1024);
        reader.buffer_with_capacity().extend_from_slice(&large);
        assert!(reader.next_frame().unwrap().is_some());
        let buffer = reader.buffer_with_capacity();
        assert!(buffer.capacity() - buffer.len() >= large.len());
        buffer.extend_from_slice(&large[..5000]);
        assert!(reader.next_frame().unwrap().is_none());
        let length = large.len();
        assert_eq!(reader.frame_charge(), Some(FrameCharge::Whole { length }));
    }

    #[test]
    fn the_buffer_of_a_long_frame_grows_to_its_length_and_no_further() {
        let stream = frame(1, 8 << 20);
        let (frames, max_spare) = receive(&stream, 100_000);
        assert_eq!(frames.len(), 1);
        assert_eq!(max_spare, stream.len() / 2);
    }

    #[test]
    fn a_short_frame_does_not_keep_the_whole_read_buffer_alive() {
        for (payload, is_budget_busy) in [(0, false), (3000, false), (20_000, true)] {
            let (mut reader, bytes) = (reader(&[]), frame(1, payload));
            reader.buffer_with_capacity().extend_from_slice(&bytes);
            reader.fit_short_read(is_budget_busy);
            assert_eq!(reader.capacity(), bytes.len());
            assert_eq!(reader.next_frame().unwrap().unwrap().payload.len(), payload);
        }
    }

    #[test]
    fn connections_share_a_read_buffer_but_not_its_bytes() {
        let (mut first, mut second) = (reader(&[]), reader(&[]));
        let address = first.buffer_with_capacity().as_ptr();
        first.buffer_with_capacity().extend_from_slice(&frame(1, 0));
        first.fit_short_read(false);
        let buffer = second.buffer_with_capacity();
        assert_eq!((buffer.as_ptr(), buffer.len()), (address, 0));
        buffer.extend_from_slice(&frame(2, 0));
        let received = first.next_frame().unwrap().unwrap();
        assert_eq!(received.header.correlation_id, 1);
    }

    #[test]
    fn silence_costs_no_buffer() {
        let mut reader = reader(&[]);
        reader.buffer_with_capacity();
        reader.release_unused_memory();
        assert_eq!(reader.capacity(), 0);
        reader
            .buffer_with_capacity()
            .extend_from_slice(&frame(1, 0)[..10]);
        reader.release_unused_memory();
        assert_eq!(reader.unread(), 10);
        assert!(reader.capacity() <= 64, "{}", reader.capacity());
    }

    #[test]
    fn damaged_metadata_is_found_before_the_payload_arrives() {
        let mut damaged = frame(1, 1000);
        damaged[FRAME_HEADER_BYTES + 3] ^= 1;
        let mut reader = reader(&damaged[..80]);
        assert!(matches!(
            reader.next_frame(),
            Err(CloseReason::BadFrame(FrameError::Crc { .. }))
        ));
    }

    #[test]
    fn a_frame_put_back_is_followed_by_what_came_after_it() {
        let stream = [frame(1, 30), frame(2, 0)[..9].to_vec()].concat();
        let mut reader = reader(&stream);
        let first = reader.next_frame().unwrap().unwrap();
        assert_eq!(first.put_back(&reader.into_unread()), stream);
    }
}
