//! The steps of a move that one shard asks of the others.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_log::MovedLog;
use corelog_protocol::ShardId;
use corelog_runtime::remote::ReplySender;
use corelog_runtime::{spawn, timeout};
use corelog_types::TopicPartition;
use futures_util::future::join_all;

use super::arriving::Arrival;
use crate::state::ShardState;
use crate::threads::forwarder::Forwarded;
use crate::{Router, ShardMessage};

/// How often held produces are checked for their timeouts.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct MoveMessage(Step);

#[derive(Debug)]
pub(super) enum Step {
    /// To the new shard, which tells whether it can accept logs.
    Prepare(ReplySender<bool>),
    /// To every shard, from the owner.
    Hold(Arc<[TopicPartition]>, ShardId, ReplySender<()>),
    /// To the owner, behind the sender's produces.
    Flush(ReplySender<()>),
    /// To the new shard. It returns `None` while it stops, and an error if its log has failed.
    Accept(
        Vec<MovedLog>,
        ReplySender<Option<Result<Vec<MovedLog>, String>>>,
    ),
    Open(Arrival, ReplySender<()>),
    /// To every shard, from the owner. It ends the hold.
    Release(Arc<[TopicPartition]>, ShardId, ReplySender<()>),
}

impl From<Step> for ShardMessage {
    fn from(step: Step) -> Self {
        Self::Move(Box::new(MoveMessage(step)))
    }
}

impl MoveMessage {
    pub(crate) fn serve(self, shard: &Rc<ShardState>) {
        let router = Router {
            shard: Rc::clone(shard),
        };
        match self.0 {
            Step::Prepare(reply) => spawn(async move {
                let _ = reply.send(router.shard.storage.log().prepare_move(&[]).await);
            })
            .detach(),
            Step::Hold(ids, owner, reply) => {
                router.hold(ids);
                let forwarder = shard.mesh.forwarders().request(owner);
                let flushed = forwarder.send(|reply| Step::Flush(reply).into());
                spawn(async move {
                    flushed.await;
                    let _ = reply.send(());
                })
                .detach();
            }
            Step::Flush(reply) => drop(reply.send(())),
            Step::Accept(mut logs, reply) => spawn(async move {
                let log = router.shard.storage.log();
                let _ = reply.send(match log.accept_logs(&mut logs).await {
                    Ok(()) => Some(Ok(logs)),
                    Err(_) if log.is_closing() => None,
                    Err(failure) => Some(Err(failure.to_string())),
                });
            })
            .detach(),
            Step::Open(arrival, reply) => spawn(async move {
                router.open_arrived(arrival).await;
                let _ = reply.send(());
            })
            .detach(),
            Step::Release(ids, owner, reply) => {
                router.release(&ids, owner);
                let _ = reply.send(());
            }
        }
    }
}

impl Router {
    /// A shard receives the steps of one sender in order.
    pub(super) fn send_step<T: Send + 'static>(
        &self,
        to: ShardId,
        step: impl FnOnce(ReplySender<T>) -> Step,
    ) -> Forwarded<T> {
        let forwarder = self.shard.mesh.forwarders().unbounded(to);
        forwarder.send(|reply| step(reply).into())
    }

    fn other_shards(&self) -> impl Iterator<Item = ShardId> {
        let all = (0..self.shards()).map(ShardId::new);
        all.filter(|it| *it != self.shard_id())
    }

    /// Afterwards this shard has received the last produces for `ids`, until they are released.
    pub(super) async fn hold_everywhere(&self, ids: &[TopicPartition]) {
        let (ids, owner) = (Arc::<[_]>::from(ids), self.shard_id());
        self.hold(Arc::clone(&ids));
        let hold = |to| self.send_step(to, |reply| Step::Hold(Arc::clone(&ids), owner, reply));
        join_all(self.other_shards().map(hold)).await;
    }

    /// Makes every shard route `ids` to this one.
    pub(super) fn release_everywhere(&self, ids: &[TopicPartition]) {
        if ids.is_empty() {
            return;
        }
        let (ids, owner) = (Arc::<[_]>::from(ids), self.shard_id());
        for to in self.other_shards() {
            drop(self.send_step(to, |reply| Step::Release(Arc::clone(&ids), owner, reply)));
        }
        self.release(&ids, owner);
    }

    fn hold(&self, ids: Arc<[TopicPartition]>) {
        let shard = Rc::clone(&self.shard);
        shard.moves.held.begin(&ids);
        spawn(async move {
            let held = &shard.moves.held;
            while ids.iter().any(|id| held.contains(*id)) {
                let _ = timeout(EXPIRY_INTERVAL, held.released()).await;
                held.reject_expired();
            }
        })
        .detach();
    }

    fn release(&self, ids: &[TopicPartition], owner: ShardId) {
        let shard = &self.shard;
        for &id in ids {
            shard.ownership().set_owner(id, owner);
            shard.moves.held.release(self, id);
        }
        (shard.ownership()).forget_placed(&shard.image(), &shard.latest_image());
        shard.peers.replication().owners_changed();
        shard.metadata.owners_changed();
    }
}
