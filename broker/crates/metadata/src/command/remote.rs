//! Arguments of the commands for tiered storage.

use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use super::NewTopic;
use crate::{LogId, RemoteRange};

/// A change of a partition's remote range, proposed by its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemoteProposal {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub log_id: LogId,
    pub leader_epoch: LeaderEpoch,
    pub change: RangeChange,
}

/// In each, `last_epoch` is the leader epoch of the record before the offset that it proposes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RangeChange {
    /// The partition's first range, which is empty. It precedes the first upload.
    Begin {
        start: Offset,
        last_epoch: Option<LeaderEpoch>,
    },
    /// The store has the records from `old_end` to `new_end`. After a quorum recovery, an earlier
    /// leader may have uploaded them.
    Extend {
        old_end: Offset,
        new_end: Offset,
        last_epoch: LeaderEpoch,
    },
    /// Deletes the records below `start`. A start beyond the end takes the end along; a start that
    /// is not above the recorded one changes nothing.
    AdvanceStart {
        start: Offset,
        last_epoch: Option<LeaderEpoch>,
    },
}

/// What the controller has done in the store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RemoteLogStep {
    /// It has written the `topic.json` of a random log id. If the topic no longer waits for one,
    /// the log is recorded as dropped, so that the file is deleted.
    Created {
        topic_id: TopicId,
        topic: String,
        log_id: LogId,
    },
    /// It has deleted a dropped log's objects. Only the first time is recorded.
    Emptied(LogId),
    /// It has deleted them again, for the last time.
    Forget(LogId),
}

/// A tiered topic whose `topic.json` and objects are in the store already.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RestoredTopic {
    /// `remote.storage.enable=true` is implied.
    pub topic: NewTopic,
    pub log_id: LogId,
    /// The first leader epoch of all partitions: above that of every object and record.
    pub leader_epoch: LeaderEpoch,
    /// A partition that is not listed begins empty.
    pub ranges: Vec<(PartitionIndex, RemoteRange)>,
}
