//! Computes the transaction indexes and open transactions of a repaired log.
//!
//! A lost abort marker is rewritten from its index entry. Otherwise the aborted records would
//! become part of the producer's next transaction. For the same reason, a transaction whose marker
//! may have been lost with the end of the log gets a new marker at the new end.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;

use corelog_collections::InsertAll;
use corelog_log::OffsetRanges;
use corelog_log::inspect::{Aborted, PartitionPlace, Summary};
use corelog_protocol::record::{EndMarker, patch_base_offset};
use corelog_protocol::{LeaderEpoch, Offset, ProducerId, Timestamp, TransactionOutcome};

use super::decisions::OpenTransaction;
use crate::log::batch_stream::{Batch, BatchStream};
use crate::log::place::SegmentFile;
use crate::log::survey::{Field, Restored, SegmentScan};
use crate::log::txn_index::{MOST_PRODUCERS, Transactions, TxnIndexCheck};

/// The coordinator epoch of the markers that a repair writes.
const NO_COORDINATOR: i32 = -1;

/// One segment's transaction index.
#[derive(Debug, Default)]
pub(super) struct TxnIndex {
    /// What is wrong with its file.
    pub(super) problem: Option<String>,
    /// The entries to write if the index is wrong.
    pub(super) entries: Vec<Aborted>,
    /// Summary of the corrected file.
    pub(super) summary: Summary,
}

/// Markers to append to a log, and index entries for the aborts among them.
#[derive(Debug, Default)]
pub(super) struct EndMarkers {
    pub(super) count: i64,
    pub(super) markers: Vec<u8>,
    pub(super) entries: Vec<Aborted>,
}

/// Tracks transactions over the retained batches, segment by segment.
pub(super) struct TransactionScanner<'a> {
    /// What a checkpoint says of the log.
    place: Option<&'a PartitionPlace>,
    /// Whether data after `place` is outside the repair's scope.
    ends_there: bool,
    transactions: Transactions,
    /// Leader epoch and timestamp of the last batch.
    last: Option<(LeaderEpoch, Timestamp)>,
    /// The times of each transactional producer's last batch and last marker.
    times: HashMap<ProducerId, (Timestamp, Option<Timestamp>)>,
    /// The offsets that the repair gives up.
    lost: OffsetRanges,
    /// The first offset and producer of each transaction whose marker may have been among them.
    unended: BTreeSet<(Offset, ProducerId)>,
    /// If the last segment holds only a repair's markers: its base offset, and the transactions
    /// that were open there.
    before_markers: Option<(Offset, BTreeMap<ProducerId, Offset>)>,
}

