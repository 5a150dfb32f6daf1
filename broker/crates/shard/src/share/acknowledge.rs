//! One request's acknowledgements for the partitions of one shard.

use std::convert::identity;
use std::future::ready;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use corelog_coordinator::share::canary::{Canary, is_planted};
use corelog_coordinator::share::{AcknowledgeError, Acknowledgement};
use corelog_replica::partition::Partition;
use corelog_runtime::{Task, now, spawn};
use corelog_types::{ApiError, TopicPartition};

use super::leader::SharePartitionLeader;
use super::reports::SessionHandle;
use crate::Router;

pub(super) struct AcknowledgeRequest {
    session: Arc<SessionHandle>,
    pub(super) partitions: Vec<(TopicPartition, Vec<Acknowledgement>)>,
    pub(super) is_renew: bool,
    /// Partitions from which the session no longer fetches.
    pub(super) forgotten: Vec<TopicPartition>,
}

pub(super) type AcknowledgeResults = Vec<(TopicPartition, Result<(), ApiError>)>;

/// What a partition's result waits for.
enum Pending {
    Nothing(Result<(), ApiError>),
    /// The write with this number. It needs no lease, because the coordinator checks its token.
    Write(Rc<SharePartitionLeader>, u64),
    /// A result that rests on this leader's memory alone needs proof that it still leads.
    Leadership(Task<Result<(), ApiError>>),
}

impl AcknowledgeRequest {
    pub(super) fn new(session: Arc<SessionHandle>) -> Self {
        Self {
            session,
            partitions: Vec::new(),
            is_renew: false,
            forgotten: Vec::new(),
        }
    }

    pub(super) async fn execute(self, router: &Router) -> AcknowledgeResults {
        let apply = |(id, batches): &(_, Vec<_>)| (*id, self.apply(router, *id, batches));
        let pending = Vec::from_iter(self.partitions.iter().map(apply));
        for id in self.forgotten {
            if let Some(leader) = router.shard.share_groups.leader(&self.session.group, id) {
                leader.forget(self.session.holder);
            }
        }
        drop(self.partitions);
        let mut results = Vec::with_capacity(pending.len());
        for (id, pending) in pending {
            let result = match pending {
                Pending::Nothing(result) => result,
                Pending::Write(..) if is_planted(Canary::AnsweredBeforeWrite) => Ok(()),
                Pending::Write(leader, number) => leader.writes.wait_for(number).await,
                Pending::Leadership(task) => task.await,
            };
            results.push((id, result));
        }
        results
    }

    fn apply(&self, router: &Router, id: TopicPartition, batches: &[Acknowledgement]) -> Pending {
        let Some(first) = batches.first() else {
            return Pending::Nothing(Ok(()));
        };
        let groups = &router.shard.share_groups;
        let leader = groups
            .leader(&self.session.group, id)
            .filter(|it| it.is_serving());
        let Some(leader) = leader.filter(|it| it.state.get().is_some()) else {
            if let Err(error) = Acknowledgement::validate(batches, self.is_renew) {
                return Pending::Nothing(Err(rejection(error)));
            }
            return match router.led_partition(id) {
                Ok((partition, _)) => as_leader(
                    partition,
                    Err(AcknowledgeError::NotHeld(first.first_offset)),
                ),
                Err(error) => Pending::Nothing(Err(error)),
            };
        };
        let (time, mut result, mut needs_write) = (now(), Ok(()), false);
        leader.change(&mut |state| {
            let before = state.revision();
            result = state.acknowledge(self.session.holder, batches, self.is_renew, time);
            needs_write = state.revision() > before;
        });
        if result.is_ok() {
            groups.metrics.count_acknowledged(batches);
        }
        if self.is_renew {
            leader.watch_locks_from(time);
        }
        if !needs_write {
            return as_leader(Rc::clone(&leader.partition), result);
        }
        leader.offer_records();
        let number = leader.writes.next_number();
        Pending::Write(leader, number)
    }
}

fn as_leader(partition: Rc<Partition>, result: Result<(), AcknowledgeError>) -> Pending {
    Pending::Leadership(spawn(async move {
        let result = pin!(ready(result.map_err(rejection)));
        partition.as_leader(identity, result).await
    }))
}

fn rejection(error: AcknowledgeError) -> ApiError {
    ApiError::new(error.code(), error.to_string())
}
