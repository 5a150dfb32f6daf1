//! The call by which a replica tells another one what it has lost, and learns the same of it.
//!
//! The callee only acts on gaps that it finds in its own log, so a late call does no harm.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use corelog_log::{OffsetRanges, PartitionLog};
use corelog_peer::Call;
use corelog_protocol::record::BatchView;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::TopicPartition;
use serde::{Deserialize, Serialize};

use super::{MAX_RANGES, Phase};
use crate::state::ShardState;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CompareOffsets {
    pub(super) partition: TopicPartition,
    pub(super) lost: Vec<Range<Offset>>,
    /// Unlike `lost`, these say nothing about the callee's own gaps.
    pub(super) suspect_gaps: Vec<Range<Offset>>,
    pub(super) suspect_start: Option<Offset>,
    /// The epoch in which the caller leads, if it does.
    pub(super) leader_epoch: Option<LeaderEpoch>,
    pub(super) phase: Phase,
}

impl CompareOffsets {
    /// The offsets of which the callee may have the last copy.
    pub(super) fn wanted(&self) -> OffsetRanges {
        let mut wanted = OffsetRanges::default();
        for ranges in [&self.lost, &self.suspect_gaps] {
            wanted.extend(ranges.iter().take(MAX_RANGES).cloned());
        }
        wanted
    }
}

impl Call for CompareOffsets {
    const KIND: u16 = 51;
    type Answer = ReplicaState;
}

/// The default stands in for a broker that is too old to answer.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReplicaState {
    pub(super) phase: Phase,
    pub(super) lost: Vec<Range<Offset>>,
    /// Its log is not open, or has corrupt batches, so a read that fails would fail again.
    pub(super) is_damaged: bool,
    /// It does not lead, whatever the caller's metadata says.
    pub(super) is_follower: bool,
    pub(super) is_compacted: bool,
    /// A gap in its log may be a loss that it has no list of.
    pub(super) has_suspect_gaps: bool,
    /// Its log may have gaps that it has not looked for.
    pub(super) has_unknown_gaps: bool,
    pub(super) end_offset: Option<Offset>,
    /// It is known to lack no record between its start and its end.
    pub(super) is_complete: bool,
    /// Whether it knows a reason for the caller's suspect start, if its own log begins earlier.
    pub(super) accounts_for_start: Option<bool>,
}

impl ShardState {
    pub(crate) async fn compare_offsets(&self, call: CompareOffsets) -> ReplicaState {
        let (id, mut needed) = (call.partition, call.wanted());
        if call.leader_epoch.is_some() {
            self.keep_corrupt_copy_if_needed(id, &needed).await;
        }
        let open = self.replicas.get_open(id);
        let Some((partition, log)) = open.zip(self.storage.log().open_log(id)) else {
            return ReplicaState {
                is_damaged: true,
                is_follower: true,
                ..ReplicaState::default()
            };
        };
        for offsets in call.lost.into_iter().take(MAX_RANGES) {
            self.mark_copied_gap(&log, offsets).await;
        }
        let mut accounts_for_start = None;
        if let Some(start) = call.suspect_start.filter(|it| *it > log.log_start_offset()) {
            let accounts = partition.accounts_for_start(start).await;
            needed.extend((!accounts).then_some(Offset::ZERO..start));
            accounts_for_start = (!accounts || start <= log.log_end_offset()).then_some(accounts);
        }
        let lost = first_ranges(&log.completeness.lost);
        if call.leader_epoch.is_some() {
            needed.clamp(log.log_start_offset()..log.log_end_offset());
            lost.iter().for_each(|it| needed.remove(it.clone()));
            let needed_in = call.leader_epoch.filter(|_| !needed.is_empty());
            log.completeness.needed_in.set(needed_in);
        }
        if call.phase == Phase::Waiting && self.replicas.led(id).is_some() {
            self.backfills.search_before_copy(&log);
        }
        let (backfill, has_unknown_gaps) = (self.backfills.get(id), has_unknown_gaps(&log));
        let has_suspect_gaps = !log.completeness.suspect_gaps.borrow().is_empty();
        ReplicaState {
            phase: backfill
                .as_ref()
                .map_or(Phase::Settled, |it| it.phase.get()),
            has_suspect_gaps,
            has_unknown_gaps,
            is_complete: !has_unknown_gaps && backfill.is_none_or(|it| it.wanted().is_empty()),
            lost,
            is_damaged: log.is_corrupt() || self.replicas.damaged().contains(id),
            is_follower: self.replicas.led(id).is_none(),
            end_offset: Some(log.log_end_offset()),
            is_compacted: log.may_be_compacted(),
            accounts_for_start,
        }
    }

