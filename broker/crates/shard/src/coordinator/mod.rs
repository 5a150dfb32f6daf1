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

mod counts;
mod late;
mod load;
mod parked;
mod request;
mod serve;
#[cfg(test)]
mod tests;
mod transactions;

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_coordinator::group::coordinator::{
    AllCommitted, Answer, Command, CoordinatorConfig, ListedGroup,
};
use corelog_protocol::LeaderEpoch;
use corelog_replica::partition::Partition;
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::{GroupId, Marker, Refusal, TopicPartition};

pub(super) use counts::Present;

use super::ledger::{Line, not_certain};
use super::state::ShardState;
use late::NewestConnections;
use request::Request;

/// The handle to a group coordinator's task.
pub(super) struct GroupCoordinator {
    line: Line<Request>,
    partition: Rc<Partition>,
    present: Rc<Present>,
}

/// The task's dependencies, which survive reloads.
struct Environment {
    /// Weak, because the shard owns the task.
    shard: Weak<ShardState>,
    id: TopicPartition,
    /// The coordinator epoch: every write is fenced by this leader epoch.
    epoch: LeaderEpoch,
    partition: Rc<Partition>,
    config: CoordinatorConfig,
    metrics: Rc<ShardMetrics>,
    present: Rc<Present>,
    connections: RefCell<NewestConnections>,
}

impl GroupCoordinator {
    /// Begins to load the groups of `partition`. Commands wait until that is done.
    pub(super) fn start(
        shard: &Rc<ShardState>,
        id: TopicPartition,
        epoch: LeaderEpoch,
        partition: Rc<Partition>,
        config: CoordinatorConfig,
    ) -> Self {
        let present = Rc::new(Present::default());
        let environment = Environment {
            shard: Rc::downgrade(shard),
            id,
            epoch,
            partition: Rc::clone(&partition),
            connections: RefCell::new(NewestConnections::new(config.connections_max_idle)),
            config,
            metrics: Rc::clone(&shard.metrics),
            present: Rc::clone(&present),
        };
        Self {
            line: Line::start(|requests| serve::run(environment, requests)),
            partition,
            present,
        }
    }

    /// Executes a command, and responds once its result and all earlier state are durable. A
    /// heartbeat may be parked for up to `max_wait` until there is an update for its member.
    pub(super) async fn execute(
        &self,
        group_id: GroupId,
        command: Command,
        patience: Duration,
    ) -> Result<Answer, Refusal> {
        self.partition.certain().await.map_err(not_certain)?;
        self.line
            .ask(|reply| Request::Command {
                group_id,
                command,
                patience,
                reply,
            })
            .await
    }

    /// Writes a transaction marker. Responds once it is durable and the transaction's offsets are
    /// applied or discarded.
    pub(super) async fn end_transaction(&self, marker: Marker) -> Result<(), Refusal> {
        self.line
            .ask(|reply| Request::EndTransaction { marker, reply })
            .await
    }

    pub(super) fn present(&self) -> &Present {
        &self.present
    }

    pub(super) async fn list(&self) -> Result<Vec<ListedGroup>, Refusal> {
        self.line.ask(|reply| Request::List { reply }).await
    }

    pub(super) async fn committed(&self, most: usize) -> Result<AllCommitted, Refusal> {
        self.line
            .ask(|reply| Request::Committed { most, reply })
            .await
    }

    /// Stops accepting requests and waits for the processed ones to complete.
    pub(super) async fn close(&self) {
        self.line.close().await;
    }
}
