//! Kafka's Fetch, with or without a fetch session (KIP-227).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use corelog_protocol::kafka::messages::fetch::{self, FetchPartition, FetchTopic, ForgottenTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::{ErrorCode, IsolationLevel, Offset, PartitionIndex, ProducerId, TopicId};

use super::super::clients::connection::ClientConnection;
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::random::{draw, once_in};
use super::ConsumerOptions;
use super::transport::{FetchParams, Mode, PartitionData};

const FIRST_WITH_SESSIONS: i16 = 7;
const INITIAL_EPOCH: i32 = 0;
const SESSIONLESS_EPOCH: i32 = -1;

pub(crate) struct KafkaFetcher<'a> {
    pub(super) connection: ClientConnection,
    cluster: &'a Cluster,
    options: &'a ConsumerOptions,
    version: i16,
    session_id: i32,
    /// Of the last request.
    session_epoch: i32,
    /// The fetch offsets that the broker has.
    session: BTreeMap<PartitionId, Offset>,
}

impl<'a> KafkaFetcher<'a> {
    pub(super) async fn connect(
        cluster: &'a Cluster,
        options: &'a ConsumerOptions,
        address: SocketAddr,
        mode: Mode,
    ) -> Option<Self> {
        let (oldest, newest) = FetchRequest::VERSIONS.into_inner();
        let oldest = if mode == Mode::Session {
            FIRST_WITH_SESSIONS
        } else {
            oldest
        };
        Some(Self {
            connection: ClientConnection::dial(address).await?,
            cluster,
            options,
            version: draw(oldest as u64..newest as u64 + 1) as i16,
            session_id: 0,
            session_epoch: SESSIONLESS_EPOCH,
            session: BTreeMap::new(),
        })
    }

    pub(super) async fn send(
        &mut self,
        params: FetchParams,
        positions: &[(PartitionId, Offset)],
    ) -> Option<()> {
        self.session_epoch = match params.mode {
            Mode::Session if self.session_id == 0 || once_in(50) => INITIAL_EPOCH,
            Mode::Session => self.session_epoch + 1,
            _ => SESSIONLESS_EPOCH,
        };
        let is_incremental = self.session_epoch > INITIAL_EPOCH;
        let mut before = std::mem::replace(&mut self.session, positions.iter().copied().collect());
        if !is_incremental {
            before.clear();
        }
        let mut request = FetchRequest {
            max_wait_ms: params.max_wait_ms as i32,
            min_bytes: params.min_bytes as i32,
            max_bytes: params.max_bytes as i32,
            isolation_level: (params.isolation == IsolationLevel::ReadCommitted).into(),
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            ..Default::default()
        };
        for &((topic_id, index), offset) in positions {
            match before.remove(&(topic_id, index)) {
                Some(known) if known == offset => continue,
                None if is_incremental => {
                    self.cluster.model().count("partitions added to sessions")
                }
                _ => {}
            }
            let partition = FetchPartition {
                partition: index.get(),
                fetch_offset: offset.get(),
                partition_max_bytes: params.partition_max_bytes as i32,
                ..Default::default()
            };
            match request.topics.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
                _ => request.topics.push(FetchTopic {
                    topic: self.options.topics[&topic_id].name,
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        for (topic_id, index) in before.into_keys() {
            self.cluster
                .model()
                .count("partitions forgotten by sessions");
            request.forgotten_topics_data.push(ForgottenTopic {
                topic: self.options.topics[&topic_id].name,
                topic_id,
                partitions: vec![index.get()],
            });
        }
        self.connection
            .send_kafka(KafkaApi::Fetch, self.version, &request)
            .await
    }

    pub(super) async fn receive(&mut self) -> Option<Vec<PartitionData>> {
        let body = self
            .connection
            .receive_kafka(KafkaApi::Fetch, self.version)
            .await?;
        let response = FetchResponse::decode(&body, self.version).unwrap();
        assert_eq!(response.error_code, 0, "so few sessions are never evicted");
        self.session_id = response.session_id;
        let mut partitions = Vec::new();
        for topic in response.responses {
            let named = self
                .options
                .topics
                .iter()
                .find(|(_, it)| it.name == topic.topic);
            let topic_id = named.map_or(topic.topic_id, |(id, _)| *id);
            partitions.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| partition_data(topic_id, it, &body)),
            );
        }
        if self.session_epoch <= INITIAL_EPOCH {
            assert_eq!(
                partitions.len(),
                self.session.len(),
                "a full response has every partition"
            );
        }
        Some(partitions)
    }
}

fn partition_data(
    topic_id: TopicId,
    data: &fetch::PartitionData<'_>,
    body: &Bytes,
) -> PartitionData {
    let aborted = data
        .aborted_transactions
        .iter()
        .flatten()
        .map(|it| AbortedTransaction {
            producer_id: ProducerId::new(it.producer_id),
            first_offset: Offset::new(it.first_offset),
        });
    PartitionData {
        partition_id: (topic_id, PartitionIndex::new(data.partition_index)),
        error: ErrorCode::from_code(data.error_code).unwrap(),
        high_watermark: data.high_watermark,
        last_stable_offset: data.last_stable_offset,
        aborted: aborted.collect(),
        batches: match data.records {
            Records::Here(batches) => body.slice_ref(batches),
            Records::Null | Records::Apart(_) => Bytes::new(),
        },
    }
}
