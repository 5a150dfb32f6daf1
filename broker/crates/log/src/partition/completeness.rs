//! What is known about the committed records that a log lacks. The shard's `backfill` asks the other
//! replicas for them, and updates this state.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;

use corelog_protocol::{BrokerId, LeaderEpoch, Offset};

use super::{OffsetRanges, PartitionLog};
use crate::ReadError;

/// The file in a partition's directory that stores `Completeness::lost`.
pub const LOST_OFFSETS: &str = "lost-offsets";

#[derive(Default)]
pub struct Completeness {
    /// The offsets that a repair gave up, here or on the leader that this log was copied from.
    pub lost: RefCell<OffsetRanges>,
    /// The offsets in which a gap may be a loss, until the other replicas have been compared.
    pub suspect_gaps: RefCell<OffsetRanges>,
    /// All gaps have been made suspect since the log was opened.
    pub was_searched: Cell<bool>,
    /// Reads fail at these offsets rather than skip them, because another replica may have them.
    pub withheld: RefCell<OffsetRanges>,
    /// A log start offset that may be the result of a loss. It means nothing once the start moves on.
    pub suspect_start: Cell<Option<Offset>>,
    /// The replicas that may have the lost or suspect offsets, and do not know that they are needed.
    pub unaware_replicas: RefCell<Vec<BrokerId>>,
    /// The leader of this epoch lacks offsets that this log has.
    pub needed_in: Cell<Option<LeaderEpoch>>,
    pub provenance: Cell<Provenance>,
    /// The other replicas are being asked, and their batches inserted. The log is not compacted
    /// meanwhile, and as a leader it has no follower discard its log.
    pub is_backfilling: Cell<bool>,
    /// Compaction may have changed the log, whatever `cleanup.policy` is now.
    pub was_compacted: Cell<bool>,
}

impl Completeness {
    /// Whether a replica that holds `offsets` would delete wanted ones if it discarded its log.
    pub fn may_lose_copy(&self, replica: BrokerId, offsets: Range<Offset>) -> bool {
        self.unaware_replicas.borrow().contains(&replica) && self.first_wanted(offsets).is_some()
    }

    /// The first of `offsets` that is lost or suspect.
    fn first_wanted(&self, offsets: Range<Offset>) -> Option<Offset> {
        let sets = [&self.lost, &self.suspect_gaps].into_iter();
        let firsts = sets.filter_map(|it| it.borrow().first_within(offsets.clone()));
        firsts.map(|it| it.start).min()
    }

    /// Where a read of `from..until` must end.
    #[inline]
    pub(crate) fn end_before_withheld(&self, from: Offset, until: Offset) -> Offset {
        let withheld = self.withheld.borrow();
        match withheld.is_empty() {
            true => until,
            false => (withheld.first_within(from..until)).map_or(until, |it| it.start),
        }
    }

    /// What followers get in place of the log start offset `start`. A suspect one must not delete
    /// their records.
    #[inline]
    pub fn start_to_replicate(&self, start: Offset) -> Offset {
        match self.suspect_start.get() == Some(start) {
            true => Offset::ZERO,
            false => start,
        }
    }

    /// Lowers a log start offset that retention has chosen, if lost offsets lie just below it. Their
    /// age is unknown here, so they expire with the segment after them.
    pub fn start_keeping_lost_offsets(&self, start: Offset) -> Offset {
        let lost = self.lost.borrow();
        let last = lost.iter().find(|it| it.start < start && start <= it.end);
        let start = last.map_or(start, |it| it.start);
        self.end_before_withheld(Offset::ZERO, start)
    }
}

/// How a log came to be, which tells whether `Completeness::lost` names all that it lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Provenance {
    /// Nothing shows that anything but this broker's appends made it.
    #[default]
    Appended,
    /// It has the file [`LOST_OFFSETS`].
    Marked,
    /// It or its source was repaired, but that file is corrupt, or the tool was too old to write it.
    RepairedWithoutMark,
    /// Its segments were put there by an import or by hand.
    Adopted,
}

#[doc(hidden)]
impl PartitionLog {
    /// Whether a gap may be the work of compaction.
    pub fn may_be_compacted(&self) -> bool {
        self.completeness.was_compacted.get() || self.state().config().compaction.is_some()
    }

    /// Clients retry after this error.
    #[cold]
    pub(crate) fn withheld_at(&self, offset: Offset) -> ReadError {
        ReadError::Io {
            path: self.dir().to_owned(),
            source: io::Error::other(format!(
                "this replica may lack records from offset {offset} on, and is getting them from \
                 the other replicas: try again"
            )),
        }
    }

    /// Where an upload of `from..until` must end. All replicas delete what is uploaded, so lost and
    /// suspect offsets wait for an absent one, unless the disk needs the room.
    pub(crate) fn end_of_upload(&self, from: Offset, until: Offset) -> Offset {
        let wanted = self.completeness.first_wanted(from..until);
        let may_wait = || {
            !self.completeness.unaware_replicas.borrow().is_empty()
                && !self.resources.disk_space.is_scarce()
        };
        wanted.filter(|_| may_wait()).unwrap_or(until)
    }
}
