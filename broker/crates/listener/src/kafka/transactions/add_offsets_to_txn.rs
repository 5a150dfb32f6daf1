//! AddOffsetsToTxn: a V1 producer adds the group's `__consumer_offsets` partition to its
//! transaction before it commits offsets.

use corelog_protocol::kafka::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use corelog_security::Operation;
use corelog_types::ApiError;

use super::{
    add_to_transaction, error_code_for_version, error_of, producer_id_and_epoch,
    reply_or_disconnect,
};
use crate::close::CloseReason;
use crate::groups::group_id_or_none;
use crate::kafka::context::{RequestContext, Response};

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AddOffsetsToTxnRequest<'_> = context.decode()?;
    let error = error_of(&add(context, &request).await);
    if !error.is_error() {
        let stalled_offsets = &context.connection.stalled_offsets;
        stalled_offsets.offsets_added(context.version, corelog_runtime::now());
    }
    let response = AddOffsetsToTxnResponse {
        error_code: error_code_for_version(context, error),
        ..Default::default()
    };
    Ok(reply_or_disconnect(context, error, &response))
}

async fn add(
    context: &RequestContext,
    request: &AddOffsetsToTxnRequest<'_>,
) -> Result<(), ApiError> {
    context
        .access()
        .check_transactional_id(Operation::Write, request.transactional_id)?;
    context
        .access()
        .check_group(Operation::Read, request.group_id)?;
    let producer = producer_id_and_epoch(request.producer_id, request.producer_epoch)?;
    let group = group_id_or_none(request.group_id)?;
    let location = context.server().router.coordinator(&group).await?;
    add_to_transaction(
        context,
        request.transactional_id,
        producer,
        vec![location.partition],
    )
    .await
}
