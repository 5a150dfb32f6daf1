//! An input is a Kafka request without its length. What decodes must survive a round trip.

use bytes::Bytes;
use corelog_protocol::kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use corelog_protocol::kafka::messages::*;
use corelog_protocol::kafka::{
    ConsumerAssignment, ConsumerSubscription, KafkaMessage, ReadError, ReadProblem, RequestHeader,
    Writer,
};

use crate::fixture::{Fixture, ending_with};

struct Codec {
    name: &'static str,
    default: fn(i16) -> Option<Bytes>,
    reencode: fn(&[u8], i16) -> Result<Bytes, ReadError>,
}

macro_rules! codecs {
    ($($request:ident)*) => {
        const CODECS: &[Codec] = &[$(Codec {
            name: stringify!($request),
            default: |version| $request::default().to_bytes(version).ok(),
            reencode: |body, version| {
                Ok($request::decode(body, version)?.to_bytes(version).expect("it was decoded"))
            },
        },)*];
    };
}

// In the order of `KafkaApi::ALL`.
codecs! {
    ProduceRequest FetchRequest ListOffsetsRequest MetadataRequest OffsetCommitRequest
    OffsetFetchRequest FindCoordinatorRequest JoinGroupRequest HeartbeatRequest LeaveGroupRequest
    SyncGroupRequest DescribeGroupsRequest ListGroupsRequest SaslHandshakeRequest
    ApiVersionsRequest CreateTopicsRequest DeleteTopicsRequest DeleteRecordsRequest
    InitProducerIdRequest OffsetForLeaderEpochRequest AddPartitionsToTxnRequest
    AddOffsetsToTxnRequest EndTxnRequest WriteTxnMarkersRequest TxnOffsetCommitRequest
    DescribeAclsRequest CreateAclsRequest DeleteAclsRequest DescribeConfigsRequest
    AlterConfigsRequest AlterReplicaLogDirsRequest DescribeLogDirsRequest SaslAuthenticateRequest
    CreatePartitionsRequest DeleteGroupsRequest ElectLeadersRequest IncrementalAlterConfigsRequest
    AlterPartitionReassignmentsRequest ListPartitionReassignmentsRequest OffsetDeleteRequest
    DescribeClientQuotasRequest AlterClientQuotasRequest DescribeUserScramCredentialsRequest
    AlterUserScramCredentialsRequest DescribeQuorumRequest UpdateFeaturesRequest
    DescribeClusterRequest DescribeProducersRequest UnregisterBrokerRequest
    DescribeTransactionsRequest ListTransactionsRequest ConsumerGroupHeartbeatRequest
    ConsumerGroupDescribeRequest ListConfigResourcesRequest DescribeTopicPartitionsRequest
    ShareGroupHeartbeatRequest ShareGroupDescribeRequest ShareFetchRequest ShareAcknowledgeRequest
    AddRaftVoterRequest RemoveRaftVoterRequest DescribeShareGroupOffsetsRequest
    AlterShareGroupOffsetsRequest DeleteShareGroupOffsetsRequest
}

pub fn check(input: &[u8]) {
    crate::large_produce::check(input);
    let Ok((header, body)) = RequestHeader::decode(input) else {
        return;
    };
    let Ok(at) = KafkaApi::ALL.binary_search_by_key(&header.api_key, |it| it.key()) else {
        return;
    };
    let (api, reencode, version) = (KafkaApi::ALL[at], CODECS[at].reencode, header.api_version);
    // These requests embed the consumer protocol.
    match api {
        KafkaApi::JoinGroup => drop(ConsumerSubscription::decode(body)),
        KafkaApi::SyncGroup => drop(ConsumerAssignment::decode(body)),
        _ => {}
    }
    if api.versions().contains(&version)
        && let Ok(encoded) = reencode(body, version)
    {
        match reencode(&encoded, version) {
            Ok(again) => assert_eq!(again, encoded),
            // Without its unknown fields, a request is shorter and may take less memory.
            Err(error) => assert!(
                matches!(error.problem, ReadProblem::MemoryBeyondBytes { .. }),
                "{error}"
            ),
        }
    }
}

/// Every version of every request. A produce carries the golden batches.
pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let batches = ending_with(fixtures, &["batch_zstd.bin", "batch_gzip.bin"]);
    let partitions = batches.map(|it| PartitionProduceData {
        records: Some(it),
        ..Default::default()
    });
    let topic = TopicProduceData {
        partition_data: partitions.collect(),
        ..Default::default()
    };
    let produce = ProduceRequest {
        topic_data: vec![topic; 2],
        ..Default::default()
    };
    let mut seeds = Vec::new();
    for (at, api) in KafkaApi::ALL.iter().enumerate() {
        let name = format!("{}Request", api.name());
        let codec = CODECS.get(at).filter(|it| it.name == name);
        let codec = codec.unwrap_or_else(|| panic!("add {name} to `codecs!`"));
        for api_version in api.versions() {
            let header = RequestHeader {
                api_key: api.key(),
                api_version,
                correlation_id: 0,
                client_id: None,
            };
            let mut writer = Writer::new();
            header.encode(&mut writer).expect("it has no client id");
            let body = match api {
                KafkaApi::Produce => produce.to_bytes(api_version).ok(),
                _ => (codec.default)(api_version),
            };
            // The padding becomes elements when a count grows.
            let padding = [u8::from(api.is_flexible(api_version)); 32];
            seeds.push([&writer.finish()[..], &body.unwrap_or_default(), &padding].concat());
        }
    }
    seeds
}
