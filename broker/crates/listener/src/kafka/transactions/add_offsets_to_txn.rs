//! AddOffsetsToTxn: a V1 producer adds the group's `__consumer_offsets` partition to its
//! transaction before it commits offsets.

use corelog_protocol::kafka::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use corelog_types::ApiError;

use super::{
    add_to_transaction, error_code_for_version, error_of, producer_id_and_epoch,
    reply_or_disconnect,
};
use crate::close::CloseReason;
use crate::groups::group_id_or_none;
use crate::kafka::call::{RequestContext, Response};

pub(in crate::kafka) async fn handle(call: &RequestContext) -> Result<Response, CloseReason> {
    let request: AddOffsetsToTxnRequest<'_> = call.decode()?;
    let error = error_of(&add(call, &request).await);
    let response = AddOffsetsToTxnResponse {
        error_code: error_code_for_version(call, error),
        ..Default::default()
    };
    Ok(reply_or_disconnect(call, error, &response))
}

async fn add(call: &RequestContext, request: &AddOffsetsToTxnRequest<'_>) -> Result<(), ApiError> {
    let producer = producer_id_and_epoch(request.producer_id, request.producer_epoch)?;
    let group = group_id_or_none(request.group_id)?;
    let location = call.server().router.coordinator(&group).await?;
    add_to_transaction(
        call,
        request.transactional_id,
        producer,
        vec![location.partition],
    )
    .await
}
