//! Kafka's ShareGroupHeartbeat, ShareFetch and ShareAcknowledge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::kafka::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic,
};
use corelog_protocol::kafka::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, PartitionData,
};
use corelog_protocol::kafka::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};
use corelog_protocol::record::{EndMarker, split_batches};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex};
use corelog_runtime::timeout;

use super::super::clients::connection::ClientConnection;
use super::super::clients::share::GROUP;
use super::super::cluster::Cluster;
use super::super::model::{PartitionId, Value};
use super::super::plan::{KAFKA_PORT, Node};
use super::super::random::pick;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// Closes a session, or leaves the group.
pub(super) const FINAL_EPOCH: i32 = -1;

/// A member's connection, with its share session. Methods return `None` once it is broken.
pub(super) struct ShareConnection {
    connection: ClientConnection,
    member: &'static str,
    /// How long a response may take, apart from a fetch's wait.
    pub(super) timeout: Duration,
    next_epoch: i32,
    /// The partitions that the broker has in the session.
    partition_ids: BTreeSet<PartitionId>,
}

/// After a permitted loss, different records may have had one offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordId {
    pub(super) partition_id: PartitionId,
    pub(super) offset: Offset,
    /// `None` if compaction has removed the record from its batch.
    pub(super) value: Option<Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AcknowledgeType {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

pub(super) type Acknowledgements = BTreeMap<RecordId, AcknowledgeType>;

/// What carries the acknowledgements.
pub(super) enum Request {
    Fetch(Fetch),
    Acknowledge,
    Close,
}

pub(super) struct Fetch {
    pub(super) partition_ids: BTreeSet<PartitionId>,
    pub(super) max_wait: Duration,
    pub(super) max_bytes: i32,
    pub(super) max_records: i32,
    pub(super) is_record_limit: bool,
}

#[derive(Default, Debug)]
pub(super) struct Response {
    /// The records with their delivery counts.
    pub(super) acquired: Vec<(RecordId, i16)>,
    pub(super) fetch_errors: BTreeMap<PartitionId, ErrorCode>,
    pub(super) acknowledge_results: BTreeMap<PartitionId, ErrorCode>,
}

/// The member epoch, and the assignment if it has changed.
pub(super) type Membership = (i32, Option<BTreeSet<PartitionId>>);

impl Fetch {
    pub(super) fn all_of(partition_id: PartitionId) -> Self {
        Self {
            partition_ids: [partition_id].into(),
            max_wait: Duration::from_millis(100),
            max_bytes: 1 << 20,
            max_records: 500,
            is_record_limit: false,
        }
    }
}

impl ShareConnection {
    pub(super) async fn dial(cluster: &Cluster, node: Node, member: &'static str) -> Option<Self> {
        let address = SocketAddr::new(cluster.address(node).ip(), KAFKA_PORT);
        let dialled = timeout(CONNECT_TIMEOUT, ClientConnection::dial(address)).await;
        Some(Self {
            connection: dialled.ok()??,
            member,
            timeout: Duration::from_millis(1_500),
            next_epoch: 0,
            partition_ids: BTreeSet::new(),
        })
    }

    pub(super) async fn heartbeat(
        &mut self,
        member_epoch: i32,
        topics: &[&str],
    ) -> Option<Result<Membership, ErrorCode>> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: self.member,
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (member_epoch == 0).then(|| topics.to_vec()),
        };
        let api = KafkaApi::ShareGroupHeartbeat;
        let body = self.call(api, 1, &request, Duration::ZERO).await?;
        let response = ShareGroupHeartbeatResponse::decode(&body, 1).unwrap();
        let assignment = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            BTreeSet::from_iter(topics.flat_map(|topic| {
                (topic.partitions.iter()).map(|it| (topic.topic_id, PartitionIndex::new(*it)))
            }))
        });
        Some(result_of(
            response.error_code,
            (response.member_epoch, assignment),
        ))
    }

    /// An error ends the session.
    pub(super) async fn send(
        &mut self,
        request: &Request,
        acknowledgements: &Acknowledgements,
    ) -> Option<Result<Response, ErrorCode>> {
        let epoch = self.next_epoch;
        self.next_epoch += 1;
        match request {
            Request::Fetch(fetch) => self.fetch(epoch, fetch, acknowledgements).await,
            Request::Acknowledge => self.acknowledge(epoch, acknowledgements).await,
            Request::Close => self.acknowledge(FINAL_EPOCH, acknowledgements).await,
        }
    }

    async fn fetch(
        &mut self,
        share_session_epoch: i32,
        fetch: &Fetch,
        acknowledgements: &Acknowledgements,
    ) -> Option<Result<Response, ErrorCode>> {
        let mut named = batches_of(acknowledgements);
        let mut before = std::mem::replace(&mut self.partition_ids, fetch.partition_ids.clone());
        before.extend(named.keys());
        named.extend((fetch.partition_ids.difference(&before)).map(|id| (*id, Vec::new())));
        let topics = named.into_iter().map(|(id, batches)| FetchTopic {
            topic_id: id.0,
            partitions: vec![FetchPartition {
                partition_index: id.1.get(),
                acknowledgement_batches: batches,
            }],
        });
        let forgotten = (before.difference(&fetch.partition_ids)).map(|id| ForgottenTopic {
            topic_id: id.0,
            partitions: vec![id.1.get()],
        });
        let request = ShareFetchRequest {
            group_id: Some(GROUP),
            member_id: Some(self.member),
            share_session_epoch,
            max_wait_ms: fetch.max_wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: fetch.max_bytes,
            max_records: fetch.max_records,
            batch_size: fetch.max_records,
            share_acquire_mode: fetch.is_record_limit.into(),
            is_renew_ack: false,
            topics: topics.collect(),
            forgotten_topics_data: forgotten.collect(),
        };
        let (api, version) = (KafkaApi::ShareFetch, version(fetch.is_record_limit));
        let body = self.call(api, version, &request, fetch.max_wait).await?;
        let decoded = ShareFetchResponse::decode(&body, version).unwrap();
        let mut response = Response::default();
        for topic in &decoded.responses {
            for data in &topic.partitions {
                let id = (topic.topic_id, PartitionIndex::new(data.partition_index));
                let result = ErrorCode::from_code(data.acknowledge_error_code).unwrap();
                response.acknowledge_results.insert(id, result);
                match result_of(data.error_code, ()) {
                    Ok(()) => response.acquired.extend(acquired_records(id, data)),
                    Err(error) => _ = response.fetch_errors.insert(id, error),
                }
            }
        }
        Some(result_of(decoded.error_code, response))
    }

    async fn acknowledge(
        &mut self,
        share_session_epoch: i32,
        acknowledgements: &Acknowledgements,
    ) -> Option<Result<Response, ErrorCode>> {
        let named = batches_of(acknowledgements).into_iter();
        let topics = named.map(|(id, batches)| AcknowledgeTopic {
            topic_id: id.0,
            partitions: vec![AcknowledgePartition {
                partition_index: id.1.get(),
                acknowledgement_batches: batches,
            }],
        });
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP),
            member_id: Some(self.member),
            share_session_epoch,
            is_renew_ack: (acknowledgements.values()).any(|it| *it == AcknowledgeType::Renew),
            topics: topics.collect(),
        };
        let (api, version) = (KafkaApi::ShareAcknowledge, version(request.is_renew_ack));
        let body = self.call(api, version, &request, Duration::ZERO).await?;
        let decoded = ShareAcknowledgeResponse::decode(&body, version).unwrap();
        let mut response = Response::default();
        for topic in &decoded.responses {
            for data in &topic.partitions {
                let id = (topic.topic_id, PartitionIndex::new(data.partition_index));
                let result = ErrorCode::from_code(data.error_code).unwrap();
                response.acknowledge_results.insert(id, result);
            }
        }
        Some(result_of(decoded.error_code, response))
    }

    async fn call<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
        max_wait: Duration,
    ) -> Option<Bytes> {
        let exchange = timeout(self.timeout + max_wait, async {
            self.connection.send_kafka(api, version, request).await?;
            self.connection.receive_kafka(api, version).await
        });
        exchange.await.ok()?
    }
}

