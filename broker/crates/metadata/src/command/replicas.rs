//! The parts of the commands that are about replicas and leaders, and of their outcomes.

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use crate::{Incarnation, LogSummary};

/// A partition as its leader saw it. What is asked with it is void once the partition has changed, so it may be
/// sent again, and may come late.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SeenPartition {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
}

/// What a leader proposes for its in-sync set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InSyncProposal {
    pub seen: SeenPartition,
    /// Each with the broker epoch under which it caught up (KIP-903).
    pub joining: Vec<(BrokerId, i64)>,
    pub leaving: Vec<BrokerId>,
}

/// A replica's log in a leader epoch that has no leader, or whose leader is this replica and cannot open its log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogOfReplica {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    /// `None`: it is damaged or cannot be opened.
    pub log: Option<LogSummary>,
}

/// A partition as an operator names it.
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
    /// After an unclean election it leads. A preferred leader is the partition's `successor`, and leads when the
    /// present one has handed over.
    pub leader: BrokerId,
    /// What may be lost, in words.
    pub warning: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: NamedPartition,
    /// The first is the preferred leader. `None`: the reassignment that is under way is cancelled.
    pub replicas: Option<Vec<BrokerId>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reassigned {
    /// Those that have to copy the log.
    pub adding: Vec<BrokerId>,
    /// Those that delete theirs, now or in the end.
    pub removing: Vec<BrokerId>,
    /// What it waits for, or what is less safe afterwards, in words.
    pub warnings: Vec<String>,
}

/// How far a broker is relieved.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Drain {
    /// It leads and gets partitions again. Replicas that are moving go on.
    Undo,
    /// It hands over what it leads, and gets no new partitions. That outlasts its restarts.
    Leaders,
    /// As `Leaders`, and its replicas are reassigned to other brokers.
    Replicas,
    /// This start of it is about to end: it hands over what it leads, and leaves the in-sync sets that keep their
    /// minimum without it. That ends with its next registration.
    ForStop(Incarnation),
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Drained {
    /// How many of the partitions that it leads have a successor.
    pub leaders: usize,
    /// How many of its replicas move to other brokers.
    pub replicas: usize,
    /// It goes on leading these: nobody else is in sync who would. They have no leader while it is stopped.
    pub stranded: Vec<NamedPartition>,
    /// These would refuse acks=all while it is stopped.
    pub below_minimum: Vec<NamedPartition>,
}

impl std::fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
