//! The coordinator of one partition of `__consumer_offsets`, on the core that leads the partition, for one epoch.
//!
//! One task decides about the groups of the partition, command by command, with the pure machine of
//! [`corelog_coordinator::group::coordinator`]. The partition is its [ledger](super::ledger), which says when answers leave
//! and what happens when a batch is refused.
//!
//! | file | holds |
//! |---|---|
//! | `load` | the machine out of the log |
//! | `request` | what the task is asked, and answers that wait for the disk |
//! | `serve` | commands in, batches and answers out |
//! | `transactions` | offsets in transactions, and their markers |
//! | `late` | such offsets that come over a connection that was given up |
//! | `parked` | heartbeats that wait for something to be told |
//! | `counts` | what metrics tell of it |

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

/// A coordinator, for those who ask it.
pub(super) struct GroupCoordinator {
    line: Line<Request>,
    partition: Rc<Partition>,
    present: Rc<Present>,
}

/// What the task works with.
struct Environment {
    /// The task is the shard's, not the other way round.
    shard: Weak<ShardState>,
    id: TopicPartition,
    /// The one in which the partition is led here. Nothing is written in another.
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

    /// Has a command carried out. Answers when the outcome is durable, and all it rests on; a
    /// heartbeat's answer may wait so long for something to be told.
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

    /// Ends a transaction in this partition. Answers when the marker is durable, and the transaction's offsets
    /// count or are dropped.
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

    /// Takes nothing new, and returns when all that was decided is answered.
    pub(super) async fn close(&self) {
        self.line.close().await;
    }
}
