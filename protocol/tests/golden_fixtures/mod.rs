//! Golden fixtures of every format as first released. A change that fails here breaks existing
//! clients and logs.
//!
//! New fixtures are written by `CORELOG_WRITE_FIXTURES=1 cargo test -p corelog-protocol --test
//! formats golden_fixtures`; files that exist are never overwritten.

mod batches;

use std::path::PathBuf;

use bytes::BytesMut;
use corelog_protocol::native::peers::*;
use corelog_protocol::native::*;
use corelog_protocol::{BrokerId, ShardId};

use crate::samples;

fn fixture(name: &str, make: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    // Tests run in their package's directory.
    let path = PathBuf::from("tests/fixtures").join(name);
    if !path.exists() && std::env::var_os("CORELOG_WRITE_FIXTURES").is_some() {
        std::fs::write(&path, make()).unwrap();
    }
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn frame_of<M: EncodeMessage>(kind: FrameKind, message: &M) -> Vec<u8> {
    encode_frame(kind, 0x0102_0304, message, 0)
        .unwrap()
        .to_vec()
}

fn split(bytes: &[u8]) -> Frame {
    let mut buffer = BytesMut::from(bytes);
    let frame = decode_frame(&mut buffer, &FrameLimits::default());
    let frame = frame.unwrap().unwrap();
    assert!(buffer.is_empty());
    assert_eq!(frame.header.correlation_id, 0x0102_0304);
    frame
}

/// The committed bytes decode to the message, and the message encodes to the committed bytes.
#[track_caller]
fn golden<M: Message + PartialEq + std::fmt::Debug>(name: &str, kind: FrameKind, message: M) {
    let encoded = frame_of(kind, &message);
    let committed = fixture(name, || encoded.clone());
    let frame = split(&committed);
    assert_eq!(frame.header.kind, kind, "{name}");
    assert_eq!(frame.header.api_key(), Some(M::api(kind)), "{name}");
    assert_eq!(M::decode(&frame.metadata), Ok(message), "{name}");
    assert!(encoded == committed, "{name} is encoded differently");
}

/// As [`golden`], for a message between nodes.
#[track_caller]
fn golden_between_nodes<M: PeerMessage + PartialEq + std::fmt::Debug>(
    name: &str,
    kind: FrameKind,
    message: M,
) {
    let (metadata, limits) = (message.encode(), FrameLimits::default());
    let header = FrameHeader::for_frame(kind, M::API, 0x0102_0304, &metadata, 0, &limits).unwrap();
    let encoded = [&header.encode()[..], &metadata].concat();
    let committed = fixture(name, || encoded.clone());
    let frame = split(&committed);
    assert_eq!(frame.header.api_key(), None, "{name} has a client's API");
    assert_eq!(M::decode(&frame.metadata), Ok(message), "{name}");
    assert!(encoded == committed, "{name} is encoded differently");
}

#[test]
fn frames_between_nodes_keep_their_bytes() {
    use FrameKind::{Request, Response};
    let hello = PeerHello {
        min_version: 1,
        max_version: 2,
        from: BrokerId::new(3),
        to: Some(BrokerId::ZERO),
        shard: Some(ShardId::new(0)),
        cluster_id: Some("red".to_owned()),
        nonce: (0..16).collect(),
    };
    golden_between_nodes("peer_hello.bin", Request, hello);
    let nonce = (16..32).collect();
    golden_between_nodes(
        "peer_challenge.bin",
        Response,
        PeerChallenge { version: 1, nonce },
    );
    let proof = (32..64).collect();
    golden_between_nodes("peer_proof.bin", Request, PeerProof { proof });
    let call = PeerCall {
        kind: 41,
        cluster_id: Some("red".to_owned()),
        body_crc: 0x0506_0708,
    };
    golden_between_nodes("peer_call.bin", Request, call);
    golden_between_nodes("peer_answer.bin", Response, PeerAnswer { body_crc: 9 });
}

#[test]
fn native_frames_keep_their_bytes() {
    use FrameKind::{Push, Request, Response};
    golden("hello_request.bin", Request, samples::hello_request());
    golden("hello_response.bin", Response, samples::hello_response());
    golden("api_versions_request.bin", Request, ApiVersionsRequest {});
    golden(
        "api_versions_response.bin",
        Response,
        samples::api_versions_response(),
    );
    golden("goodbye_push.bin", Push, samples::goodbye_push());
    golden("metadata_request.bin", Request, samples::metadata_request());
    golden(
        "metadata_response.bin",
        Response,
        samples::metadata_response(),
    );
    golden(
        "create_topics_request.bin",
        Request,
        samples::create_topics_request(),
    );
    golden(
        "create_topics_response.bin",
        Response,
        samples::create_topics_response(),
    );
    golden(
        "delete_topics_request.bin",
        Request,
        samples::delete_topics_request(),
    );
    golden(
        "delete_topics_response.bin",
        Response,
        samples::delete_topics_response(),
    );
    golden(
        "describe_topics_request.bin",
        Request,
        samples::describe_topics_request(),
    );
    golden(
        "describe_topics_response.bin",
        Response,
        samples::describe_topics_response(),
    );
    golden(
        "alter_topic_configs_request.bin",
        Request,
        samples::alter_topic_configs_request(),
    );
    golden(
        "alter_topic_configs_response.bin",
        Response,
        samples::alter_topic_configs_response(),
    );
    golden(
        "produce_response.bin",
        Response,
        samples::produce_response(),
    );
    golden("fetch_request.bin", Request, samples::fetch_request());
    golden("fetch_response.bin", Response, samples::fetch_response());
    golden(
        "subscribe_request.bin",
        Request,
        samples::subscribe_request(),
    );
    golden("subscribe_response.bin", Response, SubscribeResponse {});
    golden("subscribe_push.bin", Push, samples::fetch_response());
    golden(
        "subscribe_credit_request.bin",
        Request,
        samples::subscribe_credit_request(),
    );
    golden(
        "unsubscribe_request.bin",
        Request,
        samples::unsubscribe_request(),
    );
    golden("unsubscribe_response.bin", Response, UnsubscribeResponse {});
    golden(
        "list_offsets_request.bin",
        Request,
        samples::list_offsets_request(),
    );
    golden(
        "list_offsets_response.bin",
        Response,
        samples::list_offsets_response(),
    );
    golden(
        "delete_records_request.bin",
        Request,
        samples::delete_records_request(),
    );
    golden(
        "delete_records_response.bin",
        Response,
        samples::delete_records_response(),
    );
    golden(
        "create_partitions_request.bin",
        Request,
        samples::create_partitions_request(),
    );
    golden(
        "create_partitions_response.bin",
        Response,
        samples::create_partitions_response(),
    );
    golden(
        "describe_configs_request.bin",
        Request,
        samples::describe_configs_request(),
    );
    golden(
        "describe_configs_response.bin",
        Response,
        samples::describe_configs_response(),
    );
    golden(
        "init_producer_id_request.bin",
        Request,
        samples::init_producer_id_request(),
    );
    golden(
        "init_producer_id_response.bin",
        Response,
        samples::init_producer_id_response(),
    );
    golden(
        "find_coordinator_request.bin",
        Request,
        samples::find_coordinator_request(),
    );
    golden(
        "find_coordinator_response.bin",
        Response,
        samples::find_coordinator_response(),
    );
    golden(
        "consumer_group_heartbeat_request.bin",
        Request,
        samples::consumer_group_heartbeat_request(),
    );
    golden(
        "consumer_group_heartbeat_response.bin",
        Response,
        samples::consumer_group_heartbeat_response(),
    );
    golden(
        "offset_commit_request.bin",
        Request,
        samples::offset_commit_request(),
    );
    golden(
        "offset_commit_response.bin",
        Response,
        samples::offset_commit_response(),
    );
    golden(
        "offset_fetch_request.bin",
        Request,
        samples::offset_fetch_request(),
    );
    golden(
        "offset_fetch_response.bin",
        Response,
        samples::offset_fetch_response(),
    );
    golden(
        "offset_delete_request.bin",
        Request,
        samples::offset_delete_request(),
    );
    golden(
        "offset_delete_response.bin",
        Response,
        samples::offset_delete_response(),
    );
    golden("list_groups_request.bin", Request, ListGroupsRequest {});
    golden(
        "list_groups_response.bin",
        Response,
        samples::list_groups_response(),
    );
    golden(
        "describe_groups_request.bin",
        Request,
        samples::describe_groups_request(),
    );
    golden(
        "describe_groups_response.bin",
        Response,
        samples::describe_groups_response(),
    );
    golden(
        "delete_groups_request.bin",
        Request,
        samples::delete_groups_request(),
    );
    golden(
        "delete_groups_response.bin",
        Response,
        samples::delete_groups_response(),
    );
}

#[test]
fn frames_of_transactions_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden(
        "find_transaction_coordinator_request.bin",
        Request,
        samples::find_transaction_coordinator_request(),
    );
    golden(
        "find_transaction_coordinator_response.bin",
        Response,
        samples::find_transaction_coordinator_response(),
    );
    golden(
        "init_transactions_request.bin",
        Request,
        samples::init_transactions_request(),
    );
    golden(
        "init_transactions_response.bin",
        Response,
        samples::init_transactions_response(),
    );
    golden(
        "end_transaction_request.bin",
        Request,
        samples::end_transaction_request(),
    );
    golden(
        "end_transaction_response.bin",
        Response,
        samples::end_transaction_response(),
    );
    golden(
        "transaction_offset_commit_request.bin",
        Request,
        samples::transaction_offset_commit_request(),
    );
    golden(
        "transaction_offset_commit_response.bin",
        Response,
        samples::transaction_offset_commit_response(),
    );
    golden(
        "stable_offset_fetch_request.bin",
        Request,
        samples::stable_offset_fetch_request(),
    );
    golden(
        "stable_offset_fetch_response.bin",
        Response,
        samples::stable_offset_fetch_response(),
    );
    golden(
        "list_transactions_request.bin",
        Request,
        samples::list_transactions_request(),
    );
    golden(
        "list_transactions_response.bin",
        Response,
        samples::list_transactions_response(),
    );
    golden(
        "describe_transactions_request.bin",
        Request,
        samples::describe_transactions_request(),
    );
    golden(
        "describe_transactions_response.bin",
        Response,
        samples::describe_transactions_response(),
    );
    golden(
        "describe_producers_request.bin",
        Request,
        samples::describe_producers_request(),
    );
    golden(
        "describe_producers_response.bin",
        Response,
        samples::describe_producers_response(),
    );
    golden(
        "abort_transaction_request.bin",
        Request,
        samples::abort_transaction_request(),
    );
    golden(
        "abort_transaction_response.bin",
        Response,
        samples::abort_transaction_response(),
    );
}

