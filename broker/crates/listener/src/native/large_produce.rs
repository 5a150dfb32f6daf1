//! Reads a large produce in parts: each partition's batches go straight into its log's [`AppendReservation`],
//! which avoids a copy. Other frames and malformed produces are read whole.

use bytes::{Bytes, BytesMut};
use corelog_log::AppendReservation;
use corelog_protocol::native::messages::{ProducePartition, ProduceRequest};
use corelog_protocol::native::{ApiKey, FRAME_HEADER_BYTES, FrameHeader};
use corelog_replica::partition::Batches;
use corelog_types::TopicPartition;

use super::framing::{Frame, NativeFraming};
use crate::access::Access;
use crate::close::CloseReason;
use crate::frame_buffer::FrameBuffer;
use crate::receiver::Receiver;

enum Arrived {
    Whole(Frame),
    /// The header and metadata have arrived, and announce these partitions.
    Head(Vec<ProducePartition>),
}

/// The next frame; `None` once the connection is closing.
///
/// # Errors
/// As [`Receiver::read_until`].
pub(super) async fn receive(
    access: &Access,
    receiver: &mut Receiver<NativeFraming>,
) -> Result<Option<Frame>, CloseReason> {
    let mut is_head_checked = false;
    let arrived = receiver.read_until(|frames| {
        if let Some(frame) = frames.next_frame()? {
            return Ok(Some(Arrived::Whole(frame)));
        }
        let header = frames.framing().verified().filter(|_| !is_head_checked);
        is_head_checked |= header.is_some();
        let partition_batches =
            header.and_then(|header| partitions_worth_reserving(header, frames));
        Ok(partition_batches.map(Arrived::Head))
    });
    let frame = match arrived.await? {
        Some(Arrived::Whole(frame)) => Some(frame),
        Some(Arrived::Head(partition_batches)) => {
            receive_in_parts(access, receiver, &partition_batches).await?
        }
        None => None,
    };
    let was_large = frame.as_ref().is_some_and(|it| is_large_produce(it.header));
    receiver.frames().expect_parts(was_large);
    Ok(frame)
}

fn payload_length(header: FrameHeader) -> usize {
    header.body_length() - header.metadata_length as usize
}

fn is_large_produce(header: FrameHeader) -> bool {
    payload_length(header) >= *AppendReservation::LENGTHS.start()
        && header.api_key() == Some(ApiKey::Produce)
}

/// Each partition costs a separate read, so at least half of them must be large.
fn partitions_worth_reserving(
    header: FrameHeader,
    frames: &FrameBuffer<NativeFraming>,
) -> Option<Vec<ProducePartition>> {
    let begun = frames.begun_frame().filter(|_| is_large_produce(header))?;
    let metadata = &begun[FRAME_HEADER_BYTES..][..header.metadata_length as usize];
    let produce = ProduceRequest::decode(metadata).ok()?;
    let lengths = produce.partitions().map(|entry| entry.length as usize);
    let large = lengths.filter(|length| AppendReservation::LENGTHS.contains(length));
    let adds_up = produce.payload_length() == payload_length(header) as u64;
    (adds_up && 2 * large.count() >= produce.partition_count())
        .then(|| produce.partitions().collect())
}

async fn receive_in_parts(
    access: &Access,
    receiver: &mut Receiver<NativeFraming>,
    announced: &[ProducePartition],
) -> Result<Option<Frame>, CloseReason> {
    let header = receiver.frames().framing().end_frame();
    if receiver.begin_parts().await.is_none() {
        return Ok(None);
    }
    let head_length = FRAME_HEADER_BYTES + header.metadata_length as usize;
    let Some(head) = receive_bytes(receiver, head_length).await? else {
        return Ok(None);
    };
    let mut partition_batches = Vec::with_capacity(announced.len());
    for entry in announced {
        let topic_partition = TopicPartition {
            topic_id: entry.topic_id,
            partition: entry.partition,
        };
        let length = entry.length as usize;
        let batches = match access.reservation(topic_partition, length) {
            Some(mut reservation) => {
                let filled = receiver.fill(reservation.spare_capacity()).await?;
                filled.map(|()| Batches::Reserved(reservation))
            }
            None => receive_bytes(receiver, length)
                .await?
                .map(Batches::Received),
        };
        let Some(batches) = batches else {
            return Ok(None);
        };
        partition_batches.push(batches);
    }
    Ok(Some(Frame {
        header,
        metadata: head.slice(FRAME_HEADER_BYTES..),
        payload: Bytes::new(),
        partition_batches,
    }))
}

async fn receive_bytes(
    receiver: &mut Receiver<NativeFraming>,
    length: usize,
) -> Result<Option<Bytes>, CloseReason> {
    let mut bytes = BytesMut::with_capacity(length);
    let filled = receiver.append(&mut bytes, length).await?;
    Ok(filled.map(|()| bytes.freeze()))
}
