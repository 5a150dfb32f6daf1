//! Requests that bypass the cluster's model, for scenarios that keep their own. Most are sent once,
//! and `None` or `false` leaves its outcome unknown.

use corelog_protocol::native::{
    AlterBrokerConfigsRequest, AlterBrokerConfigsResponse, ConfigChange, DeleteRecordsPartition,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    FetchResponse, ListOffsetsResponse, ProducePartition, ProduceRequest, ProduceResponse,
    TopicSelector,
};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{
    Acks, Compression, DeleteUntil, ErrorCode, IsolationLevel, Offset, OffsetQuery, Timestamp,
};

use super::super::model::{FetchedRecord, PartitionId, Value};
use super::client::{Client, TIMEOUT_MS, Target};
use super::log::Log;
use super::reader;

/// Produces one batch with `acks=all`, and returns its base offset.
pub(crate) async fn produce(
    client: &mut Client,
    id: PartitionId,
    values: &[Value],
    time: Timestamp,
) -> Option<Offset> {
    let mut batch = BatchBuilder::new(Compression::None, 128);
    for value in values {
        batch
            .append(time, None, Some(&value.to_le_bytes()), &[])
            .unwrap();
    }
    produce_batch(client, id, &batch.finish(None)).await
}

pub(crate) async fn produce_batch(
    client: &mut Client,
    id: PartitionId,
    bytes: &[u8],
) -> Option<Offset> {
    let request = ProduceRequest {
        acks: Acks::All,
        timeout_ms: TIMEOUT_MS,
        transactional_id: None,
        partitions: &[ProducePartition {
            topic_id: id.0,
            partition: id.1,
            leader_epoch: None,
            length: bytes.len() as u32,
        }],
    };
    let error_of = |it: &ProduceResponse| it.partitions[0].error;
    let response = client
        .call(1, (Target::Leader(id), &request, bytes), error_of)
        .await?;
    let result = &response.message.partitions[0];
    client
        .expect("a produce", result.error, &[])
        .then_some(result.base_offset)
}

/// Fails the run unless the records are intact, and follow `from` without a gap.
pub(crate) async fn fetch(
    client: &mut Client,
    id: PartitionId,
    from: Offset,
) -> Vec<FetchedRecord> {
    let request = reader::request_for(id, from, IsolationLevel::ReadCommitted, 200);
    let error_of = |it: &FetchResponse| it.partitions[0].error;
    let mut log = Log::from(from);
    if let Some(response) = client
        .call(1, (Target::Leader(id), &request, &[]), error_of)
        .await
        && client.expect(
            "a fetch",
            error_of(&response.message),
            &[ErrorCode::OffsetOutOfRange],
        )
    {
        client
            .cluster
            .check(log.take(id, &response.payload, &|_| false));
    }
    log.records
}

/// The records of `batches`, which must begin at `base`.
pub(crate) fn decode(
    id: PartitionId,
    base: Offset,
    batches: &[u8],
) -> Result<Vec<FetchedRecord>, String> {
    let mut log = Log::from(base);
    log.take(id, batches, &|_| false)?;
    Ok(log.records)
}

/// The offset of the first record of `time` or later.
pub(crate) async fn search(
    client: &mut Client,
    id: PartitionId,
    time: Timestamp,
) -> Option<Offset> {
    let request = reader::list_request(id, OffsetQuery::Timestamp(time));
    let error_of = |it: &ListOffsetsResponse| it.partitions[0].error;
    let response = client
        .call(1, (Target::Leader(id), &request, &[]), error_of)
        .await?;
    response.message.partitions[0].offset
}

pub(crate) async fn delete_records(client: &mut Client, id: PartitionId, below: Offset) -> bool {
    request_deletion(client, id, below).await == Some(ErrorCode::None)
}

pub(super) async fn request_deletion(
    client: &mut Client,
    id: PartitionId,
    below: Offset,
) -> Option<ErrorCode> {
    let request = DeleteRecordsRequest {
        timeout_ms: TIMEOUT_MS,
        partitions: vec![DeleteRecordsPartition {
            topic_id: id.0,
            partition: id.1,
            leader_epoch: None,
            until: DeleteUntil::Offset(below),
        }],
    };
    let error_of = |it: &DeleteRecordsResponse| it.partitions[0].error;
    let response = client
        .call(1, (Target::Leader(id), &request, &[]), error_of)
        .await;
    response.map(|it| error_of(&it.message))
}

pub(crate) async fn delete_topic(
    client: &mut Client,
    tries: u32,
    topic: TopicSelector,
) -> Option<ErrorCode> {
    let request = DeleteTopicsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: vec![topic],
    };
    let error_of = |it: &DeleteTopicsResponse| it.topics[0].error;
    let response = client
        .call(tries, (Target::Any, &request, &[]), error_of)
        .await;
    response.map(|it| error_of(&it.message))
}

pub(crate) async fn configure_cluster(client: &mut Client, name: &str, value: &str) -> bool {
    let request = AlterBrokerConfigsRequest {
        broker: None,
        changes: vec![ConfigChange {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        }],
    };
    let error_of = |it: &AlterBrokerConfigsResponse| it.error;
    let response = client.call(1, (Target::Any, &request, &[]), error_of).await;
    response.is_some_and(|it| client.expect("a change of settings", it.message.error, &[]))
}
