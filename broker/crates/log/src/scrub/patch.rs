//! Decides whether another replica's batches may replace a corrupt range.
//!
//! Every batch must pass its CRC, lie within the range, and have the leader epoch that this log has
//! for its offset: an offset and an epoch name one batch on all replicas. Beyond that, a patch must
//! be [identical](Fit::Identical) to what was written, or [equivalent](Fit::Equivalent).
//!
//! A patch of the range's length is identical if the `.checksums` file confirms it. Where that file
//! cannot tell, the patch needs either a record at every offset and confirmed base offsets, or the
//! CRCs that the corrupt headers still name. A replica in quarantine may hold another log's file,
//! so the first of those headers must not name another batch.
//!
//! A patch that is compacted differently must be committed, have confirmed base offsets, and come
//! from an open replica in the ISR or ELR that agrees on what is aborted. If either log has dropped
//! a tombstone or marker from that offset on, the other log must be compacted past it, and the
//! patch must not remove a marker or bring a transaction back. A patch may lack the records below
//! the log start offset.

use std::ops::Range;

use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchView, CRC_COVERS_FROM, split_batches};

use super::candidate::{Candidate, Sources};
use super::named::{Condition, NamedBatches};
use super::reader::PacedReader;
use super::scan::{CorruptRange, MAGIC_AT, RawHeader};
use super::source::aborted_batches;
use super::{Fetch, RepairError, max_patch_bytes, sidecars};
use crate::canary::{Canary, is_planted};
use crate::segments::checksums::CoveredPiece;

/// Checked batches that replace `bytes` of a segment.
pub(super) struct Patch {
    pub(super) bytes: Range<u64>,
    pub(super) offsets: Range<Offset>,
    pub(super) batches: Vec<u8>,
    pub(super) fit: Fit,
    /// The batches may lack tombstones and markers below this offset.
    pub(super) dropped_tombstones_end: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    /// The bytes that were written. They have the range's length, and either the `.checksums` file
    /// confirms them or, where it cannot tell, they lack no record or have the CRCs that the range
    /// still names.
    Identical,
    /// The same offsets, compacted more or less than here, or without records that are deleted.
    Equivalent,
}

#[derive(Clone, Copy)]
enum Selection {
    /// All that a source has between the intact batches.
    AllOffsets,
    /// Only the corrupt ones of the batches that the range's headers still name.
    NamedBatches,
}

