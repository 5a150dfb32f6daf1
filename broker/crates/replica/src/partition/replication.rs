//! The replication messages of one partition, and the ISR change that a leader proposes to the
//! controller.
//!
//! The follower sends its [`FollowerPosition`]. The leader's [`DivergenceCheck`] says whether that log is a prefix
//! of its own; the follower truncates and repeats until it is (KIP-101, KIP-279). The leader then
//! pushes its log, one [`ReplicaBatch`] at a time, and the follower reports [`FollowerOffsets`]. The transport
//! must preserve order, and restart with a new position after any loss or error.
//!
//! Every message carries a leader epoch and is valid only in that epoch.

use std::ops::Deref;

use bytes::Bytes;
use corelog_protocol::{BrokerId, LeaderEpoch, Offset};

/// The offsets that a follower reports to its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerOffsets {
    pub leader_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// Everything below has reached the topic's durability.
    pub durable_end_offset: Offset,
    /// Everything below has reached `sync`, which transactions wait for.
    pub flushed_end_offset: Offset,
    /// The follower uses durability `memory`, perhaps because of stale metadata or a broker-level
    /// setting. Not sent below feature level 3.
    pub is_at_memory: bool,
}

/// A follower's input to the divergence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerPosition {
    pub reached: FollowerOffsets,
    /// The leader epoch of its last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log was copied from one whose tombstones had been dropped up to this offset.
    pub dropped_tombstones_end: Offset,
}

/// The leader's response to a [`FollowerPosition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DivergenceCheck {
    pub leader_epoch: LeaderEpoch,
    /// The follower's log end offset that was checked.
    pub asked_end_offset: Offset,
    /// The leader's log start offset.
    pub log_start_offset: Offset,
    pub finding: Divergence,
}

/// How a follower's log relates to its leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    /// It is a prefix of the leader's log.
    Agreed,
    /// The logs diverge at or before `end`.
    Diverged {
        /// The leader's largest epoch up to that of the follower's last record.
        epoch: Option<LeaderEpoch>,
        /// Where that epoch ends in the leader's log.
        end: Offset,
    },
    /// The log must be discarded and recopied from the leader's log start offset.
    Outdated {
        /// It may hold records whose tombstones the leader has dropped. Discarding committed
        /// records is then expected, and does not indicate data loss.
        lacks_tombstones: bool,
    },
}

/// A range of the leader's log, with the leader's offsets. One is sent after every successful
/// divergence check, even if it is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaBatch<B = Bytes> {
    pub leader_epoch: LeaderEpoch,
    /// The follower's expected log end offset. In a compacted log the first batch may start later.
    pub from: Offset,
    /// Whole record batches as stored on the leader. Empty if only the offsets changed.
    pub batches: B,
    pub high_watermark: Offset,
    /// The start offset of the leader's epoch. Earlier records may include markers, so the follower
    /// fsyncs them at every durability.
    pub epoch_start_offset: Offset,
    /// The follower must fsync, whatever its own durability setting: the leader acknowledges at
    /// `sync`, or at `written` while the follower is at `memory`.
    pub is_sync: bool,
    /// The leader's log has no offset gaps from `from` on: that range was never compacted, imported
    /// or repaired. Never set below feature level 3.
    pub is_gapless: bool,
    /// The log start offset that the follower should advance to.
    pub log_start_offset: Offset,
    /// Every electable replica has deleted the records below this offset.
    pub settled_start_offset: Offset,
    pub dropped_tombstones_end: Offset,
}

/// See [`ReplicaBatch::urgent_fields`].
pub(crate) type UrgentFields = (Offset, Offset, bool);

impl<B> ReplicaBatch<B> {
    /// A copy without the payload.
    pub fn metadata(&self) -> ReplicaBatch<()> {
        ReplicaBatch {
            leader_epoch: self.leader_epoch,
            from: self.from,
            batches: (),
            high_watermark: self.high_watermark,
            epoch_start_offset: self.epoch_start_offset,
            is_sync: self.is_sync,
            is_gapless: self.is_gapless,
            log_start_offset: self.log_start_offset,
            settled_start_offset: self.settled_start_offset,
            dropped_tombstones_end: self.dropped_tombstones_end,
        }
    }

    /// The fields whose change is sent to followers without delay.
    #[doc(hidden)]
    pub fn urgent_fields(&self) -> UrgentFields {
        (
            self.log_start_offset,
            self.settled_start_offset,
            self.is_sync,
        )
    }

    /// Converts the payload, keeping the other fields.
    pub fn map<C>(self, change: impl FnOnce(B) -> C) -> ReplicaBatch<C> {
        ReplicaBatch {
            leader_epoch: self.leader_epoch,
            from: self.from,
            batches: change(self.batches),
            high_watermark: self.high_watermark,
            epoch_start_offset: self.epoch_start_offset,
            is_sync: self.is_sync,
            is_gapless: self.is_gapless,
            log_start_offset: self.log_start_offset,
            settled_start_offset: self.settled_start_offset,
            dropped_tombstones_end: self.dropped_tombstones_end,
        }
    }
}

/// A command for a follower's writer.
#[derive(Clone, Debug)]
pub enum FollowerCommand<B = Bytes> {
    /// Restarts replication in this leader epoch. Leaves the log unchanged and returns its
    /// position.
    Begin(LeaderEpoch),
    ApplyDivergenceCheck(DivergenceCheck),
    Append(ReplicaBatch<B>),
}

impl<B: Deref<Target = [u8]>> FollowerCommand<B> {
    /// The payload size.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Append(replica_batch) => replica_batch.batches.len(),
            Self::Begin(_) | Self::ApplyDivergenceCheck(_) => 0,
        }
    }
}

/// An ISR change that a leader proposes, like Kafka's AlterPartition. The controller applies it
/// only at these epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each with the broker epoch in which it caught up, since a restarted broker may have lost its
    /// disk (KIP-903).
    pub joining: Vec<(BrokerId, i64)>,
    pub leaving: Vec<BrokerId>,
}
