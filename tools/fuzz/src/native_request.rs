//! An input is a frame of the native protocol. What decodes must survive a round trip, in which our
//! encoder and flatc's write the same bytes.

use bytes::{Bytes, BytesMut};
use corelog_protocol::native::peers::*;
use corelog_protocol::native::*;
use crc32c::{crc32c, crc32c_append};
use flatbuffers::FlatBufferBuilder;

use crate::fixture::{Fixture, ending_with};
use crate::{field, set_field};

const API_AT: usize = 8;
const METADATA_LENGTH_AT: usize = 16;
const CRC_AT: usize = 20;

type Check = fn(&[u8]);

macro_rules! checks {
    ($($message:ident)*; $($peer:ident)*) => {
        const CHECKS: &[(u16, Check)] = &[
            (ApiKey::Produce.code(), produce),
            $(($message::API.code(), round_trip::<$message>),)*
            $(($peer::API, |metadata| drop($peer::decode(metadata))),)*
        ];
    };
}

checks! {
    FetchRequest FetchResponse ProduceResponse GoodbyePush HelloFromRack HelloWithToken
    ReassignWithPins HelloRequest AuthenticateRequest ApiVersionsRequest MetadataRequest
    SubscribeRequest SubscribeCreditRequest UnsubscribeRequest ListOffsetsRequest
    InitProducerIdRequest FindCoordinatorRequest ConsumerGroupHeartbeatRequest OffsetCommitRequest
    OffsetFetchRequest FindTransactionCoordinatorRequest InitTransactionsRequest
    EndTransactionRequest TransactionOffsetCommitRequest StableOffsetFetchRequest
    CreateTopicsRequest DeleteTopicsRequest DescribeTopicsRequest AlterTopicConfigsRequest
    CreatePartitionsRequest DescribeConfigsRequest DescribeClusterRequest ChangeVoterRequest
    RemoveBrokerRequest DescribeReplicasRequest ElectLeadersRequest ReassignRequest
    DrainBrokerRequest FinalizeUpgradeRequest AlterBrokerConfigsRequest DescribeBalanceRequest
    DescribeRemoteLogsRequest RestoreTopicRequest MirrorsRequest MirrorAppendRequest
    MirrorOffsetCommitRequest DeleteRecordsRequest OffsetDeleteRequest ListGroupsRequest
    DescribeGroupsRequest DeleteGroupsRequest ShareGroupsRequest ListTransactionsRequest
    DescribeTransactionsRequest DescribeProducersRequest AbortTransactionRequest
    DescribeUsersRequest AlterUsersRequest DescribeAclsRequest AlterAclsRequest
    DescribeQuotasRequest AlterQuotasRequest DescribeNodeRequest DescribeShardRequest
    ShareGroupHeartbeatRequest ShareFetchRequest MoveToShardsRequest DescribeTrafficRequest;
    PeerHello PeerChallenge PeerProof PeerCall PeerAnswer
}

pub fn check(input: &[u8]) {
    let Some((header, body)) = input.split_at_checked(FRAME_HEADER_BYTES) else {
        return;
    };
    let length = u32::from_le_bytes(field(header, METADATA_LENGTH_AT)) as usize;
    let crc = crc32c_append(
        crc32c(&header[..CRC_AT]),
        body.get(..length).unwrap_or(body),
    );
    let mut buffer = BytesMut::from(input);
    set_field(&mut buffer, CRC_AT, crc.to_le_bytes());
    let frame = decode_frame(&mut buffer, &FrameLimits::default());
    assert!(!matches!(frame, Err(FrameError::Crc { .. })));

    // The message is decoded even if a mutation has made the frame's lengths wrong.
    let wanted = u16::from_le_bytes(field(header, API_AT));
    for (_, check) in CHECKS.iter().filter(|(api, _)| *api == wanted) {
        check(body);
    }
}

fn round_trip<M: Message>(metadata: &[u8]) {
    if let Ok(message) = M::decode(metadata) {
        let encoded = encode(&message);
        let mut builder = FlatBufferBuilder::new();
        M::decode(&encoded)
            .expect("it was encoded")
            .encode(&mut builder);
        assert_eq!(encoded, builder.finished_data());
    }
}

fn produce(metadata: &[u8]) {
    let Ok(view) = ProduceRequest::decode(metadata) else {
        return;
    };
    let partitions: Vec<_> = view.partitions().collect();
    let encoded = encode(&ProduceRequest {
        acks: view.acks,
        timeout_ms: view.timeout_ms,
        transactional_id: view.transactional_id,
        partitions: &partitions,
    });
    let again = ProduceRequest::decode(&encoded).expect("it was encoded");
    assert!(again.partitions().eq(partitions));
    let payload = Bytes::from(vec![0; view.payload_length().min(4096) as usize]);
    if let Ok(parts) = view.split_payload(&payload) {
        parts.for_each(|(partition, bytes)| assert_eq!(bytes.len(), partition.length as usize));
    }
}

fn encode(message: &impl EncodeMessage) -> Bytes {
    let frame = encode_frame(FrameKind::Request, 0, message, 0).expect("it is small");
    frame.slice(FRAME_HEADER_BYTES..)
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    for api in ApiKey::ALL {
        assert!(
            CHECKS.iter().any(|it| it.0 == api.code()),
            "add the request of {api} to `checks!`"
        );
    }
    ending_with(fixtures, &[".bin"]).map(Vec::from).collect()
}