/// Returns patches for as many of `ranges` as possible, in order. Where doubt about a base offset
/// prevents a patch, it adds that to the range's reason.
pub(super) async fn find(
    reader: &mut PacedReader<'_>,
    ranges: &mut [CorruptRange],
    sources: usize,
    fetch: Fetch<'_>,
) -> Result<Vec<Patch>, RepairError> {
    let pieces = sidecars::read_checksums(reader).await?;
    let mut patches: Vec<Option<Patch>> = ranges.iter().map(|_| None).collect();
    let mut were_in_doubt = vec![false; ranges.len()];
    let is_identical = |patch: &Patch| patch.fit == Fit::Identical;
    // Without a source, a range that is all deleted still gets its empty patch.
    let rounds = (0..sources.max(1)).map(|first| (Selection::AllOffsets, first));
    let rounds = rounds.chain((0..sources).map(|first| (Selection::NamedBatches, first)));
    for (selection, first) in rounds {
        let sources = Sources {
            count: sources,
            first,
            fetch,
        };
        let held: usize = patches.iter().flatten().map(|it| it.batches.len()).sum();
        let mut room = max_patch_bytes(reader.log).saturating_sub(held);
        let mut candidates = Vec::new();
        for (range, patch) in ranges.iter().zip(&patches) {
            reader.check_current()?;
            let mut candidate = match selection {
                _ if patch.as_ref().is_some_and(is_identical) => None,
                Selection::AllOffsets => sources.all_offsets(reader, range, room).await,
                Selection::NamedBatches => {
                    named_candidate(reader, &sources, range, ranges, &pieces, room).await?
                }
            };
            if let Some(candidate) = &mut candidate {
                candidate.keep_segment_end(reader, range);
                room = room.saturating_sub(candidate.batches.len());
            }
            candidates.push(candidate);
        }
        let overlays = ranges.iter().zip(&candidates).zip(&patches);
        let overlays = overlays.map(|((range, candidate), patch)| {
            let fetched = candidate.as_ref().map(|it| &it.batches[..]);
            let batches = fetched.or(patch.as_ref().map(|it| &it.batches[..]));
            let length = range.bytes.end - range.bytes.start;
            (&range.bytes, batches.filter(|it| it.len() as u64 == length))
        });
        let overlays: Vec<Overlay<'_>> = overlays.collect();
        let mut fits = Vec::new();
        for (range, candidate) in ranges.iter().zip(&candidates) {
            fits.push(match candidate {
                Some(candidate) => fit_of(reader, range, candidate, &pieces, &overlays).await?,
                None => None,
            });
        }
        reader.release_memory();
        for (was_in_doubt, candidate) in were_in_doubt.iter_mut().zip(&candidates) {
            *was_in_doubt |= candidate.as_ref().is_some_and(|it| !it.in_doubt.is_empty());
        }
        let checked = candidates.into_iter().zip(fits);
        for ((range, patch), (candidate, fit)) in ranges.iter().zip(&mut patches).zip(checked) {
            if let Some((candidate, fit)) = candidate.zip(fit) {
                *patch = Some(Patch {
                    bytes: range.bytes.clone(),
                    offsets: range.offsets.clone(),
                    batches: candidate.batches,
                    fit,
                    dropped_tombstones_end: candidate.dropped_tombstones_end.min(range.offsets.end),
                });
            }
        }
    }
    for ((range, patch), was_in_doubt) in ranges.iter_mut().zip(&patches).zip(were_in_doubt) {
        if patch.is_none() && was_in_doubt {
            range.reason += "; another replica's batches may have corrupt base offsets, and no \
                             second one confirms them";
        }
    }
    // After a crash, startup reads a segment whose length has changed, and must find it intact.
    let mut is_complete = patches.iter().all(Option::is_some);
    if is_complete && !patches.iter().flatten().all(is_identical) {
        let held: usize = patches.iter().flatten().map(|it| it.batches.len()).sum();
        let room = max_patch_bytes(reader.log).saturating_sub(held);
        is_complete = !mark_moves_beside(reader, ranges, &pieces, room).await?;
    }
    let patches = patches.into_iter().flatten();
    Ok(patches
        .filter(|it| is_complete || is_identical(it))
        .collect())
}

/// Whether the `.checksums` file shows a wrong header that the ranges do not explain. The scan cannot
/// check a piece that has a range, and a patch that differs would remove the file, which is the only
/// sign of a base offset that has moved within a gap.
async fn mark_moves_beside(
    reader: &mut PacedReader<'_>,
    ranges: &mut [CorruptRange],
    pieces: &[CoveredPiece],
    mut room: usize,
) -> Result<bool, RepairError> {
    if pieces.is_empty() || reader.segment.base_offset() >= reader.log.state().gaps().end {
        return Ok(false);
    }
    let mut restored = Vec::new();
    for range in &*ranges {
        let named = NamedBatches::read(reader, range, room).await?;
        let named = named.filter(|named| {
            let has = |condition| named.batches.iter().any(|it| it.condition == condition);
            // The range may end too early, if the batch after it is the one that has moved.
            named.are_ordered(&(range.offsets.start..reader.end_offset))
                && (has(Condition::WrongCrc) || has(Condition::Restored))
                && !(has(Condition::Doubtful) || has(Condition::WrongEpoch))
        });
        room -= named.as_ref().map_or(0, |it| it.bytes.len());
        restored.push((range.bytes.clone(), named.map(|it| it.bytes)));
    }
    let overlays = restored.iter().map(|(bytes, own)| (bytes, own.as_deref()));
    let overlays: Vec<Overlay<'_>> = overlays.collect();
    let mut has_moved = false;
    for range in ranges {
        if compare_checksums(reader, &range.bytes, pieces, &overlays).await? == Some(false) {
            range.reason += "; a base offset near it may be corrupt too";
            has_moved = true;
        }
    }
    reader.release_memory();
    Ok(has_moved)
}