#[test]
fn frames_of_a_login_keep_their_bytes() {
    let hello = HelloWithToken::new(samples::hello_response(), b"first".to_vec(), 2000);
    golden("hello_with_token.bin", FrameKind::Response, hello);
    let request = AuthenticateRequest::new(Some("PLAIN".to_owned()), b"second".to_vec());
    golden("authenticate_request.bin", FrameKind::Request, request);
    let response = AuthenticateResponse::new(b"third".to_vec(), 2000);
    golden("authenticate_response.bin", FrameKind::Response, response);
}

#[test]
fn frames_about_users_acls_and_quotas_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden(
        "describe_users_request.bin",
        Request,
        DescribeUsersRequest::default(),
    );
    golden(
        "describe_users_response.bin",
        Response,
        samples::describe_users_response(),
    );
    golden(
        "alter_users_request.bin",
        Request,
        samples::alter_users_request(),
    );
    golden(
        "alter_users_response.bin",
        Response,
        AlterUsersResponse::default(),
    );
    golden(
        "describe_acls_request.bin",
        Request,
        samples::describe_acls_request(),
    );
    golden(
        "describe_acls_response.bin",
        Response,
        samples::describe_acls_response(),
    );
    golden(
        "alter_acls_request.bin",
        Request,
        samples::alter_acls_request(),
    );
    golden(
        "alter_acls_response.bin",
        Response,
        samples::alter_acls_response(),
    );
    golden(
        "describe_quotas_request.bin",
        Request,
        DescribeQuotasRequest::default(),
    );
    golden(
        "describe_quotas_response.bin",
        Response,
        samples::describe_quotas_response(),
    );
    golden(
        "alter_quotas_request.bin",
        Request,
        samples::alter_quotas_request(),
    );
    golden(
        "alter_quotas_response.bin",
        Response,
        AlterQuotasResponse::default(),
    );
}

