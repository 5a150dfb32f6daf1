//! Maps transaction errors to codes that the request's version understands.
//!
//! The mapping follows the comments in Kafka's schemas and the behaviour of its brokers.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;

use crate::kafka::context::RequestContext;

/// Maps the error for the request's version, counts it, and returns its wire code.
pub(in crate::kafka) fn error_code_for_version(context: &RequestContext, error: ErrorCode) -> i16 {
    context.record_error(in_version(context.api, context.version, error))
}

pub(in crate::kafka) fn in_version(api: KafkaApi, version: i16, error: ErrorCode) -> ErrorCode {
    use ErrorCode as Code;
    use KafkaApi::{
        AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnOffsetCommit,
    };
    match (error, api, version) {
        // A V2 transaction has timed out. Kafka reports a stale epoch, and Kafka Streams recovers
        // only from these errors (KAFKA-20785).
        (Code::TransactionAbortable, EndTxn, 5..) => Code::ProducerFenced,
        (Code::TransactionAbortable, Produce, 12..)
        | (Code::TransactionAbortable, TxnOffsetCommit, 5..) => Code::InvalidProducerEpoch,
        // KIP-588: only the transaction coordinator returns the fatal PRODUCER_FENCED.
        (Code::ProducerFenced, InitProducerId, ..4)
        | (Code::ProducerFenced, AddPartitionsToTxn | AddOffsetsToTxn | EndTxn, ..2)
        | (Code::ProducerFenced, Produce | TxnOffsetCommit, _) => Code::InvalidProducerEpoch,
        // KIP-890.
        (Code::TransactionAbortable, InitProducerId | AddPartitionsToTxn, ..5)
        | (Code::TransactionAbortable, AddOffsetsToTxn | EndTxn | TxnOffsetCommit, ..=3)
        | (Code::TransactionAbortable, Produce, ..=10) => Code::InvalidTxnState,
        // Every client retries NOT_ENOUGH_REPLICAS without a metadata refresh.
        (Code::ConcurrentTransactions, Produce, ..12)
        | (
            Code::CoordinatorLoadInProgress | Code::CoordinatorNotAvailable | Code::NotCoordinator,
            Produce,
            _,
        ) => Code::NotEnoughReplicas,
        // Clients retry commits on coordinator errors; the oldest only on this one (KAFKA-7296).
        (Code::NotEnoughReplicas, TxnOffsetCommit, _)
        | (Code::CoordinatorLoadInProgress, TxnOffsetCommit, ..2) => Code::CoordinatorNotAvailable,
        // KIP-1319.
        (Code::GroupIdNotFound | Code::StaleMemberEpoch, TxnOffsetCommit, ..6) => {
            Code::IllegalGeneration
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first version that gets `error` itself. Asserts that older ones get `instead`.
    fn first_version_with(api: KafkaApi, error: ErrorCode, instead: ErrorCode) -> Option<i16> {
        let mapped = |version| in_version(api, version, error);
        let first = api.versions().find(|version| mapped(*version) == error);
        for version in api.versions() {
            let knows = first.is_some_and(|first| version >= first);
            let expected = if knows { error } else { instead };
            assert_eq!(mapped(version), expected, "{} {version}", api.name());
        }
        first
    }

    #[test]
    fn old_versions_and_partitions_say_that_the_epoch_is_wrong_where_a_producer_is_fenced() {
        for (api, first) in [
            (KafkaApi::InitProducerId, Some(4)),
            (KafkaApi::AddPartitionsToTxn, Some(2)),
            (KafkaApi::AddOffsetsToTxn, Some(2)),
            (KafkaApi::EndTxn, Some(2)),
            (KafkaApi::TxnOffsetCommit, None),
            (KafkaApi::Produce, None),
        ] {
            let (error, instead) = (ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch);
            assert_eq!(
                first_version_with(api, error, instead),
                first,
                "{}",
                api.name()
            );
        }
    }

    #[test]
    fn transaction_abortable_maps_to_three_codes_by_version() {
        let abortable = ErrorCode::TransactionAbortable;
        for (api, knows, when_newer) in [
            (KafkaApi::EndTxn, 4, ErrorCode::ProducerFenced),
            (
                KafkaApi::TxnOffsetCommit,
                4,
                ErrorCode::InvalidProducerEpoch,
            ),
            (KafkaApi::Produce, 11, ErrorCode::InvalidProducerEpoch),
        ] {
            let mapped = [knows - 1, knows, knows + 1].map(|it| in_version(api, it, abortable));
            assert_eq!(mapped, [ErrorCode::InvalidTxnState, abortable, when_newer]);
        }
    }

    #[test]
    fn a_batch_whose_coordinator_is_busy_is_sent_again() {
        let first =
            |error| first_version_with(KafkaApi::Produce, error, ErrorCode::NotEnoughReplicas);
        assert_eq!(first(ErrorCode::ConcurrentTransactions), Some(12));
        assert_eq!(first(ErrorCode::CoordinatorLoadInProgress), None);
        assert_eq!(first(ErrorCode::NotCoordinator), None);
    }

    #[test]
    fn offsets_of_a_group_that_moved_on_have_one_error_until_topics_have_ids() {
        for error in [ErrorCode::GroupIdNotFound, ErrorCode::StaleMemberEpoch] {
            let instead = ErrorCode::IllegalGeneration;
            assert_eq!(
                first_version_with(KafkaApi::TxnOffsetCommit, error, instead),
                Some(6)
            );
        }
    }
}
