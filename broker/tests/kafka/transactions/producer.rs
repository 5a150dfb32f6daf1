//! A transactional producer that tests drive one request at a time.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use corelog_protocol::kafka::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use corelog_protocol::kafka::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    InitProducerIdResponse, ProduceRequest, ProduceResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{Compression, ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::{TOPIC, code, with_retries};
use crate::harness::BrokerProcess;
use crate::kafka::KafkaClient;
use crate::kafka::client::produce_of;

/// Longer than any test.
pub(super) const TIMEOUT_MS: i32 = 600_000;
pub(super) const GROUP: &str = "billing";

/// The versions of a client's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    pub(super) init: i16,
    pub(super) add: i16,
    pub(super) produce: i16,
    pub(super) offsets: i16,
    pub(super) end: i16,
}

/// The API versions of Kafka 0.11.
pub(super) const OLDEST: Versions = Versions {
    init: 0,
    add: 0,
    produce: 3,
    offsets: 0,
    end: 0,
};
/// The older protocol, as most clients speak it.
pub(super) const V1: Versions = Versions {
    init: 4,
    add: 3,
    produce: 10,
    offsets: 3,
    end: 3,
};
/// The protocol of KIP-890.
pub(super) const V2: Versions = Versions {
    init: 5,
    add: 3,
    produce: 12,
    offsets: 5,
    end: 5,
};

pub(super) struct Producer {
    pub(super) client: KafkaClient,
    pub(super) versions: Versions,
    pub(super) name: &'static str,
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// The next sequence number of each partition.
    pub(super) sequences: BTreeMap<i32, i32>,
}

impl Producer {
    /// Connects a producer that has no producer id yet.
    pub(super) fn connect(address: SocketAddr, name: &'static str, versions: Versions) -> Self {
        Self {
            client: KafkaClient::connect(address),
            versions,
            name,
            id: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
        }
    }

    /// The owner of a transactional id from now on.
    pub(super) fn new(broker: &BrokerProcess, name: &'static str, versions: Versions) -> Self {
        let mut producer = Self::connect(broker.kafka(), name, versions);
        assert_eq!(producer.init(TIMEOUT_MS), ErrorCode::None);
        producer
    }

    /// The same producer over a new connection.
    pub(super) fn reconnected(&self, broker: &BrokerProcess) -> Self {
        Self {
            id: self.id,
            epoch: self.epoch,
            sequences: self.sequences.clone(),
            ..Self::connect(broker.kafka(), self.name, self.versions)
        }
    }

    pub(super) fn init(&mut self, transaction_timeout_ms: i32) -> ErrorCode {
        let version = self.versions.init;
        let request = InitProducerIdRequest {
            transactional_id: Some(self.name),
            transaction_timeout_ms,
            producer_id: self.id,
            producer_epoch: self.epoch,
        };
        let (error, given) = with_retries(|| {
            let response: InitProducerIdResponse =
                self.client
                    .call(KafkaApi::InitProducerId, version, &request);
            (code(response.error_code), response)
        });
        if error == ErrorCode::None {
            self.go_on_as(given.producer_id, given.producer_epoch);
        }
        error
    }

    fn go_on_as(&mut self, id: i64, epoch: i16) {
        (self.id, self.epoch) = (id, epoch);
        self.sequences.clear();
    }

    /// Sends AddPartitionsToTxn, and returns each partition's result.
    pub(super) fn add_all(&mut self, partitions: &[(&str, i32)]) -> Vec<ErrorCode> {
        let version = self.versions.add;
        let topics = partitions
            .iter()
            .map(|&(name, index)| AddPartitionsToTxnTopic {
                name,
                partitions: vec![index],
            });
        let request = AddPartitionsToTxnRequest {
            transactional_id: self.name,
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: topics.collect(),
        };
        let (_, errors) = with_retries(|| {
            let response: AddPartitionsToTxnResponse<'_> =
                self.client
                    .call(KafkaApi::AddPartitionsToTxn, version, &request);
            let topics = response.results_by_topic.iter();
            let errors: Vec<_> = topics
                .map(|it| code(it.results_by_partition[0].partition_error_code))
                .collect();
            (errors[0], errors)
        });
        errors
    }

    pub(super) fn add(&mut self, partition: i32) -> ErrorCode {
        self.add_all(&[(TOPIC, partition)])[0]
    }

