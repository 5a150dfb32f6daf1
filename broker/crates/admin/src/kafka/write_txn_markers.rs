//! WriteTxnMarkers, as sent by `kafka-transactions abort` (KIP-664).
//!
//! Unlike in Kafka, coordinators do not use this API. Clients may only abort: committing some of a
//! transaction's partitions would break atomicity.

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response, partition, producer_id_and_epoch};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
};
use corelog_protocol::kafka::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::errors::error_code;
use crate::operations::transactions::TransactionAdmin;

/// The most markers per request. Each one queries a partition and every coordinator.
const MARKERS_MAX: usize = 2000;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: WriteTxnMarkersRequest<'_> = context.decode()?;
    let admin = TransactionAdmin::for_markers(context.access());
    let mut asked = 0;
    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in &request.markers {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in &marker.topics {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for &partition_index in &topic.partition_indexes {
                asked += 1;
                let error = match &admin {
                    Err(denial) => denial.code,
                    Ok(_) if asked > MARKERS_MAX => ErrorCode::InvalidRequest,
                    Ok(admin) => abort(context, admin, marker, topic.name, partition_index).await,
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
    admin: &TransactionAdmin<'_>,
    marker: &WritableTxnMarker<'_>,
    topic: &str,
    index: i32,
) -> ErrorCode {
    if marker.transaction_result {
        // Kafka's error for a client without the CLUSTER_ACTION permission.
        return ErrorCode::ClusterAuthorizationFailed;
    }
    let router = context.router();
    let Some(partition) = partition(&router.image(), topic, index) else {
        return ErrorCode::UnknownTopicOrPartition;
    };
    let Ok(producer) = producer_id_and_epoch(marker.producer_id, marker.producer_epoch) else {
        return ErrorCode::InvalidProducerEpoch;
    };
    match error_code(&admin.abort(partition, producer).await) {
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
