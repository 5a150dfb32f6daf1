//! Builds the leader's outgoing frames.

use corelog_log::ReadBatches;

use crate::partition::ReplicaBatch;
use crate::replication::catch_up::REPLICA_BATCH_BYTES;
use crate::replication::messages::{ITEMS_PER_FRAME, LeaderMessage};

/// A slice pins its whole tail chunk. A frame is full once it pins this much, which bounds the
/// append memory that a stalled follower can tie up.
const HELD_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(in crate::replication) struct Frame {
    metadata: Vec<u8>,
    items: usize,
    batches: Vec<ReadBatches>,
    bytes: usize,
    held_bytes: usize,
    is_urgent: bool,
}

impl Frame {
    /// Starts a frame. It must be new or [released](Self::release).
    pub(in crate::replication) fn begin(&mut self, stamp: u64) {
        debug_assert!(self.is_empty(), "the previous frame was released");
        self.metadata.clear();
        self.metadata.extend(stamp.to_le_bytes());
    }

    /// Releases the pinned log memory.
    pub(in crate::replication) fn release(&mut self) {
        self.batches.clear();
        (self.items, self.bytes, self.held_bytes) = (0, 0, 0);
        self.is_urgent = false;
    }

    /// Whether the frame has only its timestamp.
    pub(in crate::replication) fn is_empty(&self) -> bool {
        self.items == 0
    }

    pub(in crate::replication) fn is_full(&self) -> bool {
        self.items >= ITEMS_PER_FRAME
            || self.bytes >= REPLICA_BATCH_BYTES
            || self.held_bytes >= HELD_BYTES
    }

    /// The memory that it pins, if it has a batch that is larger than a full frame.
    pub(in crate::replication) fn oversized_bytes(&self) -> Option<usize> {
        (self.bytes > HELD_BYTES).then_some(self.held_bytes)
    }

    /// Whether it has batches of a copy that must not yield to the network.
    pub(in crate::replication) fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    pub(super) fn mark_urgent(&mut self) {
        self.is_urgent = true;
    }

    /// The length of the payload.
    pub(in crate::replication) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::replication) fn metadata(&self) -> &[u8] {
        &self.metadata
    }

    pub(in crate::replication) fn payload(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let slices = self.batches.iter().flat_map(|it| &it.slices);
        slices.map(|slice| &**slice)
    }

    pub(super) fn push(&mut self, session: u64, push: &LeaderMessage) {
        debug_assert!(self.items < ITEMS_PER_FRAME, "the frame is not full");
        push.put(session, &mut self.metadata);
        self.items += 1;
    }

    pub(super) fn push_batch(
        &mut self,
        session: u64,
        batch_metadata: ReplicaBatch<()>,
        batches: ReadBatches,
    ) {
        let length = u32::try_from(batches.bytes).expect("a batch is smaller than a segment");
        self.push(
            session,
            &LeaderMessage::ReplicaBatch(batch_metadata.map(|()| length)),
        );
        if !batches.is_empty() {
            self.bytes += batches.bytes;
            self.held_bytes += batches.held_bytes();
            self.batches.push(batches);
        }
    }
}
