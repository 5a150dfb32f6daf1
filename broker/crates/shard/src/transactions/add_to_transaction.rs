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
