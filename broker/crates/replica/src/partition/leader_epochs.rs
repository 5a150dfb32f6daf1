//! Leader epoch lookups, by which consumers and followers detect log truncation (KIP-101, KIP-320).
//! The counterpart of Kafka's `LeaderEpochFileCache`.
//!
//! An epoch starts at the log end offset when its leader takes over, even before it has a record:
//! OffsetForLeaderEpoch must return the end of earlier epochs right away, also for an empty log.
//! Epochs that ended below the log start offset are reported as ending at it.

use std::cell::Cell;

use corelog_metadata::MirrorEpochs;
use corelog_protocol::{LeaderEpoch, Offset};

use super::canary::{Canary, is_planted};

#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderEpochs<'a> {
    /// The epochs in order, each with the offset at which it begins. The last may have no record yet.
    pub(super) written: &'a [(LeaderEpoch, Offset)],
    /// The partition's current leader epoch.
    pub(super) current: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) log_end: Offset,
}

impl LeaderEpochs<'_> {
    /// Returns the largest known epoch at or below `asked` and its end offset, or `asked` itself if
    /// the log starts later. `None` if `asked` is newer than any known epoch, which means that the
    /// caller has read a different or longer log.
    pub(super) fn end_of(self, asked: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.end_for_consumer(asked, &Cell::new(None))
    }

    /// Like [`LeaderEpochs::end_of`], but the epochs of a mirror's source end with the copied
    /// batches. The `Cell` is read late, which spares a tailing consumer a cache miss.
    pub(super) fn end_for_consumer(
        self,
        asked: LeaderEpoch,
        mirror: &Cell<Option<MirrorEpochs>>,
    ) -> Option<(LeaderEpoch, Offset)> {
        let written = self.latest_written();
        let latest = written.map_or(self.current, |written| written.max(self.current));
        if asked > latest {
            return None;
        }
        if asked == latest || self.is_foreign() {
            return Some((asked, self.log_end));
        }
        if let Some(mirror) = mirror.get().filter(|it| asked < it.first)
            && !is_planted(Canary::SourceEpochsEndAtStart)
        {
            return Some((asked, self.copied_end(mirror).max(self.log_start)));
        }
        let after = self.written.partition_point(|(epoch, _)| *epoch <= asked);
        // If no later epoch has a record, the current one starts at the log end offset.
        let end = self.written.get(after);
        let end = end.map_or(self.log_end, |(_, first)| (*first).max(self.log_start));
        let known = self.written[..after].last();
        let known = known.filter(|_| end > self.log_start);
        Some((known.map_or(asked, |(epoch, _)| *epoch), end))
    }

    /// Where a mirror's promoted epoch begins, and until then the log end offset.
    pub(super) fn copied_end(self, mirror: MirrorEpochs) -> Offset {
        let is_copied = |epoch| mirror.promoted.is_none_or(|promoted| epoch < promoted);
        let produced = self.written.iter().find(|(epoch, _)| !is_copied(*epoch));
        produced.map_or(self.log_end, |(_, first)| *first)
    }

    /// The epoch of the record at `offset`; the current epoch at the log end offset.
    pub(super) fn at(self, offset: Offset) -> Option<LeaderEpoch> {
        if offset >= self.log_end || self.is_foreign() {
            return self.next_record_epoch();
        }
        let until = self.written.partition_point(|(_, first)| *first <= offset);
        Some(self.written[..until].last()?.0)
    }

    /// The epoch of the record before `offset`, if the history has it.
    pub(super) fn before(self, offset: Offset) -> Option<LeaderEpoch> {
        let until = self.written.partition_point(|(_, first)| *first < offset);
        Some(self.written[..until].last()?.0)
    }

    /// The epoch that the next record will get.
    pub(super) fn next_record_epoch(self) -> Option<LeaderEpoch> {
        (!self.is_foreign()).then_some(self.current)
    }

    /// The epoch of the last record, if known.
    pub(super) fn last_record_epoch(self) -> Option<LeaderEpoch> {
        let with_records = self
            .written
            .iter()
            .rfind(|(_, first)| *first < self.log_end);
        with_records.map(|(epoch, _)| *epoch)
    }

    /// The end offset of the leading records that have no epoch.
    pub(super) fn epochless_end(self) -> Offset {
        let first = self.written.first();
        first.map_or(self.log_end, |(_, first)| (*first).max(self.log_start))
    }

    fn latest_written(self) -> Option<LeaderEpoch> {
        self.written.last().map(|(epoch, _)| *epoch)
    }

    /// Whether the log was imported from a cluster with higher epochs than the current one. The two
    /// sequences are unrelated, so no epoch is reported as ended or as a record's epoch: clients
    /// would treat this leader as stale.
    fn is_foreign(self) -> bool {
        self.latest_written() > Some(self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The epoch start offsets, the current epoch, the log start offset and the log end offset.
    type Log = (&'static [(i32, i64)], i32, i64, i64);

    fn with<T>((written, current, start, end): Log, look: impl FnOnce(LeaderEpochs<'_>) -> T) -> T {
        let entry = |(epoch, first): &(i32, i64)| (LeaderEpoch::new(*epoch), Offset::new(*first));
        let written: Vec<_> = written.iter().map(entry).collect();
        look(LeaderEpochs {
            written: &written,
            current: LeaderEpoch::new(current),
            log_start: Offset::new(start),
            log_end: Offset::new(end),
        })
    }

    /// Expects the results of Kafka's `LeaderEpochFileCache` for the same epochs.
    #[test]
    fn epochs_end_where_kafkas_leaders_say() {
        let written: Log = (&[(1, 0), (4, 50)], 4, 0, 80);
        let waiting: Log = (&[(1, 0), (4, 50)], 6, 0, 80);
        let empty: Log = (&[], 6, 0, 0);
        let shortened: Log = (&[(1, 0), (4, 50), (6, 80)], 6, 60, 90);
        let emptied: Log = (&[(1, 0), (4, 50)], 6, 80, 80);
        let begun_later: Log = (&[(4, 50)], 4, 0, 80);
        for (log, asked, expected) in [
            (written, 4, Some((4, 80))),
            (written, 1, Some((1, 50))),
            (written, 3, Some((1, 50))),
            (written, 0, Some((0, 0))),
            (written, 5, None),
            // The leader has written nothing yet.
            (waiting, 6, Some((6, 80))),
            (waiting, 5, Some((4, 80))),
            (waiting, 4, Some((4, 80))),
            (waiting, 1, Some((1, 50))),
            (waiting, 7, None),
            (empty, 6, Some((6, 0))),
            (empty, 5, Some((5, 0))),
            (empty, 0, Some((0, 0))),
            (empty, 7, None),
            // Records were deleted, in the middle of epoch 4 and then all of them.
            (shortened, 1, Some((1, 60))),
            (shortened, 4, Some((4, 80))),
            (shortened, 6, Some((6, 90))),
            (emptied, 1, Some((1, 80))),
            (emptied, 4, Some((4, 80))),
            (emptied, 6, Some((6, 80))),
            // The first records have no epoch.
            (begun_later, 2, Some((2, 50))),
        ] {
            let found = with(log, |epochs| epochs.end_of(LeaderEpoch::new(asked)));
            let found = found.map(|(epoch, end)| (epoch.get(), end.get()));
            assert_eq!(found, expected, "epoch {asked} of {log:?}");
        }
    }

    #[test]
    fn a_record_has_the_epoch_of_the_leader_that_wrote_it() {
        let log: Log = (&[(1, 10), (4, 50)], 6, 0, 80);
        for (offset, expected) in [
            (0, None),
            (10, Some(1)),
            (49, Some(1)),
            (50, Some(4)),
            (79, Some(4)),
            (80, Some(6)),
        ] {
            let found = with(log, |epochs| epochs.at(Offset::new(offset)));
            assert_eq!(found.map(LeaderEpoch::get), expected, "offset {offset}");
        }
        let next = with(log, |epochs| epochs.next_record_epoch());
        assert_eq!(next, Some(LeaderEpoch::new(6)));
    }

    #[test]
    fn the_epochs_of_a_mirrors_source_end_with_the_copied_batches() {
        let copying: Log = (&[(100, 0), (102, 50)], 104, 0, 80);
        let produced: Log = (&[(100, 0), (102, 50), (105, 80)], 106, 0, 95);
        let shortened: Log = (&[(105, 80)], 106, 90, 95);
        for (log, promoted, asked, end) in [
            (copying, None, 7, 80),
            (copying, None, 100, 50),
            (copying, Some(104), 7, 80),
            (produced, Some(104), 0, 80),
            (produced, Some(105), 99, 80),
            (produced, Some(104), 105, 95),
            (shortened, Some(104), 7, 90),
        ] {
            let mirror = Cell::new(Some(MirrorEpochs {
                first: LeaderEpoch::new(100),
                promoted: promoted.map(LeaderEpoch::new),
            }));
            let asked = LeaderEpoch::new(asked);
            let found = with(log, |epochs| epochs.end_for_consumer(asked, &mirror));
            assert_eq!(found, Some((asked, Offset::new(end))), "{log:?}");
        }
    }

    /// A log imported from a cluster with higher leader epochs.
    #[test]
    fn epochs_of_another_cluster_end_nowhere() {
        let log: Log = (&[(0, 0), (7, 50)], 2, 0, 80);
        for asked in [0, 2, 3, 7] {
            let found = with(log, |epochs| epochs.end_of(LeaderEpoch::new(asked)));
            let end = Some((LeaderEpoch::new(asked), Offset::new(80)));
            assert_eq!(found, end, "epoch {asked}");
        }
        assert_eq!(with(log, |epochs| epochs.end_of(LeaderEpoch::new(8))), None);
        assert_eq!(with(log, |epochs| epochs.at(Offset::new(60))), None);
        assert_eq!(with(log, |epochs| epochs.next_record_epoch()), None);
    }
}
