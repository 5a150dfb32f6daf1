//! Sends the partitions' verification requests to the transaction coordinators, like Kafka's
//! `AddPartitionsToTxnManager`.

use std::collections::BTreeMap;

use corelog_replica::partition::Verification;
use corelog_runtime::spawn;
use corelog_types::{
    ApiError, ProducerIdAndEpoch, Protocol, Sender, TopicPartition, TransactionalId,
};

use super::calls::CoordinatorOperation;
use crate::router::Router;
use crate::serve::local;
use crate::state::ShardState;

/// Runs forever. Partitions that one produce request adds to a transaction are batched into one
/// coordinator record.
pub(crate) async fn serve_verifications(router: Router) {
    loop {
        let mut together: BTreeMap<(TransactionalId, ProducerIdAndEpoch), Vec<Verification>> =
            BTreeMap::new();
        for request in router.shard.coordinators.verification_queue().take().await {
            match request.sender.protocol {
                Protocol::V1 => spawn(verify(router.clone(), request)).detach(),
                Protocol::V2 => {
                    let id = request.sender.transactional_id.clone();
                    let verification_queue = together.entry((id, request.producer)).or_default();
                    verification_queue.push(request);
                }
            }
        }
        for ((id, producer), verification_queue) in together {
            spawn(add_to_transaction(
                router.clone(),
                id,
                producer,
                verification_queue,
            ))
            .detach();
        }
    }
}

/// V1: checks that the producer has already added the partition to its transaction.
async fn verify(router: Router, request: Verification) {
    let id = request.sender.transactional_id.clone();
    let operation = CoordinatorOperation::Verify(request.topic_partition);
    let answer = router
        .ask_coordinator(id, request.producer, operation)
        .await;
    request.answer(&answer);
}

async fn add_to_transaction(
    router: Router,
    id: TransactionalId,
    producer: ProducerIdAndEpoch,
    verification_queue: Vec<Verification>,
) {
    let operation = CoordinatorOperation::AddPartitions(
        verification_queue
            .iter()
            .map(|it| it.topic_partition)
            .collect(),
    );
    let answer = router.ask_coordinator(id, producer, operation).await;
    for request in verification_queue {
        request.answer(&answer);
    }
}

impl ShardState {
    /// Returns once a partition of this shard is a part of the producer's transaction.
    pub(crate) async fn add_to_transaction(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
        sender: Sender,
    ) -> Result<(), ApiError> {
        let partition = local(self, partition)?;
        partition
            .add_to_transaction(producer, &self.coordinators.transaction_context(sender))
            .await
    }
}
