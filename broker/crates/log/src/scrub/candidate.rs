//! Fetches batches from another replica that might replace a corrupt range of a segment. Nothing
//! here is trusted yet.
//!
//! Where a source's [base offsets are in doubt](RepairBatches::are_offsets_in_doubt), the range's own
//! headers, its neighbours or a second source must confirm both the batches that it sent and the gaps
//! between them.
//!
//! A gap in place of records needs the second source, unless the first source has the intact
//! batches on both sides of the range. One flipped bit in the CRC, or in the header fields after
//! it, needs no confirmation, because the CRC shows which bit it is. The range stays corrupt if
//! this replica's own checksums show a wrong header beside it.

use std::ops::Range;

use corelog_protocol::record::{Attributes, BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES};
use corelog_protocol::record::{BatchHeader, BatchView, CRC_COVERS_FROM, split_batches};
use corelog_protocol::{LeaderEpoch, Offset};
use zerocopy::{FromZeros, IntoBytes};

use super::named::{Condition, NamedBatches};
use super::reader::PacedReader;
use super::scan::{CorruptRange, MAGIC, RawHeader};
use super::{Fetch, RepairBatches};
use crate::partition::PartitionLog;

/// What the other replicas have sent for one range.
pub(super) struct Candidate {
    /// The start of the range, or the log start offset if that is later.
    pub(super) from: Offset,
    pub(super) batches: Vec<u8>,
    /// The base offsets of the batches that are this replica's own, in order.
    pub(super) kept: Vec<Offset>,
    /// The highest of the sources'.
    pub(super) dropped_tombstones_end: Offset,
    /// The lowest of the sources'.
    pub(super) first_dirty: Offset,
    /// See [`RepairBatches::aborted`].
    pub(super) aborted: Option<Vec<Offset>>,
    /// Each batch has the base offset and the CRC that a header in the corrupt range names.
    pub(super) has_named_crcs: bool,
    /// The batches lack no marker of the range, and have records only of transactions that it had
    /// records of.
    pub(super) keeps_transactions: bool,
    /// The responses whose base offsets nothing has confirmed.
    pub(super) in_doubt: Vec<Part>,
}

/// One response of a source.
pub(super) struct Part {
    source: usize,
    offsets: Range<Offset>,
    /// Its place in [`Candidate::batches`].
    bytes: Range<usize>,
}

/// The other replicas. Where one cannot go on, the next one does.
pub(super) struct Sources<'a> {
    pub(super) count: usize,
    pub(super) first: usize,
    pub(super) fetch: Fetch<'a>,
}

