//! Bounds the memory of fetch responses that exceed their session's buffer.
//!
//! A broker sends the first batch whole, whatever the request's limit. The beginning of such a
//! response shows the batch's partition and size. The rest stays in the socket until there is
//! memory for it, and is never read if the target would refuse the batch.

use std::cell::Cell;

use corelog_client::{KafkaConnection, KafkaResponse};
use corelog_protocol::kafka::messages::fetch::{AbortedTransaction, FetchableTopicResponse};
use corelog_protocol::kafka::{Field, ReadError, Reader};
use corelog_protocol::native::FrameLimits;
use corelog_protocol::record::BATCH_PREFIX_BYTES;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::SourceError;
use super::connection::FETCH_WITH_EPOCHS;

/// All sessions together exceed their buffers by this much, or by a single larger batch.
const SHARED_BYTES: usize = 32 << 20;

pub(super) struct LargeBatches {
    pub(super) max_batch_bytes: Cell<usize>,
    memory: Semaphore,
}

/// The partition in whose records the read part of a response ends.
pub(super) struct CutPartition<'a> {
    /// Has only the name or the id.
    pub(super) topic: FetchableTopicResponse<'a>,
    pub(super) index: i32,
    pub(super) first_batch_bytes: usize,
}

impl LargeBatches {
    pub(super) fn new() -> Self {
        Self {
            max_batch_bytes: Cell::new(FrameLimits::default().max_payload as usize),
            memory: Semaphore::new(SHARED_BYTES),
        }
    }

    /// The partition whose batch the target would refuse.
    pub(super) fn refused<'a>(
        &self,
        response: &'a KafkaResponse,
        version: i16,
    ) -> Option<CutPartition<'a>> {
        let cut = CutPartition::find(response.bytes(), version).ok()??;
        (cut.first_batch_bytes > self.max_batch_bytes.get()).then_some(cut)
    }

    /// Completes the response. The permit must be kept as long as its records.
    pub(super) async fn read(
        &self,
        connection: &mut KafkaConnection,
        response: &mut KafkaResponse,
    ) -> Result<SemaphorePermit<'_>, SourceError> {
        let unread = response.unread_bytes();
        if unread > self.max_batch_bytes.get().max(SHARED_BYTES) {
            return Err(SourceError::Invalid("far more records than were requested"));
        }
        let permit = self
            .memory
            .acquire_many(unread.min(SHARED_BYTES) as u32)
            .await;
        connection.read_rest(response).await?;
        Ok(permit.expect("the semaphore is never closed"))
    }
}

