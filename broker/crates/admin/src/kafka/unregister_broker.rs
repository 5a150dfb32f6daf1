//! UnregisterBroker. It never abandons partitions, because the request has no field to confirm
//! that.

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use corelog_types::ApiError;

use crate::errors::{command_error, item_error};
use crate::operations::cluster::ClusterAdmin;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: UnregisterBrokerRequest = context.decode()?;
    let rejection = unregister(context, request.broker_id).await.err();
    Ok(context.reply(&UnregisterBrokerResponse {
        error_code: context.record_error(rejection.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: rejection.as_ref().map(|it| &*it.message),
        ..Default::default()
    }))
}

async fn unregister(context: &RequestContext, node: i32) -> Result<(), ApiError> {
    let admin = ClusterAdmin::new(context.access())?;
    let router = context.router();
    let Some(id) = context.nodes(&router.image()).member(node) else {
        let message = format!("there is no broker {node}");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    let removed = admin.remove_broker(id, false).await;
    removed.map_err(command_error)?.map_err(item_error)?;
    Ok(())
}
