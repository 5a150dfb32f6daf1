//! A consumer of one topic's partitions, with or without a fetch session.

use std::collections::BTreeMap;

use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic};
use corelog_protocol::kafka::messages::{FetchRequest, FetchResponse};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records};

use super::KafkaClient;
use crate::harness::{BrokerProcess, values_in};

const VERSION: i16 = 12;
pub(super) const TOPIC: &str = "orders";

pub(super) struct Consumer {
    client: KafkaClient,
    /// The limits and the session of the next request.
    pub(super) request: FetchRequest<'static>,
    pub(super) partition_max_bytes: i32,
    /// The offsets that the next request names.
    pub(super) positions: BTreeMap<i32, i64>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Fetched {
    /// By partition, for those that have any.
    pub(super) bytes: BTreeMap<i32, usize>,
    pub(super) errors: Vec<i16>,
}

impl Consumer {
    pub(super) fn new(broker: &BrokerProcess, partitions: i32, wants_session: bool) -> Self {
        Self {
            client: KafkaClient::connect(broker.kafka()),
            request: FetchRequest {
                min_bytes: 1,
                max_bytes: 50 << 20,
                session_epoch: if wants_session { 0 } else { -1 },
                ..Default::default()
            },
            partition_max_bytes: 1 << 20,
            positions: (0..partitions).map(|partition| (partition, 0)).collect(),
        }
    }

    /// Fetches without waiting.
    pub(super) fn fetch(&mut self) -> Fetched {
        let sent = self.send(0);
        self.receive(sent)
    }

    pub(super) fn send(&mut self, max_wait_ms: i32) -> i32 {
        let position = |(&partition, &fetch_offset)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: self.partition_max_bytes,
            ..Default::default()
        };
        self.request.max_wait_ms = max_wait_ms;
        self.request.topics = vec![FetchTopic {
            topic: TOPIC,
            partitions: self.positions.iter().map(position).collect(),
            ..Default::default()
        }];
        self.client.send(KafkaApi::Fetch, VERSION, &self.request)
    }

    pub(super) fn receive(&mut self, sent: i32) -> Fetched {
        let body = self.client.response_to(sent, KafkaApi::Fetch, VERSION);
        let response = FetchResponse::decode(&body, VERSION).unwrap();
        assert_eq!(response.error_code, 0);
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        if self.request.session_id == 0 {
            let indexes = partitions.clone().map(|it| &it.partition_index);
            assert!(indexes.eq(self.positions.keys()), "a full response has all");
        }
        if response.session_id != 0 {
            self.request.session_id = response.session_id;
            self.request.session_epoch += 1;
            self.positions.clear();
        }
        let mut fetched = Fetched::default();
        for data in partitions {
            fetched
                .errors
                .extend(Some(data.error_code).filter(|it| *it != 0));
            if let Records::Here(records) = data.records
                && let Some((last, _)) = values_in(records).pop()
            {
                self.positions.insert(data.partition_index, last.get() + 1);
                fetched.bytes.insert(data.partition_index, records.len());
            }
        }
        fetched
    }
}