    /// A log that was copied from an incomplete one is incomplete too.
    async fn mark_copied_gap(&self, log: &Rc<PartitionLog>, lost: Range<Offset>) {
        let from = lost.start.max(log.log_start_offset());
        let marked = log.completeness.lost.borrow().first_within(from..lost.end);
        if from >= log.gaps_end() || marked.is_some_and(|it| it.start == from) {
            return;
        }
        let read = log.read_unconfirmed(from, log.log_end_offset(), 1).await;
        let bytes = read.map(|it| it.to_bytes()).unwrap_or_default();
        let Ok((next, _)) = BatchView::parse(&bytes) else {
            return;
        };
        let gap = from..next.base_offset().min(lost.end);
        let is_by_compaction =
            log.may_be_compacted() && (gap.end < lost.end || from < log.compaction.first_dirty());
        if !gap.is_empty()
            && !is_by_compaction
            && let Some(backfill) = self.backfills.begin(log)
        {
            log.completeness.lost.borrow_mut().insert(gap);
            backfill.set_phase(Phase::Asking);
        }
    }

    async fn keep_corrupt_copy_if_needed(&self, id: TopicPartition, needed: &OffsetRanges) {
        for offsets in needed.iter() {
            let read = self.read_damaged_replica(id, offsets).await;
            if read.is_some_and(|it| !it.batches.is_empty()) {
                self.backfills.needed_copies.borrow_mut().insert(id);
                return;
            }
        }
        self.backfills.needed_copies.borrow_mut().remove(&id);
    }
}

/// A list of lost offsets does not rule them out: it may name only a gap that another replica named.
pub(super) fn has_unknown_gaps(log: &PartitionLog) -> bool {
    !log.may_be_compacted()
        && !log.completeness.was_searched.get()
        && log.gaps_end() > log.log_start_offset()
}

/// As much of `offsets` as a message names.
pub(super) fn first_ranges(offsets: &RefCell<OffsetRanges>) -> Vec<Range<Offset>> {
    offsets.borrow().iter().take(MAX_RANGES).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn assert_round_trip<T: Serialize + DeserializeOwned>(sent: &Value) {
        let decoded: T = corelog_peer::decode(&rmp_serde::to_vec(sent).unwrap()).unwrap();
        let written = rmp_serde::to_vec_named(&decoded).unwrap();
        assert_eq!(&corelog_peer::decode::<Value>(&written).unwrap(), sent);
    }

    #[test]
    fn the_call_and_its_response_keep_their_wire_form() {
        let lost = json!([{"start": 4, "end": 5}]);
        assert_round_trip::<CompareOffsets>(&json!({
            "partition": {"topic_id": [1, 2], "partition": 3},
            "lost": lost, "suspect_start": 6, "leader_epoch": 7, "phase": "Asking",
            "suspect_gaps": [{"start": 8, "end": 9}],
        }));
        for phase in ["Asking", "Waiting", "Settled"] {
            assert_round_trip::<ReplicaState>(&json!({
                "phase": phase, "lost": lost, "is_damaged": true, "is_compacted": false,
                "is_complete": true, "accounts_for_start": false, "is_follower": true,
                "end_offset": 8, "has_suspect_gaps": false, "has_unknown_gaps": true,
            }));
        }
    }
}