fn version(needs_the_second: bool) -> i16 {
    if needs_the_second { 2 } else { pick(&[1, 2]) }
}

fn result_of<T>(error_code: i16, value: T) -> Result<T, ErrorCode> {
    match ErrorCode::from_code(error_code).unwrap() {
        ErrorCode::None => Ok(value),
        error => Err(error),
    }
}

/// Consecutive offsets form a batch, which has a single type if all are equal.
fn batches_of(all: &Acknowledgements) -> BTreeMap<PartitionId, Vec<AcknowledgementBatch>> {
    let mut batches = BTreeMap::<_, Vec<_>>::new();
    let all = Vec::from_iter(all);
    for run in all.chunk_by(|(one, _), (next, _)| {
        (one.partition_id, one.offset.get() + 1) == (next.partition_id, next.offset.get())
    }) {
        let mut acknowledge_types = Vec::from_iter(run.iter().map(|it| *it.1 as i8));
        if run.iter().all(|it| it.1 == run[0].1) {
            acknowledge_types.truncate(1);
        }
        let of_partition = batches.entry(run[0].0.partition_id).or_default();
        of_partition.push(AcknowledgementBatch {
            first_offset: run[0].0.offset.get(),
            last_offset: run[run.len() - 1].0.offset.get(),
            acknowledge_types,
        });
    }
    batches
}

fn acquired_records(partition_id: PartitionId, data: &PartitionData<'_>) -> Vec<(RecordId, i16)> {
    let (mut values, mut scratch) = (BTreeMap::new(), Vec::new());
    let batches = match data.records {
        Records::Here(batches) => batches,
        Records::Null | Records::Apart(_) => &[],
    };
    let batches = split_batches(batches).map(Result::unwrap);
    for batch in batches.filter(|it| EndMarker::of(it).is_none()) {
        batch.verify_crc().unwrap();
        values.extend((batch.base_offset().get()..batch.next_offset().get()).map(|it| (it, None)));
        for record in batch.records(&mut scratch, 1 << 20).unwrap() {
            let record = record.unwrap();
            let value = Value::from_le_bytes(*record.value.unwrap().first_chunk().unwrap());
            values.insert(record.offset.get(), Some(value));
        }
    }
    let mut acquired = Vec::new();
    for range in &data.acquired_records {
        for offset in range.first_offset..=range.last_offset {
            let value = values.remove(&offset);
            let record = RecordId {
                partition_id,
                offset: Offset::new(offset),
                value: value.expect("an offset is acquired once, and its batch is sent"),
            };
            acquired.push((record, range.delivery_count));
        }
    }
    acquired
}