/// A candidate from the range's [named](super::named) batches. It may differ from what was written
/// only if nothing contradicts their headers: a batch that they do not name would be lost.
async fn named_candidate(
    reader: &mut PacedReader<'_>,
    sources: &Sources<'_>,
    range: &CorruptRange,
    ranges: &[CorruptRange],
    pieces: &[CoveredPiece],
    room: usize,
) -> Result<Option<Candidate>, RepairError> {
    let Some(mut named) = NamedBatches::read(reader, range, room).await? else {
        return Ok(None);
    };
    let Some(mut candidate) = sources.named_batches(&mut named, range, room).await else {
        return Ok(None);
    };
    let own = |it: &CorruptRange| (it.bytes == range.bytes).then_some(&named.bytes[..]);
    let overlays: Vec<Overlay<'_>> = ranges.iter().map(|it| (&it.bytes, own(it))).collect();
    let is_confirmed = compare_checksums(reader, &range.bytes, pieces, &overlays).await?;
    reader.release_memory();
    // Another log's segment may have come with its own checksums.
    let first = RawHeader::of(&named.bytes).filter(|_| range.bytes.start == 0);
    let is_foreign = first.is_some_and(|it| reader.segment.check_first_crc(it.crc()).is_err());
    let last = named
        .batches
        .last()
        .filter(|_| range.bytes.end == reader.end);
    let ends_early = last.is_some_and(|it| {
        let delta = named.header(it).fields().last_offset_delta.get();
        reader.end_offset.get() - named.offsets(it).start != i64::from(delta) + 1
    });
    if is_confirmed == Some(false) || is_foreign || ends_early {
        candidate.aborted = None;
    }
    Ok(Some(candidate))
}

/// The bytes of a corrupt range, and batches of just that length if there are any.
type Overlay<'a> = (&'a Range<u64>, Option<&'a [u8]>);

async fn fit_of(
    reader: &mut PacedReader<'_>,
    range: &CorruptRange,
    candidate: &Candidate,
    pieces: &[CoveredPiece],
    overlays: &[Overlay<'_>],
) -> Result<Option<Fit>, RepairError> {
    if is_planted(Canary::PatchNotChecked) {
        return Ok(Some(Fit::Identical));
    }
    let Some(batches) = checked_batches(reader, range, &candidate.batches) else {
        return Ok(None);
    };
    if candidate.batches.len() as u64 == range.bytes.end - range.bytes.start {
        let first = batches.first().filter(|_| range.bytes.start == 0);
        let first_crc = first.map(|it| reader.segment.check_first_crc(it.header().crc.get()));
        let is_confirmed = compare_checksums(reader, &range.bytes, pieces, overlays).await?;
        let is_whole = candidate.has_named_crcs
            || (candidate.in_doubt.is_empty()
                && has_every_record(&batches, &range.offsets)
                && !is_of_another_log(reader, range, candidate).await?);
        if is_confirmed.unwrap_or(is_whole) && first_crc.is_none_or(|it| it.is_ok()) {
            return Ok(Some(Fit::Identical));
        }
    }
    let is_equivalent =
        candidate.in_doubt.is_empty() && is_equivalent(reader, range, candidate, &batches).await;
    Ok(is_equivalent.then_some(Fit::Equivalent))
}

/// Whether the range's first header names another batch than the candidate's, of the same offset,
/// length and epoch. Nothing checks that the files of a replica in quarantine are this partition's.
async fn is_of_another_log(
    reader: &mut PacedReader<'_>,
    range: &CorruptRange,
    candidate: &Candidate,
) -> Result<bool, RepairError> {
    if candidate.aborted.is_some() {
        return Ok(false);
    }
    let own = reader
        .bytes_at(range.bytes.start, BATCH_HEADER_BYTES)
        .await?;
    let differ = |part: Range<usize>| own.get(part.clone()) != candidate.batches.get(part);
    let crc_at = MAGIC_AT + 1;
    Ok(!differ(0..crc_at)
        && differ(crc_at..CRC_COVERS_FROM)
        && differ(CRC_COVERS_FROM..BATCH_HEADER_BYTES))
}

/// The batches, if their CRCs, offsets and leader epochs are right.
fn checked_batches<'a>(
    reader: &PacedReader<'_>,
    range: &CorruptRange,
    bytes: &'a [u8],
) -> Option<Vec<BatchView<'a>>> {
    let (state, mut end) = (reader.log.state(), range.offsets.start);
    let check = |batch: Result<BatchView<'a>, _>| {
        let batch = batch.ok()?;
        batch.verify_crc().ok()?;
        let follows = end.max(batch.base_offset());
        state.check_header(batch.header(), follows).ok()?;
        end = batch.next_offset();
        (end <= range.offsets.end).then_some(batch)
    };
    split_batches(bytes).map(check).collect()
}