impl<'a> TransactionScanner<'a> {
    pub(super) fn new(
        place: Option<&'a PartitionPlace>,
        ends_there: bool,
        lost: OffsetRanges,
    ) -> TransactionScanner<'a> {
        TransactionScanner {
            place,
            ends_there,
            transactions: Transactions::default(),
            last: None,
            times: HashMap::new(),
            lost,
            unended: BTreeSet::new(),
            before_markers: None,
        }
    }

    /// Describes the transactions that were open at lost offsets, and whose outcome is unknown.
    pub(super) fn describe_unended(&self) -> Option<String> {
        let each = self.unended.iter();
        let each =
            Vec::from_iter(each.map(|(first, id)| format!("of producer {id} from offset {first}")));
        (!each.is_empty()).then(|| {
            format!(
                "leave the transactions {} to end with their producers' next markers, although their \
                 own may be among the lost offsets: aborted records can become visible, and \
                 committed ones hidden, unless another replica has all of this log",
                each.join(", ")
            )
        })
    }

    /// The first offset of each producer's open transaction, after the segments scanned so far.
    fn open(&self) -> BTreeMap<ProducerId, Offset> {
        let open = self.transactions.open();
        open.map(|(id, _, first)| (id, first)).insert_all()
    }

    /// Where a log that ends at `end` did so before any repair added markers, and the first offset
    /// of each producer's transaction that was open there.
    pub(super) fn open_before_markers(
        &self,
        end: Offset,
    ) -> (Offset, BTreeMap<ProducerId, Offset>) {
        (self.before_markers.clone()).unwrap_or_else(|| (end, self.open()))
    }

    /// The open transactions after the segments scanned so far.
    pub(super) fn open_transactions(&self) -> Vec<OpenTransaction> {
        let open = self.transactions.open();
        let open = open.map(|(producer_id, producer_epoch, first_offset)| {
            let times = self.times.get(&producer_id).copied();
            let (written, previous_marker) = times.unwrap_or((Timestamp::NONE, None));
            OpenTransaction {
                producer_id,
                producer_epoch,
                first_offset,
                written,
                previous_marker,
            }
        });
        open.collect()
    }

    /// Ends the open transactions of these producers, with markers from offset `end` on.
    pub(super) fn end_open(
        &mut self,
        end: Offset,
        outcomes: &[(ProducerId, TransactionOutcome)],
    ) -> EndMarkers {
        let mut endings = EndMarkers::default();
        for (offset, &(id, outcome)) in (end.get()..).zip(outcomes) {
            let bytes = self.marker_of(id, Offset::new(offset), outcome);
            let bytes = bytes.expect("its records are kept");
            endings
                .entries
                .extend(self.transactions.end(&parse(&bytes)));
            endings.markers.extend(bytes);
            endings.count += 1;
        }
        endings
    }

    /// Scans a segment's retained batches, and adds the markers to restore to `found`. The next
    /// segment begins at `end`. [`TransactionScanner::end_open`] handles markers lost from the end
    /// of the last segment.
    pub(super) fn segment(
        &mut self,
        segment: &SegmentFile,
        found: &mut SegmentScan,
        end: Option<Offset>,
    ) -> io::Result<TxnIndex> {
        let mut check = TxnIndexCheck::load(segment, self.place, self.ends_there);
        let mut restored = Vec::new();
        let mut fixes = found.fixes.iter().peekable();
        let mut kept_to = 0;
        let start = segment.base_offset.max(self.transactions.next_offset());
        self.before_markers = end.is_none().then(|| (start, self.open()));
        for part in &found.parts {
            let mut batches = BatchStream::open(&segment.path, part.clone())?;
            while let Some(mut batch) = batches.next()? {
                while let Some(fix) = fixes.next_if(|fix| fix.position == batch.position) {
                    match fix.field {
                        Field::BaseOffset { to, .. } => batch.header.base_offset.set(to),
                        Field::LeaderEpoch { to, .. } => {
                            batch.header.partition_leader_epoch.set(to)
                        }
                    }
                }
                if batch.position > kept_to {
                    let lost = segment.base_offset..batch.base_offset();
                    self.restore(&mut check, lost, batch.position, &mut restored);
                }
                kept_to = batch.end();
                if batch
                    .marker
                    .is_none_or(|it| it.coordinator_epoch != NO_COORDINATOR)
                {
                    self.before_markers = None;
                }
                self.observe(&mut check, &batch);
            }
        }
        if let Some(end) = end.filter(|_| kept_to < segment.bytes) {
            let lost = segment.base_offset..end;
            self.restore(&mut check, lost, segment.bytes, &mut restored);
        }
        found.restored = restored;
        let verdict = check.finish();
        if verdict.problem.is_none() && found.is_whole(segment.bytes) {
            return Ok(TxnIndex {
                summary: verdict.summary,
                ..TxnIndex::default()
            });
        }
        Ok(TxnIndex {
            problem: verdict.problem,
            summary: Summary::of(&verdict.right),
            entries: verdict.right,
        })
    }

    fn observe(&mut self, check: &mut TxnIndexCheck, batch: &Batch) {
        let gap = self.transactions.next_offset()..batch.base_offset();
        if !gap.is_empty() && self.lost.first_within(gap).is_some() {
            let open = self.transactions.open();
            self.unended.extend(open.map(|(id, _, first)| (first, id)));
        }
        let time = Timestamp::new(batch.header.max_timestamp.get());
        self.last = Some((batch.epoch().unwrap_or(LeaderEpoch::ZERO), time));
        let producer = ProducerId::from_sentinel(batch.header.producer_id.get());
        if let Some(id) = producer.filter(|_| batch.attributes().is_transactional()) {
            if self.times.len() == MOST_PRODUCERS {
                self.times.clear();
            }
            let times = self.times.entry(id).or_insert((time, None));
            *times = (time, batch.marker.map(|_| time).or(times.1));
        }
        check.observe(&mut self.transactions, batch);
    }

    /// Restores the abort markers in the unread part of `offsets`, which were lost with the bytes
    /// before `position`.
    fn restore(
        &mut self,
        check: &mut TxnIndexCheck,
        offsets: std::ops::Range<Offset>,
        position: u64,
        restored: &mut Vec<Restored>,
    ) {
        let from = offsets.start.max(self.transactions.next_offset());
        let awaited = check.awaited().iter().copied();
        let awaited = awaited.take_while(|it| it.last_offset < offsets.end);
        let lost: Vec<_> = awaited.filter(|it| it.last_offset >= from).collect();
        for entry in lost {
            let Some(bytes) = self.marker_of(
                entry.producer_id,
                entry.last_offset,
                TransactionOutcome::Abort,
            ) else {
                continue;
            };
            self.observe(check, &parse(&bytes));
            (self.unended)
                .retain(|&(first, id)| id != entry.producer_id || first < entry.first_offset);
            restored.push(Restored {
                position,
                offset: entry.last_offset,
                bytes,
            });
        }
    }

    /// The marker of a producer's transaction, if records of it are kept.
    fn marker_of(
        &self,
        producer_id: ProducerId,
        offset: Offset,
        outcome: TransactionOutcome,
    ) -> Option<Vec<u8>> {
        let mut open = self.transactions.open();
        let (_, producer_epoch, _) = open.find(|(id, ..)| *id == producer_id)?;
        let (leader_epoch, time) = self.last?;
        let marker = EndMarker {
            producer_id,
            producer_epoch,
            outcome,
            coordinator_epoch: NO_COORDINATOR,
        };
        let mut bytes = marker.batch(time).to_vec();
        patch_base_offset(&mut bytes, offset, leader_epoch);
        Some(bytes)
    }
}

fn parse(marker: &[u8]) -> Batch {
    let batch = BatchStream::new(marker, 0..marker.len() as u64).next();
    batch.ok().flatten().expect("a marker is a batch")
}
