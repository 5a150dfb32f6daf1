//! Fetch. See [`partition_reads`](crate::partition_reads).

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::messages::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse,
};
use corelog_replica::partition::{FetchOutcome, FetchedData};
use corelog_shard::Router;
use corelog_types::{ApiError, TopicPartition};

use super::connection::Connection;
use super::outbox::{Payload, Reply};
use super::receiver::Request;
use super::reply_order::TouchedPartitions;
use super::request::{Order, Response, decode};
use crate::partition_reads::{FetchParams, PartitionReads, topic_partition};

pub(super) fn start(
    connection: &Rc<Connection>,
    request: &mut Request,
) -> Result<impl Future<Output = Response> + use<>, ApiError> {
    let fetch: FetchRequest = decode(request)?;
    let server = Rc::clone(&connection.server);
    let fetch_params = FetchParams {
        min_bytes: fetch.min_bytes as usize,
        max_bytes: fetch.max_bytes as usize,
        max_wait: Duration::from_millis(fetch.max_wait_ms.into()),
        only_first_exceeds: false,
    };
    let partitions = TouchedPartitions::new(fetch.partitions.iter().map(topic_partition));
    let router = server.router.clone();
    let reads = PartitionReads::new(
        router,
        connection.reader().cloned(),
        fetch.partitions,
        fetch.isolation,
        fetch_params,
        &server.options,
    );
    request.in_flight.add_reply_bytes(reads.max_bytes());
    let response_sequence = connection.fetch_order.borrow_mut().admit(partitions);
    let read_guard = connection.flow.read_in_flight();
    Ok(async move {
        let outcomes = reads.outcomes().await;
        for outcome in &outcomes {
            server.record_error(outcome.error_code());
        }
        drop(read_guard);
        Response::Ordered(
            Order::Fetch,
            response_sequence,
            reply(&server.router, reads.partitions(), outcomes),
        )
    })
}

fn reply(router: &Router, partitions: &[FetchPartition], outcomes: Vec<FetchOutcome>) -> Reply {
    let mut payload = Payload::with_capacity(outcomes.len());
    let partitions = partitions
        .iter()
        .zip(outcomes)
        .map(|(partition, outcome)| {
            let (response, data) = partition_response(router, topic_partition(partition), outcome);
            payload.push(data);
            response
        })
        .collect();
    Reply::Fetch(FetchResponse { partitions }, payload)
}

/// One partition's part of a reply or a push.
pub(super) fn partition_response(
    router: &Router,
    topic_partition: TopicPartition,
    outcome: FetchOutcome,
) -> (FetchPartitionResponse, FetchedData) {
    let (error, nearer) = (
        outcome.error_code(),
        router.preferred_read_replica(&outcome),
    );
    let (message, fetched) = match outcome.result {
        Ok(fetched) => (None, fetched),
        Err(rejection) => (Some(rejection.message.into_owned()), Default::default()),
    };
    let mut response = FetchPartitionResponse::refused(
        topic_partition.topic_id,
        topic_partition.partition,
        error,
        message,
    );
    if let Some(marks) = outcome.marks {
        response.high_watermark = marks.high_watermark;
        response.last_stable_offset = marks.last_stable_offset;
        response.log_start_offset = marks.log_start_offset;
        response.leader_epoch = marks.leader_epoch;
    }
    response.diverging_epoch = fetched.diverging_epoch;
    response.aborted = fetched.aborted;
    response.length = u32::try_from(fetched.data.len()).expect("max_bytes is a u32");
    response.preferred_replica = nearer;
    response.hint = outcome.hint;
    (response, fetched.data)
}
