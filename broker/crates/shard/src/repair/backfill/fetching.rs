//! Asks one other replica for a log's lost and suspect offsets, and inserts what it has.

use std::ops::Range;

use corelog_log::gaps::Insertion;
use corelog_log::{OffsetRanges, RepairBatches, RepairError};
use corelog_protocol::record::split_batches;
use corelog_protocol::{LeaderEpoch, Offset, RouteHint};

use super::calls::{CompareOffsets, ReplicaState, first_ranges};
use super::{Backfill, Phase, is_unmarked};
use crate::state::ShardState;

/// Another replica on a live broker, which has answered.
pub(super) struct Source {
    pub(super) route: RouteHint,
    pub(super) state: ReplicaState,
    /// Its broker does not know the call, so `state` is a guess.
    pub(super) is_old: bool,
    /// The offsets at which its compacted log has nothing more. It may have copied a hole from here,
    /// so they are complete only when all replicas have answered.
    pub(super) exhausted: OffsetRanges,
    /// The offsets for which it has batches that could not be inserted.
    pub(super) unfit: OffsetRanges,
    /// Its log ends before this one begins, so it cannot follow this one and keep its records.
    pub(super) is_too_short: bool,
    /// Why the last of them could not.
    pub(super) error: Option<RepairError>,
}

impl Source {
    /// Whether it has batches that do not fit, and could lead in place of this replica.
    pub(super) fn can_take_over(&self) -> bool {
        // One that waits lacks records too, and may be waiting for this one.
        !self.unfit.is_empty()
            && !self.is_too_short
            && !self.state.is_damaged
            && self.state.phase != Phase::Waiting
    }
}

impl Backfill {
    pub(super) fn call(&self, leader_epoch: Option<LeaderEpoch>) -> CompareOffsets {
        let completeness = &self.log.completeness;
        CompareOffsets {
            partition: self.log.id(),
            lost: first_ranges(&completeness.lost),
            suspect_gaps: first_ranges(&completeness.suspect_gaps),
            suspect_start: completeness.suspect_start.get(),
            leader_epoch,
            phase: self.phase.get(),
        }
    }

    /// Returns `None` if the replica does not answer.
    pub(super) async fn ask(&self, shard: &ShardState, route: RouteHint) -> Option<Source> {
        let call = self.call(shard.replicas.led(self.log.id()).map(|(_, epoch)| epoch));
        let response = shard.call(route, &call, shard.repair_call_timeout()).await;
        let is_old = response.as_ref().is_err_and(|it| it.is_unknown_call());
        let state = match response {
            _ if is_old => ReplicaState {
                // Retention is the likelier cause, unless this log is known to have been changed.
                accounts_for_start: is_unmarked(&self.log).then_some(false),
                ..ReplicaState::default()
            },
            response => response.ok()?,
        };
        Some(Source {
            route,
            state,
            is_old,
            exhausted: OffsetRanges::default(),
            unfit: OffsetRanges::default(),
            is_too_short: false,
            error: None,
        })
    }

    /// Returns false if it stays unknown what the source has.
    pub(super) async fn fetch_all(&self, shard: &ShardState, source: &mut Source) -> bool {
        let mut wanted = self.wanted();
        source
            .state
            .lost
            .iter()
            .for_each(|it| wanted.remove(it.clone()));
        if source.state.accounts_for_start != Some(false) {
            wanted.remove(Offset::ZERO..self.log.log_start_offset());
        }
        for mut offsets in wanted.iter() {
            let mut source_end = offsets.end;
            while !offsets.is_empty() {
                let _only_one = shard.backfills.insertions.acquire(1).await;
                let phase = self.phase.get();
                match self
                    .fetch(shard, source, offsets.clone(), &mut source_end)
                    .await
                {
                    Ok(next) => offsets.start = next,
                    Err(RepairError::Interrupted) => return false,
                    Err(error) => {
                        // The source must not be kept from copying the rest.
                        source
                            .unfit
                            .insert(offsets.start..offsets.end.min(source_end));
                        source.is_too_short = source
                            .state
                            .end_offset
                            .is_some_and(|end| end <= self.log.log_start_offset());
                        self.set_phase(phase);
                        source.error = Some(error);
                        break;
                    }
                }
            }
        }
        true
    }

    /// Inserts the source's first batches of `offsets`, and returns where to continue. Sets
    /// `source_end` to where the source's log ends.
    async fn fetch(
        &self,
        shard: &ShardState,
        source: &mut Source,
        offsets: Range<Offset>,
        source_end: &mut Offset,
    ) -> Result<Offset, RepairError> {
        let (mut insertion, mut complete) = (Insertion::default(), OffsetRanges::default());
        let (log, mut from) = (&self.log, offsets.start);
        while from < offsets.end && !insertion.is_full(log) {
            let read = shard.fetch_for_repair(source.route, log.id(), from..offsets.end, false);
            let is_past_end = source.state.end_offset.is_some_and(|end| from > end);
            let read = match read.await {
                Ok(None) if !source.state.is_damaged && !is_past_end => {
                    return Err(RepairError::Interrupted);
                }
                Err(error) if !error.is_unknown_call() => return Err(RepairError::Interrupted),
                read => read.ok().flatten(),
            };
            let Some(read) = read.filter(|it| it.from < it.next_offset.min(offsets.end)) else {
                from = offsets.end;
                break;
            };
            from = read.next_offset.min(offsets.end);
            let held = self.offsets_in(source, &read, from);
            if held.is_empty() {
                continue;
            }
            *source_end = read.end_offset;
            self.set_phase(Phase::Asking);
            insertion.add(log, &read).await?;
            match self.is_conclusive(&read.batches, read.from..from) {
                true => complete.extend(held.iter()),
                false => source.exhausted.extend(held.iter()),
            }
        }
        insertion.write(log).await?;
        complete.iter().for_each(|it| self.record_complete(it));
        Ok(from)
    }

    /// Whether one replica's `batches` for `offsets` make it needless to ask the others. Among the
    /// suspect offsets of a compacted log, any gap between them may be the hole.
    pub(super) fn is_conclusive(&self, batches: &[u8], offsets: Range<Offset>) -> bool {
        let suspect = self.log.completeness.suspect_gaps.borrow();
        let may_hide_hole = self.log.may_be_compacted() && suspect.first_within(offsets).is_some();
        !batches.is_empty() && !may_hide_hole
    }

    /// The offsets below `end` of which the source has lost nothing.
    fn offsets_in(&self, source: &Source, read: &RepairBatches, end: Offset) -> OffsetRanges {
        let mut offsets = OffsetRanges::default();
        let batches = split_batches(&read.batches).map_while(Result::ok);
        offsets.extend(batches.map(|it| it.base_offset()..it.next_offset()));
        // Only a read of an open log's committed batches has `aborted`.
        if self.log.may_be_compacted() && read.aborted.is_some() && !source.state.has_suspect_gaps {
            offsets.insert(read.from..end);
        }
        offsets
    }
}
