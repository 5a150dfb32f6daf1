//! What a leader and a follower of one partition tell each other, and what the leader asks of the controller.
//!
//! The follower says where its log ends ([`Position`]); the leader says whether that is a beginning of its
//! own ([`Verdict`]); the follower cuts and asks again until it is (KIP-101, KIP-279). From then on the leader
//! sends its log ([`Share`]), and the follower says how far it has come ([`Reached`]). Whoever carries these
//! keeps their order, and begins with a new position after anything was lost or refused.
//!
//! All of them name the leader's epoch, and count in no other.

use std::ops::Deref;

use bytes::Bytes;
use corelog_protocol::{BrokerId, LeaderEpoch, Offset};

/// How far a follower's log reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached {
    pub leader_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// Everything below has reached the topic's durability.
    pub durable_end_offset: Offset,
    /// Everything below has reached `sync`, which transactions wait for.
    pub flushed_end_offset: Offset,
    /// The follower took the topic's durability for `memory`. It may not have heard of a change yet, or have a
    /// setting of its own. Below feature level 3 the leader is not told.
    pub is_at_memory: bool,
}

/// What a leader needs to know to tell whether a follower's log is a beginning of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub reached: Reached,
    /// Who wrote its last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log is a copy of one whose tombstones were dropped up to here.
    pub dropped_tombstones_end: Offset,
}

/// The leader's answer to a [`Position`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub leader_epoch: LeaderEpoch,
    /// The log end that it is about.
    pub asked_end_offset: Offset,
    /// The leader's.
    pub log_start_offset: Offset,
    pub finding: Finding,
}

/// How a follower's log stands to its leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It is a beginning of it.
    Agreed,
    /// They part at `end` or before.
    Diverged {
        /// The leader's largest epoch up to that of the follower's last record.
        epoch: Option<LeaderEpoch>,
        /// Where that epoch ends in the leader's log.
        end: Offset,
    },
    /// Nothing of it is of use: it is copied anew, from the leader's start.
    Outdated {
        /// It may hold records whose tombstones the leader has dropped. So it is no sign of a loss that committed
        /// records have to go.
        lacks_tombstones: bool,
    },
}

/// A piece of the leader's log, with its marks. One follows every agreement, if need be without batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share<B = Bytes> {
    pub leader_epoch: LeaderEpoch,
    /// Where the follower's log has to end. The first batch begins later where the log was compacted.
    pub from: Offset,
    /// Whole batches as the leader holds them; none where only the marks are news.
    pub batches: B,
    pub high_watermark: Offset,
    /// Where the leader's epoch began. What lies below is flushed on every topic: it may hold markers.
    pub epoch_start_offset: Offset,
    /// The leader counts only what this follower has flushed: it acknowledges at `sync`, or at `written` while the
    /// follower is at `memory`. The follower may not have heard of that yet, or have a setting of its own.
    pub is_sync: bool,
    /// The leader knows that its log leaves no offset out from `from` on: that part was never compacted, imported or
    /// repaired. Never set below feature level 3.
    pub is_gapless: bool,
    /// Where the follower's log is to start.
    pub log_start_offset: Offset,
    /// Every replica that may lead has deleted what lies below.
    pub settled_start_offset: Offset,
    pub dropped_tombstones_end: Offset,
}

/// See [`Share::urgent_marks`].
pub(crate) type UrgentMarks = (Offset, Offset, bool);

impl<B> Share<B> {
    /// The share without its batches.
    pub fn marks(&self) -> Share<()> {
        Share {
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

    /// A change of these is worth a share at once.
    #[doc(hidden)]
    pub fn urgent_marks(&self) -> UrgentMarks {
        (
            self.log_start_offset,
            self.settled_start_offset,
            self.is_sync,
        )
    }

    /// The same share with its batches in another form.
    pub fn map<C>(self, change: impl FnOnce(B) -> C) -> Share<C> {
        Share {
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

/// What a follower is asked to do.
#[derive(Clone, Debug)]
pub enum Step<B = Bytes> {
    /// To begin again with the leader of this epoch: only to say where it stands.
    Begin(LeaderEpoch),
    Obey(Verdict),
    Take(Share<B>),
}

impl<B: Deref<Target = [u8]>> Step<B> {
    /// Of the batches that it brings.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Take(share) => share.batches.len(),
            Self::Begin(_) | Self::Obey(_) => 0,
        }
    }
}

/// A change of the in-sync set that a leader proposes. The controller makes it only at these epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSyncChange {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each with the broker epoch under which it caught up: a later start may have another disk (KIP-903).
    pub joining: Vec<(BrokerId, i64)>,
    pub leaving: Vec<BrokerId>,
}
