//! MirrorAppend: passes another cluster's batches to the partitions that mirror them.

use std::rc::Rc;

use corelog_protocol::native::messages::{
    MirrorAppendRequest, MirrorAppendResponse, MirrorAppended,
};
use corelog_replica::partition::MirrorCommand;
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::connection::Connection;
use super::outbox::Reply;
use super::receiver::Request;
use super::request::{Response, decode, reject};
use super::{produce, throttling};
use crate::access::Traffic;

/// The request keeps its share of the receive budget until its partitions have answered, which
/// bounds the batches in their mailboxes.
pub(super) fn begin(
    connection: &Rc<Connection>,
    request: &mut Request,
) -> Result<LocalBoxFuture<'static, Response>, ApiError> {
    let asked: MirrorAppendRequest = decode(request)?;
    connection.access.check_cluster(Operation::Alter)?;
    let deadline = produce::deadline(request.arrived_at, asked.timeout_ms);
    let payload = std::mem::take(&mut request.payload);
    let parts = asked.split_payload(&payload).map_err(reject)?;
    let commands = Vec::from_iter(parts.map(|(it, batches)| {
        connection.access.usage.count_batch(batches.len());
        Ok(MirrorCommand {
            topic_partition: TopicPartition {
                topic_id: it.topic_id,
                partition: it.partition,
            },
            expected_end: it.expected_end,
            source_start: it.source_start,
            source_end: it.source_end,
            batches,
            deadline,
        })
    }));
    // It shares its buffer with the batches.
    drop(std::mem::take(&mut request.metadata));
    let throttle = connection.access.charge(Traffic::Produce, || payload.len());
    let (connection, charge) = (Rc::clone(connection), request.charge.take());
    Ok(Box::pin(async move {
        let mut response = MirrorAppendResponse::default();
        for outcome in connection.server.router.append_to_mirrors(commands).await {
            let mut it = MirrorAppended::default();
            it.error = outcome.error_code();
            connection.access.record_error(it.error);
            if let Some(marks) = outcome.marks {
                (it.log_start_offset, it.end_offset) =
                    (marks.log_start_offset, marks.high_watermark);
            }
            match outcome.result {
                Ok(end) => it.end_offset = end,
                Err(rejection) => it.error_message = Some(rejection.message.into_owned()),
            }
            response.partitions.push(it);
        }
        drop(charge);
        if let Some(throttle) = throttle {
            throttling::delay(&connection, throttle).await;
        }
        Response::Reply(Reply::Admin(Box::new(response)))
    }))
}
