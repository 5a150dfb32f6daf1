//! The base offsets that a segment's [checksums](super::checksums) have confirmed to recent reads.
//!
//! The offsets themselves are kept, because a bit may flip after its part of the segment was
//! checked. Their memory counts in the [`IndexCache`](super::IndexCache).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use super::checksums::CoveredPiece;
use crate::resources::LruEntry;

/// A segment keeps this many pieces, so that one sequential reader does not evict all indexes.
const MAX_PIECES: usize = 16;

#[derive(Default)]
pub(crate) struct BaseOffsetCache {
    /// What the `.checksums` file holds, once it was read.
    pub(crate) stored: RefCell<Option<Rc<[CoveredPiece]>>>,
    /// The newest is last.
    pieces: RefCell<VecDeque<Rc<PieceOffsets>>>,
    /// Its entry in the `IndexCache`, which is renewed when it grows.
    pub(super) entry: Cell<Option<LruEntry>>,
}

impl BaseOffsetCache {
    pub(crate) fn piece_at(&self, position: u64) -> Option<Rc<PieceOffsets>> {
        let pieces = self.pieces.borrow();
        let found = pieces.iter().rfind(|it| it.bytes.contains(&position));
        found.cloned()
    }

    pub(crate) fn insert(&self, piece: Rc<PieceOffsets>) {
        let mut pieces = self.pieces.borrow_mut();
        pieces.retain(|it| it.bytes.start != piece.bytes.start);
        if pieces.len() == MAX_PIECES {
            pieces.pop_front();
        }
        pieces.push_back(piece);
    }

    pub(crate) fn clear(&self) {
        self.stored.take();
        self.pieces.take();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let bytes = |it: &Rc<PieceOffsets>| {
            size_of::<PieceOffsets>() + it.batches.as_deref().map_or(0, size_of_val)
        };
        let stored = self.stored.borrow().as_deref().map_or(0, size_of_val);
        stored + self.pieces.borrow().iter().map(bytes).sum::<usize>()
    }
}

/// The batches that were written to some bytes of a segment.
pub(crate) struct PieceOffsets {
    pub(crate) bytes: Range<u64>,
    /// Their positions and base offsets, in order. `None` if no checksum covers them.
    pub(crate) batches: Option<Box<[(u64, i64)]>>,
}

impl PieceOffsets {
    pub(crate) fn uncovered(bytes: Range<u64>) -> Self {
        let batches = None;
        Self { bytes, batches }
    }

    pub(crate) fn contradicts(&self, position: u64, base_offset: i64) -> bool {
        let batches = self.batches.as_ref();
        batches.is_some_and(|it| it.binary_search(&(position, base_offset)).is_err())
    }
}
