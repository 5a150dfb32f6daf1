//! Handles FindTransactionCoordinator requests.

use std::rc::Rc;

use corelog_protocol::native::messages::{
    FindTransactionCoordinatorRequest, FindTransactionCoordinatorResponse, TransactionCoordinator,
};
use corelog_protocol::{BrokerId, ShardId};
use corelog_security::Operation;
use corelog_types::TransactionalId;

use super::parts;
use crate::access::Access;
use crate::native::server::Server;

pub(in crate::native) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
    request: FindTransactionCoordinatorRequest,
) -> FindTransactionCoordinatorResponse {
    let mut coordinators = Vec::with_capacity(request.transactional_ids.len());
    for transactional_id in request.transactional_ids {
        let authorized = access.check_transactional_id(Operation::Describe, &transactional_id);
        let location = match authorized.and_then(|()| TransactionalId::try_from(&*transactional_id))
        {
            Ok(id) => server.router.transaction_coordinator(&id).await,
            Err(rejection) => Err(rejection),
        };
        let location = server.router.proven_coordinator(location).await;
        let (location, error, error_message) = parts(&access, location);
        coordinators.push(TransactionCoordinator {
            transactional_id,
            error,
            error_message,
            broker: location.map_or(BrokerId::ZERO, |it| it.broker),
            shard: location.map_or(ShardId::default(), |it| it.shard),
        });
    }
    FindTransactionCoordinatorResponse { coordinators }
}
