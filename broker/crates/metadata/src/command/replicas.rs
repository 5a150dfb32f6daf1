//! Arguments and results of the commands for ISR changes, elections, reassignments and drains.

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, ShardId, TopicId};
use serde::{Deserialize, Serialize};

use crate::{Incarnation, LogSummary};

/// A partition and the epochs that its leader last saw. A request with stale epochs is rejected,
/// which makes retries and late delivery safe.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionEpochs {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
}

/// An ISR change proposed by a partition leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IsrProposal {
    pub seen: PartitionEpochs,
    /// Each with the broker epoch under which it caught up (KIP-903).
    pub joining: Vec<(BrokerId, i64)>,
    pub leaving: Vec<BrokerId>,
}

/// A replica's log report, sent while the partition has no leader, or by a leader that cannot open
/// its log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicaLogInfo {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    /// `None` if the log is corrupt or cannot be opened.
    pub log: Option<LogSummary>,
}

/// A partition identified by topic name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct NamedPartition {
    pub topic: String,
    pub partition: PartitionIndex,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Election {
    pub partition: NamedPartition,
    /// In an unclean election, the replica that is to lead. `None`: the controller chooses.
    pub leader: Option<BrokerId>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Elected {
    /// After an unclean election, the new leader. After a preferred election, the partition's
    /// `successor`, which leads once the leader transfer completes.
    pub leader: BrokerId,
    /// Describes the possible data loss.
    pub warning: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: NamedPartition,
    /// The target replicas, preferred leader first. `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<BrokerId>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardMove {
    pub partition: NamedPartition,
    /// A shard of the partition's leader, or of its preferred leader while it has none.
    pub shard: ShardId,
}

/// What a reassignment or its cancellation does to the partition's pin.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PinChange {
    #[default]
    Pin,
    Unpin,
    Keep,
}

impl PinChange {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reassigned {
    /// Replicas that must copy the log.
    pub adding: Vec<BrokerId>,
    /// Replicas that delete their log, now or when the reassignment completes.
    pub removing: Vec<BrokerId>,
    /// What blocks the reassignment, or is less safe after it.
    pub warnings: Vec<String>,
}

/// What to move off a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Drain {
    /// Ends the drain: the broker may lead and gets new partitions again. The drain's moves that
    /// are under way are cancelled.
    Undo,
    /// The broker transfers its leaderships and gets no new partitions. Persists across restarts.
    Leaders,
    /// As `Leaders`, and its replicas are reassigned to other brokers.
    Replicas,
    /// Controlled shutdown of this incarnation: it transfers its leaderships, and leaves each ISR
    /// that stays at min ISR without it. Cleared by the broker's next registration.
    ForStop(Incarnation),
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Drained {
    /// How many of the partitions that it leads have a successor.
    pub leaders: usize,
    /// How many of its replicas move to other brokers.
    pub replicas: usize,
    /// Partitions that the broker keeps leading as their only ISR member. They are offline while it
    /// is down.
    pub stranded: Vec<NamedPartition>,
    /// Partitions that would fall below min ISR, and reject acks=all, while it is down.
    pub below_minimum: Vec<NamedPartition>,
}

impl std::fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
