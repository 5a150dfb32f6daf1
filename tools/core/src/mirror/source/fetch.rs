//! Fetches raw batches from one broker of the source, as a consumer at `read_uncommitted` does.

use std::time::Duration;

use bytes::Bytes;
use corelog_client::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, Records};
use futures_util::future::LocalBoxFuture;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

use super::error::{check, error_of};
use super::large_batches::CutPartition;
use super::session_state::SessionState;
use super::{Connection, FETCH_WITH_EPOCHS, Request, Source, SourceError};

/// Upper bounds on what a response has beside its records. The first also fits a SASL response.
const RESPONSE_OVERHEAD: usize = 16 << 10;
const PARTITION_OVERHEAD: usize = 350;
/// A consumer's. Kafka 3 waits only this long for its object store.
const READ_WAIT_MS: i32 = 500;

/// A fetch session with a connection of its own. After an error or a cancelled fetch, the next
/// fetch opens both anew.
pub struct FetchSession {
    broker: BrokerId,
    connection: Option<Connection>,
    state: SessionState,
    /// The broker reads no request until then, because of a quota (KIP-219).
    throttled_until: Option<Instant>,
}

/// Where a partition is fetched. It does not advance by itself.
#[derive(Clone, Copy, PartialEq)]
pub struct FetchPosition {
    pub topic_id: Option<TopicId>,
    pub offset: Offset,
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The source's epoch of the batch before `offset`.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub max_bytes: i32,
}

pub struct Fetched<'a> {
    pub partitions: Vec<FetchedPartition>,
    /// Kafka's response beyond a quota names no partition, as if none had changed.
    pub is_throttled: bool,
    /// The memory beyond the session's buffer. It must be released before the next fetch.
    pub excess: Option<SemaphorePermit<'a>>,
}

pub struct FetchedPartition {
    pub partition: TopicPartition,
    pub error: Option<ErrorCode>,
    pub high_watermark: Option<Offset>,
    pub log_start_offset: Option<Offset>,
    /// Where `last_fetched_epoch` ends at the source, if its log differs from what was fetched.
    pub diverging_offset: Option<Offset>,
    /// The size of the next batch, if the target would refuse it. The response then has nothing else.
    pub refused_bytes: Option<usize>,
    /// May begin before the position, and end inside a batch. It keeps the whole response in memory.
    pub records: Bytes,
}

