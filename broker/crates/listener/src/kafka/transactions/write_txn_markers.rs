//! WriteTxnMarkers, as sent by `kafka-transactions abort` (KIP-664).
//!
//! Unlike in Kafka, coordinators do not use this API. Clients may only abort: committing some of a
//! transaction's partitions would break atomicity.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
};
use corelog_protocol::kafka::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use corelog_security::Operation;

use super::{error_of, partition, producer_id_and_epoch};
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};

/// The most markers per request. Each one queries a partition and every coordinator.
const MARKERS_MAX: usize = 2000;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: WriteTxnMarkersRequest<'_> = context.decode()?;
    let access = context.access();
    let is_denied = !access.has_cluster_action() && access.check_cluster(Operation::Alter).is_err();
    let mut asked = 0;
    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in &request.markers {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in &marker.topics {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for &partition_index in &topic.partition_indexes {
                asked += 1;
                let error = match asked <= MARKERS_MAX {
                    _ if is_denied => ErrorCode::ClusterAuthorizationFailed,
                    true => abort(context, marker, topic.name, partition_index).await,
                    false => ErrorCode::InvalidRequest,
                };
                partitions.push(WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: context.record_error(error),
                });
            }
            topics.push(WritableTxnMarkerTopicResult {
                name: topic.name,
                partitions,
            });
        }
        markers.push(WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics,
        });
    }
    Ok(context.reply(&WriteTxnMarkersResponse { markers }))
}

async fn abort(
    context: &RequestContext,
    marker: &WritableTxnMarker<'_>,
    topic: &str,
    index: i32,
) -> ErrorCode {
    if marker.transaction_result {
        // Kafka's error for a client without the CLUSTER_ACTION permission.
        return ErrorCode::ClusterAuthorizationFailed;
    }
    let router = &context.server().router;
    let Some(partition) = partition(&router.image(), topic, index) else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    let Ok(producer) = producer_id_and_epoch(marker.producer_id, marker.producer_epoch) else {
        return ErrorCode::InvalidProducerEpoch;
    };
    match error_of(
        &context
            .access()
            .abort_transaction_audited(partition, producer)
            .await,
    ) {
        // No transaction is open, perhaps because this is a retry. Kafka accepts such a marker as a
        // no-op.
        ErrorCode::InvalidTxnState => ErrorCode::None,
        // Kafka's tools send this to the partition leader, and handle only a leader's errors.
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::ConcurrentTransactions => ErrorCode::NotLeaderOrFollower,
        error => error,
    }
}
