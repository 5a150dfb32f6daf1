//! UnregisterBroker. It never abandons partitions, because the request has no field to confirm
//! that.

use corelog_metadata::command::{Command, Outcome};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use corelog_security::Operation;
use corelog_types::ApiError;

use super::rejection;
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::topics::wrong_outcome;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: UnregisterBrokerRequest = context.decode()?;
    let rejection = unregister(context, request.broker_id).await.err();
    Ok(context.reply(&UnregisterBrokerResponse {
        error_code: context.record_error(rejection.as_ref().map_or(ErrorCode::None, |it| it.code)),
        error_message: rejection.as_ref().map(|it| &*it.message),
        ..Default::default()
    }))
}

async fn unregister(context: &RequestContext, node: i32) -> Result<(), ApiError> {
    context.access().check_cluster(Operation::Alter)?;
    let router = &context.server().router;
    let Some(id) = context.nodes(&router.image()).member(node) else {
        let message = format!("there is no broker {node}");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    let command = Command::UnregisterBroker {
        id,
        abandon_partitions: false,
    };
    match context.access().send_to_controller(command).await {
        Ok(Outcome::UnregisterBroker(outcome)) => outcome.map(drop).map_err(rejection),
        other => Err(wrong_outcome(other)),
    }
}