impl Sources<'_> {
    /// Fetches all that the sources have in the range, if that is at most `room` bytes.
    pub(super) async fn all_offsets(
        &self,
        reader: &PacedReader<'_>,
        range: &CorruptRange,
        room: usize,
    ) -> Option<Candidate> {
        let mut candidate =
            Candidate::empty(range.offsets.start.max(reader.log.log_start_offset()));
        let offsets = candidate.from..range.offsets.end;
        self.fetch_into(&mut candidate, offsets, room).await?;
        let log = reader.log;
        // A source in quarantine is always in doubt, also if no replica has ever had a gap.
        if log.state().config().compaction.is_none()
            && log.state().gaps().end <= candidate.from
            && candidate.aborted.is_none()
        {
            candidate.in_doubt.clear();
        }
        if let [part] = &candidate.in_doubt[..]
            && part.offsets == range.offsets
            && candidate.batches.is_empty()
            && self.has_neighbours(part.source, log, &range.offsets).await
        {
            candidate.in_doubt.clear();
        }
        self.ask_second_sources(&mut candidate).await;
        candidate.keeps_transactions = reader.log.state().transactions().end() <= candidate.from
            && !batches_of(&candidate.batches).any(|it| it.is_transactional());
        Some(candidate)
    }

    /// Fetches only the corrupt ones of the `named` batches, and keeps the others.
    pub(super) async fn named_batches(
        &self,
        named: &mut NamedBatches,
        range: &CorruptRange,
        room: usize,
    ) -> Option<Candidate> {
        if !named.are_ordered(&range.offsets) {
            self.put_in_order(named, range, room).await?;
        }
        // The range is corrupt in a way that its batches do not show.
        if (named.batches.iter()).all(|it| it.condition == Condition::Intact) {
            return None;
        }
        let mut candidate = Candidate::empty(range.offsets.start);
        (candidate.has_named_crcs, candidate.keeps_transactions) = (true, true);
        for batch in &named.batches {
            let (header, offsets) = (named.header(batch), named.offsets(batch));
            let offsets = Offset::new(offsets.start)..Offset::new(offsets.end);
            if matches!(batch.condition, Condition::Intact | Condition::Restored) {
                let bytes = &named.bytes[batch.bytes.clone()];
                candidate.batches.extend_from_slice(bytes);
                candidate.kept.push(offsets.start);
                continue;
            }
            let (start, doubts) = (candidate.batches.len(), candidate.in_doubt.len());
            self.fetch_into(&mut candidate, offsets.clone(), room)
                .await?;
            let sent: Vec<_> = batches_of(&candidate.batches[start..]).collect();
            if sent.iter().any(|it| it.base_offset() < offsets.start) {
                return None;
            }
            candidate.has_named_crcs &= is_same(&header, offsets.start, &sent);
            candidate.keeps_transactions &= keeps_transaction(&header, &sent);
            if confirms(&header, offsets.start, &sent) {
                candidate.in_doubt.truncate(doubts);
            }
            if batch.condition == Condition::Doubtful {
                candidate.aborted = None;
            }
        }
        self.ask_second_sources(&mut candidate).await;
        Some(candidate)
    }

    /// Whether `source` has this log's batches on both sides of `offsets`. No batch has moved out of
    /// them then: it would be out of order, and the source's read would have failed.
    async fn has_neighbours(
        &self,
        source: usize,
        log: &PartitionLog,
        offsets: &Range<Offset>,
    ) -> bool {
        let before = (offsets.start > Offset::ZERO).then(|| Offset::new(offsets.start.get() - 1));
        for at in before.into_iter().chain([offsets.end]) {
            let own = log.read_unconfirmed(at, log.log_end_offset(), 1).await;
            let own = own.map(|it| it.to_bytes()).unwrap_or_default();
            let sent = self.fetch_from(source, at..Offset::new(at.get() + 1)).await;
            let sent = sent.map(|it| it.batches).unwrap_or_default();
            let mut both = batches_of(&own).zip(batches_of(&sent));
            if !both
                .next()
                .is_some_and(|(own, sent)| is_in_place(&own, &sent))
            {
                return false;
            }
        }
        true
    }

    /// Ends the doubt about each part that another source has too.
    async fn ask_second_sources(&self, candidate: &mut Candidate) {
        'parts: for part in std::mem::take(&mut candidate.in_doubt) {
            let batches = &candidate.batches[part.bytes.clone()];
            for other in (0..self.count).filter(|it| *it != part.source) {
                if self.has_same(other, &part.offsets, batches).await {
                    continue 'parts;
                }
            }
            candidate.in_doubt.push(part);
        }
    }

    /// Whether `source` has these batches in `offsets`, and no other records.
    async fn has_same(&self, source: usize, offsets: &Range<Offset>, batches: &[u8]) -> bool {
        let (mut at, mut expected) = (offsets.start, batches_of(batches).peekable());
        while at < offsets.end {
            let Some(part) = self.fetch_from(source, at..offsets.end).await else {
                return false;
            };
            for batch in batches_of(&part.batches) {
                let same = expected.next_if(|it| is_in_place(it, &batch));
                // Each replica keeps empty batches where its own segments end.
                if same.is_none() && batch.record_count() > 0 {
                    return false;
                }
            }
            at = part.next_offset;
        }
        expected.next().is_none()
    }

    /// Returns `None` unless the source has the first of these offsets, or a gap there.
    async fn fetch_from(&self, source: usize, offsets: Range<Offset>) -> Option<RepairBatches> {
        let from = offsets.start;
        let part = (self.fetch)(source, offsets).await;
        part.filter(|it| it.from == from && it.next_offset > from)
    }

    /// Corrects a base offset, if the sources have that batch at exactly one of the offsets that fit.
    async fn put_in_order(
        &self,
        named: &mut NamedBatches,
        range: &CorruptRange,
        room: usize,
    ) -> Option<()> {
        let mut confirmed = Vec::new();
        for (index, base) in named.reorderings(&range.offsets) {
            let mut found = Candidate::empty(base);
            let offsets = base..Offset::new(base.get() + 1);
            self.fetch_into(&mut found, offsets, room).await;
            let sent: Vec<_> = batches_of(&found.batches).collect();
            if is_same(&named.header(&named.batches[index]), base, &sent) {
                confirmed.push((index, base));
            }
        }
        let [(index, base)] = confirmed[..] else {
            return None;
        };
        named.move_to(index, base);
        Some(())
    }

    /// Adds the batches of `offsets`. Fails if the candidate would exceed `room` bytes.
    async fn fetch_into(
        &self,
        candidate: &mut Candidate,
        offsets: Range<Offset>,
        room: usize,
    ) -> Option<()> {
        let (mut at, mut source, mut failures) = (offsets.start, self.first, 0);
        while at < offsets.end {
            if failures == self.count {
                return None;
            }
            let Some(part) = self.fetch_from(source, at..offsets.end).await else {
                (source, failures) = ((source + 1) % self.count, failures + 1);
                continue;
            };
            let bytes = candidate.batches.len()..candidate.batches.len() + part.batches.len();
            if bytes.end > room {
                return None;
            }
            if part.are_offsets_in_doubt {
                candidate.in_doubt.push(Part {
                    source,
                    offsets: at..part.next_offset.min(offsets.end),
                    bytes,
                });
            }
            candidate.batches.extend_from_slice(&part.batches);
            candidate.dropped_tombstones_end =
                (candidate.dropped_tombstones_end).max(part.dropped_tombstones_end);
            candidate.first_dirty = candidate.first_dirty.min(part.first_dirty);
            let aborted = candidate.aborted.take().zip(part.aborted);
            candidate.aborted = aborted.map(|(earlier, later)| [earlier, later].concat());
            (at, failures) = (part.next_offset, 0);
        }
        Some(())
    }
}

