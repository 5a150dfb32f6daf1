//! Reads a large produce in parts: each partition's batches go straight into its log's
//! [`AppendReservation`], which avoids a copy.
//!
//! Each such partition costs two socket reads, so from the first whose length does not suit a
//! reservation, the rest of the request is read whole. So are all other requests.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use corelog_log::AppendReservation;
use corelog_replica::partition::Batches;
use corelog_types::TopicPartition;

use super::framing::{KafkaFraming, LENGTH_BYTES};
use super::produce_scanner::ProduceScanner;
use crate::access::Access;
use crate::close::CloseReason;
use crate::receiver::Receiver;

/// How much is read to find the next partition's batches.
const SCAN_BYTES: usize = 1024;
const _: () = assert!(SCAN_BYTES <= *AppendReservation::LENGTHS.start());

pub(super) struct Frame {
    /// The header and the body.
    pub(super) request: Bytes,
    /// The batches of a produce's first partitions, whose `records` are empty in `request`.
    pub(super) partition_batches: Vec<Batches>,
}

impl Frame {
    /// The bytes that it holds.
    pub(super) fn size(&self) -> usize {
        let batches = self.partition_batches.iter().map(|batches| batches.len());
        self.request.len() + batches.sum::<usize>()
    }
}

enum Arrived {
    Whole(Bytes),
    /// The start of a large produce.
    Head,
}

/// The next request; `None` once the connection is closing.
///
/// # Errors
/// As [`Receiver::read_until`].
pub(super) async fn receive(
    access: &Access,
    receiver: &mut Receiver<KafkaFraming>,
) -> Result<Option<Frame>, CloseReason> {
    let arrived = receiver.read_until(|frames| {
        if let Some(request) = frames.next_frame()? {
            return Ok(Some(Arrived::Whole(request)));
        }
        let begun = frames.begun_frame();
        let is_large = begun.is_some_and(|frame| is_large_produce(&frame[LENGTH_BYTES..]));
        Ok(is_large.then_some(Arrived::Head))
    });
    let arrived = arrived.await?;
    match arrived {
        Some(Arrived::Whole(request)) => {
            let is_large =
                request.len() > *AppendReservation::LENGTHS.start() && is_large_produce(&request);
            receiver.frames().expect_parts(is_large);
            Ok(Some(Frame {
                request,
                partition_batches: Vec::new(),
            }))
        }
        Some(Arrived::Head) => {
            receiver.frames().expect_parts(true);
            // Boxed, so that this path does not enlarge every connection's task.
            Box::pin(receive_in_parts(access, receiver)).await
        }
        None => Ok(None),
    }
}

fn is_large_produce(request: &[u8]) -> bool {
    let head = &request[..request.len().min(SCAN_BYTES - LENGTH_BYTES)];
    ProduceScanner::new(head).is_some_and(|mut scanner| scanner.next_large_field(head).is_some())
}

async fn receive_in_parts(
    access: &Access,
    receiver: &mut Receiver<KafkaFraming>,
) -> Result<Option<Frame>, CloseReason> {
    let mut request = BytesMut::new();
    if receiver.begin_parts().await.is_none()
        || receiver.append(&mut request, SCAN_BYTES).await?.is_none()
    {
        return Ok(None);
    }
    request.advance(LENGTH_BYTES);
    let mut partition_batches = Vec::new();
    let mut scanner = ProduceScanner::new(&request);
    while let Some(scanner) = &mut scanner
        && let Some(field) = scanner.next_large_field(&request)
        && field.batches_start + field.length <= request.len() + receiver.missing_bytes()
    {
        let reservation = scanner
            .topic_id(&access.router().image())
            .and_then(|topic_id| {
                let topic_partition = TopicPartition {
                    topic_id,
                    partition: field.partition,
                };
                access.reservation(topic_partition, field.length)
            });
        let head = &request[field.batches_start..];
        let Some(batches) = receive_batches(receiver, reservation, head, field.length).await?
        else {
            return Ok(None);
        };
        partition_batches.push(batches);
        request.truncate(field.start);
        request.extend_from_slice(scanner.empty_field());
        if receiver.append(&mut request, SCAN_BYTES).await?.is_none() {
            return Ok(None);
        }
    }
    let rest = receiver.append(&mut request, usize::MAX).await?;
    Ok(rest.map(|()| Frame {
        request: request.freeze(),
        partition_batches,
    }))
}

/// Receives `length` bytes of batches, of which `head` has been read.
async fn receive_batches(
    receiver: &mut Receiver<KafkaFraming>,
    reservation: Option<AppendReservation>,
    head: &[u8],
    length: usize,
) -> Result<Option<Batches>, CloseReason> {
    if let Some(mut reservation) = reservation {
        reservation.spare_capacity().put_slice(head);
        let filled = receiver.fill(reservation.spare_capacity()).await?;
        return Ok(filled.map(|()| Batches::Reserved(reservation)));
    }
    let mut bytes = BytesMut::with_capacity(length);
    bytes.extend_from_slice(head);
    let filled = receiver.append(&mut bytes, length - head.len()).await?;
    Ok(filled.map(|()| Batches::Received(bytes.freeze())))
}
