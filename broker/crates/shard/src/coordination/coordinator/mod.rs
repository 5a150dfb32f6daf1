//! The group coordinator for one `__consumer_offsets` partition and one leader epoch, on the shard
//! that leads it.
//!
//! A single task feeds commands to the pure state machine in [`corelog_coordinator::group::coordinator`]. The
//! shard's `coordinator_log` module defines when responses are released and how a failed append is
//! handled.
//!
//! | file | contents |
//! |---|---|
//! | `load` | rebuilds the state machine from the log |
//! | `request` | requests and deferred responses |
//! | `serve` | the event loop |
//! | `transactions` | transactional offset commits and markers |
//! | `stale_connections` | fences delayed transactional commits |
//! | `parked` | long-polling heartbeats |
//! | `counts` | metrics |
//! | `backup` | offsets for the object store |

mod backup;
mod counts;
mod load;
mod parked;
mod request;
mod serve;
mod stale_connections;
#[cfg(test)]
mod tests;
mod transactions;

use std::cell::RefCell;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_coordinator::group::coordinator::{
    AllCommitted, Command, CoordinatorConfig, GroupBudget, ListedGroup, Response,
};
use corelog_coordinator::group::share::AllShareOffsets;
use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::Partition;
use corelog_runtime::{Semaphore, Task};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::{ApiError, GroupId, Marker, TopicPartition};

pub(crate) use counts::CoordinatorStats;

use crate::coordination::coordinator_log::{EventQueue, no_lease, unavailable};
use crate::state::ShardState;
use request::Request;
use stale_connections::NewestConnections;

/// The handle to a group coordinator's task.
pub(crate) struct GroupCoordinator {
    event_queue: EventQueue<Request>,
    /// Held by an offset commit while it waits for the lease or for room in the queue.
    commit_order: Semaphore,
    partition: Rc<Partition>,
    stats: Rc<CoordinatorStats>,
    backup: RefCell<Option<Task<()>>>,
}

/// The task's dependencies, which survive reloads.
struct CoordinatorContext {
    /// Weak, because the shard owns the task.
    shard: Weak<ShardState>,
    id: TopicPartition,
    /// The coordinator epoch: every write is fenced by this leader epoch.
    epoch: LeaderEpoch,
    partition: Rc<Partition>,
    config: CoordinatorConfig,
    budget: Rc<GroupBudget>,
    metrics: Rc<ShardMetrics>,
    stats: Rc<CoordinatorStats>,
    connections: RefCell<NewestConnections>,
}

impl GroupCoordinator {
    /// Begins to load the groups of `partition`. Commands wait until that is done.
    pub(crate) fn start(
        shard: &Rc<ShardState>,
        id: TopicPartition,
        epoch: LeaderEpoch,
        partition: Rc<Partition>,
        config: CoordinatorConfig,
    ) -> Self {
        let stats = Rc::new(CoordinatorStats::default());
        let context = CoordinatorContext {
            shard: Rc::downgrade(shard),
            id,
            epoch,
            partition: Rc::clone(&partition),
            connections: RefCell::new(NewestConnections::new(config.connections_max_idle)),
            config,
            budget: Rc::clone(&shard.coordinators.groups().budget),
            metrics: Rc::clone(&shard.metrics),
            stats: Rc::clone(&stats),
        };
        Self {
            event_queue: EventQueue::start(|requests| serve::run(context, requests)),
            commit_order: Semaphore::new(1),
            partition,
            stats,
            backup: RefCell::new(backup::start(shard, id)),
        }
    }

    /// Executes a command, and responds once its result and all earlier state are durable. A
    /// heartbeat may be parked for up to `max_wait` until there is an update for its member.
    ///
    /// Offset commits apply in the order of their first polls. Each must have its own task, because
    /// one that is not polled holds up the others.
    pub(crate) async fn execute(
        &self,
        group_id: GroupId,
        command: Command,
        max_wait: Duration,
    ) -> Result<Response, ApiError> {
        let order = match command {
            Command::CommitOffsets { .. } => Some(self.commit_order.acquire(1).await),
            _ => None,
        };
        let request = self
            .event_queue
            .ask_in_order(order, |reply| Request::Command {
                group_id,
                command,
                max_wait,
                reply,
            });
        self.partition.as_leader(no_lease, pin!(request)).await
    }

    /// Writes a transaction marker. Responds once it is durable and the transaction's offsets are
    /// applied or discarded.
    pub(crate) async fn end_transaction(&self, marker: Marker) -> Result<(), ApiError> {
        self.event_queue
            .ask(|reply| Request::EndTransaction { marker, reply })
            .await
    }

    pub(crate) fn stats(&self) -> &CoordinatorStats {
        &self.stats
    }

    pub(crate) async fn list(&self) -> Result<Vec<ListedGroup>, ApiError> {
        // Admin clients do not retry ListGroups after NOT_COORDINATOR.
        let redirect = |cause: ApiError| unavailable(&cause.message);
        let request = self.event_queue.ask(|reply| Request::List { reply });
        self.partition.as_leader(redirect, pin!(request)).await
    }

    pub(crate) async fn committed(&self, most: usize) -> Result<AllCommitted, ApiError> {
        self.event_queue
            .ask(|reply| Request::Committed { most, reply })
            .await
    }

    pub(crate) async fn share_offsets(&self, most: usize) -> Result<AllShareOffsets, ApiError> {
        self.event_queue
            .ask(|reply| Request::ShareOffsets { most, reply })
            .await
    }

    /// Stops accepting requests and waits for the processed ones to complete.
    pub(crate) async fn close(&self) {
        drop(self.backup.take());
        self.event_queue.close().await;
    }
}
