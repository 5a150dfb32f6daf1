//! Sends the partitions' verification requests to the transaction coordinators, like Kafka's
//! `AddPartitionsToTxnManager`.

use std::collections::BTreeMap;

use corelog_replica::partition::Verification;
use corelog_runtime::spawn;
use corelog_types::{
    ApiError, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
    TransactionalProducer,
};

use super::calls::CoordinatorOperation;
use crate::router::Router;
use crate::serve::local_partition;
use crate::state::ShardState;

/// Runs forever. Partitions that one produce request adds to a transaction are batched into one
/// coordinator record.
pub(crate) async fn serve_verifications(router: Router) {
    loop {
        let mut by_transaction: BTreeMap<(TransactionalId, ProducerIdAndEpoch), Vec<Verification>> =
            BTreeMap::new();
        for request in router.shard.coordinators.verification_queue().take().await {
            match request.txn_producer.transaction_version {
                TransactionVersion::V1 => spawn(verify(router.clone(), request)).detach(),
                TransactionVersion::V2 => {
                    let id = request.txn_producer.transactional_id.clone();
                    let requests = by_transaction.entry((id, request.producer)).or_default();
                    requests.push(request);
                }
            }
        }
        for ((id, producer), requests) in by_transaction {
            spawn(add_to_transaction(router.clone(), id, producer, requests)).detach();
        }
    }
}

/// V1: checks that the producer has already added the partition to its transaction.
async fn verify(router: Router, request: Verification) {
    let id = request.txn_producer.transactional_id.clone();
    let operation = CoordinatorOperation::Verify(request.topic_partition);
    let response = router
        .call_coordinator(id, request.producer, operation)
        .await;
    request.respond(&response);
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
    /// Returns once a partition of this shard is a part of the producer's transaction.
    pub(crate) async fn add_to_transaction(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
        txn_producer: TransactionalProducer,
    ) -> Result<(), ApiError> {
        let partition = local_partition(self, partition)?;
        partition
            .add_to_transaction(
                producer,
                &self.coordinators.transaction_context(txn_producer),
            )
            .await
    }
}
