//! EndTxn. The response is sent once the Prepare record is durable, without waiting for the
//! markers.

use corelog_coordinator::transaction::Command;
use corelog_protocol::TransactionOutcome;
use corelog_protocol::kafka::messages::{EndTxnRequest, EndTxnResponse};
use corelog_types::{ApiError, ProducerIdAndEpoch};

use super::{
    error_code_for_version, error_of, producer_id_and_epoch, reply_or_disconnect,
    transaction_version,
};
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::transactions::{call_coordinator, producer_of};

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: EndTxnRequest<'_> = context.decode()?;
    context.connection.stalled_offsets.transaction_ends();
    let ended = end(context, &request).await;
    let error = error_of(&ended);
    let mut response = EndTxnResponse {
        error_code: error_code_for_version(context, error),
        ..Default::default()
    };
    if let Ok(next) = ended {
        response.producer_id = next.id.get();
        response.producer_epoch = next.epoch.get();
    }
    Ok(reply_or_disconnect(context, error, &response))
}

/// Returns the producer id and epoch for the next transaction.
async fn end(
    context: &RequestContext,
    request: &EndTxnRequest<'_>,
) -> Result<ProducerIdAndEpoch, ApiError> {
    let command = Command::End {
        producer: producer_id_and_epoch(request.producer_id, request.producer_epoch)?,
        outcome: match request.committed {
            true => TransactionOutcome::Commit,
            false => TransactionOutcome::Abort,
        },
        transaction_version: transaction_version(context.api, context.version),
        accepted_at: context.connection.accepted_at,
    };
    let response = call_coordinator(context.access(), request.transactional_id, command).await;
    response.map(producer_of)
}
