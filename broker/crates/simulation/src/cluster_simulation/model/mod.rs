//! The reference model. It records requests, responses and broker events, and checks invariants
//! over them. It does no I/O; a failed check returns a message.
//!
//! After a permitted loss of records, the model stops checking that partition's exposed offsets,
//! deposed leaders and leader transfers. It compares compacted replicas by offsets during the run,
//! and by records at the end.

mod bad_disks;
mod commands;
mod follower_logs;
mod groups;
mod history;
mod leaders;
mod metadata;
mod partitions;
mod process_runs;
mod records;
mod repairs;
mod replicas;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_controller::observer::ObservedEvent as ControllerEvent;
use corelog_log::observer::ObservedEvent as LogEvent;
use corelog_metadata::MetadataImage;
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_replica::observer::ObservedEvent as ReplicaEvent;
use corelog_runtime::sim::World;
use corelog_shard::observer::ObservedEvent as ShardEvent;

use super::plan::Node;
use crate::observer::ObservedEvent;
pub(super) use commands::Change;
pub(super) use leaders::RequestContext;
pub(super) use process_runs::{ExitKind, ProcessRun};
pub(super) use records::{
    FetchedRecord, KEYS, Observation, ObservationKind, TransactionStatus, Value, key_of,
};
pub(super) use transactions::Transaction;

/// A topic's partition.
pub(super) type PartitionId = (TopicId, PartitionIndex);

/// Event counts, for coverage checks.
pub(super) type Counts = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct Model {
    pub(super) process_runs: process_runs::ProcessRuns,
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
    pub(super) fn end(&mut self, node: Node, exit_kind: ExitKind) {
        self.process_runs.end(node, exit_kind);
        self.replicas.forget(node);
    }

    /// Checks a broker event, and returns whether it is a notable state change.
    pub(super) fn observe(&mut self, node: Node, event: ObservedEvent) -> Result<bool, String> {
        if let ObservedEvent::Controller(ControllerEvent::Opened(image))
        | ObservedEvent::Shard(ShardEvent::Applied(image)) = &event
        {
            self.observe_image(image)?;
        }
        let metadata = &mut self.metadata;
        if matches!(event, ObservedEvent::Controller(ControllerEvent::Opened(_)))
            && self.bad_disks.is_corrupted(node)
        {
            metadata.may_have_forgotten(node);
        }
        let (is_new, what) = match event {
            ObservedEvent::Controller(ControllerEvent::Opened(image)) => {
                return metadata.opened(node, &image).map(|()| true);
            }
            ObservedEvent::Shard(ShardEvent::Applied(image)) => {
                (metadata.applied(node, &image), "images applied")
            }
            ObservedEvent::Log(LogEvent::Batch(batch)) => {
                self.appended(node, &batch)?;
                return self.observe_unacknowledged(node, batch).map(|()| false);
            }
            ObservedEvent::Replica(ReplicaEvent::PartitionOffsets {
                log,
                marks,
                reported_start,
                leads,
            }) => {
                let led = leads.then_some(reported_start);
                return self.offsets_changed(node, &log, marks, led).map(|()| false);
            }
            ObservedEvent::Log(LogEvent::Truncated) => (true, "logs truncated"),
            ObservedEvent::Shard(ShardEvent::Role(_, None) | ShardEvent::Move(_)) => {
                return Ok(false);
            }
            ObservedEvent::Shard(ShardEvent::Role(id, Some(epoch))) => {
                let process_run = self.process_runs.now(node);
                metadata.leads_partition(process_run, (id.topic_id, id.partition), epoch)?;
                (true, "partitions taken over")
            }
            ObservedEvent::Controller(ControllerEvent::LeadsTerm(term)) => {
                (metadata.leads_term(node, term)?, "elections")
            }
            ObservedEvent::Controller(ControllerEvent::Voters(index, voters)) => {
                (metadata.vote(index, voters), "changes of voters")
            }
            ObservedEvent::Controller(ControllerEvent::SnapshotInstalled) => {
                (true, "snapshots installed")
            }
        };
        if is_new {
            self.count(what);
        }
        Ok(is_new)
    }

    fn observe_image(&mut self, image: &Arc<MetadataImage>) -> Result<(), String> {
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

pub(super) use ensure;