impl<'a> CutPartition<'a> {
    /// Walks a Fetch response of version 11 to 13. The message's own decoder needs all its bytes.
    fn find(bytes: &'a [u8], version: i16) -> Result<Option<Self>, ReadError> {
        let mut reader = Reader::new(bytes);
        let is_flexible = version >= FETCH_WITH_EPOCHS;
        reader.set_flexible(is_flexible);
        let length = |reader: &mut Reader<'_>, field| match is_flexible {
            // A compact length is stored plus one.
            true => reader.unsigned_varint(field).map(|it| i64::from(it) - 1),
            false => reader.int32(field).map(i64::from),
        };
        let skip_tags = |reader: &mut Reader<'_>| match is_flexible {
            true => reader.skip_tagged_fields(),
            false => Ok(()),
        };
        reader.int32("throttle_time_ms")?;
        reader.int16("error_code")?;
        reader.int32("session_id")?;
        for _ in 0..length(&mut reader, "responses")? {
            let mut topic = FetchableTopicResponse::default();
            match version > FETCH_WITH_EPOCHS {
                true => topic.topic_id = reader.uuid("topic_id")?,
                false => topic.topic = reader.text("topic")?,
            }
            for _ in 0..length(&mut reader, "partitions")? {
                let index = reader.int32("partition_index")?;
                reader.int16("error_code")?;
                for field in ["high_watermark", "last_stable_offset", "log_start_offset"] {
                    reader.int64(field)?;
                }
                Option::<Vec<AbortedTransaction>>::read(
                    &mut reader,
                    "aborted_transactions",
                    version,
                )?;
                reader.int32("preferred_read_replica")?;
                let mut records = Reader::new(&bytes[reader.position()..]);
                if reader.nullable_slice("records").is_err() {
                    length(&mut records, "records")?;
                    records.int64("base_offset")?;
                    let first_batch_bytes =
                        BATCH_PREFIX_BYTES + records.non_negative32::<usize>("batch_length")?;
                    return Ok(Some(Self {
                        topic,
                        index,
                        first_batch_bytes,
                    }));
                }
                skip_tags(&mut reader)?;
            }
            skip_tags(&mut reader)?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::pin::pin;

    use corelog_client::{ClientConfig, KafkaConnector, TopicId};
    use corelog_protocol::kafka::messages::fetch::PartitionData;
    use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
    use corelog_protocol::kafka::{
        KafkaApi, KafkaMessage, Records, Writer, encode_response_header,
    };
    use futures_util::FutureExt;
    use tokio::io::{AsyncWriteExt, copy, sink};
    use tokio::net::TcpListener;

    use super::*;

    const BUFFER_BYTES: usize = 1000;
    const LARGE: TopicId = TopicId::from_bytes([2; 16]);

    /// Fetches from a broker that has `bytes` for partition 1 of its second topic.
    async fn fetch(version: i16, bytes: usize) -> (KafkaConnection, KafkaResponse) {
        let topics = [("idle", TopicId::default()), ("large", LARGE)].map(|(topic, topic_id)| {
            let partitions = (0..3).map(|partition_index| PartitionData {
                partition_index,
                ..Default::default()
            });
            FetchableTopicResponse {
                topic,
                topic_id,
                partitions: partitions.collect(),
            }
        });
        let mut response = FetchResponse {
            responses: topics.into(),
            ..Default::default()
        };
        let mut records = vec![0; bytes];
        let length = (bytes - BATCH_PREFIX_BYTES) as i32;
        records[8..BATCH_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        if version >= FETCH_WITH_EPOCHS {
            response.responses[0].partitions[0].diverging_epoch.epoch = 7;
        }
        response.responses[1].partitions[1].records = Records::Here(&records);
        let mut writer = Writer::frame();
        encode_response_header(&mut writer, KafkaApi::Fetch, version, 1);
        response.encode(&mut writer, version).unwrap();
        let frame = writer.finish_frame().unwrap();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await?;
            for part in frame {
                socket.write_all(&part).await?;
            }
            copy(&mut socket, &mut sink()).await
        });
        let connector =
            KafkaConnector::new(&ClientConfig::new().set("bootstrap.servers", &address));
        let mut connection = connector.unwrap().connect(&address).await.unwrap();
        connection.limit_reads(BUFFER_BYTES);
        let response = connection
            .call(KafkaApi::Fetch, version, &FetchRequest::default())
            .await;
        (connection, response.unwrap())
    }

    #[tokio::test]
    async fn a_batch_above_the_limit_is_traced_to_its_partition_without_being_read() {
        const BYTES: usize = 101 << 20;
        let by_name = ("large", TopicId::default());
        for (version, topic) in [(11, by_name), (12, by_name), (13, ("", LARGE))] {
            let batches = LargeBatches::new();
            let (mut connection, mut response) = fetch(version, BYTES).await;
            let cut = batches.refused(&response, version).unwrap();
            assert_eq!((cut.topic.topic, cut.topic.topic_id), topic);
            assert_eq!((cut.index, cut.first_batch_bytes), (1, BYTES));
            assert!(batches.read(&mut connection, &mut response).await.is_err());
            assert_eq!(response.bytes().len(), BUFFER_BYTES);

            batches.max_batch_bytes.set(BYTES);
            assert!(batches.refused(&response, version).is_none());
        }
    }

    #[tokio::test]
    async fn a_batch_above_the_shared_memory_is_held_alone() {
        let batches = LargeBatches::new();
        let mut first = fetch(13, SHARED_BYTES + BUFFER_BYTES).await;
        let mut second = fetch(13, BUFFER_BYTES).await;
        let held = batches.read(&mut first.0, &mut first.1).await.unwrap();
        first.1.decode::<FetchResponse<'_>>().unwrap();

        let mut waiting = pin!(batches.read(&mut second.0, &mut second.1));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(held);
        assert!(waiting.await.is_ok());
    }
}
