//! Sends the partitions' verification requests to the transaction coordinators, like Kafka's
//! `AddPartitionsToTxnManager`.

use std::collections::BTreeMap;
use std::pin::pin;

use corelog_protocol::ErrorCode;
use corelog_replica::partition::Verification;
use corelog_runtime::spawn;
use corelog_types::{
    ApiError, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
    TransactionalProducer,
};

use super::calls::CoordinatorOperation;
use crate::coordination::coordinator_log::no_lease;
use crate::routing::router::Router;
use crate::state::ShardState;
use crate::threads::serve::local_partition;

/// Runs forever. The partitions of one produce request share a mesh message, and a coordinator
/// record if they are added.
pub(crate) async fn serve_verifications(router: Router) {
    type ByTransaction = BTreeMap<(TransactionalId, ProducerIdAndEpoch), Vec<Verification>>;
    loop {
        let (mut to_verify, mut to_add) = (ByTransaction::new(), ByTransaction::new());
        for request in router.shard.coordinators.verification_queue().take().await {
            let by_transaction = match request.txn_producer.transaction_version {
                TransactionVersion::V1 => &mut to_verify,
                TransactionVersion::V2 => &mut to_add,
            };
            let id = request.txn_producer.transactional_id.clone();
            let requests = by_transaction.entry((id, request.producer)).or_default();
            requests.push(request);
        }
        for ((id, producer), requests) in to_verify {
            spawn(verify(router.clone(), id, producer, requests)).detach();
        }
        for ((id, producer), requests) in to_add {
            spawn(add_to_transaction(router.clone(), id, producer, requests)).detach();
        }
    }
}

/// V1: checks that the producer has already added each partition to its transaction.
async fn verify(
    router: Router,
    id: TransactionalId,
    producer: ProducerIdAndEpoch,
    requests: Vec<Verification>,
) {
    let partitions = requests.iter().map(|it| it.topic_partition);
    let operations = partitions.map(CoordinatorOperation::Verify).collect();
    let responses = router.call_coordinator_all(id, producer, operations).await;
    for (request, response) in requests.into_iter().zip(responses) {
        request.respond(&response);
    }
}

async fn add_to_transaction(
    router: Router,
    id: TransactionalId,
    producer: ProducerIdAndEpoch,
    requests: Vec<Verification>,
) {
    let operation =
        CoordinatorOperation::AddPartitions(requests.iter().map(|it| it.topic_partition).collect());
    let response = router.call_coordinator(id, producer, operation).await;
    for request in requests {
        request.respond(&response);
    }
}

impl ShardState {
    /// Returns once a group coordinator's log is a part of the producer's transaction.
    pub(crate) async fn add_offsets_to_transaction(
        &self,
        coordinator_log: TopicPartition,
        producer: ProducerIdAndEpoch,
        txn_producer: TransactionalProducer,
    ) -> Result<(), ApiError> {
        let partition = local_partition(self, coordinator_log).map_err(to_offset_commit_error)?;
        let context = self.coordinators.transaction_context(txn_producer);
        let request = pin!(async {
            let added = partition.add_to_transaction(producer, &context).await;
            added.map_err(to_offset_commit_error)
        });
        partition.as_leader(no_lease, request).await
    }
}

/// Verification fails with Produce error codes. Maps the transient ones to those that clients
/// retry for TxnOffsetCommit.
fn to_offset_commit_error(rejection: ApiError) -> ApiError {
    let code = match rejection.code {
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::NotEnoughReplicas
        // These concern the transaction coordinator, which has moved or does not know the topic
        // yet.
        | ErrorCode::NotCoordinator
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::ConcurrentTransactions => ErrorCode::CoordinatorLoadInProgress,
        code => code,
    };
    ApiError { code, ..rejection }
}
