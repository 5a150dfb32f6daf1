//! AddOffsetsToTxn: a V1 producer adds the group's `__consumer_offsets` partition to its
//! transaction before it commits offsets.

use corelog_protocol::kafka::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use corelog_types::Refusal;

use super::{enlist, error_of, identity, known_code, reply_or_turn_away};
use crate::close::Close;
use crate::groups::group_id_or_none;
use crate::kafka::call::{Answer, Call};

pub(in crate::kafka) async fn answer(call: &Call) -> Result<Answer, Close> {
    let request: AddOffsetsToTxnRequest<'_> = call.decode()?;
    let error = error_of(&add(call, &request).await);
    let response = AddOffsetsToTxnResponse {
        error_code: known_code(call, error),
        ..Default::default()
    };
    Ok(reply_or_turn_away(call, error, &response))
}

async fn add(call: &Call, request: &AddOffsetsToTxnRequest<'_>) -> Result<(), Refusal> {
    let producer = identity(request.producer_id, request.producer_epoch)?;
    let group = group_id_or_none(request.group_id)?;
    let place = call.server().router.coordinator(&group).await?;
    enlist(
        call,
        request.transactional_id,
        producer,
        vec![place.partition],
    )
    .await
}
