//! The messages about brokers and the quorum.

use corelog_protocol::native::*;
use corelog_protocol::{BrokerId, ErrorCode};

pub(crate) fn describe_cluster_response() -> DescribeClusterResponse {
    DescribeClusterResponse {
        cluster_id: "AAAAAAAAAAAAAAAAAAAAAQ".to_owned(),
        seen_by: BrokerId::new(1),
        controller: Some(BrokerId::new(1)),
        term: 7,
        committed: 1234,
        brokers: vec![RegisteredBroker {
            id: BrokerId::new(2),
            host: "b.example".to_owned(),
            port: 9190,
            shards: 8,
            rack: Some("east".to_owned()),
            fenced: true,
        }],
        members: vec![QuorumMember {
            id: BrokerId::new(2),
            voter: true,
            address: Some("b.example:9190".to_owned()),
            holds: Some(0),
            silent_ms: Some(0),
            version: Some("0.1.0".to_owned()),
            trouble: Some("shard 3 hangs".to_owned()),
        }],
    }
}

pub(crate) fn change_voter_request() -> ChangeVoterRequest {
    ChangeVoterRequest {
        id: BrokerId::new(4),
        votes: true,
    }
}

pub(crate) fn change_voter_response() -> ChangeVoterResponse {
    ChangeVoterResponse {
        error: ErrorCode::InvalidRequest,
        error_message: Some("broker 4 is no member of the quorum".to_owned()),
    }
}

pub(crate) fn remove_broker_request() -> RemoveBrokerRequest {
    RemoveBrokerRequest {
        id: BrokerId::new(4),
        abandon_partitions: true,
    }
}

pub(crate) fn remove_broker_response() -> RemoveBrokerResponse {
    RemoveBrokerResponse {
        error: ErrorCode::InvalidRequest,
        error_message: Some("broker 4 is alive".to_owned()),
        abandoned: 3,
    }
}
