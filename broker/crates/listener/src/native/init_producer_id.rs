//! InitProducerId: an id and an epoch for an idempotent producer (KIP-98, KIP-360).

use std::rc::Rc;

use corelog_protocol::native::messages::{InitProducerIdRequest, InitProducerIdResponse};
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId};

use super::server::Server;
use crate::access::Access;

pub(super) async fn handle(
    server: Rc<Server>,
    access: Rc<Access>,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let result = match access.check_idempotent_write() {
        Ok(()) => server.router.init_producer_id(request.current).await,
        Err(denial) => Err(denial),
    };
    match result {
        Ok((producer_id, producer_epoch)) => InitProducerIdResponse {
            error: ErrorCode::None,
            error_message: None,
            producer_id,
            producer_epoch,
        },
        Err(rejection) => {
            access.record_error(rejection.code);
            InitProducerIdResponse {
                error: rejection.code,
                error_message: Some(rejection.message.into_owned()),
                producer_id: ProducerId::ZERO,
                producer_epoch: ProducerEpoch::ZERO,
            }
        }
    }
}
