//! Logs that were taken over from another cluster may hold records of higher leader epochs than their
//! partition has here. Clients remember the highest epoch that they saw, and take whoever has a lower one
//! for a leader of the past: they would wait for a newer one for ever. So the partition's epoch goes on
//! from there.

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

use super::state::ShardState;

/// No leader in good faith gets near the last epoch, and each start of the broker needs another one.
const EPOCHS_END: i32 = i32::MAX - 1_000_000;

/// Before the second attempt to raise them; twice as long before each that follows, and this at most.
const PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

type ByTopic = BTreeMap<TopicId, Vec<(PartitionIndex, LeaderEpoch)>>;

/// Partitions whose records are ahead, with the epoch of the last ones.
#[derive(Default)]
pub(super) struct ForeignEpochs(RefCell<ByTopic>);

impl ForeignEpochs {
    /// Takes note of a partition that has just taken a role, if it leads and its records are ahead.
    pub(super) fn note(&self, id: TopicPartition, partition: &Partition) {
        let Some(leader_epoch) = partition.leads_in() else {
            return;
        };
        if let Some(last) = partition
            .latest_epoch_in_log()
            .filter(|last| *last > leader_epoch)
        {
            if last.get() >= EPOCHS_END {
                tracing::warn!(
                    partition = %id, epoch = %last,
                    "the last records have an epoch that no leader can go on from: clients that read them may wait for ever"
                );
                return;
            }
            let mut topics = self.0.borrow_mut();
            let partitions = topics.entry(id.topic_id).or_default();
            partitions.push((id.partition, last));
        }
    }
}

impl ShardState {
    /// Has the cluster raise the epochs of the partitions whose records are ahead of them.
    pub(super) fn raise_leader_epochs(self: &Rc<Self>) {
        let topics = self.foreign_epochs.0.take();
        if !topics.is_empty() {
            spawn(raise(Rc::downgrade(self), topics)).detach();
        }
    }
}

/// Tries until it is done: until then clients may wait.
async fn raise(shard: Weak<ShardState>, topics: ByTopic) {
    let (mut is_told, mut pause) = (false, PAUSE);
    while let Some(shard) = shard.upgrade() {
        let command = Command::RaiseLeaderEpochs {
            topics: topics.clone(),
        };
        match shard.control(command).await {
            Ok(_) | Err(ControllerError::Stopping) => return,
            Err(error) if !is_told => {
                tracing::warn!(%error, "leader epochs stay below those of records from another cluster for now");
                is_told = true;
            }
            Err(_) => {}
        }
        drop(shard);
        sleep(pause).await;
        pause = LONGEST_PAUSE.min(pause * 2);
    }
}