#[test]
fn frames_of_traffic_keep_their_bytes() {
    let mut request = DescribeTrafficRequest::default();
    request.duration_ms = 2000;
    golden("describe_traffic_request.bin", FrameKind::Request, request);
    let response = samples::describe_traffic_response();
    golden(
        "describe_traffic_response.bin",
        FrameKind::Response,
        response,
    );
}

#[test]
fn frames_of_node_reports_keep_their_bytes() {
    let mut request = DescribeNodeRequest::default();
    (request.node, request.with_details) = (BrokerId::new(2), true);
    golden("describe_node_request.bin", FrameKind::Request, request);
    let response = samples::describe_node_response();
    golden("describe_node_response.bin", FrameKind::Response, response);
}

#[test]
fn frames_of_shard_metrics_keep_their_bytes() {
    let request = DescribeShardRequest::default();
    golden("describe_shard_request.bin", FrameKind::Request, request);
    let response = samples::describe_shard_response();
    golden("describe_shard_response.bin", FrameKind::Response, response);
}

#[test]
fn frames_about_the_cluster_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden(
        "describe_cluster_request.bin",
        Request,
        DescribeClusterRequest {},
    );
    golden(
        "describe_cluster_response.bin",
        Response,
        samples::describe_cluster_response(),
    );
    golden(
        "change_voter_request.bin",
        Request,
        samples::change_voter_request(),
    );
    golden(
        "change_voter_response.bin",
        Response,
        samples::change_voter_response(),
    );
    golden(
        "remove_broker_request.bin",
        Request,
        samples::remove_broker_request(),
    );
    golden(
        "remove_broker_response.bin",
        Response,
        samples::remove_broker_response(),
    );
}

