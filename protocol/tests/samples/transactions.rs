//! Messages of transactions.

use corelog_protocol::native::*;
use corelog_protocol::{
    BrokerId, ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, ShardId,
    Timestamp, TransactionOutcome, TransactionState,
};

use super::{hint, topic_id};

const ID: &str = "billing-1";
const PRODUCER: ProducerId = ProducerId::new(4_000_000_007);
const EPOCH: ProducerEpoch = ProducerEpoch::new(32_766);

fn words() -> Option<String> {
    Some("the particulars".to_owned())
}

pub(crate) fn find_transaction_coordinator_request() -> FindTransactionCoordinatorRequest {
    FindTransactionCoordinatorRequest {
        transactional_ids: vec![ID.to_owned(), String::new()],
    }
}

pub(crate) fn find_transaction_coordinator_response() -> FindTransactionCoordinatorResponse {
    FindTransactionCoordinatorResponse {
        coordinators: vec![TransactionCoordinator {
            transactional_id: ID.to_owned(),
            error: ErrorCode::CoordinatorNotAvailable,
            error_message: words(),
            broker: BrokerId::new(2),
            shard: ShardId::new(3),
        }],
    }
}

pub(crate) fn init_transactions_request() -> InitTransactionsRequest {
    InitTransactionsRequest {
        transactional_id: ID.to_owned(),
        timeout_ms: 60_000,
        current: Some((PRODUCER, EPOCH)),
    }
}

pub(crate) fn init_transactions_response() -> InitTransactionsResponse {
    InitTransactionsResponse {
        error: ErrorCode::ProducerFenced,
        error_message: words(),
        producer_id: PRODUCER,
        producer_epoch: EPOCH,
        hint: Some(hint()),
    }
}

pub(crate) fn end_transaction_request() -> EndTransactionRequest {
    EndTransactionRequest {
        transactional_id: ID.to_owned(),
        producer_id: PRODUCER,
        producer_epoch: EPOCH,
        outcome: TransactionOutcome::Commit,
    }
}

pub(crate) fn end_transaction_response() -> EndTransactionResponse {
    EndTransactionResponse {
        error: ErrorCode::TransactionAbortable,
        error_message: words(),
        producer_id: PRODUCER,
        producer_epoch: EPOCH,
        hint: Some(hint()),
    }
}

pub(crate) fn transaction_offset_commit_request() -> TransactionOffsetCommitRequest {
    let plain = super::offset_commit_request();
    TransactionOffsetCommitRequest {
        transactional_id: ID.to_owned(),
        producer_id: PRODUCER,
        producer_epoch: EPOCH,
        group: plain.group,
        member: plain.member,
        topics: plain.topics,
    }
}

pub(crate) fn transaction_offset_commit_response() -> TransactionOffsetCommitResponse {
    TransactionOffsetCommitResponse(super::offset_commit_response())
}

pub(crate) fn stable_offset_fetch_request() -> StableOffsetFetchRequest {
    StableOffsetFetchRequest(super::offset_fetch_request())
}

pub(crate) fn stable_offset_fetch_response() -> StableOffsetFetchResponse {
    StableOffsetFetchResponse(super::offset_fetch_response())
}

pub(crate) fn list_transactions_request() -> ListTransactionsRequest {
    use TransactionState::*;
    ListTransactionsRequest {
        states: vec![
            Empty,
            Ongoing,
            PrepareCommit,
            PrepareAbort,
            CompleteCommit,
            CompleteAbort,
        ],
        producer_ids: vec![PRODUCER, ProducerId::ZERO],
        open_longer_than_ms: Some(900_000),
        id_pattern: Some("billing-.*".to_owned()),
    }
}

pub(crate) fn list_transactions_response() -> ListTransactionsResponse {
    ListTransactionsResponse {
        error: ErrorCode::CoordinatorLoadInProgress,
        error_message: words(),
        transactions: vec![ListedTransaction {
            transactional_id: ID.to_owned(),
            producer_id: PRODUCER,
            state: TransactionState::PrepareAbort,
        }],
    }
}

pub(crate) fn describe_transactions_request() -> DescribeTransactionsRequest {
    DescribeTransactionsRequest {
        transactional_ids: vec![ID.to_owned(), "nobody".to_owned()],
    }
}

pub(crate) fn describe_transactions_response() -> DescribeTransactionsResponse {
    let open = TransactionDescription {
        transactional_id: ID.to_owned(),
        error: ErrorCode::None,
        error_message: None,
        state: TransactionState::Ongoing,
        producer_id: PRODUCER,
        producer_epoch: EPOCH,
        timeout_ms: 60_000,
        started: Some(Timestamp::new(1_700_000_000_000)),
        topics: vec![TransactionTopic {
            name: "orders".to_owned(),
            partitions: vec![PartitionIndex::new(0), PartitionIndex::new(7)],
        }],
    };
    let not_found = ErrorCode::TransactionalIdNotFound;
    let unknown = TransactionDescription::refused("nobody".to_owned(), not_found, words());
    DescribeTransactionsResponse {
        transactions: vec![open, unknown],
    }
}

pub(crate) fn describe_producers_request() -> DescribeProducersRequest {
    DescribeProducersRequest {
        topics: vec![TopicPartitions {
            topic_id: topic_id(),
            partitions: vec![PartitionIndex::new(0), PartitionIndex::new(7)],
        }],
    }
}

pub(crate) fn describe_producers_response() -> DescribeProducersResponse {
    DescribeProducersResponse {
        partitions: vec![PartitionProducers {
            topic_id: topic_id(),
            partition: PartitionIndex::new(7),
            error: ErrorCode::NotLeaderOrFollower,
            error_message: words(),
            producers: vec![ProducerDescription {
                producer_id: PRODUCER,
                producer_epoch: EPOCH,
                last_sequence: Some(Sequence::ZERO),
                last_timestamp: Some(Timestamp::new(1_700_000_000_000)),
                coordinator_epoch: Some(5),
                open_since: Some(Offset::new(42)),
            }],
        }],
    }
}

pub(crate) fn abort_transaction_request() -> AbortTransactionRequest {
    AbortTransactionRequest {
        topic_id: topic_id(),
        partition: PartitionIndex::new(7),
        producer_id: PRODUCER,
        producer_epoch: EPOCH,
        coordinator_epoch: Some(5),
    }
}

pub(crate) fn abort_transaction_response() -> AbortTransactionResponse {
    AbortTransactionResponse {
        error: ErrorCode::InvalidProducerEpoch,
        error_message: words(),
    }
}