impl Source {
    /// Fetches one partition by name, without a session. The result may be empty although the
    /// partition has records.
    pub(crate) async fn read(
        &self,
        leader: BrokerId,
        partition: &TopicPartition,
        offset: Offset,
        max_bytes: i32,
    ) -> Result<Bytes, SourceError> {
        let request = Request::FetchByName(FetchRequest {
            max_wait_ms: READ_WAIT_MS,
            min_bytes: 1,
            max_bytes,
            topics: vec![FetchTopic {
                topic: &partition.topic,
                partitions: vec![FetchPartition {
                    partition: partition.partition.get(),
                    fetch_offset: offset.get(),
                    partition_max_bytes: max_bytes,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        });
        let body = self.call(&self.address_of(leader)?, &request).await?;
        let response: FetchResponse<'_> = body.decode()?;
        check(KafkaApi::Fetch, response.error_code)?;
        let Some(data) = response
            .responses
            .first()
            .and_then(|it| it.partitions.first())
        else {
            return Ok(Bytes::new());
        };
        check(KafkaApi::Fetch, data.error_code)?;
        Ok(match data.records {
            Records::Here(records) => body.share(records),
            _ => Bytes::new(),
        })
    }
}

impl FetchSession {
    pub fn new(broker: BrokerId) -> Self {
        Self {
            broker,
            connection: None,
            state: SessionState::default(),
            throttled_until: None,
        }
    }

    /// Adds a partition, or moves its position.
    pub fn set(&mut self, partition: &TopicPartition, position: FetchPosition) {
        self.state.set(partition, position);
    }

    pub fn forget(&mut self, partition: &TopicPartition) {
        self.state.forget(partition);
    }

    /// Whether the last fetch named topics by id. A fetch by name does not notice a recreated topic.
    pub fn by_id(&self) -> bool {
        self.state.by_id()
    }

    /// Returns the partitions that have records, an error or other offsets than before. The first
    /// batch is whole even if it exceeds the limits, but beyond `buffer_bytes` it waits for memory.
    pub fn fetch<'a, 's: 'a>(
        &'a mut self,
        source: &'s Source,
        max_bytes: i32,
        buffer_bytes: usize,
        max_wait: Duration,
    ) -> LocalBoxFuture<'a, Result<Fetched<'s>, SourceError>> {
        Box::pin(async move {
            if let Some(until) = self.throttled_until {
                tokio::time::sleep_until(until).await;
            }
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => {
                    self.state.restart();
                    source.connect(&source.address_of(self.broker)?).await?
                }
            };
            let by_id = self.state.choose_naming(connection.fetches_by_id());
            let max_wait = max_wait.min(source.connector.request_timeout() / 2);
            let version = connection.fetch_version(by_id);
            let mut request = FetchRequest {
                max_wait_ms: max_wait.as_millis().try_into().unwrap_or(i32::MAX),
                min_bytes: 1,
                max_bytes,
                ..self.state.request()
            };
            if version < FETCH_WITH_EPOCHS {
                let partitions = request.topics.iter_mut().flat_map(|it| &mut it.partitions);
                partitions.for_each(|it| it.last_fetched_epoch = LeaderEpoch::to_sentinel(None));
            }
            let request = match by_id {
                true => Request::FetchById(request),
                false => Request::FetchByName(request),
            };
            let overhead = RESPONSE_OVERHEAD + PARTITION_OVERHEAD * self.state.partition_count();
            connection.kafka.limit_reads(buffer_bytes + overhead);
            let (mut body, mut excess) = (connection.call(&request).await?, None);
            if body.unread_bytes() > 0 {
                if let Some(cut) = source.large_batches.refused(&body, version) {
                    let partitions = vec![self.refusal(&cut)?];
                    return Ok(Fetched {
                        partitions,
                        is_throttled: false,
                        excess,
                    });
                }
                excess = Some(
                    source
                        .large_batches
                        .read(&mut connection.kafka, &mut body)
                        .await?,
                );
            }
            let response: FetchResponse<'_> = body.decode()?;
            // A busy broker evicts sessions.
            if self.state.is_incremental()
                && matches!(
                    error_of(response.error_code),
                    Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch)
                )
            {
                self.connection = Some(connection);
                self.state.restart();
                drop(excess);
                return self.fetch(source, max_bytes, buffer_bytes, max_wait).await;
            }
            check(KafkaApi::Fetch, response.error_code)?;
            self.connection = Some(connection);
            self.state.acknowledge(response.session_id);
            self.throttled_until = u64::try_from(response.throttle_time_ms)
                .ok()
                .filter(|it| *it > 0)
                .map(|it| Instant::now() + Duration::from_millis(it));

            let mut fetched = Vec::new();
            for topic in &response.responses {
                for data in &topic.partitions {
                    let Some(partition) = self.state.resolve(topic, data.partition_index) else {
                        continue;
                    };
                    fetched.push(FetchedPartition {
                        partition,
                        error: error_of(data.error_code),
                        high_watermark: Offset::from_sentinel(data.high_watermark),
                        log_start_offset: Offset::from_sentinel(data.log_start_offset),
                        diverging_offset: Offset::from_sentinel(data.diverging_epoch.end_offset),
                        refused_bytes: None,
                        records: match data.records {
                            Records::Here(records) => body.share(records),
                            _ => Bytes::new(),
                        },
                    });
                }
            }
            Ok(Fetched {
                is_throttled: fetched.is_empty() && self.throttled_until.is_some(),
                partitions: fetched,
                excess,
            })
        })
    }

    fn refusal(&self, cut: &CutPartition<'_>) -> Result<FetchedPartition, SourceError> {
        let partition = self.state.resolve(&cut.topic, cut.index);
        Ok(FetchedPartition {
            partition: partition.ok_or(SourceError::Invalid("an unknown partition"))?,
            error: None,
            high_watermark: None,
            log_start_offset: None,
            diverging_offset: None,
            refused_bytes: Some(cut.first_batch_bytes),
            records: Bytes::new(),
        })
    }
}
