//! Reads single records by their offsets.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use corelog_client::{
    ConsumeError, ErrorCode, IsolationLevel, Offset, PartitionIndex, Record, TopicPartition,
};
use corelog_protocol::record::{BatchView, DecodedBatch};
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::json;

use super::partition_scan::{MAX_DECOMPRESSED_BYTES, view};
use super::row::RecordRow;
use super::topic_reader::{BatchSource, Client, Fetched, TopicReader};
use crate::console::error::ApiError;

/// Of an open record's key, value and headers, each. Downloads are whole.
const FIELD_BYTES: usize = 256 << 10;
/// The first batch comes whole, whatever the limit.
const ONE_BATCH: u32 = 1;
const CONCURRENT_LOOKUPS: usize = 16;

#[derive(Deserialize)]
pub(super) struct RecordPath {
    topic: String,
    partition: i32,
    offset: i64,
    part: Option<Download>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Download {
    Key,
    Value,
    Batch,
}

pub(super) async fn respond(client: Client, path: RecordPath) -> Result<Response, ApiError> {
    let index = PartitionIndex::try_from(path.partition).map_err(ApiError::bad_request)?;
    let offset = Offset::try_from(path.offset).map_err(ApiError::bad_request)?;
    let reader = TopicReader::new(&client, path.topic.into(), IsolationLevel::ReadUncommitted);
    reader.describe().await?;
    let partition = reader.partition(index);
    let missing = |why: &str| {
        let message = format!("offset {offset} of {partition} {why}");
        ApiError::new(StatusCode::NOT_FOUND, message)
    };
    let gap = || missing("has no record: it is a transaction marker, or was compacted");
    let batch = match reader.fetch(&partition, offset.get(), ONE_BATCH).await {
        Ok(Fetched::Batches { bytes: 0, .. })
        | Err(ConsumeError::Broker {
            code: ErrorCode::OffsetOutOfRange,
            ..
        }) => return Err(missing("is not written yet")),
        Ok(Fetched::Deleted { log_start_offset }) => {
            return Err(missing(&format!(
                "was deleted: the log starts at {log_start_offset}"
            )));
        }
        Ok(Fetched::Batches { batches, .. }) => batches.into_iter().next(),
        Err(error) => return Err(error.into()),
    };
    let batch = batch
        .filter(|it| view(it).base_offset() <= offset)
        .ok_or_else(gap)?;
    if path.part == Some(Download::Batch) {
        return Ok(download(batch));
    }
    let decoded = decode(&batch)?;
    let record = first_from(&decoded, offset)?
        .filter(|it| it.offset == offset)
        .ok_or_else(gap)?;
    let bytes = match path.part {
        None => {
            let mut row = RecordRow::new(&partition, &view(&batch), &record, FIELD_BYTES);
            reader.add_outcomes(&partition, vec![&mut row]).await;
            return Ok(describe(&view(&batch), &row));
        }
        Some(Download::Key) => record.key.ok_or_else(|| missing("has no key"))?,
        Some(_) => record.value.ok_or_else(|| missing("has no value"))?,
    };
    Ok(download(decoded.share(bytes)))
}

fn describe(batch: &BatchView<'_>, row: &RecordRow) -> Response {
    let body = json!({
        "record": row,
        "batch": {
            "base_offset": batch.base_offset().to_string(),
            "last_offset": batch.last_offset().to_string(),
            "bytes": batch.size_in_bytes(),
            "compression": batch.compression().map(|it| it.to_string()),
            "timestamp_type": batch.timestamp_type().to_string(),
            "producer_id": batch.producer_id().map(|it| it.to_string()),
            "transactional": batch.is_transactional(),
        },
    });
    ([(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

fn download(bytes: Bytes) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/octet-stream"),
        (CONTENT_DISPOSITION, "attachment"),
    ];
    (headers, bytes).into_response()
}

pub(super) async fn timestamps(
    client: Client,
    positions: Vec<(TopicPartition, Offset)>,
) -> HashMap<TopicPartition, i64> {
    let mut lookups = Vec::new();
    for (partition, offset) in positions {
        let topic = Arc::clone(&partition.topic);
        let reader = TopicReader::new(&client, topic, IsolationLevel::ReadUncommitted);
        lookups.push(async move {
            let timestamp = timestamp(&reader, &partition, offset).await?;
            Some((partition, timestamp))
        });
    }
    let found = stream::iter(lookups)
        .buffer_unordered(CONCURRENT_LOOKUPS)
        .take_until(tokio::time::sleep(client.timeout));
    found
        .collect::<Vec<_>>()
        .await
        .into_iter()
        .flatten()
        .collect()
}

async fn timestamp(reader: &TopicReader, partition: &TopicPartition, from: Offset) -> Option<i64> {
    let mut offset = from.get();
    loop {
        offset = match reader.fetch(partition, offset, ONE_BATCH).await.ok()? {
            Fetched::Deleted { log_start_offset } => log_start_offset,
            Fetched::Batches { bytes: 0, .. } => return None,
            Fetched::Batches {
                batches,
                next_offset,
                ..
            } => {
                for batch in &batches {
                    let decoded = decode(batch).ok()?;
                    if let Some(record) = first_from(&decoded, Offset::new(offset)).ok()? {
                        return Some(record.timestamp.get()).filter(|it| *it >= 0);
                    }
                }
                next_offset
            }
        };
    }
}

fn decode(batch: &Bytes) -> Result<DecodedBatch, ApiError> {
    DecodedBatch::decode_verified(batch, MAX_DECOMPRESSED_BYTES).map_err(unreadable)
}

fn first_from(batch: &DecodedBatch, offset: Offset) -> Result<Option<Record<'_>>, ApiError> {
    let mut records = batch.borrowed_records();
    let found = records.find(|it| !it.as_ref().is_ok_and(|it| it.offset < offset));
    found.transpose().map_err(unreadable)
}

fn unreadable(error: impl Display) -> ApiError {
    let message = format!("{error}: download the batch, or try `corelog consume`");
    ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, message)
}