#[test]
fn frames_of_tiered_storage_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden(
        "describe_remote_logs_request.bin",
        Request,
        samples::describe_remote_logs_request(),
    );
    golden(
        "describe_remote_logs_response.bin",
        Response,
        samples::describe_remote_logs_response(),
    );
    golden(
        "restore_topic_request.bin",
        Request,
        samples::restore_topic_request(),
    );
    golden(
        "restore_topic_response.bin",
        Response,
        samples::restore_topic_response(),
    );
}

#[test]
fn frames_of_moves_between_shards_keep_their_bytes() {
    let request = samples::move_to_shards_request();
    golden("move_to_shards_request.bin", FrameKind::Request, request);
    let response = samples::move_to_shards_response();
    golden("move_to_shards_response.bin", FrameKind::Response, response);
    let response = samples::describe_replicas_response_with_shards();
    let name = "describe_replicas_response_with_shards.bin";
    golden(name, FrameKind::Response, response);
}

#[test]
fn frames_of_mirrors_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden("mirrors_request.bin", Request, samples::mirrors_request());
    golden(
        "mirrors_request_to_reverse.bin",
        Request,
        samples::mirrors_request_to_reverse(),
    );
    golden(
        "mirrors_response.bin",
        Response,
        samples::mirrors_response(),
    );
    golden(
        "mirror_append_request.bin",
        Request,
        samples::mirror_append_request(),
    );
    golden(
        "mirror_append_response.bin",
        Response,
        samples::mirror_append_response(),
    );
    golden(
        "mirror_offset_commit_request.bin",
        Request,
        samples::mirror_offset_commit_request(),
    );
}

#[test]
fn frames_of_share_groups_keep_their_bytes() {
    let request = samples::share_groups_request();
    golden("share_groups_request.bin", FrameKind::Request, request);
    let response = samples::share_groups_response();
    golden("share_groups_response.bin", FrameKind::Response, response);
    let request = samples::share_group_heartbeat_request();
    golden(
        "share_group_heartbeat_request.bin",
        FrameKind::Request,
        request,
    );
    let response = samples::share_group_heartbeat_response();
    golden(
        "share_group_heartbeat_response.bin",
        FrameKind::Response,
        response,
    );
    let request = samples::share_fetch_request();
    golden("share_fetch_request.bin", FrameKind::Request, request);
    let response = samples::share_fetch_response();
    golden("share_fetch_response.bin", FrameKind::Response, response);
}