/// Whether the batches have a record at each of these offsets.
pub(super) fn has_every_record(batches: &[BatchView<'_>], offsets: &Range<Offset>) -> bool {
    let mut end = offsets.start;
    let is_whole = batches.iter().all(|batch| {
        let follows = batch.base_offset() <= end;
        end = batch.next_offset();
        follows && i64::from(batch.record_count()) == end.distance_from(batch.base_offset())
    });
    is_whole && end == offsets.end
}

/// Whether the `.checksums` file agrees with the overlay of `bytes`. `None` if it cannot tell.
async fn compare_checksums(
    reader: &mut PacedReader<'_>,
    bytes: &Range<u64>,
    pieces: &[CoveredPiece],
    overlays: &[Overlay<'_>],
) -> Result<Option<bool>, RepairError> {
    let mut confirmed = 0;
    for piece in pieces.iter().filter(|it| overlap(&it.bytes, bytes) > 0) {
        let is_unknown =
            |(bytes, batches): &Overlay<'_>| batches.is_none() && overlap(bytes, &piece.bytes) > 0;
        if overlays.iter().any(is_unknown) {
            continue;
        }
        if piece_crc(reader, &piece.bytes, overlays).await? != Some(piece.crc) {
            return Ok(Some(false));
        }
        confirmed += overlap(&piece.bytes, bytes);
    }
    Ok((confirmed > 0 && confirmed == bytes.end - bytes.start).then_some(true))
}

fn overlap(one: &Range<u64>, other: &Range<u64>) -> u64 {
    let end = one.end.min(other.end);
    end.saturating_sub(one.start.max(other.start))
}

/// The CRC of the batch headers in `bytes`, with the overlays in place.
pub(super) async fn piece_crc(
    reader: &mut PacedReader<'_>,
    bytes: &Range<u64>,
    overlays: &[Overlay<'_>],
) -> Result<Option<u32>, RepairError> {
    let (mut position, mut crc) = (bytes.start, 0);
    while position < bytes.end {
        let next = overlays.partition_point(|(bytes, _)| bytes.end <= position);
        let header = match overlays.get(next) {
            Some((bytes, Some(batches))) if bytes.start <= position => {
                RawHeader::of(&batches[(position - bytes.start) as usize..])
            }
            _ => RawHeader::of(reader.bytes_at(position, BATCH_HEADER_BYTES).await?),
        };
        let Some(header) = header else {
            return Ok(None);
        };
        (position, crc) = (position + header.size(), header.add_to(crc));
    }
    Ok(Some(crc))
}

/// Whether consumers get the same results from the candidate as from what was written.
///
/// A record that only one of two compacted logs has is harmless while the record that replaced it
/// is in both. A tombstone that one has dropped is harmless if the other has been compacted past it,
/// since neither has the deleted values then. A dropped marker is harmless if the candidate changes
/// no transaction. The candidate must also not have an aborted record that this log has removed,
/// since its transaction index may have gone with it.
async fn is_equivalent(
    reader: &PacedReader<'_>,
    range: &CorruptRange,
    candidate: &Candidate,
    batches: &[BatchView<'_>],
) -> bool {
    let (log, offsets) = (reader.log, candidate.from..range.offsets.end);
    // The segment must still end where the next one begins.
    let end = batches.last().map(BatchView::next_offset);
    if range.bytes.end == reader.end && end != Some(reader.end_offset) {
        return false;
    }
    if offsets.is_empty() {
        return offsets.end <= log.log_start_offset();
    }
    let is_partly_deleted = offsets.start > range.offsets.start;
    let may_differ = log.state().config().compaction.is_some()
        || (is_partly_deleted && has_every_record(batches, &offsets));
    let is_harmless = |dropped_end: Offset, other_first_dirty: Offset| {
        dropped_end <= offsets.start
            || (dropped_end <= other_first_dirty && candidate.keeps_transactions)
    };
    if !may_differ
        || !is_harmless(log.dropped_tombstones_end(), candidate.first_dirty)
        || !is_harmless(
            candidate.dropped_tombstones_end,
            log.compaction.first_dirty(),
        )
    {
        return false;
    }
    let aborted = log.aborted_within(offsets.start, offsets.end).await;
    aborted.is_ok_and(|aborted| {
        let mut expected = aborted_batches(batches, &aborted);
        expected.retain(|it| candidate.kept.binary_search(it).is_err());
        candidate.aborted == Some(expected)
    })
}
