//! Handles FindCoordinator requests.

use std::rc::Rc;

use corelog_protocol::native::messages::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use corelog_protocol::{BrokerId, ErrorCode, ShardId};
use corelog_security::Operation;

use super::super::server::Server;
use super::error_parts;
use crate::access::Access;
use crate::groups::group_id;

pub(in crate::native) async fn find_coordinators(
    server: Rc<Server>,
    access: Rc<Access>,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let mut coordinators = Vec::with_capacity(request.groups.len());
    for group in request.groups {
        let authorized = access.check_group(Operation::Describe, &group);
        let location = match authorized.and_then(|()| group_id(&group)) {
            Ok(group_id) => server.router.coordinator(&group_id).await,
            Err(rejection) => Err(rejection),
        };
        let location = server.router.proven_coordinator(location).await;
        coordinators.push(match location {
            Ok(location) => Coordinator {
                group,
                error: ErrorCode::None,
                error_message: None,
                broker: location.broker,
                shard: location.shard,
            },
            Err(rejection) => {
                access.record_error(rejection.code);
                let (error, error_message) = error_parts(rejection);
                Coordinator {
                    group,
                    error,
                    error_message,
                    broker: BrokerId::ZERO,
                    shard: ShardId::default(),
                }
            }
        });
    }
    FindCoordinatorResponse { coordinators }
}
