//! The reference model. It records requests, responses and broker events, and checks invariants
//! over them. It does no I/O; a failed check returns a message.

mod bad_disks;
mod commands;
mod groups;
mod history;
mod leaders;
mod lives;
mod metadata;
mod partitions;
mod records;
mod replicas;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_controller::witness::Sight as ControllerSight;
use corelog_log::witness::Sight as LogSight;
use corelog_metadata::MetadataImage;
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_replica::witness::Sight as ReplicaSight;
use corelog_runtime::sim::World;
use corelog_shard::witness::Sight as ShardSight;

use super::plan::Node;
use crate::witness::Sight;
pub(super) use commands::Change;
pub(super) use leaders::Asked;
pub(super) use lives::{Ending, Life};
pub(super) use records::{Fate, Promise, PromiseKind, Stored, Value, key_of};
pub(super) use transactions::Transaction;

/// A topic's partition.
pub(super) type Place = (TopicId, PartitionIndex);

/// Event counts, for coverage checks.
pub(super) type Counts = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct Model {
    pub(super) lives: lives::Lives,
    pub(super) metadata: metadata::Metadata,
    pub(super) commands: commands::Commands,
    pub(super) partitions: partitions::Partitions,
    pub(super) replicas: replicas::Replicas,
    pub(super) records: records::Records,
    pub(super) transactions: transactions::Transactions,
    pub(super) groups: groups::Groups,
    pub(super) bad_disks: bad_disks::BadDisks,
    pub(super) counts: Counts,
}

impl Model {
    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Records the exit of the node's process.
    pub(super) fn end(&mut self, node: Node, ending: Ending) {
        self.lives.end(node, ending);
        self.replicas.forget(node);
    }

    /// Checks a broker event, and returns whether it is a notable state change.
    pub(super) fn see(&mut self, node: Node, sight: Sight) -> Result<bool, String> {
        if let Sight::Controller(ControllerSight::Opened(image))
        | Sight::Shard(ShardSight::Applied(image)) = &sight
        {
            self.see_image(image)?;
        }
        let metadata = &mut self.metadata;
        if matches!(sight, Sight::Controller(ControllerSight::Opened(_)))
            && self.bad_disks.has_lied(node)
        {
            metadata.may_have_forgotten(node);
        }
        let (is_news, what) = match sight {
            Sight::Controller(ControllerSight::Opened(image)) => {
                return metadata.opened(node, &image).map(|()| true);
            }
            Sight::Shard(ShardSight::Applied(image)) => {
                (metadata.applied(node, &image), "images applied")
            }
            Sight::Log(LogSight::Batch(batch)) => {
                return self.appended(node, &batch).map(|()| false);
            }
            Sight::Replica(ReplicaSight::Marks {
                log,
                marks,
                told_start,
                leads,
            }) => {
                let led = leads.then_some(told_start);
                return self.marked(node, &log, marks, led).map(|()| false);
            }
            Sight::Log(LogSight::Cut) => (true, "logs cut"),
            Sight::Shard(ShardSight::Role(_, None)) => return Ok(false),
            Sight::Shard(ShardSight::Role(id, Some(epoch))) => {
                let life = self.lives.now(node);
                metadata.leads_partition(life, (id.topic_id, id.partition), epoch)?;
                (true, "partitions taken over")
            }
            Sight::Controller(ControllerSight::LeadsTerm(term)) => {
                (metadata.leads_term(node, term)?, "elections")
            }
            Sight::Controller(ControllerSight::Voters(index, voters)) => {
                (metadata.vote(index, voters), "changes of voters")
            }
            Sight::Controller(ControllerSight::SnapshotInstalled) => (true, "snapshots installed"),
        };
        if is_news {
            self.count(what);
        }
        Ok(is_news)
    }

    fn see_image(&mut self, image: &Arc<MetadataImage>) -> Result<(), String> {
        match self.metadata.note(image)? {
            true => self.learn(image),
            false => Ok(()),
        }
    }
}

fn true_time() -> Duration {
    World::here().unwrap().0
}

/// Returns an error with the formatted message unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($words:tt)+) => {
        if !$holds {
            return Err(format!($($words)+));
        }
    };
}

use ensure;
