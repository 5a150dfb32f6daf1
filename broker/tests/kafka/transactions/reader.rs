//! A reader that filters fetches as Kafka's clients do, and fetches a group's offset.

use std::collections::BTreeSet;

use corelog_protocol::kafka::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use corelog_protocol::kafka::messages::{
    FetchRequest, FetchResponse, OffsetFetchRequest, OffsetFetchResponse, fetch::PartitionData,
};
use corelog_protocol::kafka::{KafkaApi, Records};
use corelog_protocol::record::{EndMarker, split_batches};
use corelog_protocol::{ErrorCode, TopicId, TransactionOutcome};

use super::producer::GROUP;
use super::{TOPIC, code, with_retries};
use crate::harness::{BrokerProcess, until, values_in};
use crate::kafka::KafkaClient;
use crate::kafka::client::fetch_of;

pub(super) const FETCH: i16 = 12;

pub(super) struct Reader {
    pub(super) client: KafkaClient,
    pub(super) topic_id: TopicId,
}

/// The Fetch response for one partition.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    /// Producer and first offset.
    pub(super) aborted: Option<Vec<(i64, i64)>>,
    /// The values that an application would see.
    pub(super) values: Vec<String>,
    /// Behind the last batch, if there is one.
    pub(super) next_offset: Option<i64>,
}

impl Read {
    pub(super) fn of(data: &PartitionData<'_>) -> Self {
        assert_eq!(code(data.error_code), ErrorCode::None);
        let Records::Here(records) = data.records else {
            panic!("records are here when they were read");
        };
        let aborted = data.aborted_transactions.as_ref();
        let aborted: Option<Vec<_>> = aborted.map(|all| {
            all.iter()
                .map(|it| (it.producer_id, it.first_offset))
                .collect()
        });
        let mut ahead = aborted.clone().unwrap_or_default();
        assert!(
            ahead.is_sorted_by_key(|(_, first)| first),
            "as kafkajs needs them"
        );
        let mut hidden = BTreeSet::new();
        let (mut values, mut next_offset) = (Vec::new(), None);
        for batch in split_batches(records).map(Result::unwrap) {
            next_offset = Some(batch.next_offset().get());
            let begun = ahead.extract_if(.., |(_, first)| *first <= batch.last_offset().get());
            hidden.extend(begun.map(|(producer, _)| producer));
            let producer = batch.producer_id().map_or(-1, |id| id.get());
            if let Some(marker) = EndMarker::of(&batch) {
                if marker.outcome == TransactionOutcome::Abort {
                    hidden.remove(&producer);
                }
            } else if !(batch.is_transactional() && hidden.contains(&producer)) {
                values.extend(values_in(batch.bytes()).into_iter().map(|(_, value)| value));
            }
        }
        Self {
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            aborted,
            values,
            next_offset,
        }
    }
}

/// A fetch of committed records that waits for nothing.
pub(super) fn committed_from(partition: i32, offset: i64) -> FetchRequest<'static> {
    let mut request = fetch_of(TOPIC, TopicId::ZERO, offset);
    request.isolation_level = 1;
    request.topics[0].partitions[0].partition = partition;
    request
}

impl Reader {
    pub(super) fn new(broker: &BrokerProcess) -> Self {
        let mut client = KafkaClient::connect(broker.kafka());
        let topic_id = client.topic(TOPIC);
        Self { client, topic_id }
    }

    pub(super) fn fetch_in(&mut self, version: i16, request: &FetchRequest<'_>) -> Read {
        let response: FetchResponse<'_> = self.client.call(KafkaApi::Fetch, version, request);
        Read::of(&response.responses[0].partitions[0])
    }

    pub(super) fn committed(&mut self, partition: i32) -> Read {
        self.fetch_in(FETCH, &committed_from(partition, 0))
    }

    pub(super) fn uncommitted(&mut self, partition: i32) -> Read {
        let request = FetchRequest {
            isolation_level: 0,
            ..committed_from(partition, 0)
        };
        self.fetch_in(FETCH, &request)
    }

    /// All that is committed, once no transaction is open in the partition: markers follow the
    /// response to EndTxn.
    pub(super) fn settled(&mut self, partition: i32) -> Vec<String> {
        until(|| {
            let read = self.committed(partition);
            read.last_stable_offset == read.high_watermark
        });
        self.committed(partition).values
    }

    /// The committed offset of [`GROUP`] for partition 0. With `all`, the request asks for all
    /// partitions.
    pub(super) fn offset_in(&mut self, version: i16, stable: bool, all: bool) -> (ErrorCode, i64) {
        let group = OffsetFetchRequestGroup {
            group_id: GROUP,
            topics: (!all).then(|| {
                vec![OffsetFetchRequestTopics {
                    name: TOPIC,
                    topic_id: self.topic_id,
                    partition_indexes: vec![0],
                }]
            }),
            ..Default::default()
        };
        let other = OffsetFetchRequestGroup {
            group_id: "another",
            ..group.clone()
        };
        let request = OffsetFetchRequest {
            group_id: GROUP,
            topics: (!all).then(|| {
                vec![OffsetFetchRequestTopic {
                    name: TOPIC,
                    partition_indexes: vec![0],
                }]
            }),
            groups: vec![other, group],
            require_stable: stable,
        };
        with_retries(|| {
            let response: OffsetFetchResponse<'_> =
                self.client.call(KafkaApi::OffsetFetch, version, &request);
            let (error, offset) = match response.groups.get(1) {
                Some(group) => group.topics.first().map_or((group.error_code, -1), |it| {
                    (
                        it.partitions[0].error_code,
                        it.partitions[0].committed_offset,
                    )
                }),
                None => response
                    .topics
                    .first()
                    .map_or((response.error_code, -1), |it| {
                        (
                            it.partitions[0].error_code,
                            it.partitions[0].committed_offset,
                        )
                    }),
            };
            (code(error), offset)
        })
    }

    /// The group's offset, once no transaction has one pending.
    pub(super) fn settled_offset(&mut self) -> i64 {
        until(|| self.offset_in(9, true, false).0 != ErrorCode::UnstableOffsetCommit);
        let (error, offset) = self.offset_in(9, true, false);
        assert_eq!(error, ErrorCode::None);
        offset
    }
}