    pub(super) fn add_group(&mut self) -> ErrorCode {
        let version = self.versions.add;
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.name,
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: GROUP,
        };
        let ask = || {
            let response: AddOffsetsToTxnResponse =
                self.client
                    .call(KafkaApi::AddOffsetsToTxn, version, &request);
            (code(response.error_code), ())
        };
        with_retries(ask).0
    }

    /// The next batch for a partition: one record.
    pub(super) fn batch(&self, partition: i32, value: &str) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None, 256);
        builder
            .append(Timestamp::now(), None, Some(value.as_bytes()), &[])
            .unwrap();
        builder.finish(Some(ProducerStamp {
            id: ProducerId::new(self.id),
            epoch: ProducerEpoch::new(self.epoch),
            base_sequence: Sequence::new(self.sequences.get(&partition).copied().unwrap_or(0)),
            transactional: true,
        }))
    }

    /// Sends Produce without AddPartitionsToTxn. Returns the error and the base offset.
    pub(super) fn send(&mut self, acks: i16, partition: i32, batch: &[u8]) -> (ErrorCode, i64) {
        let version = self.versions.produce;
        let request = ProduceRequest {
            transactional_id: Some(self.name),
            ..produce_of(acks, TOPIC, partition, batch)
        };
        with_retries(|| {
            let response: ProduceResponse<'_> =
                self.client.call(KafkaApi::Produce, version, &request);
            let produced = &response.responses[0].partition_responses[0];
            (code(produced.error_code), produced.base_offset)
        })
    }

    /// Sends the next batch without AddPartitionsToTxn.
    pub(super) fn produce(&mut self, partition: i32, value: &str) -> ErrorCode {
        let (error, _) = self.send(-1, partition, &self.batch(partition, value));
        if error == ErrorCode::None {
            *self.sequences.entry(partition).or_default() += 1;
        }
        error
    }

    /// Writes a record as the producer's protocol has it.
    pub(super) fn write(&mut self, partition: i32, value: &str) {
        if self.versions != V2 {
            assert_eq!(self.add(partition), ErrorCode::None);
        }
        assert_eq!(self.produce(partition, value), ErrorCode::None, "{value}");
    }

    /// A commit for partition 0 and [`GROUP`], without a member id.
    pub(super) fn offset_request(&self, offset: i64) -> TxnOffsetCommitRequest<'static> {
        TxnOffsetCommitRequest {
            transactional_id: self.name,
            group_id: GROUP,
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: TOPIC,
                partitions: vec![TxnOffsetCommitRequestPartition {
                    committed_offset: offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// Sends TxnOffsetCommit without AddOffsetsToTxn. Returns each partition's error.
    pub(super) fn send_offsets(&mut self, request: &TxnOffsetCommitRequest<'_>) -> Vec<ErrorCode> {
        let version = self.versions.offsets;
        let (_, errors) = with_retries(|| {
            let response: TxnOffsetCommitResponse<'_> =
                self.client
                    .call(KafkaApi::TxnOffsetCommit, version, request);
            let partitions = response.topics.iter().flat_map(|it| &it.partitions);
            let errors: Vec<_> = partitions.map(|it| code(it.error_code)).collect();
            (errors[0], errors)
        });
        errors
    }

    pub(super) fn send_offset(&mut self, offset: i64) -> ErrorCode {
        self.send_offsets(&self.offset_request(offset))[0]
    }

    /// Puts an offset into the transaction as the producer's protocol has it.
    pub(super) fn write_offset(&mut self, offset: i64) {
        if self.versions != V2 {
            assert_eq!(self.add_group(), ErrorCode::None);
        }
        assert_eq!(self.send_offset(offset), ErrorCode::None);
    }

    pub(super) fn end(&mut self, committed: bool) -> ErrorCode {
        let version = self.versions.end;
        let request = EndTxnRequest {
            transactional_id: self.name,
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        };
        let (error, next) = with_retries(|| {
            let response: EndTxnResponse = self.client.call(KafkaApi::EndTxn, version, &request);
            (code(response.error_code), response)
        });
        if error == ErrorCode::None && version >= V2.end {
            self.go_on_as(next.producer_id, next.producer_epoch);
        }
        error
    }

    pub(super) fn commit(&mut self) {
        assert_eq!(self.end(true), ErrorCode::None);
    }

    pub(super) fn abort(&mut self) {
        assert_eq!(self.end(false), ErrorCode::None);
    }
}
