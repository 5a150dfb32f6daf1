//! Raises a partition's leader epoch past those in a log imported from another cluster.
//!
//! Clients remember the highest epoch they have seen and treat a leader with a lower one as stale,
//! so they would otherwise wait forever for a newer leader.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::Command;
use corelog_protocol::{LeaderEpoch, PartitionIndex, TopicId};
use corelog_replica::partition::Partition;
use corelog_runtime::{sleep, spawn};
use corelog_types::TopicPartition;

use crate::state::ShardState;

/// Higher epochs are not adopted. No real cluster gets this far, and every broker restart needs a
/// new one.
const EPOCHS_END: i32 = i32::MAX - 1_000_000;

/// Initial and maximum retry backoff. It doubles after each failure.
const BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

type ByTopic = BTreeMap<TopicId, Vec<(PartitionIndex, LeaderEpoch)>>;

/// Partitions whose log is ahead of their leader epoch, with the log's latest epoch.
#[derive(Default)]
pub(crate) struct ImportedEpochs(RefCell<ByTopic>);

impl ImportedEpochs {
    /// Called after a role change. Records the partition if it leads and its log has a higher
    /// epoch.
    pub(crate) fn record(&self, id: TopicPartition, partition: &Partition) {
        let Some(leader_epoch) = partition.epoch_if_leader() else {
            return;
        };
        if let Some(last) = partition
            .latest_epoch_in_log()
            .filter(|last| *last > leader_epoch)
        {
            if last.get() >= EPOCHS_END {
                tracing::warn!(
                    partition = %id, epoch = %last,
                    "the last records have a leader epoch too high to continue from: clients that \
                     read them may wait forever"
                );
                return;
            }
            self.require(id, last);
        }
    }

    /// Records that the partition needs at least this leader epoch.
    pub(crate) fn require(&self, id: TopicPartition, epoch: LeaderEpoch) {
        let mut topics = self.0.borrow_mut();
        let partitions = topics.entry(id.topic_id).or_default();
        partitions.push((id.partition, epoch));
    }
}

impl ShardState {
    /// Asks the controller to raise the epochs of the recorded partitions.
    pub(crate) fn raise_leader_epochs(self: &Rc<Self>) {
        let topics = self.replicas.imported_epochs().0.take();
        if !topics.is_empty() {
            spawn(raise(Rc::downgrade(self), topics)).detach();
        }
    }
}

/// Retries until it succeeds, since clients may be blocked until then.
async fn raise(shard: Weak<ShardState>, topics: ByTopic) {
    let (mut has_warned, mut backoff) = (false, BACKOFF);
    while let Some(shard) = shard.upgrade() {
        let command = Command::RaiseLeaderEpochs {
            topics: topics.clone(),
        };
        match shard.send_to_controller(command).await {
            Ok(_) | Err(ControllerError::Stopping) => return,
            Err(error) if !has_warned => {
                tracing::warn!(%error, "cannot raise the leader epochs of imported or moved partitions; retrying");
                has_warned = true;
            }
            Err(_) => {}
        }
        drop(shard);
        sleep(backoff).await;
        backoff = MAX_BACKOFF.min(backoff * 2);
    }
}
