//! AddOffsetsToTxn: a V1 producer adds the group's `__consumer_offsets` partition to its
//! transaction before it commits offsets.

use corelog_protocol::kafka::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use corelog_types::ApiError;

use super::{add_to_transaction, error_of, identity, known_code, reply_or_disconnect};
use crate::close::Close;
use crate::groups::group_id_or_none;
use crate::kafka::call::{Call, Response};

pub(in crate::kafka) async fn answer(call: &Call) -> Result<Response, Close> {
    let request: AddOffsetsToTxnRequest<'_> = call.decode()?;
    let error = error_of(&add(call, &request).await);
    let response = AddOffsetsToTxnResponse {
        error_code: known_code(call, error),
        ..Default::default()
    };
    Ok(reply_or_disconnect(call, error, &response))
}

async fn add(call: &Call, request: &AddOffsetsToTxnRequest<'_>) -> Result<(), ApiError> {
    let producer = identity(request.producer_id, request.producer_epoch)?;
    let group = group_id_or_none(request.group_id)?;
    let place = call.server().router.coordinator(&group).await?;
    add_to_transaction(
        call,
        request.transactional_id,
        producer,
        vec![place.partition],
    )
    .await
}