#[test]
fn frames_of_balancing_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden(
        "describe_balance_request.bin",
        Request,
        DescribeBalanceRequest::default(),
    );
    golden(
        "describe_balance_response.bin",
        Response,
        samples::describe_balance_response(),
    );
    golden(
        "describe_balance_response_with_space.bin",
        Response,
        samples::describe_balance_response_with_space(),
    );
    golden(
        "describe_balance_response_with_automation.bin",
        Response,
        samples::describe_balance_response_with_automation(),
    );
    golden(
        "reassign_with_pins.bin",
        Request,
        samples::reassign_with_pins(),
    );
}

#[test]
fn reassignments_with_and_without_pins_are_read_as_each_other() {
    let metadata = |frame: Vec<u8>| split(&frame).metadata;
    let plain = metadata(frame_of(FrameKind::Request, &samples::reassign_request()));
    let pinning = ReassignWithPins::new(samples::reassign_request(), PinChange::Pin);
    assert_eq!(ReassignWithPins::decode(&plain), Ok(pinning));
    let extended = metadata(frame_of(FrameKind::Request, &samples::reassign_with_pins()));
    assert_eq!(
        ReassignRequest::decode(&extended),
        Ok(samples::reassign_request())
    );
}

#[test]
fn replicas_with_and_without_damage_are_read_as_each_other() {
    let metadata = |name| split(&fixture(name, || unreachable!())).metadata;
    let plain = samples::describe_replicas_response();
    assert_eq!(
        ReplicasWithDamage::decode(&metadata("describe_replicas_response.bin")),
        Ok(plain.clone().into())
    );
    let with_damage = samples::describe_replicas_response_with_damage();
    let frame = split(&frame_of(FrameKind::Response, &with_damage));
    assert_eq!(DescribeReplicasResponse::decode(&frame.metadata), Ok(plain));
}

#[test]
fn messages_about_moves_and_upgrades_keep_their_bytes() {
    use FrameKind::{Request, Response};
    golden(
        "describe_replicas_request.bin",
        Request,
        samples::describe_replicas_request(),
    );
    golden(
        "describe_replicas_response.bin",
        Response,
        samples::describe_replicas_response(),
    );
    golden(
        "describe_replicas_response_with_damage.bin",
        Response,
        samples::describe_replicas_response_with_damage(),
    );
    golden(
        "elect_leaders_request.bin",
        Request,
        samples::elect_leaders_request(),
    );
    golden(
        "elect_leaders_response.bin",
        Response,
        samples::elect_leaders_response(),
    );
    golden("reassign_request.bin", Request, samples::reassign_request());
    golden(
        "reassign_response.bin",
        Response,
        samples::reassign_response(),
    );
    golden(
        "drain_broker_request.bin",
        Request,
        samples::drain_broker_request(),
    );
    golden(
        "drain_broker_response.bin",
        Response,
        samples::drain_broker_response(),
    );
    golden(
        "finalize_upgrade_request.bin",
        Request,
        samples::finalize_upgrade_request(),
    );
    golden(
        "finalize_upgrade_response.bin",
        Response,
        samples::finalize_upgrade_response(),
    );
    golden(
        "alter_broker_configs_request.bin",
        Request,
        samples::alter_broker_configs_request(),
    );
    golden(
        "alter_broker_configs_response.bin",
        Response,
        samples::alter_broker_configs_response(),
    );
}

#[test]
fn a_produce_request_keeps_its_bytes() {
    let partitions = samples::produce_partitions();
    let encoded = frame_of(FrameKind::Request, &samples::produce_request(&partitions));
    let committed = fixture("produce_request.bin", || encoded.clone());
    let frame = split(&committed);
    let view = ProduceRequest::decode(&frame.metadata).unwrap();
    assert!(view.partitions().eq(partitions));
    assert_eq!(view.transactional_id, Some("billing-1"));
    assert!(encoded == committed);
}

#[test]
fn an_error_frame_keeps_its_bytes() {
    let mut encoded = BytesMut::new();
    Encoder::default()
        .error_frame(99, 0x0102_0304, &samples::error_response(), &mut encoded)
        .unwrap();
    let committed = fixture("error_response.bin", || encoded.to_vec());
    let frame = split(&committed);
    assert_eq!(frame.header.api, 99);
    assert_eq!(
        ErrorResponse::decode(&frame.metadata),
        Ok(samples::error_response())
    );
    assert!(encoded == committed[..]);
}