impl Candidate {
    fn empty(from: Offset) -> Self {
        Self {
            from,
            batches: Vec::new(),
            kept: Vec::new(),
            dropped_tombstones_end: Offset::ZERO,
            first_dirty: Offset::MAX,
            aborted: Some(Vec::new()),
            has_named_crcs: false,
            keeps_transactions: false,
            in_doubt: Vec::new(),
        }
    }

    /// Adds an empty batch if the segment would otherwise end early. Compaction keeps the last batch
    /// of each segment for that reason, but the sources' segments end at other offsets.
    pub(super) fn keep_segment_end(&mut self, reader: &PacedReader<'_>, range: &CorruptRange) {
        let (log, last) = (reader.log.state(), batches_of(&self.batches).last());
        let end = last.map_or(range.offsets.start, |it| it.next_offset());
        if range.bytes.end != reader.end
            || end >= reader.end_offset
            || log.config().compaction.is_none()
        {
            return;
        }
        let (mut header, offset) = (BatchHeader::new_zeroed(), reader.end_offset.get() - 1);
        header.base_offset.set(offset);
        let length = BATCH_HEADER_BYTES - BATCH_PREFIX_BYTES;
        header.batch_length.set(length as i32);
        let epoch = LeaderEpoch::to_sentinel(log.epoch_written_at(offset));
        header.partition_leader_epoch.set(epoch);
        header.magic = MAGIC.cast_signed();
        header.base_timestamp.set(-1);
        header.max_timestamp.set(-1);
        header.producer_id.set(-1);
        header.producer_epoch.set(-1);
        header.base_sequence.set(-1);
        let crc = crc32c::crc32c(&header.as_bytes()[CRC_COVERS_FROM..]);
        header.crc.set(crc);
        self.batches.extend_from_slice(header.as_bytes());
        self.has_named_crcs = false;
    }
}

fn batches_of(bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    split_batches(bytes).map_while(Result::ok)
}

fn is_same(own: &RawHeader, base_offset: Offset, sent: &[BatchView<'_>]) -> bool {
    matches!(sent, [it] if it.base_offset() == base_offset && it.header().crc.get() == own.crc())
}

/// Whether the corrupt batch's header shows that `sent` has neither gained nor lost records by a move.
fn confirms(own: &RawHeader, base_offset: Offset, sent: &[BatchView<'_>]) -> bool {
    match sent {
        // Compaction may have removed the batch, or the source has it at another offset.
        [] => own.size() == BATCH_HEADER_BYTES as u64 && own.fields().records_count.get() == 0,
        [it] => it.base_offset() == base_offset && is_version_of(own.fields(), it.header()),
        _ => false,
    }
}

/// Whether two replicas have one batch at the same offset.
fn is_in_place(one: &BatchView<'_>, other: &BatchView<'_>) -> bool {
    one.base_offset() == other.base_offset() && is_version_of(one.header(), other.header())
}

/// Whether both headers are of one batch, of which compaction may have removed records.
fn is_version_of(one: &BatchHeader, other: &BatchHeader) -> bool {
    let kept = |it: &BatchHeader| {
        let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
        (producer, it.last_offset_delta)
    };
    // Without a sequence number, only its time tells a batch from its neighbours. An empty batch has
    // none, but neither has it records that could be at a wrong offset.
    let has_its_time = one.base_timestamp == other.base_timestamp
        || one.max_timestamp == other.max_timestamp
        || other.records_count.get() == 0;
    let is_rewritten =
        one.records_count != other.records_count || one.attributes != other.attributes;
    let is_told_apart = one.base_sequence.get() >= 0 || (is_rewritten && has_its_time);
    one.crc == other.crc || (kept(one) == kept(other) && is_told_apart)
}

/// See [`Candidate::keeps_transactions`]. `sent` are to replace the corrupt batch.
fn keeps_transaction(own: &RawHeader, sent: &[BatchView<'_>]) -> bool {
    let mut with_records = sent.iter().filter(|it| it.record_count() > 0);
    if own.size() == BATCH_HEADER_BYTES as u64 {
        return !with_records.any(BatchView::is_transactional);
    }
    // One of these fields may be corrupt.
    let attributes = Attributes::from_bits(own.fields().attributes.get());
    let may_be_marker = attributes.is_control()
        || (attributes.is_transactional() && own.fields().base_sequence.get() < 0);
    !may_be_marker || with_records.next().is_some()
}
