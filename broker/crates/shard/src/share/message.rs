//! What one shard asks of another for a share group.
//!
//! A session has at most one request in flight to a shard, and so has a share-partition. That
//! bounds the forwarder.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelog_log::FetchPermit;
use corelog_protocol::{ErrorCode, ShardId};
use corelog_replica::partition::{CopiedData, FetchedData};
use corelog_runtime::remote::{self, ReplySender};
use corelog_runtime::spawn;
use corelog_types::{ApiError, TopicPartition};

use super::acknowledge::{AcknowledgeRequest, AcknowledgeResults};
use super::acquire::{AcquireRequest, AcquireResponse, AcquireResult};
use super::calls::{CommandResults, Commands};
use super::reports::SessionHandle;
use crate::coordination::coordinator_log::contiguous;
use crate::state::ShardState;
use crate::threads::forwarder::Forwarded;
use crate::{Router, ShardMessage};

/// Boxed, because every queue slot is as large as the largest message.
pub struct ShareMessage(Box<Request>);

pub(super) enum Request {
    Acknowledge(AcknowledgeRequest, ReplySender<AcknowledgeResults>),
    Acquire(
        AcquireRequest,
        ReplySender<AcquireResponse<Option<RecordsCopy>>>,
    ),
    Close(Arc<SessionHandle>, ReplySender<()>),
    /// For the coordinator of that partition of `__consumer_offsets`.
    Coordinate(TopicPartition, Commands, ReplySender<CommandResults>),
}

/// Locked records must be delivered even if the session's shard has no fetch memory. So they count
/// on the shard that has read them, until `_charge` is dropped.
pub(super) struct RecordsCopy {
    bytes: Vec<u8>,
    _charge: Arc<ReplySender<()>>,
}

impl RecordsCopy {
    pub(super) fn new(bytes: Vec<u8>, _charge: Arc<ReplySender<()>>) -> Self {
        Self { bytes, _charge }
    }
}

impl AsRef<[u8]> for RecordsCopy {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl fmt::Debug for ShareMessage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ShareMessage")
    }
}

impl ShareMessage {
    #[inline(never)]
    pub(crate) fn serve(self, shard: &Rc<ShardState>) {
        let router = Router {
            shard: Rc::clone(shard),
        };
        let task = match *self.0 {
            Request::Acknowledge(request, reply) => {
                spawn(async move { drop(reply.send(request.execute(&router).await)) })
            }
            Request::Acquire(request, reply) => spawn(serve_acquire(router, request, reply)),
            Request::Close(session, _reply) => {
                return router.shard.share_groups.detach_everywhere(&session);
            }
            Request::Coordinate(log, commands, reply) => {
                spawn(
                    async move { drop(reply.send(router.coordinate_shares(log, commands).await)) },
                )
            }
        };
        task.detach();
    }
}

async fn serve_acquire(
    router: Router,
    request: AcquireRequest,
    reply: ReplySender<AcquireResponse<Option<RecordsCopy>>>,
) {
    let response = request.execute(&router).await;
    let (charge, released) = remote::channel();
    let (charge, mut originals) = (Arc::new(charge), Vec::new());
    let response = response.map(|data| {
        (!data.is_empty()).then(|| {
            let bytes = contiguous(&data);
            originals.push(data);
            RecordsCopy::new(bytes, Arc::clone(&charge))
        })
    });
    drop((charge, reply.send(response)));
    let _ = released.await;
    drop(originals);
}

impl Router {
    pub(super) fn send_share<T: Send + 'static>(
        &self,
        to: ShardId,
        request: impl FnOnce(ReplySender<T>) -> Request,
    ) -> Forwarded<T> {
        self.forward(self.shard.mesh.forwarders().unbounded(to), |reply| {
            ShardMessage::Share(ShareMessage(Box::new(request(reply))))
        })
    }

    pub(super) async fn acquire_on(
        &self,
        shard: ShardId,
        request: AcquireRequest,
    ) -> AcquireResponse {
        if shard == self.shard_id() {
            return request.execute(self).await;
        }
        let (budget, asked) = (request.budget, 0..request.partitions.len());
        let response = self.send_share(shard, |reply| Request::Acquire(request, reply));
        match response.await {
            Some(response) => {
                response.map(|copy| copy.map_or(FetchedData::Empty, |it| self.charge_copy(it)))
            }
            None => AcquireResponse {
                results: asked.map(|_| AcquireResult::of(Err(stopping()))).collect(),
                budget,
            },
        }
    }

    /// Moves the charge to this shard if it has the memory.
    fn charge_copy(&self, copy: RecordsCopy) -> FetchedData {
        let (log, length) = (self.shard.storage.log(), copy.bytes.len());
        let (bytes, permit) = match log.fetch_memory().try_acquire_bytes(length) {
            Some(permit) => (Bytes::from(copy.bytes), permit),
            None => (Bytes::from_owner(copy), FetchPermit::default()),
        };
        FetchedData::Forwarded(CopiedData::new(bytes, permit, log.charge_copy(length)))
    }
}

pub(super) fn stopping() -> ApiError {
    ApiError::new(ErrorCode::NotLeaderOrFollower, "the broker is stopping")
}
